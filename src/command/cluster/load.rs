//! Fetches and formats how busy the shards (per-core threads) of each node are, for `margay status` and a node's web
//! page.

use super::snapshot::ClusterSnapshot;
use super::timing::merge_node_lines;
use margay_client::operator::Deadline;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{GroupLoad, LoadRequest, ShardLoad};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The number of shards whose utilisation is printed in one line.
const SHARDS_PER_LINE: usize = 16;
/// The utilisation from which a shard gets a line that names its busiest groups.
const DETAILED_PERCENT_MIN: u8 = 50;
/// The maximum number of such lines for one node. The JSON output has the groups of all shards.
/// Test: `only_the_fullest_shards_name_their_groups`.
const DETAILED_SHARDS_MAX: usize = 3;

/// The JSON output for the load of a node's shards.
#[derive(Debug, Serialize)]
pub(crate) struct LoadOverview {
    node: NodeId,
    shards: Vec<ShardLoad>,
}

impl LoadOverview {
    /// Returns the overview of each node that is up in `snapshot`. Nodes that fail to answer, such as those of older
    /// versions, are omitted.
    pub(crate) fn all(snapshot: &ClusterSnapshot, deadline: Deadline) -> Vec<Self> {
        let answers = snapshot
            .ask_all(&LoadRequest::default(), deadline)
            .into_iter();
        answers
            .map(|(node, report)| Self {
                node,
                shards: report.shards,
            })
            .collect()
    }

    /// Returns the lines with the utilisation of each shard, followed by the busiest groups of the fullest shards.
    pub(crate) fn lines(&self) -> Vec<String> {
        let node = self.node;
        let mut lines = Vec::new();
        // A shard that did not answer is missing. A new line begins after it, so that each figure can be matched to its
        // shard.
        let runs = self
            .shards
            .chunk_by(|one, next| one.shard.number() + 1 == next.shard.number());
        for shards in runs.flat_map(|it| it.chunks(SHARDS_PER_LINE)) {
            let (first, last) = (
                shards[0].shard.number(),
                shards[shards.len() - 1].shard.number(),
            );
            let range = match first == last {
                true => format!("shard {first}"),
                false => format!("shards {first}-{last}"),
            };
            let percents: Vec<String> = shards
                .iter()
                .map(|it| it.busy_percent.to_string())
                .collect();
            lines.push(format!(
                "node {node}   busy {} %   {range}",
                percents.join(" ")
            ));
        }
        let is_detailed = |it: &&ShardLoad| {
            it.busy_percent >= DETAILED_PERCENT_MIN && !it.busiest_groups.is_empty()
        };
        let mut fullest: Vec<&ShardLoad> = self.shards.iter().filter(is_detailed).collect();
        fullest.sort_by_key(|it| Reverse(it.busy_percent));
        for load in fullest.into_iter().take(DETAILED_SHARDS_MAX) {
            let groups: Vec<String> = load.busiest_groups.iter().map(describe_group).collect();
            let (shard, percent) = (load.shard.number(), load.busy_percent);
            lines.push(format!(
                "node {node}   shard {shard} is {percent} % busy: {}",
                groups.join(", ")
            ));
        }
        lines
    }

    /// Returns one line for each distinct reason why shards run without the executor glommio. The line lists the nodes
    /// with that reason, unless all `node_count` nodes have it.
    pub(crate) fn glommio_lines(all: &[Self], node_count: usize) -> Vec<String> {
        let mut lines: BTreeSet<(u16, String)> = BTreeSet::new();
        for it in all {
            let reasons = it
                .shards
                .iter()
                .flat_map(|shard| &shard.without_glommio_because);
            lines.extend(reasons.map(|reason| {
                (
                    it.node.number(),
                    format!("glommio is not in use ({reason})"),
                )
            }));
        }
        merge_node_lines(lines.into_iter(), node_count)
    }
}

fn describe_group(load: &GroupLoad) -> String {
    let (group, rate) = (load.group.number(), load.operations_per_second);
    match load.group == GroupId::SYSTEM {
        true => format!("group {group} {rate}/s"),
        false => format!("group {group} ({}) {rate}/s", load.keyspace),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::ShardId;

    fn overview(node: u16, shards: &[(u16, u8)]) -> LoadOverview {
        let load = |(number, percent): &(u16, u8)| {
            let mut load = ShardLoad::default();
            (load.shard, load.busy_percent) = (ShardId::new(*number), *percent);
            load.busiest_groups = vec![GroupLoad::new(
                GroupId::new(u32::from(*number)),
                "orders",
                70,
            )];
            load
        };
        LoadOverview {
            node: NodeId::new(node),
            shards: shards.iter().map(load).collect(),
        }
    }

    #[test]
    fn only_the_fullest_shards_name_their_groups() {
        assert_eq!(
            overview(2, &[(0, 60), (1, 49), (2, 99), (3, 50), (5, 70)]).lines(),
            [
                "node 2   busy 60 49 99 50 %   shards 0-3",
                "node 2   busy 70 %   shard 5",
                "node 2   shard 2 is 99 % busy: group 2 (orders) 70/s",
                "node 2   shard 5 is 70 % busy: group 5 (orders) 70/s",
                "node 2   shard 0 is 60 % busy: group 0 70/s",
            ]
        );
    }

    #[test]
    fn a_node_without_glommio_is_named_once() {
        let mut all = [1, 2].map(|node| overview(node, &[(0, 1), (1, 1)]));
        for shard in &mut all[1].shards {
            shard.without_glommio_because = Some("it needs io_uring".to_owned());
        }
        let lines = LoadOverview::glommio_lines(&all, 2);
        assert_eq!(lines, ["glommio is not in use (it needs io_uring): node 2"]);
    }
}
