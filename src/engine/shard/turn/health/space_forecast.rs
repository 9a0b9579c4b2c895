//! Predicts when a log that cannot shrink will fill its disk.
//!
//! A stopped state machine, a damaged replica or a disconnected member can keep the log from freeing old entries, while
//! new entries still arrive. All groups of a shard share the log, so a full log blocks all of them. This file measures
//! the growth of the log in such situations. `margay health` reports the remaining time, so that an operator can
//! intervene before the disk is full.

use crate::codes::Code;
use crate::shard::parts::Environment;
use crate::shard::parts::reason::{BLOCKING_GROUPS_MAX, estimate_seconds, format_duration, reason};
use crate::shard::repair::Repairs;
use crate::shard::replica::pressure::headroom::measure_free_bytes;
use crate::shard::replica::{Groups, ShardContext};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::HealthReason;
use std::collections::BTreeSet;
use std::fmt;

/// The interval between two checks of the log and its disk. A check visits all groups, and there may be thousands.
pub(super) const CHECK_INTERVAL_NS: u64 = 10_000_000_000;

/// A log that has not grown for this long counts as no longer growing. The time is long because a log grows in steps of
/// whole segment files.
const NO_GROWTH_NS: u64 = 60_000_000_000;

/// No problem is reported if the free space lasts longer than this (a week).
const HORIZON_SECONDS: u64 = 7 * 86_400;

/// A group or node that keeps the log from freeing old entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LogHolder {
    /// The local replica of this group is damaged, or its state machine has stopped.
    Group(GroupId),
    /// This node is disconnected. It hosts a follower of a group that this shard leads.
    Node(NodeId),
}

impl fmt::Display for LogHolder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(group) => write!(formatter, "group {group}"),
            Self::Node(node) => write!(formatter, "node {node}"),
        }
    }
}

/// The size of the log at one moment.
#[derive(Clone, Copy, Debug)]
struct LogSize {
    at_ns: u64,
    /// The total size of the log's segment files, not counting spare ones.
    used_bytes: u64,
    /// The number of bytes written to the log since the process started.
    written_bytes: u64,
}

/// Measures the growth of the log while old entries cannot be freed.
#[derive(Debug, Default)]
pub(super) struct SpaceForecast {
    /// The time of the last check.
    pub(super) sampled_ns: Option<u64>,
    holders: BTreeSet<LogHolder>,
    /// The size of the log when the measurement began.
    baseline: Option<LogSize>,
    /// The size of the log when it was last seen to have grown.
    last_growth: Option<LogSize>,
    /// The number of bytes by which the log can still grow, as last measured.
    pub(super) free_bytes: Option<u64>,
}

impl SpaceForecast {
    /// Records the size of the log. If the log grows again after a pause of more than `NO_GROWTH_NS`, the measurement
    /// restarts, because growth before the pause says nothing about the current rate.
    fn record_size(&mut self, current: LogSize) {
        let baseline = *self.baseline.get_or_insert(current);
        let last_growth = *self.last_growth.get_or_insert(baseline);
        if current.used_bytes > last_growth.used_bytes {
            if current.at_ns - last_growth.at_ns > NO_GROWTH_NS {
                self.baseline = Some(LogSize {
                    used_bytes: last_growth.used_bytes,
                    ..current
                });
            }
            self.last_growth = Some(current);
        }
    }

    /// Returns how many seconds the free space lasts at the current rate of growth. Returns `None` in these cases:
    ///
    /// * The log is not growing.
    /// * The measurement is younger than `CHECK_INTERVAL_NS`.
    /// * The result would exceed `HORIZON_SECONDS`.
    fn seconds_left(&self, current: LogSize, free_bytes: u64) -> Option<u64> {
        let baseline = self.baseline?;
        let elapsed_ns = current.at_ns.saturating_sub(baseline.at_ns);
        if elapsed_ns < CHECK_INTERVAL_NS
            || current.at_ns.saturating_sub(self.last_growth?.at_ns) > NO_GROWTH_NS
        {
            return None;
        }
        // `used_bytes` counts whole segment files, so a small write that begins a new file looks like large growth. Cap
        // the growth at the bytes that were actually written.
        let grown_bytes = current.used_bytes.saturating_sub(baseline.used_bytes);
        let grown_bytes = grown_bytes.min(current.written_bytes - baseline.written_bytes);
        let seconds = estimate_seconds(free_bytes, grown_bytes, elapsed_ns);
        seconds.filter(|seconds| *seconds <= HORIZON_SECONDS)
    }

    /// Checks, at most once in `CHECK_INTERVAL_NS`, whether a group or a node keeps the log from shrinking. If so,
    /// records the size of the log and starts a query for the free disk space.
    pub(super) fn update<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &ShardContext<S>,
        repairs: &Repairs,
    ) {
        let now_ns = context.now_ns;
        let sampled_ns = self.sampled_ns;
        if sampled_ns
            .is_some_and(|sampled_ns| now_ns.saturating_sub(sampled_ns) < CHECK_INTERVAL_NS)
        {
            return;
        }
        // `needs_attention` excludes a state machine that is only waiting to receive its state. Such a machine does not
        // keep the log from freeing entries.
        let stopped = groups
            .iter()
            .filter_map(|(id, group)| group.machine.state.needs_attention().then_some(id));
        let damaged = repairs.damaged().iter().map(|damaged| damaged.group);
        let holding_groups = damaged.chain(stopped).map(LogHolder::Group);
        self.holders = holding_groups
            .chain(disconnected_nodes(groups, context).map(LogHolder::Node))
            .collect();
        self.sampled_ns = Some(now_ns);
        if self.holders.is_empty() {
            (self.baseline, self.last_growth) = (None, None);
            return;
        }
        let current = log_size(context);
        self.record_size(current);
        measure_free_bytes(context);
    }

    /// Returns a problem for `margay health`, with the remaining time, if the log is filling up because old entries
    /// cannot be freed.
    pub(super) fn reason<S: Environment>(&self, context: &ShardContext<S>) -> Option<HealthReason> {
        let seconds = self.seconds_left(log_size(context), self.free_bytes?)?;
        let named = self.holders.iter().take(BLOCKING_GROUPS_MAX);
        let named: Vec<String> = named.map(LogHolder::to_string).collect();
        let text = format!(
            "the log keeps growing, because it cannot free what {} still needs; at this rate it is full in {}",
            named.join(", "),
            format_duration(seconds)
        );
        Some(reason(context.facts.shard, Code::LittleSpace, None, text))
    }
}

fn log_size<S: Environment>(context: &ShardContext<S>) -> LogSize {
    LogSize {
        at_ns: context.now_ns,
        used_bytes: context.log.used_bytes(),
        written_bytes: context.log.written_bytes(),
    }
}

/// Returns the disconnected nodes that host followers of this shard's leaders. Passive (read-only) members are ignored.
fn disconnected_nodes<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
) -> impl Iterator<Item = NodeId> {
    let led = groups.iter().filter(|(_, it)| it.is_leading());
    led.flat_map(move |(id, group)| {
        let configuration = group.replica.configuration();
        let members = group
            .replica
            .progress()
            .filter(|it| !configuration.is_passive(it.number));
        let nodes = members.filter_map(|member| group.routing().node_of(member.number));
        nodes.filter(move |node| !context.peers.is_up(*node, id))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size_at(at_ns: u64, used_bytes: u64) -> LogSize {
        LogSize {
            at_ns,
            used_bytes,
            written_bytes: used_bytes + at_ns,
        }
    }

    #[test]
    fn the_time_left_is_estimated_from_the_growth_rate() {
        let mut log = SpaceForecast::default();
        let left =
            |log: &SpaceForecast, at_ns, bytes| log.seconds_left(size_at(at_ns, bytes), 5_000);
        log.record_size(size_at(0, 100));
        assert_eq!(left(&log, CHECK_INTERVAL_NS - 1, 200), None, "too early");
        assert_eq!(left(&log, CHECK_INTERVAL_NS, 100), None, "it does not grow");
        log.record_size(size_at(CHECK_INTERVAL_NS, 200));
        assert_eq!(left(&log, CHECK_INTERVAL_NS, 200), Some(500));
        let later_ns = 2 * CHECK_INTERVAL_NS + NO_GROWTH_NS;
        assert_eq!(left(&log, later_ns, 200), None, "it grows no more");
        log.record_size(size_at(later_ns, 300));
        assert_eq!(left(&log, later_ns + CHECK_INTERVAL_NS, 300), Some(500));
    }

    #[test]
    fn a_new_segment_of_an_idle_log_does_not_count_as_growth() {
        let mut log = SpaceForecast::default();
        let [before, after] =
            [(0, 8, 400), (CHECK_INTERVAL_NS, 16, 600)].map(|(at_ns, mib, kib)| LogSize {
                at_ns,
                used_bytes: mib << 20,
                written_bytes: kib << 10,
            });
        log.record_size(before);
        log.record_size(after);
        assert_eq!(log.seconds_left(after, 70 << 30), None);
    }
}
