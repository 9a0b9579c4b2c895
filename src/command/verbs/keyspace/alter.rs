//! `margay keyspace alter`: gives the groups of a keyspace more or fewer replicas.

use crate::cluster::changes::{Errand, Pace};
use crate::terminal::{Console, Globals, Outcome, argument_value, counted};
use clap::{ArgGroup, Args};
use margay_wire::admin::{Cause, Order};

/// Change the number of replicas of each group of a keyspace
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("counts").required(true).multiple(true)))]
pub(super) struct Alter {
    /// Name of the keyspace
    #[arg(value_parser = argument_value::name)]
    name: String,

    /// Number of copies that vote
    #[arg(long, value_name = "N", group = "counts")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    replicas: Option<u16>,

    /// Number of further copies, which serve reads and do not vote
    #[arg(long, value_name = "N", group = "counts")]
    passive: Option<u16>,

    #[command(flatten)]
    pace: Pace,
}

impl Alter {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let voters = self.replicas.map(|it| counted(it.into(), "voter"));
        let passive = self.passive.map(|it| counted(it.into(), "passive replica"));
        let counts: Vec<String> = voters.into_iter().chain(passive).collect();
        let errand = Errand {
            order: Order::Alter {
                keyspace: self.name.clone(),
                replicas: self.replicas,
                passive: self.passive,
            },
            cause: Cause::Alter(self.name.clone()),
            done: format!("each group of {} has {}", self.name, counts.join(" and ")),
            advice: None,
        };
        errand.carry_out(console, globals, self.pace)
    }
}
