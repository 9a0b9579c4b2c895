//! A node that is draining or leaving.
//!
//! ```text
//!   draining, leaving   each shard hands over what it leads, and campaigns only after the others
//!   leaving             each shard refuses invitations ── how many it holds ──> shard 0 ── none ──> leader of group 0
//! ```
//!
//! Group 0 may be wrong about who holds what, for example after a recovery. So a node is gone only on its own word. The
//! word names the table by which the node leaves, and so does not count for a later attempt.

use crate::shard::links::message::{SiblingMessage, Word};
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::{GroupId, NodeId, Revision, ShardId};
use margay_wire::admin::{NodeChange, NodeState};
use margay_wire::peer::NodeWord;

impl<S: Seams> Shard<S> {
    /// Periodic: does what the table says about this node.
    pub(crate) fn follow_own_row(&mut self) {
        self.persist_nodes();
        self.commit_addresses();
        let is_shedding = self.context.nodes.is_shedding(self.context.node);
        if std::mem::replace(&mut self.membership.nodes.was_shedding, is_shedding) || is_shedding {
            for group in self.groups.values_mut() {
                group.replica.set_reluctant(is_shedding);
            }
        }
        if is_shedding {
            self.shed_leaderships();
        }
        if self.is_leaving() {
            self.report_held();
        }
    }

    /// Is this node leaving? Then it takes no new replica but one of group 0.
    pub(super) fn is_leaving(&self) -> bool {
        self.context.nodes.state_of(self.context.node) == Some(NodeState::Leaving)
    }

    /// Hands over the groups that have a voter on a node that may lead.
    fn shed_leaderships(&mut self) {
        for group in self.groups.values_mut().filter(|group| group.is_leading()) {
            let voters = group.replica.configuration().voters.iter();
            let heirs = voters.filter(|voter| !self.context.nodes.is_shedding(voter.node));
            let heirs: Vec<_> = heirs.map(|voter| voter.number).collect();
            if !heirs.is_empty() {
                group.hand_over(&mut self.context, |member| {
                    member.applies && heirs.contains(&member.number)
                });
            }
        }
    }

    fn report_held(&mut self) {
        let damaged = self.repairs.damaged().iter().map(|damaged| damaged.group);
        let groups = self.groups.keys().chain(damaged);
        let count = groups.filter(|group| *group != GroupId::SYSTEM).count();
        let count = count + usize::from(self.membership.pending.has_invited());
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let revision = self.context.nodes.revision.clone();
        if self.facts.shard != ShardId::FIRST {
            let word = SiblingMessage(Word::Held { revision, count });
            return self.context.send_sibling(ShardId::FIRST, word);
        }
        self.on_held(ShardId::FIRST, revision.clone(), count);
        // After a restart the node must refuse invitations, too.
        if self.held_count() == Some(0) && self.membership.nodes.is_durable() {
            self.tell_first_shards(&NodeWord::Empty(revision).frame());
        }
    }

    /// A shard of this node, which leaves by the table of `revision`, holds so many replicas.
    pub(crate) fn on_held(&mut self, shard: ShardId, revision: Revision, count: u32) {
        self.membership.nodes.held.insert(shard, (revision, count));
    }

    /// The replicas of all shards. `None` unless each has said that it leaves by the present table.
    pub(super) fn held_count(&self) -> Option<u32> {
        let mut counts = (0..self.facts.shard_count).map(|shard| {
            let (revision, count) = self.membership.nodes.held.get(&ShardId::new(shard))?;
            (*revision == self.context.nodes.revision).then_some(*count)
        });
        counts.try_fold(0_u32, |sum, count| Some(sum.saturating_add(count?)))
    }

    /// A leaving node holds nothing. The leader of group 0 lets it go, unless a group still counts on it.
    pub(super) fn on_node_empty(&mut self, node: NodeId, revision: &Revision) {
        if self.demand_system_leader().is_err() {
            return;
        }
        let table = self.applied_table();
        let table = table.filter(|table| table.revision == *revision);
        let Some(row) = table.as_ref().and_then(|table| table.node(node)) else {
            return;
        };
        if row.state == NodeState::Leaving && self.is_vacated(node) {
            // The node repeats its word.
            let _ = self.propose_to_system(None, &NodeChange::Release(row.incarnation));
        }
    }
}
