//! Defines the subcommands (`LoadgenCommand`) and their options, and rejects options that contradict each other.
//!
//! * A *pair* is an A/B comparison of two server programs or of two sets of settings. Its two *sides* are measured in
//!   alternating runs.
//! * The *check* verifies that each command was applied exactly once, and that the replicas agree.
//! * The *keyspace* is the set of Raft groups that the load runs on.
//! * A *shard* is one of a node's threads. Clients connect to each shard separately.
//! * A *door* is Margay's proxy for etcd's API (`margay etcd`).
//! * A *verb* is a subcommand.

use crate::plan::condition::{Condition, Figure};
use crate::plan::etcd::{self, Etcd};
use crate::plan::fault::Fault;
use crate::plan::nodes::{Nodes, Setting, setting};
use crate::plan::rate::{Arrival, Rate};
use crate::plan::reads::{Level, ReadTarget};
use crate::plan::steps::Steps;
use crate::plan::target::Target;
use crate::plan::tls::TlsOptions;
use crate::plan::tune::Tuning;
use crate::plan::workload::{command_size, share};
use clap::{Arg, ArgGroup, Args, Parser, Subcommand, ValueEnum, value_parser};

use margay_client::input::{Endpoint, time};

use std::path::PathBuf;
use std::time::Duration;

/// The default number of nodes to start if no endpoint is given.
const SPAWN_DEFAULT: u16 = 3;

/// The limit for the default of `--connections`, which is one connection per client. If `--threads` is higher, it
/// replaces this limit.
const CONNECTIONS_DEFAULT_MAX: u16 = 8;

/// The options of `run` that do not apply to `sweep` and `tune`. These embed the options of `run`, so they must reject
/// the listed ones and hide them from their help.
const RUN_ONLY_OPTIONS: [&str; 6] = ["pair", "b_profile", "b_set", "rounds", "fault", "fail_if"];

/// The help text that lists the exit codes of `failure::Exit`.
const EXIT_CODES: &str = "\
Exit codes:
   0  done, and the run is valid
   2  the command line, or a file that it names, is not valid
   3  this host or installation lacks something that the run needs
   4  the cluster was not reached or did not answer in time, or the run was stopped
   5  the cluster refused a request
   6  a request may have been carried out or not
  10  the check failed: a command was lost or applied twice, or replicas differ;
      or a limit was missed: --fail-if, --fail-below, or --slo at every rate or setting
  11  a run is invalid: the generator was too slow or suspended, over 1 % was never sent,
      or all reads or all writes failed; or --fail-below needs more rounds to decide";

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
    Tune(Tune),
    Compare(Compare),
    Report(Page),
    Floor(Floor),
    Etcd(EtcdRun),
}

/// The format of the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// A table, for people.
    Table,
    /// One JSON object, for programs.
    Json,
}

/// Put a cluster under load; without --endpoints, start one for the run
#[derive(Args, Clone, Debug, PartialEq)]
#[command(after_help = EXIT_CODES)]
#[command(group(ArgGroup::new("sides").args(["pair", "b_profile", "b_set"]).multiple(true)))]
pub(crate) struct Run {
    /// Nodes of the cluster to test; one is enough
    #[arg(short, long, value_name = "HOST:PORT,..", value_delimiter = ',', value_parser = endpoint)]
    pub(crate) endpoints: Vec<String>,

    /// Use only endpoints of the cluster with this name [env: MARGAY_CLUSTER]
    #[arg(long, value_name = "NAME", requires = "endpoints")]
    cluster: Option<String>,

    #[command(flatten)]
    pub(crate) tls: TlsOptions,

    /// Nodes of the cluster to start for this run [default: 3]
    #[arg(long, value_name = "NODES", conflicts_with = "endpoints")]
    #[arg(value_parser = value_parser!(u16).range(1..=7))]
    pub(crate) spawn: Option<u16>,

    /// Program that the started nodes run [default: `margay` beside loadgen, or in PATH]
    #[arg(long, value_name = "BINARY", conflicts_with = "endpoints")]
    pub(crate) server: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) nodes: Nodes,

    /// Measure two server programs in interleaved rounds, and compare them
    #[arg(long, value_name = "BINARY_A,BINARY_B", value_parser = pair)]
    #[arg(conflicts_with_all = ["endpoints", "server"])]
    pair: Option<[PathBuf; 2]>,

    /// Measure a pair whose side b has this profile in place of --profile
    #[arg(long, value_name = "NAME|FILE", conflicts_with = "endpoints")]
    b_profile: Option<String>,

    /// Measure a pair whose side b has this setting on top of --set. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, conflicts_with = "endpoints")]
    b_set: Vec<Setting>,

    /// Runs of each side of a pair
    #[arg(
        long,
        default_value_t = 6,
        requires = "sides",
        conflicts_with = "endpoints"
    )]
    #[arg(value_parser = value_parser!(u16).range(2..=999))]
    pub(crate) rounds: u16,

    /// TOML file with options of the load, or one of one-client, read-mostly, queue, ycsb-a, ycsb-b, ycsb-c,
    /// failover (not for sweeps). Options on the command line win
    #[arg(long, value_name = "NAME|FILE")]
    workload: Option<PathBuf>,

    /// Threads of the generator; they divide clients, connections and rate between them
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..=256))]
    pub(crate) threads: u16,

    #[command(flatten)]
    pub(crate) target: Target,

    /// Groups of the keyspace, if it is created [default: 4; a kv has 1]
    #[arg(long, value_parser = value_parser!(u32).range(1..=2_048))]
    groups: Option<u32>,

    /// Size of each command, such as 256 or 4KiB
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = command_size)]
    pub(crate) size: u32,

    /// Give each command, value or item its own random bytes. By default they are slices of one small pool, so
    /// a backup of them compresses unusually well
    #[arg(long)]
    pub(crate) incompressible: bool,

    /// Number of clients; each has a session in one group
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u32).range(1..=65_536))]
    pub(crate) clients: u32,

    /// Operations that each client has under way at once. With --rate this is the maximum: further operations
    /// wait in the generator, and that wait counts as latency
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u16).range(1..=1_024))]
    pub(crate) in_flight: u16,

    /// Connections to each shard, shared by the clients [default: one per client, at most 8 or one per thread]
    #[arg(long, value_parser = value_parser!(u16).range(1..=4_096))]
    connections: Option<u16>,

    /// Operations per second, such as 5000, 200k or 1.5M, sent on schedule however fast the cluster answers
    /// (open loop). Latency counts from the scheduled time. Without --rate, each client sends the next operation
    /// when one is answered (closed loop)
    #[arg(long, value_name = "PER_SECOND")]
    pub(crate) rate: Option<Rate>,

    /// Distribution of the operations of --rate over time [default: constant]
    #[arg(long, value_enum)]
    arrival: Option<Arrival>,

    /// With --rate: how long an operation may wait for a free client. After that it is counted but not sent
    /// [default: until 5s after the measurement]
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub(crate) patience: Option<Duration>,

    /// Share of reads among the operations, 0 to 1
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = share)]
    pub(crate) reads: f64,

    /// Consistency of reads [default: linearizable]
    #[arg(long, value_enum)]
    level: Option<Level>,

    /// Members that reads are sent to [default: leader]
    #[arg(long, value_enum)]
    read_from: Option<ReadTarget>,

    /// Time before the measurement starts
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = time)]
    pub(crate) warmup: Duration,

    /// Time of the measurement
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    pub(crate) duration: Duration,

    /// Fail unless every command was applied exactly once and all replicas agree. Always on for a cluster
    /// that is started for the run
    #[arg(long)]
    check: bool,

    /// Harm a started node in the measured time, such as 'at=5s kill-leader' or 'at=2s pause-follower for=1s'.
    /// May be repeated
    #[arg(long)]
    pub(crate) fault: Vec<Fault>,

    /// End with 10 if this is true, such as 'p99>5ms', 'done/s<100k' or 'errors>0'. May be repeated
    #[arg(long, value_name = "CONDITION")]
    pub(crate) fail_if: Vec<Condition>,

    /// Directory to write the report to
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,

    /// Format of the result
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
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
    /// Directories of runs, sweeps or pairs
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

impl Run {
    /// Returns the name that the cluster at `--endpoints` must have, from `--cluster` or else `MARGAY_CLUSTER`. Returns
    /// `None` if the name is missing or empty, or if there are no endpoints.
    pub(crate) fn cluster_name(&self) -> Option<String> {
        let from_env = || std::env::var("MARGAY_CLUSTER").ok();
        let name = self.cluster.clone().or_else(from_env)?.trim().to_owned();
        (!name.is_empty() && !self.endpoints.is_empty()).then_some(name)
    }

    /// Returns the options for sides A and B, or `None` if these options do not describe a pair.
    pub(crate) fn sides(&self) -> Option<[Self; 2]> {
        let (mut a, mut b) = (self.clone(), self.clone());
        if let Some(servers) = self.pair.clone() {
            [a.server, b.server] = servers.map(Some);
        }
        b.nodes = self.nodes.with_settings(&self.b_set);
        b.nodes.profile = self.b_profile.clone().or(b.nodes.profile);
        (self.pair.is_some() || self.b_profile.is_some() || !self.b_set.is_empty())
            .then_some([a, b])
    }

    /// Returns the number of nodes to start, or `None` if endpoints are given.
    pub(crate) fn nodes_to_spawn(&self) -> Option<u16> {
        self.endpoints
            .is_empty()
            .then(|| self.spawn.unwrap_or(SPAWN_DEFAULT))
    }

    /// Returns the number of groups with which the keyspace is created if it does not exist.
    pub(crate) fn groups(&self) -> u32 {
        self.groups.unwrap_or(self.target.default_group_count())
    }

    /// Returns whether `--groups` was given with a value other than `count`.
    pub(crate) fn contradicts_group_count(&self, count: usize) -> bool {
        let wanted = self.groups.map(usize::try_from);
        wanted.is_some_and(|wanted| wanted != Ok(count))
    }

    /// Returns whether the check is on. That is the case with `--check`, and for a cluster that is started for the run.
    pub(crate) fn is_checked(&self) -> bool {
        self.check || self.endpoints.is_empty()
    }

    /// Returns the number of connections to each shard.
    pub(crate) fn connections(&self) -> u16 {
        let clients = u16::try_from(self.clients).unwrap_or(u16::MAX);
        self.connections
            .unwrap_or(clients.min(CONNECTIONS_DEFAULT_MAX.max(self.threads)))
    }

    /// Returns the consistency level of reads.
    pub(crate) fn level(&self) -> Level {
        self.level.unwrap_or(Level::Linearizable)
    }

    /// Returns which members of a group receive the reads.
    pub(crate) fn read_target(&self) -> ReadTarget {
        self.read_from.unwrap_or(ReadTarget::Leader)
    }

    /// Returns how the operations of `--rate` are distributed over time.
    pub(crate) fn arrival(&self) -> Arrival {
        self.arrival.unwrap_or(Arrival::Constant)
    }

    /// Returns the maximum number of operations in flight, summed over all clients.
    pub(crate) fn total_in_flight(&self) -> usize {
        usize::from(self.in_flight) * usize::try_from(self.clients).unwrap_or(usize::MAX >> 16)
    }

    /// Returns the options for one generator thread, with its share of the clients, the connections and the rate. The
    /// shares of all threads add up to the totals.
    pub(crate) fn thread_share(&self, thread: u16) -> Self {
        let (thread, threads) = (u64::from(thread), u64::from(self.threads));
        let part = |total: u64| total / threads + u64::from(thread < total % threads);
        let why_it_fits = "a part is no greater than the whole";
        Self {
            clients: part(self.clients.into()).try_into().expect(why_it_fits),
            connections: Some(
                part(self.connections().into())
                    .try_into()
                    .expect(why_it_fits),
            ),
            rate: self.rate.map(|rate| Rate::new(part(rate.per_s()))),
            ..self.clone()
        }
    }

    /// Fails if one of [`RUN_ONLY_OPTIONS`] is set.
    pub(crate) fn require_no_run_only_options(&self) -> Result<(), &'static str> {
        let are_unset = self.sides().is_none() && self.fault.is_empty() && self.fail_if.is_empty();
        let text = "pairs, --fault and --fail-if belong to `run`; this verb is judged by --slo";
        are_unset.then_some(()).ok_or(text)
    }

    /// Fails if options contradict each other, or if a value is unusable, such as a `--duration` of 0.
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        if self.duration.is_zero() {
            return Err("--duration must be longer than 0");
        }
        if self.level.is_some() && self.reads == 0.0 {
            return Err("--level applies to reads: it needs --reads above 0");
        }
        if self.read_from.is_some() && self.reads == 0.0 {
            return Err("--read-from applies to reads: it needs --reads above 0");
        }
        if self.read_target() != ReadTarget::Leader && self.level() == Level::Sequential {
            return Err(
                "--level sequential needs --read-from leader: only the leader knows all commands of a session",
            );
        }
        if u32::from(self.connections()) > self.clients {
            return Err(
                "--connections must not be greater than --clients: a client has one connection",
            );
        }
        if self.arrival.is_some() && self.rate.is_none() {
            return Err("--arrival needs --rate, such as --rate 5000");
        }
        if self.patience.is_some() && self.rate.is_none() {
            return Err("--patience needs --rate, such as --rate 5000");
        }
        if self.threads > self.connections() {
            return Err("--threads must not be greater than --clients or --connections");
        }
        if self.rate.is_some_and(|it| it.per_s() < self.threads.into()) {
            return Err("--threads must not be greater than --rate");
        }
        if !self.fault.is_empty() && !self.endpoints.is_empty() {
            return Err(
                "--fault harms only nodes that were started for the run: leave --endpoints out",
            );
        }
        if self.fault.iter().any(|fault| fault.at >= self.duration) {
            return Err("--fault would never happen: its at= must be less than --duration");
        }
        self.target.check_divisible(self.groups(), self.clients)?;
        self.target.validate(self.size, self.reads)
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

/// Parses the value of `--pair`: the paths of two server programs.
fn pair(text: &str) -> Result<[PathBuf; 2], &'static str> {
    match text.split(',').collect::<Vec<_>>()[..] {
        [a, b] if !a.is_empty() && !b.is_empty() => Ok([a.into(), b.into()]),
        _ => Err("name two programs, such as old/margay,new/margay"),
    }
}

/// Parses the value of `--fail-below`.
fn ratio(text: &str) -> Result<f64, &'static str> {
    let ratio = text.parse().ok().filter(|it| *it > 0.0 && *it <= 1.0);
    ratio.ok_or("a ratio is above 0 and at most 1: 0.97 allows a loss of 3 %")
}

/// Parses the address of a node.
fn endpoint(text: &str) -> Result<String, String> {
    text.parse().map(|endpoint: Endpoint| endpoint.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Exit;
    use clap::CommandFactory;
    use clap::error::ErrorKind;

    fn parse(text: &str) -> Result<Run, ErrorKind> {
        let words = ["loadgen", "run"]
            .into_iter()
            .chain(text.split_whitespace());
        match Arguments::try_parse_from(words)
            .map_err(|error| error.kind())?
            .verb
        {
            LoadgenCommand::Run(run) => Ok(run),
            LoadgenCommand::Sweep(_)
            | LoadgenCommand::Tune(_)
            | LoadgenCommand::Compare(_)
            | LoadgenCommand::Report(_)
            | LoadgenCommand::Floor(_)
            | LoadgenCommand::Etcd(_) => {
                unreachable!("`run` was typed")
            }
        }
    }

    #[test]
    fn without_an_endpoint_three_nodes_are_started_and_checked() {
        let run = parse("").expect("nothing is needed");
        assert_eq!(run.nodes_to_spawn(), Some(3));
        assert!(run.is_checked());
        assert_eq!((run.connections(), run.level()), (8, Level::Linearizable));
        let run = parse("-e n1:7400,n2:7400 --clients 3").expect("a cluster is given");
        assert_eq!((run.nodes_to_spawn(), run.endpoints.len()), (None, 2));
        assert!(!run.is_checked());
        assert_eq!(run.connections(), 3);
    }

    #[test]
    fn the_benchmark_command_line_parses() {
        let line = "--size 256 --clients 64 --in-flight 16 --groups 1 --warmup 1s --duration 5s \
                    --check --out somewhere -o json";
        let run = parse(line).expect("it is an interface");
        assert_eq!((run.total_in_flight(), run.groups()), (1_024, 1));
        assert_eq!(run.duration, Duration::from_secs(5));
        assert_eq!((run.output, run.validate()), (Output::Json, Ok(())));
    }

    #[test]
    fn addresses_sizes_and_times_use_the_common_syntax() {
        let run = parse("-e n1,[::1] --size 4KiB --duration 1m30s --warmup 0s");
        let run = run.expect("it makes sense");
        assert_eq!(run.endpoints, ["n1:7400", "[::1]:7400"]);
        assert_eq!((run.size, run.duration.as_secs()), (4_096, 90));
        for text in [
            "--size 1k",
            "--size 2MiB",
            "-e http://n1",
            "--duration 1000000d",
        ] {
            assert_eq!(parse(text), Err(ErrorKind::ValueValidation), "{text}");
        }
    }

    #[test]
    fn unknown_or_out_of_range_options_are_a_usage_error() {
        assert_eq!(parse("--sise 3"), Err(ErrorKind::UnknownArgument));
        assert_eq!(parse("--size 7"), Err(ErrorKind::ValueValidation));
        assert_eq!(parse("--in-flight 1025"), Err(ErrorKind::ValueValidation));
        assert_eq!(parse("--reads 1.5"), Err(ErrorKind::ValueValidation));
        assert_eq!(parse("--reads NaN"), Err(ErrorKind::ValueValidation));
        assert_eq!(parse("--duration soon"), Err(ErrorKind::ValueValidation));
        for rate in ["0", "fast", "1.5", "-3", "200m"] {
            let refused = parse(&format!("--rate={rate}"));
            assert_eq!(refused, Err(ErrorKind::ValueValidation), "{rate}");
        }
        assert_eq!(
            parse("--rate 5k --arrival late"),
            Err(ErrorKind::InvalidValue)
        );
        assert_eq!(parse("-o xml"), Err(ErrorKind::InvalidValue));
    }

    #[test]
    fn thread_shares_add_up_to_the_whole_load() {
        let run = parse("--threads 3 --clients 10 --rate 1001").expect("it makes sense");
        let parts = [0, 1, 2].map(|thread| run.thread_share(thread));
        let parts = parts.map(|it| (it.clients, it.connections(), it.rate.unwrap().per_s()));
        assert_eq!(parts, [(4, 3, 334), (3, 3, 334), (3, 2, 333)]);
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

    #[test]
    fn options_that_contradict_each_other_are_a_usage_error() {
        let both = parse("-e n1:7400 --spawn 3");
        assert_eq!(both, Err(ErrorKind::ArgumentConflict));
        for text in [
            "--level causal",
            "--batch 4",
            "--keys 1M",
            "--machine map --keys 63",
            "--machine map --key-size 7",
            "--machine map --size 129KiB",
            "--machine kv --groups 2",
            "--machine queue --reads 0.5",
            "--machine queue --batch 1 --size 64KiB",
            "--machine queue --batch 1024 --size 1KiB",
            "--duration 0s",
            "--clients 2 --connections 3",
            "--arrival poisson",
            "--patience 1s",
            "--threads 3 --clients 2",
            "--threads 3 --connections 2",
            "--threads 3 --rate 2",
            "--pair a",
            "--pair a,b,c",
            "--pair a,b --rounds 1",
            "--rounds 3",
            "--set log.spares",
            "--set listen=127.0.0.1:1",
            "--b-profile vm -e n1",
            "--rounds 3 --server margay",
        ] {
            let validate = parse(text).map(|run| run.validate());
            assert!(!matches!(validate, Ok(Ok(()))), "{text}");
        }
        let open = parse("--rate 1.5M --arrival poisson").expect("it makes sense");
        assert_eq!(open.validate(), Ok(()));
        assert_eq!(open.rate.map(Rate::per_s), Some(1_500_000));
        assert_eq!(open.arrival(), Arrival::Poisson);
        let reads = parse("--reads 0.5 --level causal").expect("it makes sense");
        assert_eq!(reads.validate(), Ok(()));
    }

    #[test]
    fn b_settings_make_a_pair_and_follow_the_common_settings() {
        let run = parse("--server m --rounds 2 --profile vm --set a=1 --b-set a=2").unwrap();
        let words = run
            .sides()
            .unwrap()
            .map(|it| it.nodes.arguments().join(" "));
        assert_eq!(
            words,
            ["--profile=vm --set=a=1", "--profile=vm --set=a=1 --set=a=2"]
        );
        assert_eq!(parse("--set a=1").unwrap().sides(), None);
    }
}
