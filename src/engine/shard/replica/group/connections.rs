//! What a replica does when there is a new connection to one of its members.

use crate::shard::parts::Environment;
use crate::shard::parts::links::peers::Peers;
use crate::shard::replica::{Group, ShardContext};
use margay_types::mutant::{self, Mutant};
use margay_types::{NodeId, ProcessLife, ReplicaNumber};

impl Group {
    /// There is a new connection to the shard that has this group on another node.
    pub(crate) fn on_peer_up<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
        boot_id: ProcessLife,
    ) {
        self.stamps.forget(node);
        let numbers = self.members_at(node);
        if let Some(mut leader) = self.as_leader() {
            leader.on_followers_reconnected(&numbers, context.now_ns);
        }
        self.on_members_reconnected(context, &numbers);
        self.report_chain_again(context, node);
        let has_restarted = self.peer_boot_ids.insert(node, boot_id) != Some(boot_id);
        for number in numbers {
            if has_restarted {
                self.on_member_restart(context, number);
            }
            self.on_connected(context, number);
        }
    }

    /// Gathers the reminders for the members on a node. It does not step the core, whose ticks could send first.
    pub(crate) fn queue_reminders(
        &mut self,
        peers: &mut Peers,
        node: NodeId,
        boot_id: ProcessLife,
    ) {
        if mutant::is(Mutant::SameLifeTrusted) && self.peer_boot_ids.get(&node) == Some(&boot_id) {
            return;
        }
        for number in self.members_at(node) {
            if let Some(reminder) = self.replica.on_new_connection(number) {
                peers.send(node, self.routing().envelope(number), &reminder);
            }
        }
    }

    fn members_at(&self, node: NodeId) -> Vec<ReplicaNumber> {
        let members = self.replica.configuration().members();
        let there = members.filter(|member| member.node == node);
        there.map(|member| member.number).collect()
    }

    /// The process of that member's node was restarted.
    fn on_member_restart<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        member: ReplicaNumber,
    ) {
        self.advance_ticks(context);
        self.replica.on_member_restart(member);
        if self.preferred_leader(context) == Some(member) {
            self.tenure.restart(context.alarms.tick());
        }
        self.mark_ready(context);
    }

    /// There is a new connection to the node of that member.
    pub(crate) fn on_connected<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        member: ReplicaNumber,
    ) {
        if !self.replica.is_recall_complete() || self.replica.is_leader() {
            self.step(context, |core, effects| core.on_connected(member, effects));
        }
    }
}
