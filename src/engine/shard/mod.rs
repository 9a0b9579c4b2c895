//! A shard: all Raft replicas that run on one core. It combines the Raft core, the state machines and the log on disk.
//!
//! A shard works in *turns*, the iterations of its event loop. In each turn it takes its inputs, sends entries to
//! followers, submits new records to its log, applies committed entries, and answers clients. The modules are layers:
//!
//! ```text
//!   layer      job                                                       main types
//!   turn       dispatches inputs, runs the steps of a turn, reports      Shard
//!   control    manages the node and the cluster, using group 0           SystemGroup
//!   repair     repairs damaged replicas, carries out forced recoveries   Repairs
//!   replica    runs the replicas                                         Group, ShardContext
//!   parts      connections, queues and tables, independent of `Group`
//!   capacity   calculates what fits on the disk and into memory
//!   stored     interprets the records that a replica has on disk
//! ```
//!
//! Group 0 is the Raft group that stores the cluster's metadata. `src/manual/architecture.md` describes the design.
//!
//! Invariants:
//!
//! * A layer uses only the layers below it.
//! * A type's methods are defined in the same layer as the type.
//! * No code here blocks.
//! * The time comes only from `parts::links::clock`.

mod capacity;
mod control;
mod parts;
mod repair;
mod replica;
mod stored;
mod turn;

pub use control::boot;
pub use control::boot::{
    BootError, BootTarget, PreparedNode, Process, RecoveredShard, boot, prepare,
};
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
pub use parts::load_meter::BusyTime;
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
