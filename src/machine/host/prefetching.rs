//! Prefetches into the CPU cache the parts of a `Host` (the runner of a state machine) that its next command will need.
//!
//! ```text
//!   step   0        1                                2               3
//!          host ──> machine
//!               ──> newest chunk of the sessions ──> last session ──> its oldest cached output
//! ```
//!
//! Each step follows a pointer that the previous step has fetched. A caller with many hosts should therefore run one
//! step for all of them before it runs the next step, so that their cache misses overlap.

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
                prefetch_ends(&self.opening_serial_base);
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
