//! Carries out the duties of a node that is draining or leaving. A *draining* node gives up its leaderships, for
//! example before a reboot. A *leaving* node also gives up its replicas, and is then released from the cluster. In
//! either state, a node is said to be *shedding*.
//!
//! The states are set in the *node table*, the cluster's list of its nodes. The table belongs to group 0, the metadata
//! group.
//!
//! On a shedding node, each shard transfers its leaderships, and lets the other voters campaign first. On a leaving
//! node, each shard also refuses new replicas (except of group 0), and reports its number of replicas to shard 0. When
//! the sum is 0, shard 0 reports to the other nodes that this node is empty.
//!
//! The leader of group 0 waits for that report before it releases the node. Its own records of the replicas may be
//! wrong, for example after an operator has recovered group 0 by force. The report names the revision of the node
//! table, so an old report does not count for a later attempt to leave.

use super::{applied_table, send_to_first_shards};
use crate::shard::control::SystemGroup;
use crate::shard::control::changes::Changes;
use crate::shard::control::nodes::NodeTableCopy;
use crate::shard::parts::{Environment, SiblingMessage, SiblingPayload};
use crate::shard::repair::Repairs;
use crate::shard::replica::{Groups, ShardContext};
use margay_types::{GroupId, NodeId, Revision, ShardId};
use margay_wire::admin::{NodeChange, NodeState};
use margay_wire::peer::NodeMessage;
use std::collections::BTreeMap;

/// The pause before a group's leadership is transferred for the second time. Each further pause is four times as long,
/// up to `SHEDDING_PAUSE_TICKS_MAX`.
const SHEDDING_PAUSE_TICKS_MIN: u64 = 50;
const SHEDDING_PAUSE_TICKS_MAX: u64 = 3_000;

/// A shard's state for the draining or leaving of its node.
#[derive(Debug, Default)]
pub(crate) struct Departure {
    /// The last report of each shard: the revision of the node table that the shard had, and its number of replicas.
    /// Only shard 0 collects these.
    replica_counts: BTreeMap<ShardId, (Revision, u32)>,
    /// Whether the node was draining or leaving at the last check.
    was_shedding: bool,
    /// For each group whose leadership was transferred: the earliest tick for another transfer, and the length of that
    /// pause.
    transfer_backoffs: BTreeMap<GroupId, (u64, u64)>,
}

impl Departure {
    /// Transfers leaderships if the node table says that this node is draining or leaving. If the node is leaving, also
    /// reports the remaining replicas. Called periodically.
    ///
    /// `is_creating_replica` is true while this shard is creating a replica at the request of a group's leader, or to
    /// restart a lost group. That replica counts as remaining.
    pub(crate) fn drain_or_leave<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        nodes: &NodeTableCopy<S::Disk>,
        repairs: &Repairs,
        is_creating_replica: bool,
    ) {
        let is_shedding = context.nodes.sheds_leadership(context.node);
        if std::mem::replace(&mut self.was_shedding, is_shedding) || is_shedding {
            for group in groups.values_mut() {
                group.replica.set_reluctant(is_shedding);
            }
        }
        match is_shedding {
            true => self.shed_leaderships(groups, context),
            false => self.transfer_backoffs.clear(),
        }
        if context.is_leaving() {
            self.report_replicas(groups, context, nodes, repairs, is_creating_replica);
        }
    }

    /// Starts to transfer the leadership of the groups that this shard leads. A group is skipped if all its voters are
    /// on nodes that are draining or leaving.
    ///
    /// Repeated transfers of one group back off exponentially. Each transfer interrupts the group, and the leadership
    /// returns to this node if no other voter can win an election.
    fn shed_leaderships<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
    ) {
        let tick = context.alarms.tick();
        self.transfer_backoffs
            .retain(|_, (next_tick, _)| tick < *next_tick + SHEDDING_PAUSE_TICKS_MAX);
        for group in groups.values_mut().filter(|group| group.is_leading()) {
            let voters = group.replica.configuration().voters.iter();
            let successors = voters.filter(|voter| !context.nodes.sheds_leadership(voter.node));
            let successors: Vec<_> = successors.map(|voter| voter.number).collect();
            let (next_tick, pause_ticks) = self
                .transfer_backoffs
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
                self.transfer_backoffs
                    .insert(group.id(), (tick + pause_ticks, pause_ticks));
            }
        }
    }

    /// Reports this shard's number of replicas to shard 0. The number includes damaged replicas, and excludes the
    /// replica of group 0. If the sum over all shards is 0, shard 0 reports to the other nodes that this node is empty.
    fn report_replicas<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        nodes: &NodeTableCopy<S::Disk>,
        repairs: &Repairs,
        is_creating_replica: bool,
    ) {
        let damaged = repairs.damaged().iter().map(|damaged| damaged.group);
        let groups = groups.keys().chain(damaged);
        let count = groups.filter(|group| *group != GroupId::SYSTEM).count();
        let count = count + usize::from(is_creating_replica);
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let revision = context.nodes.revision.clone();
        if context.facts.shard != ShardId::FIRST {
            let message = SiblingMessage(SiblingPayload::ReplicasHeld { revision, count });
            return context.send_sibling(ShardId::FIRST, message);
        }
        self.on_replica_count(ShardId::FIRST, revision.clone(), count);
        // Report only once the node table is on disk, so that the node keeps refusing new replicas after a restart.
        if self.total_replica_count(context) == Some(0) && nodes.is_durable() {
            send_to_first_shards(context, &NodeMessage::Empty(revision).frame());
        }
    }

    /// Records a shard's report that it has `count` replicas left. `revision` is that of the shard's node table.
    pub(crate) fn on_replica_count(&mut self, shard: ShardId, revision: Revision, count: u32) {
        self.replica_counts.insert(shard, (revision, count));
    }

    /// Returns the number of replicas on all shards, not counting group 0. Returns `None` unless every shard has
    /// reported for the current revision of the node table.
    pub(super) fn total_replica_count<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> Option<u32> {
        let mut counts = (0..context.facts.shard_count).map(|shard| {
            let (revision, count) = self.replica_counts.get(&ShardId::new(shard))?;
            (*revision == context.nodes.revision).then_some(*count)
        });
        counts.try_fold(0_u32, |sum, count| Some(sum.saturating_add(count?)))
    }
}

/// Handles a leaving node's report that it has no replicas left, apart from group 0. If this node leads group 0, it
/// proposes to release the leaving node.
///
/// The report is ignored while the leaving node is a voter of group 0, or is a current or planned member of another
/// group. It is also ignored if `revision` is not that of the current node table.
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
        // Ignore a failure, because the leaving node repeats its report.
        let _ = system.propose(None, &NodeChange::Release(row.incarnation));
    }
}
