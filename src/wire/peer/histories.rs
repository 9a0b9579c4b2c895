//! Encodes and decodes the message that reports a Raft group's *history*, the list of its forced recoveries.
//!
//! In a forced recovery, an operator lets a group continue without its quorum, which can lose committed entries.
//! Replicas with different histories may have conflicting logs, so they must not exchange Raft messages.
//!
//! A node normally identifies a group to its peers with a `StampMessage`. That message has only the group's *stamp*, a
//! number that distinguishes groups with the same id. For a group that was recovered, the node sends a `HistoryMessage`
//! instead.

use crate::admin::{decode, encode};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::{GroupId, History, Stamp};
use serde::{Deserialize, Serialize};

/// A message that describes the sender's replica of a group that has had a forced recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryMessage {
    /// The id of the group.
    pub group: GroupId,
    /// The group's stamp on the sender, which distinguishes groups with the same id.
    pub stamp: Stamp,
    /// Whether the sender asks the receiver to reply with its own history, which the sender does not know yet.
    pub asks: bool,
    /// The number that identifies the replica's whole history. See [`History::number`].
    pub number: u32,
    /// The group's forced recoveries. A new replica may list only the earliest ones, until it has received the log.
    pub history: History,
    /// The encoded `Lineage` of the replica, which lists the terms in its log.
    pub lineage: Vec<u8>,
}

/// Appends a `PeerHistory` frame with `message` to `out`.
///
/// # Errors
/// Returns `BadBody` if serde cannot encode the message, which does not happen for these types.
pub fn write_history(out: &mut Vec<u8>, message: &HistoryMessage) -> Result<(), WireError> {
    let mut frame = FrameWriter::begin(out, FrameKind::PeerHistory, 0);
    encode(frame.body(), message)?;
    frame.finish();
    Ok(())
}

/// Decodes the body of a `PeerHistory` frame.
///
/// # Errors
/// Fails if the body is malformed.
pub fn history(body: &[u8]) -> Result<HistoryMessage, WireError> {
    decode("history of a group", body)
}
