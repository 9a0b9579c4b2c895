//! What a replica has found out about skips, since a callback of its machine failed.

use margay_machine::Callback;
use margay_types::Index;
use std::collections::BTreeSet;

/// The search for the skip of a callback that has failed.
#[derive(Debug, Default)]
pub(crate) struct Skips {
    /// The callbacks that committed entries skip.
    pub(crate) found: BTreeSet<Callback>,
    /// The log was searched up to here.
    pub(crate) searched: Index,
    /// Whether entries or the checkpoint are being read.
    pub(crate) is_reading: bool,
    /// After a read has failed, no other one begins before this time.
    pub(crate) again_ns: u64,
}
