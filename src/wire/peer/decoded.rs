//! Everything that a peer sends, in one type.

use super::append::append;
use super::envelope::Envelope;
use super::messages::{Messages, messages};
use super::stream::{StreamWord, stream};
use crate::error::WireError;
use crate::frame::{AnyFrame, AnyKind};
use margay_raft::AppendEntries;
use margay_types::GroupId;

/// A decoded frame of a peer. It borrows from the frame.
///
/// Replication is decoded here. The other kinds lend their body to the reader of the same name, because their subject
/// decides what a malformed one means: a word about rest is a sign of life even then.
#[derive(Debug)]
#[non_exhaustive]
pub enum PeerFrame<'a> {
    /// An append, with its records.
    Append(Envelope, AppendEntries, &'a [u8]),
    /// Small messages of many groups. Those before a malformed one count.
    Messages(Messages<'a>),
    /// A step in the transfer of a checkpoint.
    Stream(StreamWord<'a>),
    /// Effect chains of replicas.
    Chains(&'a [u8]),
    /// Whether the log of the shard has room.
    Room(&'a [u8]),
    /// That the shard is there, and which groups rest.
    Rest(&'a [u8]),
    /// Which groups the shard means by their numbers.
    Stamps(&'a [u8]),
    /// To which history a replica of a recovered group belongs.
    History(&'a [u8]),
    /// Asks for a replica to be created.
    Invitation(&'a [u8]),
    /// Asks for new replicas instead of damaged ones.
    Pleas(&'a [u8]),
    /// Which nodes have other data directories than at first.
    Places(&'a [u8]),
    /// A word about the table of nodes.
    Nodes(&'a [u8]),
    /// A step towards other members, or the answer to one.
    Steps(&'a [u8]),
    /// Which replicas were removed from their groups.
    Removals(&'a [u8]),
    /// The terms of a replica's log.
    Lineage(&'a [u8]),
    /// Entries that a damaged replica lacks.
    Missing(&'a [u8]),
    /// Kept entries that a member lacks.
    Kept(&'a [u8]),
    /// Records for the audit.
    Audit(&'a [u8]),
}

impl<'a> PeerFrame<'a> {
    /// Decodes a frame.
    ///
    /// # Errors
    /// If an append or a stream is malformed, or peers do not send the kind.
    #[inline]
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "`each_kind_has_the_decoder_of_its_sender` finds a forgotten kind"
    )]
    pub fn decode(frame: &AnyFrame<'a>) -> Result<Self, WireError> {
        let body = frame.body;
        Ok(match frame.kind {
            AnyKind::PeerAppend => {
                let (envelope, entries, records) = append(body)?;
                Self::Append(envelope, entries, records)
            }
            AnyKind::PeerMessages => Self::Messages(messages(body)),
            AnyKind::PeerStream => Self::Stream(stream(body)?),
            AnyKind::PeerChains => Self::Chains(body),
            AnyKind::PeerRoom => Self::Room(body),
            AnyKind::PeerRest => Self::Rest(body),
            AnyKind::PeerStamps => Self::Stamps(body),
            AnyKind::PeerHistory => Self::History(body),
            AnyKind::PeerInvitation => Self::Invitation(body),
            AnyKind::PeerPleas => Self::Pleas(body),
            AnyKind::PeerNodes => Self::Nodes(body),
            AnyKind::PeerPlaces => Self::Places(body),
            AnyKind::PeerSteps => Self::Steps(body),
            AnyKind::PeerRemovals => Self::Removals(body),
            AnyKind::PeerLineage => Self::Lineage(body),
            AnyKind::PeerMissing => Self::Missing(body),
            AnyKind::PeerKept => Self::Kept(body),
            AnyKind::PeerAudit => Self::Audit(body),
            other => return Err(other.unexpected()),
        })
    }

    /// The group of an append or a stream. The other kinds name their groups in what is still to be read, if at all.
    #[must_use]
    pub const fn group(&self) -> Option<GroupId> {
        match self {
            Self::Append(envelope, ..) | Self::Stream(StreamWord { envelope, .. }) => {
                Some(envelope.group)
            }
            Self::Messages(_)
            | Self::Chains(_)
            | Self::Room(_)
            | Self::Rest(_)
            | Self::Stamps(_)
            | Self::History(_)
            | Self::Invitation(_)
            | Self::Pleas(_)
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
