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
        life: ProcessLife,
    ) {
        self.stamps.forget(node);
        let numbers = self.members_at(node);
        if let Some(mut leader) = self.as_leader() {
            leader.on_followers_back(&numbers, context.now_ns);
        }
        self.on_members_back(context, &numbers);
        self.report_chain_again(context, node);
        let is_new_life = self.peer_lives.insert(node, life) != Some(life);
        for number in numbers {
            if is_new_life {
                self.on_new_life(context, number);
            }
            self.on_connected(context, number);
        }
    }

    /// Gathers the reminders for the members on a node. It does not step the core, whose ticks could send first.
    pub(crate) fn remind(&mut self, peers: &mut Peers, node: NodeId, life: ProcessLife) {
        if mutant::is(Mutant::SameLifeTrusted) && self.peer_lives.get(&node) == Some(&life) {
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
    fn on_new_life<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        member: ReplicaNumber,
    ) {
        self.advance_ticks(context);
        self.replica.on_member_restart(member);
        if self.preferred_leader(context) == Some(member) {
            self.tenure.restart(context.alarms.tick());
        }
        self.touch(context);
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
