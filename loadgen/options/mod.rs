//! Defines the subcommands (`LoadgenCommand`) and their options, and rejects options that contradict each other.
//!
//! * A *pair* is an A/B comparison of two server programs or of two sets of settings. Its two *sides* are measured in
//!   alternating runs.
//! * The *check* verifies that each command was applied exactly once, and that the replicas agree.
//! * The *keyspace* is the set of Raft groups that the load runs on.
//! * A *shard* is one of a node's threads. Clients connect to each shard separately.
//! * A *door* is Margay's proxy for etcd's API (`margay etcd`).
//! * A *verb* is a subcommand.

mod output;
mod run;

pub(crate) use output::Output;
pub(crate) use run::Run;

use crate::plan::condition::{Condition, Figure};
use crate::plan::etcd::{self, Etcd};
use crate::plan::steps::Steps;
use crate::plan::tune::Tuning;
use clap::{Arg, Args, Parser, Subcommand, value_parser};
use output::EXIT_CODES;
use run::RUN_ONLY_OPTIONS;
use std::path::PathBuf;

/// Puts a Margay cluster under load, checks every answer and measures latencies.
#[derive(Debug, Parser)]
#[command(name = "loadgen", version, disable_help_subcommand = true, after_help = EXIT_CODES)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) verb: LoadgenCommand,
}

/// The verb.
#[derive(Debug, Subcommand)]
pub(crate) enum LoadgenCommand {
    Run(Run),
    Sweep(Sweep),
    Scale(Scale),
    Tune(Tune),
    Merge(Merge),
    Compare(Compare),
    Report(Page),
    Floor(Floor),
    Etcd(EtcdRun),
}

/// Measure at rising rates, until the cluster falls behind or misses --slo
#[derive(Args, Clone, Debug, PartialEq)]
#[command(mut_arg("rate", |it| it.default_value("1k").help("First rate; each step doubles it")))]
#[command(mut_arg("patience", |it| it.help("Longest wait for a free client [default: 1s more than --slo]")))]
#[command(mut_args(|it| hide_if_listed(it, &RUN_ONLY_OPTIONS)))]
pub(crate) struct Sweep {
    #[command(flatten)]
    pub(crate) steps: Steps,

    #[command(flatten)]
    pub(crate) run: Run,
}

/// Measure one node with 1, 2, 4 and more pinned shards, and name what ends the scaling
#[derive(Args, Clone, Debug, PartialEq)]
#[command(mut_args(|it| hide_if_listed(it, &RUN_ONLY_OPTIONS)))]
#[command(mut_args(|it| hide_if_listed(it, &["endpoints", "cluster", "check", "rate", "arrival", "patience"])))]
#[command(mut_args(|it| hide_if_listed(it, &["tls_ca", "tls_cert", "tls_key"])))]
#[command(mut_arg("spawn", |it| it.help("Nodes to start, each on its own cores [default: 1]")))]
#[command(mut_arg("groups", |it| it.default_value("auto").help("Groups of the keyspace, or auto")))]
#[command(mut_arg("clients", |it| it.default_value("auto")))]
#[command(mut_arg("threads", |it| it.default_value("auto")))]
pub(crate) struct Scale {
    /// Directory on the disk to measure; only a temporary folder in it is written [default: the directory for
    /// temporary files]
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,

    /// Numbers of shards to measure [default: 1, 2, 4 and so on, as far as the generator keeps enough cores]
    #[arg(long, value_name = "COUNT,..", value_delimiter = ',')]
    #[arg(value_parser = value_parser!(u16).range(1..=1_024))]
    pub(crate) shards: Vec<u16>,

    #[command(flatten)]
    pub(crate) run: Run,
}

/// Merge the parts of a load from several hosts into one result, and finish their check
#[derive(Args, Clone, Debug, PartialEq)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Merge {
    /// Directories that `run --part` has written, or one directory that contains them
    #[arg(value_name = "DIR", required = true)]
    pub(crate) directories: Vec<PathBuf>,

    /// End with 10 if this is true of the whole load, such as 'p99>5ms'. May be repeated
    #[arg(long, value_name = "CONDITION")]
    pub(crate) fail_if: Vec<Condition>,

    /// Directory to write the merged report to
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,

    /// Format of the result
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Try settings on your disk and load, and write a profile of those that help
#[derive(Args, Clone, Debug, PartialEq)]
#[command(mut_args(|it| hide_if_listed(it, &RUN_ONLY_OPTIONS)))]
#[command(mut_args(|it| hide_if_listed(it, &["endpoints", "cluster", "spawn", "check"])))]
#[command(mut_args(|it| hide_if_listed(it, &["tls_ca", "tls_cert", "tls_key"])))]
#[command(mut_arg("profile", |it| it.help("Profile to start from")))]
#[command(mut_arg("warmup", |it| it.help("Longest warm-up of a run")))]
#[command(mut_arg("duration", |it| it.default_value("1m").help("Longest measurement of a run")))]
pub(crate) struct Tune {
    #[command(flatten)]
    pub(crate) tuning: Tuning,

    #[command(flatten)]
    pub(crate) run: Run,
}

/// Put load on etcd's API: on a door of Margay, on etcd, or on both in turns
#[derive(Args, Clone, Debug, PartialEq)]
#[command(after_help = etcd::HELP)]
#[command(mut_group("Steps", |it| it.requires("sweep")))]
pub(crate) struct EtcdRun {
    #[command(flatten)]
    pub(crate) load: Etcd,

    /// Begin at --rate and double it, as `loadgen sweep` does
    #[arg(long, requires = "rate", conflicts_with_all = ["against", "rounds"])]
    pub(crate) sweep: bool,

    #[command(flatten)]
    pub(crate) steps: Steps,

    /// Directory to write the reports to
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,

    /// Format of the result
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Compare two sets of runs, with 95 % intervals
#[derive(Args, Clone, Debug, PartialEq)]
#[command(after_help = EXIT_CODES)]
pub(crate) struct Compare {
    /// Directory with the runs to compare against, such as DIR/a of `run --pair`
    pub(crate) base: PathBuf,

    /// Directory with the runs to judge
    pub(crate) new: PathBuf,

    /// Lowest ratio allowed for done/s; its inverse is the highest for latencies. Exit with 10 if a whole interval
    /// misses the limit, and with 11 if a ratio misses it but part of its interval does not
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    pub(crate) fail_below: Option<f64>,

    /// What to compare and judge; cpu/op and bytes/op are the servers' processor time and written bytes
    /// [default: done/s,p50,p99,p99.9]
    #[arg(long, value_name = "METRIC,..", value_delimiter = ',')]
    pub(crate) metrics: Vec<Figure>,

    /// Parts of the load that may differ between the two sets, such as groups or rate
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    pub(crate) vary: Vec<String>,

    /// Format of the result
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Write a Markdown page with tables and SVG pictures of earlier runs
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    /// Directories of runs, sweeps, pairs or `scale`
    #[arg(value_name = "DIR", required = true)]
    pub(crate) directories: Vec<PathBuf>,

    /// The page; its pictures are written beside it [default: report.md in the first directory]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// Measure the latency of the disk and the network without Margay
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Floor {
    /// Directory on the disk to measure [default: the directory for temporary files]
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,

    /// Format of the result
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

impl Scale {
    /// Fails if an option of `run` does not apply to a measurement of scaling.
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        if !self.run.endpoints.is_empty() {
            return Err(
                "`scale` starts its own nodes, because a node's number of shards is fixed: leave -e out",
            );
        }
        if self.run.rate.is_some() {
            return Err(
                "`scale` measures the highest throughput: leave --rate out, or use `sweep`",
            );
        }
        if self.run.target.is_kv() {
            return Err("--machine kv has one group, and so uses one shard: take --machine map");
        }
        self.run
            .require_no_run_only_options()
            .and(self.run.validate())
    }
}

impl Compare {
    /// Creates the options for a comparison of the default metrics, without `--fail-below`.
    pub(crate) fn of([base, new]: [PathBuf; 2], output: Output) -> Self {
        Self {
            base,
            new,
            fail_below: None,
            metrics: Vec::new(),
            vary: Vec::new(),
            output,
        }
    }
}

fn hide_if_listed(option: Arg, names: &[&str]) -> Arg {
    let is_hidden = option.is_hide_set() || names.contains(&option.get_id().as_str());
    option.hide(is_hidden)
}

/// Parses the value of `--fail-below`.
fn ratio(text: &str) -> Result<f64, &'static str> {
    let ratio = text.parse().ok().filter(|it| *it > 0.0 && *it <= 1.0);
    ratio.ok_or("a ratio is above 0 and at most 1: 0.97 allows a loss of 3 %")
}

#[cfg(test)]
mod tests;
