//! Waits for what may come late when a host boots: the mount of the data directory, and the address.
//!
//! A node that ended instead would have an exit code that asks for a person. After a power cut, all nodes might.
//!
//! | started | waits for the directory | waits for the address |
//! | --- | --- | --- |
//! | at a terminal, or by `dev` or a test | no | no |
//! | by a script | no | [`ADDRESS_WAIT_TIMEOUT`] |
//! | by a service that only has the journal | [`SERVICE_WAIT_TIMEOUT`] | the same |
//! | by a service manager that waits for it | without a limit | the same |
//!
//! When the time is over the start goes on, and fails as it would have at once.

use super::data_directory::require_formatted;
use super::runtime_failure;
use crate::terminal::Globals;
use margay_engine::codes::{Code, Failure};
use margay_node::runtime::host::systemd;
use margay_node::runtime::limits::{ADDRESS_WAIT_TIMEOUT, SERVICE_WAIT_TIMEOUT};
use margay_node::runtime::{DirectoryLock, Signals};
use std::fs;
use std::io::{ErrorKind, IsTerminal, stderr};
use std::net::{SocketAddr, UdpSocket};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

/// The pause between two looks.
const PAUSE: Duration = Duration::from_millis(250);
/// The log repeats what is missing after so many looks: once a minute.
const POLLS_PER_LINE: u32 = 240;

/// How long this start waits.
pub(crate) struct StartupTimeouts {
    directory: Duration,
    address: Duration,
}

/// `Break` if a signal has asked the node to stop.
type WaitResult = Result<ControlFlow<()>, Failure>;

impl StartupTimeouts {
    /// By who has started this process.
    pub(crate) fn new(globals: &Globals) -> Self {
        let (directory, address) = if globals.parent.is_some() || stderr().is_terminal() {
            (Duration::ZERO, Duration::ZERO)
        } else if systemd::is_listening() {
            (Duration::MAX, Duration::MAX)
        } else if systemd::has_journal() {
            (SERVICE_WAIT_TIMEOUT, SERVICE_WAIT_TIMEOUT)
        } else {
            (Duration::ZERO, ADDRESS_WAIT_TIMEOUT)
        };
        Self { directory, address }
    }

    /// Waits until the directory has a node.
    pub(crate) fn wait_for_directory(&self, data: &Path, signals: &Signals) -> WaitResult {
        // The bare mount point may be root's alone.
        let is_denied =
            || fs::read_dir(data).is_err_and(|it| it.kind() == ErrorKind::PermissionDenied);
        let is_blank = || {
            is_denied() || require_formatted(data).is_err_and(|it| it.code() == Code::NotFormatted)
        };
        if !is_blank() {
            return Ok(ControlFlow::Continue(()));
        }
        // If the node comes from `format`, that holds the lock until it is done.
        let is_missing = || is_blank() || matches!(DirectoryLock::holder_of(data), Ok(Some(_)));
        let what = format!(
            "a node in {}: is its disk mounted, was it formatted, and may this user read it?",
            data.display()
        );
        wait(&what, self.directory, signals, is_missing)
    }

    /// Waits until this host has the address.
    pub(crate) fn wait_for_address(&self, listen: SocketAddr, signals: &Signals) -> WaitResult {
        let mut any_port = listen;
        any_port.set_port(0);
        let is_missing =
            || UdpSocket::bind(any_port).is_err_and(|it| it.kind() == ErrorKind::AddrNotAvailable);
        let what = format!("the address {}, which no interface has", listen.ip());
        wait(&what, self.address, signals, is_missing)
    }
}

fn wait(
    what: &str,
    timeout: Duration,
    signals: &Signals,
    is_missing: impl Fn() -> bool,
) -> WaitResult {
    let mut polls = 0;
    while PAUSE.saturating_mul(polls) < timeout && is_missing() {
        if polls % POLLS_PER_LINE == 0 {
            let code = Code::StartWaits;
            tracing::warn!(%code, "waiting for {what}");
            systemd::notify_status(&format!("{code} waiting for {what}"));
        }
        if signals.wait_timeout(PAUSE).map_err(runtime_failure)? {
            return Ok(ControlFlow::Break(()));
        }
        polls = polls.wrapping_add(1);
    }
    Ok(ControlFlow::Continue(()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_goes_on_when_its_patience_is_over() {
        let signals = Signals::block().unwrap();
        let polls = std::cell::Cell::new(0);
        let waited = wait("nothing", 2 * PAUSE, &signals, || {
            polls.replace(polls.get() + 1) < 9
        });
        assert!(waited.unwrap().is_continue());
        assert_eq!(polls.get(), 2);
    }
}
