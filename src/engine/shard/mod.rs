//! All replicas of one core. Combines `raft`, `machine` and `storage`, turn by turn.
//!
//! ```text
//!   turn       dispatch, the order of a turn, reports     Shard
//!   control    the node and the cluster                   SystemGroup
//!   repair     damage, forced recovery                    Repairs
//!   replica    running replicas                           Group, ShardContext
//!   parts      links, queues, tables                      their own state
//!   capacity   what still fits                            numbers
//!   stored     what the disk says                         records
//! ```
//!
//! A layer uses only those below it, and the methods of a type are in the layer of that type.
//! `src/manual/architecture.md` has the whole picture.
//!
//! Nothing here blocks, and the time comes only from `parts::links::clock`.

mod capacity;
mod control;
mod parts;
mod repair;
mod replica;
mod stored;
mod turn;

pub use control::boot;
pub use control::boot::{BootError, BootTarget, Node, Process, RecoveredShard, boot, prepare};
pub use control::nodes::NodeTableCopy;
pub use parts::error::ShardError;
pub use parts::facts::NodeFacts;
pub use parts::links::address::{ConnectionId, NodeLocations, PeerAddress, PeerId};
pub use parts::links::clock::{Clock, ThreadTime};
pub use parts::links::environment::Environment;
pub use parts::links::message::SiblingMessage;
pub use parts::links::outbox::Outbox;
pub use parts::links::principal::Principal;
pub use parts::links::{clock, message as siblings, outbox};
pub use parts::meters::{Counts, Latencies};
pub use parts::notice::Notice;
pub use parts::timing::timeout_ticks;
pub use replica::checkpoint::{Replay, StoredReplica};
pub use stored::recovery;
pub use stored::recovery::{DamagedGroup, RecoveredReplica, RecoveredReplicas, ReplicaError};
pub use turn::health::{Inventory, KeyspaceInventory, ShardSample};
pub use turn::inspection::ReplicaView;
pub use turn::membership::trial_restore;
pub use turn::shard::Shard;
pub use turn::stop::RewriteStatus;
