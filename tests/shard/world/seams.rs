//! What a shard has around it in these tests: a clock that is set, and an outbox that the world empties.

use margay_engine::shard::{Clock, ConnectionId, Outbox, PeerAddress, PeerId, SiblingMessage};
use margay_engine::storage::Slice;
use margay_types::ShardId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The time, and the date if the test has set one.
#[derive(Clone, Default)]
pub(crate) struct TestClock(pub(super) Rc<Cell<u64>>, pub(super) Rc<Cell<Option<u64>>>);

impl Clock for TestClock {
    fn now_ns(&self) -> u64 {
        self.0.get() + crate::machine::spent_ns()
    }

    fn date_ms(&self) -> Option<u64> {
        self.1.get()
    }

    fn waited_ns(&self) -> u64 {
        crate::machine::wait_for_processor()
    }

    fn thread_time(&self) -> Option<margay_engine::shard::ThreadTime> {
        Some(crate::machine::thread_time())
    }
}

#[derive(Default)]
pub(super) struct Put {
    pub(super) clients: BTreeMap<ConnectionId, Vec<u8>>,
    pub(super) peers: BTreeMap<PeerId, Vec<u8>>,
    pub(super) wanted: Vec<PeerAddress>,
    /// All connections to clients are almost full, so large answers find no room.
    pub(super) is_crowded: bool,
    /// How many bytes wait for each client. Used only if `line_bytes` is set.
    pub(super) backlogs: BTreeMap<ConnectionId, usize>,
    /// How many bytes are sent to each client per tick. `None` means no limit.
    pub(super) line_bytes: Option<usize>,
}

/// Keeps the output of a shard until the world takes it.
#[derive(Clone, Default)]
pub(crate) struct TestOutbox(pub(super) Rc<RefCell<Put>>);

impl TestOutbox {
    /// The lines to the clients carry their bytes of one tick.
    pub(super) fn drain_lines(&self) {
        let mut put = self.0.borrow_mut();
        let line_bytes = put.line_bytes.unwrap_or(usize::MAX);
        for waiting in put.backlogs.values_mut() {
            *waiting = waiting.saturating_sub(line_bytes);
        }
    }
}

impl Outbox for TestOutbox {
    fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        let mut put = self.0.borrow_mut();
        *put.backlogs.entry(connection).or_default() += frame.len();
        put.clients.entry(connection).or_default().extend(frame);
    }

    /// The same rule as in `runtime::outbox`.
    fn has_capacity(&self, connection: ConnectionId, bytes: usize) -> bool {
        let put = self.0.borrow();
        let waiting = put.backlogs.get(&connection).copied().unwrap_or_default();
        let is_full = put.line_bytes.is_some() && waiting > 0 && waiting + bytes > 8 << 20;
        !put.is_crowded && !is_full
    }

    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]) {
        self.0
            .borrow_mut()
            .peers
            .entry(peer)
            .or_default()
            .extend(bytes);
    }

    fn send_peer_records(&mut self, peer: PeerId, records: Slice) {
        self.send_peer(peer, &records);
    }

    fn peer_backlog_bytes(&self, _: PeerId) -> u64 {
        0
    }

    fn close(&mut self, _: ConnectionId) {}

    fn set_peers(&mut self, peers: &[PeerAddress]) {
        self.0.borrow_mut().wanted = peers.to_vec();
    }

    fn send_sibling(&mut self, shard: ShardId, _: SiblingMessage) {
        unreachable!("a node of one shard has no shard {shard}")
    }
}
