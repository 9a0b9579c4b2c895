//! `margay status`: queries all nodes of a cluster, and combines their reports.
//!
//! Each node reports only its own state. This subcommand finds the problems that appear only in the combined view, such
//! as a group without a leader, an unreachable node, or a lagging replica.
//!
//! To add information to the status, change `src/engine/shard/turn/health/status.rs`, `src/wire/admin/status.rs` and
//! `src/command/cluster/overview.rs`.

use crate::cluster::services::mismatch_warnings;
use crate::cluster::{
    BackgroundOverview, IoOverview, KeyspaceUsage, LoadOverview, NodeUsage, backup_line,
    last_backups,
};
use crate::cluster::{
    ClusterSnapshot, NodeOverview, Overview, SecurityOverview, TimingOverview, rows,
};
use crate::terminal::{Console, Globals, Outcome, WatchOutput, argument_value, columns, table};
use clap::Args;
use margay_engine::codes::{Code, Exit, Failure};
use margay_wire::admin::backup_times::LastBackup;
use serde::Serialize;
use std::time::Duration;

/// Show the state of all nodes, and all problems
#[derive(Args, Debug)]
pub(crate) struct Status {
    /// Show it again and again, until Ctrl-C; goes on through outages
    #[arg(short, long)]
    watch: bool,

    /// The pause between two rounds
    #[arg(long, value_name = "TIME", value_parser = argument_value::time)]
    #[arg(default_value = "2s", requires = "watch")]
    interval: Duration,
}

/// The JSON output of `margay status`.
#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    overview: Overview,
    timing: Vec<TimingOverview>,
    security: Vec<SecurityOverview>,
    usage: Vec<NodeUsage>,
    keyspaces: Vec<KeyspaceUsage>,
    backups: Vec<LastBackup>,
    io: Vec<IoOverview>,
    background: Vec<BackgroundOverview>,
    load: Vec<LoadOverview>,
}

impl Status {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if self.watch {
            return self.watch(console, globals);
        }
        let (report, _) = ask_nodes(globals)?;
        console.result(&report, text);
        Ok(Exit::Done)
    }

    /// Shows the status repeatedly. The endpoints that the user gave may fail, so the nodes found in the last
    /// successful round serve as fallbacks. A round fails if it reaches a different cluster than the first successful
    /// round did.
    fn watch(&self, console: &Console, globals: &Globals) -> Outcome {
        let (output, mut round_globals, mut cluster) = (
            WatchOutput::new(console, self.interval),
            globals.clone(),
            None,
        );
        loop {
            let result = ask_nodes(&round_globals).and_then(|(report, snapshot)| {
                let map = &snapshot.map;
                let watched = *cluster.get_or_insert(map.cluster);
                if watched != map.cluster {
                    return Err(Failure::new(Code::WrongCluster)
                        .with("watched", watched)
                        .with("answered", map.cluster)
                        .remedy("start the watch again to see the other cluster"));
                }
                round_globals =
                    globals.with_fallbacks(map.nodes.iter().map(|node| node.address.clone()));
                Ok(report)
            });
            output.show(&result, text)?;
            if !output.wait_for_next_round() {
                return Ok(Exit::Done);
            }
        }
    }
}

/// Returns the text output and the JSON output of `margay status`, and the node reports behind them.
/// `margay debug bundle` uses this.
pub(super) fn for_bundle(
    globals: &Globals,
) -> Result<(String, serde_json::Value, ClusterSnapshot), Failure> {
    let (report, snapshot) = ask_nodes(globals)?;
    Ok((text(&report), serde_json::json!(report), snapshot))
}

fn ask_nodes(globals: &Globals) -> Result<(Report, ClusterSnapshot), Failure> {
    let deadline = globals.deadline();
    let snapshot = ClusterSnapshot::of(&globals.addresses_with_given_up(), deadline)?;
    let usage = snapshot.usage();
    let mut report = Report {
        usage: usage.nodes(),
        keyspaces: usage.keyspaces(&snapshot.map),
        overview: Overview::new(&snapshot),
        timing: TimingOverview::all(&snapshot, deadline.share(2)),
        security: SecurityOverview::all(&snapshot, deadline.share(2)),
        backups: last_backups(&snapshot, deadline.share(2)),
        io: IoOverview::all(&snapshot, deadline.share(2)),
        background: BackgroundOverview::all(&snapshot, deadline.share(2)),
        load: LoadOverview::all(&snapshot, deadline.share(2)),
    };
    let warnings = report.io.iter().flat_map(|it| it.warnings(&snapshot));
    let warnings = warnings.chain(mismatch_warnings(&snapshot, globals));
    report.overview.warnings.extend(warnings);
    Ok((report, snapshot))
}

/// Formats the table of nodes, followed by lines about groups, resource usage, I/O, timeouts, TLS, backups, warnings
/// and problems.
fn text(
    Report {
        overview,
        timing,
        security,
        usage,
        keyspaces,
        backups,
        io,
        background,
        load,
    }: &Report,
) -> String {
    let header = [
        "NODE", "ADDRESS", "STATE", "ROLE", "SHARDS", "REPLICAS", "LEADS", "LAG", "SESSIONS",
        "HOPPED", "SPACE", "VERSION",
    ];
    let mut lines = vec![
        table(&header, overview.nodes.iter().map(node_row)),
        groups_line(overview),
    ];
    lines.extend(usage.iter().map(NodeUsage::line));
    lines.extend(load.iter().flat_map(LoadOverview::lines));
    lines.extend(background.iter().filter_map(BackgroundOverview::line));
    lines.extend(KeyspaceUsage::lines(keyspaces));
    lines.extend(IoOverview::lines(io, overview.nodes.len()));
    lines.extend(LoadOverview::glommio_lines(load, overview.nodes.len()));
    lines.extend(TimingOverview::lines(timing));
    lines.extend(SecurityOverview::lines(security));
    lines.extend(backup_line(backups));
    lines.extend(overview.warnings.iter().map(ToString::to_string));
    if !overview.is_healthy() {
        lines.push(columns(rows(&overview.health).into_iter()));
    }
    lines.join("\n")
}

fn node_row(node: &NodeOverview) -> Vec<String> {
    vec![
        node.node.to_string(),
        node.address.clone(),
        node.state.clone(),
        node.cell(&node.role),
        node.cell(node.shards),
        node.cell(node.replicas),
        node.cell(node.leads),
        node.cell(node.lag_entries),
        node.cell(node.sessions),
        node.cell(forwarded_share(node)),
        node.cell(&node.space),
        node.cell(&node.version),
    ]
}

/// Formats the column `HOPPED`: the percentage of requests that arrived at the wrong shard (thread) of the node and
/// were forwarded. Clients that route their requests by the cluster map should not cause any.
fn forwarded_share(node: &NodeOverview) -> String {
    let percent = (node.hopped_requests * 100).checked_div(node.requests);
    format!("{} %", percent.unwrap_or(0))
}

fn groups_line(overview: &Overview) -> String {
    let groups = &overview.groups;
    let led = groups.count - groups.without_leader.len();
    let mut line = format!("groups {}: {led} led", groups.count);
    if !groups.without_leader.is_empty() {
        let names: Vec<String> = groups.without_leader.iter().map(u32::to_string).collect();
        line += &format!(", {} without a leader ({})", names.len(), names.join(" "));
    }
    if !groups.stopped.is_empty() {
        let names: Vec<String> = groups.stopped.iter().map(u32::to_string).collect();
        line += &format!(
            ", {} with a stopped machine ({})",
            names.len(),
            names.join(" ")
        );
    }
    line
}
