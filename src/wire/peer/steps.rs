//! Encodes and decodes the messages that coordinate membership changes.
//!
//! Group 0, the cluster's metadata group, decides on which nodes each group should have replicas. But only a group's
//! own leader can change its Raft configuration. So the leader of group 0 sends a `Step` with the desired members, and
//! the group's leader reports its committed configuration:
//!
//! ```text
//!   leader of group 0 ── Step ───> a node with a member of the group
//!                     <── Hint ─── if that node is not the group's leader
//!                     <── Report ─ if it is the leader
//!                     ── Noted ──> once group 0 has recorded the reported configuration
//! ```
//!
//! A node sends and receives these messages on its first shard (event loop), because only the first shards of two nodes
//! are always connected. The body of a frame is one [`StepMessage`], encoded with postcard.
//!
//! Requests and configurations are versioned by a `Revision`, which is a log index together with a history. A group's
//! *history* lists its forced recoveries, in which an operator let the group continue without its quorum.

use crate::admin::{decode, encode};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use core::fmt;
use margay_types::{GroupId, NodeId, ReplicaNumber, Revision, ShardId, Stamp};
use serde::{Deserialize, Serialize};

/// A request for a membership change: the members that group 0 (the metadata group) wants a group to have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wishes {
    /// The version of this request. It identifies the entry in the log of group 0 that last changed the desired
    /// members, and stays the same when the request is repeated.
    pub wanted_at: Revision,
    /// The version of the configuration that this request is meant to change, taken from [`Report::actual`]. The leader
    /// refuses the request if its committed configuration has another version. The exception is a repetition of an
    /// accepted request, for which only the history must match.
    pub expected: Revision,
    /// The nodes that should have a voting replica.
    pub voters: Vec<NodeId>,
    /// The nodes that should have a non-voting replica.
    pub passive: Vec<NodeId>,
    /// The nodes whose data directories were replaced. If the voter on such a node does not respond, the node gets a
    /// new replica.
    pub renew: Vec<NodeId>,
}

impl Wishes {
    /// Creates a request for exactly these voters, without non-voting replicas.
    #[must_use]
    pub fn new(wanted_at: Revision, expected: Revision, voters: Vec<NodeId>) -> Self {
        Self {
            wanted_at,
            expected,
            voters,
            ..Self::default()
        }
    }
}

/// Asks a group's leader to work towards the desired members, and to report its configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Step {
    /// The id of the group.
    pub group: GroupId,
    /// The number that distinguishes groups with the same id.
    pub stamp: Stamp,
    /// The desired members, or `None` to ask only for a report.
    pub wishes: Option<Wishes>,
}

impl Step {
    /// Creates a step from its fields.
    #[must_use]
    pub const fn new(group: GroupId, stamp: Stamp, wishes: Option<Wishes>) -> Self {
        Self {
            group,
            stamp,
            wishes,
        }
    }
}

/// The progress of a learner in catching up. A learner is a new replica that may not vote yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Filling {
    /// The learner's replica number.
    pub replica: ReplicaNumber,
    /// The learner's node.
    pub node: NodeId,
    /// An estimate of how many bytes of the group's state the learner has received.
    pub done_bytes: u64,
    /// An estimate of how many bytes the learner still lacks.
    pub left_bytes: u64,
}

/// The reason why a group makes no progress towards the desired members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Hold {
    /// The request was made for another configuration: `Wishes::expected` differs from `Report::actual`.
    Unexpected,
    /// The request is obsolete. For example, the group has accepted a newer request, or the sender has missed a forced
    /// recovery of group 0.
    Outdated,
    /// The request names no voter, too many voters or members, or the same node twice.
    Invalid,
    /// The group has used up its replica numbers.
    NoNumbers,
    /// The replica on this node does not respond, or has not been created yet.
    Silent(NodeId),
    /// Too few voters of the next configuration are up to date.
    NoQuorum {
        /// The number of voters that are up to date.
        up_to_date: u16,
        /// The number of up-to-date voters that the group needs.
        needed: u16,
    },
}

impl fmt::Display for Hold {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unexpected => formatter.write_str("its members have changed meanwhile"),
            Self::Outdated => formatter.write_str("it follows another version of group 0"),
            Self::Invalid => formatter.write_str("a group cannot have these members"),
            Self::NoNumbers => formatter.write_str("it has used up its replica numbers"),
            Self::Silent(node) => write!(formatter, "its replica on node {node} does not answer"),
            Self::NoQuorum { up_to_date, needed } => write!(
                formatter,
                "it needs {needed} voters that are up to date, and would have {up_to_date}"
            ),
        }
    }
}

/// A leader's report of its group's committed configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The id of the group.
    pub group: GroupId,
    /// The number that distinguishes groups with the same id.
    pub stamp: Stamp,
    /// The version of the committed configuration: the group's history, and the configuration's log index. The initial
    /// configuration has index 0.
    pub actual: Revision,
    /// The version (`Wishes::wanted_at`) of the last request that the configuration reflects.
    pub wanted_at: Revision,
    /// The node of the group's leader.
    pub leader: NodeId,
    /// All voters, including those that are about to leave.
    pub voters: Vec<(ReplicaNumber, NodeId)>,
    /// Whether the group is in joint consensus. If so, `voters` contains both the old and the new voters.
    pub is_joint: bool,
    /// The members that are meant to stay non-voting.
    pub passive: Vec<(ReplicaNumber, NodeId)>,
    /// The members that are meant to vote once they have caught up.
    pub learners: Vec<Filling>,
    /// Whether the request with the version `wanted_at` has just been fulfilled. The leader then forgets the request,
    /// so later reports have `false` here until another `Step` is fulfilled.
    pub is_settled: bool,
    /// The reason why the request is not being fulfilled, if the leader has found one. `None` does not imply that the
    /// group is making progress.
    pub hold: Option<Hold>,
}

/// The response to a `Step` from a node that is not the group's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hint {
    /// The id of the group.
    pub group: GroupId,
    /// The node of the group's leader. `None` if the sender knows no leader, or has no replica of the group.
    pub leader: Option<NodeId>,
}

impl Hint {
    /// Creates a hint that names the leader of `group`, as far as the sender knows it.
    #[must_use]
    pub const fn new(group: GroupId, leader: Option<NodeId>) -> Self {
        Self { group, leader }
    }
}

/// A message about a membership change. It is the body of a `PeerSteps` frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StepMessage {
    /// A request from the leader of group 0 (the metadata group) to a member of a group.
    Step(Step),
    /// A report from a group's leader to the leader of group 0.
    Report(Report),
    /// Tells the leader of group 0 that the sender is not the group's leader.
    Hint(Hint),
    /// Tells a group's leader that group 0 has recorded the configuration with this version, and needs no further
    /// report of it.
    Noted(GroupId, Revision),
    /// Tells the leader of group 0 that the sending node cannot create a replica of this group, because the log in
    /// which it would store the replica has reached its limit of groups.
    NoSlot(GroupId),
    /// Asks each shard of a node for a [`RoomReport`]. Sent by the leader of group 0, from cluster version 14 on.
    RoomWanted,
    /// The answer of one shard to `RoomWanted`.
    Room(RoomReport),
}

/// An amount of memory and of disk space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footprint {
    /// The bytes of memory.
    pub memory_bytes: u64,
    /// The bytes of disk space.
    pub disk_bytes: u64,
}

/// What the leader of group 0 (the metadata group) must know of one shard, to place new replicas only where they fit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomReport {
    /// The shard that reports.
    pub shard: ShardId,
    /// How much more the shard can use before it refuses commands.
    pub free: Footprint,
    /// The part of `free` that new replicas may take. The rest is a margin for the work of the node.
    pub offered: Footprint,
    /// The groups that run on the shard, each with its size there. A new replica may still be catching up.
    pub replicas: Vec<(GroupId, Footprint)>,
    /// The groups whose state has not fitted into the node's memory.
    pub unloaded: Vec<GroupId>,
}

/// Appends a `PeerSteps` frame with `message` to `out`.
///
/// # Errors
/// Fails if the message cannot be encoded. Nothing is appended in that case.
pub fn write_step_message(out: &mut Vec<u8>, message: &StepMessage) -> Result<(), WireError> {
    write_encoded(out, FrameKind::PeerSteps, message)
}

/// Appends a frame of `kind` to `out`, with `message` encoded by postcard as its body. Appends nothing on failure.
pub(super) fn write_encoded(
    out: &mut Vec<u8>,
    kind: FrameKind,
    message: &impl Serialize,
) -> Result<(), WireError> {
    let mut frame = FrameWriter::begin(out, kind, 0);
    match encode(frame.body(), message) {
        Ok(()) => frame.finish(),
        Err(error) => {
            frame.abandon();
            return Err(error);
        }
    }
    Ok(())
}

/// Decodes the body of a `PeerSteps` frame.
///
/// # Errors
/// Fails if the body is malformed.
pub fn step_message(body: &[u8]) -> Result<StepMessage, WireError> {
    decode("a message about members", body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitter::Splitter;
    use margay_types::{History, Index};

    #[test]
    fn a_step_is_read_as_it_was_written() {
        let at = |index| Revision::new(History::FIRST, Index::new(index));
        let wishes = Wishes::new(at(90), at(4), vec![NodeId::new(2)]);
        let written = StepMessage::Step(Step::new(GroupId::new(7), Stamp::new(9), Some(wishes)));
        let mut bytes = Vec::new();
        write_step_message(&mut bytes, &written).expect("it is short");
        let mut splitter = Splitter::default();
        let frame = splitter.split(&bytes).next().expect("a frame");
        let frame = frame.expect("whole");
        assert_eq!(frame.kind, FrameKind::PeerSteps);
        assert_eq!(step_message(frame.body), Ok(written));
        assert!((0..frame.body.len()).all(|cut| step_message(&frame.body[..cut]).is_err()));
    }
}
