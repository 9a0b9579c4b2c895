//! The interface through which a shard sends to the network. The server implements it with sockets, and the simulator
//! with a virtual network.
//!
//! A shard uses it to queue frames, and to list the *peers* (shards of other nodes) that it wants connections to.
//! Queued frames are sent together at the end of the current iteration of the shard's event loop. No call blocks, and
//! no call reports whether the bytes arrived. Frames for a closed connection are dropped.

use crate::shard::parts::links::address::{ConnectionId, PeerAddress, PeerId};
use crate::shard::parts::links::message::SiblingMessage;
use crate::storage::Slice;
use margay_types::ShardId;

/// Sends a shard's frames to clients and to peers (shards of other nodes), and its messages to the other shards of its
/// node. No method blocks.
pub trait Outbox {
    /// Queues one frame for a client or an operator.
    fn send_client(&mut self, connection: ConnectionId, frame: &[u8]);

    /// Returns whether a frame of this size fits into the connection's send queue. The limit is advisory: `send_client`
    /// accepts the frame either way. If a large answer does not fit, the caller should send a short "retry later"
    /// instead.
    fn has_capacity(&self, _connection: ConnectionId, _frame_bytes: usize) -> bool {
        true
    }

    /// Queues bytes for a peer. They need not be a whole frame: the log records of a frame may follow its head in later
    /// calls of this method or of `send_peer_records`.
    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]);

    /// Queues log records for a peer, directly after the previous bytes. `records` is a shared reference into a buffer
    /// of the log, and keeps that buffer alive.
    fn send_peer_records(&mut self, peer: PeerId, records: Slice);

    /// Returns the number of bytes that are queued for a peer and not sent yet. Callers use it to bound the queue of a
    /// slow peer.
    fn peer_backlog_bytes(&self, peer: PeerId) -> u64;

    /// Closes the connection of a client after all queued frames have been sent.
    fn close(&mut self, connection: ConnectionId);

    /// Sets the complete list of peers to keep connections to. Replaces the previous list.
    fn set_peers(&mut self, peers: &[PeerAddress]);

    /// Sends a message to another shard of this node. No message is lost while the process runs, and messages between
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
