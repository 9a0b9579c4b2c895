//! The state machine of group 0, the Raft group that stores the cluster's own metadata: nodes, keyspaces, the members
//! of each group, settings, roles and the audit log.
//!
//! `system` defines the state and lists the operations. Most other files implement the commands and queries for one
//! part of that state. `recovery` is not part of the machine: it has the decision logic of `margay recover`.
//!
//! Invariants:
//! * The machine is deterministic. Choices that depend on the live cluster, such as which nodes are reachable, are made
//!   by the leader in `shard::control`, and written into the commands.
//! * The machine can behave like each of its older versions, and can read and write their checkpoints.

mod access;
mod audit;
mod backup_times;
mod checkpoint;
mod deletions;
mod eras;
mod founding;
mod keyspace_creation;
mod node_replacements;
mod nodes;
mod placements;
mod policies;
#[doc(hidden)]
pub mod recovery;
mod restoring;
pub mod system;

pub use checkpoint::FrozenSystem;
