//! Handles a new connection to a node that has members of this group.
//!
//! While the connection was down, messages may have been lost, and the other node may have restarted or had its disk
//! rolled back. So the replica discards assumptions about that node, and repeats the messages that its members need.

use crate::shard::parts::Environment;
use crate::shard::parts::links::peers::Peers;
use crate::shard::replica::{Group, ShardContext};
use margay_types::mutant::{self, Mutant};
use margay_types::{NodeId, ProcessLife, ReplicaNumber};

impl Group {
    /// Called when a connection is established to the shard that hosts this group on `node`. If `boot_id` differs from
    /// the last known value, the node's process has restarted.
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

    /// Queues a *reminder* for each member on `node`. A reminder lists the terms and acknowledgements that this replica
    /// remembers of the member. From it, the member can detect that its disk was rolled back.
    ///
    /// The reminder must precede all other messages. So this function does not call `step`, which would first process
    /// pending ticks, and these could send messages.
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

    /// Called when the process of `member`'s node has restarted.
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

    /// Notifies the Raft core that `member` is reachable. The core needs to know that in two cases:
    ///
    /// * This replica is the leader.
    /// * This replica is still asking the other members what they remember about it, in order to detect a rollback of
    ///   its own disk.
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
