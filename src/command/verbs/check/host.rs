//! `margay check host`: compares this host, for example its kernel settings, with a *tuning profile*. A profile is a
//! named set of node settings and of expectations about the host. The subcommand also proposes a value for `--cores`.
//! It changes nothing.

mod fix_script;
mod proposed_cores;

use super::report::{EXIT_CODES, Report};
use super::this_host::{profile_or_base, shard_count_of, this_host};
use crate::local::settings::{self, SettingOptions};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use fix_script::FixScript;
use margay_node::config::Fact;
use margay_node::runtime::try_io_uring;
use proposed_cores::ProposedCores;
use serde::Serialize;

/// Compare this host with what a profile expects, and propose --cores; changes nothing
#[derive(Args, Debug)]
#[command(after_help = EXIT_CODES)]
pub(super) struct CheckHost {
    #[command(flatten)]
    settings: SettingOptions,

    /// Print a shell script for what failed, to read and then run as root
    #[arg(long)]
    fix_script: bool,
}

/// The JSON output of `margay check host`. `fix_script` is null without `--fix-script`.
#[derive(Serialize)]
struct HostReport {
    #[serde(flatten)]
    report: Report,
    fix_script: Option<String>,
    /// Null if the kernel does not show the topology of the cores.
    proposed_cores: Option<ProposedCores>,
}

impl CheckHost {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let mut layers = self.settings.layers(globals);
        let has_data = layers.get("data").is_some();
        if !has_data {
            // The settings are invalid without a data directory, but most checks do not need one, so supply a
            // placeholder. A path under `/proc` is on no real disk, so no default is derived from the size of an
            // unrelated disk.
            layers.add_flag("data", "/proc/none".to_owned(), "--data");
        }
        let config = settings::resolve(console, &layers)?;
        let data = has_data.then_some(config.data.as_path());
        let mut host = this_host(&config, data)?;
        if let Some(folder) = host.directory.as_ref().filter(|_| !config.data.exists()) {
            let (data, folder) = (config.data.display(), folder.display());
            console.note(&format!(
                "{data} does not exist: checking the disk of {folder}"
            ));
        }
        host.io_uring_test =
            Some(try_io_uring(host.shard_count).map_err(|error| error.to_string()));
        let is_wanted =
            |fact: Fact| !fact.needs_test_writes() && (has_data || fact != Fact::LogsFit);
        let profile = profile_or_base(&mut layers);
        let report = Report::new(&host, profile, is_wanted);
        let exit = report.exit_code();
        let result = HostReport {
            fix_script: self
                .fix_script
                .then(|| FixScript::build(&host, profile, &report)),
            proposed_cores: ProposedCores::new(&host, &config, shard_count_of(data)?),
            report,
        };
        console.result(&result, |it| {
            let proposal = it.proposed_cores.as_ref().map(ProposedCores::text);
            it.fix_script
                .clone()
                .unwrap_or_else(|| it.report.text_with(proposal))
        });
        Ok(exit)
    }
}
