//! Checks, after the load, that the replicas of each Raft group have computed the same results.
//!
//! Each replica keeps an *effect chain*: a running hash of everything that its state machine has produced, entry by
//! entry. Two replicas with the same hash at the same index have computed the same results up to that index.
//!
//! Replicas are not always at the same index, so each replica also reports its hashes at some earlier indexes
//! (`samples`). The check polls the replicas until they report a hash for the same index. That index must be at least
//! the highest index that the load has recorded in the group.
//!
//! If loadgen started the cluster, every replica must answer. In any other cluster, a majority is enough.

use crate::failure::{Exit, Failure};
use crate::servers::cluster::Cluster;
use crate::stop::StopFlag;
use margay_client::operator::{self, OperatorError};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{Chain, ChainLink};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause between two polls of the replicas.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of polls after which the check of a group fails. The pauses add up to about five seconds.
const POLLS_MAX: usize = 50;

/// The number of initial polls in which every member that is asked must answer. After that, a majority is enough,
/// unless loadgen itself started the cluster.
const POLLS_AWAITING_ALL: usize = 10;

/// The maximum number of retries in `await_catch_up`, counted over all groups and nodes. The pauses add up to about a
/// minute.
const CATCH_UP_POLLS_MAX: usize = 600;

/// The timeout of one request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The hash on which the replicas of a group agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Agreement {
    /// The index of the last entry that the hash covers.
    pub(crate) index: Index,
    /// The value of the effect chain at `index`.
    pub(crate) hash: [u8; 16],
    /// The number of replicas that reported the hash.
    pub(crate) replicas: usize,
    /// The number of members of the group. It exceeds `replicas` if some members did not report a chain.
    pub(crate) members: usize,
}

/// The result of comparing the replicas of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ChainComparison {
    Equal(ChainLink),
    /// No index was reported by all replicas that answered, or too few replicas answered.
    NoCommonIndex,
    /// Two nodes report different hashes at this index.
    Diverged(Index, [NodeId; 2]),
}

/// Waits until the members of each group have applied the group's index in `highest_seen`. This lets nodes that were
/// down catch up. A member that does not catch up in time causes no error here. Judging it is left to
/// [`check_all_groups`].
pub(crate) fn await_catch_up(
    cluster: &Cluster,
    highest_seen: &BTreeMap<GroupId, Index>,
    stop: &StopFlag,
) -> Result<(), Failure> {
    let mut retries = 0..CATCH_UP_POLLS_MAX;
    for (group, index) in highest_seen {
        for (_, address) in cluster.members(*group) {
            let has_caught_up = |chain: Chain| chain.applied.index >= *index;
            while !operator::chain(&address, *group, REQUEST_TIMEOUT).is_ok_and(has_caught_up)
                && retries.next().is_some()
            {
                cluster.check_alive()?;
                stop.pause(POLL_INTERVAL)?;
            }
        }
    }
    Ok(())
}

/// Compares the replicas of all groups. `highest_seen` holds the highest index that the load has seen in each group.
///
/// The result summarises the groups:
///
/// * `index` and `hash` come from the group that agreed at the highest index.
/// * `replicas` and `members` come from the group in which the fewest replicas answered.
pub(crate) fn check_all_groups(
    cluster: &Cluster,
    highest_seen: &BTreeMap<GroupId, Index>,
    stop: &StopFlag,
) -> Result<Agreement, Failure> {
    let mut furthest: Option<Agreement> = None;
    let mut fewest_replicas = (usize::MAX, 0);
    let mut skipped = BTreeSet::new();
    for group in cluster.groups() {
        let highest_seen = highest_seen.get(group).copied().unwrap_or_default();
        let agreement = check_group(cluster, *group, highest_seen, &mut skipped, stop)?;
        fewest_replicas = fewest_replicas.min((agreement.replicas, agreement.members));
        let is_further = furthest.is_none_or(|known| known.index < agreement.index);
        if is_further {
            furthest = Some(agreement);
        }
    }
    let (replicas, members) = fewest_replicas;
    let result = furthest.map(|furthest| Agreement {
        replicas,
        members,
        ..furthest
    });
    result.ok_or_else(|| Failure::new(Exit::Refused, "the keyspace has no group"))
}

/// Compares the replicas of one group.
///
/// `skipped` holds the nodes that are no longer asked, so that a node that is down does not delay the check of every
/// group. A node is added if it does not answer the last of the initial polls (`POLLS_AWAITING_ALL`), while a majority
/// does. If loadgen started the cluster, no node is ever added.
fn check_group(
    cluster: &Cluster,
    group: GroupId,
    highest_seen: Index,
    skipped: &mut BTreeSet<NodeId>,
    stop: &StopFlag,
) -> Result<Agreement, Failure> {
    let members = cluster.members(group);
    // If loadgen started the nodes, all of them must answer. In any other cluster, a minority may be down.
    let required = match cluster.processes() {
        Some(_) => members.len(),
        None => members.len() / 2 + 1,
    };
    let mut chains = Vec::new();
    for poll in 0..POLLS_MAX {
        let asked = members.iter().filter(|(node, _)| !skipped.contains(node));
        let asked: Vec<&(NodeId, String)> = asked.collect();
        let chains_min = if poll < POLLS_AWAITING_ALL {
            asked.len().max(required)
        } else {
            required
        };
        chains.clear();
        let mut unanswered = Vec::new();
        for (node, address) in &asked {
            match operator::chain(address, group, REQUEST_TIMEOUT) {
                Ok(chain) => chains.push((*node, chain)),
                // The node is up, but refuses the request, for example because it has no replica of this group.
                Err(OperatorError::Refused { .. }) => {}
                Err(_) => unanswered.push(*node),
            }
        }
        if poll + 1 == POLLS_AWAITING_ALL && asked.len() - unanswered.len() >= required {
            skipped.extend(unanswered);
        }
        match compare_chains(&chains, chains_min) {
            ChainComparison::Equal(link) if link.index >= highest_seen => {
                return Ok(Agreement {
                    index: link.index,
                    hash: link.hash,
                    replicas: chains.len(),
                    members: members.len(),
                });
            }
            ChainComparison::Equal(_) | ChainComparison::NoCommonIndex => {
                stop.pause(POLL_INTERVAL)?
            }
            ChainComparison::Diverged(index, nodes) => {
                return Err(divergence_failure(group, index, nodes, &chains));
            }
        }
    }
    Err(no_common_index_failure(group, members.len(), &chains)
        .with("wanted", format!("index {highest_seen}")))
}

/// Finds the highest index for which every chain has a hash. There must be at least `chains_min` chains. If two chains
/// differ at any index, returns that divergence instead, however few chains there are.
fn compare_chains(chains: &[(NodeId, Chain)], chains_min: usize) -> ChainComparison {
    let mut reported: BTreeMap<Index, BTreeMap<NodeId, [u8; 16]>> = BTreeMap::new();
    for (node, chain) in chains {
        for link in chain.samples.iter().chain([&chain.applied]) {
            reported
                .entry(link.index)
                .or_default()
                .insert(*node, link.hash);
        }
    }
    let mut common = ChainComparison::NoCommonIndex;
    for (index, hashes) in reported {
        let Some((first, hash)) = hashes.first_key_value() else {
            continue;
        };
        if let Some((other, _)) = hashes.iter().find(|(_, other)| *other != hash) {
            return ChainComparison::Diverged(index, [*first, *other]);
        }
        if hashes.len() == chains.len() && hashes.len() >= chains_min {
            common = ChainComparison::Equal(ChainLink { index, hash: *hash });
        }
    }
    common
}

fn divergence_failure(
    group: GroupId,
    index: Index,
    nodes: [NodeId; 2],
    chains: &[(NodeId, Chain)],
) -> Failure {
    let title = "the check failed: replicas computed different results";
    let mut failure = Failure::new(Exit::ConditionFalse, title)
        .with("group", group)
        .with("index", index);
    for (node, chain) in chains.iter().filter(|(node, _)| nodes.contains(node)) {
        let hash = chain.at(index).map(const_hex::encode).unwrap_or_default();
        failure = failure.with("chain", format!("{hash} on node {node}"));
    }
    failure
}

fn no_common_index_failure(group: GroupId, members: usize, chains: &[(NodeId, Chain)]) -> Failure {
    let title = "the check failed: replicas did not reach the same index";
    let mut failure = Failure::new(Exit::ConditionFalse, title)
        .with("group", group)
        .with(
            "answered",
            format!("{} of {members} replicas", chains.len()),
        );
    for (node, chain) in chains {
        let progress = format!("index {} on node {node}", chain.applied.index);
        failure = failure.with("applied", progress);
    }
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(index: u64, value: u8) -> ChainLink {
        ChainLink {
            index: Index::new(index),
            hash: [value; 16],
        }
    }

    fn chain(node: u16, applied: ChainLink, samples: &[ChainLink]) -> (NodeId, Chain) {
        let chain = Chain {
            applied,
            samples: samples.to_vec(),
        };
        (NodeId::new(node), chain)
    }

    #[test]
    fn equal_hashes_at_the_same_index_agree() {
        let chains = [chain(1, link(9, 5), &[]), chain(2, link(9, 5), &[])];
        assert_eq!(
            compare_chains(&chains, 2),
            ChainComparison::Equal(link(9, 5))
        );
    }

    #[test]
    fn the_highest_common_index_is_chosen() {
        let samples = [link(4_096, 1), link(8_192, 2)];
        let chains = [
            chain(1, link(9_000, 5), &samples),
            chain(2, link(8_192, 2), &samples[..1]),
            chain(3, link(8_500, 4), &samples),
        ];
        assert_eq!(
            compare_chains(&chains, 3),
            ChainComparison::Equal(link(8_192, 2))
        );
    }

    #[test]
    fn a_missing_or_lagging_replica_gives_no_common_index() {
        let one = [chain(1, link(9, 5), &[])];
        assert_eq!(compare_chains(&one, 2), ChainComparison::NoCommonIndex);
        let apart = [chain(1, link(9, 5), &[]), chain(2, link(8, 4), &[])];
        assert_eq!(compare_chains(&apart, 2), ChainComparison::NoCommonIndex);
    }

    /// Two of three replicas are enough for a majority. But if the third answers, it must share an index with them.
    #[test]
    fn where_a_quorum_is_enough_all_that_answer_must_agree() {
        let two = [chain(1, link(9, 5), &[]), chain(2, link(9, 5), &[])];
        assert_eq!(compare_chains(&two, 3), ChainComparison::NoCommonIndex);
        assert_eq!(compare_chains(&two, 2), ChainComparison::Equal(link(9, 5)));
        let behind = [two[0].clone(), two[1].clone(), chain(3, link(8, 4), &[])];
        assert_eq!(compare_chains(&behind, 2), ChainComparison::NoCommonIndex);
    }

    #[test]
    fn different_hashes_diverge_even_with_too_few_chains() {
        let chains = [
            chain(1, link(9_000, 5), &[link(4_096, 1)]),
            chain(3, link(9_001, 7), &[link(4_096, 2)]),
        ];
        let nodes = [NodeId::new(1), NodeId::new(3)];
        assert_eq!(
            compare_chains(&chains, 3),
            ChainComparison::Diverged(Index::new(4_096), nodes)
        );
        let failure = divergence_failure(GroupId::new(2), Index::new(4_096), nodes, &chains);
        assert_eq!(failure.exit(), Exit::ConditionFalse);
        assert!(failure.to_string().contains(&"02".repeat(16)));
    }
}
