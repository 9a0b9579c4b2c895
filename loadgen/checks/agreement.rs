//! Checks that all replicas of a group have the same effect chain.
//!
//! Every replica hashes all results of applying, entry by entry. Two replicas with the same hash at the same index
//! have computed the same results up to there. Replicas are not always at the same index, so each also reports some
//! earlier hashes. They are asked until they share an index that is not lower than any index this run has seen.

use crate::failure::{Exit, Failure};
use crate::servers::cluster::Cluster;
use crate::stop::Stop;
use margay_client::operator::{self, OperatorError};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{Chain, ChainLink};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(100);

/// How many rounds the replicas have to agree: about five seconds.
const QUESTIONS_MAX: usize = 50;

/// How many rounds wait for every member. After that, a quorum is enough, if all that answer agree.
const QUESTIONS_TO_ALL: usize = 10;

/// How many rounds a node has to catch up: about a minute.
const CATCH_UP_QUESTIONS_MAX: usize = 600;

/// How long one answer may take.
const ASK_TIME: Duration = Duration::from_secs(1);

/// The hash that all replicas share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Agreed {
    /// The index of the entry after which it was taken.
    pub(crate) index: Index,
    /// The effect chain at that index.
    pub(crate) hash: [u8; 16],
    /// How many replicas reported it.
    pub(crate) replicas: usize,
    /// How many members the group has. The members that are missing in `replicas` did not answer.
    pub(crate) members: usize,
}

/// The result of comparing the replicas of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Opinion {
    One(ChainLink),
    /// No index is shared by all, or too few replicas answered.
    None,
    /// Two nodes report different hashes at this index.
    Many(Index, [NodeId; 2]),
}

/// Gives nodes that were away the time to apply what they missed. One that does not is left for [`agree`] to name.
pub(crate) fn await_catching_up(
    cluster: &Cluster,
    reached: &BTreeMap<GroupId, Index>,
    stop: &Stop,
) -> Result<(), Failure> {
    let mut questions = 0..CATCH_UP_QUESTIONS_MAX;
    for (group, index) in reached {
        for (_, address) in cluster.members(*group) {
            let is_there = |chain: Chain| chain.applied.index >= *index;
            while !operator::chain(&address, *group, ASK_TIME).is_ok_and(is_there)
                && questions.next().is_some()
            {
                cluster.check_alive()?;
                stop.pause(PAUSE)?;
            }
        }
    }
    Ok(())
}

/// Compares the replicas of all groups. Returns the result of the group with the highest index. `reached` is the
/// highest index that this run has seen in each group.
pub(crate) fn agree(
    cluster: &Cluster,
    reached: &BTreeMap<GroupId, Index>,
    stop: &Stop,
) -> Result<Agreed, Failure> {
    let mut greatest: Option<Agreed> = None;
    let mut fewest = (usize::MAX, 0);
    let mut silent = BTreeSet::new();
    for group in cluster.groups() {
        let reached = reached.get(group).copied().unwrap_or_default();
        let agreed = agree_on(cluster, *group, reached, &mut silent, stop)?;
        fewest = fewest.min((agreed.replicas, agreed.members));
        let is_greater = greatest.is_none_or(|known| known.index < agreed.index);
        if is_greater {
            greatest = Some(agreed);
        }
    }
    let (replicas, members) = fewest;
    let told = greatest.map(|greatest| Agreed {
        replicas,
        members,
        ..greatest
    });
    told.ok_or_else(|| Failure::new(Exit::Refused, "the keyspace has no group"))
}

/// Compares the replicas of one group. In a cluster that was not started here, nodes that never answered are added to
/// `silent` and not asked again; otherwise each group would wait for them. A quorum is always asked.
fn agree_on(
    cluster: &Cluster,
    group: GroupId,
    reached: Index,
    silent: &mut BTreeSet<NodeId>,
    stop: &Stop,
) -> Result<Agreed, Failure> {
    let members = cluster.members(group);
    // In a cluster that was not started for this run, a node may be down. Otherwise, all nodes must answer.
    let quorum = match cluster.processes() {
        Some(_) => members.len(),
        None => members.len() / 2 + 1,
    };
    let mut chains = Vec::new();
    for question in 0..QUESTIONS_MAX {
        let asked = members.iter().filter(|(node, _)| !silent.contains(node));
        let asked: Vec<&(NodeId, String)> = asked.collect();
        let wanted = if question < QUESTIONS_TO_ALL {
            asked.len().max(quorum)
        } else {
            quorum
        };
        chains.clear();
        let mut unheard = Vec::new();
        for (node, address) in &asked {
            match operator::chain(address, group, ASK_TIME) {
                Ok(chain) => chains.push((*node, chain)),
                // The node is up, but has no complete replica of this group.
                Err(OperatorError::Refused { .. }) => {}
                Err(_) => unheard.push(*node),
            }
        }
        if question + 1 == QUESTIONS_TO_ALL && asked.len() - unheard.len() >= quorum {
            silent.extend(unheard);
        }
        match opinion(&chains, wanted) {
            Opinion::One(link) if link.index >= reached => {
                return Ok(Agreed {
                    index: link.index,
                    hash: link.hash,
                    replicas: chains.len(),
                    members: members.len(),
                });
            }
            Opinion::One(_) | Opinion::None => stop.pause(PAUSE)?,
            Opinion::Many(index, nodes) => return Err(contradiction(group, index, nodes, &chains)),
        }
    }
    Err(no_common_index(group, members.len(), &chains).with("wanted", format!("index {reached}")))
}

/// Finds the highest index that all replicas share, if at least `wanted` answered. If two of them differ at any index,
/// returns that instead.
fn opinion(chains: &[(NodeId, Chain)], wanted: usize) -> Opinion {
    let mut said: BTreeMap<Index, BTreeMap<NodeId, [u8; 16]>> = BTreeMap::new();
    for (node, chain) in chains {
        for link in chain.samples.iter().chain([&chain.applied]) {
            said.entry(link.index).or_default().insert(*node, link.hash);
        }
    }
    let mut common = Opinion::None;
    for (index, hashes) in said {
        let Some((first, hash)) = hashes.first_key_value() else {
            continue;
        };
        if let Some((other, _)) = hashes.iter().find(|(_, other)| *other != hash) {
            return Opinion::Many(index, [*first, *other]);
        }
        if hashes.len() == chains.len() && hashes.len() >= wanted {
            common = Opinion::One(ChainLink { index, hash: *hash });
        }
    }
    common
}

fn contradiction(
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
        let hash = chain.at(index).map(|hash| hex(&hash)).unwrap_or_default();
        failure = failure.with("chain", format!("{hash} on node {node}"));
    }
    failure
}

fn no_common_index(group: GroupId, members: usize, chains: &[(NodeId, Chain)]) -> Failure {
    let title = "the check failed: replicas did not reach the same index";
    let mut failure = Failure::new(Exit::ConditionFalse, title)
        .with("group", group)
        .with(
            "answered",
            format!("{} of {members} replicas", chains.len()),
        );
    for (node, chain) in chains {
        let at = format!("index {} on node {node}", chain.applied.index);
        failure = failure.with("applied", at);
    }
    failure
}

/// Bytes as hexadecimal digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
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
    fn replicas_at_one_index_agree_when_they_have_one_value() {
        let chains = [chain(1, link(9, 5), &[]), chain(2, link(9, 5), &[])];
        assert_eq!(opinion(&chains, 2), Opinion::One(link(9, 5)));
    }

    #[test]
    fn the_greatest_index_in_common_counts() {
        let samples = [link(4_096, 1), link(8_192, 2)];
        let chains = [
            chain(1, link(9_000, 5), &samples),
            chain(2, link(8_192, 2), &samples[..1]),
            chain(3, link(8_500, 4), &samples),
        ];
        assert_eq!(opinion(&chains, 3), Opinion::One(link(8_192, 2)));
    }

    #[test]
    fn a_replica_that_does_not_answer_or_is_elsewhere_leaves_it_open() {
        let one = [chain(1, link(9, 5), &[])];
        assert_eq!(opinion(&one, 2), Opinion::None);
        let apart = [chain(1, link(9, 5), &[]), chain(2, link(8, 4), &[])];
        assert_eq!(opinion(&apart, 2), Opinion::None);
    }

    /// One node is down. The others still agree.
    #[test]
    fn where_a_quorum_is_enough_all_that_answer_must_agree() {
        let two = [chain(1, link(9, 5), &[]), chain(2, link(9, 5), &[])];
        assert_eq!(opinion(&two, 3), Opinion::None);
        assert_eq!(opinion(&two, 2), Opinion::One(link(9, 5)));
        let behind = [two[0].clone(), two[1].clone(), chain(3, link(8, 4), &[])];
        assert_eq!(opinion(&behind, 2), Opinion::None);
    }

    #[test]
    fn two_values_at_one_index_are_a_contradiction_even_among_few() {
        let chains = [
            chain(1, link(9_000, 5), &[link(4_096, 1)]),
            chain(3, link(9_001, 7), &[link(4_096, 2)]),
        ];
        let nodes = [NodeId::new(1), NodeId::new(3)];
        assert_eq!(opinion(&chains, 3), Opinion::Many(Index::new(4_096), nodes));
        let failure = contradiction(GroupId::new(2), Index::new(4_096), nodes, &chains);
        assert_eq!(failure.exit(), Exit::ConditionFalse);
        assert!(failure.to_string().contains(&"02".repeat(16)));
    }
}
