//! `margay group show`: shows one Raft group and its members.
//!
//! For each member, the output combines the report of the member's own node with the leader's view of that member. The
//! output also shows:
//!
//! * Whether the members' *effect chains* agree. An effect chain is a running hash of a state machine's results.
//! * Statistics about *kept entries*: log entries that a state machine retains as part of its state. The JSON output
//!   calls them *live* entries. To *rebuild* such a machine, a replica passes the kept entries to it again.

use super::effect_chains::{Chains, Verdict};
use super::kept::{KeptReports, LiveEntries};
use crate::cluster::{
    ClusterSnapshot, GroupOverview, GroupSummary, MemberOverview, Reason, UNKNOWN_CELL,
    member_label, node_label, reasons, require_known_group, rows,
};
use crate::terminal::{Console, Globals, Outcome, columns, counted, table, time};
use clap::Args;
use margay_engine::codes::{Code, Exit};
use margay_machine::Stopped;
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{GroupStatus, ReplicaRole};
use serde::Serialize;

/// Show one group: how far each replica is, and whether all agree
#[derive(Args, Debug)]
pub(super) struct Show {
    /// Number of the group, from `margay group list`
    #[arg(value_name = "N")]
    group: u32,
}

/// The JSON output.
#[derive(Debug, Serialize)]
struct Report {
    cluster: String,
    #[serde(flatten)]
    summary: GroupSummary,
    members: Vec<Member>,
    /// Whether the effect chains of the members agree. Null if fewer than two members reported a chain, or the chains
    /// have no common index at the moment.
    chains_agree: Option<bool>,
    /// The index at which the chains were compared.
    chains_index: Option<u64>,
    /// Statistics about the group's kept entries. Null if the state machine cannot keep entries, or if no node reports
    /// them.
    live: Option<LiveEntries>,
    /// The health problems of the group and of its nodes.
    reasons: Vec<Reason>,
}

/// A member of the group. The fields that come from the member's own node are null (or empty, for a list) if that node
/// does not answer, or does not have the replica.
#[derive(Debug, Serialize)]
struct Member {
    replica: Option<u16>,
    node: u16,
    address: String,
    member_type: &'static str,
    /// The member's Raft role, or `down` if its node does not answer, or `missing` if the node does not have the
    /// replica.
    role: &'static str,
    term: Option<u32>,
    commit: Option<u64>,
    applied: Option<u64>,
    /// The number of committed entries that the member has not applied yet.
    lag_entries: Option<u64>,
    /// The index of the last entry in the member's log.
    last: Option<u64>,
    durable: Option<u64>,
    /// The highest index that the leader knows to be on the member's disk.
    match_index: Option<u64>,
    /// The log index of the member's checkpoint.
    checkpoint: Option<u64>,
    /// The time since the member last responded to the leader, in milliseconds.
    silent_ms: Option<u64>,
    chain_index: Option<u64>,
    /// The hash of the member's effect chain at `chain_index`, in hexadecimal.
    chain: Option<String>,
    /// The reason why the member's state machine is not running. Despite the field's name, this includes a machine that
    /// is still starting. Null if the member reports no reason.
    stopped: Option<String>,
    /// The index of the next kept entry that the member's state machine will receive during a rebuild. Null if no
    /// rebuild is in progress.
    rebuilding_at: Option<Index>,
    /// The kept entries that the member can neither read from its own log nor get from another member. A long list is
    /// truncated.
    lost_entries: Vec<Index>,
    /// The number of bytes written to the log that stores this replica, since the node's process started. All groups of
    /// a shard (per-core thread) share that log, so this counts their writes too.
    log_written_bytes: Option<u64>,
    /// The part of `log_written_bytes` that was written to copy kept entries out of old log files, so that those files
    /// can be freed.
    log_copied_bytes: Option<u64>,
}

impl Show {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let deadline = globals.deadline();
        let group = GroupId::new(self.group);
        let snapshot = ClusterSnapshot::of_group(&globals.addresses(), group, deadline)?;
        require_known_group(group, &snapshot.map)?;
        let kept = KeptReports::of(&snapshot, group, deadline.share(2));
        let chains = Chains::of(&snapshot, group, deadline);
        console.result(&Report::new(&snapshot, group, &chains, &kept), text);
        Ok(Exit::Done)
    }
}

impl Report {
    /// Builds the report for `group`.
    ///
    /// # Panics
    /// Panics if the cluster map does not contain the group. The caller has checked that it does.
    fn new(
        snapshot: &ClusterSnapshot,
        group: GroupId,
        chains: &Chains,
        kept: &KeptReports,
    ) -> Self {
        let groups = GroupOverview::all(snapshot);
        let overview = groups.iter().find(|candidate| candidate.group == group);
        let overview = overview.expect("the group is in the map");
        let members = overview.members.iter();
        let members = members.map(|member| Member::new(snapshot, overview, member, chains, kept));
        let (chains_agree, chains_index) = match chains.verdict() {
            Verdict::Agree { index } => (Some(true), Some(index.number())),
            Verdict::Differ { index } => (Some(false), Some(index.number())),
            Verdict::NotCompared => (None, None),
        };
        Self {
            cluster: snapshot.map.cluster.to_string(),
            summary: GroupSummary::new(snapshot, overview),
            members: members.collect(),
            chains_agree,
            chains_index,
            live: kept.live(overview.members.iter().map(|it| it.node)),
            reasons: reasons_of(snapshot, overview),
        }
    }
}

/// Returns the health problems of the group, and of the nodes that have a member of the group.
fn reasons_of(snapshot: &ClusterSnapshot, group: &GroupOverview<'_>) -> Vec<Reason> {
    let nodes = group.members.iter().map(|it| snapshot.address(it.node));
    let nodes: Vec<String> = nodes.collect();
    let concerns_group = |reason: &Reason| match (&reason.group, &reason.node) {
        (Some(number), _) => *number == group.group.number(),
        (None, Some(node)) => nodes.contains(node),
        (None, None) => false,
    };
    let mut reasons = reasons(snapshot, std::slice::from_ref(group));
    reasons.retain(concerns_group);
    reasons
}

impl Member {
    fn new(
        snapshot: &ClusterSnapshot,
        group: &GroupOverview<'_>,
        member: &MemberOverview<'_>,
        chains: &Chains,
        kept: &KeptReports,
    ) -> Self {
        let status = member.status;
        let is_leader = group.leader == Some(member.node);
        // For the leader itself, the durable index of its own log serves as the match index.
        let own = status.filter(|_| is_leader).map(|own| own.durable);
        // While a replica is being replaced, the old and the new replica are members on the same node. The node reports
        // on only one of them, so ignore its reports for the member that has no `status`.
        let chain = status.and(chains.applied(member.node));
        let kept = status.and(kept.0.get(&member.node));
        Self {
            replica: member.replica.map(|replica| replica.number()),
            node: member.node.number(),
            address: snapshot.address(member.node),
            member_type: member_label(member.member_type),
            role: match status {
                Some(status) => role_label(status.role),
                None if snapshot.status(member.node).is_some() => "missing",
                None => "down",
            },
            term: status.map(|status| status.term.number()),
            commit: status.map(|status| status.commit.number()),
            applied: status.map(|status| status.applied.number()),
            lag_entries: member.lag_entries,
            last: status.map(|status| status.last.number()),
            durable: status.map(|status| status.durable.number()),
            match_index: member.match_index.or(own).map(|index| index.number()),
            checkpoint: status.map(|status| status.checkpoint.number()),
            silent_ms: member.silent_ms,
            chain_index: chain.map(|link| link.index.number()),
            chain: chain.map(|link| const_hex::encode(link.hash)),
            stopped: status.and_then(|status: &GroupStatus| status.stopped.clone()),
            rebuilding_at: kept.and_then(|it| it.rebuilding_at),
            lost_entries: kept.map(|it| it.lost.clone()).unwrap_or_default(),
            log_written_bytes: kept.map(|it| it.written_bytes),
            log_copied_bytes: kept.map(|it| it.copied_bytes),
        }
    }
}

const fn role_label(role: ReplicaRole) -> &'static str {
    match role {
        ReplicaRole::Inactive => "inactive",
        ReplicaRole::Passive => "passive",
        ReplicaRole::Follower => "follower",
        ReplicaRole::PreCandidate => "pre-candidate",
        ReplicaRole::Candidate => "candidate",
        ReplicaRole::Leader => "leader",
    }
}

fn text(report: &Report) -> String {
    let header = [
        "REPLICA",
        "NODE",
        "ADDRESS",
        "TYPE",
        "ROLE",
        "TERM",
        "LAST",
        "MATCH",
        "COMMIT",
        "APPLIED",
        "CHECKPOINT",
        "HEARD",
        "CHAIN",
    ];
    let mut lines = vec![
        headline(&report.summary),
        table(&header, report.members.iter().map(row)),
        chains_line(report),
    ];
    lines.extend(report.live.as_ref().map(LiveEntries::text));
    for member in &report.members {
        let node = node_label(NodeId::new(member.node), &member.address);
        if let Some(stopped) = &member.stopped {
            let state = if stopped == Stopped::BEING_BUILT {
                "starting"
            } else {
                "stopped"
            };
            lines.push(format!("{state} on {node}  {stopped}"));
        } else if let Some(next) = member.rebuilding_at {
            lines.push(format!(
                "rebuilding on {node}  its machine has the kept entries before {next}"
            ));
        }
    }
    if !report.reasons.is_empty() {
        lines.push(columns(rows(&report.reasons).into_iter()));
    }
    lines.join("\n")
}

fn headline(report: &GroupSummary) -> String {
    let mut parts = vec![format!("group {}", report.group)];
    if !report.keyspace.is_empty() {
        parts.push(format!("keyspace {}", report.keyspace));
    }
    if !report.machine.is_empty() {
        parts.push(format!("machine {}", report.machine));
    }
    parts.push(format!("state {}", report.state));
    parts.push(match report.leader.zip(report.leader_address.as_ref()) {
        Some((node, address)) => format!("leader {}", node_label(NodeId::new(node), address)),
        None => "no leader".to_owned(),
    });
    parts.push(format!("term {}", report.term));
    parts.push(format!("commit {}", report.commit));
    parts.push(counted(report.sessions as usize, "session"));
    parts.join("   ")
}

fn row(member: &Member) -> Vec<String> {
    fn cell<T: ToString>(value: Option<T>) -> String {
        value.map_or(UNKNOWN_CELL.to_owned(), |value| value.to_string())
    }
    let chain = member.chain.as_ref().and_then(|hash| hash.get(..8));
    vec![
        cell(member.replica),
        member.node.to_string(),
        member.address.clone(),
        member.member_type.to_owned(),
        member.role.to_owned(),
        cell(member.term),
        cell(member.last),
        cell(member.match_index),
        cell(member.commit),
        cell(member.applied),
        cell(member.checkpoint),
        cell(
            member
                .silent_ms
                .map(|silent| format!("{} ago", time(silent))),
        ),
        cell(
            chain
                .zip(member.chain_index)
                .map(|(hash, index)| format!("{hash}.. at {index}")),
        ),
    ]
}

/// Returns the line of text that says whether the effect chains agree.
fn chains_line(report: &Report) -> String {
    let chain_count = report
        .members
        .iter()
        .filter(|it| it.chain.is_some())
        .count();
    let coverage = format!(
        "{chain_count} of {}",
        counted(report.members.len(), "replica")
    );
    match (report.chains_agree, report.chains_index) {
        (Some(true), Some(index)) => format!("effect chains of {coverage} agree at index {index}"),
        (Some(false), Some(index)) => format!(
            "{} {}: effect chains differ at index {index}; stop writing",
            Code::ReplicaDiverged,
            Code::ReplicaDiverged.title()
        ),
        _ if chain_count < 2 => format!("effect chains of {coverage}: nothing to compare"),
        _ => format!("effect chains of {coverage}: no common index at the moment, try again"),
    }
}

#[cfg(test)]
#[path = "show_tests.rs"]
mod tests;
