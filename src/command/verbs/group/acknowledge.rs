//! `margay group acknowledge`: clears a group's warnings about a diverged replica or possible data loss.
//! `margay health` shows these warnings until an operator acknowledges them.

use crate::cluster::{ClusterSnapshot, endpoint_failure, node_names, require_known_group};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_client::operator::ask;
use margay_engine::codes::{Code, Exit};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{GroupAcknowledge, HealthReason};
use serde::Serialize;

/// The codes of the health warnings that remain until an operator acknowledges them.
const STICKY_CODES: [Code; 3] = [
    Code::StateReplaced,
    Code::CommandsMayBeLost,
    Code::OlderDiskInUse,
];

/// Clear a group's warning of divergence or possible loss, once you know its cause
#[derive(Args, Debug)]
pub(super) struct Acknowledge {
    /// Number of the group, from `margay health`
    #[arg(value_name = "GROUP")]
    group: u32,
}

/// The JSON output.
#[derive(Serialize)]
struct Report {
    group: u32,
    /// The nodes that had a warning to acknowledge.
    nodes: Vec<u16>,
    /// The nodes that have a replica of the group but did not answer. They may still have a warning.
    unreached: Vec<u16>,
}

impl Acknowledge {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let (group, deadline) = (GroupId::new(self.group), globals.deadline());
        let snapshot = ClusterSnapshot::of_group(&globals.addresses(), group, deadline)?;
        require_known_group(group, &snapshot.map)?;
        let needs_ack = |reason: &HealthReason| {
            reason.group == Some(group) && STICKY_CODES.map(Code::number).contains(&reason.code)
        };
        let mut nodes = Vec::new();
        for (node, status) in snapshot.up() {
            if status.health.iter().any(needs_ack) {
                ask(
                    snapshot.contact_address(node),
                    &GroupAcknowledge::new(group),
                    deadline,
                )
                .map_err(endpoint_failure)?;
                nodes.push(node.node);
            }
        }
        let matching = snapshot.map.groups.iter().filter(|it| it.group == group);
        let members = matching.flat_map(|it| it.members.iter().copied());
        let unreached: Vec<NodeId> = members
            .filter(|it| snapshot.status(*it).is_none())
            .collect();
        let names = |nodes: &[NodeId]| node_names(&snapshot.map, nodes.iter().copied());
        let mut text = match nodes.is_empty() {
            true => format!("group {group} has nothing to acknowledge"),
            false => format!("acknowledged for group {group} on {}", names(&nodes)),
        };
        if !unreached.is_empty() {
            text += &format!("; no answer from {}", names(&unreached));
        }
        let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.number()).collect();
        let report = Report {
            group: self.group,
            nodes: numbers(&nodes),
            unreached: numbers(&unreached),
        };
        console.result(&report, |_| text);
        Ok(Exit::Done)
    }
}
