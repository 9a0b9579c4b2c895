//! Notices that a run has measured a cluster with a node down, or with most leaders on one node.
//!
//! Such a cluster answers every operation, so nothing else in a report shows that its figures are not those of the
//! healthy cluster.

use crate::servers::cluster::Cluster;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of loaded groups that each node leads. Only nodes that have a replica of a loaded group are listed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct LeaderCounts {
    /// The counts by the number of the node. The count is `None` if the node did not answer.
    by_node: BTreeMap<u16, Option<usize>>,
}

impl LeaderCounts {
    /// Asks the nodes of `cluster` which groups they lead.
    pub(crate) fn ask(cluster: &Cluster) -> Self {
        let members = cluster.groups().iter().flat_map(|it| cluster.members(*it));
        let counts = BTreeMap::from_iter(members)
            .into_iter()
            .map(|(node, address)| (node.number(), cluster.led_count(&address)));
        Self {
            by_node: counts.collect(),
        }
    }

    /// Returns a sentence for each node that did not answer, and one if a node leads far more than its share.
    pub(crate) fn notes(&self) -> Vec<String> {
        let silent = self.by_node.iter().filter(|(_, count)| count.is_none());
        let mut notes = Vec::from_iter(silent.map(|(node, _)| {
            format!("node {node} did not answer after the load: these are not the figures of the whole cluster")
        }));
        let counts = || {
            self.by_node
                .iter()
                .filter_map(|(node, count)| Some((*node, (*count)?)))
        };
        let groups: usize = counts().map(|(_, count)| count).sum();
        let share = groups.div_ceil(counts().count().max(1));
        // The cluster balances the leaders of all keyspaces together, so one keyspace is always a little uneven.
        if let Some((node, most)) = counts().max_by_key(|(_, count)| *count)
            && most > share + (share / 2).max(1)
        {
            notes.push(format!(
                "node {node} leads {most} of the {groups} groups, and may limit the load: see `margay group list`"
            ));
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notes(counts: [Option<usize>; 3]) -> String {
        let by_node = (1..).zip(counts).collect();
        LeaderCounts { by_node }.notes().join("\n")
    }

    #[test]
    fn a_silent_node_and_a_node_with_most_leaders_are_named() {
        assert!(notes([Some(3), Some(3), None]).starts_with("node 3 did not answer"));
        assert!(notes([Some(2), Some(4), Some(0)]).starts_with("node 2 leads 4 of the 6 groups"));
        for nearly_even in [[1, 0, 0], [2, 0, 0], [3, 2, 1], [70, 56, 42]] {
            assert_eq!(notes(nearly_even.map(Some)), "");
        }
    }
}
