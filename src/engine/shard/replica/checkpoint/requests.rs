//! When a checkpoint is taken: a follower asks, the leader proposes an entry, and each replica begins when it applies
//! that entry.

use crate::limits::{CHECKPOINT_DELAY_BYTES_MAX, CHECKPOINT_DELAY_NS_MAX};
use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Leader, ShardContext};
use crate::storage::SpaceLevel;
use margay_raft::{EntryKind, MemberProgress, Position, Round};
use margay_types::{GroupId, Index, ReplicaNumber, Rules};

impl Group {
    /// Would a restart begin with other versions than those in force: older ones, or those of the binary that runs
    /// then? A new checkpoint prevents that.
    pub(crate) fn needs_versioned_checkpoint(&self) -> bool {
        self.machine.host.rules() > Rules::FIRST
            && !self.checkpoints.is_versioned
            && self.id() != GroupId::SYSTEM
    }

    /// Should a leader propose a checkpoint? Yes if the log has grown enough, or if this group prevents the log from
    /// freeing space. In the second case it is useful even without new entries, because the old checkpoint may occupy
    /// that space.
    pub(crate) fn wants_checkpoint(&self, holds_space: bool) -> bool {
        let trigger_bytes = self
            .checkpoints
            .trigger_bytes(self.machine.host.session_count());
        let is_due = self.machine.triggers.appended_bytes >= trigger_bytes
            || self.machine.triggers.has_skip
            || self.machine.triggers.has_shrunk
            || self.needs_versioned_checkpoint();
        self.checkpoints.writing.is_none() && (holds_space || is_due)
    }

    /// Asks the leader for a checkpoint if this group prevents the log of this follower from freeing space. The leader
    /// cannot know that: its own log may belong to a different shard, or to a node with fewer groups, and have plenty
    /// of space. A follower that is behind or has stopped does not ask for that: it has not taken earlier checkpoints,
    /// so more would not help. But a stopped one may need the state from behind the entry that stopped it.
    pub(super) fn ask_for_checkpoint(&mut self, holds_space: bool) {
        let is_current = self.machine.host.applied_index() == self.replica.commit_index()
            && !self.is_rebuilding();
        let would_take_it =
            is_current && self.machine.state.is_running() && !self.is_writing_checkpoint();
        self.machine.triggers.needs_newer_state &= !self.machine.state.is_running();
        let is_wanted = (holds_space && would_take_it) || self.machine.triggers.needs_newer_state;
        self.replica.set_wants_checkpoint(is_wanted);
    }

    /// Takes a checkpoint without an entry that requests it. This is needed if the log accepts no more entries and this
    /// group prevents it from freeing space: the request could not be stored either. The log has a reserve for this
    /// case.
    pub(super) fn force_local_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let applied = self.machine.host.applied_index();
        let waits = self.as_leader().is_some_and(|leader| {
            leader.has_pending_housekeeping() || leader.replica.is_transferring()
        });
        let helps = applied > self.checkpoints.newest || applied == self.replica.last_index();
        let waits = waits || (helps && self.replica.leader().is_none());
        let is_stuck = context.log.space_level() >= SpaceLevel::Hard
            || (waits && context.log.uses_damaged_segment(self.id()));
        let has_applied =
            applied > Index::ZERO && !self.is_rebuilding() && !self.machine.host.is_paused();
        if is_stuck
            && has_applied
            && self.machine.state.is_running()
            && !self.is_writing_checkpoint()
        {
            let at = Position {
                term: self.machine.host.term(),
                index: self.machine.host.applied_index(),
            };
            self.begin_checkpoint(context, at);
            self.mark_ready(context);
        }
    }

    /// The entry of a checkpoint was applied. It serves all requests so far: a member that needs more asks again.
    pub(crate) fn on_checkpoint_entry<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
    ) {
        self.replica.set_wants_checkpoint(false);
        if let Some(leader) = self.as_leader() {
            leader.state.streams.is_checkpoint_wanted = false;
            leader.state.streams.served_round = leader.replica.next_round();
        }
        self.begin_checkpoint(context, at);
    }

    /// Lets a checkpoint that would only free space wait for a backlog of timers, and returns whether it does. It would
    /// write what is about to go, and make each timer copy its part of the state, when the core is busiest.
    pub(super) fn delay_checkpoint<S: Environment>(&mut self, context: &ShardContext<S>) -> bool {
        let now = self.machine.host.log_time();
        let has_backlog = self.machine.host.tick_due().is_some_and(|due| due <= now);
        let log = &context.log;
        let may_grow = log.space_level() == SpaceLevel::Free
            && log.entry_bytes() < CHECKPOINT_DELAY_BYTES_MAX
            && log.used_segments() < log.segments_left();
        if !has_backlog || !may_grow || log.uses_damaged_segment(self.id()) {
            return false;
        }
        let since_ns = self
            .checkpoints
            .delayed_since_ns
            .get_or_insert(context.now_ns);
        context.now_ns - *since_ns < CHECKPOINT_DELAY_NS_MAX
    }
}

impl Leader<'_> {
    /// Proposes a checkpoint, unless another entry of the leader's upkeep is under way.
    pub(super) fn propose_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.has_pending_housekeeping()
            && self.has_applied_own_term()
            && self.machine.state.is_running()
        {
            self.append_housekeeping(context, EntryKind::Checkpoint, &[]);
        }
    }

    /// A member asks for a checkpoint. One with a running machine may lack even the entry of the newest checkpoint. It
    /// cannot know that, and another one would not reach it either. One without a machine asks until it is offered
    /// the newest, which may first wait for vouchers.
    pub(crate) fn on_checkpoint_wanted<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        member: ReplicaNumber,
        round: Round,
    ) {
        let newest = self.checkpoints.newest;
        let is_served = Some(round) <= self.state.streams.served_round;
        let mut streams = self.state.streams.outgoing.iter();
        let awaits_offer = self.has_pending_housekeeping()
            || self.checkpoints.writing.is_some()
            || streams.any(|it| it.to == member && !it.has_offered(newest, context.now_ns));
        let lacks_newest = |it: MemberProgress| {
            it.number == member
                && if it.applies {
                    it.match_index < newest || is_served
                } else {
                    awaits_offer
                }
        };
        if !self.replica.progress().any(lacks_newest) {
            self.state.streams.is_checkpoint_wanted = true;
            context.housekeeping.add(self.id());
        }
    }
}
