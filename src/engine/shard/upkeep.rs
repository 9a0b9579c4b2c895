//! Periodic work that no message triggers. Groups without such work are not visited, so idle ones cost nothing.
//!
//! * **By time**: the sessions of a group that is led here must be refreshed, or expire. Each such group is listed with
//!   the time at which the first refresh or expiry is due.
//! * **At intervals**: a group with a [`Task`] that is due is visited every [`HOUSE_TICKS`], until none is.
//!
//! The end of a turn adds a group after it has visited the group's machine, because this work changes with the applied
//! entries.
//!
//! To add periodic work for a group, implement [`Task`] on the subject's state and name it in `tasks!`. Work for the
//! whole shard goes into [`Shard::run_upkeep`].

use crate::limits::{HOUSE_TICKS, TICK_NS};
use crate::shard::checkpoint::Checkpoints;
use crate::shard::context::ShardContext;
use crate::shard::control::SystemGroup;
use crate::shard::divergence::OwnChain;
use crate::shard::group::Group;
use crate::shard::group::events::listeners::Listeners;
use crate::shard::group::freeing;
use crate::shard::group::machine::MachineInstance;
use crate::shard::group::reads::Reads;
use crate::shard::journal::Moment;
use crate::shard::links::seams::Seams;
use crate::shard::membership::Reconfiguration;
use crate::shard::memory::Unloading;
use crate::shard::repair::Skips;
use crate::shard::shard::Shard;
use crate::shard::versions::Versions;
use crate::shard::{checkpoint, cleaning, divergence, journal, older_disk, timing};
use margay_types::GroupId;
use std::collections::BTreeSet;
use std::time::Duration;

/// The periodic work of one subject for one group.
pub(crate) trait Task {
    /// Must an idle group stay awake while this is due?
    const PREVENTS_QUIESCENCE: bool = true;

    /// Is there work? Asked after each visit of the group's machine, so it must be cheap.
    fn is_due<S: Seams>(group: &Group, context: &ShardContext<S>) -> bool;

    /// Does the work. Called at every visit, also when only another task is due.
    fn run<S: Seams>(group: &mut Group, context: &mut ShardContext<S>);
}

/// Generates `has_due_task`, `needs_upkeep` and `run_tasks` from one list, so that they cannot disagree. The calls stay
/// direct.
macro_rules! tasks {
    ($($task:ty),+ $(,)?) => {
        impl Group {
            /// Must the group be visited?
            fn has_due_task<S: Seams>(&self, context: &ShardContext<S>) -> bool {
                ($(<$task>::is_due(self, context))||+) && !self.is_set_aside()
            }

            /// Is a task due for which the group must stay awake?
            pub(crate) fn needs_upkeep<S: Seams>(&self, context: &ShardContext<S>) -> bool {
                ($((<$task>::PREVENTS_QUIESCENCE && <$task>::is_due(self, context)))||+)
                    && !self.is_set_aside()
            }

            fn run_tasks<S: Seams>(&mut self, context: &mut ShardContext<S>) {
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
    Unloading,
    Checkpoints,
    Versions,
    Reconfiguration,
    OwnChain
];

/// What a group knows of the next visit.
#[derive(Debug, Default)]
pub(crate) struct NextVisit {
    is_arranged: bool,
}

impl Group {
    /// Lists the group if a task is due. One that is listed is not asked again, because its tasks lie all over its
    /// memory.
    pub(crate) fn arrange_visit<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        if !self.next_visit.is_arranged && self.has_due_task(context) {
            self.next_visit.is_arranged = true;
            context.upkeep.add(self.id());
        }
    }
}

impl<S: Seams> Shard<S> {
    /// Does the periodic work of the shard and of its groups, if it is time. Each subject decides what of it is due.
    pub(crate) fn run_upkeep(&mut self) {
        if !self.context.alarms.tick().is_multiple_of(HOUSE_TICKS) {
            return;
        }
        let may_repack = !self.is_stopping() && self.health.headroom().is_ample(&self.context.log);
        let Self {
            groups,
            context,
            repairs,
            manifest,
            ..
        } = self;

        self.stop.tend(groups, context, repairs);
        self.space.check(groups, context, repairs);
        freeing::clean_up_full_groups(groups, context);
        self.health.watch(groups, context, repairs);
        let have_all_started = self.siblings.ready_count() == context.siblings().count();
        older_disk::tend(groups, context, have_all_started);
        journal::write(groups, context, &mut self.audit, Moment::Running);
        self.audit.send(&mut SystemGroup::of(groups, context));
        self.access.learn(groups, context);
        repairs.request_replacements(context);
        self.tombstones.ask_about_removals(groups, context, repairs);
        manifest.persist_peers(&SystemGroup::of(groups, context));
        timing::follow(groups, context, manifest);
        self.nodes.persist(context);
        let (system, changes) = (&mut SystemGroup::of(groups, context), &mut self.changes);
        self.nodes.commit_addresses(system, changes, manifest);
        self.leaving
            .follow_own_row(groups, context, &self.nodes, repairs, &self.membership);
        changes.drive(&mut SystemGroup::of(groups, context));
        repairs.scrub_if_due(context);
        self.repacking
            .tend(groups, context, &mut self.builds, may_repack);
        self.builds.tend(groups, context);
        checkpoint::end_pins(groups, context);
        cleaning::look_at_kept_entries(groups, context);
        self.visit_groups();
        self.retry_removals();
        let elapsed = Duration::from_nanos(HOUSE_TICKS * TICK_NS);
        self.context.log.on_time(elapsed);
        self.context.log.tend();
        self.retry_creations();
        self.end_late_surveys();
        self.tend_stand_in();
        divergence::end_if_outvoted(&self.groups, &mut self.context);
    }

    /// Visits the groups that have a due task, and those that keep the log from freeing a segment.
    fn visit_groups(&mut self) {
        let holders = checkpoint::mark_holders(
            &mut self.groups,
            &mut self.context,
            (&self.space, self.health.headroom()),
            &mut self.tombstones,
        );
        let mut ids = self.context.upkeep.take_all();
        ids.extend(holders);

        for id in &ids {
            if let Some(group) = self.groups.get_mut(id) {
                group.next_visit = NextVisit::default();
                group.advance_ticks(&mut self.context);
                group.run_tasks(&mut self.context);
                group.arrange_upkeep(&mut self.context);
            }
        }
    }

    /// Reads the next segment of the log, and has it emptied if it is damaged.
    pub fn check_next_segment(&mut self) {
        self.repairs.scrub_next(&self.context);
    }
}

/// The time of a group for which nothing is due.
pub(crate) const NEVER: u64 = u64::MAX;

/// The groups that need attention.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    /// By observed time.
    by_time: BTreeSet<(u64, GroupId)>,
    now_and_then: BTreeSet<GroupId>,
}

impl Upkeep {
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
        self.now_and_then.insert(group);
    }

    /// The replica of this group ended, and needs no attention. It was listed at the observed time `at`.
    pub(crate) fn forget(&mut self, group: GroupId, at: u64) {
        self.by_time.remove(&(at, group));
        self.now_and_then.remove(&group);
    }

    /// Whether a group is visited at intervals.
    pub(crate) fn contains(&self, group: GroupId) -> bool {
        self.now_and_then.contains(&group)
    }

    /// Takes all groups that are visited at intervals. Those with work left are added again.
    pub(crate) fn take_all(&mut self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.now_and_then)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_due_once_at_the_time_that_was_set_last() {
        let mut upkeep = Upkeep::default();
        let (one, two) = (GroupId::new(1), GroupId::new(2));
        upkeep.set_time(one, NEVER, 50);
        upkeep.set_time(two, NEVER, 20);
        upkeep.set_time(one, 50, 10);
        assert_eq!(upkeep.take_due(9), []);
        assert_eq!(upkeep.take_due(50), [one, two]);
        assert_eq!(upkeep.take_due(NEVER), []);
    }
}
