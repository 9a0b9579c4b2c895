//! Copy-on-write maps for the state of state machines. Cloning such a map is cheap, because the clone shares unchanged
//! data with the original. So a machine can quickly take a snapshot for a checkpoint.

mod batch_lookup;
mod bytes_map;
mod guide;
mod iteration;
mod map;
mod prefetch;
mod runs;
pub(crate) mod session_map;
mod tree;
#[cfg(feature = "postcard")]
mod tree_serde;

pub(crate) use batch_lookup::BATCH_KEYS_MAX;
pub use bytes_map::BytesMap;
pub use map::Map;
pub use prefetch::{prefetch, prefetch_ends};

/// Returns whether this thread is running a *trial*, in which a checkpoint is decoded but the decoded state is not
/// needed. The main purpose is to verify that a new checkpoint can be decoded.
///
/// During a trial, `Map` and `BytesMap` discard their entries as they decode them. A large collection that implements
/// `Deserialize` by hand should do the same, or else the state is in memory twice.
///
/// An implementation of `Serialize` can see `true` as well. After a state was encoded, it is serialized a second time
/// to detect fields that serde skips, and that pass also counts as a trial.
///
/// Without the feature `std`, the result is always `false`.
#[must_use]
pub fn is_on_trial() -> bool {
    crate::encoding::trial::is_active()
}
