//! Keeps a node without certificates away from the network.
//!
//! Whoever reaches such a node can read, change and delete everything. The node therefore refuses to start unless it
//! listens only on loopback, or `security.mode` is `off`. It does not fall back to loopback by itself, because to the
//! other hosts that would look like a fault of the network.

use super::data_directory::{has_manifest, require_formatted};
use crate::terminal::shell_word::quoted;
use margay_engine::codes::{Code, Failure};
use margay_node::config::Config;

/// Checks that the node would let no stranger in, unless its operator has said so.
///
/// # Errors
/// Returns `NodeExposed`. If the data directory is not there, returns that error instead, because the certificates may
/// be on a disk that is not mounted.
pub(crate) fn require_protected(config: &Config) -> Result<(), Failure> {
    let Some((setting, address)) = config.unprotected else {
        return Ok(());
    };
    if !may_found(config) {
        require_formatted(&config.data)?;
    }
    let data = quoted(&config.data.to_string_lossy());
    Err(Failure::new(Code::NodeExposed)
        .with("setting", setting)
        .with("reason", format!("other hosts can reach {address}, and the node has no certificates"))
        .remedy("for a new cluster, make certificates with `margay certs init DIR --cluster NAME --nodes HOST,..`,")
        .remedy(format!("and pipe HOST.crt, HOST.key and ca.crt of DIR into `margay certs install --data {data}`;"))
        .remedy(format!("on a single host, set `{setting}` to 127.0.0.1:{};", address.port()))
        .remedy("for a cluster that runs without TLS, let everybody in with --set security.mode=off"))
}

/// Returns a warning if the node has no certificates yet, and will not start without them.
pub(crate) fn warning(config: &Config) -> Option<(Code, String)> {
    let (_, address) = config.unprotected?;
    let text = format!(
        "the node will not start on {address} until its directory has certificates (`certs install`), \
         or `security.mode` is off"
    );
    Some((Code::NodeExposed, text))
}

/// Returns whether a start on this host would get as far as `NodeExposed`. If not, the node may live on another host,
/// where its directory may have certificates.
pub(crate) fn is_certain(config: &Config) -> bool {
    config.unprotected.is_some() && (has_manifest(&config.data) || may_found(config))
}

/// Returns whether the node may still found a cluster, and so does not need a formatted directory.
fn may_found(config: &Config) -> bool {
    let founding = config.services.founding.as_ref();
    founding.and_then(|it| it.until_seconds) > Some(margay_tls::unix_seconds())
}
