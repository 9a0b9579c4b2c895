//! What a status lacks to say what a failure would do: whom a node hears, and the halves of joint configurations.

use margay_types::{GroupId, NodeId, ShardId};
use serde::{Deserialize, Serialize};

/// Asks a node for its [`QuorumsReport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumsRequest;

/// The links and the open changes of voters on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QuorumsReport {
    /// The nodes that any of its shards has heard lately.
    pub heard: Vec<NodeId>,
    /// The links that should be up, and have been silent for a while: the shard here, and the other node.
    pub silent: Vec<(ShardId, NodeId)>,
    /// Its replicas that are between two sets of voters.
    pub joint: Vec<JointVoters>,
    /// Only from the leader of group 0: the groups that are to get other voters, with these.
    pub wanted: Vec<(GroupId, Vec<NodeId>)>,
}

/// A group that needs a majority of each of two sets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JointVoters {
    /// The group.
    pub group: GroupId,
    /// The nodes of the voters before the change, and after it.
    pub halves: [Vec<NodeId>; 2],
}

impl JointVoters {
    /// A group with these two sets.
    #[must_use]
    pub const fn new(group: GroupId, halves: [Vec<NodeId>; 2]) -> Self {
        Self { group, halves }
    }
}
