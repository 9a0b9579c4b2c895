//! The types with which a state machine reports the size of its state, and reacts to a shortage of disk space or
//! memory.

use alloc::vec::Vec;
use core::marker::PhantomData;
use margay_types::OperationId;

/// The size of a machine's state, and how close the state is to its limits. See
/// [`Machine::fullness`](crate::Machine::fullness).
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
    /// How full the state is, as a fraction of the limit that it is closest to. 1 means that the limit is reached.
    /// `None` if the machine has no limit.
    pub ratio: Option<f64>,
    /// The memory, in bytes, that the machine's timer callbacks may suddenly need. The node keeps this amount free,
    /// because it can refuse a command but not a timer. `None` if the machine never needs a reserve.
    pub reserve_bytes: Option<u64>,
}

impl Fullness {
    /// Describes a state of this size that has no limit.
    #[must_use]
    pub const fn new(state_bytes: u64) -> Self {
        Self {
            state_bytes,
            ratio: None,
            reserve_bytes: None,
        }
    }

    /// Sets [`Self::reserve_bytes`]. If the machine may need a reserve later, call this even while `bytes` is zero. The
    /// node then keeps polling the machine for its reserve.
    #[must_use]
    pub const fn reserving(self, bytes: u64) -> Self {
        Self {
            reserve_bytes: Some(bytes),
            ..self
        }
    }

    /// Adds a limit, of which the amount `used` is taken. Both numbers must have the same unit. With several limits,
    /// `ratio` is the highest `used / limit` among them. A limit of 0 counts as reached.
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

/// Describes how severe a shortage of disk space or memory is. It is passed to
/// [`Apply::needs_room`](crate::Apply::needs_room).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shortage {
    /// The approximate size of the largest residual that still fits on disk. The *residual* is the state that a machine
    /// writes into a checkpoint. If it grew larger, no checkpoint could be taken to free space. While the node's memory
    /// is exhausted, the size is computed as if the disk were full.
    pub residual_bytes_max: u64,
    /// Whether memory is critically low. Even a deletion can allocate memory. The machine should then refuse such a
    /// deletion, unless it has no other way to free memory.
    pub is_memory_tight: bool,
}

impl Shortage {
    /// Describes a shortage in which a residual of `residual_bytes_max` bytes still fits, and memory is not critically
    /// low.
    #[must_use]
    pub const fn new(residual_bytes_max: u64) -> Self {
        Self {
            residual_bytes_max,
            is_memory_tight: false,
        }
    }

    /// Returns this shortage with `is_memory_tight` set to the given value.
    #[must_use]
    pub const fn with_tight_memory(self, is_memory_tight: bool) -> Self {
        Self {
            is_memory_tight,
            ..self
        }
    }
}

/// An encoded command of the machine `M` that frees disk space or memory. See
/// [`Machine::cleanup`](crate::Machine::cleanup).
#[derive(Debug)]
pub struct Cleanup<M> {
    pub(crate) operation: OperationId,
    pub(crate) bytes: Vec<u8>,
    pub(super) machine: PhantomData<fn() -> M>,
}
