//! The guard: a helper process that starts the user's command for `margay lock`, and kills the command at a deadline.
//!
//! The command must not outlive its lock, even if `margay lock` itself is killed or stopped. So `margay lock` keeps
//! extending the deadline over a channel. If the deadline passes or the channel closes, the guard kills the command and
//! all its descendants. If it lacks the permission to signal one of them, it keeps retrying.
//!
//! The guard is a subreaper, so orphaned descendants become its children. It exits when it has no children left.
//! `margay queue work` uses the guard in the same way, for the lease of a queue item.
//!
//! The messages on the channel, in order:
//!
//! 1. The guard sends `READY`.
//! 2. `margay lock` sends the first `ALLOW`, with a deadline.
//! 3. The guard starts the command, and sends `STARTED` or `FAILED`. If the deadline has already passed, it sends
//!    `EXPIRED` instead, and exits.
//! 4. Each further `ALLOW` extends the deadline.
//! 5. If the deadline passes, the guard sends `EXPIRED`, and kills the command.
//! 6. When the command has ended, the guard sends `ENDED`.

use super::process_tree::{self, Process, ProcessTree};
use super::signals::Signals;
use super::subprocess::{Channel, ReceiveResult};
use margay_client::clock::now_ns;
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, setsid, wait,
};
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::process::Command;
use std::time::Duration;

/// Allows the command to run until the time in the message, on the clock of `now_ns`. The first `ALLOW` also carries
/// the command's standard input.
pub(super) const ALLOW: u8 = 1;
/// Reports that the guard is ready. The message has the guard's process id, as `/proc` shows it.
pub(super) const READY: u8 = 2;
/// Reports that the command has started. The message has its process id, in the guard's PID namespace.
pub(super) const STARTED: u8 = 3;
/// Reports that the command could not be started. The message has the `errno`.
pub(super) const FAILED: u8 = 4;
/// Reports that the deadline has passed. If the command may have run past the deadline, the guard sends this message
/// before `ENDED`.
pub(super) const EXPIRED: u8 = 5;
/// Reports that the command has ended. The message has its wait status.
pub(super) const ENDED: u8 = 6;

/// The longest interval between two checks of the deadline. The clock of `now_ns` advances while the host is suspended,
/// but a timeout does not. So a single long wait could overshoot the deadline.
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// The pause between two attempts to kill processes that the guard lacks the permission to signal.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs the guard process. `argv` are the command and its arguments.
pub(super) fn run(argv: &[OsString]) -> io::Result<()> {
    // A signal to the process group, such as SIGINT, is meant for the command, so the guard catches it instead of
    // dying. The handler for `SIGCHLD` also interrupts a wait on the channel when a child ends.
    let signals = Signals::catch();
    set_child_subreaper(Some(getpid()))?;
    let (channel, id) = (Channel::inherited()?, Process::current()?.id);
    channel.send(READY, id, None);
    let (deadline_ns, input) = loop {
        match channel.receive(Duration::MAX) {
            ReceiveResult::Message { number, file, .. } => break (number, file),
            ReceiveResult::Nothing => {}
            ReceiveResult::Closed => return Ok(()),
        }
    };
    let input = input.ok_or(Errno::BADF)?;
    if now_ns() >= deadline_ns {
        channel.send(EXPIRED, 0, None);
        return Ok(());
    }
    // Signals that reached the process group before the command existed would be lost, because `margay lock` does not
    // forward signals that went to the whole group. So the guard forwards them, once the command has started.
    let missed = signals.take_all();
    let command = match spawn(argv, input) {
        Ok(command) => command,
        Err(error) => {
            let number = Errno::from_io_error(&error).unwrap_or(Errno::INVAL);
            channel.send(FAILED, number.raw_os_error().unsigned_abs().into(), None);
            return Ok(());
        }
    };
    // Leave the process group, so that a signal that stops or kills the whole group does not reach the guard. `setsid`
    // fails only for the leader of a process group.
    let _ = setsid();
    for signal in missed {
        let _ = kill_process(command, signal);
    }
    let number = command.as_raw_nonzero().get().unsigned_abs();
    channel.send(STARTED, number.into(), None);
    let guard = Guard { channel, command };
    if guard.supervise(deadline_ns) {
        guard.channel.send(EXPIRED, 0, None);
        guard.kill(&ProcessTree::descendants_of(id));
    }
    Ok(())
}

fn spawn(argv: &[OsString], input: OwnedFd) -> io::Result<Pid> {
    let mut command = Command::new(&argv[0]);
    let child = match command.args(&argv[1..]).stdin(input.try_clone()?).spawn() {
        // Let a shell run a script that has no `#!` line.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", r#"exec "$0" "$@""#]).args(argv);
            shell.stdin(input).spawn()?
        }
        child => child?,
    };
    Ok(Pid::from_child(&child))
}

struct Guard {
    channel: Channel,
    command: Pid,
}

impl Guard {
    /// Supervises the command and its descendants. Returns whether they must be killed: `true` as soon as the deadline
    /// passes or the channel closes, and `false` if they have all ended before that.
    fn supervise(&self, mut deadline_ns: u64) -> bool {
        loop {
            let left = Duration::from_nanos(deadline_ns.saturating_sub(now_ns()));
            match self.channel.receive(left.min(POLL_PAUSE)) {
                ReceiveResult::Message { number, .. } => deadline_ns = number,
                ReceiveResult::Nothing if now_ns() < deadline_ns => {
                    if !self.reap() {
                        return false;
                    }
                }
                ReceiveResult::Nothing | ReceiveResult::Closed => return true,
            }
        }
    }

    /// Sends SIGKILL to the processes of `tree` repeatedly, until the guard has no children left.
    fn kill(&self, tree: &ProcessTree) {
        let mut has_warned = false;
        while self.reap() {
            let members = tree.members();
            let denied_pids = process_tree::send(Signal::KILL, &members);
            let is_stuck = denied_pids.len() == members.len() && !denied_pids.is_empty();
            if is_stuck && !std::mem::replace(&mut has_warned, true) {
                let why = process_tree::unsignalled_text(&denied_pids);
                let text = format!("the command runs on without its lock or lease: {why}");
                let _ = writeln!(io::stderr(), "{text}");
            }
            std::thread::sleep(if is_stuck { RETRY_PAUSE } else { POLL_PAUSE });
        }
    }

    /// Reaps the children that have ended, and sends `ENDED` if the command is among them. Returns whether any children
    /// are left.
    fn reap(&self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((child, status))) if child == self.command => {
                    self.channel
                        .send(ENDED, status.as_raw().unsigned_abs().into(), None);
                }
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(error) => return error != Errno::CHILD,
            }
        }
    }
}
