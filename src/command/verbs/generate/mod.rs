//! `margay generate`: generates configuration files, systemd units, monitoring rules, manual pages and similar files.
//!
//! Units, alerts, completions and manual pages call the program by the name of the running binary. That name need not
//! be `margay`, because users can build their own server on Margay.

mod alerts;
mod backup;
mod client_unit;
mod completion;
mod config;
mod dashboard;

mod man;
mod project;
mod proxy;
mod readable;
mod seccomp;
mod source;
mod systemd;
mod unit;
mod unit_word;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Command, Subcommand};
use margay_engine::codes::{Exit, program};
use serde::Serialize;

/// Generate settings, a systemd unit, monitoring rules or a new project
#[derive(Args, Debug)]
pub(crate) struct Generate {
    #[command(subcommand)]
    verb: GenerateVerb,
}

/// What to print.
#[derive(Debug, Subcommand)]
enum GenerateVerb {
    Config(config::ConfigFile),
    Systemd(Box<systemd::Systemd>),
    /// Print the seccomp profile that a container needs, as JSON
    Seccomp,
    Alerts(alerts::Alerts),
    Dashboard(dashboard::Dashboard),
    Completion(completion::Completion),
    Man(man::Man),
    Project(project::Project),
}

/// The JSON output of the subcommands that generate plain text.
#[derive(Serialize)]
struct Report {
    text: String,
}

impl Generate {
    /// Runs the subcommand. `definitions` returns the clap definition of the whole command line, for completions and
    /// manual pages.
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        definitions: fn() -> Command,
    ) -> Outcome {
        let renamed_cli = || definitions().name(program::name());
        let text = match &self.verb {
            GenerateVerb::Systemd(systemd) => systemd.text(console, globals)?,
            // These four subcommands print their own results, because their JSON output is structured.
            GenerateVerb::Config(config) => return config.execute(console, globals),
            GenerateVerb::Alerts(alerts) => return alerts.execute(console),
            GenerateVerb::Dashboard(dashboard) => return dashboard.execute(console),
            GenerateVerb::Seccomp => return seccomp::execute(console),
            GenerateVerb::Completion(completion) => completion.text(renamed_cli()),
            GenerateVerb::Man(man) => man.render_or_write(renamed_cli())?,
            GenerateVerb::Project(project) => project.write_project()?,
        };
        console.result(&Report { text }, |it| it.text.trim_end().to_owned());
        Ok(Exit::Done)
    }

    /// Returns whether the subcommand may read the configuration file of a node.
    pub(super) const fn reads_file(&self) -> bool {
        matches!(self.verb, GenerateVerb::Systemd(_))
    }
}
