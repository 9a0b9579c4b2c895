//! `margay recover`: forced (unsafe) recovery of a Raft group that cannot regain its quorum. The group continues with
//! the log of one surviving replica, and loses the entries that this log lacks.
//!
//! * `plan` shows what each node has of the group, and what a recovery would lose.
//! * `apply` performs the recovery. It also helps if all members have lost log entries that the state machine retains
//!   as part of its state. The chosen replica then continues without those entries.
//! * `drop` deletes a replica that is *set aside*, which means inactive but still on disk. A recovery sets a replica
//!   aside, for example, if it has entries that the chosen replica lacks.
//!
//! `apply` first picks a unique number (a *ballot*), and makes the reachable nodes promise to reject recoveries with
//! lower ballots. In each group, the chosen replica then becomes the leader without an election, after the other
//! reachable replicas have stopped taking part. Afterwards, the other nodes get new replicas of the group.
//!
//! Group 0 holds the cluster's metadata. It is recovered first, because it must record that the lost nodes may not
//! return with their data.

mod apply;
#[cfg(test)]
mod choice_tests;
mod drop;
mod lost_nodes;
mod nodes;
mod report;
mod steps;
mod survivors;
mod system;

use crate::terminal::{Console, Globals, Outcome};
use apply::Apply;
use clap::{Args, Subcommand};
use lost_nodes::warn_if_connected;
use margay_engine::codes::Exit;
use margay_types::GroupId;
use report::{Report, Summary};
use steps::Runner;

/// Continue groups that have lost their quorum; `plan` shows first what that costs
#[derive(Args, Debug)]
pub(crate) struct Recover {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Plan(Plan),
    Apply(Apply),
    Drop(drop::Drop),
}

/// Show what each node has of a group, and what can be done
#[derive(Args, Debug)]
struct Plan {
    /// Number of the group; without it, list all groups that cannot go on by themselves
    #[arg(value_name = "GROUP")]
    group: Option<u32>,
}

impl Recover {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        match &self.verb {
            Verb::Plan(plan) => {
                let nodes = nodes::find(globals)?;
                let runner = Runner::without_ballot(&nodes, globals.timeout());
                match plan.group {
                    Some(group) => {
                        let survivors = survivors::collect_existing(GroupId::new(group), &runner)?;
                        warn_if_connected(std::slice::from_ref(&survivors), &runner, console);
                        console.result(&Report::new(&survivors, &nodes), Report::text);
                    }
                    None => {
                        let stuck = survivors::collect_stuck(&runner)?;
                        warn_if_connected(&stuck, &runner, console);
                        console.result(&Summary::new(&stuck, &nodes), Summary::text);
                    }
                }
                Ok(Exit::Done)
            }
            Verb::Apply(apply) => apply.execute(console, globals),
            Verb::Drop(drop) => drop.execute(console, globals),
        }
    }
}
