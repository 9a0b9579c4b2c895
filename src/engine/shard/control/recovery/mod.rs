//! The node-wide parts of a forced recovery, with which an operator lets a group continue after it has lost its quorum.
//! The work on each replica is in `repair::forced_recovery`.
//!
//! Each recovery attempt has a unique number, its *ballot*. Group 0 is the group that stores the cluster's metadata. A
//! node creates replicas as the log of group 0 directs, and records its position in that log in its *manifest* file.
//!
//! ```text
//!   promised_ballot   uses ballots to keep concurrent attempts from interfering
//!   lost_groups       restarts a group without data if none of its replicas is left
//!   system_history    rolls back the position in the manifest after a recovery of group 0
//! ```
//!
//! Invariants:
//! * A shard rejects an attempt whose ballot is lower than the greatest that the shard has seen.
//! * After a recovery of group 0, the node creates no further replicas from that log until the position is rolled back.

pub(crate) mod lost_groups;
pub(crate) mod promised_ballot;
pub(crate) mod system_history;
