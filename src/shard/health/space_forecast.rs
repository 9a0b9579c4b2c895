//! A log that cannot shrink: a group with a stopped machine or a damaged replica keeps its entries, and so does a group
//! with a member that is away. New entries still arrive. `health` reports how long there is space for them, so that an
//! operator can help before all groups of the log have to wait.

use crate::codes::Code;
use crate::shard::health::reason::{HOLDERS_NAMED_MAX, reason, seconds_at_pace, spoken};
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::ColdDone;
use crate::shard::shard::Shard;
use crate::storage::Disk;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::HealthReason;
use std::collections::BTreeSet;
use std::fmt;

/// The interval between two checks of the log and its disk. A check visits all groups, and there may be thousands.
pub(super) const PAUSE_NS: u64 = 10_000_000_000;

/// A log that has not grown for this long counts as no longer growing. The limit is long because a log grows by whole
/// segments.
const CALM_NS: u64 = 60_000_000_000;

/// Why entries must be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Keeper {
    /// The group applies nothing, or takes no part.
    Group(GroupId),
    /// The node is away.
    Node(NodeId),
}

impl fmt::Display for Keeper {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(group) => write!(formatter, "group {group}"),
            Self::Node(node) => write!(formatter, "node {node}"),
        }
    }
}

/// The growth of the log while entries must be kept.
#[derive(Debug, Default)]
pub(super) struct SpaceForecast {
    pub(super) looked_ns: Option<u64>,
    keepers: BTreeSet<Keeper>,
    /// When the measurement began, and the bytes in use then.
    since: Option<(u64, u64)>,
    /// When the log was last seen to have grown, and the bytes in use then.
    grown: Option<(u64, u64)>,
    free_bytes: Option<u64>,
}

impl SpaceForecast {
    /// Notes the bytes in use. Growth after a calm period starts a new measurement, because earlier growth says nothing
    /// about the current pace.
    fn see(&mut self, now_ns: u64, used_bytes: u64) {
        let since = *self.since.get_or_insert((now_ns, used_bytes));
        let (grown_ns, before_bytes) = *self.grown.get_or_insert(since);
        if used_bytes > before_bytes {
            if now_ns - grown_ns > CALM_NS {
                self.since = Some((now_ns, before_bytes));
            }
            self.grown = Some((now_ns, used_bytes));
        }
    }

    /// How many seconds the free space lasts at the current pace. `None` if the log does not grow, or was not watched
    /// long enough.
    pub(super) fn seconds_left(&self, now_ns: u64, used_bytes: u64) -> Option<u64> {
        let (since_ns, before_bytes) = self.since?;
        let watched_ns = now_ns.saturating_sub(since_ns);
        let grown_bytes = used_bytes.saturating_sub(before_bytes);
        let (grown_ns, _) = self.grown?;
        if watched_ns < PAUSE_NS || now_ns.saturating_sub(grown_ns) > CALM_NS {
            return None;
        }
        seconds_at_pace(self.free_bytes?, grown_bytes, watched_ns)
    }
}

impl<S: Seams> Shard<S> {
    /// Checks at intervals whether a group or a node keeps the log from shrinking, and how much free space the disk
    /// has.
    pub(super) fn update_forecast(&mut self) {
        let now_ns = self.context.now_ns;
        let looked_ns = self.health.forecast.looked_ns;
        if looked_ns.is_some_and(|looked_ns| now_ns.saturating_sub(looked_ns) < PAUSE_NS) {
            return;
        }
        let groups = self.groups.iter();
        let stopped = groups.filter_map(|(id, group)| group.machine.stopped.as_ref().map(|_| id));
        let damaged = self.repairs.damaged().iter().map(|damaged| damaged.group);
        let kept = damaged.chain(stopped).map(Keeper::Group);
        self.health.forecast.keepers = kept.chain(self.away().map(Keeper::Node)).collect();
        self.health.forecast.looked_ns = Some(now_ns);
        if self.health.forecast.keepers.is_empty() {
            (self.health.forecast.since, self.health.forecast.grown) = (None, None);
            return;
        }
        let used_bytes = self.context.log.used_bytes();
        self.health.forecast.see(now_ns, used_bytes);
        let (free, inbox) = (self.context.log.free_bytes(), self.context.cold.clone());
        self.context.log.disk().spawn(Box::pin(async move {
            if let Ok(bytes) = free.await {
                inbox.push(ColdDone::Free(bytes));
            }
        }));
    }

    /// Nodes that have a member of a group led here, but no connection.
    fn away(&self) -> impl Iterator<Item = NodeId> {
        let led = self.groups.iter().filter(|(_, it)| it.is_leading());
        led.flat_map(move |(id, group)| {
            let configuration = group.replica.configuration();
            let members = group
                .replica
                .progress()
                .filter(|it| !configuration.is_passive(it.number));
            let nodes = members.filter_map(|member| group.routing().node_of(member.number));
            nodes.filter(move |node| !self.context.peers.is_up(*node, id))
        })
    }

    /// The log can grow by this many bytes.
    pub(crate) fn on_free_bytes(&mut self, bytes: u64) {
        self.health.forecast.free_bytes = Some(bytes);
    }

    /// How long there is space, if the log grows because entries must be kept.
    pub(super) fn forecast_reason(&self) -> Option<HealthReason> {
        let used_bytes = self.context.log.used_bytes();
        let seconds = self
            .health
            .forecast
            .seconds_left(self.context.now_ns, used_bytes)?;
        let named = self.health.forecast.keepers.iter().take(HOLDERS_NAMED_MAX);
        let named: Vec<String> = named.map(Keeper::to_string).collect();
        let text = format!(
            "the log keeps growing, because it cannot free what {} still needs; at this rate it is full in {}",
            named.join(", "),
            spoken(seconds)
        );
        Some(reason(self.facts.shard, Code::LittleSpace, None, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_what_was_seen() {
        let mut log = SpaceForecast {
            free_bytes: Some(5_000),
            ..SpaceForecast::default()
        };
        log.see(0, 100);
        assert_eq!(log.seconds_left(PAUSE_NS - 1, 200), None, "too early");
        assert_eq!(log.seconds_left(PAUSE_NS, 100), None, "it does not grow");
        log.see(PAUSE_NS, 200);
        assert_eq!(log.seconds_left(PAUSE_NS, 200), Some(500));
        let later_ns = 2 * PAUSE_NS + CALM_NS;
        assert_eq!(log.seconds_left(later_ns, 200), None, "it grows no more");
        log.see(later_ns, 300);
        assert_eq!(log.seconds_left(later_ns + PAUSE_NS, 300), Some(500));
    }
}
