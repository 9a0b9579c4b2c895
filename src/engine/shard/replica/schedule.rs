//! Shares each *turn* (iteration of the shard's event loop) among the Raft groups that have work.
//!
//! The functions here are the steps of a turn. `turn::shard` determines their order. Each turn has a *budget*, which
//! limits how much applying of entries it may do.

use crate::limits::GROUPS_AT_ONCE;
use crate::shard::parts::{Clock, Environment};
use crate::shard::replica::pressure::memory;
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext, catch_up, quiescence};
use crate::storage::{Disk, Sequence};
use margay_types::GroupId;

/// Called when a read of log entries from disk has finished. Each such read occupies one of a limited number of
/// *slots*.
///
/// Frees the finished read's slot. Then offers the free slots first to groups that need entries to apply, and next to
/// leaders that need entries or checkpoint chunks for their followers.
pub(crate) fn on_disk_read_done<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) {
    for id in context.loads.release_slot() {
        if let Some(group) = groups.get_mut(&id) {
            group.retry_applying(context);
        }
    }
    catch_up::assign_read_slots(groups, context);
}

/// Lets the state machines apply committed entries, until the budget of this turn is spent. Returns whether group 0
/// (the metadata group) was among the groups that were served.
///
/// Without the budget, applying could delay heartbeats. Groups that were not served come first in the next turn, so
/// that no group starves.
pub(crate) fn apply_groups<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) -> bool {
    let to_apply = context.ready_list.take_to_apply();
    let mut served: usize = 0;
    for id in &to_apply {
        if context.budget.is_spent() {
            break;
        }
        if served.is_multiple_of(GROUPS_AT_ONCE) {
            let end = to_apply.len().min(served + GROUPS_AT_ONCE);
            groups.prefetch_for_apply(context, &to_apply[served..end]);
        }
        served += 1;
        if let Some(group) = groups.get_mut(id) {
            group.clear_apply_flag();
            group.apply_committed(context);
            // Continue the checkpoint that the group is writing, if any.
            group.write_next_piece(context);
            group.schedule_housekeeping(context);
        }
    }
    let (served, unserved) = to_apply.split_at(served);
    context.ready_list.put_first(unserved);
    let is_system_served = served.contains(&GroupId::SYSTEM);
    context.ready_list.recycle(to_apply);
    is_system_served
}

/// Sends the pending messages of all groups that have some. Sends nothing if the log has refused a write, because the
/// messages could refer to an entry that does not exist.
pub(crate) fn flush_groups<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    if context.log_failure.is_some() {
        return;
    }
    let to_send = context.ready_list.take_to_send();
    for id in &to_send {
        if let Some(group) = groups.get_mut(id) {
            group.clear_send_flag();
            group.flush(context);
        }
    }
    context.ready_list.recycle(to_send);
}

/// Does the work of one tick, in this order:
///
/// 1. Checks the memory use.
/// 2. Advances the Raft cores whose timeouts are due.
/// 3. Sends the heartbeats between shards, which stand in for those of idle groups.
/// 4. Schedules a retry of blocked queries.
/// 5. Handles the sessions and the machine timers that are due.
/// 6. Lets an idle log write a record that marks its earlier writes as durable.
/// 7. Reports the log's activity to the scheduler for background I/O.
pub(crate) fn tick<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    space: &SpaceStatus,
) {
    memory::on_tick(groups, context);
    for id in context.alarms.advance() {
        if let Some(group) = groups.get_mut(&id) {
            group.on_alarm(context);
        }
    }
    quiescence::send_shard_heartbeats(groups, context, space);
    for id in context.deferred_reads.take_blocked() {
        if let Some(group) = groups.get_mut(&id) {
            group.schedule_apply(context);
        }
    }
    for id in context.housekeeping.take_due(context.observed_time.ns()) {
        if let Some(group) = groups.get_mut(&id) {
            group.maintain_sessions(context);
        }
    }
    context.write_if_idle();
    let activity = context
        .client_writes
        .take_activity(context.log.written_bytes(), context.now_ns);
    context.log.disk().background().report_activity(activity);
}

/// Sends messages and applies entries before the end of the turn, if many groups are waiting to do so. Returns whether
/// group 0 was among the groups that were given the chance to apply.
#[inline]
pub(crate) fn serve_early_if_many<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
) -> bool {
    let (to_send, to_apply) = context.ready_list.counts();
    if to_send >= GROUPS_AT_ONCE {
        flush_groups(groups, context);
    }
    to_apply >= GROUPS_AT_ONCE
        && !context.budget.is_spent()
        && context.log_failure.is_none()
        && apply_groups(groups, context)
}

/// Asserts the invariants that hold for all replicas between two turns.
pub(crate) fn check_invariants<S: Environment>(groups: &Groups, context: &ShardContext<S>) {
    assert!(context.effects.is_empty(), "effects were not executed");
    let group = || groups.values().map(|group| &**group);
    let (sends, applies) = context.ready_list.counts();
    let count_flagged =
        |has_flag: fn(&Group) -> bool| group().filter(|group| has_flag(group)).count();
    assert!(
        sends == count_flagged(|group| group.ready_flags().sends())
            && applies == count_flagged(|group| group.ready_flags().applies()),
        "{sends} groups are to send and {applies} to apply, and others believe they are"
    );
    for group in group() {
        group.check(context);
    }
    context.cleaner.check_invariants();
    context.catch_up_pacer.check_invariants();
    context.loads.check_invariants();
}

impl<S: Environment> ShardContext<S> {
    /// Sets the time of a new turn, and renews the budget for applying entries.
    pub(crate) fn begin_turn(&mut self) {
        self.now_ns = self.clock.now_ns().max(self.now_ns);
        self.observed_time.observe(self.now_ns);
        self.budget.renew();
    }

    /// Takes the next result of a background (*cold*) task. Returns `None` if there is none, or if the budget is spent.
    ///
    /// Handling a result may spend the budget, by applying entries that were read from disk. So the budget is renewed
    /// whenever this returns `None`. The groups whose entries are in memory then have a full budget.
    pub(crate) fn next_cold_result(&mut self) -> Option<ColdResult<S::Disk>> {
        if !self.budget.is_spent()
            && let Some(done) = self.cold.take()
        {
            return Some(done);
        }
        self.budget.renew();
        None
    }

    /// Called when a write of the log has completed. Updates the metrics, and the measurements by which background I/O
    /// is paced. Returns the sequence number of the last durable batch.
    pub(crate) fn on_write_completed(&mut self) -> Sequence {
        let durable = self.log.durable();
        self.client_writes.on_durable(durable, self.now_ns);
        self.workers.on_durable(durable);
        self.meters.on_write_completed(durable, self.now_ns);
        durable
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.ready_list.is_empty() || !self.cold.is_empty()
    }
}
