//! A replica learns that it was removed from its group. The body is one encoded [`RemovalWord`].

use crate::admin::decode;
use crate::error::WireError;
use crate::frame::AnyKind;
use margay_types::{GroupId, History, Index, ReplicaNumber, Stamp};
use serde::{Deserialize, Serialize};

/// A leader says that its committed configuration has no member on the node of the receiver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Proof {
    /// The group.
    pub group: GroupId,
    /// The entry of group 0 that created it, and its stamp.
    pub origin: (Index, Stamp),
    /// Its history.
    pub history: History,
    /// The number that its invitations carry.
    pub recovery_number: u32,
    /// The greatest number that it had given to a replica. The proof says nothing about later ones.
    pub greatest: ReplicaNumber,
    /// The terms of its committed entries, as the core encodes them.
    pub lineage: Vec<u8>,
}

/// The body of a frame `PeerRemovals`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RemovalWord {
    /// The sender asks whether it is still a member of these groups.
    Doubts(Vec<GroupId>),
    /// These groups go on without the receiver.
    Proofs(Vec<Proof>),
}

/// Appends a frame with this word. The caller limits the length of its list.
///
/// # Errors
/// When it cannot be encoded. Nothing is appended then.
pub fn write_removal_word(out: &mut Vec<u8>, message: &RemovalWord) -> Result<(), WireError> {
    super::steps::write_encoded(out, AnyKind::PeerRemovals, message)
}

/// Reads the body of a frame.
///
/// # Errors
/// When it is no such word.
pub fn removal_word(body: &[u8]) -> Result<RemovalWord, WireError> {
    decode("a word about removed replicas", body)
}
