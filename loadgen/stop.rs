//! Turns Ctrl-C and SIGTERM into a flag. Every wait checks it and returns, so everything is removed on the way out.

use crate::failure::{Exit, Failure};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::flag;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Set when the run was asked to stop.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stop(Arc<AtomicBool>);

impl Stop {
    /// A flag that is set by the first signal from now on.
    pub(crate) fn on_signals() -> Result<Self, Failure> {
        let stop = Self::default();
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            flag::register(signal, Arc::clone(&stop.0))
                .map_err(|error| Failure::of_io("watch for signals", &error))?;
        }
        Ok(stop)
    }

    /// Fails if the run was asked to stop.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        if self.0.load(Ordering::Relaxed) {
            return Err(Failure::new(
                Exit::NotReached,
                "stopped by a signal, before the end",
            ));
        }
        Ok(())
    }

    /// Waits between two checks of something. Fails if the run was asked to stop.
    pub(crate) fn pause(&self, time: Duration) -> Result<(), Failure> {
        self.check()?;
        std::thread::sleep(time);
        self.check()
    }
}

/// For a verb without the flag. The kernel drops a signal for process 1 of a container, unless it has a handler.
pub(crate) fn obey_as_init() {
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
        let stop = Stop::default();
        assert_eq!(stop.check(), Ok(()));
        stop.0.store(true, Ordering::Relaxed);
        let ended = stop.pause(Duration::from_secs(3600));
        assert_eq!(
            ended.map_err(|failure| failure.exit()),
            Err(Exit::NotReached)
        );
    }
}
