//! Tracks how busy a shard is, and which of its groups have the most operations.
//!
//! A node's total processor time hides a single full core, although that core limits all of its groups. So each shard
//! reports its own utilisation, and names the groups that an operator could move away or split. The groups are ranked
//! by their operations, not by processor time, so a group with few but costly operations may be missing.
//!
//! The event loop measures the time, and reports it at the end of each period. Each group counts its own operations,
//! because a lookup in a table would slow down every operation. The meter only lists the groups that have had any, so
//! that idle groups are never visited.

use crate::limits::monitor::BUSIEST_GROUPS_MAX;
use margay_types::{GroupId, ShardId};
use margay_wire::admin::{GroupLoad, ShardLoad};
use std::cmp::Reverse;

/// How a shard's thread has spent one period of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusyTime {
    /// The length of the period.
    period_ns: u64,
    /// The part of the period in which the thread had work.
    busy_ns: u64,
}

impl BusyTime {
    /// Describes a period of `period_ns`, in which the thread had work for `busy_ns`.
    ///
    /// # Panics
    /// Panics if the period is empty, or shorter than `busy_ns`.
    #[must_use]
    pub fn new(period_ns: u64, busy_ns: u64) -> Self {
        assert!(
            busy_ns <= period_ns && period_ns > 0,
            "busy for {busy_ns} of {period_ns} ns"
        );
        Self { period_ns, busy_ns }
    }

    /// Converts a count of events in this period to a rate per second.
    pub(crate) fn rate(self, count: u64) -> u64 {
        count.saturating_mul(1_000_000_000) / self.period_ns
    }
}

/// The number of entries that a replica has applied in the current period, plus the queries that it has received.
#[derive(Debug, Default)]
pub(crate) struct OperationCount(u64);

impl OperationCount {
    /// Returns the count, and resets it for the next period.
    pub(crate) fn take(&mut self) -> u64 {
        std::mem::take(&mut self.0)
    }
}

/// The load of a shard in the last period, and the groups that are active in the current period.
#[derive(Debug, Default)]
pub(crate) struct LoadMeter {
    latest: ShardLoad,
    /// The groups whose `OperationCount` is not zero.
    active: Vec<GroupId>,
}

impl LoadMeter {
    /// Adds `operations` to `count`, which belongs to `group`.
    #[inline]
    pub(crate) fn count(&mut self, group: GroupId, count: &mut OperationCount, operations: u64) {
        if count.0 == 0 && operations > 0 {
            self.active.push(group);
        }
        count.0 += operations;
    }

    /// Ends a period. `take_load` must reset the `OperationCount` of a group, and return its load. It returns `None` if
    /// the group has left this shard.
    pub(crate) fn end_period(
        &mut self,
        time: BusyTime,
        take_load: impl FnMut(GroupId) -> Option<GroupLoad>,
    ) {
        let mut groups: Vec<GroupLoad> = self.active.drain(..).filter_map(take_load).collect();
        groups.sort_unstable_by_key(|it| (Reverse(it.operations_per_second), it.group));
        groups.truncate(BUSIEST_GROUPS_MAX);
        groups.retain(|it| it.operations_per_second > 0);
        let percent = (time.busy_ns * 100 + time.period_ns / 2) / time.period_ns;
        self.latest.busiest_groups = groups;
        self.latest.busy_percent = u8::try_from(percent).expect("it is at most 100");
        self.latest.busy_ns += time.busy_ns;
        self.latest.measured_ns += time.period_ns;
    }

    pub(crate) fn set_without_glommio(&mut self, reason: String) {
        self.latest.without_glommio_because = Some(reason);
    }

    /// Returns the load in the last period, labelled as that of `shard`.
    pub(crate) fn latest(&self, shard: ShardId) -> ShardLoad {
        let mut load = self.latest.clone();
        load.shard = shard;
        load
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_busiest_groups_of_the_last_period_are_named() {
        let (mut meter, mut counts) = (LoadMeter::default(), <[OperationCount; 9]>::default());
        let time = BusyTime::new(2_000_000_000, 1_500_000_000);
        let mut run_period = |operations: &[(u32, u64)]| {
            for (group, operations) in operations {
                meter.count(
                    GroupId::new(*group),
                    &mut counts[*group as usize],
                    *operations,
                );
            }
            meter.end_period(time, |group| {
                assert!(
                    operations.iter().any(|it| it.0 == group.number()),
                    "an idle group is visited"
                );
                Some(GroupLoad::new(
                    group,
                    "",
                    time.rate(counts[group.number() as usize].take()),
                ))
            });
            let load = meter.latest(ShardId::FIRST);
            let rates = load
                .busiest_groups
                .iter()
                .map(|it| (it.group.number(), it.operations_per_second));
            (load.busy_percent, load.busy_ns, rates.collect::<Vec<_>>())
        };
        let first = run_period(&[(1, 10), (2, 60), (3, 20), (4, 40), (1, 70)]);
        assert_eq!(first, (75, 1_500_000_000, vec![(1, 40), (2, 30), (4, 20)]));
        assert_eq!(run_period(&[(3, 2)]), (75, 3_000_000_000, vec![(3, 1)]));
    }
}
