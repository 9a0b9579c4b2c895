//! Handles a new connection to a node that has members of this group.
//!
//! While the connection was down, messages may have been lost. The other node may also have restarted, or had its disk
//! rolled back to an older state. So the replica discards its assumptions about that node, and repeats the messages
//! that the members there need.

use crate::shard::parts::Environment;
use crate::shard::parts::links::peers::Peers;
use crate::shard::replica::{Group, ShardContext};
use margay_types::mutant::{self, Mutant};
use margay_types::{BootId, NodeId, ReplicaNumber};

impl Group {
    /// Called when a connection is established to the shard that hosts this group on `node`. `boot_id` identifies the
    /// current run of that node's process. If it is new to this replica, the node counts as restarted.
    pub(crate) fn on_peer_up<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        node: NodeId,
        boot_id: BootId,
    ) {
        // The node must prove again that its group with this id is the same group as this one.
        self.stamps.forget(node);
        let member_numbers = self.members_on_node(node);
        if let Some(mut leader) = self.as_leader() {
            leader.on_followers_reconnected(&member_numbers, context.now_ns);
        }
        self.on_members_reconnected(context, &member_numbers);
        // The *chain* is the hash of the machine's results, which replicas compare. Its last report may have been lost.
        self.report_chain_again(context, node);
        let has_restarted = self.peer_boot_ids.insert(node, boot_id) != Some(boot_id);
        for number in member_numbers {
            if has_restarted {
                self.on_member_restart(context, number);
            }
            self.on_connected(context, number);
        }
    }

    /// Queues a *reminder* for each member on `node`, once the core's rollback checks are enabled. A reminder lists the
    /// terms and acknowledgements that this replica has seen from the member. If the member no longer remembers them,
    /// its disk was rolled back.
    ///
    /// The reminder must precede all other messages. So this function calls the Raft core directly: `Group::step` would
    /// first process elapsed timer ticks, which could send messages.
    pub(crate) fn queue_reminders(&mut self, peers: &mut Peers, node: NodeId, boot_id: BootId) {
        if mutant::is(Mutant::SameBootIdTrusted) && self.peer_boot_ids.get(&node) == Some(&boot_id)
        {
            return;
        }
        for number in self.members_on_node(node) {
            if let Some(reminder) = self.replica.on_new_connection(number) {
                peers.send(node, self.routing().envelope(number), &reminder);
            }
        }
    }

    fn members_on_node(&self, node: NodeId) -> Vec<ReplicaNumber> {
        let members = self.replica.configuration().members();
        let on_node = members.filter(|member| member.node == node);
        on_node.map(|member| member.number).collect()
    }

    /// Tells the Raft core that the process of `member`'s node has restarted. If `member` is the group's preferred
    /// leader, also restarts the delay before leadership is moved to it.
    fn on_member_restart<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        member: ReplicaNumber,
    ) {
        self.advance_ticks(context);
        self.replica.on_member_restart(member);
        if self.preferred_leader(context) == Some(member) {
            self.tenure.restart_wait(context.alarms.tick());
        }
        self.mark_ready(context);
    }

    /// Notifies the Raft core that `member` is reachable. Only two kinds of replica need to know that:
    ///
    /// * The leader.
    /// * A replica whose *recall* is incomplete. It is still asking the other members what they remember about it, to
    ///   find out whether its own disk was rolled back.
    pub(crate) fn on_connected<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        member: ReplicaNumber,
    ) {
        if !self.replica.is_recall_complete() || self.replica.is_leader() {
            self.step(context, |core, effects| {
                core.resend_after_connect(member, effects)
            });
        }
    }
}
