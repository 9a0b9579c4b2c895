//! Running replicas. `group` is the path of commands, queries and events, and `context` what all replicas share.
//!
//! | subject | what it decides |
//! | --- | --- |
//! | `schedule`, `housekeeping`, `cold` | which group gets its share of a turn, a periodic visit, or a read from disk |
//! | `checkpoint` | when a state is written, which entries may go, and how a member gets a state |
//! | `cleaning` | which kept entries may go or are copied, and how a machine gets them back |
//! | `catch_up` | how fast a follower that is far behind gets its entries |
//! | `members` | how a leader changes the members of its group |
//! | `pressure` | what replicas do when disk or memory is short |
//! | `quiescence`, `leader_balance` | when an idle group stops its heartbeats, and which member should lead |
//! | `versions`, `shapes` | when a group raises its versions, and which types it remembers |
//! | `divergence`, `disk_rollback`, `history` | what follows when results, promises or histories differ |
//! | `skip`, `damage` | what becomes of a callback that fails everywhere, and of a segment that cannot be read |
//! | `log_writes` | when the open batch is written |
//! | `owners` | whose a session is |
//! | `journal`, `slow_machine`, `reports` | what the node's log and the layers above learn |
//!
//! The subjects and `group` call each other: applying an entry freezes a checkpoint, and installing one steps Raft.

pub(crate) mod catch_up;
pub(crate) mod checkpoint;
pub(crate) mod cleaning;
pub(crate) mod cold;
pub(crate) mod context;
mod damage;
pub(crate) mod disk_rollback;
pub(crate) mod divergence;
pub(crate) mod group;
pub(crate) mod history;
pub(crate) mod housekeeping;
pub(crate) mod journal;
pub(crate) mod leader_balance;
mod log_writes;
pub(crate) mod members;
mod owners;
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
