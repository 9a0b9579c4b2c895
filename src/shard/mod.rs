//! All replicas of one core. Combines `raft`, `machine` and `storage`, turn by turn.
//!
//! ```text
//!   frames, ticks, completed writes
//!          │
//!   ┌──────v───────────────────────────────────────────────────────────────────────────┐
//!   │  input        creation        care                 reports                       │
//!   │  all inputs   new replicas    for all groups       status, health                │
//!   ├──────────────────────────────────────────────────────────────────────────────────┤
//!   │  shard        finds the group, steps it, ends the turn in the only correct order │
//!   ├──────────────────────────────────────────────────────────────────────────────────┤
//!   │  group        one replica with its machine, and what all replicas share          │
//!   ├──────────────────────────────────────────────────────────────────────────────────┤
//!   │  under_way    watch    schedule    requests        state kept between turns      │
//!   │  links        disk     node                        outputs, inputs, facts        │
//!   └──────┬───────────────────────┬───────────────────────────┬───────────────────────┘
//!          v                       v                           v
//!     storage::Log              Outbox                       Clock
//! ```
//!
//! Each layer uses only the layers below it, and no two files import each other. The behaviour of a group is in
//! `group`; the ways out of the shard are in `links`.
//!
//! The end of a turn sends appends to followers, then submits the open batch, then sends answers. Nothing here blocks,
//! and the time comes only from `links::clock`.
//!
//! Not done: adding and removing nodes; reads by lease.

mod catch_up;
mod checkpoint;
mod cluster_map;
mod context;
mod disk;
mod divergence;
mod facts;
mod group;
mod health;
mod input;
mod inspection;
mod invariants;
mod keyspaces;
mod leader_balance;
mod links;
mod membership;
#[cfg(all(test, feature = "mutants"))]
mod mutant_tests;
mod quiescence;
mod repair;
mod requests;
mod schedule;
#[expect(
    clippy::module_inception,
    reason = "the folder and its main type have the same name"
)]
mod shard;
mod space;
mod system_group;
mod upkeep;
mod versions;

pub use disk::boot::{BootError, BootPlace, Node, Process, RecoveredShard, boot, prepare};
pub use disk::recovery::{DamagedGroup, RecoveredReplica, RecoveredReplicas, ReplicaError};
pub use disk::{boot, recovery};
pub use facts::NodeFacts;
pub use health::News;
pub use inspection::ReplicaView;
pub use links::address::{ConnectionId, PeerAddress, PeerId};
pub use links::clock::Clock;
pub use links::message::SiblingMessage;
#[cfg(test)]
pub(crate) use links::message::Word;
pub use links::outbox::Outbox;
pub use links::seams::Seams;
pub use links::{clock, message as siblings, outbox};
pub use membership::refusal_of;
pub use shard::{Shard, ShardError};
