//! `margay group`: dispatches the subcommands that inspect, move and repair Raft groups, and implements
//! `margay group list`.

mod acknowledge;
mod effect_chains;
mod kept;
mod moving;
mod replace;
mod show;
mod skip;
mod transfer;

use crate::cluster::{
    ClusterSnapshot, GroupOverview, GroupSummary, UNKNOWN_CELL, keyspaces, leader_cell,
};
use crate::terminal::{Console, Globals, Outcome, argument_value, table};
use clap::{Args, Subcommand};
use margay_engine::codes::{Exit, Failure};
use replace::Replace;
use serde::Serialize;
use show::Show;

/// List groups, show, move or repair one
#[derive(Args, Debug)]
pub(crate) struct Group {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    List(List),
    Show(Show),
    Transfer(transfer::Transfer),
    Move(moving::Move),
    Rebalance(moving::Rebalance),
    Replace(Replace),
    Skip(skip::Skip),
    Acknowledge(acknowledge::Acknowledge),
}

/// List groups with their state and leader
#[derive(Args, Debug)]
struct List {
    /// List only the groups of this keyspace
    #[arg(long, value_name = "NAME", value_parser = argument_value::name)]
    keyspace: Option<String>,
}

/// The JSON output of `group list`.
#[derive(Serialize)]
struct Report {
    cluster: String,
    groups: Vec<ReportGroup>,
}

/// A group in the list.
#[derive(Serialize)]
struct ReportGroup {
    #[serde(flatten)]
    summary: GroupSummary,
    /// How many log entries the slowest member is behind. Members whose lag is unknown are ignored; 0 if no lag is
    /// known.
    lag_entries: u64,
    voters: usize,
    /// The number of voters whose nodes answer and have the replica.
    voters_present: usize,
    /// The numbers of the nodes that have a member of the group.
    members: Vec<u16>,
    /// The shard (per-core thread) that runs the group on the leader's node.
    shard: Option<u16>,
}

impl Group {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        match &self.verb {
            Verb::List(list) => list.execute(console, globals),
            Verb::Show(show) => show.execute(console, globals),
            Verb::Transfer(transfer) => transfer.execute(console, globals),
            Verb::Move(verb) => verb.execute(console, globals),
            Verb::Rebalance(verb) => verb.execute(console, globals),
            Verb::Acknowledge(it) => it.execute(console, globals),
            Verb::Skip(skip) => skip.execute(console, globals),
            Verb::Replace(replace) => replace.execute(console, globals),
        }
    }
}

impl List {
    fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let snapshot = ClusterSnapshot::ask(globals)?;
        console.result(&self.report(&snapshot)?, text);
        Ok(Exit::Done)
    }

    fn report(&self, snapshot: &ClusterSnapshot) -> Result<Report, Failure> {
        if let Some(keyspace) = &self.keyspace {
            keyspaces::find_keyspace(&snapshot.map.keyspaces, keyspace)?;
        }
        let is_selected = |group: &GroupOverview<'_>| match &self.keyspace {
            Some(keyspace) => group.keyspace == keyspace,
            None => true,
        };
        let groups = GroupOverview::all(snapshot);
        let selected = groups.iter().filter(|group| is_selected(group));
        Ok(Report {
            cluster: snapshot.map.cluster.to_string(),
            groups: selected
                .map(|group| ReportGroup::new(snapshot, group))
                .collect(),
        })
    }
}

impl ReportGroup {
    fn new(snapshot: &ClusterSnapshot, group: &GroupOverview<'_>) -> Self {
        let members = group.members.iter();
        let lags = members.clone().filter_map(|member| member.lag_entries);
        Self {
            summary: GroupSummary::new(snapshot, group),
            lag_entries: lags.max().unwrap_or_default(),
            voters: group.voters().count(),
            voters_present: group.voters_present().count(),
            shard: group
                .leader
                .and_then(|it| snapshot.map.node(it))
                .map(|it| it.shard_of(group.group).number()),
            members: members.map(|member| member.node.number()).collect(),
        }
    }
}

fn text(report: &Report) -> String {
    let header = [
        "GROUP", "KEYSPACE", "MACHINE", "STATE", "LEADER", "TERM", "COMMIT", "LAG", "VOTERS",
        "SESSIONS", "SHARD",
    ];
    table(&header, report.groups.iter().map(row))
}

fn row(group: &ReportGroup) -> Vec<String> {
    let summary = &group.summary;
    let cell = |text: &str| if text.is_empty() { UNKNOWN_CELL } else { text }.to_owned();
    vec![
        summary.group.to_string(),
        cell(&summary.keyspace),
        cell(&summary.machine),
        summary.state.to_owned(),
        leader_cell(summary.leader, summary.leader_address.as_deref()),
        summary.term.to_string(),
        summary.commit.to_string(),
        group.lag_entries.to_string(),
        format!("{} of {}", group.voters_present, group.voters),
        summary.sessions.to_string(),
        group
            .shard
            .map_or(UNKNOWN_CELL.to_owned(), |it| it.to_string()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples::{ONE, TWO, group, keyspace, snapshot, up};
    use margay_wire::admin::ReplicaRole;

    fn sample() -> ClusterSnapshot {
        let groups = |role, applied| vec![group(0, role, 9, 9), group(1, role, 7, applied)];
        let mut snapshot = snapshot(
            &[0, 1],
            up(ONE, groups(ReplicaRole::Leader, 7)),
            up(TWO, groups(ReplicaRole::Follower, 4)),
        );
        snapshot.map.keyspaces.push(keyspace("orders", &[1]));
        snapshot
    }

    fn listed(keyspace: Option<&str>) -> Result<Report, Failure> {
        let keyspace = keyspace.map(str::to_owned);
        List { keyspace }.report(&sample())
    }

    #[test]
    fn a_group_is_listed_with_its_leader_and_the_lag_of_its_slowest_member() {
        let text = text(&listed(None).expect("all"));
        let rows: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        assert_eq!(rows[1][..6], ["0", "-", "system", "ok", "1", "(n1:7400)"]);
        assert_eq!(
            rows[2],
            [
                "1",
                "orders",
                "map",
                "ok",
                "1",
                "(n1:7400)",
                "1",
                "7",
                "3",
                "2",
                "of",
                "2",
                "0",
                "0"
            ]
        );
    }

    #[test]
    fn the_keyspace_option_lists_only_its_groups() {
        let report = listed(Some("orders")).expect("it exists");
        let groups: Vec<u32> = report.groups.iter().map(|it| it.summary.group).collect();
        assert_eq!(groups, [1]);
    }

    #[test]
    fn an_unknown_keyspace_fails_and_names_the_existing_ones() {
        let Err(failure) = listed(Some("order")) else {
            panic!("there is none")
        };
        assert_eq!(failure.exit(), Exit::Refused);
        assert!(
            failure.to_string().contains("name one of: orders"),
            "{failure}"
        );
    }
}
