//! The decision logic of a forced recovery, which lets a group continue after it has lost its quorum.
//!
//! This module does no I/O, and works only on the answers of the nodes. `margay recover` collects the answers over the
//! network, and the simulator collects them from its simulated nodes, so both make the same decisions.
//!
//! ```text
//!   answers ──> nodes ────────────> group_survivors ────────> choice
//!               which nodes are up  the replicas of a group   the log from which the group continues
//! ```
//!
//! `lost_entries` covers machines that have stopped because log entries in their state are lost. `node_tables` combines
//! the nodes' copies of the node table. `decisions` is the simulator's entry point.
//!
//! Invariant: a recovery is refused until the operator has declared lost every unreachable node that is suspected to
//! have a voter of the group.

mod choice;
pub mod decisions;
mod group_survivors;
mod lost_entries;
mod node_tables;
mod nodes;

pub use choice::{Choice, RESTORE_FIRST, RecoveryOptions, lost_flag, refused, unfilled_failure};
pub use group_survivors::{GroupSurvivors, leads};
pub use lost_entries::{KeptEntryStatus, LostEntries, format_entries};
pub use node_tables::{dropped_rows, newest_table};
pub use nodes::Nodes;
