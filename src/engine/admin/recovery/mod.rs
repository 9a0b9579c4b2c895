//! The decision logic of a forced recovery, which lets a group continue after it has lost its quorum.
//!
//! This module does no I/O, and works only on the answers of the nodes. `margay recover` collects the answers over the
//! network, and the simulator collects them from its simulated nodes, so both use the same logic.
//!
//! The answers pass through three modules:
//!
//! 1. `nodes` determines which nodes are reachable.
//! 2. `group_survivors` evaluates the surviving replicas of one group.
//! 3. `choice` picks the replica from which that group continues.
//!
//! A state machine can retain log entries as part of its state, and stops if they are lost. `lost_entries` handles that
//! case. `node_tables` combines the nodes' copies of the table of all nodes. `decisions` is the simulator's entry
//! point.
//!
//! Invariant: if an unreachable node is suspected to have a voter of the group, the recovery is refused until the
//! operator declares that node lost.

mod choice;
pub mod decisions;
mod group_survivors;
mod lost_entries;
mod node_tables;
mod nodes;

pub use choice::{Choice, RESTORE_FIRST, RecoveryOptions, lost_flag, refused, unfilled_failure};
pub use group_survivors::{GroupSurvivors, claims_leadership};
pub use lost_entries::{KeptEntryStatus, LostEntries, format_entries};
pub use node_tables::{dropped_rows, newest_table};
pub use nodes::Nodes;
