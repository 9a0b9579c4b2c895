//! The signals that `margay lock` passes on to its command.

use crate::local::interruption;
use rustix::process::Signal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The signals that ask for an end.
pub(crate) const ENDING: [Signal; 4] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM];

/// The signals that are caught, and whether each has come.
pub(crate) struct Signals(Vec<(Signal, Arc<AtomicBool>)>);

impl Signals {
    /// An ignored signal stays ignored, here and in the command. `nohup` relies on that.
    pub(crate) fn catch() -> Self {
        // If this one were ignored, the kernel would drop the exit code of the command.
        signal_hook::flag::register(Signal::CHILD.as_raw(), Arc::default())
            .expect("it can be caught");
        let all = ENDING.into_iter().chain([Signal::USR1, Signal::USR2]);
        let wanted = all.filter(|signal| !interruption::is_ignored(signal.as_raw()));
        let caught = wanted.map(|signal| {
            let is_pending = Arc::default();
            signal_hook::flag::register(signal.as_raw(), Arc::clone(&is_pending))
                .expect("these signals can be caught");
            (signal, is_pending)
        });
        let caught = caught.collect();
        interruption::disable_default_exit();
        Self(caught)
    }

    pub(crate) fn take(&self) -> Option<Signal> {
        let received = self
            .0
            .iter()
            .find(|(_, is_pending)| is_pending.swap(false, Ordering::Relaxed));
        received.map(|(signal, _)| *signal)
    }

    /// Those that have come and were not taken yet.
    pub(super) fn waiting(&self) -> impl Iterator<Item = Signal> {
        let received = self
            .0
            .iter()
            .filter(|(_, is_pending)| is_pending.load(Ordering::Relaxed));
        received.map(|(signal, _)| *signal)
    }

    pub(crate) fn take_all(&self) -> Vec<Signal> {
        let received = self
            .0
            .iter()
            .filter(|(_, is_pending)| is_pending.swap(false, Ordering::Relaxed));
        received.map(|(signal, _)| *signal).collect()
    }
}
