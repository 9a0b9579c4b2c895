//! Decodes the frames that a node receives from other nodes into one enum, `PeerFrame`. A *group* is a Raft group, and
//! a *shard* is one of a node's event loops.

use super::append::append;
use super::envelope::Envelope;
use super::messages::{Messages, messages};
use super::stream::{StreamMessage, stream};
use crate::error::WireError;
use crate::frame::{Frame, FrameKind};
use margay_raft::AppendEntries;
use margay_types::GroupId;

/// A frame from another node. It borrows its body from the receive buffer.
///
/// `Append` and `Stream` are decoded here, and `Messages` is decoded as it is iterated. The other variants contain the
/// raw body, so that their handlers can decide what a malformed body means. For example, even a malformed shard
/// heartbeat (the variant `Quiescence`) shows that its sender is alive.
#[derive(Debug)]
#[non_exhaustive]
pub enum PeerFrame<'a> {
    /// A Raft append request, with its log records.
    Append(Envelope, AppendEntries, &'a [u8]),
    /// An iterator over small Raft messages of any number of groups. It decodes them one by one, so the messages before
    /// a malformed one still take effect.
    Messages(Messages<'a>),
    /// One message in the transfer of a checkpoint (a snapshot).
    Stream(StreamMessage<'a>),
    /// Compares effect chains, the running hashes of the results of state machines.
    Chains(&'a [u8]),
    /// Reports whether the sending shard has free space for commands.
    FreeSpace(&'a [u8]),
    /// The sending shard's heartbeat. It also lists the groups that become quiescent or wake up. A quiescent group
    /// is idle, and sends no heartbeats of its own.
    Quiescence(&'a [u8]),
    /// Reports the *stamps* of the sender's groups. A stamp is a number that distinguishes groups with the same id.
    Stamps(&'a [u8]),
    /// Lists the forced recoveries of a group that the sender's replica knows of. In a forced recovery, an operator
    /// lets a group continue without its quorum.
    History(&'a [u8]),
    /// Asks the receiver to create a replica.
    Invitation(&'a [u8]),
    /// Carries repair requests, which ask leaders to replace the sender's damaged replicas.
    RepairRequests(&'a [u8]),
    /// Lists the nodes whose data directories were replaced.
    Places(&'a [u8]),
    /// Shares the table of the cluster's nodes, or facts about the sending node.
    Nodes(&'a [u8]),
    /// Asks a group to take a step in a membership change, or responds to such a request.
    Steps(&'a [u8]),
    /// Asks whether replicas were removed from their groups, or confirms their removal.
    Removals(&'a [u8]),
    /// Compares the terms in the logs of two replicas, to detect divergence.
    Lineage(&'a [u8]),
    /// Requests or carries the log entries that a damaged replica lacks.
    Missing(&'a [u8]),
    /// Requests or carries kept entries, the log entries that a state machine retains as part of its state.
    Kept(&'a [u8]),
    /// Carries records for the audit trail.
    Audit(&'a [u8]),
}

impl<'a> PeerFrame<'a> {
    /// Decodes a frame from another node.
    ///
    /// # Errors
    /// Fails if an `Append` or a `Stream` is malformed, or if nodes do not send this kind of frame to each other.
    #[inline]
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`each_kind_has_the_decoder_of_its_sender` finds a forgotten kind"
    )]
    pub fn decode(frame: &Frame<'a>) -> Result<Self, WireError> {
        let body = frame.body;
        Ok(match frame.kind {
            FrameKind::PeerAppend => {
                let (envelope, entries, records) = append(body)?;
                Self::Append(envelope, entries, records)
            }
            FrameKind::PeerMessages => Self::Messages(messages(body)),
            FrameKind::PeerStream => Self::Stream(stream(body)?),
            FrameKind::PeerChains => Self::Chains(body),
            FrameKind::PeerFreeSpace => Self::FreeSpace(body),
            FrameKind::PeerQuiescence => Self::Quiescence(body),
            FrameKind::PeerStamps => Self::Stamps(body),
            FrameKind::PeerHistory => Self::History(body),
            FrameKind::PeerInvitation => Self::Invitation(body),
            FrameKind::PeerRepairRequests => Self::RepairRequests(body),
            FrameKind::PeerNodes => Self::Nodes(body),
            FrameKind::PeerPlaces => Self::Places(body),
            FrameKind::PeerSteps => Self::Steps(body),
            FrameKind::PeerRemovals => Self::Removals(body),
            FrameKind::PeerLineage => Self::Lineage(body),
            FrameKind::PeerMissing => Self::Missing(body),
            FrameKind::PeerKept => Self::Kept(body),
            FrameKind::PeerAudit => Self::Audit(body),
            other => return Err(other.unexpected()),
        })
    }

    /// Returns the group of an `Append` or a `Stream`. Returns `None` for the other variants, whose bodies are still
    /// undecoded or may concern several groups.
    #[must_use]
    pub const fn group(&self) -> Option<GroupId> {
        match self {
            Self::Append(envelope, ..) | Self::Stream(StreamMessage { envelope, .. }) => {
                Some(envelope.group)
            }
            Self::Messages(_)
            | Self::Chains(_)
            | Self::FreeSpace(_)
            | Self::Quiescence(_)
            | Self::Stamps(_)
            | Self::History(_)
            | Self::Invitation(_)
            | Self::RepairRequests(_)
            | Self::Places(_)
            | Self::Nodes(_)
            | Self::Lineage(_)
            | Self::Steps(_)
            | Self::Removals(_)
            | Self::Kept(_)
            | Self::Audit(_)
            | Self::Missing(_) => None,
        }
    }
}
