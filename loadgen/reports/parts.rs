//! Defines what the report of one *part* records for `loadgen merge`. A part is the share of one generator in a load
//! that comes from several hosts.
//!
//! A generator cannot finish the check by itself. Each group of the state machine `bench` has a *total*, its number of
//! applied commands, and the other generators raise that total too. So each part records what it has counted and read,
//! and `loadgen merge` compares the sums.

use crate::failure::{Exit, Failure};
use crate::plan::part::Part;
use crate::reports::workload_shape::WorkloadShape;
use margay_client::operator;
use margay_types::GroupId;
use margay_wire::admin::StatusRequest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for reading a node's uptime. It is short, so that a node that is down hardly delays the run.
const UPTIME_TIMEOUT: Duration = Duration::from_secs(1);

/// The key `part` of a report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PartRecord {
    #[serde(flatten)]
    pub(crate) part: Part,
    /// What all parts of one run have in common.
    pub(crate) run: RunIdentity,
    pub(crate) host_name: String,
    pub(crate) clock: ClockReadings,
    /// The conditions of `--fail-if`. They apply to the whole load, so only `loadgen merge` checks them.
    #[serde(default)]
    pub(crate) fail_if: Vec<String>,
    /// Whether the generator has found a violation of a rule.
    pub(crate) check_failed: bool,
    /// The totals by the number of the group. Empty unless a checked run on `bench` has reached its end.
    pub(crate) totals: BTreeMap<u32, GroupTotals>,
}

/// The facts by which `loadgen merge` recognises the parts of one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunIdentity {
    pub(crate) cluster_id: String,
    pub(crate) keyspace: String,
    /// The value of `--start-at`, in seconds since the Unix epoch.
    pub(crate) start_at_s: f64,
    pub(crate) checked: bool,
    /// The load of all parts together. Its `threads` and `connections` are 0, because each generator chooses its own.
    #[serde(flatten)]
    pub(crate) load: WorkloadShape,
}

/// The total of one group before and after a load, and the commands that the generator has counted as applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupTotals {
    pub(crate) before: u64,
    pub(crate) counted: u64,
    pub(crate) after: u64,
}

/// Relates a generator's wall clock to the nodes' uptimes.
///
/// The generators never talk to each other, so they cannot compare their clocks directly. Instead, each computes by its
/// own clock when a node's process has started. Two generators differ in that time as much as their clocks differ.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ClockReadings(BTreeMap<String, ClockReading>);

/// The start of one process of a node, by the generator's clock.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct ClockReading {
    started_s: f64,
    /// Half of the request's round trip. The node has read its uptime at an unknown moment of that round trip.
    error_s: f64,
}

/// The key `merged` of a report.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MergeRecord {
    /// The host names of the generators, in the order of their parts.
    pub(crate) hosts: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

impl GroupTotals {
    /// Combines the observations of two generators.
    ///
    /// Each generator reads the total before its first command and after its last one. So the lowest first reading
    /// precedes all commands, and the highest second reading follows all of them, even if the clocks disagree.
    pub(crate) fn merged(self, other: Self) -> Self {
        Self {
            before: self.before.min(other.before),
            counted: self.counted.saturating_add(other.counted),
            after: self.after.max(other.after),
        }
    }

    /// Fails unless the total of `group` has grown by the counted commands. If `has_others`, the commands of other
    /// generators are not counted, so the total may have grown by more.
    pub(crate) fn verify(self, group: u32, has_others: bool) -> Result<(), Failure> {
        let expected = self.before.saturating_add(self.counted);
        if self.after == expected || (has_others && self.after > expected) {
            return Ok(());
        }
        let title = "the check failed: the total of a group differs from what its sessions counted";
        Err(Failure::new(Exit::ConditionFalse, title)
            .with("group", group)
            .with("total before", self.before)
            .with("total after", self.after)
            .with("counted", self.counted)
            .remedy("make sure that no other program writes to the keyspace"))
    }
}

impl ClockReadings {
    /// Reads the uptime of the nodes at `addresses`. Nodes that do not answer are left out.
    pub(crate) fn take<'a>(
        addresses: impl Iterator<Item = &'a str>,
        wall_time: fn() -> Duration,
    ) -> Self {
        let request = StatusRequest {
            from_group: GroupId::SYSTEM,
            groups_max: 1,
        };
        let read = |address| {
            let asked_s = wall_time().as_secs_f64();
            let status = operator::status(address, &request, UPTIME_TIMEOUT).ok()?;
            let error_s = (wall_time().as_secs_f64() - asked_s) / 2.0;
            let started_s = asked_s + error_s - status.up_ms as f64 / 1e3;
            Some((
                format!("{:x}", status.boot_id.number()),
                ClockReading { started_s, error_s },
            ))
        };
        Self(addresses.filter_map(read).collect())
    }

    /// Returns by how many seconds this generator's clock is at least ahead of the `other`'s. The result is negative if
    /// the clock is behind, and `None` if the two have not read the same process.
    pub(crate) fn ahead_of_s(&self, other: &Self) -> Option<f64> {
        let pairs = self
            .0
            .iter()
            .filter_map(|(process, own)| Some((own, other.0.get(process)?)));
        let differences = pairs
            .map(|(own, other)| (own.started_s - other.started_s, own.error_s + other.error_s));
        let (ahead_s, error_s) = differences.min_by(|a, b| a.1.total_cmp(&b.1))?;
        Some((ahead_s.abs() - error_s).max(0.0).copysign(ahead_s))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_tolerates_other_commands_but_the_sum_must_be_exact() {
        let early = GroupTotals {
            before: 10,
            counted: 5,
            after: 18,
        };
        let late = |counted| GroupTotals {
            before: 12,
            counted,
            after: 22,
        };
        assert_eq!(early.verify(1, true), Ok(()));
        assert!(late(11).verify(1, true).is_err());
        let is_exact = |counted| early.merged(late(counted)).verify(1, false).is_ok();
        assert_eq!([6, 7, 8].map(is_exact), [false, true, false]);
    }

    #[test]
    fn a_slow_round_trip_is_not_taken_for_a_difference_of_clocks() {
        let clock = |process: &str, started_s, error_s| {
            ClockReadings([(process.to_owned(), ClockReading { started_s, error_s })].into())
        };
        assert_eq!(
            clock("a", 5.0, 0.25).ahead_of_s(&clock("a", 7.0, 0.25)),
            Some(-1.5)
        );
        assert_eq!(
            clock("a", 5.5, 0.5).ahead_of_s(&clock("a", 5.0, 0.25)),
            Some(0.0)
        );
        assert_eq!(clock("a", 5.0, 0.0).ahead_of_s(&clock("b", 7.0, 0.0)), None);
    }
}
