//! One node, one process: which of two processes with the same data directory a shard lets in.
//!
//! ```text
//!   hello ─┬─ fewer moves than a directory has confirmed ─────> refused for good
//!          ├─ a known copy ─────────────────────────────────────> refused until it answers at the node's address
//!          ├─ another life, with an unknown move or recovery ──> refused until it answers at the node's address
//!          ├─ another life, while the link to the node answers ─> refused; a restarted node is let in a little later
//!          └─ otherwise ───────────────────────────────────────> let in, and reminded
//! ```
//!
//! While two processes dial, the driver asks who answers at the node's address. The other one is a known copy from then
//! on: it loses its link, and does not get it back while the node restarts.
//!
//! A refused hello fences nothing, so copies of all nodes cannot stop the originals. A process that returns after
//! another has acted in its name was never restarted, and asks nobody. So each process that connects is told what its
//! members remember, and is fenced like an older disk if that is more than it has.
//!
//! Not done: two copies that no node sees together cannot be told apart.

use crate::codes::Code;
use crate::shard::parts::reason::reason;
use crate::shard::parts::{Environment, Notice, PeerId};
use crate::shard::replica::ShardContext;
use margay_types::mutant::{self, Mutant};
use margay_types::{NodeId, ProcessLife};
use margay_wire::AnyCode;
use margay_wire::admin::{HealthReason, NodeRow};
use std::collections::{BTreeMap, BTreeSet};

/// How long `health` names a twin after its last hello, in ticks.
const REPORT_TICKS: u64 = 500;

/// How long a probe may take, and a given-up node to end after it, in ticks.
const PROBE_TICKS: u64 = 150;
/// The copies that are remembered of each node. An older one that still dials is found out again.
const COPIES_MAX: usize = 8;

/// The refused processes that are remembered. The one that has been silent longest makes room.
const REFUSED_MAX: usize = 256;

/// Stands for all nodes that a recovered copy has admitted.
const SUCCESSORS: ProcessLife = ProcessLife::new(0);

/// The processes of peers that a shard has met.
#[derive(Debug, Default)]
pub(crate) struct Twins {
    peers: BTreeMap<PeerId, AdmittedProcess>,
    refused: BTreeMap<(NodeId, ProcessLife), RefusedProcess>,
    /// The processes of each node in whose place another one has answered at the node's address. The newest is last.
    copies: BTreeMap<NodeId, Vec<ProcessLife>>,
    /// The process that has answered last at the address of each contested node.
    answering: BTreeMap<NodeId, ProcessLife>,
    /// The ticks of the first and the last answer of each given-up node that runs, by its address.
    given_up: BTreeMap<String, (u64, u64)>,
}

/// A process that wants to be a peer.
#[derive(Clone, Copy)]
pub(crate) struct Caller {
    boot_id: ProcessLife,
    /// The moves that its directory has confirmed.
    move_count: u32,
    /// It claims a move or a recovery that is unknown here.
    is_suspect: bool,
}

impl Caller {
    pub(crate) const fn new(boot_id: ProcessLife, move_count: u32, is_suspect: bool) -> Self {
        Self {
            boot_id,
            move_count,
            is_suspect,
        }
    }
}

/// The process that was let in last as one peer.
#[derive(Debug, Default)]
struct AdmittedProcess {
    boot_id: Option<ProcessLife>,
    /// The moves that its directory had confirmed at its hello.
    move_count: u32,
}

/// A process that was refused.
#[derive(Debug)]
struct RefusedProcess {
    first_tick: u64,
    last_tick: u64,
    /// What operators are told. `None` while it may be the node itself, after a restart.
    text: Option<String>,
}

impl Twins {
    /// Decides on the hello of a peer that is otherwise welcome.
    ///
    /// # Errors
    /// The code of its refusal.
    pub(crate) fn admit<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        peer: PeerId,
        Caller {
            boot_id,
            move_count,
            is_suspect,
        }: Caller,
    ) -> Result<(), AnyCode> {
        let node = peer.node;
        if move_count < context.nodes.confirmed_moves(node) {
            let text = format!(
                "a data directory from which node {node} was moved away was started, and is refused"
            );
            self.refuse(context, node, boot_id, |_| Some(text));
            return Err(AnyCode::MovedAway);
        }
        if self.is_copy(node, boot_id) {
            let text = match context.peers.node_heard_tick(node) {
                Some(_) => two_processes(node),
                None => format!("a copy of node {node} is refused, and the node itself is silent"),
            };
            self.refuse(context, node, boot_id, |_| Some(text));
            return Err(AnyCode::TwinConnected);
        }
        let admitted = self.peers.entry(peer).or_default();
        if is_suspect
            && admitted.boot_id.is_some_and(|it| it != boot_id)
            && self.answering.get(&node) != Some(&boot_id)
        {
            let text = format!(
                "a process claims a move or a recovery of node {node}, and is refused until it answers at its address"
            );
            // The node itself answers there within a moment.
            let is_late = |tick: u64, first_tick| tick > first_tick + PROBE_TICKS;
            let tick = context.alarms.tick();
            self.refuse(context, node, boot_id, |first_tick| {
                is_late(tick, first_tick).then_some(text)
            });
            return Err(AnyCode::TwinConnected);
        }
        let timeout_ticks = u64::from(context.timing.options().election_ticks_max.number());
        if let Some(heard_tick) = context.peers.link_heard_tick(peer)
            && context.alarms.tick() < heard_tick + timeout_ticks
            && admitted.boot_id.is_some_and(|it| it != boot_id)
            && !mutant::is(Mutant::TwinAdmitted)
        {
            // The last beats of a process may arrive after its end, but not for so long.
            let are_two = |first_tick| heard_tick > first_tick + timeout_ticks;
            self.refuse(context, node, boot_id, |first_tick| {
                are_two(first_tick).then(|| two_processes(node))
            });
            return Err(AnyCode::TwinConnected);
        }
        admitted.move_count = move_count;
        admitted.boot_id = Some(boot_id);
        Ok(())
    }

    /// A node has dialed that belongs to a copy of this node, which was recovered.
    pub(crate) fn on_successor<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
    ) {
        let text = format!(
            "node {node} or a copy of it was recovered by force, and the nodes of that history are refused; \
             if the recovery was meant, stop this node"
        );
        self.refuse(context, node, SUCCESSORS, |_| Some(text));
    }

    /// Notes a refusal. `text` gets the tick of the first one of this life.
    fn refuse<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
        boot_id: ProcessLife,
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

    /// The nodes in whose name a process was refused lately. One refusal counts: a node may dial a shard only once.
    pub(crate) fn contested<S: Environment>(&self, context: &ShardContext<S>) -> BTreeSet<NodeId> {
        let processes = self
            .recent(context)
            .filter(|((_, boot_id), _)| *boot_id != SUCCESSORS);
        processes.map(|((node, _), _)| *node).collect()
    }

    /// This process answers at the address of a node. A late answer of an earlier life marks the node itself as a copy,
    /// but the node goes on dialing, and the next answer is its own.
    pub(crate) fn on_probed<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
        node: NodeId,
        boot_id: ProcessLife,
    ) {
        self.answering.insert(node, boot_id);
        let admitted = self.peers.iter().filter(|(peer, _)| peer.node == node);
        let admitted = admitted.filter_map(|(_, it)| it.boot_id);
        let refused = self.recent(context).filter(|((it, _), _)| *it == node);
        let refused: Vec<ProcessLife> = refused.map(|((_, boot_id), _)| *boot_id).collect();
        let copies = self.copies.entry(node).or_default();
        for other in admitted.chain(refused) {
            copies.retain(|it| *it != other);
            copies.push(other);
        }
        copies.retain(|it| *it != boot_id);
        copies.drain(..copies.len().saturating_sub(COPIES_MAX));
    }

    /// A node that a recovery gave up answers at its address. Normally it ends right after that.
    pub(crate) fn on_given_up_answered(&mut self, row: &NodeRow, tick: u64) {
        self.given_up
            .retain(|_, (_, last_tick)| tick < *last_tick + REPORT_TICKS);
        self.given_up
            .entry(row.address.clone())
            .or_insert((tick, tick))
            .1 = tick;
    }

    fn is_copy(&self, node: NodeId, boot_id: ProcessLife) -> bool {
        self.copies
            .get(&node)
            .is_some_and(|it| it.contains(&boot_id))
    }

    /// The connected peers that are known copies, or whose directories lack a move that was confirmed after their
    /// hellos. The moved one is among those, and shows its new count when it connects again.
    pub(crate) fn displaced<S: Environment>(&self, context: &ShardContext<S>) -> Vec<PeerId> {
        let is_displaced = |peer: &PeerId, admitted: &AdmittedProcess| {
            let is_copy = admitted
                .boot_id
                .is_some_and(|it| self.is_copy(peer.node, it));
            (is_copy || admitted.move_count < context.nodes.confirmed_moves(peer.node))
                && context.peers.link_heard_tick(*peer).is_some()
        };
        let displaced = self
            .peers
            .iter()
            .filter(|(peer, admitted)| is_displaced(peer, admitted));
        displaced.map(|(peer, _)| *peer).collect()
    }

    /// The twins that still knock, and the given-up nodes that still answer.
    pub(crate) fn reasons<S: Environment>(&self, context: &ShardContext<S>) -> Vec<HealthReason> {
        let texts: BTreeSet<String> = self
            .recent(context)
            .filter_map(|(_, it)| it.text.clone())
            .collect();
        let named = |text| reason(context.facts.shard, Code::TwinRefused, None, text);
        let tick = context.alarms.tick();
        let running = self
            .given_up
            .iter()
            .filter(|(_, (first, last))| *last > first + PROBE_TICKS && tick < last + REPORT_TICKS);
        let running = running.map(|(address, _)| {
let text = format!("a node that was given up still runs at {address}, and may serve the old history: stop it");
reason(context.facts.shard, Code::NodeGone, None, text) });
        texts.into_iter().map(named).chain(running).collect()
    }

    fn recent<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> impl Iterator<Item = (&(NodeId, ProcessLife), &RefusedProcess)> {
        let tick = context.alarms.tick();
        self.refused
            .iter()
            .filter(move |(_, it)| tick < it.last_tick + REPORT_TICKS)
    }
}

fn two_processes(node: NodeId) -> String {
    format!("two processes run as node {node}; the one that answers at its address is kept")
}
