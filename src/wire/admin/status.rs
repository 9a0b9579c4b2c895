//! Defines the request for a node's status, which `margay status` and `margay health` show. The status covers the
//! node's replicas, its problems, and its *shards*. A shard is the part of a node that runs on one core, with its own
//! log, connections and replicas.

use super::node::Formation;
use margay_types::{BootId, GroupId, Incarnation, Index, NodeId, ReplicaNumber, ShardId, Term};
use serde::{Deserialize, Serialize};

/// Asks a node for its status. The replicas are reported in pages, because a node may have many.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusRequest {
    /// The lowest group id to include in the page.
    pub from_group: GroupId,
    /// The maximum number of groups in the page.
    pub groups_max: u32,
}

/// The status of a node, with one page of its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Version of the node's binary.
    pub version: String,
    /// The id of the node's data directory.
    pub incarnation: Incarnation,
    /// The id of this run of the node's process. Each start of the process gets a new id.
    pub boot_id: BootId,
    /// Whether the node belongs to a cluster, and to which.
    pub formation: Formation,
    /// The `host:port` on which the node listens.
    pub address: String,
    /// The time since the node's process started, in milliseconds.
    pub up_ms: u64,
    /// The node's shards, in the order of their numbers.
    pub shards: Vec<ShardStatus>,
    /// The node's replicas, sorted by group id, starting at `StatusRequest::from_group`. A replica that is too damaged
    /// to start is not listed.
    pub groups: Vec<GroupStatus>,
    /// The `StatusRequest::from_group` of the next page, or `None` on the last page.
    pub more_from: Option<GroupId>,
    /// The node's problems; empty when it is healthy.
    pub health: Vec<HealthReason>,
}

/// The status of a shard, which is the part of a node that runs on one core.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The shard's number on its node.
    pub shard: ShardId,
    /// Number of replicas on this shard.
    pub replicas: u32,
    /// Number of these replicas that are leaders.
    pub leads: u32,
    /// The number of sessions in the groups that this shard leads.
    pub sessions: u32,
    /// Number of connections from clients and operators.
    pub connections: u32,
    /// The number of requests that made an extra hop: they arrived at another shard of the node, which forwarded them
    /// to this shard.
    pub hopped_requests: u64,
    /// The total number of requests that this shard has handled, including the forwarded ones.
    pub requests: u64,
    /// The number of iterations of the shard's event loop. It stops growing if the shard hangs.
    pub turns: u64,
    /// How full the shard's log is.
    pub space: SpaceMark,
    /// Whether completed writes are known to be durable.
    pub durability: Durability,
    /// How the shard writes its log.
    pub io: IoSettings,
}

/// How full a shard's log is. The variants are ordered from emptiest to fullest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SpaceMark {
    /// The log has enough free space.
    Free,
    /// The log has reached its soft limit. A leader refuses ordinary commands if its own log has reached that limit. It
    /// also refuses them if the members that still have space do not form a quorum.
    Soft,
    /// The log has reached its hard limit, at which followers refuse appends.
    Hard,
}

/// Whether completed writes are known to be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Durability {
    /// Writes are durable. Either each write bypasses the disk's cache, or the node has measured that its flushes reach
    /// the disk.
    Proven,
    /// The node's measurement of its disk could not confirm that writes are durable.
    Unproven,
    /// Writes are not durable, because the data is only in memory.
    Memory,
}

/// How a shard writes its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IoSettings {
    /// The size of each write is a multiple of this.
    pub write_unit_bytes: u32,
    /// The maximum number of concurrent writes.
    pub in_flight_writes_max: u16,
    /// Whether the write buffers are registered with io_uring. A node of this version always reports `false`.
    pub registered_buffers: bool,
    /// How writes are made durable, as text: `O_DIRECT RWF_DSYNC`, for example.
    pub sync: String,
    /// The file system and the device of the data directory, as far as known.
    pub device: String,
}

impl IoSettings {
    /// The value of `sync` for a device that claims to have a write-through cache. The kernel sends no flushes to such
    /// a device, so the node cannot verify durability by timing a flush.
    pub const WRITES_THROUGH: &'static str =
        "O_DIRECT RWF_DSYNC, write-through by the device's word";
    /// The value of `sync` for a file system whose mount options disable flushes.
    pub const WITHOUT_FLUSHES: &'static str =
        "O_DIRECT RWF_DSYNC, but the file system sends no flushes";
}

/// The type of a replica's membership in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberType {
    /// The member has a copy of the data, and votes.
    Active,
    /// The member does not vote. It is either a permanent non-voter, or a learner that is still catching up.
    Passive,
    /// The member is known, but has no copy of the data. A node of this version never reports this type.
    Reserve,
}

/// The current Raft role of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaRole {
    /// The replica is out of service, for one of these reasons:
    ///
    /// * Its state machine has stopped.
    /// * It may have lost votes or entries, or was removed from the group without noticing.
    /// * Its log has diverged from another member's, or an operator has let the group continue without it.
    Inactive,
    /// The replica receives entries from a leader, and does not vote.
    Passive,
    /// The replica receives entries from a leader, and votes.
    Follower,
    /// The replica is in the pre-vote phase, in which it asks whether it could win an election.
    PreCandidate,
    /// The replica asks for votes.
    Candidate,
    /// The replica leads the group.
    Leader,
}

/// The status of this node's replica of one Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The group to which the replica belongs.
    pub group: GroupId,
    /// The number of the replica in the group.
    pub replica: ReplicaNumber,
    /// The name of the group's keyspace (a named set of groups). Empty for group 0, the cluster's metadata group.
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
    /// The last index of the replica's log.
    pub last: Index,
    /// The highest index that is on the replica's disk.
    pub durable: Index,
    /// The index of the replica's newest checkpoint (snapshot).
    pub checkpoint: Index,
    /// Number of open sessions.
    pub sessions: u32,
    /// The members in the replica's configuration. Their progress is included if the replica is the leader.
    pub members: Vec<MemberStatus>,
    /// The reason why the replica's state machine has stopped or has not started yet, or `None` if it is running.
    pub stopped: Option<String>,
}

/// A member of a group, as a replica sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The node that hosts the member.
    pub node: NodeId,
    /// The number of the member in the group.
    pub replica: ReplicaNumber,
    /// Whether the member votes.
    pub member_type: MemberType,
    /// The highest index that is known to be on the member's disk. Only a leader knows it.
    pub match_index: Option<Index>,
    /// How long the reporting replica has gone without an acknowledgement from the member, in milliseconds. Only a
    /// leader knows it. The count restarts when an idle group resumes its heartbeats.
    pub silent_ms: Option<u64>,
}

/// A problem of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReason {
    /// The number in the problem's error code, such as 212 for the code `M212`.
    pub code: u16,
    /// How long the problem has existed, in milliseconds, or 0 if the node does not know.
    pub since_ms: u64,
    /// The shard, if the problem is limited to one.
    pub shard: Option<ShardId>,
    /// The group, if the problem is limited to one.
    pub group: Option<GroupId>,
    /// A human-readable description of the problem.
    pub text: String,
}
