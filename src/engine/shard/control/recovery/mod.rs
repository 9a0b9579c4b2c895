//! The node-wide parts of a forced recovery, with which an operator lets a group continue after it has lost its quorum.
//! The work on each replica is in `repair::forced_recovery`.
//!
//! ```text
//!   promised_ballot   keeps concurrent runs of a recovery apart, by the unique number (ballot) of each run
//!   lost_groups       restarts a group without data if none of its replicas is left
//!   system_history    rolls back the node's manifest after a recovery of group 0, the metadata group
//! ```
//!
//! Invariants:
//! * A shard obeys no run whose ballot is lower than the greatest ballot that the shard knows.
//! * The manifest file records how far the node has followed the log of group 0 in creating replicas. After a recovery
//!   of group 0, the node follows that log no further until this position has been rolled back.

pub(crate) mod lost_groups;
pub(crate) mod promised_ballot;
pub(crate) mod system_history;
