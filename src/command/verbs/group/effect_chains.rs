//! Compares the effect chains of a group's replicas, to check that their state machines compute the same results.
//!
//! An *effect chain* is a running hash of a state machine's outputs, events and timer changes. Chains can be compared
//! only at the same log index, but replicas apply entries at different speeds. So each replica reports its hash at its
//! applied index, and at some earlier indexes (*samples*). While the replicas are applying entries, their reports may
//! have no index in common. In that case they are asked again.

use crate::cluster::ClusterSnapshot;
use margay_client::operator::{Deadline, PAUSE, ask};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{Chain, ChainLink, ChainRequest, GroupStatus};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of times that the replicas are asked, in search of an index that all their reports contain.
const ROUNDS_MAX: usize = 8;

/// The effect chain that each answering node has reported for its replica.
#[derive(Debug, Default)]
pub(super) struct Chains(BTreeMap<NodeId, Chain>);

/// The result of the comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// All chains have the same hash at `index`.
    Agree {
        /// The highest index that all chains contain.
        index: Index,
    },
    /// At least two chains have different hashes at `index`.
    Differ {
        /// The lowest index at which a difference was found.
        index: Index,
    },
    /// There are fewer than two chains. Or no difference was found, but no index is in all chains.
    NotCompared,
}

impl Chains {
    /// Fetches the chains from the nodes that are up and have a replica of the group.
    pub(super) fn of(snapshot: &ClusterSnapshot, group: GroupId, deadline: Deadline) -> Self {
        let has_replica =
            |groups: &[GroupStatus]| groups.iter().any(|replica| replica.group == group);
        let nodes: Vec<(NodeId, &str)> = snapshot
            .up()
            .filter(|(_, status)| has_replica(&status.groups))
            .map(|(node, _)| (node.node, snapshot.contact_address(node)))
            .collect();
        let mut chains = Self::default();
        for _ in 0..ROUNDS_MAX {
            chains = Self::fetch_round(&nodes, group, deadline);
            let is_done = chains.0.len() < 2 || chains.verdict() != Verdict::NotCompared;
            if is_done || !deadline.pause(PAUSE) {
                break;
            }
        }
        chains
    }

    /// Asks the nodes one after another. Each gets an equal share of the time that remains.
    fn fetch_round(nodes: &[(NodeId, &str)], group: GroupId, deadline: Deadline) -> Self {
        let chain = |(asked_count, (node, address)): (usize, &(NodeId, &str))| {
            let share = deadline.share(nodes.len() - asked_count);
            // A replica that does not answer is left out of the comparison.
            let chain = ask(address, &ChainRequest { group }, share).ok()?;
            Some((*node, chain))
        };
        Self(nodes.iter().enumerate().filter_map(chain).collect())
    }

    /// Returns the applied index of the replica on `node`, with the chain's hash at that index.
    pub(super) fn applied(&self, node: NodeId) -> Option<ChainLink> {
        self.0.get(&node).map(|chain| chain.applied)
    }

    /// Compares all chains.
    pub(super) fn verdict(&self) -> Verdict {
        let mut agreed = None;
        for index in self.indexes() {
            let mut hashes: Vec<[u8; 16]> = self.0.values().filter_map(|it| it.at(index)).collect();
            let count = hashes.len();
            hashes.sort_unstable();
            hashes.dedup();
            if hashes.len() > 1 {
                return Verdict::Differ { index };
            }
            if count == self.0.len() && count > 1 {
                agreed = Some(index);
            }
        }
        agreed.map_or(Verdict::NotCompared, |index| Verdict::Agree { index })
    }

    /// Returns all indexes that any of the chains contains, in ascending order.
    fn indexes(&self) -> BTreeSet<Index> {
        let links = self
            .0
            .values()
            .flat_map(|chain| std::iter::once(&chain.applied).chain(&chain.samples));
        links.map(|link| link.index).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chains(all: &[&[(u64, u8)]]) -> Chains {
        let link = |(index, byte): &(u64, u8)| ChainLink {
            index: Index::new(*index),
            hash: [*byte; 16],
        };
        let chain = |links: &&[(u64, u8)]| {
            let (applied, samples) = links.split_last().expect("a chain has a link");
            Chain {
                applied: link(applied),
                samples: samples.iter().map(link).collect(),
            }
        };
        let nodes = (1..).map(NodeId::new);
        Chains(nodes.zip(all.iter().map(chain)).collect())
    }

    #[test]
    fn replicas_agree_at_the_greatest_index_that_all_know() {
        let agree = |index| Verdict::Agree {
            index: Index::new(index),
        };
        assert_eq!(chains(&[&[(9, 1)], &[(9, 1)]]).verdict(), agree(9));
        let behind = chains(&[&[(8, 1), (9, 2)], &[(8, 1)]]);
        assert_eq!(behind.verdict(), agree(8));
    }

    #[test]
    fn one_differing_replica_makes_the_verdict_differ() {
        let differ = Verdict::Differ {
            index: Index::new(8),
        };
        let all: [&[(u64, u8)]; 3] = [&[(8, 1), (9, 2)], &[(9, 2)], &[(8, 7), (9, 3)]];
        assert_eq!(chains(&all).verdict(), differ);
        let apart: [&[(u64, u8)]; 3] = [&[(8, 1)], &[(8, 7)], &[(3, 1)]];
        assert_eq!(chains(&apart).verdict(), differ);
    }

    #[test]
    fn a_single_chain_or_disjoint_chains_are_not_compared() {
        assert_eq!(chains(&[]).verdict(), Verdict::NotCompared);
        assert_eq!(chains(&[&[(9, 1)]]).verdict(), Verdict::NotCompared);
        let apart = chains(&[&[(8, 1)], &[(9, 1)]]);
        assert_eq!(apart.verdict(), Verdict::NotCompared);
    }
}
