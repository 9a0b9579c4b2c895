//! Measures how busy the shards of the cluster were during a run. A *shard* is a thread of a node, with its own log.
//!
//! One full shard limits all of its groups, while the processor time of the whole node may still look low.

use margay_client::clock::now_ns;
use margay_types::{NodeId, ShardId};
use margay_wire::admin::LoadReport;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A sample of the cumulative times of all shards that answered.
#[derive(Debug, Default)]
pub(crate) struct ShardTimes {
    samples: BTreeMap<(NodeId, ShardId), ShardSample>,
}

/// The times of one shard, which it counts from the start of its process.
#[derive(Clone, Copy, Debug)]
struct ShardSample {
    busy_ns: u64,
    measured_ns: u64,
    /// When the report arrived, by the generator's clock.
    received_ns: u64,
}

impl ShardSample {
    /// Returns the fraction of the time since `before` in which the shard had work. Returns `None` if the node has
    /// restarted in between, which shows in a process that is younger than the earlier sample.
    fn utilisation_since(self, before: Self) -> Option<f64> {
        let has_restarted =
            before.measured_ns > 0 && self.measured_ns < self.received_ns - before.received_ns;
        let period_ns = self.measured_ns.checked_sub(before.measured_ns)?;
        let busy_ns = self.busy_ns.checked_sub(before.busy_ns)?;
        (period_ns > 0 && !has_restarted).then(|| busy_ns as f64 / period_ns as f64)
    }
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
            let received_ns = now_ns();
            report.shards.into_iter().map(move |it| {
                let sample = ShardSample {
                    busy_ns: it.busy_ns,
                    measured_ns: it.measured_ns,
                    received_ns,
                };
                ((node, it.shard), sample)
            })
        });
        Self {
            samples: shards.collect(),
        }
    }

    /// Returns the utilisation between `before` and this sample. Shards update their times once a second, so the result
    /// is `None` after a shorter run. It is also `None` for nodes older than 0.1.3.
    pub(crate) fn usage_since(&self, before: &Self) -> Option<ShardUsage> {
        let shares = self.samples.iter().filter_map(|(shard, sample)| {
            Some((
                *shard,
                sample.utilisation_since(*before.samples.get(shard)?)?,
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

    fn sample(received_ns: u64, times_ns: &[(u64, u64)]) -> ShardTimes {
        let shards = (0..).map(|it| (NodeId::new(2), ShardId::new(it)));
        let samples = times_ns.iter().map(|&(busy_ns, measured_ns)| ShardSample {
            busy_ns,
            measured_ns,
            received_ns,
        });
        ShardTimes {
            samples: shards.zip(samples).collect(),
        }
    }

    #[test]
    fn only_shards_with_two_samples_of_one_process_count() {
        // The third and the fourth shard have restarted. The fourth has since run longer than it had before.
        let before = sample(0, &[(90, 100), (0, 100), (50, 100), (1, 70)]);
        let usage = sample(100, &[(115, 200), (75, 200), (9, 10), (60, 71), (1, 1)])
            .usage_since(&before)
            .unwrap();
        assert_eq!(
            (usage.busiest_shard, usage.busiest, usage.mean),
            (1, 0.75, 0.5)
        );
        assert_eq!(before.usage_since(&before), None);
    }
}
