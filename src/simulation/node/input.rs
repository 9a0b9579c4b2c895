//! What arrives at a shard: frames, and news of connections.

use margay::shard::{ConnectionId, PeerId};
use margay_types::ProcessLife;
use margay_wire::{AnyFrame, AnyKind};

/// An input for one shard of a node.
#[derive(Debug)]
pub enum Input {
    /// The hello of a client was accepted.
    ClientOpen(ConnectionId),
    /// The hello of an operator was accepted.
    OperatorOpen(ConnectionId),
    /// A frame arrived from a client or an operator.
    ClientFrame(ConnectionId, WholeFrame),
    /// The connection of a client or an operator ended.
    ClientClosed(ConnectionId),
    /// A peer is connected, in this life of its process.
    PeerUp(PeerId, ProcessLife),
    /// A frame arrived from a peer.
    PeerFrame(PeerId, WholeFrame),
    /// The connection to a peer ended.
    PeerDown(PeerId),
}

/// A frame that owns its bytes.
#[derive(Clone, Debug)]
pub struct WholeFrame {
    /// The kind of the frame.
    pub kind: AnyKind,
    /// The number of the request. An answer has the number of its request.
    pub request: u64,
    /// The bytes after the header.
    pub body: Vec<u8>,
}

impl WholeFrame {
    pub(crate) fn of(frame: &AnyFrame<'_>) -> Self {
        Self {
            kind: frame.kind,
            request: frame.request,
            body: frame.body.to_vec(),
        }
    }

    /// Borrows the frame.
    #[must_use]
    pub fn lend(&self) -> AnyFrame<'_> {
        AnyFrame {
            kind: self.kind,
            flags: 0,
            request: self.request,
            body: &self.body,
        }
    }
}
