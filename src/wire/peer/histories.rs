//! Encodes and decodes the message with which a replica reports its group's *history*, the list of its forced
//! recoveries.
//!
//! In a forced recovery, an operator lets a group continue without its quorum, which can lose committed entries.
//! Replicas with different histories may have conflicting logs, so they must not exchange Raft messages. For a group
//! that was recovered, a shard sends this message instead of a `StampWord`.

use crate::admin::{decode, encode};
use crate::error::WireError;
use crate::frame::{AnyKind, FrameWriter};
use margay_types::{GroupId, History, Stamp};
use serde::{Deserialize, Serialize};

/// The message in which a shard describes its replica of a group that was recovered by force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryWord {
    /// The id of the group.
    pub group: GroupId,
    /// The group's generation number on the sender, which distinguishes groups with the same id.
    pub stamp: Stamp,
    /// Whether the sender asks for the receiver's history, because it does not know it.
    pub asks: bool,
    /// The [`History::number`] of the replica's history.
    pub number: u32,
    /// The list of the group's forced recoveries. A new replica knows only a prefix of the list until it has received
    /// the log.
    pub history: History,
    /// The encoded `Lineage` of the replica, which lists the terms in its log.
    pub lineage: Vec<u8>,
}

/// Appends a `PeerHistory` frame with `message` to `out`.
///
/// # Errors
/// Returns `BadBody` if serde cannot encode the message, which does not happen for these types.
pub fn write_history(out: &mut Vec<u8>, message: &HistoryWord) -> Result<(), WireError> {
    let mut frame = FrameWriter::begin(out, AnyKind::PeerHistory, 0);
    encode(frame.body(), message)?;
    frame.finish();
    Ok(())
}

/// Decodes the body of a `PeerHistory` frame.
///
/// # Errors
/// Fails if the body is malformed.
pub fn history(body: &[u8]) -> Result<HistoryWord, WireError> {
    decode("history of a group", body)
}
