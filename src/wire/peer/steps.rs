//! What group 0 wants of the members of a group, and what the group answers.
//!
//! ```text
//!   leader of group 0 ── Step ──> a member ── Hint ──>      if it does not lead
//!                                 the leader ── Report ──>  <── Noted ── once group 0 has it
//! ```
//!
//! These words go between the first shards of two nodes, because only those are always connected. The body is one
//! encoded [`StepWord`].

use crate::admin::{decode, encode};
use crate::error::WireError;
use crate::frame::{AnyKind, FrameWriter};
use core::fmt;
use margay_types::{GroupId, NodeId, ReplicaNumber, Revision, Stamp};
use serde::{Deserialize, Serialize};

/// The members that group 0 wants a group to have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wishes {
    /// The entry of group 0 that last changed these wishes. It is the same each time that they are repeated.
    pub wanted_at: Revision,
    /// The configuration that they were made for: [`Report::actual`]. Wishes that the group has taken already may
    /// name an earlier one of the same history.
    pub expected: Revision,
    /// The nodes that shall vote.
    pub voters: Vec<NodeId>,
    /// The nodes that shall have a replica without a vote.
    pub passive: Vec<NodeId>,
    /// Nodes that have another data directory now. Each gets a new replica, unless its member answers.
    pub renew: Vec<NodeId>,
}

impl Wishes {
    /// These voters, and nobody else.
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

/// Asks the leader of a group to work towards some members, and to report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Step {
    /// The group.
    pub group: GroupId,
    /// Its stamp.
    pub stamp: Stamp,
    /// `None` only asks for a report.
    pub wishes: Option<Wishes>,
}

impl Step {
    /// A step for this group.
    #[must_use]
    pub const fn new(group: GroupId, stamp: Stamp, wishes: Option<Wishes>) -> Self {
        Self {
            group,
            stamp,
            wishes,
        }
    }
}

/// A replica that is being filled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Filling {
    /// Its number.
    pub replica: ReplicaNumber,
    /// Its node.
    pub node: NodeId,
    /// What it has received of the group's state.
    pub done_bytes: u64,
    /// What it still lacks, as an estimate.
    pub left_bytes: u64,
}

/// Why a group does not get nearer to the members that are wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Hold {
    /// The wishes were made for another configuration than the reported one.
    Unexpected,
    /// The group has taken newer wishes, or wishes of another history of group 0.
    Outdated,
    /// The wishes name no voter, too many, or a node twice.
    Invalid,
    /// The group has used up the numbers for its replicas.
    NoNumbers,
    /// The replica on this node does not answer, or was not created yet.
    Silent(NodeId),
    /// Too few of the next voters are up to date.
    NoQuorum {
        /// The number of those that are.
        up_to_date: u16,
        /// The number that the group needs.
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

/// The committed configuration of a group, from its leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The group.
    pub group: GroupId,
    /// Its stamp.
    pub stamp: Stamp,
    /// The group's history, and the index of the configuration. The first one has index 0.
    pub actual: Revision,
    /// The last wishes that the configuration has taken.
    pub wanted_at: Revision,
    /// The node that leads.
    pub leader: NodeId,
    /// All who vote, also those who are about to leave.
    pub voters: Vec<(ReplicaNumber, NodeId)>,
    /// The voters are changing, so `voters` has the old and the new ones.
    pub is_joint: bool,
    /// The members that never vote.
    pub passive: Vec<(ReplicaNumber, NodeId)>,
    /// The members that shall vote once they are filled.
    pub learners: Vec<Filling>,
    /// The wishes of `wanted_at` are fulfilled. A leader says so once for each step, and then forgets them.
    pub is_settled: bool,
    /// Why they are not, unless the group is on its way.
    pub hold: Option<Hold>,
}

/// The answer to a step from a node that does not lead the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hint {
    /// The group.
    pub group: GroupId,
    /// The node that leads. `None` if the sender knows none, or has no replica.
    pub leader: Option<NodeId>,
}

impl Hint {
    /// This node leads the group, as far as the sender knows.
    #[must_use]
    pub const fn new(group: GroupId, leader: Option<NodeId>) -> Self {
        Self { group, leader }
    }
}

/// The body of a frame `PeerSteps`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StepWord {
    /// To a member of the group.
    Step(Step),
    /// To the leader of group 0.
    Report(Report),
    /// To the leader of group 0.
    Hint(Hint),
    /// To the leader of this group: group 0 has this configuration, and needs no further report of it.
    Noted(GroupId, Revision),
    /// To the leader of group 0: this group has invited the sender, whose log can hold no more groups.
    NoSlot(GroupId),
}

/// Appends a frame with this word.
///
/// # Errors
/// When it cannot be encoded. Nothing is appended then.
pub fn write_step_word(out: &mut Vec<u8>, message: &StepWord) -> Result<(), WireError> {
    write_encoded(out, AnyKind::PeerSteps, message)
}

pub(super) fn write_encoded(
    out: &mut Vec<u8>,
    kind: AnyKind,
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

/// Reads the body of a frame.
///
/// # Errors
/// When it is no such word.
pub fn step_word(body: &[u8]) -> Result<StepWord, WireError> {
    decode("a word about members", body)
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
        let written = StepWord::Step(Step::new(GroupId::new(7), Stamp::new(9), Some(wishes)));
        let mut bytes = Vec::new();
        write_step_word(&mut bytes, &written).expect("it is short");
        let mut splitter = Splitter::default();
        let frame = splitter.split_any(&bytes).next().expect("a frame");
        let frame = frame.expect("whole");
        assert_eq!(frame.kind, AnyKind::PeerSteps);
        assert_eq!(step_word(frame.body), Ok(written));
        assert!((0..frame.body.len()).all(|cut| step_word(&frame.body[..cut]).is_err()));
    }
}
