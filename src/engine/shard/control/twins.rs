//! Decides which process a shard admits as a peer when two processes (*twins*) claim to be the same node.
//!
//! Twins arise when a data directory is copied and both copies are started. If both took part, the node could vote
//! twice in one term. Each process has its own *boot id* (`BootId`), and sends it in its *hello* (the handshake of
//! a connection). The hello also has a *move count*: how many times an operator has moved the directory to a new
//! address.
//!
//! After this shard has refused a process, the network layer *probes* the node's address to see which process answers
//! there. The node's other processes are *known copies* from then on. A known copy is disconnected, and stays refused
//! even while the real node is down for a restart.
//!
//! A process is *suspect* if its hello claims a move or a recovery that this node does not know, and the node that it
//! claims to be was heard recently (see `nodes::is_suspect`). A boot id is *new* if this shard last admitted a
//! different one for that peer. The first row that matches a hello decides:
//!
//! ```text
//!   the hello has                                     the process is
//!   a lower move count than this node knows           refused until it connects with the current count
//!   the boot id of a known copy                       refused until it answers at the node's address
//!   a new boot id, and it is suspect                  refused until it answers at the node's address
//!   a new boot id, while the old process is heard     refused until the old process is silent or disconnected
//!   none of these                                     admitted
//! ```
//!
//! A *recovery* is an operator's forced recovery of a cluster that has lost its quorum. It *gives up* the lost nodes,
//! which excludes them from the cluster. Refusing a hello has no effect on any replica, so even copies of all nodes
//! cannot stop the originals.
//!
//! A process may be cut off for a while, during which its twin votes or acknowledges entries. A separate check covers
//! that case. The other members tell each connecting process which votes and entries they remember from its node. A
//! replica that lacks any of them stops voting until its leader readmits it.
//!
//! Limitation: two copies cannot be distinguished unless some node sees both at the same time.

use crate::codes::Code;
use crate::shard::parts::reason::reason;
use crate::shard::parts::{Environment, Notice, PeerId};
use crate::shard::replica::ShardContext;
use margay_types::mutant::{self, Mutant};
use margay_types::{BootId, NodeId};
use margay_wire::admin::{HealthReason, NodeRow};
use std::collections::{BTreeMap, BTreeSet};

/// How long a refusal, or a probe answer from a given-up node, counts as recent, in ticks.
const RECENT_TICKS: u64 = 500;

/// How long to wait before warning, in ticks. Within this time, a real node should have answered a probe, and a
/// given-up node that was probed should have exited.
const PROBE_TICKS: u64 = 150;
/// The maximum number of known copies that are remembered for each node. If a forgotten copy keeps connecting, it is
/// detected again.
const COPIES_MAX: usize = 8;

/// The maximum number of refused processes that are remembered. Beyond it, the process that has been silent longest is
/// forgotten.
const REFUSED_MAX: usize = 256;

/// The placeholder boot id under which `on_recovered_copy` records all its refusals for one node.
const RECOVERED_COPY: BootId = BootId::new(0);

/// A shard's records of the peer processes that it has admitted or refused.
#[derive(Debug, Default)]
pub(crate) struct Twins {
    peers: BTreeMap<PeerId, AdmittedProcess>,
    refused: BTreeMap<(NodeId, BootId), RefusedProcess>,
    /// The known copies of each node, oldest first. A process is a known copy if a different process has answered at
    /// the node's address.
    copies: BTreeMap<NodeId, Vec<BootId>>,
    /// For each probed node, the process that last answered at the node's address.
    answering: BTreeMap<NodeId, BootId>,
    /// The given-up nodes that still answer probes. Maps the address of each to the ticks of its first and last answer.
    given_up: BTreeMap<String, (u64, u64)>,
}

/// A process that asks to be admitted as a peer.
#[derive(Clone, Copy)]
pub(crate) struct Caller {
    boot_id: BootId,
    /// The move count in the process's hello.
    move_count: u32,
    /// The result of `nodes::is_suspect`: the process claims a move or a forced recovery that this node does not know,
    /// and may be a copy.
    is_suspect: bool,
}

impl Caller {
    pub(crate) const fn new(boot_id: BootId, move_count: u32, is_suspect: bool) -> Self {
        Self {
            boot_id,
            move_count,
            is_suspect,
        }
    }
}

/// The process that was last admitted for one shard of a peer node.
#[derive(Debug, Default)]
struct AdmittedProcess {
    boot_id: Option<BootId>,
    /// The move count in the process's hello.
    move_count: u32,
}

/// A process that was refused.
#[derive(Debug)]
struct RefusedProcess {
    first_tick: u64,
    last_tick: u64,
    /// The warning for operators. `None` while the process may just be the real node after a restart.
    text: Option<String>,
}

impl Twins {
    /// Decides whether to admit a process whose hello has passed the other checks.
    ///
    /// # Errors
    /// Returns `MovedAway` if the node has moved to another copy of the directory. Returns `TwinConnected` if the
    /// process is, or may be, a twin of the real node.
    pub(crate) fn admit<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        peer: PeerId,
        Caller {
            boot_id,
            move_count,
            is_suspect,
        }: Caller,
    ) -> Result<(), margay_wire::Code> {
        let node = peer.node;
        if move_count < context.nodes.confirmed_moves(node) {
            let text = format!(
                "a data directory from which node {node} was moved away was started, and is refused"
            );
            self.refuse(context, node, boot_id, |_| Some(text));
            return Err(margay_wire::Code::MovedAway);
        }
        if self.is_copy(node, boot_id) {
            let text = match context.peers.node_heard_tick(node) {
                Some(_) => twin_warning(node),
                None => format!("a copy of node {node} is refused, and the node itself is silent"),
            };
            self.refuse(context, node, boot_id, |_| Some(text));
            return Err(margay_wire::Code::TwinConnected);
        }
        let admitted = self.peers.entry(peer).or_default();
        if is_suspect
            && admitted.boot_id.is_some_and(|it| it != boot_id)
            && self.answering.get(&node) != Some(&boot_id)
        {
            let text = format!(
                "a process claims a move or a recovery of node {node}, and is refused until it answers at its address"
            );
            // Warn only after a probe has had time to finish, because the real node soon answers at its address.
            let is_late = |tick: u64, first_tick| tick > first_tick + PROBE_TICKS;
            let tick = context.alarms.tick();
            self.refuse(context, node, boot_id, |first_tick| {
                is_late(tick, first_tick).then_some(text)
            });
            return Err(margay_wire::Code::TwinConnected);
        }
        let timeout_ticks = u64::from(context.timing.options().election_ticks_max.number());
        if let Some(heard_tick) = context.peers.link_heard_tick(peer)
            && context.alarms.tick() < heard_tick + timeout_ticks
            && admitted.boot_id.is_some_and(|it| it != boot_id)
            && !mutant::is(Mutant::TwinAdmitted)
        {
            // Warn only if the admitted process was still heard a whole election timeout after the first refusal.
            // Before that, it may have exited, with its last heartbeats still in flight.
            let are_both_alive = |first_tick| heard_tick > first_tick + timeout_ticks;
            self.refuse(context, node, boot_id, |first_tick| {
                are_both_alive(first_tick).then(|| twin_warning(node))
            });
            return Err(margay_wire::Code::TwinConnected);
        }
        admitted.move_count = move_count;
        admitted.boot_id = Some(boot_id);
        Ok(())
    }

    /// Records that a process was refused because its node table (its list of the cluster's nodes) appears to stem from
    /// a forced recovery of a copy of `node`.
    pub(crate) fn on_recovered_copy<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
    ) {
        let text = format!(
            "node {node} or a copy of it was recovered by force, and the nodes of that history are refused; \
             if the recovery was meant, stop this node"
        );
        self.refuse(context, node, RECOVERED_COPY, |_| Some(text));
    }

    /// Records a refusal, and logs its warning if that has changed. `text` receives the tick at which this process was
    /// first refused, and returns the warning, if any.
    fn refuse<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
        boot_id: BootId,
        text: impl FnOnce(u64) -> Option<String>,
    ) {
        let tick = context.alarms.tick();
        let new = RefusedProcess {
            first_tick: tick,
            last_tick: tick,
            text: None,
        };
        let refused = self.refused.entry((node, boot_id)).or_insert(new);
        refused.last_tick = tick;
        if let Some(text) = text(refused.first_tick).filter(|it| refused.text.as_ref() != Some(it))
        {
            refused.text = Some(text.clone());
            let (code, group) = (Code::TwinRefused, None);
            context.notices.push(Notice { code, group, text });
        }
        if self.refused.len() > REFUSED_MAX
            && let Some((&oldest, _)) = self.refused.iter().min_by_key(|(_, it)| it.last_tick)
        {
            self.refused.remove(&oldest);
        }
    }

    /// Returns the nodes for which `admit` has refused a process recently, so that their addresses get probed. One
    /// refusal is enough, because a node may try to connect to a shard only once.
    pub(crate) fn contested<S: Environment>(&self, context: &ShardContext<S>) -> BTreeSet<NodeId> {
        let processes = self
            .recent_refusals(context)
            .filter(|((_, boot_id), _)| *boot_id != RECOVERED_COPY);
        processes.map(|((node, _), _)| *node).collect()
    }

    /// Records that the process `boot_id` has answered a probe at the address of `node`. The node's other admitted or
    /// recently refused processes become known copies.
    ///
    /// If the node has just restarted, a delayed answer from its old process marks the new process as a copy. The
    /// mistake is temporary: the new process keeps connecting, and answers the next probe.
    pub(crate) fn on_probed<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        node: NodeId,
        boot_id: BootId,
    ) {
        self.answering.insert(node, boot_id);
        let admitted = self.peers.iter().filter(|(peer, _)| peer.node == node);
        let admitted = admitted.filter_map(|(_, it)| it.boot_id);
        let refused = self
            .recent_refusals(context)
            .filter(|((it, _), _)| *it == node);
        let refused: Vec<BootId> = refused.map(|((_, boot_id), _)| *boot_id).collect();
        let copies = self.copies.entry(node).or_default();
        for other in admitted.chain(refused) {
            copies.retain(|it| *it != other);
            copies.push(other);
        }
        copies.retain(|it| *it != boot_id);
        copies.drain(..copies.len().saturating_sub(COPIES_MAX));
    }

    /// Records that a given-up node has answered a probe. Normally that node exits right afterwards.
    pub(crate) fn on_given_up_answered(&mut self, row: &NodeRow, tick: u64) {
        self.given_up
            .retain(|_, (_, last_tick)| tick < *last_tick + RECENT_TICKS);
        self.given_up
            .entry(row.address.clone())
            .or_insert((tick, tick))
            .1 = tick;
    }

    fn is_copy(&self, node: NodeId, boot_id: BootId) -> bool {
        self.copies
            .get(&node)
            .is_some_and(|it| it.contains(&boot_id))
    }

    /// Returns the connected peers that must be disconnected:
    ///
    /// * known copies;
    /// * processes whose hello had a lower move count than their node has now. This includes the real node just after
    ///   its move was confirmed. It reconnects with the new count.
    pub(crate) fn to_disconnect<S: Environment>(&self, context: &ShardContext<S>) -> Vec<PeerId> {
        let must_disconnect = |peer: &PeerId, admitted: &AdmittedProcess| {
            let is_copy = admitted
                .boot_id
                .is_some_and(|it| self.is_copy(peer.node, it));
            (is_copy || admitted.move_count < context.nodes.confirmed_moves(peer.node))
                && context.peers.link_heard_tick(*peer).is_some()
        };
        let displaced = self
            .peers
            .iter()
            .filter(|(peer, admitted)| must_disconnect(peer, admitted));
        displaced.map(|(peer, _)| *peer).collect()
    }

    /// Returns health warnings for twins that still try to connect, and for given-up nodes that still answer probes.
    pub(crate) fn health_reasons<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> Vec<HealthReason> {
        let texts: BTreeSet<String> = self
            .recent_refusals(context)
            .filter_map(|(_, it)| it.text.clone())
            .collect();
        let to_reason = |text| reason(context.facts.shard, Code::TwinRefused, None, text);
        let tick = context.alarms.tick();
        let running = self
            .given_up
            .iter()
            .filter(|(_, (first, last))| *last > first + PROBE_TICKS && tick < last + RECENT_TICKS);
        let running = running.map(|(address, _)| {
let text = format!("a node that was given up still runs at {address}, and may serve the old history: stop it");
reason(context.facts.shard, Code::NodeGone, None, text) });
        texts.into_iter().map(to_reason).chain(running).collect()
    }

    fn recent_refusals<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> impl Iterator<Item = (&(NodeId, BootId), &RefusedProcess)> {
        let tick = context.alarms.tick();
        self.refused
            .iter()
            .filter(move |(_, it)| tick < it.last_tick + RECENT_TICKS)
    }
}

fn twin_warning(node: NodeId) -> String {
    format!("two processes run as node {node}; the one that answers at its address is kept")
}
