//! Prefetches into the CPU cache the parts of a `Host` (the runner of a state machine) that its next command will need.
//!
//! The prefetch has four steps, because each step follows a pointer that an earlier step has fetched:
//!
//! * Step 0 fetches fields of the host itself.
//! * Step 1 fetches the machine, and the newest part of the session table.
//! * Step 2 fetches the session that was last active.
//! * Step 3 fetches the oldest cached output of that session.
//!
//! A caller with many hosts should run one step for all of them before it runs the next step, so that their cache
//! misses overlap.

use crate::host::host::Host;
use crate::shared::{prefetch, prefetch_ends};

impl Host {
    /// The number of steps of [`Self::prefetch`].
    #[doc(hidden)]
    pub const PREFETCH_STEPS: u8 = 4;

    /// Starts to prefetch the memory of the given step. This affects only performance, and is meant only for Margay's
    /// own engine.
    #[doc(hidden)]
    #[inline]
    pub fn prefetch(&self, step: u8) {
        match step {
            0 => {
                prefetch_ends(&self.chain);
                prefetch_ends(&self.limits);
                prefetch_ends(&self.serving_serial_base_min);
            }
            1 => {
                if let Some(machine) = &self.machine {
                    prefetch(&**machine);
                }
            }
            _ => {}
        }
        self.sessions.prefetch(step);
    }
}
