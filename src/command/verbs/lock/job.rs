//! The command that runs under a lock.
//!
//! It gets a process group of its own, so that a signal reaches everything that it starts. The kernel stops such a
//! group when it reads from the terminal. Then it is lent the terminal.

use super::guard::Guard;
use nix::sys::signal::{SIGTTOU, SigSet};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getpgrp, kill_process_group, test_kill_process_group,
    waitid,
};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command};

/// Shells report the end by a signal as this number plus that of the signal.
pub(super) const BY_SIGNAL: i32 = 128;

/// A command that was started.
pub(super) struct Job {
    child: Child,
    group: Pid,
    pub(super) guard: Guard,
    terminal: Option<File>,
}

impl Job {
    pub(super) fn start(words: &[OsString], variables: [(&str, &str); 2]) -> io::Result<Self> {
        let spawn = |command: &mut Command| command.envs(variables).process_group(0).spawn();
        let child = match spawn(Command::new(&words[0]).args(&words[1..])) {
            // A shell runs a script that has no `#!` line.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NOEXEC) => spawn(
                Command::new("/bin/sh")
                    .args(["-c", r#"exec "$0" "$@""#])
                    .args(words),
            )?,
            child => child?,
        };
        let group = Pid::from_child(&child);
        let guard = Guard::start(group).map_err(|error| {
            let _ = kill_process_group(group, Signal::KILL);
            io::Error::other(format!("its guard cannot be started: {error}"))
        })?;
        Ok(Self {
            child,
            group,
            guard,
            terminal: File::open("/dev/tty").ok(),
        })
    }

    /// Sends a signal to all its processes, and wakes those that are stopped.
    pub(super) fn signal(&self, signal: Signal) {
        // They may have ended already.
        let _ = kill_process_group(self.group, signal)
            .and_then(|()| kill_process_group(self.group, Signal::CONT));
    }

    /// Lets it go on if the terminal has stopped it, unless this process is in the background itself.
    pub(super) fn lend_terminal(&self) {
        let Some(terminal) = &self.terminal else {
            return;
        };
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let stopped = waitid(WaitId::Pid(self.group), options).ok().flatten();
        if stopped.is_none_or(|it| it.stopping_signal() == Some(Signal::STOP.as_raw())) {
            return;
        }
        let owner = tcgetpgrp(terminal);
        if owner == Ok(self.group)
            || (owner == Ok(getpgrp()) && tcsetpgrp(terminal, self.group).is_ok())
        {
            self.signal(Signal::CONT);
        }
    }

    /// Its exit code as a shell reports it, once it has ended.
    pub(super) fn try_end(&mut self) -> Option<i32> {
        let status = self.child.try_wait().ok()??;
        status
            .code()
            .or(status.signal().map(|signal| BY_SIGNAL + signal))
    }

    /// Whether processes that it has started are left.
    pub(super) fn has_processes(&self) -> bool {
        test_kill_process_group(self.group).is_ok()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Some(terminal) = self
            .terminal
            .as_ref()
            .filter(|it| tcgetpgrp(it) == Ok(self.group))
        {
            // This signal would stop a process in the background that takes the terminal.
            let mut signals = SigSet::empty();
            signals.add(SIGTTOU);
            let _ = signals.thread_block();
            let _ = tcsetpgrp(terminal, getpgrp());
        }
    }
}
