//! The parent of the command. It kills the command if `margay lock` cannot, because it was killed or stopped itself.
//!
//! It adopts the orphans of the command, so nothing that the command starts gets away. It ends when all of that has.
//!
//! ```text
//!   margay lock                        guard
//!               <── READY ──────────
//!               ─── ALLOW, stdin ───>  starts the command, and leaves the session of the terminal
//!               <── STARTED, FAILED ─
//!               ─── ALLOW .. ───────>
//!               <── EXPIRED ────────   the last deadline has passed: kills, as it does when the line is closed
//!               <── ENDED ──────────
//! ```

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

/// The command may run until this time. The first one brings its standard input.
pub(super) const ALLOW: u8 = 1;
/// With the id of the guard in `/proc`.
pub(super) const READY: u8 = 2;
/// With the id of the command.
pub(super) const STARTED: u8 = 3;
/// With the number of the error.
pub(super) const FAILED: u8 = 4;
/// It comes before the end of a command that may have outlived its deadline.
pub(super) const EXPIRED: u8 = 5;
/// With the wait status of the command.
pub(super) const ENDED: u8 = 6;

/// The longest pause between two looks at the clock, which also runs while the machine is suspended.
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// The pause between two attempts to kill processes that are out of reach.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What the guard's process does.
pub(super) fn run(words: &[OsString]) -> io::Result<()> {
    // Signals are for the command. The end of a child cuts a pause short.
    let signals = Signals::catch();
    set_child_subreaper(Some(getpid()))?;
    let (channel, id) = (Channel::inherited()?, Process::this()?.id);
    channel.send(READY, id, None);
    let (until_ns, input) = loop {
        match channel.receive(Duration::MAX) {
            ReceiveResult::Message { number, file, .. } => break (number, file),
            ReceiveResult::Nothing => {}
            ReceiveResult::Closed => return Ok(()),
        }
    };
    let input = input.ok_or(Errno::BADF)?;
    if now_ns() >= until_ns {
        channel.send(EXPIRED, 0, None);
        return Ok(());
    }
    // The witness has seen these, so `margay lock` believes that the command has got them.
    let missed = signals.take_all();
    let command = match spawn(words, input) {
        Ok(command) => command,
        Err(error) => {
            let number = Errno::from_io_error(&error).unwrap_or(Errno::INVAL);
            channel.send(FAILED, number.raw_os_error().unsigned_abs().into(), None);
            return Ok(());
        }
    };
    // What stops or kills the process group must not reach its guard. Only the leader of a group is refused.
    let _ = setsid();
    for signal in missed {
        let _ = kill_process(command, signal);
    }
    let number = command.as_raw_nonzero().get().unsigned_abs();
    channel.send(STARTED, number.into(), None);
    let guard = Guard { channel, command };
    if guard.wait_until_expired(until_ns) {
        guard.channel.send(EXPIRED, 0, None);
        guard.kill(&ProcessTree::below(id));
    }
    Ok(())
}

fn spawn(words: &[OsString], input: OwnedFd) -> io::Result<Pid> {
    let mut command = Command::new(&words[0]);
    let child = match command.args(&words[1..]).stdin(input.try_clone()?).spawn() {
        // A shell runs a script that has no `#!` line.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", r#"exec "$0" "$@""#]).args(words);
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
    /// Waits until the command and all that it has started have ended, or must end. Returns whether they must.
    fn wait_until_expired(&self, mut until_ns: u64) -> bool {
        loop {
            let left = Duration::from_nanos(until_ns.saturating_sub(now_ns()));
            match self.channel.receive(left.min(POLL_PAUSE)) {
                ReceiveResult::Message { number, .. } => until_ns = number,
                ReceiveResult::Nothing if now_ns() < until_ns => {
                    if !self.reap() {
                        return false;
                    }
                }
                ReceiveResult::Nothing | ReceiveResult::Closed => return true,
            }
        }
    }

    fn kill(&self, tree: &ProcessTree) {
        let mut has_warned = false;
        while self.reap() {
            let members = tree.members();
            let refusing = process_tree::send(Signal::KILL, &members);
            let is_stuck = refusing.len() == members.len() && !refusing.is_empty();
            if is_stuck && !std::mem::replace(&mut has_warned, true) {
                let why = process_tree::out_of_reach(&refusing);
                let text = format!("the command runs on without its lock or lease: {why}");
                let _ = writeln!(io::stderr(), "{text}");
            }
            std::thread::sleep(if is_stuck { RETRY_PAUSE } else { POLL_PAUSE });
        }
    }

    /// Collects the children that have ended. Returns whether others are left.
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
