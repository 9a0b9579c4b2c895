//! Puts the forced recoveries of each group in order.
//!
//! An operator can force a group that has lost its quorum to continue, which can discard entries and reuse their
//! indexes. So two log indexes are comparable only if no recovery lies between them. Servers describe recoveries in two
//! ways:
//!
//! * The cluster's map has the *count* of a group's recoveries.
//! * Sessions and tokens have the group's *recovery number*. It is 0 before the first recovery, and random afterwards.
//!   Older cluster versions use the count as the number.
//!
//! Random numbers do not say which is newer. So the client assigns a count to each number when it first sees the
//! number, and compares counts.

use margay_types::{GroupId, History};
use std::collections::BTreeMap;

/// The counts that the client has assigned to the random recovery numbers of each group.
#[derive(Debug, Default)]
pub(crate) struct RecoveryOrder {
    counts: BTreeMap<(GroupId, u32), u32>,
}

/// Returns whether `number` is a plain count of recoveries, and not a random recovery number.
pub(crate) const fn is_count(number: u32) -> bool {
    History::number_of(number) == 0
}

impl RecoveryOrder {
    /// Returns the count of the recovery `number`, or `None` if it is random and has not been added.
    pub(crate) fn count_of(&self, group: GroupId, number: u32) -> Option<u32> {
        match is_count(number) {
            true => Some(number),
            false => self.counts.get(&(group, number)).copied(),
        }
    }

    /// Returns the count of the recovery `number` if a later random number is known.
    pub(crate) fn superseded_count(&self, group: GroupId, number: u32) -> Option<u32> {
        let count = self.count_of(group, number);
        count.filter(|it| *it < self.newest_count(group))
    }

    /// Returns the recovery number to which `count` was assigned, or `count` itself if there is none.
    pub(crate) fn number_of(&self, group: GroupId, count: u32) -> u32 {
        let assigned = self.of_group(group).find(|(_, it)| *it == count);
        assigned.map_or(count, |(number, _)| number)
    }

    /// Returns the highest count that was assigned for `group`, or 0.
    pub(crate) fn newest_count(&self, group: GroupId) -> u32 {
        let counts = self.of_group(group).map(|(_, count)| count);
        counts.max().unwrap_or(0)
    }

    /// Records `number` as the newest recovery of `group`, and returns its count. `count_in_map` is the count in the
    /// client's map, which may be outdated.
    pub(crate) fn set_newest(&mut self, group: GroupId, number: u32, count_in_map: u32) -> u32 {
        if is_count(number) {
            return number;
        }
        let newest = self.newest_count(group);
        let is_newest = self.count_of(group, number) == Some(newest);
        let count = count_in_map.max(newest.saturating_add(u32::from(!is_newest)));
        self.counts.insert((group, number), count);
        count
    }

    fn of_group(&self, group: GroupId) -> impl Iterator<Item = (u32, u32)> {
        let entries = self.counts.range((group, 0)..=(group, u32::MAX));
        entries.map(|((_, number), count)| (*number, *count))
    }
}
