//! `margay check config`: looks for problems that would keep a node from starting, and for some others, such as a
//! certificate that expires soon. It changes nothing.
//!
//! The exit code is 10 if a problem is found. It is 3 if the check is impossible because a configuration file cannot be
//! read.
//!
//! The settings can be checked on a different host than the node's. If they are valid, the certificate files that they
//! name are checked too, so those files must be present. If this host has the node's formatted data directory, the
//! check also covers that directory, the CPU cores and the process limits.
//!
//! The check does not test whether the port is free. It does not read the logs either; `margay inspect verify` does
//! that.

use super::certificates;
use crate::local::capacity::ShardPlan;
use crate::local::certificates::warnings;
use crate::local::data_directory::{has_manifest, require_formatted};
use crate::local::identity::{self, fixed_shard_count};
use crate::local::settings::{self, SettingOptions};
use crate::local::{exposure, ownership};
use crate::terminal::{Console, Globals, table};
use crate::verbs::run::{cluster_name, services::Services};
use clap::Args;
use margay_engine::codes::{Code, Exit, program};
use margay_node::config::{Config, Layers, Problem, SETTINGS, Source, Subject};
use margay_node::runtime::HostCores;
use margay_node::runtime::resource_limits::{descriptor_shares_reserving, raise_limits};
use serde::Serialize;
use std::collections::BTreeSet;

/// Find all mistakes in the settings that `margay run` would use
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 if all is well, 10 if something is wrong, 3 if a file cannot be read."
)]
pub(super) struct CheckConfig {
    #[command(flatten)]
    settings: SettingOptions,
}

/// The JSON output of `margay check config`.
#[derive(Serialize)]
struct Report {
    good: bool,
    problems: Vec<Row>,
}

/// A problem that was found.
#[derive(Serialize)]
struct Row {
    code: u16,
    title: &'static str,
    /// The kind of thing that `name` names: `setting`, `file`, `profile` or `flag`. A profile is a named set of
    /// settings.
    subject: &'static str,
    name: String,
    value: Option<String>,
    /// Where the value was set, as in the column `SOURCE` of the text output; null if it was not set anywhere.
    source: Option<String>,
    file: Option<String>,
    line: Option<usize>,
    reason: Option<String>,
    /// If `name` is unknown, the most similar known name.
    nearest: Option<String>,
    remedy: Option<String>,
}

impl CheckConfig {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Exit {
        let layers = self.settings.layers(globals);
        let parsed = Config::new(&layers);
        let local_problems = parsed.iter().flat_map(|it| {
            let certificates = certificates::problems(it, &layers);
            // After a certificate problem, ignore a problem of the proxies. It could be about the same file.
            let services = services_problem(it, &layers).filter(|_| certificates.is_empty());
            host_problem(it, &layers)
                .into_iter()
                .chain(certificates)
                .chain(services)
        });
        let local_problems: Vec<Problem> = local_problems.collect();
        let owner_warning = parsed
            .as_ref()
            .ok()
            .and_then(|config| ownership::warning(&config.data));
        let name = parsed
            .as_ref()
            .ok()
            .and_then(|it| cluster_name::warning(&it.data, cluster_name::configured(&layers)));
        // If the node is certain to refuse its addresses, that is among the problems.
        let doubtful = parsed.iter().filter(|it| !exposure::is_certain(it));
        for (code, text) in settings::warnings(&layers)
            .chain(doubtful.filter_map(exposure::warning))
            .chain(owner_warning)
            .chain(name)
            .chain(
                parsed
                    .iter()
                    .filter(|it| it.security.is_some())
                    .flat_map(warnings),
            )
        {
            console.warn(&format!("{code} {text}"));
        }
        let problems = match &parsed {
            Ok(_) => local_problems.as_slice(),
            Err(problems) => problems.all(),
        };
        let report = Report {
            good: problems.is_empty(),
            problems: problems.iter().map(row).collect(),
        };
        console.result(&report, |_| text(problems));
        exit_code(problems)
    }
}

/// Checks whether the node could start on this host, given its data directory, the CPU cores and the file descriptor
/// limit. Returns the first problem. Returns `None` if there is none, or if the data directory is missing or not
/// formatted on this host.
fn host_problem(config: &Config, layers: &Layers) -> Option<Problem> {
    if !has_manifest(&config.data) {
        return None;
    }
    let problem = |name: &str, code, (reason, remedy)| {
        let (value, source) = layers.get(name)?;
        Some(Problem {
            code,
            subject: Subject::Setting(name.to_owned()),
            value: Some(value.to_owned()),
            source: Some(source.clone()),
            reason: Some(reason),
            nearest: None,
            remedy,
        })
    };
    let node = require_formatted(&config.data).and_then(|_| identity::read(&config.data));
    let node = node.and_then(|node| ownership::require_access(&config.data).map(|()| node));
    let node = node.and_then(|node| identity::require_not_gone(&config.data, &node).map(|()| node));
    let node = match node {
        Ok(node) => node,
        Err(failure) => {
            let details = (
                failure.facts_line(),
                failure.first_remedy().map(ToOwned::to_owned),
            );
            return problem(DATA_KEY, failure.code(), details);
        }
    };
    let shards = ShardPlan::new(config, &HostCores::detect(), fixed_shard_count(&node));
    let shards = shards.and_then(|it| it.disk_error.map_or(Ok(it.shards), Err));
    let (code, details) = match shards {
        Err(error) => (error.code, (error.reason, Some(error.remedy))),
        Ok(shards) => {
            let (limits, reserved) = (raise_limits(), config.http_descriptors());
            let refused = descriptor_shares_reserving(limits, shards.len(), reserved).err()?;
            (refused.code(), (refused.to_string(), None))
        }
    };
    problem(CORES_KEY, code, details)
}

/// Checks the settings of the node's optional *services*: the automatic creation of the cluster, the etcd proxy and the
/// JSON proxy. Returns the first problem, if any.
fn services_problem(config: &Config, layers: &Layers) -> Option<Problem> {
    let failure = Services::plan(config)
        .and_then(|it| it.check_certificates())
        .err()?;
    let setting_fact = failure.facts().find(|(key, _)| *key == "setting");
    let key = setting_fact
        .map(|it| it.1)
        .or(config.services.proxies().next().map(|it| it.0))?;
    let (value, source) = layers.get(key)?;
    Some(Problem {
        code: failure.code(),
        subject: Subject::Setting(key.to_owned()),
        value: Some(value.to_owned()),
        source: Some(source.clone()),
        reason: Some(failure.facts_line()),
        nearest: None,
        remedy: Some(Vec::from_iter(failure.remedies()).join(" ")).filter(|it| !it.is_empty()),
    })
}

/// The key of the setting that names the node's data directory.
const DATA_KEY: &str = "data";
/// The key of the setting that assigns CPU cores to the shards (the node's worker threads).
const CORES_KEY: &str = "shards.cores";

/// Returns the exit code for `problems`. An unreadable file takes precedence over other problems, because the check was
/// then incomplete.
fn exit_code(problems: &[Problem]) -> Exit {
    let is_unreadable = |problem: &Problem| problem.code == Code::FileUnreadable;
    if problems.is_empty() {
        Exit::Done
    } else if problems.iter().any(is_unreadable) {
        Exit::Configuration
    } else {
        Exit::ConditionFalse
    }
}

fn row(problem: &Problem) -> Row {
    let location = problem.source.as_ref().and_then(Source::line);
    let file = match (location, &problem.subject) {
        (Some((file, _)), _) => Some(file.to_owned()),
        (None, Subject::File(file)) => Some(file.clone()),
        (None, Subject::Setting(_) | Subject::Profile(_) | Subject::Flag(_)) => None,
    };
    Row {
        code: problem.code.number(),
        title: problem.code.title(),
        subject: problem.subject.kind(),
        name: problem.subject.name().to_owned(),
        value: problem.value.clone(),
        source: problem.source.as_ref().map(Source::to_string),
        file,
        line: location.map(|(_, line)| line),
        reason: problem.reason.clone(),
        nearest: problem.nearest.clone(),
        remedy: problem.remedy.clone(),
    }
}

/// Formats a table with one row for each problem, followed by a line with their count.
fn text(problems: &[Problem]) -> String {
    if problems.is_empty() {
        return program::rename_commands(&format!(
            "good: nothing is wrong with the {} settings; `margay config show --sources` lists them",
            SETTINGS.len()
        ));
    }
    let rows = problems.iter().map(|problem| {
        vec![
            location(problem),
            problem.code.to_string(),
            what(problem),
            problem_cell(problem),
        ]
    });
    let codes: BTreeSet<Code> = problems.iter().map(|problem| problem.code).collect();
    let explain_commands: Vec<String> = codes.iter().map(explain_command).collect();
    let count = match problems.len() {
        1 => "1 problem".to_owned(),
        count => format!("{count} problems"),
    };
    format!(
        "{}\n{count}   {}",
        table(&["SOURCE", "CODE", "WHAT", "PROBLEM"], rows),
        explain_commands.join("   ")
    )
}

fn explain_command(code: &Code) -> String {
    program::rename_commands(&format!("margay explain {code}"))
}

/// Returns where the problem is: a line of a file, an environment variable, a flag, or else a whole file or profile.
fn location(problem: &Problem) -> String {
    let subject = &problem.subject;
    match (&problem.source, subject) {
        (Some(source), _) => source.to_string(),
        (None, Subject::File(name) | Subject::Profile(name)) => {
            format!("{} {name}", subject.kind())
        }
        (None, Subject::Setting(_) | Subject::Flag(_)) => EMPTY_CELL.to_owned(),
    }
}

/// Returns the column `WHAT`: the setting with its value, or the name of the flag or profile.
fn what(problem: &Problem) -> String {
    match (&problem.subject, &problem.value) {
        (Subject::Setting(name), Some(value)) => format!("{name} = {value}"),
        (Subject::Setting(name) | Subject::Flag(name), _) => name.clone(),
        // The profile was named by the key `extends` or by a variable. The column `SOURCE` shows that place, so the
        // profile's name goes into this column.
        (Subject::Profile(name), _) if problem.source.is_some() => name.clone(),
        (Subject::File(name), _) if matches!(problem.source, Some(Source::Variable(_))) => {
            name.clone()
        }
        (Subject::File(_) | Subject::Profile(_), _) => EMPTY_CELL.to_owned(),
    }
}

/// The placeholder for an empty table cell.
const EMPTY_CELL: &str = "-";

/// Returns the column `PROBLEM`: the problem's title, reason and remedy on one line.
fn problem_cell(problem: &Problem) -> String {
    let mut sentence = problem.code.title().to_owned();
    if let Some(reason) = &problem.reason {
        sentence += &format!(": {}", reason.replace('\n', " "));
    }
    if let Some(advice) = problem.advice() {
        sentence += &format!("; {advice}");
    }
    sentence
}
