//! Implements the shard's `Outbox` trait with a send queue for each connection. A connection leads to a client or to a
//! *peer* (a shard of another node).
//!
//! The queues are flushed at the end of each *turn* (one iteration of the shard's event loop), so that many frames
//! share one send operation. Frames are copied into the queue. Large slices of log records are the exception: the queue
//! only holds a reference to them until they are sent.
//!
//! A connection's *backlog* is the number of its bytes that are queued or being sent.
//!
//! Invariants:
//! * A connection has at most one send in flight, so its bytes are sent in order.
//! * The total backlog of all clients is limited. Beyond the limit, the slowest reader is disconnected.
//! * The backlog of a peer is not limited here. It is reported to the shard, which limits it.
//!
//! For backpressure, the shard can ask `has_capacity` before it sends to a client. If there is no capacity, the shard
//! delays the data or tells the client to retry later.

use crate::runtime::kernel::operation::SendPart;
use crate::runtime::kernel::ring::SEND_PARTS_MAX;
use crate::runtime::limits::{
    COPIED_RECORDS_BYTES_MAX, SPARE_BUFFER_BYTES_MAX, TOTAL_SPARE_BYTES_MAX,
};
use crate::runtime::slots::{Key, Slots};
use margay_engine::shard::{ConnectionId, Outbox, PeerAddress, PeerId, SiblingMessage};
use margay_engine::storage::Slice;
use margay_types::ShardId;
use margay_wire::Checksums;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

/// The receiver of the bytes in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Recipient {
    /// A client, an operator's tool, or a connection that is not established yet. All of them count as clients for the
    /// backlog limits.
    #[default]
    Client,
    /// A peer. The shard limits its backlog.
    Peer,
    /// No receiver, because the connection is closed.
    Closed,
}

/// The outgoing bytes of one connection.
#[derive(Default)]
pub(crate) struct Queue {
    recipient: Recipient,
    parts: Vec<SendPart>,
    queued_bytes: u64,
    sending_bytes: u64,
    /// The time at which the backlog became non-empty or a send last completed, whichever is later.
    last_progress_ns: u64,
    /// An empty buffer from an earlier send, kept for reuse.
    spare: Vec<u8>,
    /// Whether the queue is listed in `DirtyQueues`.
    is_dirty: bool,
    /// Whether to close the connection once its bytes have been sent.
    wants_close: bool,
    /// The state for adding checksums to frames, or `None` while frames are sent without checksums.
    checksums: Option<Checksums>,
}

/// The action that a queue needs at the end of a turn.
#[derive(Debug)]
pub(crate) enum QueueAction {
    /// The queue is empty, or a send is still in flight.
    Nothing,
    /// Send these parts.
    Send(Vec<SendPart>),
    /// Close the connection. The close was requested, and all bytes have been sent.
    Close,
}

impl Queue {
    /// Copies `bytes` to the end of the queue. If that needs a new part, takes the queue's spare buffer, and subtracts
    /// its capacity from `total_spare_bytes`, the total for all queues.
    fn append(&mut self, bytes: &[u8], total_spare_bytes: &mut usize) {
        if !matches!(self.parts.last(), Some(SendPart::Bytes(_))) {
            *total_spare_bytes -= self.spare.capacity();
            self.parts
                .push(SendPart::Bytes(std::mem::take(&mut self.spare)));
        }
        if let Some(SendPart::Bytes(last)) = self.parts.last_mut() {
            last.extend_from_slice(bytes);
        }
        self.queued_bytes += bytes.len() as u64;
    }

    /// Appends log records. Copies a small slice, and queues a large one without copying it.
    fn append_records(&mut self, records: Slice, total_spare_bytes: &mut usize) {
        if records.len() <= COPIED_RECORDS_BYTES_MAX {
            self.append(&records, total_spare_bytes);
        } else {
            self.queued_bytes += records.len() as u64;
            self.parts.push(SendPart::Records(records));
        }
    }

    fn backlog_bytes(&self) -> u64 {
        self.queued_bytes + self.sending_bytes
    }

    /// Starts timing the backlog if it is empty. Called before bytes are appended.
    fn start_backlog_timer(&mut self, now_ns: u64) {
        if self.backlog_bytes() == 0 {
            self.last_progress_ns = now_ns;
        }
    }

    fn take_action(&mut self) -> QueueAction {
        self.is_dirty = false;
        if self.sending_bytes > 0 {
            QueueAction::Nothing
        } else if self.queued_bytes > 0 {
            QueueAction::Send(self.take_parts())
        } else if self.wants_close {
            QueueAction::Close
        } else {
            QueueAction::Nothing
        }
    }

    /// Takes the parts for the next send. If checksums are enabled, adds them to the frames. Parts that hold log
    /// records stay unchanged.
    fn take_parts(&mut self) -> Vec<SendPart> {
        let count = self.parts.len().min(SEND_PARTS_MAX);
        let remainder = self.parts.split_off(count);
        let mut parts = std::mem::replace(&mut self.parts, remainder);
        if let Some(checksums) = &mut self.checksums {
            for part in &mut parts {
                match part {
                    SendPart::Bytes(bytes) => checksums.add(bytes),
                    SendPart::Records(records) => checksums.pass(records.len()),
                }
            }
        }
        let bytes: usize = parts.iter().map(|part| part.bytes().len()).sum();
        self.sending_bytes = bytes as u64;
        self.queued_bytes -= bytes as u64;
        parts
    }
}

/// The factor by which the backlog limit of each client is divided while the total backlog exceeds half of
/// `clients_bytes_max`. This keeps slow readers from using up the capacity of the other clients.
const CROWDED_DIVISOR: u64 = 8;

/// The limits on the unsent bytes of clients.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BacklogLimits {
    /// The limit for one client. Beyond it, `has_capacity` returns `false`.
    pub(crate) client_bytes_max: u64,
    /// The limit for all clients. Beyond it, the slowest reader is disconnected.
    pub(crate) clients_bytes_max: u64,
}

#[cfg(test)]
impl BacklogLimits {
    /// The limits for tests in which nothing is sent.
    pub(crate) const NONE: Self = Self {
        client_bytes_max: 0,
        clients_bytes_max: 0,
    };
}

/// All pending output of a shard: the send queues of its connections, its messages to the other shards of this node,
/// and its latest list of peers to connect to.
pub(crate) struct SendQueues {
    queues: Slots<Queue>,
    dirty: DirtyQueues,
    /// The established connection of each peer.
    peers: BTreeMap<PeerId, Key>,
    /// A new list of peers to connect to, until `take_wanted_peers` fetches it.
    wanted_peers: Option<Vec<PeerAddress>>,
    /// The messages that wait to be put into the mailboxes of this node's other shards, in order.
    sibling_messages: BTreeMap<ShardId, VecDeque<SiblingMessage>>,
    /// The shards whose queue in `sibling_messages` is not empty. A turn thus does no work for the other shards.
    awaiting_siblings: Vec<ShardId>,
    /// The total backlog of all clients.
    total_client_bytes: u64,
    /// The total capacity of the queues' spare buffers.
    total_spare_bytes: usize,
    limits: BacklogLimits,
    /// The time that was last passed to `client_to_evict`. It serves as the current time for the backlog timers.
    now_ns: u64,
}

impl SendQueues {
    /// Creates a shared, empty set of queues.
    pub(crate) fn new(limits: BacklogLimits) -> Rc<RefCell<Self>> {
        Rc::new(RefCell::new(Self {
            queues: Slots::new(),
            dirty: DirtyQueues::default(),
            peers: BTreeMap::new(),
            wanted_peers: None,
            sibling_messages: BTreeMap::new(),
            awaiting_siblings: Vec::new(),
            total_client_bytes: 0,
            total_spare_bytes: 0,
            limits,
            now_ns: 0,
        }))
    }

    /// Creates the queue for a new connection, and returns its key.
    pub(crate) fn open(&mut self) -> Key {
        self.queues.insert(Queue::default())
    }

    /// Removes the queue of a connection. Call this only after the kernel has completed all operations on the
    /// connection.
    pub(crate) fn remove(&mut self, key: Key) {
        self.discard_queued(key);
        if let Some(queue) = self.queues.remove(key) {
            self.total_spare_bytes -= queue.spare.capacity();
        }
    }

    /// Discards the queued bytes of a closed connection. Bytes that are appended for it later are dropped too.
    pub(crate) fn discard_queued(&mut self, key: Key) {
        self.set_recipient(key, Recipient::Closed);
        if let Some(queue) = self.queues.find_mut(key) {
            queue.parts.clear();
            queue.queued_bytes = 0;
        }
    }

    fn set_recipient(&mut self, key: Key, recipient: Recipient) {
        if let Some(queue) = self.queues.find_mut(key) {
            if queue.recipient == Recipient::Client {
                self.total_client_bytes -= queue.backlog_bytes();
            }
            queue.recipient = recipient;
        }
    }

    /// Enables checksums for the frames that are appended to this connection from now on. The bytes that are already
    /// queued get none.
    pub(crate) fn begin_checksums(&mut self, key: Key) {
        if let Some(queue) = self.queues.find_mut(key) {
            let unsent = queue.parts.iter().map(|part| part.bytes().len());
            queue.checksums = Some(Checksums::behind(unsent.sum()));
        }
    }

    /// Routes the frames for `peer` to the connection `key` from now on.
    pub(crate) fn bind_peer(&mut self, peer: PeerId, key: Key) {
        self.set_recipient(key, Recipient::Peer);
        self.peers.insert(peer, key);
    }

    /// Removes the route to `peer`, so that further frames for it are dropped.
    pub(crate) fn unbind_peer(&mut self, peer: PeerId) {
        self.peers.remove(&peer);
    }

    /// Appends bytes to the queue of a connection of any kind, even before it is established. Does nothing if the
    /// connection is closed.
    pub(crate) fn append(&mut self, key: Key, bytes: &[u8]) {
        let Some(queue) = self.queues.find_mut(key) else {
            return;
        };
        match queue.recipient {
            Recipient::Client => self.total_client_bytes += bytes.len() as u64,
            Recipient::Peer => {}
            Recipient::Closed => return,
        }
        queue.start_backlog_timer(self.now_ns);
        queue.append(bytes, &mut self.total_spare_bytes);
        mark_dirty(&mut self.dirty, queue, key);
    }

    /// Requests that a connection be closed once its queued bytes have been sent.
    pub(crate) fn close_when_sent(&mut self, key: Key) {
        if let Some(queue) = self.queues.find_mut(key) {
            queue.wants_close = true;
            mark_dirty(&mut self.dirty, queue, key);
        }
    }

    /// Returns whether this connection has bytes that are queued or being sent.
    pub(crate) fn has_backlog(&self, key: Key) -> bool {
        let queue = self.queues.find(key);
        queue.is_some_and(|queue| queue.backlog_bytes() > 0)
    }

    /// Returns whether `bytes` more bytes fit into a client's backlog. An empty backlog accepts any size. The client's
    /// limit is lower while the total backlog of all clients is large.
    fn has_capacity(&self, key: Key, bytes: usize) -> bool {
        let queue = self.queues.find(key);
        let unsent = queue.map_or(0, Queue::backlog_bytes);
        let bytes_max = match self.total_client_bytes > self.limits.clients_bytes_max / 2 {
            true => self.limits.client_bytes_max / CROWDED_DIVISOR,
            false => self.limits.client_bytes_max,
        };
        unsent == 0 || unsent + bytes as u64 <= bytes_max
    }

    /// Returns the client to disconnect if the total backlog of all clients exceeds its limit. That is the client with
    /// the greatest product of backlog size and time without progress. Also records `now_ns` as the current time.
    pub(crate) fn client_to_evict(&mut self, now_ns: u64) -> Option<Key> {
        self.now_ns = now_ns;
        if self.total_client_bytes <= self.limits.clients_bytes_max {
            return None;
        }
        let clients = self.queues.iter();
        let clients = clients.filter(|(_, queue)| queue.recipient == Recipient::Client);
        let weight = |queue: &Queue| {
            let stalled_ns = now_ns.saturating_sub(queue.last_progress_ns) + 1;
            u128::from(queue.backlog_bytes()) * u128::from(stalled_ns)
        };
        let heaviest = clients.max_by_key(|(_, queue)| weight(queue));
        heaviest.map(|(key, _)| key)
    }

    /// Returns whether any connection has bytes that are queued or being sent.
    pub(crate) fn has_unsent_bytes(&self) -> bool {
        self.queues
            .iter()
            .any(|(_, queue)| queue.backlog_bytes() > 0)
    }

    /// Takes the next connection whose queue has changed, and returns it with the action that it needs.
    pub(crate) fn take_action(&mut self) -> Option<(Key, QueueAction)> {
        loop {
            let key = self.dirty.take()?;
            if let Some(queue) = self.queues.find_mut(key) {
                return Some((key, queue.take_action()));
            }
        }
    }

    /// Records that a send has completed, and keeps its buffer for reuse.
    pub(crate) fn on_sent(&mut self, key: Key, parts: Vec<SendPart>) {
        if let Some(queue) = self.queues.find_mut(key) {
            if queue.recipient == Recipient::Client {
                self.total_client_bytes -= queue.sending_bytes;
            }
            queue.sending_bytes = 0;
            queue.last_progress_ns = self.now_ns;
            mark_dirty(&mut self.dirty, queue, key);
        }
        for part in parts {
            if let SendPart::Bytes(bytes) = part {
                self.keep_spare_buffer(key, bytes);
            }
        }
    }

    /// Keeps a buffer for the next send of its connection, unless the buffer is too large.
    ///
    /// If the total capacity of the spare buffers would exceed its limit, first frees all of them. Most are likely to
    /// belong to idle connections, and a busy connection gets a new one after its next send.
    fn keep_spare_buffer(&mut self, key: Key, mut buffer: Vec<u8>) {
        if buffer.capacity() > SPARE_BUFFER_BYTES_MAX {
            return;
        }
        if self.total_spare_bytes + buffer.capacity() > TOTAL_SPARE_BYTES_MAX {
            for queue in self.queues.values_mut() {
                queue.spare = Vec::new();
            }
            self.total_spare_bytes = 0;
        }
        if let Some(queue) = self.queues.find_mut(key) {
            buffer.clear();
            self.total_spare_bytes += buffer.capacity();
            self.total_spare_bytes -= queue.spare.capacity();
            queue.spare = buffer;
        }
    }

    /// Passes the messages for this node's other shards (*siblings*) to `deliver`. If the target's mailbox is full,
    /// `deliver` returns the message. That message and the later ones for the same shard stay queued until the next
    /// call.
    pub(crate) fn deliver_to_siblings(
        &mut self,
        mut deliver: impl FnMut(ShardId, SiblingMessage) -> Result<(), SiblingMessage>,
    ) {
        self.awaiting_siblings.retain(|shard| {
            let unsent = self
                .sibling_messages
                .get_mut(shard)
                .expect("a message was queued for it");
            while let Some(message) = unsent.pop_front() {
                if let Err(message) = deliver(*shard, message) {
                    unsent.push_front(message);
                    return true;
                }
            }
            false
        });
    }

    /// Takes the list of peers to connect to, if the shard has set a new list since the last call.
    pub(crate) fn take_wanted_peers(&mut self) -> Option<Vec<PeerAddress>> {
        self.wanted_peers.take()
    }
}

/// The queues that have changed since they were last flushed. The queues of peers are flushed first, because a client's
/// command cannot commit until the nodes have exchanged their messages.
#[derive(Default)]
struct DirtyQueues {
    peers: VecDeque<Key>,
    others: VecDeque<Key>,
}

impl DirtyQueues {
    fn take(&mut self) -> Option<Key> {
        self.peers.pop_front().or_else(|| self.others.pop_front())
    }
}

fn mark_dirty(dirty: &mut DirtyQueues, queue: &mut Queue, key: Key) {
    if queue.is_dirty {
        return;
    }
    queue.is_dirty = true;
    match queue.recipient {
        Recipient::Peer => dirty.peers.push_back(key),
        Recipient::Client | Recipient::Closed => dirty.others.push_back(key),
    }
}

/// The handle through which a shard sends data to clients, to other nodes, and to the other shards of its node. The
/// data is queued, and sending begins no earlier than the end of the current iteration of the event loop.
#[derive(Clone)]
pub struct RingOutbox {
    outgoing: Rc<RefCell<SendQueues>>,
}

impl RingOutbox {
    /// Creates a handle that appends to the queues in `outgoing`.
    pub(crate) fn new(outgoing: Rc<RefCell<SendQueues>>) -> Self {
        Self { outgoing }
    }
}

impl Outbox for RingOutbox {
    fn send_client(&mut self, connection: ConnectionId, frame: &[u8]) {
        let key = Key::from_number(connection.number);
        let mut outgoing = self.outgoing.borrow_mut();
        let queue = outgoing.queues.find(key);
        if queue.is_some_and(|queue| !queue.wants_close) {
            outgoing.append(key, frame);
        }
    }

    fn has_capacity(&self, connection: ConnectionId, frame_bytes: usize) -> bool {
        let key = Key::from_number(connection.number);
        self.outgoing.borrow().has_capacity(key, frame_bytes)
    }

    fn send_peer(&mut self, peer: PeerId, bytes: &[u8]) {
        let mut outgoing = self.outgoing.borrow_mut();
        if let Some(key) = outgoing.peers.get(&peer).copied() {
            outgoing.append(key, bytes);
        }
    }

    fn send_peer_records(&mut self, peer: PeerId, records: Slice) {
        let mut outgoing = self.outgoing.borrow_mut();
        let SendQueues {
            queues,
            dirty,
            peers,
            total_spare_bytes,
            now_ns,
            ..
        } = &mut *outgoing;
        if let Some(key) = peers.get(&peer).copied()
            && let Some(queue) = queues.find_mut(key)
        {
            queue.start_backlog_timer(*now_ns);
            queue.append_records(records, total_spare_bytes);
            mark_dirty(dirty, queue, key);
        }
    }

    fn peer_backlog_bytes(&self, peer: PeerId) -> u64 {
        let outgoing = self.outgoing.borrow();
        let queue = outgoing
            .peers
            .get(&peer)
            .and_then(|key| outgoing.queues.find(*key));
        queue.map_or(0, Queue::backlog_bytes)
    }

    fn close(&mut self, connection: ConnectionId) {
        self.outgoing
            .borrow_mut()
            .close_when_sent(Key::from_number(connection.number));
    }

    fn set_peers(&mut self, peers: &[PeerAddress]) {
        self.outgoing.borrow_mut().wanted_peers = Some(peers.to_vec());
    }

    fn send_sibling(&mut self, shard: ShardId, message: SiblingMessage) {
        let outgoing = &mut *self.outgoing.borrow_mut();
        let unsent = outgoing.sibling_messages.entry(shard).or_default();
        if unsent.is_empty() {
            outgoing.awaiting_siblings.push(shard);
        }
        unsent.push_back(message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;

    fn next_action(outgoing: &Rc<RefCell<SendQueues>>) -> Option<QueueAction> {
        outgoing.borrow_mut().take_action().map(|(_, wish)| wish)
    }

    fn peer_two() -> PeerId {
        PeerId {
            node: margay_types::NodeId::new(2),
            shard: ShardId::FIRST,
        }
    }

    fn connection(key: Key) -> ConnectionId {
        ConnectionId {
            shard: ShardId::FIRST,
            number: key.number(),
        }
    }

    fn open_one_connection(limit: u64) -> (Rc<RefCell<SendQueues>>, RingOutbox, Key) {
        let outgoing = SendQueues::new(BacklogLimits {
            client_bytes_max: limit,
            clients_bytes_max: 4 * limit,
        });
        let key = outgoing.borrow_mut().open();
        (Rc::clone(&outgoing), RingOutbox::new(outgoing), key)
    }

    #[test]
    fn frames_are_batched_and_only_one_send_is_in_flight() {
        let (outgoing, mut outbox, key) = open_one_connection(100);
        let connection = connection(key);
        outbox.send_client(connection, b"one ");
        outbox.send_client(connection, b"two");
        let Some(QueueAction::Send(parts)) = next_action(&outgoing) else {
            panic!("nothing to send");
        };
        assert_eq!(parts[0].bytes(), b"one two");
        outbox.send_client(connection, b"three");
        assert_matches!(
            next_action(&outgoing),
            Some(QueueAction::Nothing),
            "a send is under way"
        );
        outgoing.borrow_mut().on_sent(key, parts);
        assert_matches!(next_action(&outgoing), Some(QueueAction::Send(_)));
        assert!(next_action(&outgoing).is_none());
    }

    #[test]
    fn a_client_has_capacity_up_to_its_limit_or_with_no_backlog() {
        let (outgoing, mut outbox, key) = open_one_connection(8);
        assert!(outbox.has_capacity(connection(key), 100));
        outbox.send_client(connection(key), b"12345");
        assert!(outbox.has_capacity(connection(key), 3));
        assert!(!outbox.has_capacity(connection(key), 4));
        let Some(QueueAction::Send(parts)) = next_action(&outgoing) else {
            panic!("nothing to send");
        };
        assert!(
            !outbox.has_capacity(connection(key), 4),
            "it has not left yet"
        );
        outgoing.borrow_mut().on_sent(key, parts);
        assert!(outbox.has_capacity(connection(key), 100));
    }

    /// Four clients do not read, so their total backlog exceeds the shared limit.
    #[test]
    fn the_slowest_reader_is_evicted_beyond_the_total_limit() {
        let (outgoing, mut outbox, first) = open_one_connection(100);
        let mut keys = vec![first];
        keys.extend((1..4).map(|_| outgoing.borrow_mut().open()));
        let peer = outgoing.borrow_mut().open();
        outgoing.borrow_mut().bind_peer(peer_two(), peer);
        outbox.send_peer(peer_two(), &[0; 1_000]);
        let victim = |now_ns| outgoing.borrow_mut().client_to_evict(now_ns);
        for (key, bytes) in keys.iter().zip([90, 60, 100, 150]) {
            outbox.send_client(connection(*key), &vec![0; bytes]);
            assert_eq!(victim(10), None);
        }
        assert!(
            !outbox.has_capacity(connection(keys[1]), 1),
            "there is a crowd"
        );
        outbox.send_client(connection(keys[1]), b"one more");
        assert_eq!(
            victim(11),
            Some(keys[0]),
            "it has waited since the beginning"
        );
        outgoing.borrow_mut().discard_queued(keys[0]);
        assert_eq!(victim(11), None);
        outbox.send_client(connection(keys[0]), &[0; 1_000]);
        assert_eq!(victim(12), None, "nothing waits for whoever is gone");
        outbox.send_client(connection(keys[1]), &[0; 100]);
        assert!(victim(1_000).is_some_and(|key| key != keys[0] && key != peer));
    }

    /// Each client receives one large answer, and is idle afterwards.
    #[test]
    fn spare_buffers_of_idle_connections_are_freed() {
        let (outgoing, mut outbox, _) = open_one_connection(u64::from(u32::MAX));
        let answer = vec![0; SPARE_BUFFER_BYTES_MAX];
        for _ in 0..2 * TOTAL_SPARE_BYTES_MAX / answer.len() {
            let key = outgoing.borrow_mut().open();
            outbox.send_client(connection(key), &answer);
            let parts = loop {
                if let Some(QueueAction::Send(parts)) = next_action(&outgoing) {
                    break parts;
                }
            };
            outgoing.borrow_mut().on_sent(key, parts);
            let outgoing = outgoing.borrow();
            let spares = outgoing.queues.iter().map(|(_, it)| it.spare.capacity());
            assert_eq!(spares.sum::<usize>(), outgoing.total_spare_bytes);
            assert!(outgoing.total_spare_bytes <= TOTAL_SPARE_BYTES_MAX);
        }
    }

    /// The order matters, because the kernel starts sends in the order in which they are submitted.
    #[test]
    fn peers_are_flushed_before_clients() {
        let (outgoing, mut outbox, client) = open_one_connection(100);
        let follower = outgoing.borrow_mut().open();
        outgoing.borrow_mut().bind_peer(peer_two(), follower);
        outbox.send_peer(peer_two(), b"an append");
        outbox.send_client(connection(client), b"an answer");
        let (first, _) = outgoing.borrow_mut().take_action().unwrap();
        assert_eq!(first, follower);
    }

    #[test]
    fn a_connection_closes_after_its_last_bytes_have_left() {
        let (outgoing, mut outbox, key) = open_one_connection(100);
        outbox.send_client(connection(key), b"bye");
        outbox.close(connection(key));
        outbox.send_client(connection(key), b"never heard");
        let Some(QueueAction::Send(parts)) = next_action(&outgoing) else {
            panic!("nothing to send");
        };
        assert_eq!(parts[0].bytes(), b"bye");
        outgoing.borrow_mut().on_sent(key, parts);
        assert_matches!(next_action(&outgoing), Some(QueueAction::Close));
    }

    #[test]
    fn bytes_without_a_connection_are_dropped_and_peer_backlog_is_reported() {
        let (outgoing, mut outbox, key) = open_one_connection(100);
        let peer = peer_two();
        outbox.send_peer(peer, b"lost");
        assert_eq!(outbox.peer_backlog_bytes(peer), 0);
        outgoing.borrow_mut().bind_peer(peer, key);
        outbox.send_peer(peer, b"kept");
        assert_eq!(outbox.peer_backlog_bytes(peer), 4);
        outbox.send_client(connection(Key::from_number(u64::MAX)), b"lost");
    }
}
