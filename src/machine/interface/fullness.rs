//! What a machine tells about the size of its state, and what it is told when room is short.

use alloc::vec::Vec;
use core::marker::PhantomData;
use margay_types::OperationId;

/// The size of a state, and how near it is to a limit: see [`Machine::fullness`](crate::Machine::fullness).
///
/// ```
/// use margay_machine::Fullness;
///
/// let (bytes, orders) = (4_000, 50);
/// let fullness = Fullness::new(bytes).limited(bytes, 16_000).limited(orders, 100);
/// assert_eq!(fullness.ratio, Some(0.5));
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Fullness {
    /// The size of the state, as the machine counts it.
    pub state_bytes: u64,
    /// How much of the nearest limit is used. At 1 the machine refuses to grow. `None` if it has no limit.
    pub ratio: Option<f64>,
    /// The memory that its timers may take at once. Nobody can refuse a timer, so a node keeps that much free.
    pub reserve_bytes: Option<u64>,
}

impl Fullness {
    /// A state of this size, without a limit.
    #[must_use]
    pub const fn new(state_bytes: u64) -> Self {
        Self {
            state_bytes,
            ratio: None,
            reserve_bytes: None,
        }
    }

    /// Sets [`Self::reserve_bytes`]. Call it also while that is zero, so that the node keeps looking.
    #[must_use]
    pub const fn reserving(self, bytes: u64) -> Self {
        Self {
            reserve_bytes: Some(bytes),
            ..self
        }
    }

    /// Adds a limit, in any unit. Of several, the nearest one counts.
    #[must_use]
    pub fn limited(self, used: u64, limit: u64) -> Self {
        let ratio = match limit {
            0 => 1.0,
            _ => used as f64 / limit as f64,
        };
        Self {
            ratio: Some(ratio.max(self.ratio.unwrap_or_default())),
            ..self
        }
    }
}

/// How short disks or memory are, for [`Apply::needs_room`](crate::Apply::needs_room).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shortage {
    /// There is still room for a residual of about this size. Beyond it, no checkpoint could free any space.
    pub residual_bytes_max: u64,
    /// Memory is so short that even a deletion must not take any, if the machine can free some in another way.
    pub is_memory_tight: bool,
}

impl Shortage {
    /// A shortage that leaves room for such a residual.
    #[must_use]
    pub const fn new(residual_bytes_max: u64) -> Self {
        Self {
            residual_bytes_max,
            is_memory_tight: false,
        }
    }

    /// The same, with memory that is tight or not.
    #[must_use]
    pub const fn with_tight_memory(self, is_memory_tight: bool) -> Self {
        Self {
            is_memory_tight,
            ..self
        }
    }
}

/// A command of the machine `M` that frees room: see [`Machine::cleanup`](crate::Machine::cleanup).
#[derive(Debug)]
pub struct Cleanup<M> {
    pub(crate) operation: OperationId,
    pub(crate) bytes: Vec<u8>,
    pub(super) machine: PhantomData<fn() -> M>,
}
