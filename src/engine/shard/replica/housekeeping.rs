//! Schedules the periodic work of Raft groups, which is work that no message triggers.
//!
//! A shard may have very many groups, and idle groups should cost nothing. So the shard keeps two lists of the groups
//! that have work:
//!
//! * `by_time`: a leader must refresh or expire the client sessions of its group, and append an entry when a timer of
//!   its state machine is due. Each such group is listed with the earliest of these due times.
//! * `periodic`: a group is listed while one of its [`Task`]s is due. Every [`HOUSEKEEPING_TICKS`], the shard *visits*
//!   each listed group, which means that it runs the group's tasks.
//!
//! Applying entries changes which work is due. So after each attempt to apply a group's entries, the shard checks
//! whether the group must be listed.
//!
//! To add periodic work for a group, implement [`Task`] on the struct with the feature's state, and name that struct in
//! `tasks!`. Work for the whole shard goes into `turn::housekeeping`.

use crate::shard::parts::Environment;
use crate::shard::parts::versions::Versions;
use crate::shard::replica::checkpoint::Checkpoints;
use crate::shard::replica::divergence::OwnChain;
use crate::shard::replica::floor::Floor;
use crate::shard::replica::group::events::listeners::Listeners;
use crate::shard::replica::group::machine::MachineInstance;
use crate::shard::replica::group::reads::Reads;
use crate::shard::replica::members::reconfiguration::Reconfiguration;
use crate::shard::replica::pressure::memory::ReloadState;
use crate::shard::replica::skip::Skips;
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_types::GroupId;
use std::collections::BTreeSet;

/// The periodic work that one feature does for one group.
pub(crate) trait Task {
    /// Whether this task, while it is due, keeps an idle group from suspending its heartbeats (quiescing).
    const PREVENTS_QUIESCENCE: bool = true;

    /// Returns whether the task has work. This must be cheap, because it may be called each time the group applies
    /// entries.
    fn is_due<S: Environment>(group: &Group, context: &ShardContext<S>) -> bool;

    /// Does the work. Called at every visit of the group, even if this task is not due.
    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>);
}

/// Generates `has_due_task`, `needs_housekeeping` and `run_tasks` from one list of tasks, so that they cannot disagree.
/// The generated code uses no dynamic dispatch.
macro_rules! tasks {
    ($($task:ty),+ $(,)?) => {
        impl Group {
            /// Returns whether a task is due, so that the group must be visited. Returns `false` for a replica that is
            /// set aside (quarantined).
            fn has_due_task<S: Environment>(&self, context: &ShardContext<S>) -> bool {
                ($(<$task>::is_due(self, context))||+) && !self.is_set_aside()
            }

            /// Returns whether a task is due that prevents the group from quiescing.
            pub(crate) fn needs_housekeeping<S: Environment>(
                &self,
                context: &ShardContext<S>,
            ) -> bool {
                ($((<$task>::PREVENTS_QUIESCENCE && <$task>::is_due(self, context)))||+)
                    && !self.is_set_aside()
            }

            fn run_tasks<S: Environment>(&mut self, context: &mut ShardContext<S>) {
                $(<$task>::run(self, context);)+
            }
        }
    };
}

// The tasks run in this order.
tasks![
    Reads,
    Listeners,
    Skips,
    MachineInstance,
    ReloadState,
    Checkpoints,
    Floor,
    Versions,
    Reconfiguration,
    OwnChain
];

/// Records whether `schedule_visit` has added the group to the `periodic` list since its last visit.
#[derive(Debug, Default)]
pub(crate) struct NextVisit {
    is_scheduled: bool,
}

impl Group {
    /// Adds the group to the `periodic` list if a task is due. Does nothing if this function has already added it since
    /// the last visit, because asking all tasks reads many scattered fields.
    pub(crate) fn schedule_visit<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.next_visit.is_scheduled && self.has_due_task(context) {
            self.next_visit.is_scheduled = true;
            context.housekeeping.add_periodic(self.id());
        }
    }
}

/// The due time of a group that has no work scheduled for its sessions or timers.
pub(crate) const NEVER: u64 = u64::MAX;

/// The two lists of groups that have work.
///
/// Due times are in *observed time*: the time that the shard has been running, not counting long pauses of the process.
#[derive(Debug, Default)]
pub(crate) struct HousekeepingQueue {
    /// The groups with work for their sessions or timers, ordered by its due time.
    by_time: BTreeSet<(u64, GroupId)>,
    /// The groups whose tasks run at the next visit.
    periodic: BTreeSet<GroupId>,
}

impl HousekeepingQueue {
    /// Moves a group's due time from `before` to `at`. Adds the group if it is not listed yet.
    pub(crate) fn set_due_time(&mut self, group: GroupId, before: u64, at: u64) {
        self.by_time.remove(&(before, group));
        self.by_time.insert((at, group));
    }

    /// Removes and returns the groups whose due time is at or before `observed_ns`.
    pub(crate) fn take_due(&mut self, observed_ns: u64) -> Vec<GroupId> {
        let mut due = Vec::new();
        while let Some((at, group)) = self.by_time.first().copied()
            && at <= observed_ns
        {
            self.by_time.pop_first();
            due.push(group);
        }
        due
    }

    /// Adds a group to the `periodic` list.
    pub(crate) fn add_periodic(&mut self, group: GroupId) {
        self.periodic.insert(group);
    }

    /// Removes a group from both lists, because its replica on this shard is no longer active. `at` is its current due
    /// time.
    pub(crate) fn forget(&mut self, group: GroupId, at: u64) {
        self.by_time.remove(&(at, group));
        self.periodic.remove(&group);
    }

    /// Returns whether a group is in the `periodic` list.
    pub(crate) fn is_periodic(&self, group: GroupId) -> bool {
        self.periodic.contains(&group)
    }

    /// Empties the `periodic` list, and returns its groups. The caller must add a group again if it has work left.
    pub(crate) fn take_periodic(&mut self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.periodic)
    }
}

/// Runs the tasks of the groups in the `periodic` list, and of the groups in `log_blockers`. The latter are groups
/// whose records prevent the shard's log from freeing a segment.
pub(crate) fn visit<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    log_blockers: Vec<GroupId>,
) {
    let mut ids = context.housekeeping.take_periodic();
    ids.extend(log_blockers);

    for id in &ids {
        if let Some(group) = groups.get_mut(id) {
            group.next_visit = NextVisit::default();
            group.advance_ticks(context);
            group.run_tasks(context);
            group.schedule_housekeeping(context);
        }
    }
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_due_once_at_the_time_that_was_set_last() {
        let mut upkeep = HousekeepingQueue::default();
        let (one, two) = (GroupId::new(1), GroupId::new(2));
        upkeep.set_due_time(one, NEVER, 50);
        upkeep.set_due_time(two, NEVER, 20);
        upkeep.set_due_time(one, 50, 10);
        assert_eq!(upkeep.take_due(9), []);
        assert_eq!(upkeep.take_due(50), [one, two]);
        assert_eq!(upkeep.take_due(NEVER), []);
    }
}
