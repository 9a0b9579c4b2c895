//! Checks the TLS certificates of a node for `margay check config`.

use crate::local::{exposure, identity};
use margay_engine::codes::Code;
use margay_node::config::{Config, Layers, Problem, Subject};

use margay_node::runtime::security::missing_host_warning;
use margay_tls::{Credentials, Usage};

/// Returns the problems with the node's certificates:
///
/// * For a node without TLS, there is a problem only if it would refuse to start on its addresses.
/// * If the node would refuse its certificate, key or CA file at startup, that file is the only reported problem.
/// * Otherwise, reports if the certificate is not valid for the node's address, and if it expires soon.
pub(super) fn problems(config: &Config, layers: &Layers) -> Vec<Problem> {
    let problem = |key: &str, code: Code, reason: String| Problem {
        code,
        subject: Subject::Setting(key.to_owned()),
        value: layers.get(key).map(|(value, _)| value.to_owned()),
        source: layers.get(key).map(|(_, source)| source.clone()),
        reason: Some(reason),
        nearest: None,
        remedy: None,
    };
    let Some(security) = &config.security else {
        let refusal = exposure::require_protected(config).err();
        let refusal = refusal.filter(|it| it.code() == Code::NodeExposed);
        return Vec::from_iter(refusal.zip(config.unprotected).map(|(refusal, (key, _))| {
            Problem {
                remedy: Some(Vec::from_iter(refusal.remedies()).join(" ")),
                ..problem(key, refusal.code(), "it has no certificates".to_owned())
            }
        }));
    };
    let paths @ [(cert_setting, _), ..] = security.paths();
    let credentials = match Credentials::read(&security.files(), Usage::Node) {
        Ok(credentials) => credentials,
        Err(error) => {
            let key = paths.iter().find(|(_, path)| **path == error.path);
            let key = key.map_or(cert_setting, |it| it.0);
            // The setting does not name a file that is taken from the data directory.
            return vec![Problem {
                value: Some(error.path.display().to_string()),
                ..problem(key, Code::CertificateUnfit, error.reason.clone())
            }];
        }
    };
    let listen = Some(config.listen).filter(|it| !it.ip().is_unspecified());
    let cluster_address = identity::known_address(&config.data);
    // If the node has not joined a cluster, its address there is not known yet. It could be the listen address, or a
    // host name. Assume the listen address only if the certificate has no host names besides `localhost`.
    let has_host_names = credentials
        .certificate()
        .hosts()
        .iter()
        .any(|it| it != "localhost" && it.parse::<std::net::IpAddr>().is_err());
    let address = cluster_address.or(listen.filter(|_| !has_host_names).map(|it| it.to_string()));
    let host = address.and_then(|it| missing_host_warning(credentials.certificate(), &it));
    let expiry = credentials.expiry_warning();
    let warnings = [
        (Code::CertificateLacksHost, host),
        (Code::CertificateExpires, expiry),
    ];
    let warnings = warnings.into_iter();
    warnings
        .filter_map(|(code, text)| Some(problem(cert_setting, code, text?)))
        .collect()
}
