//! Measures how busy the shards of the cluster were during a run. A *shard* is a thread of a node, with its own log.
//!
//! One full shard limits all of its groups, while the processor time of the whole node may still look low.

use margay_types::{NodeId, ShardId};
use margay_wire::admin::LoadReport;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A sample of the cumulative times of all shards that answered.
#[derive(Debug, Default)]
pub(crate) struct ShardTimes {
    /// For each shard, the time in which it had work, and the time that it has measured.
    times_ns: BTreeMap<(NodeId, ShardId), (u64, u64)>,
}

/// The utilisation of the shards. Each value is the fraction of the time in which a shard had work.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ShardUsage {
    pub(crate) busiest_node: u16,
    pub(crate) busiest_shard: u16,
    pub(crate) busiest: f64,
    /// The mean over all shards of all nodes.
    pub(crate) mean: f64,
}

impl ShardTimes {
    pub(crate) fn new(reports: impl Iterator<Item = (NodeId, LoadReport)>) -> Self {
        let shards = reports.flat_map(|(node, report)| {
            let shards = report.shards.into_iter();
            shards.map(move |it| ((node, it.shard), (it.busy_ns, it.measured_ns)))
        });
        Self {
            times_ns: shards.collect(),
        }
    }

    /// Returns the utilisation between `before` and this sample. Shards update their times once a second, so the result
    /// is `None` after a shorter run. It is also `None` for nodes older than 0.1.3.
    pub(crate) fn usage_since(&self, before: &Self) -> Option<ShardUsage> {
        let shares = self
            .times_ns
            .iter()
            .filter_map(|(shard, (busy_ns, measured_ns))| {
                let (busy_before_ns, measured_before_ns) = before.times_ns.get(shard)?;
                // The times begin at zero again if the node has restarted.
                let period_ns = measured_ns
                    .checked_sub(*measured_before_ns)
                    .filter(|it| *it > 0)?;
                Some((
                    *shard,
                    busy_ns.checked_sub(*busy_before_ns)? as f64 / period_ns as f64,
                ))
            });
        let shares = Vec::from_iter(shares);
        let ((node, shard), busiest) = *shares.iter().max_by(|a, b| a.1.total_cmp(&b.1))?;
        Some(ShardUsage {
            busiest_node: node.number(),
            busiest_shard: shard.number(),
            busiest,
            mean: shares.iter().map(|it| it.1).sum::<f64>() / shares.len() as f64,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(times_ns: &[(u64, u64)]) -> ShardTimes {
        let shards = (0..).map(|it| (NodeId::new(2), ShardId::new(it)));
        ShardTimes {
            times_ns: shards.zip(times_ns.iter().copied()).collect(),
        }
    }

    #[test]
    fn only_shards_with_two_samples_of_one_process_count() {
        let before = sample(&[(90, 100), (0, 100), (50, 100)]);
        let usage = sample(&[(115, 200), (75, 200), (9, 10), (1, 1)])
            .usage_since(&before)
            .unwrap();
        assert_eq!(
            (usage.busiest_shard, usage.busiest, usage.mean),
            (1, 0.75, 0.5)
        );
        assert_eq!(before.usage_since(&before), None);
    }
}
