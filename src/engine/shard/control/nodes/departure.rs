//! A node that is draining or leaving.
//!
//! ```text
//!   draining, leaving   each shard hands over what it leads, and campaigns only after the others
//!   leaving             each shard refuses invitations ── how many it holds ──> shard 0 ── none ──> leader of group 0
//! ```
//!
//! Group 0 may be wrong about who holds what, for example after a recovery. So a node is gone only once it reports that
//! it is empty. The report names the revision of the table of nodes, so it does not count for a later attempt to leave.

use super::{applied_table, send_to_first_shards};
use crate::shard::control::SystemGroup;
use crate::shard::control::changes::Changes;
use crate::shard::control::nodes::NodeTableCopy;
use crate::shard::parts::{Environment, SiblingMessage, SiblingPayload};
use crate::shard::repair::Repairs;
use crate::shard::replica::{Groups, ShardContext};
use margay_types::{GroupId, NodeId, Revision, ShardId};
use margay_wire::admin::{NodeChange, NodeState};
use margay_wire::peer::NodeWord;
use std::collections::BTreeMap;

/// The pause before a group is handed over for the second time, and the longest one.
const SHEDDING_PAUSE_TICKS_MIN: u64 = 50;
const SHEDDING_PAUSE_TICKS_MAX: u64 = 3_000;

/// What a shard knows of the departure of its node.
#[derive(Debug, Default)]
pub(crate) struct Departure {
    /// On shard 0, what each shard has said last: by which table it leaves, and how many replicas it holds.
    held: BTreeMap<ShardId, (Revision, u32)>,
    /// Whether the replicas of this shard were last told to let others campaign first.
    was_shedding: bool,
    /// For each group that was handed over: from which tick it may be again, and the pause before that.
    handed_over: BTreeMap<GroupId, (u64, u64)>,
}

impl Departure {
    /// Periodic: does what the table says about this node.
    pub(crate) fn follow_own_row<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        nodes: &NodeTableCopy<S::Disk>,
        repairs: &Repairs,
        has_invited: bool,
    ) {
        let is_shedding = context.nodes.is_shedding(context.node);
        if std::mem::replace(&mut self.was_shedding, is_shedding) || is_shedding {
            for group in groups.values_mut() {
                group.replica.set_reluctant(is_shedding);
            }
        }
        match is_shedding {
            true => self.shed_leaderships(groups, context),
            false => self.handed_over.clear(),
        }
        if context.is_leaving() {
            self.report_held(groups, context, nodes, repairs, has_invited);
        }
    }

    /// Hands over the groups that have a voter on a node that may lead. If no other can win, the lead returns, and each
    /// attempt interrupts the group. So the attempts become rarer.
    fn shed_leaderships<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
    ) {
        let tick = context.alarms.tick();
        self.handed_over
            .retain(|_, (next_tick, _)| tick < *next_tick + SHEDDING_PAUSE_TICKS_MAX);
        for group in groups.values_mut().filter(|group| group.is_leading()) {
            let voters = group.replica.configuration().voters.iter();
            let successors = voters.filter(|voter| !context.nodes.is_shedding(voter.node));
            let successors: Vec<_> = successors.map(|voter| voter.number).collect();
            let (next_tick, pause_ticks) = self
                .handed_over
                .get(&group.id())
                .copied()
                .unwrap_or_default();
            if successors.is_empty() || tick < next_tick || group.replica.is_transferring() {
                continue;
            }
            group.hand_over(context, |member| {
                member.applies && successors.contains(&member.number)
            });
            if group.replica.is_transferring() {
                let pause_ticks =
                    (4 * pause_ticks).clamp(SHEDDING_PAUSE_TICKS_MIN, SHEDDING_PAUSE_TICKS_MAX);
                self.handed_over
                    .insert(group.id(), (tick + pause_ticks, pause_ticks));
            }
        }
    }

    fn report_held<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        nodes: &NodeTableCopy<S::Disk>,
        repairs: &Repairs,
        has_invited: bool,
    ) {
        let damaged = repairs.damaged().iter().map(|damaged| damaged.group);
        let groups = groups.keys().chain(damaged);
        let count = groups.filter(|group| *group != GroupId::SYSTEM).count();
        let count = count + usize::from(has_invited);
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let revision = context.nodes.revision.clone();
        if context.facts.shard != ShardId::FIRST {
            let message = SiblingMessage(SiblingPayload::ReplicasHeld { revision, count });
            return context.send_sibling(ShardId::FIRST, message);
        }
        self.on_held(ShardId::FIRST, revision.clone(), count);
        // After a restart the node must refuse invitations, too.
        if self.held_count(context) == Some(0) && nodes.is_durable() {
            send_to_first_shards(context, &NodeWord::Empty(revision).frame());
        }
    }

    /// A shard of this node, which leaves by the table of `revision`, holds so many replicas.
    pub(crate) fn on_held(&mut self, shard: ShardId, revision: Revision, count: u32) {
        self.held.insert(shard, (revision, count));
    }

    /// The replicas of all shards. `None` unless each has said that it leaves by the present table.
    pub(super) fn held_count<S: Environment>(&self, context: &ShardContext<S>) -> Option<u32> {
        let mut counts = (0..context.facts.shard_count).map(|shard| {
            let (revision, count) = self.held.get(&ShardId::new(shard))?;
            (*revision == context.nodes.revision).then_some(*count)
        });
        counts.try_fold(0_u32, |sum, count| Some(sum.saturating_add(count?)))
    }
}

/// A leaving node holds nothing. The leader of group 0 lets it go, unless a group still counts on it.
pub(crate) fn on_node_empty<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    changes: &Changes,
    node: NodeId,
    revision: &Revision,
) {
    if system.require_leader().is_err() {
        return;
    }
    let table = applied_table(system);
    let table = table.filter(|table| table.revision == *revision);
    let Some(row) = table.as_ref().and_then(|table| table.node(node)) else {
        return;
    };
    if row.state == NodeState::Leaving && changes.is_vacated(system, node) {
        // The node repeats its word.
        let _ = system.propose(None, &NodeChange::Release(row.incarnation));
    }
}
