//! `margay group replace`: gives a node a new replica of a group in the place of the one that it has.

use crate::codes::Exit;
use crate::command::cluster::ReplicaPlace;
use crate::command::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_client::operator::Deadline;
use margay_types::{GroupId, NodeId, ReplicaNumber};
use margay_wire::admin::Replacement;
use serde::Serialize;
use std::time::Duration;

/// Replace a damaged, stopped or lost replica of a group by a new one on the same node
#[derive(Args, Debug)]
pub(super) struct Replace {
    /// Number of the group, from `margay group list`
    #[arg(value_name = "GROUP")]
    group: u32,

    /// Number of the node, from `margay node list`
    #[arg(long, value_name = "N")]
    node: u16,

    /// Replace only this replica, and do nothing if the node has a newer one
    #[arg(long, value_name = "REPLICA")]
    replica: Option<u16>,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,
}

/// The replacement, for programs.
#[derive(Debug, Serialize)]
struct Report {
    schema: u32,
    group: u32,
    node: u16,
    /// `possible`, `under-way` or `done`.
    state: &'static str,
    /// The replica that is replaced; null when that is done.
    old: Option<u16>,
    new: u16,
}

impl Replace {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let place = ReplicaPlace {
            group: GroupId::new(self.group),
            node: NodeId::new(self.node),
        };
        let replica = self.replica.map(ReplicaNumber::new);
        let (state, old, new) = match place.plan(globals, replica)? {
            Replacement::Possible { old, new } => ("possible", Some(old), Some(new)),
            Replacement::UnderWay { old, new, .. } => ("under-way", Some(old), Some(new)),
            Replacement::Done { replica } => ("done", None, Some(replica)),
            Replacement::Refused(_) => ("refused", None, None),
        };
        let (state, old, new) = match old.filter(|_| !self.dry_run) {
            Some(old) => {
                let whole = Deadline::after(globals.timeout.unwrap_or(Duration::MAX));
                let new = place.replace((console, globals), old, whole)?;
                ("done", None, Some(new))
            }
            None => (state, old, new),
        };
        let report = Report {
            schema: 1,
            group: self.group,
            node: self.node,
            state,
            old: old.map(ReplicaNumber::number),
            new: new.map_or(0, ReplicaNumber::number),
        };
        console.result(&report, text);
        Ok(Exit::Done)
    }
}

fn text(report: &Report) -> String {
    let Report {
        group,
        node,
        old,
        new,
        state,
        ..
    } = report;
    match old {
        Some(old) if *state == "possible" => format!(
            "node {node} would end its replica {old} of group {group}, and get replica {new} with everything that the \
             others have"
        ),
        Some(old) => {
            format!(
                "replica {new} of group {group} is taking the place of replica {old} on node {node}"
            )
        }
        None => format!("node {node} has replica {new} of group {group}, which votes"),
    }
}
