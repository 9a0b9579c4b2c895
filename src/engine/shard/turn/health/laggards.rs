//! Detects members that are connected, but lack entries that were committed a while ago.
//!
//! Such a member is catching up after an absence, or is too slow to keep up. While a voter is behind, its group
//! tolerates fewer failures than the number of voters suggests.
//!
//! Once a second, each leader on this shard samples its commit index. A follower is *behind* if its match index is
//! below an earlier sample. `margay health` reports how many entries each node lacks. If the lag is shrinking, it also
//! estimates how long the node needs to catch up.

use crate::codes::Code;
use crate::shard::parts::Environment;
use crate::shard::parts::reason::{estimate_seconds, format_duration, reason};
use crate::shard::replica::{Groups, ShardContext};
use crate::shard::turn::health::Health;
use margay_types::NodeId;
use margay_wire::admin::HealthReason;
use std::collections::BTreeMap;

/// The interval between two checks. A check visits all groups, of which there may be thousands.
///
/// A member counts as behind only if it lacks entries that were committed before the previous check, because newer
/// entries may still be in flight.
pub(super) const CHECK_INTERVAL_NS: u64 = 1_000_000_000;

/// The number of entries that one node lacks, and the number of groups in which it is behind. Only groups that this
/// shard leads are counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct NodeLag {
    entries: u64,
    pub(super) groups: usize,
}

/// The time of the last check, and the lag of each node that was behind then.
#[derive(Debug, Default)]
pub(super) struct Laggards {
    pub(super) sampled_ns: Option<u64>,
    lags: BTreeMap<NodeId, NodeLag>,
}

impl Laggards {
    /// Estimates how many seconds a node needs to catch up, at its rate since the last check. Returns `None` if the
    /// node was not behind then, or if its lag has not shrunk.
    pub(super) fn seconds_left(&self, now_ns: u64, node: NodeId, lag: NodeLag) -> Option<u64> {
        let elapsed_ns = now_ns.saturating_sub(self.sampled_ns?);
        let before = self.lags.get(&node)?.entries;
        let caught_up = before.checked_sub(lag.entries)?;
        estimate_seconds(lag.entries, caught_up, elapsed_ns)
    }

    /// Returns a problem for `margay health` for each node that is behind, with an estimate of the remaining time if
    /// the node is catching up.
    pub(super) fn reasons<S: Environment>(
        &self,
        groups: &Groups,
        context: &ShardContext<S>,
    ) -> Vec<HealthReason> {
        let lags = measure_lags(groups, context).into_iter();
        let reasons = lags.map(|(node, lag)| {
            let NodeLag { entries, groups } = lag;
            let left = self
                .seconds_left(context.now_ns, node, lag)
                .map_or_else(String::new, |seconds| {
                    format!("; it will catch up in about {}", format_duration(seconds))
                });
            let noun = if groups == 1 { "group" } else { "groups" };
            let entries = crate::shard::parts::reason::format_entry_count(entries);
            let text = format!("node {node} is {entries} behind in {groups} {noun}{left}");
            reason(context.facts.shard, Code::MemberBehind, None, text)
        });
        reasons.collect()
    }
}

/// A member that has been silent for this many ticks counts as down rather than behind, because the leader no longer
/// knows which entries the member has.
const SILENT_TICKS: u32 = 200;

impl Health {
    /// Runs the following at most once in `CHECK_INTERVAL_NS`:
    ///
    /// * Measures the lag of the followers in the groups that this shard leads, and samples these groups' commit
    ///   indexes.
    /// * Writes a *lasting problem* to the node's text log, unless the previous check found one with the same code. A
    ///   lasting problem is a member that is behind, a hung disk, or disk space that may soon run out.
    pub(super) fn check_lasting_problems<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
    ) {
        let now_ns = context.now_ns;
        let sampled_ns = self.laggards.sampled_ns;
        if sampled_ns
            .is_some_and(|sampled_ns| now_ns.saturating_sub(sampled_ns) < CHECK_INTERVAL_NS)
        {
            return;
        }
        self.laggards = Laggards {
            sampled_ns: Some(now_ns),
            lags: measure_lags(groups, context),
        };
        for group in groups.values_mut() {
            if let Some(mut leader) = group.as_leader() {
                leader.sample_commit();
            }
        }
        let mut lasting: Vec<HealthReason> = self.forecast.reason(context).into_iter().collect();
        lasting.extend(self.disk_watch.reason(context));
        lasting.extend(self.headroom.reason(context));
        if !self.laggards.lags.is_empty() {
            lasting.extend(self.laggards.reasons(groups, context));
        }
        context.notices.push_lasting(&lasting);
    }
}

/// Returns the lag of each connected node that lacks entries which were committed a while ago.
fn measure_lags<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
) -> BTreeMap<NodeId, NodeLag> {
    let mut lags: BTreeMap<NodeId, NodeLag> = BTreeMap::new();
    for (id, group) in groups.iter() {
        let Some(state) = group.leader_state() else {
            continue;
        };
        for member in group.replica.progress() {
            let is_silent = member.silent.number() >= SILENT_TICKS;
            if is_silent || !state.is_member_behind(member.match_index) {
                continue;
            }
            let node = group.routing().node_of(member.number);
            if let Some(node) = node.filter(|node| context.peers.is_up(*node, id)) {
                let commit = group.replica.commit_index();
                let lag = lags.entry(node).or_default();
                lag.entries += commit.since(member.match_index);
                lag.groups += 1;
            }
        }
    }
    lags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_is_estimated_from_the_catch_up_rate() {
        let node = NodeId::new(3);
        let lags = |entries| NodeLag { entries, groups: 1 };
        let laggards = Laggards {
            sampled_ns: Some(0),
            lags: BTreeMap::from([(node, lags(1_000))]),
        };
        let left = |entries| laggards.seconds_left(2_000_000_000, node, lags(entries));
        assert_eq!(left(900), Some(18));
        assert_eq!(left(1_000), None, "it gains nothing");
        assert_eq!(left(1_100), None, "it falls behind");
        let other = NodeId::new(2);
        assert_eq!(laggards.seconds_left(1, other, lags(9)), None);
    }
}
