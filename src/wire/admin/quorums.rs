//! Defines the request for a node's `QuorumsReport`, which helps to predict whether Raft groups would keep their
//! quorums if a node failed.
//!
//! The report adds to the node's `Status`. It says which other nodes the node hears from, and which groups are changing
//! their voters.

use margay_types::{GroupId, NodeId, ShardId};
use serde::{Deserialize, Serialize};

/// Asks a node for its [`QuorumsReport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumsRequest;

/// The state of one node's connections to other nodes, and the changes of voters that are in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QuorumsReport {
    /// The nodes from which this node has heard recently, on any of its shards. A shard is the part of a node that runs
    /// on one core, and has its own connections.
    pub heard: Vec<NodeId>,
    /// The connections that should be up, but have been silent for a while. Each is given as the local shard and the
    /// remote node.
    pub silent: Vec<(ShardId, NodeId)>,
    /// The groups whose replicas on this node are in a joint configuration.
    pub joint: Vec<JointVoters>,
    /// The groups whose voters are being changed, each with the voters that it should get. Only the leader of group 0
    /// (the metadata group) fills this list.
    pub wanted: Vec<(GroupId, Vec<NodeId>)>,
}

/// A group in a joint configuration, which needs a majority of both its old and its new voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JointVoters {
    /// The id of the group.
    pub group: GroupId,
    /// The nodes of the old voters, and the nodes of the new voters.
    pub halves: [Vec<NodeId>; 2],
}

impl JointVoters {
    /// Creates a `JointVoters` from its fields.
    #[must_use]
    pub const fn new(group: GroupId, halves: [Vec<NodeId>; 2]) -> Self {
        Self { group, halves }
    }
}
