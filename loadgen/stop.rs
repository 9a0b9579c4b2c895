//! Turns SIGINT, SIGTERM and SIGHUP into a flag, so that an interrupted run can clean up. Waiting loops poll the flag,
//! and return an error once it is set. Destructors then stop the nodes that the run started, and remove their files.

use crate::failure::{Exit, Failure};
use margay_client::clock::now_ns;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Tells a run to stop, because a signal has arrived or an optional deadline has passed. Clones share the signal flag.
#[derive(Clone, Debug, Default)]
pub(crate) struct StopFlag {
    is_signalled: Arc<AtomicBool>,
    /// The deadline, on the clock of `now_ns`.
    deadline: Option<Duration>,
}

impl StopFlag {
    /// Installs the signal handlers, and returns a flag that they set.
    pub(crate) fn on_signals() -> Result<Self, Failure> {
        let stop = Self::default();
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            flag::register(signal, Arc::clone(&stop.is_signalled))
                .map_err(|error| Failure::of_io("watch for signals", &error))?;
        }
        Ok(stop)
    }

    /// Returns a flag that reacts to the same signals, and also expires after `duration`. An earlier deadline of `self`
    /// still applies.
    pub(crate) fn with_timeout(&self, duration: Duration) -> Self {
        let deadline = Some(Duration::from_nanos(now_ns()) + duration.min(self.time_left()));
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// Returns the time until the deadline, or `Duration::MAX` if there is no deadline.
    pub(crate) fn time_left(&self) -> Duration {
        self.deadline.map_or(Duration::MAX, |it| {
            it.saturating_sub(Duration::from_nanos(now_ns()))
        })
    }

    /// Fails if a signal has arrived or the deadline has passed.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.require_no_signal()?;
        match self.time_left().is_zero() {
            true => Err(Failure::new(
                Exit::NotReached,
                "the time for this run is over",
            )),
            false => Ok(()),
        }
    }

    pub(crate) fn require_no_signal(&self) -> Result<(), Failure> {
        if self.is_signalled.load(Ordering::Relaxed) {
            return Err(Failure::new(
                Exit::NotReached,
                "stopped by a signal, before the end",
            ));
        }
        Ok(())
    }

    /// Sleeps for `duration`, for example between two polls. Fails if the run must stop, which is checked before and
    /// after the sleep.
    pub(crate) fn pause(&self, duration: Duration) -> Result<(), Failure> {
        self.check()?;
        std::thread::sleep(duration);
        self.check()
    }
}

/// Makes SIGINT and SIGTERM exit the process if it has pid 1, as in a container. The kernel delivers these signals to
/// pid 1 only if the process has installed a handler. `loadgen floor` needs this function, because it does not call
/// `StopFlag::on_signals`.
pub(crate) fn exit_on_signal_as_init() {
    if rustix::process::getpid().is_init() {
        for signal in [SIGINT, SIGTERM] {
            flag::register_conditional_shutdown(signal, 128 + signal, Arc::new(true.into()))
                .expect("it can be caught");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_raised_flag_ends_every_wait() {
        let stop = StopFlag::default();
        assert_eq!(stop.check(), Ok(()));
        stop.is_signalled.store(true, Ordering::Relaxed);
        let ended = stop.pause(Duration::from_secs(3600));
        assert_eq!(
            ended.map_err(|failure| failure.exit()),
            Err(Exit::NotReached)
        );
    }
}
