//! Fetches what the next command will need of a host into the processor's cache.
//!
//! ```text
//!   step   0        1                 2           3
//!          host ──> machine
//!               ──> newest chunk ──> session ──> its outputs
//! ```
//!
//! Each step reads a pointer that the step before has fetched. So whoever has many hosts takes one step for all of
//! them before the next, and their waits for memory overlap.

use crate::host::host::Host;
use crate::shared::{prefetch, prefetch_ends};

impl Host {
    /// The number of steps of [`Self::prefetch`].
    #[doc(hidden)]
    pub const PREFETCH_STEPS: u8 = 4;

    /// Begins to fetch one step's memory. It changes nothing but the speed of what follows. Only for Margay's shards.
    #[doc(hidden)]
    #[inline]
    pub fn prefetch(&self, step: u8) {
        match step {
            0 => {
                prefetch_ends(&self.chain);
                prefetch_ends(&self.limits);
                prefetch_ends(&self.opens_at);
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
