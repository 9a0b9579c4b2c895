//! What a shard adds to its status, so that an operator's verb can say what a failure would do.

use crate::limits::TICK_NS;
use crate::shard::parts::{Environment, PeerId};
use crate::shard::replica::{Groups, ShardContext};
use margay_raft::Member;
use margay_types::{NodeId, Rules, ShardId};
use margay_wire::admin::{JointVoters, QuorumsReport};
use std::collections::BTreeMap;

/// A link that has carried no beat for this many ticks, beyond a longer election timeout, counts as dead.
const SILENT_TICKS: u64 = 200;

/// When each peer was last heard, or else first missed.
#[derive(Debug, Default)]
pub(super) struct LinkWatch {
    heard_ticks: BTreeMap<PeerId, u64>,
}

impl LinkWatch {
    /// For how many milliseconds no link of each silent node has carried a beat.
    pub(super) fn silences<S: Environment>(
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

    /// Periodic: looks at the links.
    pub(super) fn check<S: Environment>(&mut self, context: &ShardContext<S>) {
        let tick = context.alarms.tick();
        let heard = |peer: PeerId| match context.peers.link_heard_tick(peer) {
            // The first rules have no beats.
            Some(_) if context.rules() == Rules::FIRST => tick,
            Some(heard_tick) => heard_tick,
            None => self.heard_ticks.get(&peer).copied().unwrap_or(tick),
        };
        let peers = context.peers.addresses().iter();
        self.heard_ticks = peers.map(|it| (it.peer, heard(it.peer))).collect();
    }
}

/// The links and the joint configurations of this shard.
pub(super) fn quorums_part<S: Environment>(
    watch: &mut LinkWatch,
    groups: &Groups,
    context: &ShardContext<S>,
) -> QuorumsReport {
    let mut report = QuorumsReport::default();
    watch.check(context);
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
            let halves = [
                nodes(&configuration.outgoing_voters),
                nodes(&configuration.voters),
            ];
            report.joint.push(JointVoters::new(id, halves));
        }
    }
    report
}

/// The report of a node, from those of its shards.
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
