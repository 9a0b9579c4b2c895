//! What the first shards of two nodes tell each other about the table of nodes.
//!
//! Two nodes of one cluster that refuse each other's hello still exchange their tables, in one frame each way behind
//! the hellos. So a node that was away learns who has joined, and one that is gone learns that.

use crate::admin::{MachineOffer, NodeTable, decode, encode};
use crate::error::WireError;
use crate::frame::{AnyKind, FrameWriter};
use margay_types::Revision;
use serde::{Deserialize, Serialize};

/// The body of a frame `PeerNodes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeWord {
    /// The sender's copy of the table.
    Table(NodeTable),
    /// The sender is leaving by the table of this revision, and holds no replica but that of group 0.
    Empty(Revision),
    /// The machines of the sender's binary.
    Machines(Vec<MachineOffer>),
}

impl NodeWord {
    /// The whole frame. Empty if the word cannot be encoded.
    #[must_use]
    pub fn frame(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut frame = FrameWriter::begin(&mut out, AnyKind::PeerNodes, 0);
        match encode(frame.body(), self) {
            Ok(()) => frame.finish(),
            Err(_) => frame.abandon(),
        }
        out
    }

    /// Reads the body of a frame.
    ///
    /// # Errors
    /// When it is no such word.
    pub fn decode(body: &[u8]) -> Result<Self, WireError> {
        decode("word about nodes", body)
    }
}
