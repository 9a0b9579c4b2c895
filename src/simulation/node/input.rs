//! Defines the inputs that a simulated shard gets from the network, and delivers them. An input is a frame, or the
//! opening or the end of a connection.

use crate::node::environment::VirtualEnvironment;
use margay_engine::shard::{ConnectionId, PeerId, Principal, Shard};
use margay_types::BootId;
use margay_wire::{Frame, FrameKind};

/// A network event for one shard of a simulated node.
#[derive(Debug)]
pub enum Input {
    /// A client has connected, and its handshake was accepted.
    ClientOpen(ConnectionId),
    /// An operator has connected, and its handshake was accepted.
    OperatorOpen(ConnectionId),
    /// A frame arrived from a client or an operator.
    ClientFrame(ConnectionId, OwnedFrame),
    /// The connection of a client or an operator ended.
    ClientClosed(ConnectionId),
    /// A peer (a shard of another node) has connected. The second field is the boot id, which identifies the peer's
    /// current process.
    PeerUp(PeerId, BootId),
    /// A frame arrived from a peer.
    PeerFrame(PeerId, OwnedFrame),
    /// Another node of the cluster has sent its table of the cluster's nodes. It does so when the two nodes could not
    /// connect as peers.
    Introduction(OwnedFrame),
    /// The connection to a peer ended.
    PeerDown(PeerId),
}

/// A frame that owns its bytes.
#[derive(Clone, Debug)]
pub struct OwnedFrame {
    /// The kind of the frame.
    pub kind: FrameKind,
    /// The number of the request. A response carries the number of the request that it answers.
    pub request: u64,
    /// The bytes after the header.
    pub body: Vec<u8>,
}

impl OwnedFrame {
    pub(crate) fn copy_of(frame: &Frame<'_>) -> Self {
        Self {
            kind: frame.kind,
            request: frame.request,
            body: frame.body.to_vec(),
        }
    }

    /// Returns a borrowed view of the frame, with no flags set.
    #[must_use]
    pub fn as_frame(&self) -> Frame<'_> {
        Frame {
            kind: self.kind,
            flags: 0,
            request: self.request,
            body: &self.body,
        }
    }
}

/// Passes an input to `shard`. If `principal` is given, about three in four new client connections are authenticated
/// with that identity.
pub(crate) fn deliver(
    shard: &mut Shard<VirtualEnvironment>,
    input: Input,
    principal: Option<&Principal>,
) {
    match input {
        Input::ClientOpen(connection) => {
            shard.on_client_open(connection);
            // Every fourth connection gets no identity. That simulates the plaintext connections of a cluster that is
            // switching to TLS.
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
