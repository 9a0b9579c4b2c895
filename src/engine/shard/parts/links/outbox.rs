//! The interface to the network: a shard hands over the frames to send, and the peers that it wants to be connected to.
//!
//! `runtime` implements it with sockets, the simulator with a virtual network. A shard appends frames. Everything that
//! one turn appends for a connection leaves in one send at the end of the turn. No call blocks, and none reports
//! whether bytes arrived: frames for a connection that is gone are dropped.

use crate::shard::parts::links::address::{ConnectionId, PeerAddress, PeerId};
use crate::shard::parts::links::message::SiblingMessage;
use crate::storage::Slice;
use margay_types::ShardId;

/// Sends the frames of a shard.
pub trait Outbox {
    /// Appends one frame for a client or an operator.
    fn send_client(&mut self, connection: ConnectionId, frame: &[u8]);

    /// Whether a frame of this size fits in addition to the frames that wait for this client already. If not, the
    /// client should ask for a large answer again later; `send_client` accepts the frame nevertheless.
    fn has_capacity(&self, _connection: ConnectionId, _frame_bytes: usize) -> bool {
        true
    }

    /// Appends bytes for a peer: whole frames, or the head of a frame whose records follow by `send_peer_records`.
    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]);

    /// Appends records directly after the previous bytes. They are lent from a batch that the slice keeps alive.
    fn send_peer_records(&mut self, peer: PeerId, records: Slice);

    /// Bytes that were appended for a peer and have not left yet. Callers use it to limit what waits for a slow peer.
    fn peer_backlog_bytes(&self, peer: PeerId) -> u64;

    /// Closes the connection of a client after all appended frames have left.
    fn close(&mut self, connection: ConnectionId);

    /// Sets the complete list of peers to keep connections to. Replaces the previous list.
    fn set_peers(&mut self, peers: &[PeerAddress]);

    /// Sends a message to another shard of this node. No message is lost while the process lives, and messages between
    /// two shards arrive in order.
    fn send_sibling(&mut self, shard: ShardId, message: SiblingMessage);
}

impl Outbox for Box<dyn Outbox> {
    fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        (**self).send_client(connection, frame);
    }

    fn has_capacity(&self, connection: ConnectionId, frame_bytes: usize) -> bool {
        (**self).has_capacity(connection, frame_bytes)
    }

    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]) {
        (**self).send_peer(peer, bytes);
    }

    fn send_peer_records(&mut self, peer: PeerId, records: Slice) {
        (**self).send_peer_records(peer, records);
    }

    fn peer_backlog_bytes(&self, peer: PeerId) -> u64 {
        (**self).peer_backlog_bytes(peer)
    }

    fn close(&mut self, connection: ConnectionId) {
        (**self).close(connection);
    }

    fn set_peers(&mut self, peers: &[PeerAddress]) {
        (**self).set_peers(peers);
    }

    fn send_sibling(&mut self, shard: ShardId, message: SiblingMessage) {
        (**self).send_sibling(shard, message);
    }
}
