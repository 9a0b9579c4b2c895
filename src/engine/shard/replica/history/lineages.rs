//! Carries the messages by which replicas find out whether their logs have one history, and sets a replica aside whose
//! machine finds two.

use crate::shard::parts::{Environment, Notice, PeerId};
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_machine::StopReason;
use margay_raft::{LineageMessage, Replica, Standing};
use margay_types::{ReplicaNumber, Rules};
use margay_wire::peer::{lineage, write_lineage};

/// A peer sent a message about a lineage.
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
    let before = group.replica.possible_losses().tail_deleted;
    group.step(context, |core, effects| {
        core.on_lineage(envelope.from, &message, effects);
    });
    let deleted = group.replica.possible_losses().tail_deleted;
    if let Some(from) = deleted.filter(|_| deleted != before) {
        context
            .notices
            .push(Notice::of_deleted_tail(group.id(), from));
    }
}

impl Group {
    /// Sends a member a message about a lineage, ahead of the small messages of this turn.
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

    /// Did log time or terms go back in the committed entries? No single history has that.
    pub(crate) fn has_mixed_histories(&self) -> bool {
        let stopped = self.machine.state.stopped();
        stopped.is_some_and(|stopped| stopped.reason == StopReason::WentBack)
    }

    /// Has the machine found two histories, and does the replica still take part?
    pub(crate) fn must_split<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        self.has_mixed_histories()
            && self.replica.standing() != Standing::Split
            && context.versions.rules() >= Rules::HEALING
    }

    pub(crate) fn split_if_mixed<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if self.must_split(context) && context.format.request(Rules::HEALING) {
            self.step(context, Replica::on_mixed_histories);
        }
    }

    /// The lineage describes the log of this replica, and the replica belongs to the newest history that it knows.
    pub(crate) fn check_lineage(&self) {
        let (group, number) = (self.id(), self.history_number());
        let later = self.history().recoveries_since(number).unwrap_or_default();
        assert!(
            later.is_empty(),
            "group {group} belongs to history {number}, but its configuration has the later recoveries {later:?}"
        );
        let (lineage, last) = (
            self.replica.lineage(),
            self.entry_at(self.replica.last_index()),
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
            self.replica.standing() == Standing::Split || lineage.contradiction(&lineage).is_none(),
            "group {group} takes part with a lineage that contradicts itself: {lineage:?}"
        );
    }
}
