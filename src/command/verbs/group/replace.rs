//! `margay group replace`: replaces a node's replica of a group with a new replica on the same node.

use crate::cluster::{NamedNode, ReplaceTarget, ReplaceTimeouts, node_label, read_map};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Exit};
use margay_types::{GroupId, ReplicaNumber};
use margay_wire::admin::Replacement;
use serde::Serialize;
use std::time::Duration;

/// Replace a damaged, stopped or lost replica of a group by a new one on the same node
#[derive(Args, Debug)]
pub(super) struct Replace {
    /// Number of the group, from `margay group list`
    #[arg(value_name = "GROUP")]
    group: u32,

    /// The node: its number or its address, from `margay node list`
    #[arg(long, value_name = "NODE")]
    node: NamedNode,

    /// Replace only this replica, and do nothing if the node has a newer one
    #[arg(long, value_name = "REPLICA")]
    replica: Option<u16>,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,
}

/// The JSON output.
#[derive(Debug, Serialize)]
struct Report {
    group: u32,
    node: u16,
    address: String,
    /// The progress of the replacement: `possible`, `under-way` or `done`.
    state: &'static str,
    /// The number of the old replica, which is being replaced or would be replaced. Null once the replacement is done.
    old: Option<u16>,
    /// The number of the new replica.
    new: u16,
}

impl Replace {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let map = &read_map(globals)?;
        let node = self.node.resolve_with_code(map, Code::Refused)?;
        let target = ReplaceTarget {
            globals,
            map,
            group: GroupId::new(self.group),
            node: node.node,
        };
        let replica = self.replica.map(ReplicaNumber::new);
        let (state, old, new) = match target.plan(replica, globals.deadline())? {
            Replacement::Possible { old, new } => ("possible", Some(old), Some(new)),
            Replacement::UnderWay { old, new, .. } => ("under-way", Some(old), Some(new)),
            Replacement::Done { replica } => ("done", None, Some(replica)),
            Replacement::Refused(_) => ("refused", None, None),
        };
        let (state, old, new) = match old.filter(|_| !self.dry_run) {
            Some(old) => {
                let timeouts = ReplaceTimeouts {
                    overall: Deadline::after(globals.timeout.unwrap_or(Duration::MAX)),
                    creation: Duration::MAX,
                };
                let new = target.replace(old, timeouts, &|step| console.note(step))?;
                ("done", None, Some(new))
            }
            None => (state, old, new),
        };
        let report = Report {
            group: self.group,
            node: node.node.number(),
            address: node.address.clone(),
            state,
            old: old.map(ReplicaNumber::number),
            new: new.map_or(0, ReplicaNumber::number),
        };
        let name = node_label(node.node, &node.address);
        console.result(&report, |report| text(report, &name));
        Ok(Exit::Done)
    }
}

/// Formats the report as text. `node` is the node's number and address, formatted for display.
fn text(report: &Report, node: &str) -> String {
    let Report {
        group,
        old,
        new,
        state,
        ..
    } = report;
    match old {
        Some(old) if *state == "possible" => format!(
            "{node} would end its replica {old} of group {group}, and get replica {new} with everything that the \
             others have"
        ),
        Some(old) => {
            format!("replica {new} of group {group} is taking the place of replica {old} on {node}")
        }
        None => format!("{node} has replica {new} of group {group}, which votes"),
    }
}
