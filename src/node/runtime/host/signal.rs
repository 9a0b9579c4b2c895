//! SIGTERM and SIGINT as events: they end the process cleanly and interrupt nothing.
//!
//! The first thread of a server sleeps until one comes; a command waits for them with a time limit.
//!
//! The signals are blocked before anything else of a start, so that every thread inherits the mask, none of them is
//! ever interrupted, and one that comes early waits until it is read; a signalfd says when one has come.

use crate::runtime::error::RuntimeError;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, read, retry_on_intr};
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// One signal, as a signalfd tells it: `signalfd_siginfo`.
const SIGNAL_BYTES: usize = 128;

/// Proof that the signals are blocked, and where they arrive.
#[derive(Debug)]
pub struct Signals {
    descriptor: OwnedFd,
}

impl Signals {
    /// Blocks the signals for this thread and all that it starts from now on. Call it first in `main`.
    ///
    /// # Errors
    /// `Kernel` when there are no descriptors left.
    pub fn block() -> Result<Self, RuntimeError> {
        Self::of(&[Signal::SIGTERM, Signal::SIGINT])
    }

    /// The same for a node, which also ignores the signals that ask a daemon to reload or to reopen its log. They
    /// would end it without a handover.
    ///
    /// # Errors
    /// As [`Self::block`].
    pub fn block_for_node() -> Result<Self, RuntimeError> {
        let signals = Self::block()?;
        let mut ignored = SigSet::empty();
        for signal in [Signal::SIGHUP, Signal::SIGUSR1, Signal::SIGUSR2] {
            // A server of somebody's own may have started threads before, which do not inherit the mask.
            signal_hook::flag::register(signal as i32, Arc::default()).map_err(signal_error)?;
            ignored.add(signal);
        }
        ignored
            .thread_block()
            .map_err(|error| signal_error(error.into()))?;
        Ok(signals)
    }

    /// The same with SIGHUP, for a program that should end with its terminal. If it was started with `nohup`, SIGHUP
    /// stays ignored.
    ///
    /// # Errors
    /// As [`Self::block`].
    pub fn block_with_hangup() -> Result<Self, RuntimeError> {
        if is_hangup_ignored() {
            return Self::block();
        }
        Self::of(&[Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP])
    }

    /// SIGHUP alone, after [`Self::block_for_node`].
    pub(crate) fn hangup() -> Result<Self, RuntimeError> {
        Self::of(&[Signal::SIGHUP])
    }

    fn of(signals: &[Signal]) -> Result<Self, RuntimeError> {
        let mut set = SigSet::empty();
        for signal in signals {
            set.add(*signal);
        }
        set.thread_block()
            .map_err(|error| signal_error(error.into()))?;
        let descriptor = SignalFd::with_flags(&set, SfdFlags::SFD_CLOEXEC);
        let descriptor = descriptor.map_err(|error| signal_error(error.into()))?;
        let descriptor = descriptor
            .as_fd()
            .try_clone_to_owned()
            .map_err(signal_error)?;
        Ok(Self { descriptor })
    }

    /// The same signals, each of which arrives only after `hook` has run on another thread.
    ///
    /// # Errors
    /// `Kernel` when there is no descriptor or thread left.
    pub fn with_hook(self, hook: impl Fn() + Send + 'static) -> Result<Self, RuntimeError> {
        let (reader, mut writer) = io::pipe().map_err(signal_error)?;
        // If this ends, the closed pipe reads as a signal. So a process never becomes deaf to them.
        let relay = move || {
            let mut signal = [0; SIGNAL_BYTES];
            while retry_on_intr(|| read(&self.descriptor, &mut signal)).is_ok() {
                hook();
                if writer.write_all(&signal).is_err() {
                    return;
                }
            }
        };
        let thread = thread::Builder::new().name("signals".to_owned());
        thread.spawn(relay).map_err(signal_error)?;
        Ok(Self {
            descriptor: reader.into(),
        })
    }

    /// Waits for a signal, at most for this time; true when one came. It is taken: the next wait is for another one.
    ///
    /// # Errors
    /// `Kernel`, when the descriptor cannot be read.
    pub fn wait_timeout(&self, time: Duration) -> Result<bool, RuntimeError> {
        let time =
            Timespec::try_from(time).map_err(|_| signal_error(ErrorKind::InvalidInput.into()))?;
        let mut descriptors = [PollFd::new(&self.descriptor, PollFlags::IN)];
        match poll(&mut descriptors, Some(&time)) {
            // A process that was stopped and goes on sees its wait interrupted.
            Ok(0) | Err(Errno::INTR) => return Ok(false),
            Ok(_) => {}
            Err(error) => return Err(signal_error(error.into())),
        }
        take(&self.descriptor).map(|_| true).map_err(signal_error)
    }

    /// The descriptor, for another owner to wait on.
    pub(crate) fn descriptor(&self) -> io::Result<OwnedFd> {
        self.descriptor.try_clone()
    }
}

/// Takes the signal that waits at a descriptor, and returns its number.
pub(crate) fn take(descriptor: impl AsFd) -> io::Result<u32> {
    let mut signal = [0; SIGNAL_BYTES];
    read(descriptor, &mut signal)?;
    let [a, b, c, d, ..] = signal;
    Ok(u32::from_ne_bytes([a, b, c, d]))
}

fn signal_error(source: io::Error) -> RuntimeError {
    RuntimeError::Kernel {
        what: "read signals",
        source,
    }
}

/// Is SIGHUP ignored, by the set that the kernel shows of this process?
fn is_hangup_ignored() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mut lines = status.lines();
    let ignored = lines.find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|set| u64::from_str_radix(set.trim(), 16).ok());
    // Signal 1 is the lowest bit.
    ignored.is_some_and(|set| set & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_is_taken_once_and_without_one_the_time_passes() {
        let signals = Signals::of(&[Signal::SIGUSR2]).expect("signals can be read");
        let came = || {
            signals
                .wait_timeout(Duration::from_millis(1))
                .expect("it is read")
        };
        assert!(!came());
        nix::sys::signal::raise(Signal::SIGUSR2).expect("it is ours");
        assert!(came());
        assert!(!came());
    }
}
