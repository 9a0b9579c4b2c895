//! `margay recover`: a group that cannot get its quorum back continues with the log of one replica.
//!
//! ```text
//!   plan     what each node has of the group, and what each choice would cost
//!   apply    all nodes promise a ballot ──> the other replicas stand aside ──> the chosen one leads alone
//!            ──> group 0 gives up the lost nodes ──> the other nodes get new replicas
//!            the same for a group whose kept entries no member has: the chosen one goes on without them
//!   drop     deletes a replica that was set aside because it has more than the chosen one
//! ```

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
use lost_nodes::warn_of_heard;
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
                        let survivors = survivors::named(GroupId::new(group), &runner)?;
                        warn_of_heard(std::slice::from_ref(&survivors), &runner, console);
                        console.result(&Report::new(&survivors, &nodes), Report::text);
                    }
                    None => {
                        let stuck = survivors::all_stuck(&runner)?;
                        warn_of_heard(&stuck, &runner, console);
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
