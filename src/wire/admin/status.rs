//! The state of a node: its shards, its replicas, its log, and its problems.

use super::node::Formation;
use margay_types::{
    GroupId, Incarnation, Index, NodeId, ProcessLife, ReplicaNumber, ShardId, Term,
};
use serde::{Deserialize, Serialize};

/// Asks a node for its state. The replicas come in pages, because a node may have many.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusRequest {
    /// First group of the page.
    pub from_group: GroupId,
    /// Most groups in the answer.
    pub groups_max: u32,
}

/// The state of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Version of the node's binary.
    pub version: String,
    /// The incarnation of its data directory.
    pub incarnation: Incarnation,
    /// The id of the node's process.
    pub life: ProcessLife,
    /// Whether the node belongs to a cluster, and to which.
    pub formation: Formation,
    /// Its address in the cluster, as `host:port`.
    pub address: String,
    /// Time since its process started, in milliseconds.
    pub up_ms: u64,
    /// Its shards, in their order.
    pub shards: Vec<ShardStatus>,
    /// Its replicas, by group, starting with the requested one.
    pub groups: Vec<GroupStatus>,
    /// The first group of the next page; `None` on the last page.
    pub more_from: Option<GroupId>,
    /// The node's problems; empty when it is healthy.
    pub health: Vec<HealthReason>,
}

/// The state of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The shard's number on its node.
    pub shard: ShardId,
    /// Number of replicas on this shard.
    pub replicas: u32,
    /// Number of these replicas that are leaders.
    pub leads: u32,
    /// Number of sessions of the groups that it leads.
    pub sessions: u32,
    /// Number of connections from clients and operators.
    pub connections: u32,
    /// Number of requests that arrived through another shard.
    pub hopped_requests: u64,
    /// Number of all requests.
    pub requests: u64,
    /// Number of turns of its loop. It stops growing when the shard hangs.
    pub turns: u64,
    /// How full its log is.
    pub space: SpaceMark,
    /// Whether completed writes are known to be durable.
    pub durability: Durability,
    /// How it writes.
    pub io: IoSettings,
}

/// How full a shard's log is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SpaceMark {
    /// There is room.
    Free,
    /// Leaders refuse ordinary commands when a quorum has reached this mark.
    Soft,
    /// Followers refuse appends.
    Hard,
}

/// Whether completed writes are known to be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Durability {
    /// Yes: every write is forced to the medium, or followed by a flush that a probe observed.
    Proven,
    /// Unknown: the probe could not observe it.
    Unproven,
    /// No: the data is only in memory.
    Memory,
}

/// How a shard writes its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IoSettings {
    /// The size of each write is a multiple of this.
    pub write_unit_bytes: u32,
    /// Most concurrent writes.
    pub in_flight_writes_max: u16,
    /// Whether the buffers are registered with the ring.
    pub registered_buffers: bool,
    /// How writes are made durable, as text: `O_DIRECT RWF_DSYNC`, for example.
    pub sync: String,
    /// The file system and the device of the data directory, as far as known.
    pub device: String,
}

impl IoSettings {
    /// The value of `sync` for a device that reports a write-through cache. The kernel sends no flush to such a device,
    /// so a probe cannot observe one.
    pub const WRITES_THROUGH: &'static str =
        "O_DIRECT RWF_DSYNC, write-through by the device's word";
    /// The value of `sync` for a file system that is mounted so that it sends no flushes.
    pub const WITHOUT_FLUSHES: &'static str =
        "O_DIRECT RWF_DSYNC, but the file system sends no flushes";
}

/// The type of a replica's membership in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberType {
    /// It has a copy, and votes.
    Active,
    /// It has a full copy, and does not vote.
    Passive,
    /// It is known, but has no copy.
    Reserve,
}

/// The present role of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaRole {
    /// It is recovering, or its group's machine has stopped.
    Inactive,
    /// It receives entries from a leader, and does not vote.
    Passive,
    /// It receives entries from a leader, and votes.
    Follower,
    /// It asks whether it could win an election.
    PreCandidate,
    /// It asks for votes.
    Candidate,
    /// It leads the group.
    Leader,
}

/// The state of a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The group to which it belongs.
    pub group: GroupId,
    /// The number of the replica in the group.
    pub replica: ReplicaNumber,
    /// The keyspace of the group; empty for group 0.
    pub keyspace: String,
    /// The shard of this node that hosts the replica.
    pub shard: ShardId,
    /// The role of the replica.
    pub role: ReplicaRole,
    /// The present term of the replica.
    pub term: Term,
    /// The leader's node, as far as the replica knows.
    pub leader: Option<NodeId>,
    /// The commit index.
    pub commit: Index,
    /// The applied index.
    pub applied: Index,
    /// The last index of its log.
    pub last: Index,
    /// The highest index that is on its disk.
    pub durable: Index,
    /// Index of its newest checkpoint.
    pub checkpoint: Index,
    /// Number of open sessions.
    pub sessions: u32,
    /// The members of its configuration, with the progress of each if the replica leads.
    pub members: Vec<MemberStatus>,
    /// Why its machine has stopped; `None` if it is running.
    pub stopped: Option<String>,
}

/// A member of a group, as a replica sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The node that hosts the member.
    pub node: NodeId,
    /// The number of the member in the group.
    pub replica: ReplicaNumber,
    /// The type of its membership.
    pub member_type: MemberType,
    /// The highest index that is known to be on its disk. Only a leader knows it.
    pub match_index: Option<Index>,
    /// Time since it last confirmed this leader, in milliseconds. Only a leader knows it.
    pub silent_ms: Option<u64>,
}

/// A problem of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReason {
    /// The number of its message code: 212 for `M212`.
    pub code: u16,
    /// How long the problem has existed, in milliseconds.
    pub since_ms: u64,
    /// The shard, if the problem is limited to one.
    pub shard: Option<ShardId>,
    /// The group, if the problem is limited to one.
    pub group: Option<GroupId>,
    /// A description for people.
    pub text: String,
}
