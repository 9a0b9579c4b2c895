//! The groups that need regular attention. Groups without such work are not visited, so idle ones cost nothing.
//!
//! * **By time**: the sessions of a group that is led here must be refreshed, or expire. Each such group is listed with
//!   the time at which the first of this is due.
//! * **At intervals**: a read may wait too long, a stopped machine must not lead, a checkpoint may be due or under way,
//!   or entries can be released. Such groups are visited every `HOUSE_TICKS` until no such work is left.
//!
//! The end of a turn adds a group after it has visited the group's machine, because this work changes with the applied
//! entries.

use margay_types::GroupId;
use std::collections::BTreeSet;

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
