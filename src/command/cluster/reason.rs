//! Finds the problems of a cluster, as `margay health` lists them. Each problem is a `Reason` (a reason why the cluster
//! is unhealthy), and has a message code.
//!
//! Nodes report their own problems. This file adds the problems that show only when the answers of all nodes are
//! compared. The main ones are:
//!
//! * A node does not answer.
//! * A Raft group has no leader, because too few voters answer or because they have not elected one.
//! * A group has a leader, but the node of one of its voters is up and lacks the replica.
//! * Two nodes answer this command, but do not hear each other.
//! * The *doors* (etcd proxies) of the nodes serve different keyspaces.

use super::groups::{GroupOverview, GroupState, MemberOverview};
use super::named_node::{node_label, node_name, node_names, with_addresses};
use super::outage::{find_outages, is_intact};
use super::restores::awaits_restore;
use super::services::door_disagreement;
use super::snapshot::ClusterSnapshot;
use crate::terminal::{counted, time};
use margay_engine::codes::{Code, program};
use margay_types::{GroupId, NodeId, ShardId};
use margay_wire::admin::{GroupStatus, HealthReason, NodeState, ReplicaRole};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A member counts as cut off if its leader has not heard from it for this long. This is also the time that a node gets
/// to connect to its peers after it has started.
const CUT_OFF_MS: u64 = 2_000;

/// The maximum number of groups that one line names. Further groups are only counted.
const GROUPS_NAMED_MAX: usize = 8;

/// A problem of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Reason {
    pub(crate) code: u16,
    /// The address of the node under which the problem is listed, if any. For a broken connection, it is one of the two
    /// nodes.
    pub(crate) node: Option<String>,
    /// The number of the node whose address is in `node`.
    pub(crate) node_number: Option<u16>,
    /// How long the problem has existed, in milliseconds; null when that is unknown.
    pub(crate) since_ms: Option<u64>,
    /// The shard (core of the node), if the problem concerns a single shard.
    pub(crate) shard: Option<u16>,
    /// The group, if the problem concerns a single group.
    pub(crate) group: Option<u32>,
    pub(crate) text: String,
}

impl Reason {
    fn new(code: Code, text: String) -> Self {
        Self {
            code: code.number(),
            node: None,
            node_number: None,
            since_ms: None,
            shard: None,
            group: None,
            text,
        }
    }

    /// Returns the title of the message code. It is empty if a node of a later version sent a code that this binary
    /// does not know.
    pub(crate) fn title(&self) -> &'static str {
        let mut codes = Code::ALL.iter();
        let known = codes.find(|code| code.number() == self.code);
        known.map_or("", |code| code.title())
    }

    /// Returns the details of the problem: `text` without its leading title. This is for output that shows the title
    /// separately.
    fn facts(&self) -> &str {
        let title = self.title();
        match self.text.strip_prefix(title) {
            Some(rest) if !title.is_empty() => rest.trim_start_matches([':', ' ']),
            Some(_) | None => &self.text,
        }
    }
}

/// Returns the problems of the cluster. Those that concern a group as a whole come last.
pub(crate) fn reasons(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Reason> {
    let conflicts = snapshot.history_conflicts.iter();
    let conflicts = conflicts.map(|(code, text)| Reason::new(*code, text.clone()));
    let mut reasons: Vec<Reason> = conflicts.collect();
    for node in &snapshot.map.nodes {
        reasons.extend(node_reasons(snapshot, node.node));
    }
    let doors = door_disagreement(snapshot.services.iter().map(|(node, it)| (*node, it)));
    reasons.extend(doors.map(|text| Reason::new(Code::DoorsDisagree, text)));
    reasons.extend(link_reasons(snapshot, groups));
    reasons.extend(unsynced_node_reasons(snapshot, groups));
    reasons.extend(
        groups
            .iter()
            .filter_map(|group| group_reason(snapshot, group)),
    );
    for reason in &mut reasons {
        complete_node_names(snapshot, reason);
    }
    reasons
}

/// Fills in a missing `node_number`, and adds the address after each `node N` in the text.
fn complete_node_names(snapshot: &ClusterSnapshot, reason: &mut Reason) {
    let mut nodes = snapshot.map.nodes.iter();
    let node = nodes.find(|node| Some(&node.address) == reason.node.as_ref());
    let number = node.map(|node| node.node.number());
    reason.node_number = reason.node_number.or(number);
    // The report about a stopped machine quotes text from the user's own state machine, so it must stay unchanged.
    if reason.code != Code::StoppedMachine.number() {
        reason.text = with_addresses(&snapshot.map, &reason.text);
    }
}

/// Returns why the node counts as down or, if it is up, the problems that it reports.
fn node_reasons(snapshot: &ClusterSnapshot, node: NodeId) -> Vec<Reason> {
    let address = Some(snapshot.address(node));
    if let Some(failure) = snapshot.failure(node) {
        let mut text = failure.summary();
        if failure.code() == Code::NotFormed {
            let replace = format!("margay node replace {node} {}", snapshot.address(node));
            text += &format!(
                "; if its data is lost: `{}`",
                program::rename_commands(&replace)
            );
        }
        if snapshot.is_heard(node) {
            text += "; other nodes hear it, so it runs";
        }
        return vec![Reason {
            node: address,
            node_number: Some(node.number()),
            ..Reason::new(failure.code(), text)
        }];
    }
    own_reasons(snapshot, node)
        .map(|reason| Reason {
            code: reason.code,
            node: address.clone(),
            node_number: Some(node.number()),
            since_ms: Some(reason.since_ms).filter(|it| *it > 0),
            // The shard of a leader says nothing about the node that is behind.
            shard: reason
                .shard
                .filter(|_| lagging_node(reason).is_none())
                .map(ShardId::number),
            group: reason.group.map(GroupId::number),
            text: reason.text.clone(),
        })
        .collect()
}

/// Returns the problems of a node: those that it reports about itself, and the reports of leaders that it is behind.
/// The latter are omitted if the node's disk hangs, because the node already reports that cause.
pub(super) fn own_reasons(
    snapshot: &ClusterSnapshot,
    node: NodeId,
) -> impl Iterator<Item = &HealthReason> {
    let reported_by = |reporter: NodeId| {
        snapshot
            .status(reporter)
            .into_iter()
            .flat_map(|it| &it.health)
    };
    let about_itself = reported_by(node).filter(|it| lagging_node(it).is_none());
    let nodes = snapshot.map.nodes.iter();
    let by_leaders = nodes
        .flat_map(move |it| reported_by(it.node))
        .filter(move |it| lagging_node(it) == Some(node) && !has_hung_disk(snapshot, node));
    about_itself.chain(by_leaders)
}

/// Returns the node that is behind, if `reason` is a leader's report about another node. The report names that node
/// only in its text, as in `node 3 is 500 entries behind in 1 group`.
fn lagging_node(reason: &HealthReason) -> Option<NodeId> {
    let (number, _) = reason.text.strip_prefix("node ")?.split_once(" is ")?;
    let number = number.parse().ok()?;
    (reason.code == Code::MemberBehind.number()).then_some(NodeId::new(number))
}

/// Returns the problem of a group that has no leader or lacks a voter's replica. A missing leader is not reported in
/// these cases:
///
/// * The group is being restored from a backup, and a quorum of its voters answers.
/// * The group may have a quorum that is merely unreachable from this host.
fn group_reason(snapshot: &ClusterSnapshot, group: &GroupOverview<'_>) -> Option<Reason> {
    let names = |members: &mut dyn Iterator<Item = &MemberOverview<'_>>| {
        node_names(&snapshot.map, members.map(|it| it.node))
    };
    let (present, voters) = (group.voters_present().count(), group.voters().count());
    let intact_count = group
        .voters()
        .filter(|it| is_intact(snapshot, group.group, it))
        .count();
    let all_out_of_reach = group.voters().all(|it| snapshot.is_out_of_reach(it.node));
    let hung = group
        .voters_present()
        .filter(|it| has_hung_disk(snapshot, it.node));
    let lacking = names(
        &mut group
            .voters()
            .filter(|it| lacks_replica(snapshot, group, it)),
    );
    let voters = counted(voters, "voter");
    let (code, text) = match group.state {
        GroupState::NoQuorum if all_out_of_reach => return None,
        GroupState::NoLeader if awaits_restore(snapshot, group) => return None,
        GroupState::NoQuorum => {
            let here = match names(&mut group.voters_present()) {
                none if none.is_empty() => "none".to_owned(),
                some => format!("{some} only"),
            };
            let missing = names(&mut group.voters().filter(|member| member.status.is_none()));
            let needed = group.quorum();
            let reached = group
                .voters()
                .filter(|it| it.status.is_some() || is_heard_only_by_peers(snapshot, it.node));
            if reached.count() >= needed {
                return None;
            }
            let text = format!("needs {needed} of {voters}, has {here}; missing: {missing}");
            (Code::NoQuorum, text)
        }
        GroupState::NoLeader if intact_count < group.quorum() => {
            let needed = group.quorum();
            let text = format!(
                "needs {needed} of {voters} that are whole, has {intact_count}: see `margay recover plan {}`",
                group.group
            );
            (Code::NoQuorum, text)
        }
        GroupState::NoLeader if present - hung.count() < group.quorum() => {
            let mut hung = group
                .voters_present()
                .filter(|it| has_hung_disk(snapshot, it.node));
            let (needed, hung) = (group.quorum(), names(&mut hung));
            let text = format!("needs {needed} of {voters}; the disks of {hung} hang");
            (Code::NoQuorum, text)
        }
        GroupState::NoLeader => {
            let text = format!(
                "{present} of {voters} answer, but none leads: an election is running, or they cannot reach \
                 each other"
            );
            (Code::GroupNotLed, text)
        }
        GroupState::Degraded | GroupState::Stopped if !lacking.is_empty() => {
            let text = format!("has {present} of {voters}; up, but without a replica: {lacking}");
            (Code::TooFewReplicas, text)
        }
        // These cases are reported as problems of nodes: a stopped state machine, and a member that is down.
        GroupState::Ok | GroupState::Degraded | GroupState::Stopped => return None,
    };
    Some(Reason {
        group: Some(group.group.number()),
        ..Reason::new(code, text)
    })
}

/// Returns whether to report that the member's node is up but lacks its replica. Returns `false` in these cases:
///
/// * The node reports the lost or damaged replica itself.
/// * The member is not known to have been silent for `CUT_OFF_MS`. Its replica may be about to be created.
/// * The group is group 0 (the metadata group), which `unsynced_node_reasons` checks.
fn lacks_replica(
    snapshot: &ClusterSnapshot,
    group: &GroupOverview<'_>,
    member: &MemberOverview<'_>,
) -> bool {
    let Some(status) = snapshot.status(member.node) else {
        return false;
    };
    let codes = [Code::LostReplica, Code::DamagedReplica].map(Code::number);
    let mut reported = status.health.iter();
    let is_reported = reported.any(|it| it.group == Some(group.group) && codes.contains(&it.code));
    let is_overdue = member.silent_ms.unwrap_or_default() >= CUT_OFF_MS;
    member.status.is_none() && is_overdue && !is_reported && group.group != GroupId::SYSTEM
}

/// Returns whether the node reports that its disk hangs. Such a node may not answer its leaders, although the network
/// works.
fn has_hung_disk(snapshot: &ClusterSnapshot, node: NodeId) -> bool {
    let mut reported = snapshot.status(node).into_iter().flat_map(|it| &it.health);
    reported.any(|reason| reason.code == Code::DiskHangs.number())
}

/// Returns problems for nodes that are up, but are behind by an unknown amount. There are two cases:
///
/// * The node has no replica of group 0 (the metadata group).
/// * The node has not heard from the leaders of some of its groups yet.
fn unsynced_node_reasons(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Reason> {
    let mut waiting: BTreeMap<NodeId, usize> = BTreeMap::new();
    let mut empty: BTreeSet<NodeId> = BTreeSet::new();
    for group in groups {
        let is_up = |member: &&MemberOverview<'_>| snapshot.status(member.node).is_some();
        for member in group.members.iter().filter(is_up) {
            let is_cut_off = member.silent_ms.unwrap_or_default() >= CUT_OFF_MS;
            match member.status {
                Some(status) if group.leader.is_some() && !is_cut_off && has_no_leader(status) => {
                    *waiting.entry(member.node).or_default() += 1;
                }
                // Without its replica of group 0, a node does not know which other replicas it should have.
                None if group.group == GroupId::SYSTEM && member.replica.is_some() => {
                    empty.insert(member.node);
                }
                Some(_) | None => {}
            }
        }
    }
    let mut reasons: Vec<Reason> = empty
        .into_iter()
        .map(|node| empty_node_reason(snapshot, node))
        .collect();
    reasons.extend(waiting.into_iter().map(|(node, count)| {
        let groups = counted(count, "group");
        let text = format!("it has not heard from the leaders of {groups} yet");
        Reason {
            node: Some(snapshot.address(node)),
            ..Reason::new(Code::MemberBehind, text)
        }
    }));
    reasons
}

/// Returns the problem of a node that answers, but has no replica of group 0.
fn empty_node_reason(snapshot: &ClusterSnapshot, node: NodeId) -> Reason {
    let is_new = snapshot
        .member_rows()
        .any(|it| it.node == node && it.state == NodeState::Joining);
    let (code, text) = match is_new {
        true => (
            Code::MemberBehind,
            "it has joined, and has not got its first replica yet",
        ),
        false => (Code::LostReplica, "its log is lost, with all its replicas"),
    };
    Reason {
        node: Some(snapshot.address(node)),
        group: Some(GroupId::SYSTEM.number()),
        ..Reason::new(code, text.to_owned())
    }
}

/// Returns whether the replica knows of no leader. A replica whose state machine has stopped does not count.
fn has_no_leader(status: &GroupStatus) -> bool {
    status.leader.is_none() && status.role != ReplicaRole::Leader && status.stopped.is_none()
}

/// Returns problems for pairs of nodes that both answer this command, but do not hear each other.
///
/// This function finds the pairs in which a leader gets no answer from a member. `silent_link_reasons` adds the other
/// pairs.
fn link_reasons(snapshot: &ClusterSnapshot, groups: &[GroupOverview<'_>]) -> Vec<Reason> {
    let mut silent_pairs: BTreeMap<(NodeId, NodeId), (u64, usize)> = BTreeMap::new();
    for group in groups {
        let Some(leader) = group.leader else { continue };
        let present = group
            .members
            .iter()
            .filter(|member| member.status.is_some());
        for member in present {
            let silent_ms = member.silent_ms.unwrap_or_default();
            if silent_ms >= CUT_OFF_MS && !has_hung_disk(snapshot, member.node) {
                let (longest_ms, count) = silent_pairs.entry((leader, member.node)).or_default();
                *longest_ms = silent_ms.max(*longest_ms);
                *count += 1;
            }
        }
    }
    let other_links =
        silent_link_reasons(snapshot, groups, |pair| silent_pairs.contains_key(&pair));
    silent_pairs
        .into_iter()
        .map(|((leader, member), (longest_ms, count))| {
            let member = node_name(&snapshot.map, member);
            let groups = counted(count, "group");
            let text = format!("leads {groups}; {member} is up, but has not answered it");
            Reason {
                node: Some(snapshot.address(leader)),
                since_ms: Some(longest_ms),
                ..Reason::new(Code::PeerUnreachable, text)
            }
        })
        .chain(other_links)
        .collect()
}

/// Returns a problem for each pair of nodes that are up, but whose connection one of them reports as silent.
///
/// Skips a pair if `is_reported` returns `true` for it, or if the silence has another explanation. For example, the
/// silent node has just started, or its disk hangs.
fn silent_link_reasons(
    snapshot: &ClusterSnapshot,
    groups: &[GroupOverview<'_>],
    is_reported: impl Fn((NodeId, NodeId)) -> bool,
) -> Vec<Reason> {
    let silent = snapshot
        .quorums
        .iter()
        .flat_map(|(node, it)| it.silent.iter().map(|(_, other)| (*node, *other)));
    // A node that has just started, or whose disk hangs, may be silent although the network works.
    let should_answer = |node| {
        snapshot
            .status(node)
            .is_some_and(|it| it.up_ms >= CUT_OFF_MS)
            && !has_hung_disk(snapshot, node)
    };
    // A node that has lost its log knows no peers, and is already reported for that loss.
    let has_log = |node| {
        snapshot
            .status(node)
            .is_some_and(|it| !it.groups.is_empty())
    };
    let pairs = silent.filter(|(node, other)| {
        should_answer(*other)
            && has_log(*node)
            && has_log(*other)
            && !is_reported((*node, *other))
            && !is_reported((*other, *node))
    });
    let pairs: BTreeSet<_> = pairs
        .map(|(node, other)| (node.min(other), node.max(other)))
        .collect();
    if pairs.is_empty() {
        return Vec::new();
    }
    let outage_counts = snapshot.up().map(|(node, _)| {
        let outages = find_outages(snapshot, groups, &[node.node], |_, _| true);
        (
            outages.iter().filter(|it| !it.needs_recovery).count(),
            node.node,
        )
    });
    let worst = outage_counts.max().filter(|(count, _)| *count > 0);
    let consequence = worst.map(|(count, node)| {
        format!(
            "; {} would stop without node {node}",
            counted(count, "group")
        )
    });
    let reason = |(node, other)| {
        let text = format!(
            "node {other} is up, but the two do not hear each other{}",
            consequence.as_deref().unwrap_or_default()
        );
        Reason {
            node: Some(snapshot.address(node)),
            ..Reason::new(Code::PeerUnreachable, text)
        }
    };
    pairs.into_iter().map(reason).collect()
}

/// Formats problems as table rows with four cells: the code (such as `M212`), its title, the location, and the details.
/// Problems of groups share a row if they have the same code, node, shard and text.
pub(crate) fn rows(reasons: &[Reason]) -> Vec<Vec<String>> {
    let mut merged: Vec<(&Reason, Vec<u32>)> = Vec::new();
    for reason in reasons {
        let can_share_row = |(known, groups): &&mut (&Reason, Vec<u32>)| {
            let known = (known.code, &known.node, known.shard, &known.text);
            let same = known == (reason.code, &reason.node, reason.shard, &reason.text);
            same && !groups.is_empty() && reason.group.is_some()
        };
        match merged.iter_mut().rev().find(can_share_row) {
            Some((_, groups)) => groups.extend(reason.group),
            None => merged.push((reason, reason.group.into_iter().collect())),
        }
    }
    merged
        .iter()
        .map(|(reason, groups)| row(reason, groups))
        .collect()
}

/// Formats one table row. `groups` lists the groups of all problems that share the row.
fn row(reason: &Reason, groups: &[u32]) -> Vec<String> {
    let node = reason.node.iter().map(|address| match reason.node_number {
        Some(number) => node_label(NodeId::new(number), address),
        None => address.clone(),
    });
    let mut location: Vec<String> = node.collect();
    location.extend(reason.shard.map(|shard| format!("shard {shard}")));
    location.extend(format_groups(groups));
    let mut facts = reason.facts().to_owned();
    if let Some(since_ms) = reason.since_ms {
        facts += &format!(", for {}", time(since_ms));
    }
    vec![
        format!("M{}", reason.code),
        reason.title().to_owned(),
        location.join(" "),
        facts,
    ]
}

/// Formats a list of groups, as in `groups 1 2 3`. Returns `None` if the list is empty.
fn format_groups(groups: &[u32]) -> Option<String> {
    let named: Vec<String> = groups
        .iter()
        .take(GROUPS_NAMED_MAX)
        .map(u32::to_string)
        .collect();
    let noun = match groups.len() {
        0 => return None,
        1 => "group",
        _ => "groups",
    };
    let mut text = format!("{noun} {}", named.join(" "));
    if groups.len() > GROUPS_NAMED_MAX {
        text += &format!(" and {} more", groups.len() - GROUPS_NAMED_MAX);
    }
    Some(text)
}

/// Returns whether the node does not answer this command, although other nodes hear it. Its replicas may then be
/// working.
fn is_heard_only_by_peers(snapshot: &ClusterSnapshot, node: NodeId) -> bool {
    snapshot.status(node).is_none() && snapshot.is_heard(node)
}

#[cfg(test)]
#[path = "reason_tests.rs"]
mod tests;
