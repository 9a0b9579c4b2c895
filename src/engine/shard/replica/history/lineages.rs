//! Connects the Raft core's detection of diverged logs to the network and to the state machine.
//!
//! If a disk is rolled back to an older state, two replicas may commit different entries at the same index. To detect
//! this, replicas exchange their *lineages*, the lists of the terms in their logs. This file sends and receives those
//! messages.
//!
//! The state machine can reveal a divergence too: it stops if terms or timestamps go backwards in the committed
//! entries. No leader writes such a log, so it must be a *mix* of two diverged logs. The replica is then marked as
//! *split*, which excludes it from quorums until an operator intervenes.

use crate::shard::parts::{Environment, Notice, PeerId};
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_machine::StopReason;
use margay_raft::{LineageMessage, Replica, Standing};
use margay_types::ReplicaNumber;
use margay_wire::peer::{lineage, write_lineage};

/// Handles a lineage message from a peer. The message may show the Raft core that entries which it truncated earlier
/// may have been committed. In that case, notifies the operators.
pub(crate) fn on_lineage<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    peer: PeerId,
    body: &[u8],
) {
    let Ok((envelope, message)) = lineage(body) else {
        return;
    };
    let Some(group) = groups.receiver_of(context, peer, &envelope) else {
        return;
    };
    let deleted_before = group.replica.possible_losses().tail_deleted;
    group.step(context, |core, effects| {
        core.on_lineage(envelope.from, &message, effects);
    });
    let deleted = group.replica.possible_losses().tail_deleted;
    if let Some(from) = deleted.filter(|_| deleted != deleted_before) {
        context
            .notices
            .push(Notice::of_deleted_tail(group.id(), from));
    }
}

impl Group {
    /// Sends a lineage message to a member at once, ahead of any small Raft messages that are still being batched.
    pub(crate) fn send_lineage<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        to: ReplicaNumber,
        message: &LineageMessage,
    ) {
        let routing = self.routing();
        if let Some(node) = routing.node_of(to) {
            let mut frame = Vec::new();
            write_lineage(&mut frame, routing.envelope(to), message);
            let peer = context.peers.peer_of(node, self.id());
            context.peers.send_frame(peer, &frame, &mut context.outbox);
        }
    }

    /// Returns whether the machine has stopped because its log is a mix of two diverged logs.
    pub(crate) fn is_log_mixed(&self) -> bool {
        let stopped = self.machine.state.stopped();
        stopped.is_some_and(|stopped| stopped.reason == StopReason::WentBack)
    }

    /// Returns whether the replica's log is a mix, but the replica is not marked as split yet.
    pub(crate) fn needs_split_mark(&self) -> bool {
        self.is_log_mixed() && self.replica.standing() != Standing::Split
    }

    /// Marks the replica as split if `needs_split_mark` holds.
    pub(crate) fn mark_split_if_mixed<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.needs_split_mark() {
            self.step(context, Replica::on_diverged_commits);
        }
    }

    /// Asserts that the lineage matches this replica's log.
    ///
    /// Also asserts that the replica's *history* is up to date with its configuration. A history is the list of the
    /// group's forced recoveries, in which an operator let it continue without its quorum.
    pub(crate) fn check_lineage(&self) {
        let (group, number) = (self.id(), self.history_number());
        let later = self.history().recoveries_since(number).unwrap_or_default();
        assert!(
            later.is_empty(),
            "group {group} belongs to history {number}, but its configuration has the later recoveries {later:?}"
        );
        let (lineage, last) = (
            self.replica.lineage(),
            self.position_at(self.replica.last_index()),
        );
        assert!(
            lineage.last().index <= last.index,
            "the lineage of group {group} goes beyond its last entry {last:?}: {lineage:?}"
        );
        assert!(
            lineage
                .term_at(last.index)
                .is_none_or(|term| term == last.term),
            "the lineage of group {group} has another term for its last entry {last:?}: {lineage:?}"
        );
        assert!(
            self.replica.standing() == Standing::Split
                || lineage.find_divergence(&lineage).is_none(),
            "group {group} takes part with a lineage that contradicts itself: {lineage:?}"
        );
    }
}
