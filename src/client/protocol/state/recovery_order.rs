//! Puts the forced recoveries of each group in order.
//!
//! In a *forced recovery*, an operator makes a group continue after it has lost its quorum. That can discard entries
//! and reuse their indexes. So two log indexes are comparable only if no recovery lies between them.
//!
//! Servers name a recovery in two ways:
//!
//! * Its *count* says how many recoveries the group has had. The client's map of the cluster lists the counts.
//! * Its *recovery number* appears in sessions and in consistency tokens. The number is 0 before the first recovery,
//!   and changes to a random value with each recovery. Older cluster versions use the count as the number.
//!
//! Two random numbers do not show which recovery is newer. So the client assigns a count to each random number when it
//! first sees that number, and then compares the counts.

use margay_types::{GroupId, History};
use std::collections::BTreeMap;

/// The counts that the client has assigned to the random recovery numbers of each group.
#[derive(Debug, Default)]
pub(crate) struct RecoveryOrder {
    /// The count for each group and recovery number.
    counts: BTreeMap<(GroupId, u32), u32>,
}

/// Returns whether a recovery number is a plain count, and not random. `History::number_of` maps a count to 0, and
/// leaves a random number unchanged.
pub(crate) const fn is_count(number: u32) -> bool {
    History::number_of(number) == 0
}

impl RecoveryOrder {
    /// Returns the count for a recovery number, or `None` if the number is random and has no count yet.
    pub(crate) fn count_of(&self, group: GroupId, number: u32) -> Option<u32> {
        match is_count(number) {
            true => Some(number),
            false => self.counts.get(&(group, number)).copied(),
        }
    }

    /// Returns the count for a recovery number, but only if a higher count was assigned to another number of the group.
    pub(crate) fn superseded_count(&self, group: GroupId, number: u32) -> Option<u32> {
        let count = self.count_of(group, number);
        count.filter(|it| *it < self.newest_count(group))
    }

    /// Returns the recovery number to which `count` was assigned. Returns `count` itself if it was not assigned.
    pub(crate) fn number_of(&self, group: GroupId, count: u32) -> u32 {
        let assigned = self.of_group(group).find(|(_, it)| *it == count);
        assigned.map_or(count, |(number, _)| number)
    }

    /// Returns the highest count that was assigned for `group`, or 0.
    pub(crate) fn newest_count(&self, group: GroupId) -> u32 {
        let counts = self.of_group(group).map(|(_, count)| count);
        counts.max().unwrap_or(0)
    }

    /// Records that `number` is the newest recovery number of `group`, and returns its count. A plain count is only
    /// returned, and not recorded.
    ///
    /// A random number gets a higher count than all other random numbers of the group. It also gets at least
    /// `count_in_map`, the group's count in the client's map, which may be outdated.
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

    /// Returns the group's random recovery numbers with their counts, as `(number, count)`.
    fn of_group(&self, group: GroupId) -> impl Iterator<Item = (u32, u32)> {
        let entries = self.counts.range((group, 0)..=(group, u32::MAX));
        entries.map(|((_, number), count)| (*number, *count))
    }
}
