//! Heartbeats by which a child process shows its parent node that it is serving. The child is a door (etcd proxy) or a
//! gateway (JSON proxy).
//!
//! A running process may still be starting, or be suspended. An open port may belong to another program. So the node
//! relies on neither. Instead, the child's standard input is a socket, and the child sends a datagram to it in each
//! iteration of its serving loop.
//!
//! The datagram also reports the child's problems: a missing keyspace, or faults of its certificates. The node and the
//! child run the same binary, so the format needs no version.

use margay_client::tls;
use margay_engine::codes::Code;
use margay_node::runtime::service_state::ChildReport;
use margay_tls::Store;
use rustix::net::{SendFlags, send};
use serde::{Deserialize, Serialize};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::sync::Arc;

/// The maximum number of characters of each text in a heartbeat. Longer texts are truncated, except for `server_fault`.
const TEXT_CHARACTERS_MAX: usize = 512;
/// The size of the receive buffer. It suffices for five texts of the maximum length, even if JSON escapes every
/// character. The five are `missing_store`, and up to two each in `expiring` and `refused_files`.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The content of one datagram.
#[derive(Default, Serialize, Deserialize)]
struct HeartbeatMessage {
    /// Set if the child is a door whose *store* (the keyspace that it serves) is unavailable. The text gives the
    /// reason.
    missing_store: Option<String>,
    /// The warnings about certificates that expire soon, or have expired.
    expiring: Vec<String>,
    /// The reasons why certificate files that have changed were not loaded.
    refused_files: Vec<String>,
    /// The reason why clients will reject the certificate that the child presents to them.
    server_fault: Option<String>,
    /// The earliest expiry among the child's certificates, in seconds since 1970.
    expiry_seconds: Option<u64>,
}

impl HeartbeatMessage {
    /// Builds a heartbeat. A `Store` holds TLS certificates, and is unrelated to `missing_store`. Two of them are
    /// checked: `server_certs`, and the default one, which is used to connect to the cluster.
    fn new(missing_store: Option<String>, server_certs: Option<&Arc<Store>>) -> Self {
        let stores: Vec<Arc<Store>> = server_certs
            .cloned()
            .into_iter()
            .chain(tls::default_store())
            .collect();
        let shorten = |text: String| text.chars().take(TEXT_CHARACTERS_MAX).collect::<String>();
        let expiry_seconds = |it: &Arc<Store>| it.current().first_to_expire().expiry_seconds();
        let expiring = stores.iter().filter_map(|it| it.current().expiry_warning());
        let refused_files = stores
            .iter()
            .filter_map(|it| Some(it.refusal()?.to_string()));
        Self {
            missing_store: missing_store.map(shorten),
            server_fault: server_certs
                .and_then(|it| it.current().certificate().server_fault())
                .map(|fault| format!("clients refuse its --cert-file, which {fault}")),
            expiring: expiring.map(shorten).collect(),
            refused_files: refused_files.map(shorten).collect(),
            expiry_seconds: stores.iter().map(expiry_seconds).min(),
        }
    }

    fn into_report(self) -> ChildReport {
        let expiring = self
            .expiring
            .into_iter()
            .map(|it| (Code::CertificateExpires, it));
        let refused = self
            .refused_files
            .into_iter()
            .map(|it| (Code::CertificatesKept, it));
        let mut report = ChildReport::default();
        report.outage = self
            .missing_store
            .map(|why| format!("has no store to serve: {why}"));
        let server_problem = self.server_fault.map(|it| (Code::CertificateUnfit, it));
        report.certificate_problems = expiring.chain(refused).chain(server_problem).collect();
        // Both sets of certificates may contain the same certificate, so a problem may be listed twice.
        report.certificate_problems.dedup();
        report.expiry_seconds = self.expiry_seconds;
        report
    }
}

/// The node's end of the socket.
pub(crate) struct HeartbeatReceiver(UnixDatagram);

impl HeartbeatReceiver {
    /// Creates a socket pair, and makes one end the standard input of `command`. Returns the other end.
    ///
    /// # Errors
    /// Fails if the kernel refuses to create the sockets.
    pub(crate) fn attach_to(command: &mut Command) -> io::Result<Self> {
        let (node_end, child_end) = UnixDatagram::pair()?;
        node_end.set_nonblocking(true)?;
        command.stdin(OwnedFd::from(child_end));
        Ok(Self(node_end))
    }

    /// Returns the latest heartbeat that has arrived since the previous call, and discards the earlier ones.
    pub(crate) fn take_latest(&self) -> Option<ChildReport> {
        let mut bytes = [0; MESSAGE_BYTES_MAX];
        let length = std::iter::from_fn(|| self.0.recv(&mut bytes).ok()).last()?;
        serde_json::from_slice(&bytes[..length])
            .ok()
            .map(HeartbeatMessage::into_report)
    }
}

/// Wraps `should_stop`, which a serving loop calls in each iteration. If this process is a child (`parent` is set),
/// each call of the wrapper also sends a heartbeat.
///
/// `missing_store` supplies the heartbeat's field of that name. `server_certs` holds the certificate that this process
/// presents to its clients.
pub(crate) fn with_heartbeat(
    parent: Option<i32>,
    missing_store: impl Fn() -> Option<String>,
    server_certs: Option<Arc<Store>>,
    should_stop: impl Fn() -> bool,
) -> impl Fn() -> bool {
    move || {
        if parent.is_some()
            && let Ok(message) = serde_json::to_vec(&HeartbeatMessage::new(
                missing_store(),
                server_certs.as_ref(),
            ))
        {
            // Do not block, and ignore errors: the child must keep serving even if its node does not read the socket.
            let _ = send(
                io::stdin(),
                &message,
                SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
            );
        }
        should_stop()
    }
}
