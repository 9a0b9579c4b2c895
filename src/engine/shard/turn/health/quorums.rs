//! Reports which peers a shard hears from, and which of its groups are in a joint configuration.
//!
//! The `margay` command needs both facts to predict whether the groups would keep their quorums if a node failed or was
//! stopped.
//!
//! A *peer* is a shard of another node. The connection to a peer, called a *link*, carries periodic heartbeats.

use crate::limits::TICK_NS;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::{Groups, ShardContext};
use margay_raft::Member;
use margay_types::{NodeId, ShardId};
use margay_wire::admin::{JointVoters, QuorumsReport};
use std::collections::BTreeMap;

/// A link counts as silent when it has carried no heartbeat for this many ticks. `quorums_part` allows more time if the
/// election timeout is longer than the default.
const SILENT_TICKS: u64 = 200;

/// Tracks when each peer was last heard.
#[derive(Debug, Default)]
pub(super) struct LinkWatch {
    /// The tick at which each peer was last heard. A peer that was never heard has the tick of the first `refresh` that
    /// saw it.
    heard_ticks: BTreeMap<PeerId, u64>,
}

impl LinkWatch {
    /// Returns the nodes whose links have all been silent for `SILENT_TICKS`, each with the length of the silence in
    /// milliseconds. The result is empty except on shard 0.
    pub(super) fn silent_nodes<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> BTreeMap<NodeId, u64> {
        let mut ticks = BTreeMap::new();
        for (peer, heard_tick) in self
            .heard_ticks
            .iter()
            .filter(|_| context.facts.shard == ShardId::FIRST)
        {
            let silent = context.alarms.tick().saturating_sub(*heard_tick);
            ticks
                .entry(peer.node)
                .and_modify(|it: &mut u64| *it = silent.min(*it))
                .or_insert(silent);
        }
        let silent = ticks
            .into_iter()
            .filter(|(node, ticks)| *node != context.node && *ticks >= SILENT_TICKS);
        silent
            .map(|(node, ticks)| (node, ticks * (TICK_NS / 1_000_000)))
            .collect()
    }

    /// Updates the tick at which each peer was last heard. Called periodically, and before each report.
    pub(super) fn refresh<S: Environment>(&mut self, context: &ShardContext<S>) {
        let tick = context.alarms.tick();
        let last_heard_tick = |peer: PeerId| match context.peers.link_heard_tick(peer) {
            Some(heard_tick) => heard_tick,
            None => self.heard_ticks.get(&peer).copied().unwrap_or(tick),
        };
        let peers = context.peers.addresses().iter();
        self.heard_ticks = peers
            .map(|it| (it.peer, last_heard_tick(it.peer)))
            .collect();
    }
}

/// Returns this shard's part of the report: the nodes that it hears, the nodes that are silent, and the old and new
/// voters of each group that is in a joint configuration.
pub(super) fn quorums_part<S: Environment>(
    watch: &mut LinkWatch,
    groups: &Groups,
    context: &ShardContext<S>,
) -> QuorumsReport {
    let mut report = QuorumsReport::default();
    watch.refresh(context);
    for (peer, heard_tick) in &watch.heard_ticks {
        if context.alarms.tick() >= heard_tick + SILENT_TICKS + context.timing.extra_ticks() {
            report.silent.push((context.facts.shard, peer.node));
        } else if context.peers.link_heard_tick(*peer).is_some() {
            report.heard.push(peer.node);
        }
    }
    for (id, group) in groups.iter() {
        let configuration = group.replica.configuration();
        if !configuration.outgoing_voters.is_empty() {
            let nodes = |voters: &[Member]| voters.iter().map(|it| it.node).collect();
            let voter_sets = [
                nodes(&configuration.outgoing_voters),
                nodes(&configuration.voters),
            ];
            report.joint.push(JointVoters::new(id, voter_sets));
        }
    }
    report
}

/// Merges the reports of the shards into one report for the node.
pub(super) fn merge_quorums(parts: impl Iterator<Item = QuorumsReport>) -> QuorumsReport {
    let mut all = QuorumsReport::default();
    for part in parts {
        all.heard.extend(part.heard);
        all.silent.extend(part.silent);
        all.joint.extend(part.joint);
    }
    all.heard.sort_unstable();
    all.heard.dedup();
    all.silent.dedup();
    all
}
