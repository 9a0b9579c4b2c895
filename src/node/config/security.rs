//! Parses the TLS settings of a node. They are read together because they depend on each other. If `security.mode` is
//! not `off`, four more settings are required: `security.ca`, `security.cert`, `security.key` and `security.admin`.

use super::layers::Layers;
use super::problem::{Problem, Subject};
use super::setting::{self, Setting};
use super::source::Source;
use margay_engine::codes::Code;
use margay_tls::Files;
use std::path::PathBuf;

/// How a node with TLS treats connections that do not use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SecurityMode {
    /// The node accepts plain-text connections, and gives them all rights.
    Mixed,
    /// The node refuses plain-text connections.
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

/// The value of the setting `http.tls`: how the HTTP port for metrics and probes uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HttpTls {
    /// The HTTP port treats plain text and client certificates like the node's main port, as set by `security.mode`.
    Auto,
    /// The HTTP port accepts only TLS, but clients need no certificate.
    Server,
    /// The HTTP port accepts only plain text.
    Off,
    /// Like `Auto`, but the health probes `/livez` and `/readyz` also answer in plain text.
    OpenProbes,
}

impl HttpTls {
    /// Returns whether the HTTP port of a node with TLS requires or ignores client certificates. Returns `None` for
    /// `Off`.
    #[must_use]
    pub const fn client_certificates(self) -> Option<margay_tls::ClientCertificates> {
        match self {
            Self::Auto | Self::OpenProbes => Some(margay_tls::ClientCertificates::Required),
            Self::Server => Some(margay_tls::ClientCertificates::Ignored),
            Self::Off => None,
        }
    }
}

/// The TLS settings of a node whose `security.mode` is not `off`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SecurityConfig {
    /// `security.mode`: whether plain-text connections are still accepted.
    pub mode: SecurityMode,
    /// `security.ca`: the file with the trusted certificate authorities.
    pub authorities: PathBuf,
    /// `security.cert`: the file with the node's certificate and any intermediate certificates.
    pub certificate: PathBuf,
    /// `security.key`: the file with the node's private key.
    pub key: PathBuf,
    /// `security.admin`: the administrators. A client whose certificate has one of these names has all rights at this
    /// node.
    pub administrators: Vec<String>,
    /// `http.tls`: how the HTTP port uses TLS.
    pub http: HttpTls,
}

impl SecurityConfig {
    #[doc(hidden)]
    pub fn files(&self) -> Files {
        let authorities = Some(self.authorities.clone());
        Files::new(authorities, self.certificate.clone(), self.key.clone())
    }

    /// Returns the paths of the certificate, key and CA files, each with the key of its setting.
    pub fn paths(&self) -> [(&'static str, &PathBuf); 3] {
        [
            (setting::SECURITY_CERT.key, &self.certificate),
            (setting::SECURITY_KEY.key, &self.key),
            (setting::SECURITY_CA.key, &self.authorities),
        ]
    }

    /// Parses the TLS settings, and adds errors to `problems`. Returns `None` if the mode is `off`, or if a required
    /// setting has no valid value.
    ///
    /// A required setting counts as missing if it is `none`, or has nothing but commas and spaces.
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
        let (key, admin_names) = (
            read_required(&setting::SECURITY_KEY),
            read_required(&setting::SECURITY_ADMIN),
        );
        let admin_names = admin_names?;
        let admin_names = admin_names
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty());
        Some(Self {
            mode: mode?,
            authorities: authorities?.into(),
            certificate: certificate?.into(),
            key: key?.into(),
            administrators: admin_names.map(str::to_owned).collect(),
            http: http?,
        })
    }
}

/// The warning for a node that has a certificate, but whose `security.mode` is not set.
pub const MODE_WARNING: &str = "`security.cert` is set and `security.mode` is not, so whoever reaches the port can do \
                              everything: set it to required or mixed, or write out off";

/// Returns whether `security.cert` is set, while `security.mode` has only its default value.
pub(super) fn has_cert_without_mode(layers: &Layers) -> bool {
    let is_default = |it: &Setting| {
        layers
            .get(it.key)
            .is_none_or(|(_, source)| *source == Source::Default)
    };
    let certificate = layers.get(setting::SECURITY_CERT.key);
    is_default(&setting::SECURITY_MODE)
        && certificate.is_some_and(|(path, _)| path.trim() != setting::NONE)
}

/// Returns the problem for a setting that is not set, although another setting requires it.
pub(super) fn missing_value(setting: &Setting, reason: &str) -> Problem {
    Problem::new(Code::ValueMissing, Subject::Setting(setting.key.to_owned()))
        .reason(reason)
        .remedy(format!("set it: {}", setting.unit))
}

/// Parses `security.mode`. Returns `Ok(None)` for `off`.
fn mode(_: &Setting, text: &str) -> Result<Option<SecurityMode>, String> {
    match text.trim() {
        "off" => Ok(None),
        "mixed" => Ok(Some(SecurityMode::Mixed)),
        "required" => Ok(Some(SecurityMode::Required)),
        _ => Err("it must be off, mixed or required".to_owned()),
    }
}

/// Parses `http.tls`.
fn http(_: &Setting, text: &str) -> Result<HttpTls, String> {
    match text.trim() {
        "auto" => Ok(HttpTls::Auto),
        "open-probes" => Ok(HttpTls::OpenProbes),
        "server" => Ok(HttpTls::Server),
        "off" => Ok(HttpTls::Off),
        _ => Err("it must be auto, open-probes, server or off".to_owned()),
    }
}

/// Parses `http.hosts`. Returns whether the HTTP port refuses requests for host names other than `localhost` and its
/// subdomains.
pub(super) fn parse_local_only(_: &Setting, text: &str) -> Result<bool, String> {
    match text.trim() {
        "any" => Ok(false),
        "local" => Ok(true),
        _ => Err("it must be any or local".to_owned()),
    }
}
