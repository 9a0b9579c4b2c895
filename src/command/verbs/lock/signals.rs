//! Catches the signals that `margay lock` and `margay queue work` forward to the user's command.

use crate::local::interruption;
use rustix::process::Signal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The signals that ask a process to end.
pub(crate) const TERMINATION_SIGNALS: [Signal; 4] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM];

/// The signals that are caught, each with a flag that is set while it is pending.
pub(crate) struct Signals(Vec<(Signal, Arc<AtomicBool>)>);

impl Signals {
    /// Installs handlers for the signals in `TERMINATION_SIGNALS`, and for SIGUSR1 and SIGUSR2. If one of these is
    /// already ignored, it stays ignored, in this process and in the command. `nohup` relies on that.
    pub(crate) fn catch() -> Self {
        // Catch SIGCHLD even if it was ignored. Otherwise the kernel would discard the exit status of the command.
        signal_hook::flag::register(Signal::CHILD.as_raw(), Arc::default())
            .expect("it can be caught");
        let all = TERMINATION_SIGNALS
            .into_iter()
            .chain([Signal::USR1, Signal::USR2]);
        let wanted = all.filter(|signal| !margay_node::runtime::is_signal_ignored(signal.as_raw()));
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

    /// Returns one pending signal, and clears its flag.
    pub(crate) fn take(&self) -> Option<Signal> {
        let received = self
            .0
            .iter()
            .find(|(_, is_pending)| is_pending.swap(false, Ordering::Relaxed));
        received.map(|(signal, _)| *signal)
    }

    /// Returns the pending signals, and leaves them pending.
    pub(super) fn pending(&self) -> impl Iterator<Item = Signal> {
        let received = self
            .0
            .iter()
            .filter(|(_, is_pending)| is_pending.load(Ordering::Relaxed));
        received.map(|(signal, _)| *signal)
    }

    /// Returns all pending signals, and clears their flags.
    pub(crate) fn take_all(&self) -> Vec<Signal> {
        let received = self
            .0
            .iter()
            .filter(|(_, is_pending)| is_pending.swap(false, Ordering::Relaxed));
        received.map(|(signal, _)| *signal).collect()
    }
}
