//! Encodes and decodes the messages from which a replica learns that it was removed from its group.
//!
//! A removed replica gets no more entries, so it may never see its removal in the log. It deletes its data only when a
//! leader sends it a `Proof`. The body of the frame is one [`RemovalWord`], encoded with postcard.

use crate::admin::decode;
use crate::error::WireError;
use crate::frame::AnyKind;
use margay_types::{GroupId, History, Index, ReplicaNumber, Stamp};
use serde::{Deserialize, Serialize};

/// A leader's statement that its group's committed configuration has no member on the receiving node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Proof {
    /// The id of the group.
    pub group: GroupId,
    /// The index of the metadata group's entry that created the group, and the group's generation number. They
    /// distinguish groups with the same id.
    pub origin: (Index, Stamp),
    /// The list of the group's forced recoveries, in which an operator let it continue without its quorum.
    pub history: History,
    /// The recovery number that the leader sends in an `Invitation` to a new replica.
    pub recovery_number: u32,
    /// The greatest replica number that the group has assigned. The proof says nothing about replicas with greater
    /// numbers.
    pub greatest: ReplicaNumber,
    /// The encoded `Lineage` of the leader, which lists the terms of its committed entries.
    pub lineage: Vec<u8>,
}

/// A message about removed replicas. It is the body of a `PeerRemovals` frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RemovalWord {
    /// The sender asks whether it is still a member of these groups.
    Doubts(Vec<GroupId>),
    /// Confirms that these groups no longer have a member on the receiving node.
    Proofs(Vec<Proof>),
}

/// Appends a `PeerRemovals` frame with `message` to `out`. The caller must limit the message's list, so that it fits
/// into a frame.
///
/// # Errors
/// Fails if the message cannot be encoded. Nothing is appended in that case.
pub fn write_removal_word(out: &mut Vec<u8>, message: &RemovalWord) -> Result<(), WireError> {
    super::steps::write_encoded(out, AnyKind::PeerRemovals, message)
}

/// Decodes the body of a `PeerRemovals` frame.
///
/// # Errors
/// Fails if the body is malformed.
pub fn removal_word(body: &[u8]) -> Result<RemovalWord, WireError> {
    decode("a word about removed replicas", body)
}
