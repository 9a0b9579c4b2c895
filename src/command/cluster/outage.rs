//! What a failure would do: given the nodes that are taken away, which groups stop, and which may lose acknowledged
//! writes. `health`, `stop-check`, `remove` and `replace` all ask here.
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
use super::survey::Survey;
use crate::terminal::counted;
use margay_engine::codes::{Code, Failure};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, NodeId};
use std::collections::BTreeMap;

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
    survey: &Survey,
    groups: &[GroupOverview<'_>],
    away: &[NodeId],
    is_ready: impl Fn(&GroupOverview<'_>, &MemberOverview<'_>) -> bool,
) -> Vec<Outage> {
    let reports = || survey.quorums.values();
    let wanted: BTreeMap<_, _> = reports().flat_map(|it| &it.wanted).cloned().collect();
    let of_group = |group: &GroupOverview<'_>| {
        // Such a group serves nobody, and its state is still in the backup.
        if group.leader.is_none() && awaits_restore(survey, group) {
            return None;
        }
        let voters = Voters {
            survey,
            group,
            away,
        };
        let sets = voters
            .sets()
            .into_iter()
            .chain(wanted.get(&group.group).cloned());
        let outages = sets.filter_map(|set| voters.judge(&set, |it| is_ready(group, it)));
        outages.max_by_key(|it| (it.may_lose_writes, it.needs_recovery))
    };
    groups.iter().filter_map(of_group).collect()
}

/// Does the node of a member answer, with a replica that may vote?
pub(super) fn is_intact(survey: &Survey, group: GroupId, member: &MemberOverview<'_>) -> bool {
    let forgot = (!mutant::is(Mutant::ForgetfulVoterCounted)).then_some(Code::ReplicaForgot);
    let flaws = [Code::GroupSplit, Code::DamagedReplica, Code::ReplicasLeft]
        .into_iter()
        .chain(forgot);
    let mut reasons = survey
        .status(member.node)
        .into_iter()
        .flat_map(|it| &it.health);
    let is_flaw = |code| flaws.clone().any(|it| it.number() == code);
    member.told.is_some() && !reasons.any(|it| it.group == Some(group) && is_flaw(it.code))
}

/// One group, while some nodes are away.
struct Voters<'a> {
    survey: &'a Survey,
    group: &'a GroupOverview<'a>,
    away: &'a [NodeId],
}

impl Voters<'_> {
    /// The sets of which the group needs a majority now.
    fn sets(&self) -> Vec<Vec<NodeId>> {
        let informed = self.survey.quorums.iter();
        let informed = informed.filter(|(node, _)| self.group.leader.is_none_or(|it| it == **node));
        let mut joint = informed.flat_map(|(_, report)| &report.joint);
        match joint.find(|it| it.group == self.group.group) {
            Some(joint) => joint.halves.to_vec(),
            None => vec![self.group.voters().map(|it| it.node).collect()],
        }
    }

    /// `None` if this set has no vote on the nodes that are away, or keeps its quorum.
    fn judge(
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
        let such = |is_such: &dyn Fn(&MemberOverview<'_>) -> bool| -> Vec<NodeId> {
            let counts = |node: &NodeId| {
                self.voter(*node)
                    .is_none_or(|it| is_intact(self.survey, self.group.group, it) && is_such(it))
            };
            staying.iter().copied().filter(counts).collect()
        };
        let (intact, ready, needed) = (such(&|_| true), such(&is_ready), set.len() / 2 + 1);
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

    /// A node has two voters while its replica is replaced. The one that it has counts.
    fn voter(&self, node: NodeId) -> Option<&MemberOverview<'_>> {
        let there = self.group.voters().filter(|it| it.node == node);
        there.max_by_key(|it| it.told.is_some())
    }

    fn hears(&self, node: NodeId, other: NodeId) -> bool {
        let shard = self.voter(node).and_then(|it| it.told).map(|it| it.shard);
        let known = self.survey.quorums.get(&node).zip(shard);
        known.is_none_or(|(report, shard)| !report.silent.contains(&(shard, other)))
    }
}

/// The refusal of a verb that would shut out the only copy of what these groups have acknowledged, by keyspace.
pub(crate) fn would_lose_writes<'a>(
    nodes: &str,
    groups: impl Iterator<Item = (GroupId, &'a str)>,
) -> Failure {
    let mut keyspaces: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (group, keyspace) in groups {
        keyspaces
            .entry(keyspace)
            .or_default()
            .push(group.to_string());
    }
    let count = counted(keyspaces.values().map(Vec::len).sum(), "group");
    let reason = format!(
        "{count} would have no quorum without {nodes}, which may have the only copy of their writes"
    );
    let mut failure = Failure::new(Code::WouldLoseWrites).with("reason", reason);
    for (keyspace, mut groups) in keyspaces {
        let noun = if groups.len() == 1 { "group" } else { "groups" };
        if groups.len() > GROUPS_NAMED_MAX {
            let more = groups.split_off(GROUPS_NAMED_MAX).len();
            groups.push(format!("and {more} more"));
        }
        let whose = match keyspace {
            "" => String::new(),
            name => format!(" of keyspace {name}"),
        };
        failure = failure.with("at risk", format!("{noun} {}{whose}", groups.join(" ")));
    }
    failure
        .with("changed", "nothing")
        .remedy("if the data there still exists, start its node: then nothing is lost")
        .remedy("if it is lost for good, add --lose-writes; margay recover plan shows what is left")
}

#[cfg(test)]
#[path = "outage_tests.rs"]
mod tests;
