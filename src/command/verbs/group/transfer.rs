//! `margay group transfer`: transfers the leadership of a group to another voter.

use crate::cluster::{NamedNode, ask_leader, node_label, node_name, read_map};
use crate::terminal::{Console, Globals, Outcome, refused};
use clap::Args;
use margay_engine::codes::Exit;
use margay_types::GroupId;
use margay_wire::admin::{GroupTransfer, Intent, Transferred};
use serde::Serialize;

/// Let another node lead a group, until the next election
#[derive(Args, Debug)]
pub(super) struct Transfer {
    /// Number of the group, from `margay group list`
    #[arg(value_name = "GROUP")]
    group: u32,

    /// The node: its number or its address, from `margay node list`
    #[arg(long, value_name = "NODE")]
    to: NamedNode,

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
    /// The outcome of the transfer: `possible` (in a dry run) or `done`.
    state: &'static str,
}

impl Transfer {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let map = &read_map(globals)?;
        let (group, to) = (GroupId::new(self.group), self.to.resolve(map)?);
        let name = node_label(to.node, &to.address);
        let intent = match self.dry_run {
            true => Intent::Plan,
            false => Intent::Begin,
        };
        let request = GroupTransfer::new(group, to.node, intent);
        let refused = |reason: &str| {
            refused::group(group)
                .with("node", &name)
                .because(reason)
                .remedy(format!("margay group show {group}   lists the voters"))
        };
        let (state, text) = match ask_leader(globals, map, group, &request, globals.deadline())? {
            Transferred::Done => ("done", format!("{name} leads group {group}")),
            Transferred::Possible(leader) => {
                let leader = node_name(map, leader);
                let text = format!("{name} would lead group {group} instead of {leader}");
                ("possible", text)
            }
            Transferred::NoVoter => return Err(refused("the node does not vote in this group")),
            Transferred::Silent => return Err(refused("the node does not answer the leader")),
            Transferred::Unfit => {
                return Err(refused(
                    "its machine is still being built, or its replica must be repaired first",
                ));
            }
            _ => return Err(refused("this version does not know the answer")),
        };
        let report = Report {
            group: self.group,
            node: to.node.number(),
            address: to.address.clone(),
            state,
        };
        console.result(&report, |_| text.clone());
        Ok(Exit::Done)
    }
}
