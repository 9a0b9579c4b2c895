//! `margay node`: dispatches the subcommands that manage the nodes of a cluster, and implements `margay node list`.

mod addresses;
mod change;
mod drain;
mod join;
mod leave;
mod move_counts;
mod newcomer;
mod refill;
mod replace;
mod set;
mod stop_check;

use crate::cluster::node_tables::fetch_table;
use crate::cluster::{ClusterSnapshot, NodeOverview, Overview, Reason, UNKNOWN_CELL, in_parallel};
use crate::terminal::{Console, Globals, Outcome, table, time};
use clap::{Args, Subcommand};
use margay_engine::admin::recovery::newest_table;
use margay_engine::codes::Exit;
use margay_types::NodeId;
use margay_wire::admin::{NodeState, NodeTable};
use replace::Replace;
use serde::Serialize;

/// List the nodes of a cluster, or add, drain, move, replace or remove one
#[derive(Args, Debug)]
pub(crate) struct Node {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    List(List),
    Join(join::Join),
    Set(set::Set),
    Drain(drain::Drain),
    Undrain(drain::Undrain),
    Move(addresses::Move),
    StopCheck(stop_check::StopCheck),
    Leave(leave::Leave),
    Remove(leave::Remove),
    Replace(Replace),
}

/// List all nodes: whether they answer, and what they do
#[derive(Args, Debug)]
struct List {}

/// The JSON output of `node list`.
#[derive(Serialize)]
struct Report {
    cluster: String,
    nodes: Vec<ReportNode>,
    /// The nodes that a forced recovery (`margay recover`) has declared lost. A node is listed until it is replaced or
    /// removed.
    given_up: Vec<u16>,
}

/// A node in the list, with its health problems.
#[derive(Serialize)]
struct ReportNode {
    #[serde(flatten)]
    node: NodeOverview,
    /// The node's failure zone, such as a rack. Empty if the node has no zone.
    zone: String,
    /// The node's lifecycle state: `joining`, `active`, `draining` or `leaving`.
    life: String,
    /// The node's health problems.
    reasons: Vec<Reason>,
}

impl Node {
    /// Returns whether the subcommand contacts the nodes of `--endpoints`.
    pub(super) const fn asks_endpoints(&self) -> bool {
        !matches!(&self.verb, Verb::Move(move_verb) if !move_verb.asks_endpoints())
    }

    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        match &self.verb {
            Verb::StopCheck(check) => check.execute(console, globals),
            Verb::List(list) => list.execute(console, globals),
            Verb::Set(set) => set.execute(console, globals),
            Verb::Drain(drain) => drain.execute(console, globals),
            Verb::Undrain(undrain) => undrain.execute(console, globals),
            Verb::Move(move_verb) => move_verb.execute(console, globals),
            Verb::Join(join) => join.execute(console, globals),
            Verb::Leave(leave) => leave.execute(console, globals),
            Verb::Remove(remove) => remove.execute(console, globals),
            Verb::Replace(replace) => replace.execute(console, globals),
        }
    }
}

impl List {
    #[expect(
        clippy::unused_self,
        reason = "a verb without options is a verb all the same"
    )]
    fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let snapshot = ClusterSnapshot::ask(globals)?;
        let up_addresses: Vec<&str> = snapshot
            .up()
            .map(|(node, _)| snapshot.contact_address(node))
            .collect();
        let deadline = globals.deadline();
        let node_tables = in_parallel(&up_addresses, |address| fetch_table(address, deadline));
        let node_tables: Vec<_> = node_tables.into_iter().flatten().collect();
        console.result(
            &Report::new(Overview::new(&snapshot), &newest_table(&node_tables)),
            text,
        );
        Ok(Exit::Done)
    }
}

impl Report {
    fn new(overview: Overview, table: &NodeTable) -> Self {
        let health = overview.health;
        let reasons_of = |address: &str| {
            let of_node = health
                .iter()
                .filter(|reason| reason.node.as_deref() == Some(address));
            of_node.cloned().collect()
        };
        let nodes = overview.nodes.into_iter().map(|node| {
            let row = table.node(NodeId::new(node.node));
            ReportNode {
                zone: row.map(|row| row.zone.clone()).unwrap_or_default(),
                life: row.map_or(NodeState::Active, |row| row.state).to_string(),
                reasons: reasons_of(&node.address),
                node,
            }
        });
        let given_up = table
            .rows
            .iter()
            .filter(|row| row.is_gone() && row.has_number());
        Self {
            cluster: overview.cluster,
            nodes: nodes.collect(),
            given_up: given_up.map(|row| row.node.number()).collect(),
        }
    }
}

fn text(report: &Report) -> String {
    let header = [
        "NODE", "ADDRESS", "STATE", "SHARDS", "REPLICAS", "LEADS", "SPACE", "UP", "VERSION",
        "ZONE", "LIFE", "REASONS",
    ];
    let given_up = report.given_up.iter().map(|node| {
        format!("\nnode {node} was given up: margay node replace {node} ADDRESS, or margay node remove {node}")
    });
    table(&header, report.nodes.iter().map(row)) + &given_up.collect::<String>()
}

fn row(listed: &ReportNode) -> Vec<String> {
    let node = &listed.node;
    vec![
        node.node.to_string(),
        node.address.clone(),
        node.state.clone(),
        node.cell(node.shards),
        node.cell(node.replicas),
        node.cell(node.leads),
        node.cell(&node.space),
        node.cell(time(node.up_ms)),
        node.cell(&node.version),
        if listed.zone.is_empty() {
            UNKNOWN_CELL
        } else {
            &listed.zone
        }
        .to_owned(),
        listed.life.clone(),
        reasons(&listed.reasons),
    ]
}

/// Formats the REASONS cell of a node. A single health problem is shown with its code and text. For several problems,
/// only the codes are shown; `margay health` prints their texts.
fn reasons(reasons: &[Reason]) -> String {
    if let [only] = reasons {
        return format!("M{} {}", only.code, only.text);
    }
    let mut codes: Vec<String> = reasons.iter().map(|it| format!("M{}", it.code)).collect();
    codes.dedup();
    if codes.is_empty() {
        return UNKNOWN_CELL.to_owned();
    }
    codes.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples::{ONE, down, group, snapshot, up};
    use margay_wire::admin::ReplicaRole;

    #[test]
    fn a_silent_node_is_listed_with_a_reason_and_no_statistics() {
        let leader = up(ONE, vec![group(0, ReplicaRole::Leader, 5, 5)]);
        let report = Report::new(
            Overview::new(&snapshot(&[0], leader, down())),
            &NodeTable::default(),
        );
        let text = text(&report);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].starts_with("1     n1:7400  ok"), "{text}");
        let words: Vec<&str> = lines[2].split_whitespace().collect();
        assert_eq!(
            words[..9],
            ["2", "n2:7400", "down", "-", "-", "-", "-", "-", "-"]
        );
        assert!(lines[2].ends_with("M141 the node cannot be reached: connection refused"));
        let object = serde_json::to_value(&report).expect("it is JSON");
        assert_eq!(object["nodes"][0]["leads"], 0, "the sample has no shards");
        assert_eq!(object["nodes"][1]["reasons"][0]["code"], 141);
    }
}
