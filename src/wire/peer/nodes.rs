//! Encodes and decodes the messages about the *node table*, the list of the cluster's nodes. A node sends and receives
//! them on its first shard (event loop).
//!
//! A node with an outdated table refuses connections from nodes that its table does not list yet. To correct such a
//! table, two nodes of one cluster exchange their tables even if one refuses the other's handshake. Each sends its
//! table in one frame after the handshake. In this way, a node that was down learns which nodes have joined, and a node
//! that was removed learns of its removal.

use crate::admin::{MachineOffer, NodeTable, decode, encode};
use crate::error::WireError;
use crate::frame::{FrameKind, FrameWriter};
use margay_types::Revision;
use serde::{Deserialize, Serialize};

/// A message about the cluster's nodes. It is the body of a `PeerNodes` frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeMessage {
    /// The sender's copy of the node table.
    Table(NodeTable),
    /// Reports that the sender, which is leaving the cluster, has no replicas left except that of the cluster's
    /// metadata group. The `Revision` is the version of the node table that lists the sender as leaving.
    Empty(Revision),
    /// The state machines that the sender's binary supports.
    Machines(Vec<MachineOffer>),
}

impl NodeMessage {
    /// Returns this message as a complete frame. Returns an empty vector if the message cannot be encoded.
    #[must_use]
    pub fn frame(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut frame = FrameWriter::begin(&mut out, FrameKind::PeerNodes, 0);
        match encode(frame.body(), self) {
            Ok(()) => frame.finish(),
            Err(_) => frame.abandon(),
        }
        out
    }

    /// Decodes the body of a `PeerNodes` frame.
    ///
    /// # Errors
    /// Fails if the body is malformed.
    pub fn decode(body: &[u8]) -> Result<Self, WireError> {
        decode("a message about nodes", body)
    }
}
