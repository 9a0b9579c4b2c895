//! `margay recover`: a group that cannot get its quorum back continues with the log of one replica.
//!
//! ```text
//!   plan     what each node has of the group, and what each choice would cost
//!   apply    the other replicas stand aside ──> the chosen one leads alone ──> the other nodes get new replicas
//! ```

mod apply;
mod nodes;
mod report;
mod scene;

use crate::codes::Exit;
use crate::command::terminal::{Console, Globals, Outcome};
use apply::Apply;
use clap::{Args, Subcommand};
use margay_client::operator::Deadline;
use margay_types::GroupId;
use nodes::Nodes;
use report::{Report, Summary, stuck};
use scene::Scene;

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
                let nodes = Nodes::of(globals)?;
                let deadline = Deadline::after(globals.timeout());
                match plan.group {
                    Some(group) => {
                        let scene = Scene::named(GroupId::new(group), &nodes, deadline)?;
                        console.result(&Report::new(&scene), Report::text);
                    }
                    None => {
                        let summary = Summary::new(&stuck(&nodes, deadline)?);
                        console.result(&summary, Summary::text);
                    }
                }
                Ok(Exit::Done)
            }
            Verb::Apply(apply) => apply.execute(console, globals),
        }
    }
}
