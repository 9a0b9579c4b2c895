//! What a failure would do: given the nodes that are taken away, which groups stop, and which may lose acknowledged
//! writes. `health`, `stop-check`, `remove`, `replace` and `move` all ask here.
//!
//! ```text
//!   intact   the voter's node answers, and its replica has forgotten nothing and is not damaged
//!   ready    it is intact, and the asker's own test passes: up to date, for example
//!   goes on  in each set of voters, a ready one reaches a quorum of ready ones
//! ```
//!
//! A group has two sets in a joint configuration, and one more if an open change wants other voters.

use super::groups::{GroupOverview, MemberOverview};
use super::restores::awaits_restore;
use super::snapshot::ClusterSnapshot;
use crate::terminal::{Console, counted};
use margay_engine::codes::{Code, Failure};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::NodeState;
use std::collections::{BTreeMap, BTreeSet};

/// Most groups of one keyspace that a refusal names. The others are counted.
const GROUPS_NAMED_MAX: usize = 16;

/// A group that would stop.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) group: GroupId,
    /// Empty for group 0.
    pub(crate) keyspace: String,
    /// The size of a quorum, in the set of voters that lacks one.
    pub(crate) needed: usize,
    /// The most ready voters of that set that reach each other.
    pub(crate) left: Vec<NodeId>,
    /// Its other voters that stay.
    pub(crate) lacking: Vec<NodeId>,
    /// Too few intact voters stay, so waiting does not help.
    pub(crate) needs_recovery: bool,
    /// A quorum may have acknowledged writes that no intact voter has that stays.
    pub(crate) may_lose_writes: bool,
}

/// The groups that have a vote on the nodes that are `away`, and would stop without them.
pub(crate) fn outage(
    snapshot: &ClusterSnapshot,
    groups: &[GroupOverview<'_>],
    away: &[NodeId],
    is_ready: impl Fn(&GroupOverview<'_>, &MemberOverview<'_>) -> bool,
) -> Vec<Outage> {
    let reports = || snapshot.quorums.values();
    let wanted: BTreeMap<_, _> = reports().flat_map(|it| &it.wanted).cloned().collect();
    let of_group = |group: &GroupOverview<'_>| {
        // Such a group serves nobody, and its state is still in the backup.
        if group.leader.is_none() && awaits_restore(snapshot, group) {
            return None;
        }
        let voters = Voters {
            snapshot,
            group,
            away,
        };
        let evaluate = |set: &Vec<NodeId>| voters.evaluate(set, |it| is_ready(group, it));
        // Voters that are only wanted have promised nothing, and the change can be cancelled.
        let later = wanted.get(&group.group).and_then(evaluate);
        let later = later.map(|it| Outage {
            needs_recovery: false,
            may_lose_writes: false,
            ..it
        });
        let sets = voters.sets();
        let outages = later.into_iter().chain(sets.iter().filter_map(evaluate));
        outages.max_by_key(|it| (it.may_lose_writes, it.needs_recovery))
    };
    groups.iter().filter_map(of_group).collect()
}

/// What may be lost if the directory that answers as a node is a copy, and its original never returns.
#[derive(Default)]
pub(crate) struct CopyDataLoss<'a> {
    /// The copy lacks their replica, or has an older one.
    pub(crate) known: Vec<(GroupId, &'a str)>,
    /// No other node can tell whether the copy has all their writes.
    pub(crate) possible: Vec<(GroupId, &'a str)>,
}

/// Judges the directory that answers as this node.
pub(crate) fn copy_data_loss<'a>(
    snapshot: &ClusterSnapshot,
    groups: &[GroupOverview<'a>],
    node: NodeId,
) -> CopyDataLoss<'a> {
    let outages = outage(snapshot, groups, &[node], |_, _| true).into_iter();
    let needing: BTreeSet<GroupId> = outages
        .filter(|it| it.may_lose_writes)
        .map(|it| it.group)
        .collect();
    // A restart turns the first code into the second.
    let codes = [Code::OlderDiskInUse, Code::CommandsMayBeLost].map(Code::number);
    let reasons = snapshot.status(node).into_iter().flat_map(|it| &it.health);
    let older: BTreeSet<GroupId> = reasons
        .filter(|it| codes.contains(&it.code))
        .filter_map(|it| it.group)
        .collect();
    let mut lost = CopyDataLoss::default();
    for group in groups {
        let has_replica = group
            .voters()
            .any(|it| it.node == node && is_intact(snapshot, group.group, it));
        let is_needed = needing.contains(&group.group);
        if older.contains(&group.group) || is_needed && !has_replica {
            lost.known.push((group.group, group.keyspace));
        } else if is_needed {
            lost.possible.push((group.group, group.keyspace));
        }
    }
    lost
}

/// Does the node of a member answer, with a replica that may vote?
pub(super) fn is_intact(
    snapshot: &ClusterSnapshot,
    group: GroupId,
    member: &MemberOverview<'_>,
) -> bool {
    let forgot = (!mutant::is(Mutant::ForgetfulVoterCounted)).then_some(Code::ReplicaForgot);
    let flaws = [Code::GroupSplit, Code::DamagedReplica, Code::ReplicasLeft]
        .into_iter()
        .chain(forgot);
    let mut reasons = snapshot
        .status(member.node)
        .into_iter()
        .flat_map(|it| &it.health);
    let is_flaw = |code| flaws.clone().any(|it| it.number() == code);
    member.status.is_some() && !reasons.any(|it| it.group == Some(group) && is_flaw(it.code))
}

/// One group, while some nodes are away.
struct Voters<'a> {
    snapshot: &'a ClusterSnapshot,
    group: &'a GroupOverview<'a>,
    away: &'a [NodeId],
}

impl Voters<'_> {
    /// The sets of which the group needs a majority now.
    fn sets(&self) -> Vec<Vec<NodeId>> {
        let informed = self.snapshot.quorums.iter();
        let informed = informed.filter(|(node, _)| self.group.leader.is_none_or(|it| it == **node));
        let mut joint = informed.flat_map(|(_, report)| &report.joint);
        match joint.find(|it| it.group == self.group.group) {
            Some(joint) => joint.halves.to_vec(),
            None => vec![self.group.voters().map(|it| it.node).collect()],
        }
    }

    /// `None` if this set has no vote on the nodes that are away, or keeps its quorum.
    fn evaluate(
        &self,
        set: &[NodeId],
        is_ready: impl Fn(&MemberOverview<'_>) -> bool,
    ) -> Option<Outage> {
        let staying: Vec<NodeId> = set
            .iter()
            .copied()
            .filter(|it| !self.away.contains(it))
            .collect();
        // A voter that is only wanted gets its vote when it has caught up.
        let intact_where = |predicate: &dyn Fn(&MemberOverview<'_>) -> bool| -> Vec<NodeId> {
            let counts = |node: &NodeId| match self.voter(*node) {
                Some(it) => is_intact(self.snapshot, self.group.group, it) && predicate(it),
                None => self.is_available(*node),
            };
            staying.iter().copied().filter(counts).collect()
        };
        let (intact, ready, needed) = (
            intact_where(&|_| true),
            intact_where(&is_ready),
            set.len() / 2 + 1,
        );
        let reached = |leader: &NodeId| -> Vec<NodeId> {
            let is_linked = |it: &NodeId| self.hears(*leader, *it) && self.hears(*it, *leader);
            ready.iter().copied().filter(is_linked).collect()
        };
        let left = ready
            .iter()
            .map(reached)
            .max_by_key(Vec::len)
            .unwrap_or_default();
        let keeps_leader = self.group.leader.is_some_and(|it| intact.contains(&it));
        (staying.len() < set.len() && left.len() < needed).then(|| Outage {
            group: self.group.group,
            keyspace: self.group.keyspace.to_owned(),
            needed,
            lacking: staying
                .iter()
                .copied()
                .filter(|it| !left.contains(it))
                .collect(),
            left,
            needs_recovery: intact.len() < needed,
            may_lose_writes: !keeps_leader && intact.len() + needed <= set.len(),
        })
    }

    /// Does the node answer, and is it not about to be stopped?
    fn is_available(&self, node: NodeId) -> bool {
        let is_draining = self
            .snapshot
            .member_rows()
            .any(|it| it.node == node && it.state == NodeState::Draining);
        self.snapshot.status(node).is_some() && !is_draining
    }

    /// A node has two voters while its replica is replaced. The one that it has counts.
    fn voter(&self, node: NodeId) -> Option<&MemberOverview<'_>> {
        let there = self.group.voters().filter(|it| it.node == node);
        there.max_by_key(|it| it.status.is_some())
    }

    fn hears(&self, node: NodeId, other: NodeId) -> bool {
        let shard = self.voter(node).and_then(|it| it.status).map(|it| it.shard);
        let known = self.snapshot.quorums.get(&node).zip(shard);
        known.is_none_or(|(report, shard)| !report.silent.contains(&(shard, other)))
    }
}

/// What a verb does about writes that it may lose.
#[derive(Clone, Copy)]
pub(crate) struct LossPolicy<'a> {
    pub(crate) console: &'a Console,
    /// `--lose-writes`.
    pub(crate) is_accepted: bool,
}

impl LossPolicy<'_> {
    /// The verb would shut out `what`, which may have the only copy of what these groups have acknowledged. Lists them
    /// by keyspace.
    ///
    /// # Errors
    /// If there are any, and the operator has not accepted that.
    pub(crate) fn check<'a>(
        self,
        what: &str,
        groups: impl Iterator<Item = (GroupId, &'a str)>,
    ) -> Result<(), Failure> {
        let mut keyspaces: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (group, keyspace) in groups {
            keyspaces
                .entry(keyspace)
                .or_default()
                .push(group.to_string());
        }
        let count = keyspaces.values().map(Vec::len).sum();
        let at_risk = keyspaces
            .into_iter()
            .map(|(keyspace, groups)| listed(keyspace, groups));
        if self.is_accepted || count == 0 {
            let code = Code::WouldLoseWrites;
            at_risk.for_each(|it| {
                self.console
                    .warn(&format!("{code} writes may be lost with {what}: {it}"))
            });
            return Ok(());
        }
        let groups = counted(count, "group");
        let reason = format!(
            "{groups} would have no quorum without {what}, which may have the only copy of their writes"
        );
        let failure = Failure::new(Code::WouldLoseWrites).with("reason", reason);
        Err(at_risk
            .fold(failure, |failure, it| failure.with("at risk", it))
            .remedy("if the data there still exists, start its node: then nothing is lost")
            .remedy(
                "if it is lost for good, add --lose-writes; margay recover plan shows what is left",
            ))
    }
}

/// `groups 3 4 of keyspace orders`.
fn listed(keyspace: &str, mut groups: Vec<String>) -> String {
    let noun = if groups.len() == 1 { "group" } else { "groups" };
    if groups.len() > GROUPS_NAMED_MAX {
        let more = groups.split_off(GROUPS_NAMED_MAX).len();
        groups.push(format!("and {more} more"));
    }
    match keyspace {
        "" => format!("{noun} {}", groups.join(" ")),
        name => format!("{noun} {} of keyspace {name}", groups.join(" ")),
    }
}

#[cfg(test)]
#[path = "outage_tests.rs"]
mod tests;
