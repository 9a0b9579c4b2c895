//! Parses the load generator's command line. `--workload` may name a TOML file, which supplies the options that the
//! user did not type.
//!
//! Each key of the file is converted to the command-line option of the same name, and parsed by clap. A key therefore
//! accepts the same values as its option, and causes the same error messages. The key of a flag takes `true` or
//! `false`.

use crate::failure::{Exit, Failure};
use crate::options::{Arguments, LoadgenCommand, Scale, Sweep, Tune};
use clap::parser::ValueSource;
use clap::{CommandFactory, Parser};
use margay_client::input::{TEXT_BYTES_MAX, read_file};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// The options that a workload file may set. They describe the load, the faults to inject, and the limits that the
/// results must meet. Other options are left out, for example those that choose the cluster or the server program.
const WORKLOAD_KEYS: [&str; 23] = [
    "machine",
    "batch",
    "outstanding",
    "keys",
    "key-size",
    "skew",
    "groups",
    "size",
    "incompressible",
    "clients",
    "in-flight",
    "connections",
    "threads",
    "rate",
    "arrival",
    "patience",
    "reads",
    "level",
    "read-from",
    "warmup",
    "duration",
    "fault",
    "fail-if",
];

/// The built-in workloads, as pairs of a name and a TOML text. `--workload` accepts such a name in place of a path.
const BUILT_IN: [(&str, &str); 7] = [
    ("one-client", include_str!("workloads/one-client.toml")),
    ("read-mostly", include_str!("workloads/read-mostly.toml")),
    ("queue", include_str!("workloads/queue.toml")),
    ("ycsb-a", include_str!("workloads/ycsb-a.toml")),
    ("ycsb-b", include_str!("workloads/ycsb-b.toml")),
    ("ycsb-c", include_str!("workloads/ycsb-c.toml")),
    ("failover", include_str!("workloads/failover.toml")),
];

/// The greatest width of the help.
const HELP_COLUMNS: usize = 100;

/// Returns the subcommand with its validated options. Exits the process if the user asks for help, or if clap cannot
/// parse the arguments.
pub(crate) fn parse(mut arguments: Vec<OsString>) -> Result<LoadgenCommand, Failure> {
    let command = Arguments::command().max_term_width(HELP_COLUMNS);
    let matches = command.get_matches_from(&arguments);
    let mut workload = None;
    // `typed` holds the options of the subcommand as the user typed them, without those of the workload.
    if let Some(("run" | "sweep" | "scale" | "tune", typed)) = matches.subcommand()
        && let Some(path) = typed.get_one::<PathBuf>("workload")
    {
        let options = read_workload(path)
            .and_then(|text| parse_workload(&text))
            .map_err(|reason| {
                Failure::new(Exit::Usage, "cannot use the workload")
                    .with("workload", path.display())
                    .with("reason", reason)
            })?;
        for (key, argument) in options {
            if typed.value_source(&key.replace('-', "_")) != Some(ValueSource::CommandLine) {
                arguments.push(argument.into());
            }
        }
        workload = Some(path);
    }
    let mut subcommand = Arguments::parse_from(arguments).verb;
    if let LoadgenCommand::Run(run)
    | LoadgenCommand::Sweep(Sweep { run, .. })
    | LoadgenCommand::Scale(Scale { run, .. })
    | LoadgenCommand::Tune(Tune { run, .. }) = &mut subcommand
        && run.endpoints.is_empty()
    {
        run.nodes.adopt_profile_variable();
    }
    let validity = match &subcommand {
        LoadgenCommand::Run(run) => run.validate(),
        LoadgenCommand::Sweep(Sweep { steps, run }) => run
            .require_no_run_only_options()
            .and(steps.check_first_rate(run.rate))
            .and(run.validate()),
        LoadgenCommand::Scale(scale) => scale.validate(),
        LoadgenCommand::Tune(tune) => tune
            .run
            .require_no_run_only_options()
            .and(tune.run.validate()),
        LoadgenCommand::Etcd(etcd) => etcd
            .load
            .validate()
            .and(etcd.steps.check_first_rate(etcd.load.rate)),
        LoadgenCommand::Merge(_)
        | LoadgenCommand::Compare(_)
        | LoadgenCommand::Report(_)
        | LoadgenCommand::Floor(_) => Ok(()),
    };
    match (
        validity.map_err(|text| Failure::new(Exit::Usage, text)),
        workload,
    ) {
        (Ok(()), _) => Ok(subcommand),
        (Err(failure), Some(path)) => Err(failure.with("with options from", path.display())),
        (Err(failure), None) => Err(failure),
    }
}

/// Returns the text of the built-in workload named `path`, or else the text of the file at `path`.
fn read_workload(path: &Path) -> Result<String, String> {
    if let Some((_, text)) = BUILT_IN.iter().find(|(name, _)| path == Path::new(name)) {
        return Ok((*text).to_owned());
    }
    let names = BUILT_IN.map(|(name, _)| name).join(", ");
    let bytes = read_file(path, TEXT_BYTES_MAX)
        .map_err(|error| format!("{error}\nbuilt in are {names}"))?;
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err("it is not UTF-8 text: save it as UTF-8".to_owned()),
    }
}

/// Parses a workload file, and returns pairs of a key and the equivalent command-line argument. `fault` and `fail-if`
/// may hold a list, which yields one pair for each value. The flag `incompressible` yields a pair only if it is true.
fn parse_workload(text: &str) -> Result<Vec<(String, String)>, String> {
    let table = text.parse::<Table>().map_err(|error| error.to_string())?;
    let mut options = Vec::new();
    for (key, value) in &table {
        if !WORKLOAD_KEYS.contains(&key.as_str()) {
            return Err(format!(
                "unknown key `{key}`\nthe keys are {}",
                WORKLOAD_KEYS.join(", ")
            ));
        }
        if key == "incompressible" {
            let Some(is_set) = value.as_bool() else {
                return Err(format!("`{key}` takes true or false, not {value}"));
            };
            if is_set {
                options.push((key.clone(), format!("--{key}")));
            }
            continue;
        }
        let list = value
            .as_array()
            .filter(|_| key == "fault" || key == "fail-if");
        for value in list.map_or(std::slice::from_ref(value), Vec::as_slice) {
            options.push((key.clone(), argument(key, value)?));
        }
    }
    Ok(options)
}

/// Converts a key and its value to the argument `--key=value`, and checks that clap accepts it.
fn argument(key: &str, value: &Value) -> Result<String, String> {
    let argument = match value {
        Value::String(text) => format!("--{key}={text}"),
        Value::Integer(_) | Value::Float(_) => format!("--{key}={value}"),
        Value::Boolean(_) | Value::Datetime(_) | Value::Array(_) | Value::Table(_) => {
            return Err(format!("`{key}` takes a string or a number, not {value}"));
        }
    };
    // Parse the argument on its own first, so that an error is blamed on the file. Otherwise clap would complain about
    // a command line that the user never typed.
    if let Err(error) = Arguments::try_parse_from(["loadgen", "run", &argument]) {
        let text = error.to_string();
        let cause = text.split("\n\n").next().unwrap_or_default();
        return Err(cause.trim_start_matches("error: ").to_owned());
    }
    Ok(argument)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn typed(line: &str) -> Result<LoadgenCommand, Failure> {
        parse(line.split(' ').map(OsString::from).collect())
    }

    #[test]
    fn the_command_line_wins_over_the_file_and_the_file_over_defaults() {
        let line = "loadgen run --rate 7 --level causal --workload read-mostly";
        let Ok(LoadgenCommand::Run(run)) = typed(line) else {
            panic!("it makes sense")
        };
        assert_eq!(
            (run.rate.unwrap().per_s(), run.reads, run.clients()),
            (7, 0.9, 64)
        );
        for (name, _) in BUILT_IN {
            typed(&format!("loadgen run --workload {name}")).expect("it makes sense");
        }
    }

    #[test]
    fn a_file_sets_a_flag_with_true_but_not_with_false() {
        let flag = ("incompressible".to_owned(), "--incompressible".to_owned());
        assert_eq!(parse_workload("incompressible = true"), Ok(vec![flag]));
        assert_eq!(parse_workload("incompressible = false"), Ok(Vec::new()));
    }

    #[test]
    fn a_bad_file_is_refused_with_the_cause() {
        for (text, cause) in [
            ("client = 3", "unknown key `client`"),
            ("server = 'other'", "unknown key `server`"),
            ("clients = 0", "--clients"),
            ("clients = [1, 2]", "a string or a number"),
            ("clients = true", "a string or a number"),
            ("incompressible = 'yes'", "true or false"),
            ("fault = ['kill-leader']", "at="),
            ("\nrate = 5k", "line 2"),
        ] {
            let error = parse_workload(text).expect_err(text);
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn options_of_a_file_may_contradict_those_that_were_typed() {
        for (line, cause) in [
            ("run --workload failover --duration 3s", "never happen"),
            ("run --workload failover -e n1", "leave --endpoints out"),
            ("sweep --workload failover", "belong to `run`"),
            ("sweep --workload read-mostly --to 5k", "--to must not"),
        ] {
            let error = typed(&format!("loadgen {line}")).expect_err(line);
            assert!(error.title().contains(cause), "{error}");
        }
    }

    #[test]
    fn the_help_lists_every_exit_code() {
        let help = Arguments::command().render_help().to_string();
        let all = [
            Exit::Configuration,
            Exit::NotReached,
            Exit::Refused,
            Exit::OutcomeUnknown,
            Exit::ConditionFalse,
            Exit::Invalid,
        ];
        for exit in all {
            let line = format!("\n  {:>2}  ", exit.number());
            assert!(help.contains(&line), "{exit:?} in {help}");
        }
    }
}
