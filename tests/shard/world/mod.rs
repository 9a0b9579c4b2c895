//! Nodes that run step by step. In each step, every node has one tick. Its output arrives in the next step.

mod disks;
mod node;
mod seams;

use crate::machine;
use margay_engine::shard::{ConnectionId, Shard};
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_simulation::node::environment::VirtualEnvironment;
use margay_types::Rules;
use margay_wire::Splitter;
use margay_wire::genesis::{Genesis, GenesisNode};
use node::peer;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) use node::{Node, SEGMENT_BYTES, Turn, log_options};

const TICK_NS: u64 = 10_000_000;

/// All nodes. Node `n` has place `n - 1`.
pub(crate) struct World {
    pub(crate) nodes: Vec<Node>,
    /// Pairs of places that cannot reach each other.
    pub(crate) cuts: BTreeSet<(usize, usize)>,
    /// All bytes that each connection has received from its node.
    pub(crate) answers: BTreeMap<(usize, ConnectionId), Vec<u8>>,
    /// How many bytes each place has received from each other place, by (sender, receiver).
    pub(crate) carried_bytes: BTreeMap<(usize, usize), usize>,
    /// What the peers sent to each other, while a test records it: sender, receiver, bytes.
    pub(crate) overheard: Option<Vec<(usize, usize, Vec<u8>)>>,
    up: BTreeSet<(usize, usize)>,
    pub(crate) now_ns: u64,
}

impl World {
    /// Blank nodes that are running.
    pub(crate) fn blank(count: usize) -> Self {
        let mut world = Self {
            nodes: (0..count)
                .map(|place| Node::format(place, place + 1))
                .collect(),
            cuts: BTreeSet::new(),
            answers: BTreeMap::new(),
            carried_bytes: BTreeMap::new(),
            overheard: None,
            up: BTreeSet::new(),
            now_ns: TICK_NS,
        };
        (0..count).for_each(|place| world.start(place));
        world
    }

    /// The genesis of a cluster of these nodes, with the newest rules.
    pub(crate) fn genesis(&self) -> Genesis {
        let node = |(place, node): (usize, &Node)| GenesisNode {
            incarnation: node.incarnation,
            address: format!("node-{place}:7400"),
            shards: 1,
        };
        let nodes = self.nodes.iter().enumerate().map(node).collect();
        let genesis = Genesis::new("test".to_owned(), nodes).unwrap();
        genesis.with_rules(Rules::NEWEST)
    }

    pub(crate) fn start(&mut self, place: usize) {
        let now_ns = self.now_ns;
        self.node(place).start(place, now_ns);
    }

    /// Gives a node that is down an empty disk, formatted anew.
    pub(crate) fn wipe(&mut self, place: usize) {
        let life = self.nodes[place].life;
        self.nodes[place] = Node::format(place, place + 101);
        self.nodes[place].life = life;
    }

    /// Cuts the power of a node. Everything that was not durable is lost.
    pub(crate) fn crash(&mut self, place: usize) {
        let node = self.node(place);
        node.disk = node.disk.crash(&CrashLoss::All(CrashOutcome::Lost));
        node.shard = None;
        node.held.clear();
        node.from_peers.clear();
        node.from_clients.clear();
        let others: Vec<usize> = (0..self.nodes.len())
            .filter(|other| *other != place)
            .collect();
        for other in others {
            self.disconnect(place, other);
        }
    }

    pub(crate) fn node(&mut self, place: usize) -> &mut Node {
        &mut self.nodes[place]
    }

    pub(crate) fn shard(&mut self, place: usize) -> &mut Shard<VirtualEnvironment> {
        self.nodes[place].shard.as_mut().expect("the node runs")
    }

    /// Cuts a node off from all others.
    pub(crate) fn isolate(&mut self, place: usize) {
        let others: Vec<usize> = (0..self.nodes.len())
            .filter(|other| *other != place)
            .collect();
        for other in others {
            self.cuts.insert((place.min(other), place.max(other)));
            self.disconnect(place, other);
        }
    }

    /// Drops everything that is on its way from peers to a node. Their connections stay open.
    pub(crate) fn lose_words(&mut self, place: usize) {
        self.nodes[place].from_peers.clear();
    }

    fn disconnect(&mut self, a: usize, b: usize) {
        if !self.up.remove(&(a.min(b), a.max(b))) {
            return;
        }
        for (here, there) in [(a, b), (b, a)] {
            let node = &mut self.nodes[here];
            node.from_peers.retain(|(from, _)| *from != peer(there));
            if let Some(shard) = &mut node.shard {
                shard.on_peer_down(peer(there));
            }
        }
    }

    fn connect(&mut self) {
        for a in 0..self.nodes.len() {
            for b in a + 1..self.nodes.len() {
                let (one, other, pair) = (&self.nodes[a], &self.nodes[b], (a, b));
                let is_dialed =
                    (one.dials(other) || other.dials(one)) && !self.cuts.contains(&pair);
                if !(one.wants(b, other) && other.wants(a, one)) {
                    self.disconnect(a, b);
                    if is_dialed {
                        self.introduce(a, b);
                    }
                    continue;
                }
                if !is_dialed || !self.up.insert(pair) {
                    continue;
                }
                for (here, there) in [(a, b), (b, a)] {
                    let life = self.nodes[there].process_life(there);
                    self.shard(here).on_peer_up(peer(there), life);
                }
            }
        }
    }

    /// Two nodes refuse each other. If they are of one cluster, they exchange their tables of nodes.
    fn introduce(&mut self, a: usize, b: usize) {
        let [one, other] = [a, b].map(|place| self.shard(place).cluster_and_node().map(|it| it.0));
        if one != other || self.nodes[a].is_paused || self.nodes[b].is_paused {
            return;
        }
        for (from, to) in [(a, b), (b, a)] {
            let table = self.shard(from).introduction();
            for frame in Splitter::default().split(&table) {
                self.shard(to).on_introduction(&frame.unwrap());
            }
        }
    }

    /// Adds a blank node that is running. Returns its place.
    pub(crate) fn add(&mut self) -> usize {
        let place = self.nodes.len();
        self.nodes.push(Node::format(place, place + 1));
        self.start(place);
        place
    }

    pub(crate) fn tell(&mut self, place: usize, connection: ConnectionId, bytes: Vec<u8>) {
        self.nodes[place].from_clients.push((connection, bytes));
    }

    /// Passes bytes to a node as if a peer had sent them.
    pub(crate) fn tell_as_peer(&mut self, place: usize, from: usize, bytes: Vec<u8>) {
        self.nodes[place].from_peers.push((peer(from), bytes));
    }

    /// Runs one tick on every node.
    pub(crate) fn step(&mut self) {
        self.now_ns += TICK_NS;
        self.connect();
        let mut sent = Vec::new();
        for (place, node) in self.nodes.iter_mut().enumerate() {
            machine::enter(place);
            let put = node.step(self.now_ns);
            for (connection, bytes) in put.clients {
                self.answers
                    .entry((place, connection))
                    .or_default()
                    .extend(bytes);
            }
            sent.extend(put.peers.into_iter().map(|(to, bytes)| (place, to, bytes)));
        }
        for (from, to, bytes) in sent {
            let to = usize::from(to.node.number()) - 1;
            if self.up.contains(&(from.min(to), from.max(to))) {
                *self.carried_bytes.entry((from, to)).or_default() += bytes.len();
                if let Some(overheard) = &mut self.overheard {
                    overheard.push((from, to, bytes.clone()));
                }
                self.nodes[to].from_peers.push((peer(from), bytes));
            }
        }
    }

    pub(crate) fn steps(&mut self, count: usize) {
        (0..count).for_each(|_| self.step());
    }

    /// Runs steps until the condition returns a value.
    pub(crate) fn until<T>(
        &mut self,
        what: &str,
        mut look: impl FnMut(&mut Self) -> Option<T>,
    ) -> T {
        for _ in 0..1_000 {
            if let Some(found) = look(self) {
                return found;
            }
            self.step();
        }
        panic!("after ten seconds still not: {what}");
    }
}
