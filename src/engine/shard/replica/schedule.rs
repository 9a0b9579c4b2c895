//! Gives each group that has work its share of a turn. The order of these steps is in `turn::shard`.

use crate::limits::GROUPS_AT_ONCE;
use crate::shard::parts::{Clock, Environment};
use crate::shard::replica::pressure::memory;
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{ColdResult, Group, Groups, ShardContext, catch_up, quiescence};
use crate::storage::Sequence;
use margay_types::GroupId;

/// A read of entries ended: the machines that wait for a place get their turn, and then the followers.
pub(crate) fn give_load_slots<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    for id in context.loads.end() {
        if let Some(group) = groups.get_mut(&id) {
            group.on_load_slot(context);
        }
    }
    catch_up::give_slots_to_followers(groups, context);
}

/// Lets machines apply, up to the limits of a turn. Groups that got no share come first in the next turn, before
/// groups that had one and want more. So no group starves, and heartbeats are never delayed for long.
/// Returns whether group 0 had its share.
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
            group.write_checkpoint(context);
            group.schedule_housekeeping(context);
        }
    }
    let (served, left) = to_apply.split_at(served);
    context.ready_list.put_first(left);
    let is_system_served = served.contains(&GroupId::SYSTEM);
    context.ready_list.recycle(to_apply);
    is_system_served
}

/// Sends what the turn made possible. If the log refused a write, nothing is sent, because the entry does not
/// exist.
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

/// Alarms ring, and sessions are refreshed or expire.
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
    for id in context.deferred.take_blocked() {
        if let Some(group) = groups.get_mut(&id) {
            group.schedule_apply(context);
        }
    }
    for id in context.housekeeping.take_due(context.observed.ns()) {
        if let Some(group) = groups.get_mut(&id) {
            group.maintain_sessions(context);
        }
    }
    context.write_if_idle();
}

/// Sends and applies before the end of the turn, if many groups wait. Returns whether group 0 had its share.
#[inline]
pub(crate) fn serve_if_many<S: Environment>(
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

/// What holds for all replicas between two turns.
pub(crate) fn check_invariants<S: Environment>(groups: &Groups, context: &ShardContext<S>) {
    assert!(context.effects.is_empty(), "effects were not executed");
    let group = || groups.values().map(|group| &**group);
    let (sends, applies) = context.ready_list.counts();
    let flagged = |is: fn(&Group) -> bool| group().filter(|group| is(group)).count();
    assert!(
        sends == flagged(|group| group.ready_flags().sends())
            && applies == flagged(|group| group.ready_flags().applies()),
        "{sends} groups are to send and {applies} to apply, and others believe they are"
    );
    for group in group() {
        group.check(context);
    }
    context.cleaner.check_invariants();
}

impl<S: Environment> ShardContext<S> {
    /// Sets the time of a turn, and its budget.
    pub(crate) fn begin_turn(&mut self) {
        self.now_ns = self.clock.now_ns().max(self.now_ns);
        self.observed.observe(self.now_ns);
        self.budget.renew();
    }

    /// Entries from disk have a budget of their own. Otherwise they would starve the entries in memory.
    pub(crate) fn next_cold_result(&mut self) -> Option<ColdResult<S::Disk>> {
        if !self.budget.is_spent()
            && let Some(done) = self.cold.take()
        {
            return Some(done);
        }
        self.budget.renew();
        None
    }

    /// Returns the last durable batch.
    pub(crate) fn on_write_completed(&mut self) -> Sequence {
        let durable = self.log.durable();
        self.pacer.on_write_completed(durable, self.now_ns);
        self.meters.on_write_completed(durable, self.now_ns);
        durable
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.ready_list.is_empty() || !self.cold.is_empty()
    }
}
