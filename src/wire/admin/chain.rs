//! Defines the request for a replica's *effect chain*: a running hash of the effects of its state machine. The effects
//! are the outputs of commands, the published events, and the changes to timers.
//!
//! Replicas of a group must have the same hash at the same index. Comparing the chains therefore reveals state machines
//! whose effects have diverged.

use margay_types::{GroupId, Index};
use serde::{Deserialize, Serialize};

/// The distance between the indexes at which the effect chain is sampled. All replicas sample at multiples of it, so
/// that replicas with different applied indexes still have samples to compare.
pub const CHAIN_SAMPLE_STEP: u64 = 4_096;

/// The maximum number of samples in a `Chain`. Older samples are left out.
pub const CHAIN_SAMPLES_MAX: usize = 16;

/// Asks a node for the effect chain of its replica of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainRequest {
    /// The group whose chain is wanted.
    pub group: GroupId,
}

/// The value of the effect chain after an entry was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainLink {
    /// Index of the entry.
    pub index: Index,
    /// The hash of the state machine's effects up to this index.
    pub hash: [u8; 16],
}

/// The effect chain of a replica, at the applied index and at some earlier indexes. The chain is a running hash of the
/// state machine's effects: outputs, events, and changes to timers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    /// The link at the applied index.
    pub applied: ChainLink,
    /// The links at the latest multiples of [`CHAIN_SAMPLE_STEP`], in ascending order. There are at most
    /// [`CHAIN_SAMPLES_MAX`].
    pub samples: Vec<ChainLink>,
}

impl Chain {
    /// Returns the hash at `index`, or `None` if this answer does not contain it.
    #[must_use]
    pub fn at(&self, index: Index) -> Option<[u8; 16]> {
        core::iter::once(&self.applied)
            .chain(&self.samples)
            .find(|link| link.index == index)
            .map(|link| link.hash)
    }
}
