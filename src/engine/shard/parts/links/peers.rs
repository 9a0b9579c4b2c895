//! Tracks a shard's connections to its *peers* (the shards of other nodes), and sends messages to them.
//!
//! Many Raft groups share each connection. To avoid a frame for each small Raft message, the messages for one peer are
//! collected during a *turn* (one iteration of the shard's event loop). They are sent at the end of the turn, in one
//! frame if they fit. An *append* (AppendEntries with log records) is a frame of its own. Records that are still in
//! memory are sent directly from the log's batch buffers. Messages for a peer that is not connected are dropped,
//! because Raft repeats every message that matters.
//!
//! Idle groups become *quiescent*, and send no Raft heartbeats. They rely on the *shard heartbeat* instead, which a
//! shard sends to each peer for all groups together.

use crate::limits::{PEER_APPEND_BACKLOG_BYTES_MAX, PEER_BACKLOG_BYTES_MAX};
use crate::shard::parts::links::address::{PeerAddress, PeerId};
use crate::shard::parts::links::outbox::Outbox;
use crate::storage::{CachedEntries, LoadedEntries};
use margay_raft::{AppendEntries, Message};
use margay_types::{GroupId, NodeId, Rules, ShardId};
use margay_wire::admin::MapNode;
use margay_wire::peer::{
    AppendHead, ChainMessage, Envelope, Invitation, KeptBody, MessagesWriter, Missing,
    QuiescenceMessage, RepairRequest, StreamMessage, write_chains, write_invitation, write_kept,
    write_missing, write_quiescence, write_repair_requests, write_room, write_stream,
};
use std::collections::BTreeMap;

/// An open connection to a peer.
#[derive(Debug)]
struct Link {
    /// The encoded Raft messages that wait for the end of the turn.
    pending_bytes: Vec<u8>,
    writer: MessagesWriter,
    /// Whether the peer has the disk space and memory to accept commands, according to its last report. `None` before
    /// the first report.
    has_space: Option<bool>,
    /// The tick in which the connection was opened.
    up_tick: u64,
    /// The tick in which the peer's last shard heartbeat arrived.
    heartbeat_tick: Option<u64>,
    /// Whether quiescent groups rely on the peer's shard heartbeats.
    is_relied_on: bool,
}

/// The destination of an append: the peer, and the replica there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    /// The shard that has the receiving replica.
    peer: PeerId,
    /// The group, the sending replica and the receiving replica.
    envelope: Envelope,
}

/// All peers of a shard.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    addresses: Vec<PeerAddress>,
    /// The number of shards of each node. There are few nodes, so a linear search is enough.
    shards: Vec<(NodeId, u16)>,
    /// The newest cluster version (`Rules`) that each node supports, as it last reported.
    newest_rules: Vec<(NodeId, Rules)>,
    /// The open connections, sorted by peer.
    links: Vec<(PeerId, Link)>,
    /// The number of connected peers that accept no commands, according to their last report.
    full_count: usize,
    /// The tick at which a connection to each node was last lost.
    lost_ticks: BTreeMap<NodeId, u64>,
    /// Whether an append with a damaged record has arrived since the last call of `take_damaged_append`.
    has_damaged_append: bool,
    scratch: Vec<u8>,
}

impl Peers {
    /// Sets the other nodes of the cluster. `own` is the number of this shard, and `own_count` the number of shards on
    /// this node. Connections are kept only to shards that can have groups in common with this one.
    pub(crate) fn set_nodes(
        &mut self,
        nodes: &[MapNode],
        own: ShardId,
        own_count: u16,
        outbox: &mut impl Outbox,
    ) {
        self.shards = nodes.iter().map(|node| (node.node, node.shards)).collect();
        let addresses = nodes.iter().flat_map(|node| {
            overlapping_shards(own, own_count, node.shards).map(|shard| PeerAddress {
                peer: PeerId {
                    node: node.node,
                    shard,
                },
                incarnation: node.incarnation,
                address: node.address.clone(),
            })
        });
        let addresses: Vec<PeerAddress> = addresses.collect();
        if self.addresses != addresses {
            outbox.set_peers(&addresses);
            self.addresses = addresses;
        }
    }

    /// Returns the shard of `node` to which `group` belongs.
    pub(crate) fn peer_of(&self, node: NodeId, group: GroupId) -> PeerId {
        PeerId {
            node,
            shard: group.shard(self.shard_count(node)),
        }
    }

    /// Returns the number of shards of `node`, or 1 if the node is unknown.
    pub(crate) fn shard_count(&self, node: NodeId) -> u16 {
        let known = self.shards.iter().find(|(known, _)| *known == node);
        known.map_or(1, |(_, count)| *count)
    }

    /// Records the newest rules (cluster version) that a node supports.
    pub(crate) fn on_newest_rules(&mut self, node: NodeId, newest: Rules) {
        self.newest_rules.retain(|(known, _)| *known != node);
        self.newest_rules.push((node, newest));
    }

    /// Returns the newest rules (cluster version) that a node supports, or `None` if the node is not connected.
    pub(crate) fn newest_rules_of(&self, node: NodeId) -> Option<Rules> {
        let is_up = self.links.iter().any(|(peer, _)| peer.node == node);
        let found = self.newest_rules.iter().find(|(known, _)| *known == node);
        // A node that has reported no version is assumed to support the same versions as this binary.
        is_up.then(|| found.map_or(Rules::NEWEST, |(_, newest)| *newest))
    }

    /// Called when a connection to the peer has opened. Discards the state of any earlier connection, because the peer
    /// may have restarted.
    pub(crate) fn on_up(&mut self, peer: PeerId, tick: u64) {
        let link = Link {
            pending_bytes: Vec::new(),
            writer: MessagesWriter::new(),
            has_space: None,
            up_tick: tick,
            heartbeat_tick: None,
            is_relied_on: false,
        };
        self.on_down(peer);
        let at = self.links.partition_point(|(known, _)| *known < peer);
        self.links.insert(at, (peer, link));
    }

    /// Called when the connection to the peer has closed. Drops the messages that were collected for it.
    pub(crate) fn on_down(&mut self, peer: PeerId) {
        self.links.retain(|(known, _)| *known != peer);
        self.update_full_count();
    }

    /// Records that a connection to the node was lost at `tick`.
    pub(crate) fn note_lost(&mut self, node: NodeId, tick: u64) {
        self.lost_ticks.insert(node, tick);
    }

    /// Returns whether the node is connected now, or lost a connection at or after `tick`.
    pub(crate) fn was_connected_since(&self, node: NodeId, tick: u64) -> bool {
        self.node_heard_tick(node).is_some()
            || self.lost_ticks.get(&node).is_some_and(|it| *it >= tick)
    }

    /// Records that a received append contained a damaged record.
    pub(crate) fn on_damaged_append(&mut self) {
        self.has_damaged_append = true;
    }

    /// Returns whether an append with a damaged record has arrived since the last call.
    pub(crate) fn take_damaged_append(&mut self) -> bool {
        std::mem::take(&mut self.has_damaged_append)
    }

    /// Returns the addresses of the peers that this shard should be connected to.
    pub(crate) fn addresses(&self) -> &[PeerAddress] {
        &self.addresses
    }

    /// Returns the peers that are connected.
    pub(crate) fn connected(&self) -> Vec<PeerId> {
        self.links.iter().map(|(peer, _)| *peer).collect()
    }

    /// Records a peer's report of whether it has the disk space and memory to accept commands.
    pub(crate) fn on_space_report(&mut self, peer: PeerId, has_space: bool) {
        if let Some(link) = self.link_mut(peer) {
            link.has_space = Some(has_space);
        }
        self.update_full_count();
    }

    fn update_full_count(&mut self) {
        let links = self.links.iter();
        self.full_count = links
            .filter(|(_, link)| link.has_space == Some(false))
            .count();
    }

    /// Returns whether any connected peer has reported that it accepts commands.
    pub(crate) fn has_any_space(&self) -> bool {
        let mut links = self.links.iter();
        links.any(|(_, link)| link.has_space == Some(true))
    }

    /// Returns whether any connected peer has reported that it is too full to accept commands.
    pub(crate) fn is_any_full(&self) -> bool {
        self.full_count > 0
    }

    /// Returns whether the shard of `node` to which `group` belongs has the space to accept commands. Returns `None` if
    /// that shard is not connected, or has not reported yet.
    pub(crate) fn has_space(&self, node: NodeId, group: GroupId) -> Option<bool> {
        self.link(self.peer_of(node, group))?.has_space
    }

    /// Returns whether there is a connection to the shard of `node` to which `group` belongs.
    pub(crate) fn is_up(&self, node: NodeId, group: GroupId) -> bool {
        self.link(self.peer_of(node, group)).is_some()
    }

    fn link(&self, peer: PeerId) -> Option<&Link> {
        let mut links = self.links.iter();
        links
            .find(|(known, _)| *known == peer)
            .map(|(_, link)| link)
    }

    fn link_mut(&mut self, peer: PeerId) -> Option<&mut Link> {
        let mut links = self.links.iter_mut();
        links
            .find(|(known, _)| *known == peer)
            .map(|(_, link)| link)
    }

    /// Sends a shard heartbeat to every connected peer. On the wire, it is an empty list of quiescence messages
    /// (`write_quiescence`). Also repeats the space report (`write_room`), because an earlier one may have been lost.
    pub(crate) fn send_shard_heartbeats(&mut self, has_space: bool, outbox: &mut impl Outbox) {
        self.scratch.clear();
        write_room(&mut self.scratch, has_space);
        write_quiescence(&mut self.scratch, &[]);
        for (peer, _) in &self.links {
            outbox.send_peer(*peer, &self.scratch);
        }
    }

    /// Records that a shard heartbeat arrived from the peer.
    pub(crate) fn on_shard_heartbeat(&mut self, peer: PeerId, tick: u64) {
        if let Some(link) = self.link_mut(peer) {
            link.heartbeat_tick = Some(tick);
        }
    }

    /// Returns the tick of the last shard heartbeat from the shard of `node` to which `group` belongs.
    pub(crate) fn last_shard_heartbeat(&self, node: NodeId, group: GroupId) -> Option<u64> {
        self.link(self.peer_of(node, group))?.heartbeat_tick
    }

    /// Returns the tick of the peer's last shard heartbeat, or else the tick in which its connection opened. Returns
    /// `None` if the peer is not connected.
    pub(crate) fn link_heard_tick(&self, peer: PeerId) -> Option<u64> {
        self.link(peer)
            .map(|link| link.heartbeat_tick.unwrap_or(link.up_tick))
    }

    /// Returns the latest `link_heard_tick` of all shards of a node, or `None` if the node is not connected.
    pub(crate) fn node_heard_tick(&self, node: NodeId) -> Option<u64> {
        let links = self.links.iter().filter(|(peer, _)| peer.node == node);
        let ticks = links.map(|(_, link)| link.heartbeat_tick.unwrap_or(link.up_tick));
        ticks.max()
    }

    /// Called when `group` is about to become quiescent. Returns whether each of `nodes` has sent a shard heartbeat at
    /// or after `tick`. If so, also sets `is_relied_on` for their connections, so that `take_silent` reports them if
    /// their heartbeats stop.
    pub(crate) fn try_rely_on(&mut self, nodes: &[NodeId], group: GroupId, tick: u64) -> bool {
        let is_heard = |node: &NodeId| {
            let heartbeat = self.last_shard_heartbeat(*node, group);
            heartbeat.is_some_and(|heartbeat| heartbeat >= tick)
        };
        let are_heard = nodes.iter().all(is_heard);
        for node in nodes.iter().filter(|_| are_heard) {
            if let Some(link) = self.link_mut(self.peer_of(*node, group)) {
                link.is_relied_on = true;
            }
        }
        are_heard
    }

    /// Returns the peers that quiescent groups rely on, but that have sent no shard heartbeat at or after `tick`. They
    /// are no longer marked as relied on, so each is returned only once.
    pub(crate) fn take_silent(&mut self, tick: u64) -> Vec<PeerId> {
        let silent = self.links.iter_mut().filter_map(|(peer, link)| {
            let is_silent =
                link.is_relied_on && link.heartbeat_tick.is_none_or(|heartbeat| heartbeat < tick);
            link.is_relied_on &= !is_silent;
            is_silent.then_some(*peer)
        });
        silent.collect()
    }

    /// Sends a message about the quiescence of a group to a member on `node`.
    pub(crate) fn send_quiescence(
        &mut self,
        node: NodeId,
        message: QuiescenceMessage,
        outbox: &mut impl Outbox,
    ) {
        let peer = self.peer_of(node, message.envelope.group);
        if self.link(peer).is_some() {
            self.scratch.clear();
            write_quiescence(&mut self.scratch, &[message]);
            outbox.send_peer(peer, &self.scratch);
        }
    }

    /// Reports whether this shard has the space to accept commands. The report goes to the peer `to`, or to all
    /// connected peers if `to` is `None`.
    pub(crate) fn send_space_report(
        &mut self,
        to: Option<PeerId>,
        has_space: bool,
        outbox: &mut impl Outbox,
    ) {
        self.scratch.clear();
        write_room(&mut self.scratch, has_space);
        let links = self.links.iter().map(|(peer, _)| *peer);
        for peer in links.filter(|peer| to.is_none_or(|to| to == *peer)) {
            outbox.send_peer(peer, &self.scratch);
        }
    }

    /// Queues a Raft message, which `flush` sends at the end of the turn.
    pub(crate) fn send(&mut self, node: NodeId, envelope: Envelope, message: &Message) {
        let peer = self.peer_of(node, envelope.group);
        if let Some(link) = self.link_mut(peer) {
            link.writer.push(&mut link.pending_bytes, envelope, message);
        }
    }

    /// Sends a message about a group's *effect chain* to the member on `node`. The effect chain is a running hash with
    /// which replicas compare the results of applying entries. Returns whether the member is connected.
    pub(crate) fn send_chain(
        &mut self,
        node: NodeId,
        message: ChainMessage,
        outbox: &mut impl Outbox,
    ) -> bool {
        let peer = self.peer_of(node, message.envelope.group);
        let is_connected = self.link(peer).is_some();
        if is_connected {
            self.scratch.clear();
            write_chains(&mut self.scratch, &[message]);
            outbox.send_peer(peer, &self.scratch);
        }
        is_connected
    }

    /// Asks a node to create a replica. Does nothing if the node is not connected; the leader asks again later.
    pub(crate) fn invite(
        &mut self,
        node: NodeId,
        invitation: &Invitation<'_>,
        outbox: &mut impl Outbox,
    ) {
        let peer = self.peer_of(node, invitation.envelope.group);
        self.scratch.clear();
        let written = write_invitation(&mut self.scratch, invitation);
        if self.link(peer).is_some() && written.is_ok() {
            outbox.send_peer(peer, &self.scratch);
        }
    }

    /// Sends an encoded frame, unless the peer is not connected or its send queue is full. The caller must be able to
    /// repeat a dropped frame.
    pub(crate) fn send_frame(&self, peer: PeerId, frame: &[u8], outbox: &mut impl Outbox) {
        if self.link(peer).is_some() && outbox.peer_backlog_bytes(peer) < PEER_BACKLOG_BYTES_MAX {
            outbox.send_peer(peer, frame);
        }
    }

    /// Asks every connected peer to replace the given damaged replicas of this shard. Only the leaders of their groups
    /// act on the request.
    pub(crate) fn request_replacements(
        &mut self,
        requests: &[RepairRequest],
        outbox: &mut impl Outbox,
    ) {
        self.scratch.clear();
        write_repair_requests(&mut self.scratch, requests);
        for (peer, _) in &self.links {
            outbox.send_peer(*peer, &self.scratch);
        }
    }

    /// Sends a message about log entries that a damaged replica lacks. It is either the request for them, or the answer
    /// with the entries in `records`.
    pub(crate) fn send_missing_entries(
        &mut self,
        peer: PeerId,
        missing: &Missing,
        records: &[u8],
        outbox: &mut impl Outbox,
    ) {
        if self.link(peer).is_some() {
            self.scratch.clear();
            write_missing(&mut self.scratch, missing, records);
            outbox.send_peer(peer, &self.scratch);
        }
    }

    /// Sends a message about *kept entries*, or about rebuilding a state machine. Kept entries are log entries that a
    /// state machine keeps as part of its state.
    pub(crate) fn send_kept(
        &mut self,
        (peer, envelope): (PeerId, Envelope),
        message: &KeptBody<'_>,
        outbox: &mut impl Outbox,
    ) {
        if self.link(peer).is_some() {
            self.scratch.clear();
            write_kept(&mut self.scratch, envelope, message);
            outbox.send_peer(peer, &self.scratch);
        }
    }

    /// Sends a member a message about the transfer of a checkpoint (Raft's InstallSnapshot).
    pub(crate) fn send_checkpoint(
        &mut self,
        node: NodeId,
        message: &StreamMessage<'_>,
        outbox: &mut impl Outbox,
    ) {
        let peer = self.peer_of(node, message.envelope.group);
        if self.link(peer).is_some() {
            self.scratch.clear();
            write_stream(&mut self.scratch, message);
            outbox.send_peer(peer, &self.scratch);
        }
    }

    /// Returns the route for an append to `node`. Returns `None` if the peer is not connected, or if its send queue has
    /// reached `PEER_APPEND_BACKLOG_BYTES_MAX`. The entries must then wait.
    pub(crate) fn route(
        &self,
        node: NodeId,
        envelope: Envelope,
        outbox: &impl Outbox,
    ) -> Option<Route> {
        let peer = self.peer_of(node, envelope.group);
        let is_open = self.link(peer).is_some()
            && outbox.peer_backlog_bytes(peer) < PEER_APPEND_BACKLOG_BYTES_MAX as u64;
        is_open.then_some(Route { peer, envelope })
    }

    /// Sends an append with entries that are cached in memory. Their records are passed on by reference.
    pub(crate) fn append(
        &mut self,
        route: Route,
        append: AppendEntries,
        entries: &CachedEntries,
        outbox: &mut impl Outbox,
    ) {
        let last = entries.last;
        self.append_head(
            route,
            &AppendEntries { last, ..append },
            entries.bytes,
            outbox,
        );
        for piece in entries.pieces() {
            outbox.send_peer_records(route.peer, piece.clone());
        }
    }

    /// Sends an append with entries that were read from disk.
    pub(crate) fn append_loaded(
        &mut self,
        route: Route,
        append: AppendEntries,
        loaded: &LoadedEntries,
        outbox: &mut impl Outbox,
    ) {
        let last = loaded.last;
        self.append_head(
            route,
            &AppendEntries { last, ..append },
            loaded.bytes.len(),
            outbox,
        );
        outbox.send_peer(route.peer, &loaded.bytes);
    }

    /// Sends the head of an append. The caller must send `records_bytes` bytes of records next.
    pub(crate) fn append_head(
        &mut self,
        route: Route,
        append: &AppendEntries,
        records_bytes: usize,
        outbox: &mut impl Outbox,
    ) {
        self.scratch.clear();
        AppendHead::new(route.envelope, append).write(&mut self.scratch, records_bytes);
        outbox.send_peer(route.peer, &self.scratch);
    }

    /// Passes the collected messages to the outbox. Called at the end of a turn, and also when a peer has connected.
    /// Drops the messages for a peer whose send queue is full.
    pub(crate) fn flush(&mut self, outbox: &mut impl Outbox) {
        for (peer, link) in &mut self.links {
            if link.writer.is_open() {
                link.writer.close(&mut link.pending_bytes);
            }
            let has_capacity = outbox.peer_backlog_bytes(*peer) < PEER_BACKLOG_BYTES_MAX;
            if !link.pending_bytes.is_empty() && has_capacity {
                outbox.send_peer(*peer, &link.pending_bytes);
            }
            link.pending_bytes.clear();
        }
    }
}

/// Returns the shards of another node that can have a group in common with this node's shard `own`. The other node has
/// `count` shards, and this node has `own_count`.
///
/// On each node, a group belongs to the shard whose number is the group's id modulo the number of shards. So two shards
/// can have a group in common if their numbers are equal modulo the greatest common divisor of the two counts.
fn overlapping_shards(own: ShardId, own_count: u16, count: u16) -> impl Iterator<Item = ShardId> {
    let (mut divisor, mut remainder) = (own_count.max(1), count.max(1));
    while remainder > 0 {
        (divisor, remainder) = (remainder, divisor % remainder);
    }
    (own.number() % divisor..count.max(1))
        .step_by(usize::from(divisor))
        .map(ShardId::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::parts::links::address::ConnectionId;
    use crate::shard::parts::links::message::SiblingMessage;
    use crate::storage::Slice;
    use margay_raft::message::ReadIndex;
    use margay_types::{ReplicaNumber, Term};

    const NODE: NodeId = NodeId::new(2);
    const GROUP: GroupId = GroupId::new(3);
    const PEER: PeerId = PeerId {
        node: NODE,
        shard: ShardId::FIRST,
    };

    /// An outbox whose peer reads nothing, so that the backlog only grows.
    #[derive(Default)]
    struct StuckOutbox {
        backlog_bytes: u64,
    }

    impl Outbox for StuckOutbox {
        fn send_client(&mut self, _: ConnectionId, _: &[u8]) {}
        fn send_peer(&mut self, _: PeerId, bytes: &[u8]) {
            self.backlog_bytes += bytes.len() as u64;
        }
        fn send_peer_records(&mut self, _: PeerId, records: Slice) {
            self.backlog_bytes += records.len() as u64;
        }
        fn peer_backlog_bytes(&self, _: PeerId) -> u64 {
            self.backlog_bytes
        }
        fn close(&mut self, _: ConnectionId) {}
        fn set_peers(&mut self, _: &[PeerAddress]) {}
        fn send_sibling(&mut self, _: ShardId, _: SiblingMessage) {}
    }

    /// Appends stop at their backlog limit. Small messages continue up to twice that size, and are then dropped.
    #[test]
    fn the_backlog_of_a_stuck_peer_is_bounded() {
        let envelope = Envelope {
            group: GROUP,
            from: ReplicaNumber::new(1),
            to: ReplicaNumber::new(2),
        };
        let mut peers = Peers::default();
        let mut outbox = StuckOutbox::default();
        peers.on_up(PEER, 0);
        assert!(peers.route(NODE, envelope, &outbox).is_some());
        outbox.backlog_bytes = PEER_APPEND_BACKLOG_BYTES_MAX as u64;
        assert!(peers.route(NODE, envelope, &outbox).is_none());
        let question = Message::ReadIndex(ReadIndex {
            term: Term::new(1),
            request: 1,
        });
        let mut before = 0;
        while outbox.backlog_bytes > before {
            before = outbox.backlog_bytes;
            (0..1_000).for_each(|_| peers.send(NODE, envelope, &question));
            peers.flush(&mut outbox);
        }
        assert!((PEER_BACKLOG_BYTES_MAX..2 * PEER_BACKLOG_BYTES_MAX).contains(&before));
        outbox.backlog_bytes = 0;
        peers.flush(&mut outbox);
        assert_eq!(outbox.backlog_bytes, 0, "what was lost does not gather");
        peers.send(NODE, envelope, &question);
        peers.flush(&mut outbox);
        assert!(outbox.backlog_bytes > 0);
    }

    /// For any two shard counts, the two shards of each group keep a connection, seen from both sides.
    #[test]
    fn shards_that_share_a_group_are_connected_and_no_others() {
        for (here, there) in [(1, 1), (2, 2), (1, 3), (4, 6), (6, 4), (3, 5)] {
            for group in (0..60).map(GroupId::new) {
                let (own, other) = (group.shard(here), group.shard(there));
                assert!(overlapping_shards(own, here, there).any(|shard| shard == other));
                assert!(overlapping_shards(other, there, here).any(|shard| shard == own));
            }
            let pairs: usize = (0..here)
                .map(|own| overlapping_shards(ShardId::new(own), here, there).count())
                .sum();
            let needed = (0..u32::from(here) * u32::from(there)).map(|group| {
                (
                    GroupId::new(group).shard(here),
                    GroupId::new(group).shard(there),
                )
            });
            let needed: std::collections::BTreeSet<_> = needed.collect();
            assert_eq!(pairs, needed.len(), "{here} and {there} shards");
        }
    }
}
