//! Decides when a group takes a checkpoint (a snapshot of its state).
//!
//! The leader proposes a `Checkpoint` entry, either for its own reasons or because a follower has asked. A replica
//! starts to write a checkpoint when it applies that entry, unless it is already writing or receiving one. A replica
//! that needs to free space, but cannot get such an entry, takes a checkpoint by itself.

use crate::limits::{CHECKPOINT_DELAY_BYTES_MAX, CHECKPOINT_DELAY_NS_MAX};
use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Leader, ShardContext};
use crate::storage::SpaceLevel;
use margay_raft::{EntryKind, MemberProgress, Position, Round};
use margay_types::{GroupId, Index, ReplicaNumber, Rules};

impl Group {
    /// Returns whether a checkpoint is needed to record the group's current machine version and cluster version
    /// (`Rules`) on disk. Without that record, a restart would use older versions, or the versions of the restarted
    /// binary. Always returns `false` for group 0, the metadata group.
    pub(crate) fn needs_versioned_checkpoint(&self) -> bool {
        self.machine.host.rules() > Rules::FIRST
            && !self.checkpoints.are_versions_stored
            && self.id() != GroupId::SYSTEM
    }

    /// Returns whether a leader should propose a checkpoint. It should if no checkpoint is being written, and any of
    /// these conditions is met:
    ///
    /// * The log has grown enough, or the state has shrunk.
    /// * An operator has made the machine skip a failing callback, or lost log entries.
    /// * `is_requested` is set, typically because this group prevents a log from freeing space. A checkpoint then helps
    ///   even without new entries, because the old checkpoint itself may occupy the space.
    pub(crate) fn wants_checkpoint(&self, is_requested: bool) -> bool {
        let trigger_bytes = self
            .checkpoints
            .trigger_bytes(self.machine.host.session_count());
        let is_due = self.machine.triggers.appended_bytes >= trigger_bytes
            || self.machine.triggers.has_applied_skip
            || self.machine.triggers.has_shrunk;
        self.checkpoints.writing.is_none() && (is_requested || is_due)
    }

    /// Sets whether this follower asks its leader for a checkpoint. It asks in two cases:
    ///
    /// * `is_requested` is set, and the follower could take a checkpoint now. For that, it must be up to date, have a
    ///   running machine, and not be writing a checkpoint already.
    /// * The follower's machine has stopped, and it needs a checkpoint that includes the entry that stopped it.
    ///
    /// `is_requested` is typically set because this group prevents the local log from freeing space. The follower has
    /// to ask, because the leader's own log may have plenty of space.
    pub(super) fn update_checkpoint_request(&mut self, is_requested: bool) {
        let is_up_to_date = self.machine.host.applied_index() == self.replica.commit_index()
            && !self.is_rebuilding();
        let could_take_one =
            is_up_to_date && self.machine.state.is_running() && !self.is_writing_checkpoint();
        self.machine.triggers.needs_newer_state &= !self.machine.state.is_running();
        let is_wanted = (is_requested && could_take_one) || self.machine.triggers.needs_newer_state;
        self.replica.set_wants_checkpoint(is_wanted);
    }

    /// Takes a checkpoint without a `Checkpoint` entry, if waiting for such an entry would not work. Called when a
    /// checkpoint was requested, typically to free log space. Waiting does not work in two cases:
    ///
    /// * The log is full. It has no space for the entry, but it has a reserve for the checkpoint itself.
    /// * The group uses a damaged log segment, and the entry would be delayed. The causes of a delay are an election, a
    ///   leadership transfer, and another entry that the leader must apply first.
    ///
    /// Does nothing unless the machine is running and its state is complete.
    pub(super) fn checkpoint_locally_if_stuck<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) {
        let applied = self.machine.host.applied_index();
        let is_entry_delayed = self.as_leader().is_some_and(|leader| {
            leader.has_pending_housekeeping() || leader.replica.is_transferring()
        });
        let would_help = applied > self.checkpoints.newest || applied == self.replica.last_index();
        let is_entry_delayed = is_entry_delayed || (would_help && self.replica.leader().is_none());
        let is_stuck = context.log.space_level() >= SpaceLevel::Hard
            || (is_entry_delayed && context.log.uses_damaged_segment(self.id()));
        let has_complete_state =
            applied > Index::ZERO && !self.is_rebuilding() && !self.machine.host.is_paused();
        if is_stuck
            && has_complete_state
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

    /// Called when a `Checkpoint` entry was applied. Starts the checkpoint, unless another is being written or
    /// received, and clears the pending requests for one. A member that still needs a checkpoint afterwards asks again.
    pub(crate) fn on_checkpoint_entry<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        at: Position,
    ) {
        self.replica.set_wants_checkpoint(false);
        if let Some(leader) = self.as_leader() {
            leader.state.streams.is_checkpoint_wanted = false;
            leader.state.streams.announcing_round = leader.replica.next_round();
        }
        self.begin_checkpoint(context, at);
    }

    /// Returns whether a checkpoint that is requested but not due should be postponed, because the machine has overdue
    /// timers. The postponement lasts at most `CHECKPOINT_DELAY_NS_MAX`, and only while the log has space to grow and
    /// the group uses no damaged segment.
    ///
    /// The checkpoint would write data that the timers are about to delete. It would also slow the timers down when the
    /// CPU core is busiest: the state is copy-on-write during a checkpoint, so each timer must copy the part that it
    /// changes.
    pub(super) fn should_delay_checkpoint<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
    ) -> bool {
        let now = self.machine.host.log_time();
        let has_backlog = self.machine.host.tick_due().is_some_and(|due| due <= now);
        let log = &context.log;
        let log_may_grow = log.space_level() == SpaceLevel::Free
            && log.entry_bytes() < CHECKPOINT_DELAY_BYTES_MAX
            && log.used_segments() < log.segments_left();
        if !has_backlog || !log_may_grow || log.uses_damaged_segment(self.id()) {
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
    /// Appends a `Checkpoint` entry. Does nothing in these cases:
    ///
    /// * The machine is not running, or has applied no entry of this term.
    /// * An earlier *housekeeping entry* is still unapplied. That is an entry that the leader appended on its own
    ///   initiative.
    /// * The log has no space, or the append is refused, for example during a leadership transfer.
    pub(super) fn propose_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.has_pending_housekeeping()
            && self.has_applied_own_term()
            && self.machine.state.is_running()
        {
            self.append_housekeeping(context, EntryKind::Checkpoint, &[]);
        }
    }

    /// Handles a member's request for a checkpoint. The request came with the member's response to heartbeat round
    /// `round`. It is ignored if a checkpoint is already on its way to the member:
    ///
    /// * The member's machine is running, and the member may not have applied the newest `Checkpoint` entry when it
    ///   asked. A further entry would not reach it any sooner.
    /// * The member's machine is not running, and the member has yet to be offered the newest checkpoint. Either that
    ///   checkpoint is unfinished, or the offer is delayed, for example until the voters have confirmed the leader's
    ///   state.
    pub(crate) fn on_checkpoint_wanted<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        member: ReplicaNumber,
        round: Round,
    ) {
        let newest = self.checkpoints.newest;
        let is_request_stale = Some(round) <= self.state.streams.announcing_round;
        let mut streams = self.state.streams.outgoing.iter();
        let awaits_offer = self.has_pending_housekeeping()
            || self.checkpoints.writing.is_some()
            || streams.any(|it| it.to == member && !it.had_time_to_accept(newest, context.now_ns));
        let has_one_coming = |it: MemberProgress| {
            it.number == member
                && if it.applies {
                    it.match_index < newest || is_request_stale
                } else {
                    awaits_offer
                }
        };
        if !self.replica.progress().any(has_one_coming) {
            self.state.streams.is_checkpoint_wanted = true;
            context.housekeeping.add_periodic(self.id());
        }
    }
}
