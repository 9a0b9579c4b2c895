//! Notifies systemd that the node is ready, that its shards are still running, and that it is stopping. Each shard is a
//! thread with its own event loop.
//!
//! * `READY` is sent when all shards of this node have recovered. It does not wait for a quorum, so that the nodes of a
//!   cluster can be started one after another.
//! * If the service has a watchdog, `WATCHDOG` pings follow periodically, as long as every event loop has advanced
//!   since the previous ping.
//! * `STOPPING` is sent when the shutdown begins.
//!
//! A hanging disk does not block an event loop, so the pings continue. That is intended, because killing the process
//! would not help: it could not exit before its writes complete. A running process can at least transfer its Raft
//! leaderships and report the problem.

use crate::runtime::clock::{BootClock, nanoseconds};
use crate::runtime::loop_counters::LoopCounters;
use margay_engine::codes::Code;
use margay_engine::shard::Clock;
use sd_notify::NotifyState;
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The pause between two checks of the shards' progress. The pause is shorter if watchdog pings are due more often.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a send may block while the service manager's socket is full.
const SEND_TIMEOUT: Duration = Duration::from_millis(500);
/// The number of watchdog pings per watchdog timeout. With several pings, a single late ping does not kill the node.
const PINGS_PER_TIMEOUT: u32 = 4;

/// Returns whether a service manager expects notifications from this process, that is, whether `NOTIFY_SOCKET` is set.
pub fn expects_notifications() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Returns whether standard error goes to systemd's journal. `JOURNAL_STREAM` must match the device and inode of
/// standard error, because a terminal may have merely inherited the variable.
pub fn has_journal() -> bool {
    let journal_stream = std::env::var("JOURNAL_STREAM");
    let own = rustix::fs::fstat(io::stderr());
    own.is_ok_and(|own| journal_stream == Ok(format!("{}:{}", own.st_dev, own.st_ino)))
}

/// Returns whether this process runs as a systemd service. Any one of these signs is enough:
///
/// * `NOTIFY_SOCKET` is set.
/// * Standard error goes to the journal.
/// * `SYSTEMD_EXEC_PID` names this process or its parent, which may be a start script.
/// * `INVOCATION_ID` is set, and the parent process is systemd. This covers systemd before version 248, which does not
///   set `SYSTEMD_EXEC_PID`.
///
/// The last two variables prove nothing by their presence alone, because terminals and their shells inherit them.
#[must_use]
pub fn is_service() -> bool {
    let (own, parent) = (std::process::id(), std::os::unix::process::parent_id());
    let exec_pid: Option<u32> = std::env::var("SYSTEMD_EXEC_PID")
        .ok()
        .and_then(|it| it.parse().ok());
    let is_child_of_systemd = || {
        let name = std::fs::read_to_string(format!("/proc/{parent}/comm"));
        name.is_ok_and(|it| it.trim() == "systemd")
    };
    expects_notifications()
        || has_journal()
        || exec_pid.is_some_and(|it| it == own || it == parent)
        || (std::env::var_os("INVOCATION_ID").is_some() && is_child_of_systemd())
}

/// Sets the line that `systemctl status` shows.
pub fn notify_status(text: &str) {
    // A newline would start another message.
    notify(&[NotifyState::Status(&text.replace('\n', " "))]);
}

/// Notifies the service manager that this process is ready, and sets its status line. This is for processes without
/// shards, such as the gateway.
pub fn notify_ready(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Sends `states` to the service manager, if there is one. Returns `false` if sending failed. Only the first failure in
/// this process is logged.
fn notify(states: &[NotifyState<'_>]) -> bool {
    static HAS_FAILED: AtomicBool = AtomicBool::new(false);
    let sent = std::env::var_os("NOTIFY_SOCKET").map_or(Ok(()), |name| send(&name, states));
    if let Err(error) = &sent
        && !HAS_FAILED.swap(true, Ordering::Relaxed)
    {
        tracing::warn!(code = %Code::ManagerNotNotified, %error, "cannot write to NOTIFY_SOCKET");
    }
    sent.is_ok()
}

/// Sends one notification to the socket `name`. The sender in the `sd_notify` crate is not used, because it does not
/// support abstract socket addresses, and blocks forever if the manager does not read.
fn send(name: &OsStr, states: &[NotifyState<'_>]) -> io::Result<()> {
    let address = match name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    let lines: Vec<String> = states.iter().map(|state| format!("{state}\n")).collect();
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket
        .send_to_addr(lines.concat().as_bytes(), &address)
        .map(drop)
}

/// A handle to the thread that reports the shards' readiness and progress to systemd. Dropping the handle ends the
/// thread, which reports `STOPPING` if it has not done so yet.
pub struct Notifier {
    /// Tells the thread to exit.
    exit_sender: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Notifier {
    /// Starts the reporting thread, which observes the shards through their event loop counters. Returns `None` if no
    /// service manager listens, or if the thread cannot be created.
    pub fn start(shards: Vec<Arc<LoopCounters>>) -> Option<Self> {
        if !expects_notifications() {
            return None;
        }
        let (exit_sender, exit_receiver) = channel();
        let thread = thread::Builder::new().name("notify".to_owned());
        let thread = thread
            .spawn(move || run_notifier(&shards, &exit_receiver))
            .inspect_err(|error| {
                tracing::error!(code = %Code::ManagerNotNotified, %error, "cannot start a thread");
            });
        let thread = Some(thread.ok()?);
        Some(Self {
            exit_sender,
            thread,
        })
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        // The thread may have ended already.
        let _ = self.exit_sender.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Polls the shards and sends the notifications that are due, until a shard is asked to stop or the `Notifier` is
/// dropped. Then sends `STOPPING`.
fn run_notifier(shards: &[Arc<LoopCounters>], exit_receiver: &Receiver<()>) {
    let ping_interval = sd_notify::watchdog_enabled().map(|time| time / PINGS_PER_TIMEOUT);
    let mut progress = Progress::new(shards, ping_interval);
    let pause = ping_interval.unwrap_or(POLL_INTERVAL).min(POLL_INTERVAL);
    while !shards.iter().any(|shard| shard.is_asked_to_stop()) {
        let states = progress.poll(BootClock.now_ns());
        let includes_ready = states.iter().any(|it| matches!(it, NotifyState::Ready));
        if !states.is_empty() && !notify(&states) && includes_ready {
            // Sending `READY` failed. Make the next poll produce it again, or the manager would wait for it forever.
            progress.has_sent_ready = false;
        }
        if exit_receiver.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            break;
        }
    }
    notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Tracks which state of the shards has been reported to the service manager.
struct Progress<'a> {
    shards: &'a [Arc<LoopCounters>],
    /// The time between two watchdog pings, or `None` if there is no watchdog.
    ping_interval: Option<Duration>,
    /// Whether `READY` has been sent.
    has_sent_ready: bool,
    /// The status line that was last reported.
    status: String,
    /// The time of the last ping in nanoseconds, and each shard's `turns()` (its number of event loop iterations) at
    /// that time. Sending `READY` counts as the first ping.
    last_ping: (u64, Vec<u64>),
}

impl<'a> Progress<'a> {
    fn new(shards: &'a [Arc<LoopCounters>], ping_interval: Option<Duration>) -> Self {
        Self {
            shards,
            ping_interval,
            has_sent_ready: false,
            status: String::new(),
            last_ping: (0, Vec::new()),
        }
    }

    /// Returns the notifications that are due: readiness, a watchdog ping, or a changed status line.
    fn poll(&mut self, now_ns: u64) -> Vec<NotifyState<'_>> {
        let mut states = Vec::new();
        let shard_count = self.shards.len();
        let recovered = self.shards.iter().filter(|it| it.has_recovered()).count();
        let turns: Vec<u64> = self.shards.iter().map(|it| it.turns()).collect();
        let is_ping_due = self
            .ping_interval
            .is_some_and(|it| now_ns >= self.last_ping.0 + nanoseconds(it));
        let stalled_shard = turns
            .iter()
            .zip(&self.last_ping.1)
            .position(|(now, then)| now == then);
        let stalled_shard = stalled_shard.filter(|_| is_ping_due);
        let status = match stalled_shard {
            _ if recovered < shard_count => {
                format!("recovering: {recovered} of {shard_count} shards have read their logs")
            }
            Some(shard) => format!("shard {shard} hangs: the watchdog is not fed"),
            None => "running".to_owned(),
        };
        if recovered == shard_count && !self.has_sent_ready {
            self.has_sent_ready = true;
            self.last_ping = (now_ns, turns);
            states.push(NotifyState::Ready);
        } else if self.has_sent_ready && is_ping_due && stalled_shard.is_none() {
            self.last_ping = (now_ns, turns);
            states.push(NotifyState::Watchdog);
        }
        if status != self.status {
            if stalled_shard.is_some() {
                tracing::error!(code = %Code::ShardSilent, "{status}");
            }
            self.status = status;
            states.push(NotifyState::Status(&self.status));
        }
        states
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn send_reaches_an_abstract_socket_and_times_out_when_it_is_full() {
        let name = format!("@margay-test-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name[1..]).unwrap();
        let manager = UnixDatagram::bind_addr(&address).unwrap();
        let mut sent = (0..100_000).map(|_| send(name.as_ref(), &[NotifyState::Ready]));
        assert!(sent.any(|it| it.is_err_and(|it| it.kind() == io::ErrorKind::WouldBlock)));
        let mut message = [0; 64];
        let length = manager.recv(&mut message).unwrap();
        assert_eq!(&message[..length], b"READY=1\n");
    }

    #[test]
    fn ready_needs_all_shards_recovered_and_pings_need_all_advancing() {
        let shards: [Arc<LoopCounters>; 2] = Default::default();
        let mut progress = Progress::new(&shards, Some(Duration::from_nanos(10)));
        let mut poll = |now_ns, advancing_shards: &[usize]| {
            for shard in advancing_shards {
                shards[*shard].count_turn();
            }
            let states = progress.poll(now_ns);
            states.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        shards[0].set_recovered();
        assert_eq!(
            poll(100, &[0, 1]),
            ["STATUS=recovering: 1 of 2 shards have read their logs"]
        );
        assert_eq!(poll(200, &[0, 1]), [""; 0]);
        shards[1].set_recovered();
        assert_eq!(poll(300, &[0, 1]), ["READY=1", "STATUS=running"]);
        assert_eq!(poll(305, &[0, 1]), [""; 0]);
        assert_eq!(poll(310, &[]), ["WATCHDOG=1"]);
        assert_eq!(
            poll(320, &[0]),
            ["STATUS=shard 1 hangs: the watchdog is not fed"]
        );
        assert_eq!(poll(900, &[0]), [""; 0]);
        assert_eq!(poll(901, &[1]), ["WATCHDOG=1", "STATUS=running"]);
    }
}
