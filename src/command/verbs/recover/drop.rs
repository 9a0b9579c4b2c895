//! `margay recover drop`: deletes a replica that is *set aside*. Such a replica is still on disk, but takes no part in
//! its Raft group.

use super::nodes;
use super::steps::Runner;
use super::survivors;
use crate::cluster::NamedNode;
use crate::terminal::{Console, Globals, Outcome, refused};
use clap::Args;
use margay_engine::admin::recovery::refused;
use margay_engine::codes::Exit;
use margay_types::GroupId;
use margay_wire::admin::RecoveryAction;
use serde::Serialize;

/// Delete a replica that is set aside, so that its node can get a new one
#[derive(Args, Debug)]
pub(super) struct Drop {
    /// Number of the group: see `margay health`
    #[arg(value_name = "GROUP")]
    group: u32,

    /// The node that has the replica, by number or address
    #[arg(long, value_name = "NODE")]
    node: NamedNode,

    /// Do it; without this, only show what would be deleted
    #[arg(short, long)]
    yes: bool,
}

/// The JSON output.
#[derive(Debug, Serialize)]
struct DropReport {
    group: u32,
    node: u16,
    /// Whether the node had a replica of the group.
    was_there: bool,
}

impl Drop {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let nodes = nodes::find(globals)?;
        let (group, node) = (
            GroupId::new(self.group),
            nodes::resolve(&nodes, &self.node)?,
        );
        let (runner, name) = (
            Runner::without_ballot(&nodes, globals.timeout()),
            nodes.name(node),
        );
        if !nodes.up.contains_key(&node) {
            return Err(refused(group, format!("{name} does not answer")));
        }
        let survivors = survivors::collect_existing(group, &runner)?;
        if let Some(replica) = survivors.replica_on(node) {
            if !replica.is_aside {
                let reason = format!("the replica on {name} is not set aside");
                return Err(refused(group, reason));
            }
            if !self.yes {
                let last = replica.remains.last.index;
                let then = "what only this replica has is lost for good";
                let replica = format!("group {group} on {name}, up to entry {last}");
                return Err(refused::without_yes("would delete", replica, then));
            }
            let stamp = replica.stamp.unwrap_or_default();
            runner.send_action(node, group, stamp, RecoveryAction::Drop)?;
        }
        let dropped = DropReport {
            group: self.group,
            node: node.number(),
            was_there: survivors.replica_on(node).is_some(),
        };
        console.result(&dropped, |it| match it.was_there {
            true => format!("the replica of group {group} on {name} is deleted"),
            false => format!("{name} has no replica of group {group}"),
        });
        Ok(Exit::Done)
    }
}
