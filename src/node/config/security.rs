//! The settings of TLS, which make sense only together.

use super::layers::Layers;
use super::problem::{Problem, Subject};
use super::setting::{self, Setting};
use super::source::Source;
use margay_engine::codes::Code;
use margay_tls::Files;
use std::path::PathBuf;

/// What a node with TLS does with connections that have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SecurityMode {
    /// It lets them in, with all rights.
    Mixed,
    /// It refuses them.
    Required,
}

impl SecurityMode {
    #[doc(hidden)]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mixed => "mixed",
            Self::Required => "required",
        }
    }
}

/// `http.tls`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HttpTls {
    /// As the port of the node.
    Auto,
    /// Only TLS, and clients need no certificate.
    Server,
    /// Only plain text.
    Off,
    /// As `Auto`, and the probes answer in plain text, too.
    OpenProbes,
}

impl HttpTls {
    /// What the HTTP port asks of its clients. `None` if it has no TLS.
    #[must_use]
    pub const fn client_certificates(self) -> Option<margay_tls::ClientCertificates> {
        match self {
            Self::Auto | Self::OpenProbes => Some(margay_tls::ClientCertificates::Required),
            Self::Server => Some(margay_tls::ClientCertificates::Ignored),
            Self::Off => None,
        }
    }
}

/// `security.*` of a node whose mode is not `off`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SecurityConfig {
    /// `security.mode`.
    pub mode: SecurityMode,
    /// `security.ca`.
    pub authorities: PathBuf,
    /// `security.cert`.
    pub certificate: PathBuf,
    /// `security.key`.
    pub key: PathBuf,
    /// `security.admin`.
    pub administrators: Vec<String>,
    /// `http.tls`.
    pub http: HttpTls,
}

impl SecurityConfig {
    #[doc(hidden)]
    pub fn files(&self) -> Files {
        let authorities = Some(self.authorities.clone());
        Files::new(authorities, self.certificate.clone(), self.key.clone())
    }

    /// The settings of the files, with their paths.
    pub fn paths(&self) -> [(&'static str, &PathBuf); 3] {
        [
            (setting::SECURITY_CERT.key, &self.certificate),
            (setting::SECURITY_KEY.key, &self.key),
            (setting::SECURITY_CA.key, &self.authorities),
        ]
    }

    /// `None` if the mode is `off`, or if it adds to `problems`.
    pub(super) fn read(layers: &Layers, problems: &mut Vec<Problem>) -> Option<Self> {
        let mode = layers.value(&setting::SECURITY_MODE, mode, problems);
        let http = layers.value(&setting::HTTP_TLS, http, problems);
        if mode == Some(None) && http == Some(HttpTls::Server) {
            problems.push(missing_value(
                &setting::SECURITY_MODE,
                "`http.tls` needs the certificate of the node",
            ));
        }
        let mode = mode.flatten();
        let mut read_required = |setting: &Setting| {
            let text = layers.value(setting, |_, text| Ok(text.trim().to_owned()), problems)?;
            let is_given = text != setting::NONE && text.contains(|it| !", ".contains(it));
            if let Some(mode) = mode.filter(|_| !is_given) {
                let reason = format!("`security.mode` is {}", mode.name());
                problems.push(missing_value(setting, &reason));
            }
            is_given.then_some(text)
        };
        let (authorities, certificate) = (
            read_required(&setting::SECURITY_CA),
            read_required(&setting::SECURITY_CERT),
        );
        let (key, names) = (
            read_required(&setting::SECURITY_KEY),
            read_required(&setting::SECURITY_ADMIN),
        );
        let names = names?;
        let names = names.split(',').map(str::trim).filter(|it| !it.is_empty());
        Some(Self {
            mode: mode?,
            authorities: authorities?.into(),
            certificate: certificate?.into(),
            key: key?.into(),
            administrators: names.map(str::to_owned).collect(),
            http: http?,
        })
    }
}

/// What is said of a node whose mode was forgotten.
pub const MODE_WARNING: &str = "`security.cert` is set and `security.mode` is not, so whoever reaches the port can do \
                              everything: set it to required or mixed, or write out off";

/// Has the node a certificate, and only the default for its mode?
pub(super) fn lacks_mode(layers: &Layers) -> bool {
    let is_default = |it: &Setting| {
        layers
            .get(it.key)
            .is_none_or(|(_, source)| *source == Source::Default)
    };
    let certificate = layers.get(setting::SECURITY_CERT.key);
    is_default(&setting::SECURITY_MODE)
        && certificate.is_some_and(|(path, _)| path.trim() != setting::NONE)
}

pub(super) fn missing_value(setting: &Setting, reason: &str) -> Problem {
    Problem::new(Code::ValueMissing, Subject::Setting(setting.key.to_owned()))
        .reason(reason)
        .remedy(format!("set it: {}", setting.unit))
}

fn mode(_: &Setting, text: &str) -> Result<Option<SecurityMode>, String> {
    match text.trim() {
        "off" => Ok(None),
        "mixed" => Ok(Some(SecurityMode::Mixed)),
        "required" => Ok(Some(SecurityMode::Required)),
        _ => Err("it must be off, mixed or required".to_owned()),
    }
}

fn http(_: &Setting, text: &str) -> Result<HttpTls, String> {
    match text.trim() {
        "auto" => Ok(HttpTls::Auto),
        "open-probes" => Ok(HttpTls::OpenProbes),
        "server" => Ok(HttpTls::Server),
        "off" => Ok(HttpTls::Off),
        _ => Err("it must be auto, open-probes, server or off".to_owned()),
    }
}

/// Reads `http.hosts`: whether only local names are served.
pub(super) fn is_local_only(_: &Setting, text: &str) -> Result<bool, String> {
    match text.trim() {
        "any" => Ok(false),
        "local" => Ok(true),
        _ => Err("it must be any or local".to_owned()),
    }
}
