//! The seams of a simulated shard: a virtual disk, a virtual clock and a virtual network.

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
/// Tests that bring a clock and an outbox of their own use them, too. The boxes spare the compiler a second shard.
pub struct VirtualEnvironment;

impl Environment for VirtualEnvironment {
    type Disk = VirtualDisk;
    type Outbox = Box<dyn Outbox>;
    type Clock = Box<dyn Clock>;
}

/// The clock of a node. It shows the time that the world last set, and that as a date if it has one.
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

/// What a shard sent in one turn.
#[derive(Debug, Default)]
pub struct Outgoing {
    /// Bytes for clients and operators, by connection.
    pub clients: BTreeMap<ConnectionId, Vec<u8>>,
    /// Bytes for peers, always whole frames.
    pub peers: BTreeMap<PeerId, Vec<u8>>,
    /// Connections to close after their bytes were sent.
    pub closing: Vec<ConnectionId>,
    /// Messages for other shards of the same node.
    pub siblings: Vec<(ShardId, SiblingMessage)>,
    /// Lines for the log of the process.
    pub notices: Vec<margay_engine::shard::Notice>,
}

/// What the shard sent and the world has not taken yet, and the state of its links.
#[derive(Debug, Default)]
struct OutboxState {
    outgoing: Outgoing,
    wanted: Rc<[PeerAddress]>,
    backlog_bytes: BTreeMap<PeerId, u64>,
}

/// Gathers what a shard sends, until the world takes it at the end of the turn.
#[derive(Clone, Debug, Default)]
pub struct VirtualOutbox(Rc<RefCell<OutboxState>>);

impl VirtualOutbox {
    /// Takes everything that was sent in this turn.
    #[must_use]
    pub fn take(&self) -> Outgoing {
        std::mem::take(&mut self.0.borrow_mut().outgoing)
    }

    /// The peers that the shard wants connections to.
    #[must_use]
    pub fn wanted(&self) -> Rc<[PeerAddress]> {
        Rc::clone(&self.0.borrow().wanted)
    }

    /// Sets how many bytes are on their way to a peer.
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
        let waiting = state
            .outgoing
            .peers
            .get(&peer)
            .map_or(0, |bytes| bytes.len() as u64);
        waiting + state.backlog_bytes.get(&peer).copied().unwrap_or(0)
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
