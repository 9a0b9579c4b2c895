//! The command line of the simulator. For example, `margay-simulation --seeds 1..1000` simulates one cluster for each
//! of these seeds.
//!
//! For each run that fails, the program prints the end of its trace, and a command line with its seed that repeats it.
//! The program then continues with the next seed, and exits with a failure at the end.
//!
//! With the feature `mutants`, a run can enable a *mutant*: a deliberate bug in Margay that the simulator should
//! detect. The printed command line does not name the mutant.

use clap::Parser;
use margay_simulation::faults::trials::{Trial, Trials};
#[cfg(feature = "mutants")]
use margay_simulation::finder;
use margay_simulation::run::{RunOptions, cores, run_caught, scale};
use margay_simulation::trace::{Trace, Verbosity};
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
#[cfg(feature = "mutants")]
use std::io::Write;
use std::process::ExitCode;

/// mimalloc is faster than the system's allocator for the many short-lived allocations of a simulated cluster.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Whole clusters in virtual time, from a seed each.
#[derive(Debug, Parser)]
struct Arguments {
    /// One seed, or a range `A..B` without its end.
    #[arg(long, default_value = "1..201")]
    seeds: String,
    /// Nodes of each cluster; drawn from the seed when not given.
    #[arg(long)]
    nodes: Option<usize>,
    /// Grows one cluster of `--nodes` with so many groups, without faults, and counts what that takes.
    #[arg(long, requires = "nodes")]
    groups: Option<u32>,
    /// Counts the work of a command on three nodes with 1, 2, 4 .. and so many shards, without faults.
    #[arg(long, conflicts_with = "nodes", value_parser = clap::value_parser!(u16).range(2..=64))]
    shards: Option<u16>,
    /// Virtual milliseconds in which anything may fail.
    #[arg(long, default_value_t = 20_000)]
    faulty_ms: u64,
    /// No random crashes, partitions and the like. The network and the trials still bring their own faults.
    #[arg(long)]
    calm: bool,
    /// A fault or a checker instead of those that each seed draws; `all` for each but `recovery`, or `none`. May be
    /// repeated.
    #[arg(long = "try", value_name = "NAME")]
    tried: Vec<String>,
    /// Breaks this rule on purpose.
    #[cfg(feature = "mutants")]
    #[arg(long)]
    mutant: Option<String>,
    /// Tries seeds until one notices, for the mutant or for all; prints the lines of `tests/simulation/noticed.txt`.
    #[cfg(feature = "mutants")]
    #[arg(long)]
    find: bool,
    /// Shows what changes as it goes.
    #[arg(long)]
    trace: bool,
    /// Lines of the story that are shown after a failure.
    #[arg(long, default_value_t = 60)]
    lines: usize,
}

/// Parses the value of `--seeds`, which is one number or a range `A..B`.
fn parse_seeds(text: &str) -> Option<std::ops::Range<u64>> {
    match text.split_once("..") {
        Some((from, to)) => Some(from.parse().ok()?..to.parse().ok()?),
        None => {
            let seed: u64 = text.parse().ok()?;
            Some(seed..seed + 1)
        }
    }
}

/// Returns the trials (optional faults and checkers) in `names`, together with `Trials::ALWAYS_ON`. Returns `None` if a
/// name is unknown.
fn parse_trials(names: &[String]) -> Option<Trials> {
    let mut trials = Trials::always_on();
    for name in names {
        trials = match name.as_str() {
            "none" => trials,
            "all" => Trial::ALL
                .into_iter()
                .filter(|it| *it != Trial::Recovery)
                .fold(trials, Trials::with),
            name => trials.with(Trial::named(name)?),
        };
    }
    Some(trials)
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let Some(seeds) = parse_seeds(&arguments.seeds) else {
        eprintln!("seeds are one number, or A..B");
        return ExitCode::from(2);
    };
    let Some(trials) = parse_trials(&arguments.tried) else {
        eprintln!("trials are {:?}", Trial::ALL.map(Trial::name));
        return ExitCode::from(2);
    };
    #[cfg(feature = "mutants")]
    if let Some(name) = &arguments.mutant {
        let Some(mutant) = Mutant::named(name) else {
            eprintln!("mutants are {:?}", Mutant::ALL.map(Mutant::name));
            return ExitCode::from(2);
        };
        mutant::choose(Some(mutant));
    }
    #[cfg(feature = "mutants")]
    if arguments.find {
        return find(&arguments, &seeds);
    }
    let echo = match arguments.trace {
        true => Verbosity::Verbose,
        false => Verbosity::Quiet,
    };
    if let Some(measurement) = run_measurement(&arguments, seeds.start, &Trace::new(echo)) {
        let (Ok(text) | Err(text)) = &measurement;
        eprintln!("{text}");
        return ExitCode::from(u8::from(measurement.is_err()));
    }
    let mut failed = Vec::new();
    for seed in seeds {
        let options = RunOptions {
            seed,
            node_count: arguments.nodes,
            shard_count: None,
            faulty_ns: arguments.faulty_ms * 1_000_000,
            has_faults: !arguments.calm,
            trials: match arguments.tried.is_empty() {
                true => Trials::drawn(seed),
                false => trials,
            },
            echo,
        };
        let trace = Trace::new(options.echo);
        match run_caught(&options, &trace) {
            Ok(report) => eprintln!("seed {seed}: {report:?}"),
            Err(failure) => {
                failed.push(seed);
                print_failure(seed, &arguments, &trace, &failure);
            }
        }
    }
    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }
    eprintln!("failed: {failed:?}");
    ExitCode::FAILURE
}

/// Runs the measurement that `--shards` or `--groups` asks for, and returns its report. Returns `None` if neither
/// option is given.
fn run_measurement(
    arguments: &Arguments,
    seed: u64,
    trace: &Trace,
) -> Option<Result<String, String>> {
    Some(match arguments.shards {
        Some(shards_max) => cores::table(seed, shards_max, trace),
        None => scale::measure(seed, arguments.nodes.zip(arguments.groups)?, trace),
    })
}

/// For each selected mutant, searches the seeds for a run that detects it, and prints one line with the result.
///
/// Short runs are tried first, because a short run makes a faster test. Long runs are then tried with only a part of
/// the seeds.
#[cfg(feature = "mutants")]
fn find(arguments: &Arguments, seeds: &std::ops::Range<u64>) -> ExitCode {
    /// How long faults occur in a short run, in virtual milliseconds.
    const SHORT_MS: u64 = 2_000;
    /// Short runs are tried with about this many times as many seeds as long runs.
    const SHORT_PER_LONG: u64 = 5;
    std::panic::set_hook(Box::new(|_| {}));
    let is_wanted = |mutant: &Mutant| {
        let name = arguments.mutant.as_deref();
        name.is_none_or(|name| name == mutant.name())
    };
    let count = seeds.end.saturating_sub(seeds.start);
    let long = seeds.start..=seeds.start + count / SHORT_PER_LONG;
    let short = seeds.start..=seeds.end.saturating_sub(1);
    let lengths = [(SHORT_MS, short), (arguments.faulty_ms, long)];
    for mutant in Mutant::ALL.into_iter().filter(is_wanted) {
        let line = match finder::find(mutant, &lengths) {
            Some(detection) => detection.to_string(),
            None => format!("# {}: none of these seeds", mutant.name()),
        };
        if writeln!(std::io::stdout(), "{line}").is_err() {
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

fn print_failure(seed: u64, arguments: &Arguments, trace: &Trace, failure: &str) {
    for line in trace.last_lines(arguments.lines) {
        eprintln!("  {line}");
    }
    let nodes = arguments
        .nodes
        .map_or_else(String::new, |count| format!(" --nodes {count}"));
    let calm = if arguments.calm { " --calm" } else { "" };
    let tried: String = arguments
        .tried
        .iter()
        .map(|it| format!(" --try {it}"))
        .collect();
    eprintln!(
        "seed {seed} FAILED: {failure}\nrepeat: cargo run --release -p margay-simulation -- \
         --seeds {seed}{nodes}{calm}{tried} --faulty-ms {} --trace",
        arguments.faulty_ms
    );
}
