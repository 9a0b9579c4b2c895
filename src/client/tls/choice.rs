//! Turns a user's TLS options and environment variables into a TLS configuration, in the same way for every program.

use super::channel::Tls;
use margay_tls::FileError;
use std::env::var_os;
use std::path::PathBuf;
use std::str::FromStr;

/// Whether to use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// Never use TLS, even if certificate files are given.
    Off,
    /// Use TLS, but fall back to plain text with nodes that have no TLS. See [`Tls::or_plain`].
    Prefer,
    /// Always use TLS. This is the default if certificate files are given.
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

/// The reason why a `Choice` cannot be turned into a [`Tls`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChoiceError {
    /// The variable `MARGAY_TLS` has this invalid value.
    #[error("MARGAY_TLS is `{0}`: it must be require, prefer or off")]
    Mode(String),
    /// A required file is not given. The fields name the command-line option and the environment variable that can give
    /// it.
    #[error("TLS needs {0}, or {1}")]
    Missing(&'static str, &'static str),
    /// A file is unreadable or invalid.
    #[error(transparent)]
    File(#[from] FileError),
}

/// The TLS options that a user has given. To use only the environment, write
/// `Choice::default().or_environment()?.resolve()?`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Choice {
    /// Whether to use TLS, from `--tls` or `MARGAY_TLS`.
    pub mode: Option<Mode>,
    /// The file of the trusted certificate authorities, from `--tls-ca` or `MARGAY_TLS_CA`.
    pub authorities: Option<PathBuf>,
    /// The file of the client's certificate, from `--tls-cert` or `MARGAY_TLS_CERT`.
    pub certificate: Option<PathBuf>,
    /// The file of the client's private key, from `--tls-key` or `MARGAY_TLS_KEY`.
    pub key: Option<PathBuf>,
}

impl Choice {
    /// The names of the environment variables for the mode, the authorities, the certificate and the key.
    pub const VARIABLES: [&str; 4] = [
        "MARGAY_TLS",
        "MARGAY_TLS_CA",
        "MARGAY_TLS_CERT",
        "MARGAY_TLS_KEY",
    ];

    /// Fills in the missing options from the environment. An empty variable counts as unset.
    ///
    /// # Errors
    /// Fails if the mode is taken from `MARGAY_TLS`, and that variable is not a valid mode.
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

    /// Reads the files, and returns the TLS configuration. Returns `None`, which means plain text, if the mode is `Off`
    /// or no option is set.
    ///
    /// # Errors
    /// Fails if one of the three files is not given, or is unreadable or invalid.
    pub fn resolve(&self) -> Result<Option<Tls>, ChoiceError> {
        if self.mode == Some(Mode::Off) || *self == Self::default() {
            return Ok(None);
        }
        let require_file = |path: &Option<PathBuf>, option, variable: usize| {
            let missing = ChoiceError::Missing(option, Self::VARIABLES[variable]);
            path.clone().ok_or(missing)
        };
        let tls = Tls::new(
            require_file(&self.authorities, "--tls-ca", 1)?,
            require_file(&self.certificate, "--tls-cert", 2)?,
            require_file(&self.key, "--tls-key", 3)?,
        )?;
        Ok(Some(match self.mode == Some(Mode::Prefer) {
            true => tls.or_plain(),
            false => tls,
        }))
    }
}
