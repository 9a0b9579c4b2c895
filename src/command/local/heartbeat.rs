//! How a door or a gateway shows the node that runs it that it serves.
//!
//! A living process proves little: it may still be starting, or be stopped. Nor does its port, which another program
//! may have. So the child's standard input is a socket, to which its serving loop sends a datagram at each turn.
//! The datagram says why the child refuses its clients, if it does, and what is wrong with its certificates. Node and
//! child are always the same binary, so its format needs no version.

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

/// A longer text is cut off.
const TEXT_CHARACTERS_MAX: usize = 512;
/// Holds a beat with five texts of that length, even if JSON escapes each of their characters.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The content of one datagram.
#[derive(Default, Serialize, Deserialize)]
struct HeartbeatMessage {
    /// Why a door has no store to serve.
    missing_store: Option<String>,
    /// The warnings about certificates that expire soon, or have expired.
    expiring: Vec<String>,
    /// The reasons why changed certificate files are not in use.
    refused_files: Vec<String>,
    /// Why clients refuse the certificate that the child shows to them.
    server_fault: Option<String>,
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
    /// Gives the command the other end.
    ///
    /// # Errors
    /// The kernel refuses the sockets.
    pub(crate) fn of(command: &mut Command) -> io::Result<Self> {
        let (own, other) = UnixDatagram::pair()?;
        own.set_nonblocking(true)?;
        command.stdin(OwnedFd::from(other));
        Ok(Self(own))
    }

    /// Returns the last of the beats that have come since the previous call.
    pub(crate) fn last(&self) -> Option<ChildReport> {
        let mut bytes = [0; MESSAGE_BYTES_MAX];
        let length = std::iter::from_fn(|| self.0.recv(&mut bytes).ok()).last()?;
        serde_json::from_slice(&bytes[..length])
            .ok()
            .map(HeartbeatMessage::into_report)
    }
}

/// Wraps `should_stop`, which a serving loop calls at each turn, so that it also sends a beat if a parent runs this
/// process. `for_clients` holds the certificate that the process shows to its clients.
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
            // A door goes on serving while its node does not read.
            let _ = send(
                io::stdin(),
                &message,
                SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
            );
        }
        should_stop()
    }
}
