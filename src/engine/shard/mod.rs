//! All replicas of one core. Combines `raft`, `machine` and `storage`, turn by turn.
//!
//! ```text
//!   frames, ticks, completed writes ──> input ──> shard ──> group ──> storage::Log, links (Outbox, Clock)
//!                                                 the turn  commands, queries, events
//!                                                   │ ▲       │ ▲
//!                                 lends the groups, │ │       │ │
//!                                 the context, or   v │       v │
//!                                 only group 0      the subjects: control, forced_recovery, checkpoint, ..
//! ```
//!
//! | subject | what it decides |
//! | --- | --- |
//! | `control` | what shard 0 does for its node and the cluster: bootstrap, nodes, keyspaces, placement, audit, map |
//! | `membership` | which replicas there are: creation, deletion, replacement, changes of members |
//! | `checkpoint` | when a state is written, which entries may go, and how a member gets a state |
//! | `cleaning` | which kept entries may go or are copied, and how a machine gets them back |
//! | `catch_up` | how fast a follower that is far behind gets its entries |
//! | `repair` | what becomes of a damaged replica, and of a callback that fails everywhere |
//! | `forced_recovery` | how a group goes on without its quorum, and what follows from a second history |
//! | `twins` | which of two processes with the same data directory is let in |
//! | `stop` | what a shard finishes before its process ends |
//! | `older_disk` | what follows for all replicas when one has forgotten its promises |
//! | `divergence` | which replica stops when results differ |
//! | `health` | what operators see |
//! | `journal` | what the node's log tells of leaders, members, versions and the commands of operators |
//! | `access` | what principals may do, and whose a session is |
//! | `quiescence` | when an idle group stops its heartbeats |
//! | `leader_balance` | which member should lead |
//! | `space` | what groups do when a log is full |
//! | `headroom` | whether the next checkpoints of large states still fit on the disk |
//! | `memory` | what groups do when memory is short |
//! | `repacking` | when a machine is built again, to free the holes in memory |
//! | `capacity` | the arithmetic of those four |
//! | `timing` | how long replicas wait for each other, and whether leaders use leases |
//! | `versions` | which rules and machine versions are in force |
//! | `stand_in` | when another shard tells the map in place of shard 0 |
//!
//! A subject has its state, its rules and its handlers in one file or folder. [`Shard`], `Group`, `LeaderState` and
//! `ShardContext` hold that state and cannot look inside it. A subject gets what it needs as parameters, and returns a
//! value if the shard must act. So the methods of [`Shard`] are the turn, the dispatch in `input`, the creation and
//! deletion of replicas in `membership`, and the reports in `health` that gather from all subjects.
//!
//! `input::ticks` starts all periodic work, and `upkeep` lists what runs every `HOUSE_TICKS`. `invariants` lists what
//! the simulator asserts. `links`, `requests`, `schedule` and `disk` are parts that call none of the holders.
//!
//! The end of a turn sends appends to followers, then submits the open batch, then sends answers. Nothing here blocks,
//! and the time comes only from `links::clock`.

mod access;
mod capacity;
mod catch_up;
mod checkpoint;
mod cleaning;
mod context;
mod control;
mod disk;
mod divergence;
mod error;
mod facts;
mod forced_recovery;
mod group;
mod headroom;
mod health;
mod input;
mod inspection;
mod invariants;
mod journal;
mod leader_balance;
mod links;
mod membership;
mod memory;
mod older_disk;
mod options;
mod quiescence;
mod repacking;
mod repair;
mod requests;
mod schedule;
mod shapes;
#[expect(
    clippy::module_inception,
    reason = "the folder and its main type have the same name"
)]
mod shard;
mod space;
mod stand_in;
mod stop;
mod timing;
mod twins;
mod upkeep;
mod versions;

pub use checkpoint::{Replay, StoredReplica};
pub use control::nodes::NodeCopy;
pub use disk::boot::{BootError, BootPlace, Node, Process, RecoveredShard, boot, prepare};
pub use disk::recovery::{DamagedGroup, RecoveredReplica, RecoveredReplicas, ReplicaError};
pub use disk::{boot, recovery};
pub use error::ShardError;
pub use facts::NodeFacts;
pub use health::News;
pub use health::{Counts, Inventory, KeyspaceInventory, Latencies, Pulse};
pub use inspection::ReplicaView;
pub use links::address::{ConnectionId, PeerAddress, PeerId, Places};
pub use links::clock::{Clock, ThreadTime};
pub use links::message::SiblingMessage;
pub use links::outbox::Outbox;
pub use links::principal::Principal;
pub use links::seams::Seams;
pub use links::{clock, message as siblings, outbox};
pub use membership::trial_of;
pub use shard::Shard;
pub use stop::Rewrite;
pub use timing::timeout_ticks;
