//! Predicts the effect of taking some nodes away: which Raft groups would lose their quorum, and which might lose
//! acknowledged writes. This serves, for example, `margay health` and the `node` subcommands `stop-check`, `remove`,
//! `replace` and `move`.
//!
//! * A voter is *intact* if its node answers and has the replica, and the replica can take part in its group. For
//!   example, a damaged replica cannot.
//! * A voter is *ready* if it is intact and passes a test that the caller supplies, for example that it is up to date.
//! * A set of voters *keeps its quorum* if some ready voter could lead it. That voter and the ready voters connected to
//!   it must form a majority.
//!
//! A group stays available if each of its sets of voters keeps its quorum. A group normally has one set, and two in a
//! joint configuration. If a membership change is pending, the future voters are checked as a further set.

use super::groups::{GroupOverview, MemberOverview};
use super::restores::awaits_restore;
use super::snapshot::ClusterSnapshot;
use crate::terminal::{Console, counted};
use margay_engine::codes::{Code, Failure};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::NodeState;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of groups of one keyspace that a message names. Further groups are only counted.
const GROUPS_NAMED_MAX: usize = 16;

/// A group that would lose its quorum.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) group: GroupId,
    /// The name of the keyspace (a set of groups) to which the group belongs. Empty for group 0, the metadata group.
    pub(crate) keyspace: String,
    /// The size of a majority in the *failing set*, which is the set of voters that would lose its quorum.
    pub(crate) quorum: usize,
    /// The most votes that a candidate could still get in the failing set. Among the ready voters that would remain,
    /// these are the best-connected voter and the voters connected to it.
    pub(crate) connected_ready: Vec<NodeId>,
    /// The voters of the failing set that would remain, but are not ready or are cut off from the best-connected voter.
    pub(crate) unready: Vec<NodeId>,
    /// Whether fewer than a quorum of intact voters would remain. Unless enough other voters come back, the group would
    /// then need a forced recovery, in which an operator lets it continue without its quorum.
    pub(crate) needs_recovery: bool,
    /// Whether a quorum may have acknowledged writes that none of the remaining intact voters has.
    pub(crate) may_lose_writes: bool,
}

/// Returns the groups that have a current or future voter on the nodes in `away`, and would have no quorum without
/// these nodes. `is_ready` is the caller's additional test for a voter.
pub(crate) fn find_outages(
    snapshot: &ClusterSnapshot,
    groups: &[GroupOverview<'_>],
    away: &[NodeId],
    is_ready: impl Fn(&GroupOverview<'_>, &MemberOverview<'_>) -> bool,
) -> Vec<Outage> {
    let reports = || snapshot.quorums.values();
    let future_voters: BTreeMap<_, _> = reports().flat_map(|it| &it.wanted).cloned().collect();
    let of_group = |group: &GroupOverview<'_>| {
        // A group that is still being restored serves no clients, and its state is still in the backup.
        if group.leader.is_none() && awaits_restore(snapshot, group) {
            return None;
        }
        let voters = Voters {
            snapshot,
            group,
            away,
        };
        let evaluate = |set: &Vec<NodeId>| voters.evaluate(set, |it| is_ready(group, it));
        // The future set of voters is not in force yet. If only that set lacks a quorum, no recovery is needed and no
        // write is lost.
        let future_outage = future_voters.get(&group.group).and_then(evaluate);
        let future_outage = future_outage.map(|it| Outage {
            needs_recovery: false,
            may_lose_writes: false,
            ..it
        });
        let sets = voters.sets();
        let outages = future_outage
            .into_iter()
            .chain(sets.iter().filter_map(evaluate));
        outages.max_by_key(|it| (it.may_lose_writes, it.needs_recovery))
    };
    groups.iter().filter_map(of_group).collect()
}

/// The groups that could lose writes when a node continues from a copy of its data directory, as after
/// `margay node move`. The copy may be older than the original, which is never used again. Each group is listed with
/// its keyspace.
#[derive(Default)]
pub(crate) struct CopyDataLoss<'a> {
    /// The groups for which the copy is known to be deficient. Either the node reports that the group may have lost
    /// writes, or the group may depend on this node for some writes and the copy has no intact replica of it.
    pub(crate) known: Vec<(GroupId, &'a str)>,
    /// The groups for which no other node can confirm that the copy has all their writes.
    pub(crate) possible: Vec<(GroupId, &'a str)>,
}

/// Determines which groups could lose writes, assuming that `node` runs from a copy of its data directory.
pub(crate) fn copy_data_loss<'a>(
    snapshot: &ClusterSnapshot,
    groups: &[GroupOverview<'a>],
    node: NodeId,
) -> CopyDataLoss<'a> {
    let outages = find_outages(snapshot, groups, &[node], |_, _| true).into_iter();
    let at_risk: BTreeSet<GroupId> = outages
        .filter(|it| it.may_lose_writes)
        .map(|it| it.group)
        .collect();
    // A node reports `OlderDiskInUse` for an outdated replica that its group cannot do without. After a restart, it
    // reports the same problem as `CommandsMayBeLost`.
    let codes = [Code::OlderDiskInUse, Code::CommandsMayBeLost].map(Code::number);
    let reasons = snapshot.status(node).into_iter().flat_map(|it| &it.health);
    let outdated: BTreeSet<GroupId> = reasons
        .filter(|it| codes.contains(&it.code))
        .filter_map(|it| it.group)
        .collect();
    let mut loss = CopyDataLoss::default();
    for group in groups {
        let has_replica = group
            .voters()
            .any(|it| it.node == node && is_intact(snapshot, group.group, it));
        let is_at_risk = at_risk.contains(&group.group);
        if outdated.contains(&group.group) || is_at_risk && !has_replica {
            loss.known.push((group.group, group.keyspace));
        } else if is_at_risk {
            loss.possible.push((group.group, group.keyspace));
        }
    }
    loss
}

/// Returns whether the member is intact: its node answers, has the replica, and reports none of these problems for it:
///
/// * `GroupSplit`: the replica has diverged from its group, or the group continues without it.
/// * `DamagedReplica`: the replica's data is damaged.
/// * `ReplicasLeft`: the replica is no longer a member.
/// * `ReplicaForgot`: the replica may have lost votes or entries, and does not vote until it has caught up.
///
/// `Mutant` is a switch with which tests inject a deliberate bug.
pub(super) fn is_intact(
    snapshot: &ClusterSnapshot,
    group: GroupId,
    member: &MemberOverview<'_>,
) -> bool {
    let forgot = (!mutant::is(Mutant::ForgetfulVoterCounted)).then_some(Code::ReplicaForgot);
    let bad_codes = [Code::GroupSplit, Code::DamagedReplica, Code::ReplicasLeft]
        .into_iter()
        .chain(forgot);
    let mut reasons = snapshot
        .status(member.node)
        .into_iter()
        .flat_map(|it| &it.health);
    let is_bad_code = |code| bad_codes.clone().any(|it| it.number() == code);
    member.status.is_some() && !reasons.any(|it| it.group == Some(group) && is_bad_code(it.code))
}

/// The voters of one group, under the assumption that the nodes in `away` are gone.
struct Voters<'a> {
    snapshot: &'a ClusterSnapshot,
    group: &'a GroupOverview<'a>,
    away: &'a [NodeId],
}

impl Voters<'_> {
    /// Returns the group's current sets of voters: two in a joint configuration, and otherwise one. If the group has a
    /// leader, only the leader's report of a joint configuration counts.
    fn sets(&self) -> Vec<Vec<NodeId>> {
        let reports = self.snapshot.quorums.iter();
        let reports = reports.filter(|(node, _)| self.group.leader.is_none_or(|it| it == **node));
        let mut joint = reports.flat_map(|(_, report)| &report.joint);
        match joint.find(|it| it.group == self.group.group) {
            Some(joint) => joint.halves.to_vec(),
            None => vec![self.group.voters().map(|it| it.node).collect()],
        }
    }

    /// Returns the outage that this set of voters would suffer. Returns `None` if the set has no voter on the nodes in
    /// `away`, or keeps its quorum.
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
        let intact_where = |predicate: &dyn Fn(&MemberOverview<'_>) -> bool| -> Vec<NodeId> {
            let qualifies = |node: &NodeId| match self.voter(*node) {
                Some(it) => is_intact(self.snapshot, self.group.group, it) && predicate(it),
                // The node is a future voter. It must catch up before it votes, so it is enough that it answers and is
                // not draining.
                None => self.is_available(*node),
            };
            staying.iter().copied().filter(qualifies).collect()
        };
        let (intact, ready, quorum) = (
            intact_where(&|_| true),
            intact_where(&is_ready),
            set.len() / 2 + 1,
        );
        let reachable_from = |leader: &NodeId| -> Vec<NodeId> {
            let is_linked = |it: &NodeId| self.hears(*leader, *it) && self.hears(*it, *leader);
            ready.iter().copied().filter(is_linked).collect()
        };
        let connected_ready = ready
            .iter()
            .map(reachable_from)
            .max_by_key(Vec::len)
            .unwrap_or_default();
        let keeps_leader = self.group.leader.is_some_and(|it| intact.contains(&it));
        (staying.len() < set.len() && connected_ready.len() < quorum).then(|| Outage {
            group: self.group.group,
            keyspace: self.group.keyspace.to_owned(),
            quorum,
            unready: staying
                .iter()
                .copied()
                .filter(|it| !connected_ready.contains(it))
                .collect(),
            connected_ready,
            needs_recovery: intact.len() < quorum,
            may_lose_writes: !keeps_leader && intact.len() + quorum <= set.len(),
        })
    }

    /// Returns whether the node answers and is not draining. A draining node is about to be stopped.
    fn is_available(&self, node: NodeId) -> bool {
        let is_draining = self
            .snapshot
            .member_rows()
            .any(|it| it.node == node && it.state == NodeState::Draining);
        self.snapshot.status(node).is_some() && !is_draining
    }

    /// Returns the group's voter on `node`. While a replica is being replaced, the configuration may have two voters on
    /// that node. The one whose status the node has reported is then preferred.
    fn voter(&self, node: NodeId) -> Option<&MemberOverview<'_>> {
        let on_node = self.group.voters().filter(|it| it.node == node);
        on_node.max_by_key(|it| it.status.is_some())
    }

    /// Returns whether `node` receives messages from `other`. Each shard (worker thread) of a node has its own
    /// connections. The result is `true` unless the shard with this group's replica reports its connection to `other`
    /// as silent.
    fn hears(&self, node: NodeId, other: NodeId) -> bool {
        let shard = self.voter(node).and_then(|it| it.status).map(|it| it.shard);
        let known = self.snapshot.quorums.get(&node).zip(shard);
        known.is_none_or(|(report, shard)| !report.silent.contains(&(shard, other)))
    }
}

/// Decides whether a subcommand may proceed although it could lose acknowledged writes.
#[derive(Clone, Copy)]
pub(crate) struct LossPolicy<'a> {
    pub(crate) console: &'a Console,
    /// Whether to warn instead of failing, for example because the operator has accepted the loss with `--lose-writes`.
    pub(crate) is_accepted: bool,
}

impl LossPolicy<'_> {
    /// Checks whether the subcommand may exclude a node or data directory from the cluster. `what` describes that node
    /// or directory for messages. `groups` lists the groups, with their keyspaces, whose acknowledged writes may exist
    /// only there. If `is_accepted` is set, prints a warning for each affected keyspace.
    ///
    /// # Errors
    /// Returns `WouldLoseWrites` if `groups` is not empty and `is_accepted` is not set.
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
            .map(|(keyspace, groups)| groups_text(keyspace, groups));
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

/// Formats groups as `groups 3 4 of keyspace orders`.
fn groups_text(keyspace: &str, mut groups: Vec<String>) -> String {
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
