//! Receives SIGTERM and SIGINT through a signalfd, so that the process can shut down cleanly and these signals
//! interrupt no system call.
//!
//! The signals must be blocked before the process starts other threads, so that those threads inherit the mask. A
//! blocked signal stays pending until it is read, even if it arrives early. A caller either polls the descriptor
//! itself, or waits with a timeout.

use crate::runtime::error::RuntimeError;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use procfs::FromRead;
use procfs::process::Status;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, read, retry_on_intr};
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

/// The size of `signalfd_siginfo`, the record that a signalfd returns for each signal.
const SIGNAL_BYTES: usize = 128;

/// A descriptor from which signals are read. Holding this value proves that those signals have been blocked.
#[derive(Debug)]
pub struct Signals {
    descriptor: OwnedFd,
}

impl Signals {
    /// Blocks SIGTERM and SIGINT for this thread and for all threads that it starts later. Call it before the process
    /// starts any other thread.
    ///
    /// # Errors
    /// Returns `Kernel` if no file descriptor is available.
    pub fn block() -> Result<Self, RuntimeError> {
        Self::block_and_open(&[Signal::SIGTERM, Signal::SIGINT])
    }

    /// Blocks SIGTERM and SIGINT as `block` does, and also keeps SIGHUP, SIGUSR1 and SIGUSR2 from terminating the
    /// process.
    ///
    /// The last three commonly ask a daemon to reload or to reopen its log. Their default action would kill the node
    /// before it has transferred its Raft leaderships to other nodes.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::block`].
    pub fn block_for_node() -> Result<Self, RuntimeError> {
        let signals = Self::block()?;
        let mut ignored = SigSet::empty();
        for signal in [Signal::SIGHUP, Signal::SIGUSR1, Signal::SIGUSR2] {
            // Blocking is not enough. A program that embeds Margay may already have started threads, in which the
            // signal stays unblocked. So also install a handler, which only sets an unused flag.
            signal_hook::flag::register(signal as i32, Arc::default()).map_err(signal_error)?;
            ignored.add(signal);
        }
        ignored
            .thread_block()
            .map_err(|error| signal_error(error.into()))?;
        Ok(signals)
    }

    /// Blocks and receives SIGHUP in addition to SIGTERM and SIGINT, for a program that should end when its terminal
    /// closes. If the program was started with `nohup`, SIGHUP stays ignored.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::block`].
    pub fn block_with_hangup() -> Result<Self, RuntimeError> {
        if is_signal_ignored(Signal::SIGHUP as i32) {
            return Self::block();
        }
        Self::block_and_open(&[Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP])
    }

    /// Returns a receiver for SIGHUP only. Call it after [`Self::block_for_node`].
    pub(crate) fn sighup_only() -> Result<Self, RuntimeError> {
        Self::block_and_open(&[Signal::SIGHUP])
    }

    /// Blocks `signals` for the calling thread, and opens a signalfd that receives them.
    fn block_and_open(signals: &[Signal]) -> Result<Self, RuntimeError> {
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

    /// Returns a receiver for the same signals that delivers each signal only after `hook` has run. The hook runs on a
    /// new thread.
    ///
    /// # Errors
    /// Returns `Kernel` if a pipe or a thread cannot be created.
    pub fn with_hook(self, hook: impl Fn() + Send + 'static) -> Result<Self, RuntimeError> {
        let (reader, mut writer) = io::pipe().map_err(signal_error)?;
        // If the relay thread ends, the pipe closes. The returned receiver treats the end of the pipe as a signal, so
        // the process shuts down instead of ignoring all later signals.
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

    /// Waits up to `timeout` for a signal, and returns whether one arrived. Returns `false` early if the wait is
    /// interrupted. The signal is consumed, so the next call waits for another signal.
    ///
    /// # Errors
    /// Returns `Kernel` if the descriptor cannot be polled or read.
    pub fn wait_timeout(&self, timeout: Duration) -> Result<bool, RuntimeError> {
        let timeout = Timespec::try_from(timeout)
            .map_err(|_| signal_error(ErrorKind::InvalidInput.into()))?;
        let mut descriptors = [PollFd::new(&self.descriptor, PollFlags::IN)];
        match poll(&mut descriptors, Some(&timeout)) {
            // The wait is interrupted when the process is stopped and then continued.
            Ok(0) | Err(Errno::INTR) => return Ok(false),
            Ok(_) => {}
            Err(error) => return Err(signal_error(error.into())),
        }
        read_signal(&self.descriptor)
            .map(|_| true)
            .map_err(signal_error)
    }

    /// Returns a duplicate of the descriptor, so that other code can wait for the signals.
    pub(crate) fn descriptor(&self) -> io::Result<OwnedFd> {
        self.descriptor.try_clone()
    }
}

/// Reads one signal from `descriptor`, and returns its number.
pub(crate) fn read_signal(descriptor: impl AsFd) -> io::Result<u32> {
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

/// Returns whether this process ignores the signal with this number, as it does for SIGHUP under `nohup`.
#[must_use]
pub fn is_signal_ignored(signal: i32) -> bool {
    Status::from_file("/proc/self/status").is_ok_and(|it| it.sigign & (1 << (signal - 1)) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_timeout_reports_a_signal_once_and_otherwise_times_out() {
        let signals = Signals::block_and_open(&[Signal::SIGUSR2]).expect("signals can be read");
        let has_arrived = || {
            signals
                .wait_timeout(Duration::from_millis(1))
                .expect("it is read")
        };
        assert!(!has_arrived());
        nix::sys::signal::raise(Signal::SIGUSR2).expect("it is ours");
        assert!(has_arrived());
        assert!(!has_arrived());
    }
}
