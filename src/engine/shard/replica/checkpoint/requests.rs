//! Decides when a group takes a checkpoint (a snapshot of its state).
//!
//! The leader proposes a `Checkpoint` entry, either for its own reasons or because a follower has asked. Each replica
//! starts to write a checkpoint when it applies that entry. A replica that needs to free space, but cannot get such an
//! entry, takes a checkpoint by itself.

use crate::limits::{CHECKPOINT_DELAY_BYTES_MAX, CHECKPOINT_DELAY_NS_MAX};
use crate::shard::parts::Environment;
use crate::shard::replica::{Group, Leader, ShardContext};
use crate::storage::SpaceLevel;
use margay_raft::{EntryKind, MemberProgress, Position, Round};
use margay_types::{GroupId, Index, ReplicaNumber, Rules};

impl Group {
    /// Returns whether a checkpoint is needed to record the group's current machine version and cluster version
    /// (`Rules`). Without it, a restart would begin with older versions, or with those of whichever binary runs then.
    pub(crate) fn needs_versioned_checkpoint(&self) -> bool {
        self.machine.host.rules() > Rules::FIRST
            && !self.checkpoints.is_versioned
            && self.id() != GroupId::SYSTEM
    }

    /// Returns whether a leader should propose a checkpoint. It should if none is being written, and one of these
    /// holds:
    ///
    /// * The log has grown enough, or the state has shrunk.
    /// * The machine has applied an operator's instruction to skip a failing callback.
    /// * The versions must be recorded.
    /// * `holds_space` is set, typically because this group prevents a log from freeing space. A checkpoint then helps
    ///   even without new entries, because the old checkpoint itself may occupy the space.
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

    /// Sets whether this follower asks its leader for a checkpoint. It asks in two cases:
    ///
    /// * `holds_space` is set, and the follower is able to take a checkpoint: it is up to date, its machine is running,
    ///   and it is not writing a checkpoint already. `holds_space` typically means that this group prevents the local
    ///   log from freeing space. The leader cannot know that, because its own log may have plenty of space.
    /// * The follower's machine has stopped, and it needs a checkpoint that includes the entry that stopped it.
    pub(super) fn update_checkpoint_request(&mut self, holds_space: bool) {
        let is_current = self.machine.host.applied_index() == self.replica.commit_index()
            && !self.is_rebuilding();
        let would_take_it =
            is_current && self.machine.state.is_running() && !self.is_writing_checkpoint();
        self.machine.triggers.needs_newer_state &= !self.machine.state.is_running();
        let is_wanted = (holds_space && would_take_it) || self.machine.triggers.needs_newer_state;
        self.replica.set_wants_checkpoint(is_wanted);
    }

    /// Takes a checkpoint without a `Checkpoint` entry, if waiting for such an entry would not work. Called when this
    /// group prevents the log from freeing space. There are two cases:
    ///
    /// * The log is full. It could not store the entry, but it has a reserve for the checkpoint itself.
    /// * The group uses a damaged log segment, and the entry would be delayed by an election, a leadership transfer or
    ///   another entry that the leader must apply first.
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

    /// Starts a checkpoint after a `Checkpoint` entry was applied. This satisfies all requests so far, and a member
    /// that needs another checkpoint asks again.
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

    /// Returns whether a checkpoint that would only free space should be postponed, because the machine has overdue
    /// timers. The first postponement starts a time limit.
    ///
    /// The checkpoint would write data that the timers are about to delete. Also, the state is copy-on-write during a
    /// checkpoint, so each timer would have to copy the part that it changes, just when the CPU core is busiest.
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
    /// Appends a `Checkpoint` entry. Does nothing if the machine is not running, has applied no entry of this term, or
    /// has yet to apply an earlier housekeeping entry (an entry that the leader appended on its own initiative).
    pub(super) fn propose_checkpoint<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.has_pending_housekeeping()
            && self.has_applied_own_term()
            && self.machine.state.is_running()
        {
            self.append_housekeeping(context, EntryKind::Checkpoint, &[]);
        }
    }

    /// Handles a member's request for a checkpoint, which it sent in its response to heartbeat round `round`. Ignores
    /// the request if the member has yet to benefit from the newest checkpoint:
    ///
    /// * A member with a running machine may not have received or applied the newest `Checkpoint` entry. It cannot know
    ///   that, and a further entry would not reach it any sooner.
    /// * A member whose machine is not running keeps asking until it is offered the newest checkpoint. That checkpoint
    ///   may still be in progress, or its offer may be delayed until the voters have confirmed the leader's state.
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
