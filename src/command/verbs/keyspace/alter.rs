//! `margay keyspace alter`: changes either the state machine's options or the number of replicas, in all Raft groups of
//! a keyspace.

use super::options_update::OptionsUpdate;
use crate::cluster::changes::{ChangeJob, ChangeOptions};
use crate::cluster::{keyspaces, read_map};
use crate::terminal::{Console, Globals, Outcome, argument_value, counted};
use clap::{ArgGroup, Args};
use margay_engine::codes::{Exit, program};
use margay_json::Catalog;
use margay_wire::admin::{Cause, Order};
use serde::Serialize;
use std::ffi::OsString;

/// Change the limits of a keyspace, or the number of its replicas
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
Options that are not named stay as they are. A limit below what is in use only refuses growth.

Examples:
  margay keyspace alter orders --options state_bytes_max=8GiB
  margay keyspace alter orders --replicas 5"))]
#[command(override_usage = program::short_commands("margay keyspace alter [OPTIONS] <NAME>"))]
// The argument group `counts` requires at least one of `--replicas`, `--passive` and `--options`.
#[command(group(ArgGroup::new("counts").required(true).multiple(true)))]
pub(super) struct Alter {
    /// Name of the keyspace
    #[arg(value_parser = argument_value::name)]
    name: String,

    /// Number of copies that vote; it then stays, also when nodes join
    #[arg(long, value_name = "N", group = "counts")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    replicas: Option<u16>,

    /// Number of further copies, which serve reads and do not vote
    #[arg(long, value_name = "N", group = "counts")]
    passive: Option<u16>,

    /// Option of the machine, such as state_bytes_max=8GiB
    #[arg(long, value_name = "NAME=VALUE|FILE", group = "counts")]
    #[arg(conflicts_with_all = ["replicas", "passive", "no_wait"])]
    options: Vec<OsString>,

    // Flags such as `--dry-run` that control how the change is made. They are unrelated to the machine's options.
    #[command(flatten)]
    change_options: ChangeOptions,
}

/// The JSON output with `--options`.
#[derive(Serialize)]
struct Report {
    keyspace: String,
    dry_run: bool,
    /// The number of groups whose options were changed, or would be changed in a dry run.
    changed_groups: usize,
}

impl Alter {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        if !self.options.is_empty() {
            return self.alter_options(console, globals, catalog);
        }
        let voters = self.replicas.map(|it| counted(it.into(), "voter"));
        let passive = self.passive.map(|it| counted(it.into(), "passive replica"));
        let counts: Vec<String> = voters.into_iter().chain(passive).collect();
        let job = ChangeJob {
            order: Order::Alter {
                keyspace: self.name.clone(),
                replicas: self.replicas,
                passive: self.passive,
            },
            cause: Cause::Alter(self.name.clone()),
            done_text: format!("each group of {} has {}", self.name, counts.join(" and ")),
            advice: None,
        };
        job.run(console, globals, self.change_options)
    }

    fn alter_options(&self, console: &Console, globals: &Globals, catalog: &Catalog) -> Outcome {
        let map = &read_map(globals)?;
        let update = OptionsUpdate {
            console,
            globals,
            catalog,
            map,
            keyspace: keyspaces::find_keyspace(&map.keyspaces, &self.name)?,
            arguments: &self.options,
        };
        let dry_run = self.change_options.dry_run;
        let report = Report {
            keyspace: self.name.clone(),
            dry_run,
            changed_groups: update.run(dry_run)?,
        };
        console.result(&report, |it| match (it.changed_groups, dry_run) {
            (0, _) => format!("keyspace {} has these options already", it.keyspace),
            (count, true) => format!(
                "{} of keyspace {} would get these options",
                counted(count, "group"),
                it.keyspace
            ),
            (count, false) => format!(
                "keyspace {} has the new options, in {}",
                it.keyspace,
                counted(count, "group")
            ),
        });
        Ok(Exit::Done)
    }
}
