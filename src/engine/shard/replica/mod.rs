//! Runs the replicas of a shard (one thread of the server). Connects each group's Raft core to its state machine, the
//! log and the network.
//!
//! `group` has the main path of commands, queries and events. `context` has the state that all replicas of the shard
//! share. Each of the other modules handles one feature:
//!
//! | module | what it decides |
//! | --- | --- |
//! | `schedule` | which group runs next |
//! | `housekeeping` | which groups get their periodic work done |
//! | `cold` | which group may read from disk in the background |
//! | `checkpoint` | when a snapshot is written, which entries can be dropped, and how a member receives a state |
//! | `cleaning` | when log entries that a machine keeps as part of its state are reclaimed, moved or read back |
//! | `catch_up` | how fast entries are sent to a follower that is far behind |
//! | `members` | how a leader changes the members of its group |
//! | `pressure` | what replicas do when disk space or memory is short |
//! | `quiescence` | when an idle group stops its heartbeats |
//! | `leader_balance` | which member should lead |
//! | `versions` | when a group moves to newer versions after an upgrade |
//! | `shapes` | which description of its machine's serialised types a group records |
//! | `divergence` | which machines stop when replicas compute different results |
//! | `disk_rollback` | which replicas stop voting after the node's disk was rolled back |
//! | `history` | what happens when the committed logs of members differ, or entries are lost |
//! | `skip` | how a machine callback that fails on every replica is skipped |
//! | `damage` | what happens to a segment of the log that cannot be read |
//! | `log_writes` | when the collected records are written to disk |
//! | `owners` | which authenticated identity may use a session, or an operation for administrators |
//! | `journal`, `slow_machine`, `reports` | what is reported to the node's text log and to the layers above |
//!
//! Invariants, which hold for all of these modules:
//!
//! * A group changes only within a *turn*, an iteration of the shard's event loop. Background tasks only queue their
//!   results (`cold`).
//! * Between turns, no effect (an action that a Raft core has requested) is left unexecuted.
//! * Between turns, the shard's list of groups with pending work agrees with the flags in those groups
//!   (`schedule::check_invariants`).
//!
//! The features and `group` call each other. For example, applying an entry can start a checkpoint, and installing a
//! checkpoint calls the Raft core.

pub(crate) mod catch_up;
pub(crate) mod checkpoint;
pub(crate) mod cleaning;
pub(crate) mod cold;
pub(crate) mod context;
mod damage;
pub(crate) mod disk_rollback;
pub(crate) mod divergence;
pub(crate) mod floor;
pub(crate) mod group;
pub(crate) mod history;
pub(crate) mod housekeeping;
pub(crate) mod journal;
pub(crate) mod leader_balance;
mod log_writes;
pub(crate) mod members;
pub(crate) mod owners;
pub(crate) mod pressure;
pub(crate) mod quiescence;
mod reports;
pub(crate) mod schedule;
pub(crate) mod shapes;
pub(crate) mod skip;
pub(crate) mod slow_machine;
pub(crate) mod versions;

pub(crate) use cold::ColdResult;
pub(crate) use context::ShardContext;
pub(crate) use group::leader::Leader;
pub(crate) use group::{Group, Groups};
pub(crate) use housekeeping::Task;
