//! The state machine of group 0, the Raft group that stores the cluster's own metadata: nodes, keyspaces, the members
//! of each group, settings, roles and the audit log.
//!
//! `system` defines the state and lists the operations. Most other files implement the commands and queries for one
//! part of that state. `recovery` is not part of the machine. It has the decision logic of `margay recover`, the
//! command that lets a group continue without its quorum.
//!
//! Invariants:
//! * The machine is deterministic. Some choices depend on the live cluster, for example on which nodes are reachable.
//!   The leader makes those choices in `shard::control`, and writes them into the commands.
//! * The machine can behave like each of its older versions, and can read and write their checkpoints (snapshots).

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
