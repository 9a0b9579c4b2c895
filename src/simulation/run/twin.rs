//! Starts a *twin*, which is a second process on a copy of a node's disk, as cloning a VM would.
//!
//! The cluster must refuse the twin while the original node runs. When the original is paused, the twin can take its
//! place and acknowledge entries. The original lacks those entries when it resumes, so its replicas must become
//! *fenced*: they must stop voting until their leaders readmit them.
//!
//! The scenario has these steps:
//!
//! * Fault injection stops, and the cluster heals.
//! * The twin starts beside the original, and must be refused.
//! * The original is paused, and the twin takes its place.
//! * The twin is killed. The original resumes, must be fenced, and catches up.
//! * Fault injection resumes.
//!
//! For half of the nodes (those with an even network slot), the twin also inherits the boot id that identifies the
//! original's process, and the second step is skipped. The other nodes then see what looks like one VM that is reverted
//! to a snapshot of its memory and disk.
//!
//! Other faults are off because they could hide from all nodes that two processes exist. The two could then make a
//! group's log diverge.

use crate::disk::fault::{CrashLoss, CrashOutcome, FaultPlan};
use crate::disk::options::DiskOptions;
use crate::faults::schedule::FaultSchedule;
use crate::network::{CloseMode, ConnectionNumber, NetworkSlot, Packet, Transport};
use crate::node::node::Node;
use crate::world::turns::registry;
use crate::world::world::World;
use margay_raft::Standing;
use margay_types::{GroupId, Index};
use margay_wire::Checksums;
use std::collections::{BTreeMap, BTreeSet};

const MS: u64 = 1_000_000;

/// The pause between two turns (iterations of the event loop) of the twin.
const TURN_NS: u64 = 2 * MS;

/// The pause between two attempts of the twin to connect to its peers.
const REDIAL_NS: u64 = 100 * MS;

/// How long the twin runs beside the original node.
const RUN_BESIDE_NS: u64 = 1_000 * MS;
/// How long the twin runs in place of the paused node.
const RUN_INSTEAD_NS: u64 = 3_000 * MS;

/// How long the resumed node may take to learn from the other members what the twin has acknowledged.
const FENCE_TIMEOUT_NS: u64 = 2_000 * MS;

/// The twin's network slot is the operator's slot plus this number.
const SLOTS_AFTER_OPERATOR: NetworkSlot = 64;

/// The process that runs on the copied disk. The checkers do not inspect its state.
struct Twin {
    node: Node,
    /// The connections that the twin has dialed.
    connections: BTreeSet<ConnectionNumber>,
    next_dial_ns: u64,
}

impl World {
    /// Runs the scenario of the module header, and then continues the run for `faulty_ns`. Returns the number of the
    /// original's replicas that were checked to be fenced.
    ///
    /// Skips the scenario and returns 0 unless the cluster heals, nodes use streams, `all_have_three_voters` holds, and
    /// the chosen node stays in the cluster.
    pub(crate) fn run_twin(&mut self, faulty_ns: u64) -> Result<u64, String> {
        let slot = self.draw_node();
        let faults = std::mem::replace(&mut self.schedule, FaultSchedule::none());
        self.heal();
        let is_connected = |world: &Self| {
            let is_linked = |it: &Node| {
                it.sockets.peers().len() == it.wanted_peers().iter().map(|it| it.len()).sum()
            };
            world.nodes.iter().all(is_linked)
        };
        let is_healthy = self.run_until(|it| it.are_all_healthy() && is_connected(it))?;
        // The check needs streams. When the original reconnects, each member tells it only once what was acknowledged
        // in its name. With datagrams, that message could be lost, and so could all heartbeats of an election timeout.
        if !is_healthy || self.peer_transport != Transport::Stream || !self.all_have_three_voters()
        {
            return Ok(0);
        }
        // The twin of a node that leaves the cluster would exit, as the node itself does.
        if self.dismissed.contains(&self.nodes[slot].incarnation) {
            return Ok(0);
        }
        let mut twin = Twin::start_copy_of(self, slot);
        if twin.node.continued_boot_id.is_none() {
            twin.run_for(self, RUN_BESIDE_NS)?;
        }
        if !twin.node.sockets.peers().is_empty() {
            return Err(format!("a copy of node {slot} is let in beside it"));
        }
        self.nodes[slot].paused_until_ns = self.now_ns + RUN_INSTEAD_NS + 50 * MS;
        twin.run_for(self, RUN_INSTEAD_NS)?;
        let acked_groups = twin.groups_acked_ahead(self, slot);
        twin.node.crash(
            self.now_ns,
            &CrashLoss::All(CrashOutcome::Lost),
            &mut self.network,
        );
        twin.node.disk.drop_tasks();
        for original in self.nodes[slot].replicas() {
            let (number, term) = (original.replica.number(), original.replica.term());
            self.votes
                .forget_lost_candidacies(original.group, number, term);
        }
        self.drop_unread_bytes(slot);
        self.nodes[slot].is_rolled_back = true;
        let fenced = self.require_fences(slot, acked_groups)?;
        if self.run_until(Self::are_all_healthy)? {
            self.schedule = faults;
        }
        self.run_for(faulty_ns)?;
        Ok(fenced)
    }

    /// Discards the unread bytes of the connections that ended while the node was paused, as a connection reset would.
    /// These bytes could contain the entries that the twin has acknowledged. A node that read them would lack nothing,
    /// and would need no fencing.
    fn drop_unread_bytes(&mut self, slot: NetworkSlot) {
        let unread = &mut self.unread_packets[slot];
        let ends = unread
            .iter()
            .filter(|(_, packet)| matches!(packet, Packet::End));
        let ended: BTreeSet<ConnectionNumber> = ends.map(|(connection, _)| *connection).collect();
        unread.retain(|(connection, packet)| {
            !(matches!(packet, Packet::Bytes(_)) && ended.contains(connection))
        });
    }

    /// Runs the world until the node's replica of each of `groups` is no longer `Standing::Intact`, which is taken to
    /// mean that it is fenced. Returns the number of groups, or fails after `FENCE_TIMEOUT_NS`.
    fn require_fences(
        &mut self,
        slot: NetworkSlot,
        mut groups: BTreeSet<GroupId>,
    ) -> Result<u64, String> {
        let (count, end_ns) = (groups.len() as u64, self.now_ns + FENCE_TIMEOUT_NS);
        while let Some(group) = groups.first().copied() {
            if self.now_ns >= end_ns {
                return Err(format!(
                    "node {slot} is not told what its copy has promised in group {group}"
                ));
            }
            self.step(end_ns)?;
            let is_intact = |it| {
                self.replica(slot, it)
                    .is_some_and(|it| it.replica.standing() == Standing::Intact)
            };
            groups.retain(|it| is_intact(*it));
        }
        Ok(count)
    }
}

impl Twin {
    /// Copies the disk of the node in `slot`, without its unsynced writes, and starts a twin on the copy.
    fn start_copy_of(world: &mut World, slot: NetworkSlot) -> Self {
        let (original, own) = (
            &world.nodes[slot],
            world.operator.slot() + SLOTS_AFTER_OPERATOR,
        );
        let mut node = Node::format(
            own,
            world.random.next_number(),
            original.shard_count,
            DiskOptions::default(),
        );
        node.disk.drop_tasks();
        node.disk = original
            .disk
            .fork()
            .crash(&CrashLoss::All(CrashOutcome::Lost));
        node.disk.set_plan(FaultPlan::none());
        (node.incarnation, node.log_options) = (original.incarnation, original.log_options);
        node.continued_boot_id = slot.is_multiple_of(2).then(|| original.current_boot_id());
        node.start(world.now_ns);
        world
            .trace
            .note(world.now_ns, &format!("a copy of node {slot} starts"));
        Self {
            node,
            connections: BTreeSet::new(),
            next_dial_ns: 0,
        }
    }

    /// Returns the groups in which the twin, as a voter, has acknowledged committed entries that the paused node lacks.
    fn groups_acked_ahead(&self, world: &World, slot: NetworkSlot) -> BTreeSet<GroupId> {
        let intact = self
            .node
            .replicas()
            .filter(|it| it.replica.standing() == Standing::Intact);
        let intact: BTreeMap<_, _> = intact.map(|it| (it.group, it.replica.number())).collect();
        let others = world.nodes.iter().filter(|it| it.slot != slot);
        let leaders_ahead = others.flat_map(Node::replicas).filter(|leader| {
            let own = world.replica(slot, leader.group);
            let original_last = own.map_or(Index::new(u64::MAX), |it| it.replica.last_index());
            let mut members = leader.replica.progress();
            let twin_progress = members.find(|it| intact.get(&leader.group) == Some(&it.number));
            twin_progress.is_some_and(|it| {
                leader.replica.configuration().is_voter(it.number)
                    && it.match_index.min(leader.replica.commit_index()) > original_last
            })
        });
        leaders_ahead.map(|it| it.group).collect()
    }

    /// Runs the world and the twin for `time_ns`. The twin is not in `world.nodes`, so its I/O is done here.
    fn run_for(&mut self, world: &mut World, time_ns: u64) -> Result<(), String> {
        for _ in 0..time_ns / TURN_NS {
            world.run_for(TURN_NS)?;
            self.receive(world);
            let turn_result = self.node.run_turns(world.now_ns, registry);
            let outgoing =
                turn_result.map_err(|it| format!("the copy ends by itself: {}", it.reason))?;
            for (shard, outgoing) in outgoing {
                for (peer, mut bytes) in outgoing.peers {
                    Checksums::default().add(&mut bytes);
                    if let Some(connection) = self.node.sockets.peer(shard, peer) {
                        world.votes.on_sent(&bytes)?;
                        world
                            .network
                            .send(world.now_ns, connection, self.node.slot, &bytes);
                    }
                }
            }
            self.dial(world);
        }
        Ok(())
    }

    fn receive(&mut self, world: &mut World) {
        let (node, own) = (&mut self.node, &self.connections);
        let arrived: Vec<_> = world
            .at_terminals
            .extract_if(.., |(it, _)| own.contains(it))
            .collect();
        for (connection, packet) in arrived {
            let (inputs, closed) = match packet {
                Packet::Connected => continue,
                Packet::Bytes(bytes) => {
                    let reaction = node.on_bytes(connection, &bytes, &node.identity(), true);
                    (reaction.inputs, reaction.close)
                }
                Packet::End => (node.sockets.on_end(connection), vec![connection]),
            };
            node.inputs.extend(inputs);
            for connection in closed {
                world
                    .network
                    .close(world.now_ns, connection, node.slot, CloseMode::AllBytes);
            }
        }
    }

    /// Connects the twin to the peers to which it has no connection. The twin must dial, because no other node can
    /// reach it.
    fn dial(&mut self, world: &mut World) {
        if world.now_ns < self.next_dial_ns {
            return;
        }
        self.next_dial_ns = world.now_ns + REDIAL_NS;
        let (own, from) = (self.node.identity(), self.node.slot);
        for (shard, wanted) in self.node.shard_ids().zip(self.node.wanted_peers()) {
            for wanted in wanted.iter() {
                let sockets = &mut self.node.sockets;
                let is_linked = sockets.peer(shard, wanted.peer).is_some()
                    || sockets.is_dialing(shard, wanted.peer);
                let to = world
                    .nodes
                    .iter()
                    .position(|it| it.address == wanted.address);
                let Some(to) = to.filter(|_| !is_linked) else {
                    continue;
                };
                let connection = world.network.open(Transport::Stream, from, to);
                let hello = sockets.dial(connection, (shard, wanted), &own);
                self.connections.insert(connection);
                world.connect(connection, to);
                world
                    .network
                    .send_in_order(world.now_ns, connection, from, Packet::Bytes(hello));
            }
        }
    }
}
