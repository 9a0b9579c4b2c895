//! Parses the TLS settings of a node. They are read together because they depend on each other.
//!
//! A node that has certificates must not serve plain text because one more setting was forgotten. So with the default
//! `security.mode = auto`, any certificate file turns TLS on, whether a setting names it or it lies in the data
//! directory. If another of the three files is then missing, the node fails when it reads them.

use super::layers::Layers;
use super::problem::{Problem, Subject};
use super::setting::{self, Setting};
use margay_engine::codes::Code;
use margay_tls::{Files, HostPolicy};
use std::path::{Path, PathBuf};

/// The names of a node's authorities, certificate and key in its data directory. Each file is used unless its setting
/// names another one.
pub const CERTIFICATE_FILES: [&str; 3] = ["ca.crt", "node.crt", "node.key"];

/// The value of the setting `security.mode`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ModeSetting {
    Auto,
    Off,
    On(SecurityMode),
}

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

/// The TLS settings of a node that uses TLS.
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

    /// Parses the TLS settings, and adds errors to `problems`. `data` is the node's data directory. Returns `None` if
    /// the node uses no TLS, or if a setting has no valid value.
    pub(super) fn read(
        layers: &Layers,
        data: Option<&Path>,
        problems: &mut Vec<Problem>,
    ) -> Option<Self> {
        let mode = layers.value(&setting::SECURITY_MODE, mode, problems);
        let http = layers.value(&setting::HTTP_TLS, http, problems);
        let [authorities, certificate, key, admin_names] = [
            &setting::SECURITY_CA,
            &setting::SECURITY_CERT,
            &setting::SECURITY_KEY,
            &setting::SECURITY_ADMIN,
        ]
        .map(|it| layers.value(it, optional_text, problems).flatten());
        let in_directory = data.map(|data| CERTIFICATE_FILES.map(|name| data.join(name)));
        let has_files = authorities.is_some()
            || certificate.is_some()
            || key.is_some()
            || (in_directory.iter().flatten()).any(|it| it.symlink_metadata().is_ok());
        let needs_files = http == Some(HttpTls::Server);
        let mode = match mode? {
            ModeSetting::On(mode) => mode,
            ModeSetting::Auto if has_files || needs_files => SecurityMode::Required,
            ModeSetting::Auto | ModeSetting::Off => {
                let reason = "`http.tls` needs the certificate of the node";
                problems
                    .extend(needs_files.then(|| missing_value(&setting::SECURITY_MODE, reason)));
                return None;
            }
        };
        let Some(admin_names) = admin_names else {
            problems.push(missing_value(&setting::SECURITY_ADMIN, "the node uses TLS"));
            return None;
        };
        let admin_names = admin_names
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty());
        let [own_authorities, own_certificate, own_key] = in_directory?;
        Some(Self {
            mode,
            authorities: authorities.map_or(own_authorities, PathBuf::from),
            certificate: certificate.map_or(own_certificate, PathBuf::from),
            key: key.map_or(own_key, PathBuf::from),
            administrators: admin_names.map(str::to_owned).collect(),
            http: http?,
        })
    }
}

/// Returns whether the operator has turned TLS off, and so accepts plain text from other hosts.
pub(super) fn is_turned_off(layers: &Layers) -> bool {
    let setting = &setting::SECURITY_MODE;
    (layers.get(setting.key)).is_some_and(|(text, _)| mode(setting, text) == Ok(ModeSetting::Off))
}

/// Parses an optional path or list. It counts as unset if it is `none`, or has nothing but commas and spaces.
fn optional_text(_: &Setting, text: &str) -> Result<Option<String>, String> {
    let text = text.trim();
    let is_given = text != setting::NONE && text.contains(|it| !", ".contains(it));
    Ok(is_given.then(|| text.to_owned()))
}

/// Returns the problem for a setting that is not set, although another setting requires it.
pub(super) fn missing_value(setting: &Setting, reason: &str) -> Problem {
    Problem::new(Code::ValueMissing, Subject::Setting(setting.key.to_owned()))
        .reason(reason)
        .remedy(format!("set it: {}", setting.unit))
}

/// Parses `security.mode`.
fn mode(_: &Setting, text: &str) -> Result<ModeSetting, String> {
    match text.trim() {
        "auto" => Ok(ModeSetting::Auto),
        "off" => Ok(ModeSetting::Off),
        "mixed" => Ok(ModeSetting::On(SecurityMode::Mixed)),
        "required" => Ok(ModeSetting::On(SecurityMode::Required)),
        _ => Err("it must be auto, off, mixed or required".to_owned()),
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

/// Parses `http.hosts`.
pub(super) fn parse_host_policy(_: &Setting, text: &str) -> Result<HostPolicy, String> {
    match text.trim() {
        "auto" => Ok(HostPolicy::Auto),
        "any" => Ok(HostPolicy::Any),
        "local" => Ok(HostPolicy::Local),
        _ => Err("it must be auto, any or local".to_owned()),
    }
}
