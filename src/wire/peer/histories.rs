//! Says to which history a replica belongs, if its group was recovered. It takes the place of the word about the stamp.

use crate::admin::{decode, encode};
use crate::error::WireError;
use crate::frame::{AnyKind, FrameWriter};
use margay_types::{GroupId, History, Stamp};
use serde::{Deserialize, Serialize};

/// What a shard says about its replica of a group that was recovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryWord {
    /// The group.
    pub group: GroupId,
    /// Its stamp on the sender.
    pub stamp: Stamp,
    /// Whether the sender does not know the peer's history, and asks for it.
    pub asks: bool,
    /// The [`History::number`] of the replica's history.
    pub number: u32,
    /// That history. A new replica knows only a prefix of it until it has the log.
    pub history: History,
    /// The encoded `Lineage` of its log.
    pub lineage: Vec<u8>,
}

/// Appends a frame with one word.
///
/// # Errors
/// `BadBody` when serde refuses a value, which does not happen for these types.
pub fn write_history(out: &mut Vec<u8>, message: &HistoryWord) -> Result<(), WireError> {
    let mut frame = FrameWriter::begin(out, AnyKind::PeerHistory, 0);
    encode(frame.body(), message)?;
    frame.finish();
    Ok(())
}

/// Reads the body of that frame.
///
/// # Errors
/// When it does not decode.
pub fn history(body: &[u8]) -> Result<HistoryWord, WireError> {
    decode("history of a group", body)
}
