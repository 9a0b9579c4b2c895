//! Heartbeats by which a child process shows its parent node that it is serving. The child is a door (etcd proxy) or a
//! gateway (JSON proxy).
//!
//! That the process exists proves little, because it may still be starting, or be suspended. An open port proves little
//! too, because another program may own it. So the child's standard input is a socket, to which the child sends a
//! datagram in each iteration of its serving loop.
//!
//! The datagram says why the child refuses its clients, if it does, and what is wrong with its certificates. The node
//! and the child always run the same binary, so the format needs no version.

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

/// The length to which the texts in a heartbeat, except for `server_fault`, are truncated.
const TEXT_CHARACTERS_MAX: usize = 512;
/// The size of the receive buffer. It holds a heartbeat with five texts of the maximum length, even if JSON escapes
/// every character.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The content of one datagram.
#[derive(Default, Serialize, Deserialize)]
struct HeartbeatMessage {
    /// The reason why a door has no store (keyspace) to serve.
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
    fn new(missing_store: Option<String>, for_clients: Option<&Arc<Store>>) -> Self {
        let stores: Vec<Arc<Store>> = for_clients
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
            server_fault: for_clients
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
        let unfit = self.server_fault.map(|it| (Code::CertificateUnfit, it));
        report.certificate_problems = expiring.chain(refused).chain(unfit).collect();
        // A child may use the same certificate towards its clients and towards the cluster.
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
    pub(crate) fn of(command: &mut Command) -> io::Result<Self> {
        let (own, other) = UnixDatagram::pair()?;
        own.set_nonblocking(true)?;
        command.stdin(OwnedFd::from(other));
        Ok(Self(own))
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

/// Wraps `should_stop`, which a serving loop calls in each iteration. If `parent` is set, each call of the wrapper also
/// sends a heartbeat. `for_clients` holds the certificate that this process presents to its clients.
pub(crate) fn with_heartbeat(
    parent: Option<i32>,
    missing_store: impl Fn() -> Option<String>,
    for_clients: Option<Arc<Store>>,
    should_stop: impl Fn() -> bool,
) -> impl Fn() -> bool {
    move || {
        if parent.is_some()
            && let Ok(message) = serde_json::to_vec(&HeartbeatMessage::new(
                missing_store(),
                for_clients.as_ref(),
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
