//! `margay check host`: compares this host, for example its kernel settings, with a *tuning profile*. A profile is a
//! named set of node settings and of expectations about the host. The subcommand changes nothing.

use super::report::{EXIT_CODES, Report, Verdict};
use super::this_host::{profile_or_base, this_host};
use crate::local::settings::{self, SettingOptions};
use crate::terminal::shell_word::quoted;
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_node::config::Fact;
use margay_node::runtime::try_io_uring;
use serde::Serialize;

/// Compare this host with what a profile expects; changes nothing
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
        let mut host = this_host(&config, has_data.then_some(config.data.as_path()))?;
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
        let report = Report::new(&host, profile_or_base(&mut layers), is_wanted);
        let exit = report.exit_code();
        let fix_script = self.fix_script.then(|| build_fix_script(&report));
        console.result(&HostReport { report, fix_script }, |it| {
            it.fix_script.clone().unwrap_or_else(|| it.report.text())
        });
        Ok(exit)
    }
}

/// Returns a shell script for the checks that did not pass. The script describes each of them in comments. If a kernel
/// setting can fix a check, the script also has the command that changes the setting.
fn build_fix_script(report: &Report) -> String {
    let mut lines = vec![
        "#!/bin/sh".to_owned(),
        shell_comment(&report.summary()),
        shell_comment("Read this, then run it as root. What it changes lasts until the next boot."),
        shell_comment(&margay_engine::codes::program::rename_commands(
            "`margay generate systemd --tune` prints a unit that does it at each boot.",
        )),
        "set -eu".to_owned(),
    ];
    for row in report
        .checks
        .iter()
        .filter(|row| row.result != Verdict::Passed)
    {
        let (check, required) = (row.check, &row.required);
        let current = row.current.as_deref().unwrap_or("unknown");
        lines.push(String::new());
        lines.push(shell_comment(&format!(
            "{check}: found {current}, required {required}"
        )));
        lines.extend(
            row.notes()
                .map(|(key, text)| shell_comment(&format!("{key}: {text}"))),
        );
        for (file, value) in &row.writes {
            lines.push(format!("echo {} > {}", quoted(value), quoted(file)));
        }
    }
    lines.join("\n")
}

/// Turns the text into a single comment line of a shell script. Text from a profile may contain line breaks, and the
/// shell would run the further lines as commands.
fn shell_comment(text: &str) -> String {
    format!("# {}", text.replace(char::is_control, " "))
}
