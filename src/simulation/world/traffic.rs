//! Moves packets between the simulated network and its endpoints, and opens the connections between nodes.
//!
//! Each endpoint has a *slot* in the network. The nodes come first, then the clients, then the operator. The remaining
//! slots are for *terminals*, from which test scripts send requests.
//!
//! A node runs one or more *shards*, each with its own connections. A *peer* of a shard is a shard of another node.

use crate::faults::trials::Trial;
use crate::network::{Arrival, CloseMode, ConnectionNumber, NetworkSlot, Packet};
use crate::node::environment::Outgoing;
use crate::node::input::Input;
use margay_wire::Checksums;

use crate::world::world::World;
use margay_engine::shard::PeerAddress;
use margay_types::ShardId;

/// How long a shard waits before it dials a peer again.
const REDIAL_NS: u64 = 100_000_000;
/// Replaces `REDIAL_NS` for the node with the greater id, which dials only as a fallback. See `dial_peers`.
const SLOW_REDIAL_NS: u64 = 1_030_000_000;
/// How long a dialed peer may take to answer the handshake before the attempt is abandoned.
const HANDSHAKE_TIMEOUT_NS: u64 = 2_000_000_000;

impl World {
    /// Delivers the packets that arrive now. Clients and the operator handle theirs at once, while packets for nodes
    /// and terminals are queued. Fails if the operator has received a wrong answer.
    pub(crate) fn deliver(&mut self) -> Result<(), String> {
        for arrival in self.network.take_arrivals(self.now_ns) {
            let Arrival {
                connection,
                at,
                packet,
            } = arrival;
            if at < self.nodes.len() {
                self.unread_packets[at].push((connection, packet));
            } else if at > self.operator.slot() {
                self.at_terminals.push((connection, packet));
            } else if let Some(client) = self.clients.get_mut(at - self.nodes.len()) {
                client.on_arrival(self.now_ns, connection, &packet);
            } else {
                self.operator
                    .on_arrival(self.now_ns, connection, &packet, &mut self.network);
            }
        }
        if let Some(complaint) = self.operator.complaint.take() {
            return Err(complaint);
        }
        Ok(())
    }

    /// Handles a connection attempt that arrives at `node`, by accepting or refusing it. As with a real kernel, the
    /// connection is accepted whenever the process is listening, even while the process is paused.
    pub(crate) fn connect(&mut self, connection: ConnectionNumber, node: NetworkSlot) {
        if self.nodes[node].is_listening() {
            self.nodes[node].sockets.accept(connection);
            self.network
                .send_in_order(self.now_ns, connection, node, Packet::Connected);
        } else {
            self.network
                .close(self.now_ns, connection, node, CloseMode::AllBytes);
        }
    }

    /// Passes the packets that `deliver` has queued for a node to that node's sockets. The packets accumulate while the
    /// node's process is paused.
    pub(crate) fn read_packets(&mut self, slot: NetworkSlot) {
        if self.unread_packets[slot].is_empty() {
            return;
        }
        let identity = self.nodes[slot].identity();
        for (connection, packet) in std::mem::take(&mut self.unread_packets[slot]) {
            let node = &mut self.nodes[slot];
            match packet {
                Packet::Connected => {}
                Packet::Bytes(bytes) => {
                    let effects =
                        node.on_bytes(connection, &bytes, &identity, self.trials.has(Trial::Twins));
                    if self.trials.has(Trial::SessionActivity) {
                        for (_, input) in &effects.inputs {
                            if let Input::ClientFrame(client, frame) = input {
                                self.session_activity
                                    .on_frame(self.now_ns, client.number, frame);
                            }
                        }
                    }
                    node.inputs.extend(effects.inputs);
                    if !effects.answer.is_empty() {
                        let answer = Packet::Bytes(effects.answer);
                        self.network
                            .send_in_order(self.now_ns, connection, slot, answer);
                    }
                    for closed in effects.close {
                        self.network
                            .close(self.now_ns, closed, slot, CloseMode::AllBytes);
                    }
                }
                Packet::End => {
                    let inputs = node.sockets.on_end(connection);
                    node.inputs.extend(inputs);
                    self.network
                        .close(self.now_ns, connection, slot, CloseMode::AllBytes);
                }
            }
        }
    }

    /// Sends the output of a shard to the network, and shows it to the checkers.
    pub(crate) fn send(
        &mut self,
        slot: NetworkSlot,
        shard: ShardId,
        outgoing: Outgoing,
    ) -> Result<(), String> {
        let now_ns = self.now_ns;
        for notice in outgoing.notices {
            let group = notice.group.map(|group| format!(" group {group}"));
            let (group, code) = (group.unwrap_or_default(), notice.code);
            let line = format!("node {slot}{group}: {code} {}", notice.text);
            self.trace.note(now_ns, &line);
        }
        for (peer, mut bytes) in outgoing.peers {
            Checksums::default().add(&mut bytes);
            if !self.may_logs_fork {
                self.votes.on_sent(&bytes)?;
            }
            self.peer_sends += 1;
            self.peer_bytes += bytes.len() as u64;
            if let Some(connection) = self.nodes[slot].sockets.peer(shard, peer) {
                self.network.send(now_ns, connection, slot, &bytes);
            }
        }
        for (connection, mut bytes) in outgoing.clients {
            Checksums::default().add(&mut bytes);
            if self.trials.has(Trial::SessionActivity) {
                let leader_term = |group| {
                    let mut replicas = self.nodes[slot].replicas();
                    let leader =
                        replicas.find(|view| view.group == group && view.replica.is_leader());
                    leader.map(|view| view.replica.term())
                };
                self.session_activity
                    .on_sent(connection.number, &bytes, leader_term);
            }
            self.network.send(now_ns, connection.number, slot, &bytes);
        }
        for connection in outgoing.closing {
            let inputs = self.nodes[slot].sockets.on_end(connection.number);
            self.nodes[slot].inputs.extend(inputs);
            self.network
                .close(now_ns, connection.number, slot, CloseMode::AllBytes);
        }
        Ok(())
    }

    /// Tells a node's shards the *backlog* of each peer connection, which is the number of bytes still in flight on it.
    pub(crate) fn set_backlogs(&self, slot: NetworkSlot) {
        for (pair, connection) in self.nodes[slot].sockets.peers() {
            self.nodes[slot].set_backlog(pair, connection, &self.network);
        }
    }

    /// Opens the missing connections between shards and their peers. Of two nodes, the node with the smaller id dials.
    ///
    /// The node with the greater id also dials if the cluster's nodes may change. That is the case with `Trial::Nodes`,
    /// and once a simulated disaster has taken the majority, so that a forced recovery is needed (`may_logs_fork`).
    /// That node retries less often, and dials only the other node's first shard.
    pub(crate) fn dial_peers(&mut self) {
        let do_nodes_change = self.trials.has(Trial::Nodes) || self.may_logs_fork;
        for slot in 0..self.nodes.len() {
            let node = &self.nodes[slot];
            let Some((_, own_id)) = node.membership() else {
                continue;
            };
            if self.now_ns < node.paused_until_ns {
                continue;
            }
            for (shard, wanted) in node.shard_ids().zip(node.wanted_peers()) {
                for wanted in wanted.iter() {
                    if wanted.peer.node > own_id {
                        self.dial_peer(slot, shard, wanted, REDIAL_NS);
                    } else if wanted.peer.shard == ShardId::FIRST && do_nodes_change {
                        self.dial_peer(slot, shard, wanted, SLOW_REDIAL_NS);
                    }
                }
            }
        }
    }

    /// Dials `wanted` unless the shard is connected to it, or has dialed it within the last `pause_ns`. An unfinished
    /// handshake also prevents a new attempt, and is abandoned after `HANDSHAKE_TIMEOUT_NS`.
    fn dial_peer(
        &mut self,
        slot: NetworkSlot,
        shard: ShardId,
        wanted: &PeerAddress,
        pause_ns: u64,
    ) {
        // Check this first, because this function runs at every step, and most peers are connected.
        if self.nodes[slot].sockets.peer(shard, wanted.peer).is_some() {
            return;
        }
        let now_ns = self.now_ns;
        let last_dial = self.dials.get(&(slot, shard, wanted.peer)).copied();
        if last_dial.is_some_and(|(dialed_ns, _)| now_ns < dialed_ns + pause_ns) {
            return;
        }
        if self.nodes[slot].sockets.is_dialing(shard, wanted.peer) {
            if let Some((dialed_ns, connection)) = last_dial
                && now_ns > dialed_ns + HANDSHAKE_TIMEOUT_NS
            {
                let inputs = self.nodes[slot].sockets.on_end(connection);
                self.nodes[slot].inputs.extend(inputs);
                self.network
                    .close(now_ns, connection, slot, CloseMode::AllBytes);
            }
            return;
        }
        let found = self
            .nodes
            .iter()
            .position(|node| node.address == wanted.address);
        let Some(to) = found else { return };
        let identity = self.nodes[slot].identity();
        let connection = self.network.open(self.peer_transport, slot, to);
        self.dials
            .insert((slot, shard, wanted.peer), (now_ns, connection));
        let hello = self.nodes[slot]
            .sockets
            .dial(connection, (shard, wanted), &identity);
        self.connect(connection, to);
        self.network
            .send_in_order(now_ns, connection, slot, Packet::Bytes(hello));
    }
}
