//! Lets a starting node wait for two things that may appear late while its host boots: the mount of the data directory,
//! and the IP address to listen on.
//!
//! Without the wait, the node would fail with an exit code that calls for an operator. After a power cut, all nodes
//! could fail that way at once.
//!
//! The first row that applies gives the timeouts:
//!
//! | how the node was started | waits for the directory | waits for the address |
//! | --- | --- | --- |
//! | at a terminal, or with `--parent` (as by `margay dev`) | no | no |
//! | by a service manager that expects notifications | without a limit | without a limit |
//! | with standard error going to systemd's journal | [`SERVICE_WAIT_TIMEOUT`] | [`SERVICE_WAIT_TIMEOUT`] |
//! | in any other way, as by a script | no | [`ADDRESS_WAIT_TIMEOUT`] |
//!
//! A timeout is not an error here. The start continues, and fails later when it needs the directory or the address.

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

/// The pause between two polls.
const PAUSE: Duration = Duration::from_millis(250);
/// The number of polls between two log messages about the wait. With `PAUSE`, this gives one message a minute.
const POLLS_PER_LINE: u32 = 240;

/// How long this start waits for the data directory and for the address.
pub(crate) struct StartupTimeouts {
    directory: Duration,
    address: Duration,
}

/// The result of a wait. It is `Break` if a signal has asked the node to stop.
type WaitResult = Result<ControlFlow<()>, Failure>;

impl StartupTimeouts {
    /// Chooses the timeouts according to how this process was started.
    pub(crate) fn new(globals: &Globals) -> Self {
        let (directory, address) = if globals.parent.is_some() || stderr().is_terminal() {
            (Duration::ZERO, Duration::ZERO)
        } else if systemd::expects_notifications() {
            (Duration::MAX, Duration::MAX)
        } else if systemd::has_journal() {
            (SERVICE_WAIT_TIMEOUT, SERVICE_WAIT_TIMEOUT)
        } else {
            (Duration::ZERO, ADDRESS_WAIT_TIMEOUT)
        };
        Self { directory, address }
    }

    /// Waits until `data` is the formatted directory of a node, or until the timeout.
    pub(crate) fn wait_for_directory(&self, data: &Path, signals: &Signals) -> WaitResult {
        // Before the disk is mounted, the empty mount point may be readable only by root.
        let is_denied =
            || fs::read_dir(data).is_err_and(|it| it.kind() == ErrorKind::PermissionDenied);
        let is_unformatted = || {
            is_denied() || require_formatted(data).is_err_and(|it| it.code() == Code::NotFormatted)
        };
        if !is_unformatted() {
            return Ok(ControlFlow::Continue(()));
        }
        // If `margay format` is creating the node right now, wait until it has released the lock.
        let is_missing =
            || is_unformatted() || matches!(DirectoryLock::holder_of(data), Ok(Some(_)));
        let awaited = format!(
            "a node in {}: is its disk mounted, was it formatted, and may this user read it?",
            data.display()
        );
        wait_while(&awaited, self.directory, signals, is_missing)
    }

    /// Waits until a network interface of this host has the IP address of `listen`, or until the timeout.
    pub(crate) fn wait_for_address(&self, listen: SocketAddr, signals: &Signals) -> WaitResult {
        let mut any_port = listen;
        any_port.set_port(0);
        let is_missing =
            || UdpSocket::bind(any_port).is_err_and(|it| it.kind() == ErrorKind::AddrNotAvailable);
        let awaited = format!("the address {}, which no interface has", listen.ip());
        wait_while(&awaited, self.address, signals, is_missing)
    }
}

/// Polls until `is_missing` returns `false`, the timeout expires, or a stop signal arrives. `awaited` describes the
/// missing thing for the log.
fn wait_while(
    awaited: &str,
    timeout: Duration,
    signals: &Signals,
    is_missing: impl Fn() -> bool,
) -> WaitResult {
    let mut polls = 0;
    while PAUSE.saturating_mul(polls) < timeout && is_missing() {
        if polls % POLLS_PER_LINE == 0 {
            let code = Code::StartWaits;
            tracing::warn!(%code, "waiting for {awaited}");
            systemd::notify_status(&format!("{code} waiting for {awaited}"));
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
    fn the_start_continues_after_the_timeout() {
        let signals = Signals::block().unwrap();
        let polls = std::cell::Cell::new(0);
        let waited = wait_while("nothing", 2 * PAUSE, &signals, || {
            polls.replace(polls.get() + 1) < 9
        });
        assert!(waited.unwrap().is_continue());
        assert_eq!(polls.get(), 2);
    }
}
