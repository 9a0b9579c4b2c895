//! Connects a real shard to the simulator. The engine reaches its disk, its clock and the network only through the
//! trait `Environment`, which this file implements with virtual parts.
//!
//! A shard sends to the network through its *outbox*. The outbox collects the output of one *turn* (one round of the
//! shard's event loop), and the simulator then delivers that output.

use crate::disk::virtual_disk::VirtualDisk;
use margay_engine::shard::{
    Clock, ConnectionId, Environment, Outbox, PeerAddress, PeerId, SiblingMessage,
};
use margay_engine::storage::Slice;
use margay_types::ShardId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The types that a simulated shard uses for its disk, clock and outbox.
///
/// The clock and the outbox are trait objects, so tests can supply their own implementations without defining another
/// environment. That saves compile time, because the generic `Shard` is instantiated only once.
pub struct VirtualEnvironment;

impl Environment for VirtualEnvironment {
    type Disk = VirtualDisk;
    type Outbox = Box<dyn Outbox>;
    type Clock = Box<dyn Clock>;
}

/// The clock of a simulated node.
///
/// The first field is the time that the simulator last set, in nanoseconds. The second says whether `date_ms` reports
/// that time as the wall-clock time, or returns `None`.
#[derive(Clone, Debug, Default)]
pub struct VirtualClock(Rc<Cell<u64>>, pub(crate) bool);

impl VirtualClock {
    /// Sets the time. An earlier time than the current one is ignored.
    pub fn set(&self, now_ns: u64) {
        self.0.set(self.0.get().max(now_ns));
    }
}

impl Clock for VirtualClock {
    fn now_ns(&self) -> u64 {
        self.0.get()
    }

    fn date_ms(&self) -> Option<u64> {
        self.1.then(|| self.0.get() / 1_000_000)
    }
}

/// Everything that a shard has sent in one turn of its event loop.
#[derive(Debug, Default)]
pub struct Outgoing {
    /// Bytes for clients and operators, by connection.
    pub clients: BTreeMap<ConnectionId, Vec<u8>>,
    /// Bytes for the shards of other nodes. They always consist of whole frames.
    pub peers: BTreeMap<PeerId, Vec<u8>>,
    /// Connections to close after their bytes were sent.
    pub closing: Vec<ConnectionId>,
    /// Messages for other shards of the same node.
    pub siblings: Vec<(ShardId, SiblingMessage)>,
    /// Lines for the node's text log.
    pub notices: Vec<margay_engine::shard::Notice>,
}

/// The state that the clones of a `VirtualOutbox` share.
#[derive(Debug, Default)]
struct OutboxState {
    /// The output that the simulator has not taken yet.
    outgoing: Outgoing,
    /// The peers (shards of other nodes) to which the shard wants connections.
    wanted: Rc<[PeerAddress]>,
    /// The number of bytes in flight to each peer.
    backlog_bytes: BTreeMap<PeerId, u64>,
}

/// Collects what a shard sends, until the simulator takes it at the end of the shard's turn.
#[derive(Clone, Debug, Default)]
pub struct VirtualOutbox(Rc<RefCell<OutboxState>>);

impl VirtualOutbox {
    /// Removes and returns everything that the shard has sent since the last call.
    #[must_use]
    pub fn take(&self) -> Outgoing {
        std::mem::take(&mut self.0.borrow_mut().outgoing)
    }

    /// Returns the peers (shards of other nodes) to which the shard wants connections.
    #[must_use]
    pub fn wanted(&self) -> Rc<[PeerAddress]> {
        Rc::clone(&self.0.borrow().wanted)
    }

    /// Sets the number of bytes that are in flight to `peer`. The shard sees them as part of its backlog for that peer.
    pub fn set_backlog_bytes(&self, peer: PeerId, bytes: u64) {
        self.0.borrow_mut().backlog_bytes.insert(peer, bytes);
    }
}

impl Outbox for VirtualOutbox {
    fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        let clients = &mut self.0.borrow_mut().outgoing.clients;
        clients
            .entry(connection)
            .or_default()
            .extend_from_slice(frame);
    }

    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]) {
        let peers = &mut self.0.borrow_mut().outgoing.peers;
        peers.entry(peer).or_default().extend_from_slice(bytes);
    }

    fn send_peer_records(&mut self, peer: PeerId, records: Slice) {
        self.send_peer(peer, &records);
    }

    fn peer_backlog_bytes(&self, peer: PeerId) -> u64 {
        let state = self.0.borrow();
        let unsent_bytes = state
            .outgoing
            .peers
            .get(&peer)
            .map_or(0, |bytes| bytes.len() as u64);
        unsent_bytes + state.backlog_bytes.get(&peer).copied().unwrap_or(0)
    }

    fn close(&mut self, connection: ConnectionId) {
        self.0.borrow_mut().outgoing.closing.push(connection);
    }

    fn set_peers(&mut self, peers: &[PeerAddress]) {
        self.0.borrow_mut().wanted = peers.into();
    }

    fn send_sibling(&mut self, shard: ShardId, message: SiblingMessage) {
        let siblings = &mut self.0.borrow_mut().outgoing.siblings;
        siblings.push((shard, message));
    }
}
