//! `margay group move` and `margay group rebalance`: move replicas to other nodes.

use crate::cluster::changes::{ChangeJob, ChangeOptions};
use crate::cluster::{NamedNode, Warning, node_name, read_map};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_types::GroupId;
use margay_wire::admin::{Cause, Order};

/// Move a replica of a group to another node; the new one is filled first
#[derive(Args, Debug)]
pub(super) struct Move {
    /// Number of the group, from `margay group list`
    #[arg(value_name = "GROUP")]
    group: u32,

    /// Number or address of the node that has the replica
    #[arg(long, value_name = "NODE")]
    from: NamedNode,

    /// Number or address of the node that gets it
    #[arg(long, value_name = "NODE")]
    to: NamedNode,

    #[command(flatten)]
    change_options: ChangeOptions,
}

impl Move {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let (map, group) = (read_map(globals)?, GroupId::new(self.group));
        let (from, to) = (self.from.resolve(&map)?.node, self.to.resolve(&map)?.node);
        let job = ChangeJob {
            order: Order::Move { group, from, to },
            cause: Cause::Move(group),
            done_text: format!(
                "group {group} has a replica on {}, and none on {}",
                node_name(&map, to),
                node_name(&map, from)
            ),
            // This advice is printed if there was nothing to move. A request with `--from` and `--to` swapped looks
            // like a move that has already finished, so it succeeds without effect.
            advice: Some(format!(
                "If you meant the other way: margay group move {group} --from {to} --to {from}"
            )),
        };
        job.run(console, globals, self.change_options)
    }
}

/// Show the moves that spread replicas over zones, and even out shards and leaders
#[derive(Args, Debug)]
pub(super) struct Rebalance {
    /// Carry the moves out
    #[arg(long, conflicts_with = "dry_run")]
    apply: bool,

    #[command(flatten)]
    change_options: ChangeOptions,
}

impl Rebalance {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let job = ChangeJob {
            order: Order::Rebalance,
            cause: Cause::Rebalance,
            done_text: "the groups whose nodes all answer are spread evenly".to_owned(),
            advice: None,
        };
        let options = ChangeOptions {
            dry_run: !self.apply,
            ..self.change_options
        };
        let exit = job.run(console, globals, options)?;
        Warning::print_shortages(console, globals);
        if !self.apply && !self.change_options.dry_run {
            console
                .note("margay group rebalance --apply   carries out the moves, if there are any");
        }
        Ok(exit)
    }
}
