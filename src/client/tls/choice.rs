//! What a user says about TLS, by options and by the environment, in the same way for every program.

use super::channel::Tls;
use margay_tls::FileError;
use std::env::var_os;
use std::path::PathBuf;
use std::str::FromStr;

/// Whether to use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// Never, even if files are named.
    Off,
    /// Unless a node has none: see [`Tls::or_plain`].
    Prefer,
    /// Always. This is the default if files are named.
    Require,
}

impl FromStr for Mode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            "off" => Ok(Self::Off),
            "prefer" => Ok(Self::Prefer),
            "require" | "required" => Ok(Self::Require),
            _ => Err("it must be require, prefer or off".to_owned()),
        }
    }
}

/// Why a choice gives no [`Tls`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChoiceError {
    /// `MARGAY_TLS` has this value.
    #[error("MARGAY_TLS is `{0}`: it must be require, prefer or off")]
    Mode(String),
    /// This option and its variable are missing.
    #[error("TLS needs {0}, or {1}")]
    Missing(&'static str, &'static str),
    /// A file is not fit.
    #[error(transparent)]
    File(#[from] FileError),
}

/// The options of a user. `Choice::default().or_environment()?.resolve()?` goes by the environment alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Choice {
    /// `--tls`, or `MARGAY_TLS`.
    pub mode: Option<Mode>,
    /// `--tls-ca`, or `MARGAY_TLS_CA`.
    pub authorities: Option<PathBuf>,
    /// `--tls-cert`, or `MARGAY_TLS_CERT`.
    pub certificate: Option<PathBuf>,
    /// `--tls-key`, or `MARGAY_TLS_KEY`.
    pub key: Option<PathBuf>,
}

impl Choice {
    /// The variables of the mode and of the three files.
    pub const VARIABLES: [&str; 4] = [
        "MARGAY_TLS",
        "MARGAY_TLS_CA",
        "MARGAY_TLS_CERT",
        "MARGAY_TLS_KEY",
    ];

    /// Fills in what is missing from the environment. An empty variable counts as missing.
    ///
    /// # Errors
    /// If `MARGAY_TLS` is no mode.
    pub fn or_environment(self) -> Result<Self, ChoiceError> {
        let [mode, authorities, certificate, key] =
            Self::VARIABLES.map(|name| var_os(name).filter(|it| !it.is_empty()));
        let mode = mode.filter(|_| self.mode.is_none()).map(|text| {
            let text = text.to_string_lossy();
            text.parse()
                .map_err(|_| ChoiceError::Mode(text.into_owned()))
        });
        Ok(Self {
            mode: self.mode.or(mode.transpose()?),
            authorities: self.authorities.or(authorities.map(PathBuf::from)),
            certificate: self.certificate.or(certificate.map(PathBuf::from)),
            key: self.key.or(key.map(PathBuf::from)),
        })
    }

    /// Reads the files. `None` for plain text.
    ///
    /// # Errors
    /// If a file is not named, or not fit.
    pub fn resolve(&self) -> Result<Option<Tls>, ChoiceError> {
        if self.mode == Some(Mode::Off) || *self == Self::default() {
            return Ok(None);
        }
        let file = |path: &Option<PathBuf>, option, at: usize| {
            let missing = ChoiceError::Missing(option, Self::VARIABLES[at]);
            path.clone().ok_or(missing)
        };
        let tls = Tls::new(
            file(&self.authorities, "--tls-ca", 1)?,
            file(&self.certificate, "--tls-cert", 2)?,
            file(&self.key, "--tls-key", 3)?,
        )?;
        Ok(Some(match self.mode == Some(Mode::Prefer) {
            true => tls.or_plain(),
            false => tls,
        }))
    }
}
