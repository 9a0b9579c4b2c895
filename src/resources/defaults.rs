//! Default values for fields that are omitted from the JSON form of an operation. The fields name these functions in
//! `#[serde(default = "...")]`. Fields that select what to delete have no default, so that an omission cannot delete
//! the wrong data.

use crate::kv::At;
use crate::map::Reach;

pub(crate) const fn yes() -> bool {
    true
}

pub(crate) const fn one() -> u32 {
    1
}

/// Returns the default for a `u32` limit: as much as possible.
pub(crate) const fn most() -> u32 {
    u32::MAX
}

/// Returns the default for a `u64` upper bound: no bound.
pub(crate) const fn all() -> u64 {
    u64::MAX
}

/// Returns the default for the revision at which a `kv` query reads: the current revision.
pub(crate) const fn now() -> At {
    At::Now
}

/// Returns the default for what a `map` watch covers: a single key.
pub(crate) const fn key() -> Reach {
    Reach::Key
}
