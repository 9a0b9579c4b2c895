//! What arrives at a shard: frames, and news of connections.

use crate::node::environment::VirtualEnvironment;
use margay_engine::shard::{ConnectionId, PeerId, Principal, Shard};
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
    ClientFrame(ConnectionId, OwnedFrame),
    /// The connection of a client or an operator ended.
    ClientClosed(ConnectionId),
    /// A peer is connected, in this life of its process.
    PeerUp(PeerId, ProcessLife),
    /// A frame arrived from a peer.
    PeerFrame(PeerId, OwnedFrame),
    /// A frame arrived from a node of the cluster that is no peer.
    Introduction(OwnedFrame),
    /// The connection to a peer ended.
    PeerDown(PeerId),
}

/// A frame that owns its bytes.
#[derive(Clone, Debug)]
pub struct OwnedFrame {
    /// The kind of the frame.
    pub kind: AnyKind,
    /// The number of the request. An answer has the number of its request.
    pub request: u64,
    /// The bytes after the header.
    pub body: Vec<u8>,
}

impl OwnedFrame {
    pub(crate) fn of(frame: &AnyFrame<'_>) -> Self {
        Self {
            kind: frame.kind,
            request: frame.request,
            body: frame.body.to_vec(),
        }
    }

    /// Borrows the frame.
    #[must_use]
    pub fn as_frame(&self) -> AnyFrame<'_> {
        AnyFrame {
            kind: self.kind,
            flags: 0,
            request: self.request,
            body: &self.body,
        }
    }
}

/// Gives an input to its shard.
pub(crate) fn deliver(
    shard: &mut Shard<VirtualEnvironment>,
    input: Input,
    principal: Option<&Principal>,
) {
    match input {
        Input::ClientOpen(connection) => {
            shard.on_client_open(connection);
            // Some connections are plain, as while a cluster changes its mode.
            if let Some(principal) = principal.filter(|_| connection.number % 4 != 0) {
                shard.on_client_principal(connection, principal.clone());
            }
        }
        Input::OperatorOpen(connection) => shard.on_operator_open(connection),
        Input::ClientFrame(connection, frame) => {
            shard.on_client_frame(connection, &frame.as_frame());
        }
        Input::ClientClosed(connection) => shard.on_client_closed(connection),
        Input::PeerUp(peer, boot_id) => shard.on_peer_up(peer, boot_id),
        Input::PeerFrame(peer, frame) => shard.on_peer_frame(peer, &frame.as_frame()),
        Input::Introduction(frame) => shard.on_introduction(&frame.as_frame()),
        Input::PeerDown(peer) => shard.on_peer_down(peer),
    }
}
