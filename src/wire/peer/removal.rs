//! Encodes and decodes the messages from which a replica learns that it was removed from its group.
//!
//! A removed replica gets no more entries, so it may never see its removal in the log. Instead, the group's leader
//! confirms the removal with a `Proof`, which allows the replica to delete its data. The body of the frame is one
//! [`RemovalMessage`], encoded with postcard.

use crate::admin::decode;
use crate::error::WireError;
use crate::frame::FrameKind;
use margay_types::{GroupId, History, Index, ReplicaNumber, Stamp};
use serde::{Deserialize, Serialize};

/// A leader's statement that the receiving node has no member in the group's committed configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Proof {
    /// The id of the group.
    pub group: GroupId,
    /// Two values that distinguish the group from others with the same id. The `Index` is that of the entry that
    /// created the group, in the log of the cluster's metadata group. The `Stamp` is a hash of that entry's index and
    /// time.
    pub origin: (Index, Stamp),
    /// The list of the group's forced recoveries. In a forced recovery, an operator lets a group continue without its
    /// quorum.
    pub history: History,
    /// The group's recovery number, which changes with a forced recovery.
    pub recovery_number: u32,
    /// The greatest replica number that the group has assigned. The proof says nothing about replicas with greater
    /// numbers.
    pub greatest: ReplicaNumber,
    /// The terms of the leader's committed entries, as an encoded `Lineage`.
    pub lineage: Vec<u8>,
}

/// A message about removed replicas. It is the body of a `PeerRemovals` frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RemovalMessage {
    /// The sender asks whether it is still a member of these groups.
    Doubts(Vec<GroupId>),
    /// Confirms that these groups no longer have a member on the receiving node.
    Proofs(Vec<Proof>),
}

/// Appends a `PeerRemovals` frame with `message` to `out`. The caller must keep the list in `message` short enough to
/// fit into one frame.
///
/// # Errors
/// Fails if the message cannot be encoded. Nothing is appended in that case.
pub fn write_removal_message(out: &mut Vec<u8>, message: &RemovalMessage) -> Result<(), WireError> {
    super::steps::write_encoded(out, FrameKind::PeerRemovals, message)
}

/// Decodes the body of a `PeerRemovals` frame.
///
/// # Errors
/// Fails if the body is malformed.
pub fn removal_message(body: &[u8]) -> Result<RemovalMessage, WireError> {
    decode("a message about removed replicas", body)
}
