//! Periodic work that no message triggers. Groups without such work are not visited, so idle ones cost nothing.
//!
//! * **By time**: the sessions of a group that is led here must be refreshed, or expire. Each such group is listed with
//!   the time at which the first refresh or expiry is due.
//! * **At intervals**: a group with a [`Task`] that is due is visited every [`HOUSEKEEPING_TICKS`], until none is.
//!
//! The end of a turn adds a group after it has visited the group's machine, because this work changes with the applied
//! entries.
//!
//! To add periodic work for a group, implement [`Task`] on the subject's state and name it in `tasks!`. Work for the
//! whole shard goes into `turn::housekeeping`.

use crate::shard::parts::Environment;
use crate::shard::parts::versions::Versions;
use crate::shard::replica::checkpoint::Checkpoints;
use crate::shard::replica::divergence::OwnChain;
use crate::shard::replica::group::events::listeners::Listeners;
use crate::shard::replica::group::machine::MachineInstance;
use crate::shard::replica::group::reads::Reads;
use crate::shard::replica::members::reconfiguration::Reconfiguration;
use crate::shard::replica::pressure::memory::ReloadState;
use crate::shard::replica::skip::Skips;
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_types::GroupId;
use std::collections::BTreeSet;

/// The periodic work of one subject for one group.
pub(crate) trait Task {
    /// Must an idle group stay awake while this is due?
    const PREVENTS_QUIESCENCE: bool = true;

    /// Is there work? Asked after each visit of the group's machine, so it must be cheap.
    fn is_due<S: Environment>(group: &Group, context: &ShardContext<S>) -> bool;

    /// Does the work. Called at every visit, also when only another task is due.
    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>);
}

/// Generates `has_due_task`, `needs_housekeeping` and `run_tasks` from one list, so that they cannot disagree. The
/// calls stay direct.
macro_rules! tasks {
    ($($task:ty),+ $(,)?) => {
        impl Group {
            /// Must the group be visited?
            fn has_due_task<S: Environment>(&self, context: &ShardContext<S>) -> bool {
                ($(<$task>::is_due(self, context))||+) && !self.is_set_aside()
            }

            /// Is a task due for which the group must stay awake?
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

// In the order in which they run.
tasks![
    Reads,
    Listeners,
    Skips,
    MachineInstance,
    ReloadState,
    Checkpoints,
    Versions,
    Reconfiguration,
    OwnChain
];

/// What a group knows of the next visit.
#[derive(Debug, Default)]
pub(crate) struct NextVisit {
    is_scheduled: bool,
}

impl Group {
    /// Lists the group if a task is due. One that is listed is not asked again, because its tasks lie all over its
    /// memory.
    pub(crate) fn schedule_visit<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.next_visit.is_scheduled && self.has_due_task(context) {
            self.next_visit.is_scheduled = true;
            context.housekeeping.add(self.id());
        }
    }
}

/// The time of a group for which nothing is due.
pub(crate) const NEVER: u64 = u64::MAX;

/// The groups that need attention.
#[derive(Debug, Default)]
pub(crate) struct HousekeepingQueue {
    /// By observed time.
    by_time: BTreeSet<(u64, GroupId)>,
    periodic: BTreeSet<GroupId>,
}

impl HousekeepingQueue {
    /// Lists a group to be visited at the observed time `at`, instead of `before`.
    pub(crate) fn set_time(&mut self, group: GroupId, before: u64, at: u64) {
        self.by_time.remove(&(before, group));
        self.by_time.insert((at, group));
    }

    /// Takes the groups whose time has come.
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

    /// Adds a group that must be visited at intervals.
    pub(crate) fn add(&mut self, group: GroupId) {
        self.periodic.insert(group);
    }

    /// The replica of this group ended, and needs no attention. It was listed at the observed time `at`.
    pub(crate) fn forget(&mut self, group: GroupId, at: u64) {
        self.by_time.remove(&(at, group));
        self.periodic.remove(&group);
    }

    /// Whether a group is visited at intervals.
    pub(crate) fn contains(&self, group: GroupId) -> bool {
        self.periodic.contains(&group)
    }

    /// Takes all groups that are visited at intervals. Those with work left are added again.
    pub(crate) fn take_all(&mut self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.periodic)
    }
}

/// Runs the tasks of the groups that have a due one, and of these.
pub(crate) fn visit<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    holders: Vec<GroupId>,
) {
    let mut ids = context.housekeeping.take_all();
    ids.extend(holders);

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
        upkeep.set_time(one, NEVER, 50);
        upkeep.set_time(two, NEVER, 20);
        upkeep.set_time(one, 50, 10);
        assert_eq!(upkeep.take_due(9), []);
        assert_eq!(upkeep.take_due(50), [one, two]);
        assert_eq!(upkeep.take_due(NEVER), []);
    }
}
