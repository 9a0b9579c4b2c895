//! What nodes send and receive: delivers each parcel, and dials the peers that shards want to reach.

use crate::faults::trials::Trial;
use crate::network::{Arrival, ConnectionNumber, Keep, Parcel, Place};
use crate::node::input::Input;
use crate::node::seams::Outgoing;
use margay_wire::Checksums;

use crate::world::world::World;
use margay_engine::shard::PeerAddress;
use margay_types::ShardId;

/// How long a shard waits before it dials a peer again.
const REDIAL_NS: u64 = 100_000_000;
/// The same for the node with the greater id.
const SLOW_REDIAL_NS: u64 = 1_030_000_000;
/// How long a dialed peer may take to answer the hello. Then the attempt is given up.
const HANDSHAKE_NS: u64 = 2_000_000_000;

impl World {
    /// Gives everything that arrives now to its client or to the operator, or holds it for the next turn of its node.
    pub(crate) fn deliver(&mut self) -> Result<(), String> {
        for arrival in self.network.take_arrivals(self.now_ns) {
            let Arrival {
                connection,
                at,
                parcel,
            } = arrival;
            if at < self.nodes.len() {
                self.held[at].push((connection, parcel));
            } else if at > self.operator.place() {
                self.at_terminals.push((connection, parcel));
            } else if let Some(client) = self.clients.get_mut(at - self.nodes.len()) {
                client.on_arrival(self.now_ns, connection, &parcel);
            } else {
                self.operator
                    .on_arrival(self.now_ns, connection, &parcel, &mut self.network);
            }
        }
        if let Some(complaint) = self.operator.complaint.take() {
            return Err(complaint);
        }
        Ok(())
    }

    /// Connects to a node that was dialed. Its kernel accepts if the process listens, even while the process is
    /// stopped.
    pub(crate) fn connect(&mut self, connection: ConnectionNumber, node: Place) {
        if self.nodes[node].is_listening() {
            self.nodes[node].sockets.accept(connection);
            self.network
                .post(self.now_ns, connection, node, Parcel::Connected);
        } else {
            self.network
                .close(self.now_ns, connection, node, Keep::AllBytes);
        }
    }

    /// Passes on what arrived at a node while its process was stopped.
    pub(crate) fn take_held(&mut self, place: Place) {
        if self.held[place].is_empty() {
            return;
        }
        let own = self.nodes[place].own();
        for (connection, parcel) in std::mem::take(&mut self.held[place]) {
            let node = &mut self.nodes[place];
            match parcel {
                Parcel::Connected => {}
                Parcel::Bytes(bytes) => {
                    let reaction =
                        node.on_bytes(connection, &bytes, &own, self.trials.has(Trial::Twins));
                    if self.trials.has(Trial::Heard) {
                        for (_, input) in &reaction.inputs {
                            if let Input::ClientFrame(client, frame) = input {
                                self.hearing.on_frame(self.now_ns, client.number, frame);
                            }
                        }
                    }
                    node.inputs.extend(reaction.inputs);
                    if !reaction.answer.is_empty() {
                        let answer = Parcel::Bytes(reaction.answer);
                        self.network.post(self.now_ns, connection, place, answer);
                    }
                    for closed in reaction.close {
                        self.network
                            .close(self.now_ns, closed, place, Keep::AllBytes);
                    }
                }
                Parcel::End => {
                    let inputs = node.sockets.on_end(connection);
                    node.inputs.extend(inputs);
                    self.network
                        .close(self.now_ns, connection, place, Keep::AllBytes);
                }
            }
        }
    }

    /// Sends what a shard put out in its turn, and shows it to the checkers.
    pub(crate) fn send(
        &mut self,
        place: Place,
        shard: ShardId,
        outgoing: Outgoing,
    ) -> Result<(), String> {
        let now_ns = self.now_ns;
        for news in outgoing.news {
            let group = news.group.map(|group| format!(" group {group}"));
            let (group, code) = (group.unwrap_or_default(), news.code);
            let line = format!("node {place}{group}: {code} {}", news.text);
            self.trace.note(now_ns, &line);
        }
        for (peer, mut bytes) in outgoing.peers {
            Checksums::default().add(&mut bytes);
            if !self.has_gone_back {
                self.votes.on_sent(&bytes)?;
            }
            self.peer_sends += 1;
            self.peer_bytes += bytes.len() as u64;
            if let Some(connection) = self.nodes[place].sockets.peer(shard, peer) {
                self.network.send(now_ns, connection, place, &bytes);
            }
        }
        for (connection, mut bytes) in outgoing.clients {
            Checksums::default().add(&mut bytes);
            if self.trials.has(Trial::Heard) {
                let led_term = |group| {
                    let mut replicas = self.nodes[place].replicas();
                    let led = replicas.find(|view| view.group == group && view.replica.is_leader());
                    led.map(|view| view.replica.term())
                };
                self.hearing.on_sent(connection.number, &bytes, led_term);
            }
            self.network.send(now_ns, connection.number, place, &bytes);
        }
        for connection in outgoing.closing {
            let inputs = self.nodes[place].sockets.on_end(connection.number);
            self.nodes[place].inputs.extend(inputs);
            self.network
                .close(now_ns, connection.number, place, Keep::AllBytes);
        }
        Ok(())
    }

    /// Tells the shards of a node how many bytes are still on their way to each peer.
    pub(crate) fn set_backlogs(&self, place: Place) {
        for (pair, connection) in self.nodes[place].sockets.peers() {
            self.nodes[place].set_backlog(pair, connection, &self.network);
        }
    }

    /// Makes shards dial the peers that they want. Of two nodes, the one with the smaller id dials. Where nodes change,
    /// the other one does, too, but slowly.
    pub(crate) fn dial_peers(&mut self) {
        let do_nodes_change = self.trials.has(Trial::Nodes) || self.has_gone_back;
        for place in 0..self.nodes.len() {
            let node = &self.nodes[place];
            let Some((_, own)) = node.membership() else {
                continue;
            };
            if self.now_ns < node.paused_until_ns {
                continue;
            }
            for (shard, wanted) in node.shards_by_number().zip(node.wanted()) {
                for wanted in wanted.iter() {
                    if wanted.peer.node > own {
                        self.dial_peer(place, shard, wanted, REDIAL_NS);
                    } else if wanted.peer.shard == ShardId::FIRST && do_nodes_change {
                        self.dial_peer(place, shard, wanted, SLOW_REDIAL_NS);
                    }
                }
            }
        }
    }

    fn dial_peer(&mut self, place: Place, shard: ShardId, wanted: &PeerAddress, pause_ns: u64) {
        // Checked first because this runs at every step, and most peers are up.
        if self.nodes[place].sockets.peer(shard, wanted.peer).is_some() {
            return;
        }
        let now_ns = self.now_ns;
        let known = self.dials.get(&(place, shard, wanted.peer)).copied();
        if known.is_some_and(|(since_ns, _)| now_ns < since_ns + pause_ns) {
            return;
        }
        if self.nodes[place].sockets.is_dialing(shard, wanted.peer) {
            if let Some((since_ns, connection)) = known
                && now_ns > since_ns + HANDSHAKE_NS
            {
                let inputs = self.nodes[place].sockets.on_end(connection);
                self.nodes[place].inputs.extend(inputs);
                self.network
                    .close(now_ns, connection, place, Keep::AllBytes);
            }
            return;
        }
        let found = self
            .nodes
            .iter()
            .position(|node| node.address == wanted.address);
        let Some(to) = found else { return };
        let own = self.nodes[place].own();
        let connection = self.network.open(self.peer_order, place, to);
        self.dials
            .insert((place, shard, wanted.peer), (now_ns, connection));
        let hello = self.nodes[place]
            .sockets
            .dial(connection, (shard, wanted), &own);
        self.connect(connection, to);
        self.network
            .post(now_ns, connection, place, Parcel::Bytes(hello));
    }
}
