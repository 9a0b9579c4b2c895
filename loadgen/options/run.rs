//! Defines the options of `loadgen run`, which describe a cluster and a load. `sweep`, `tune` and `scale` embed them.
//!
//! The options may contain `auto`, and they describe the load of all generators together. They become the options of
//! one thread in three steps: [`Run::sized`], [`Run::part_share`] and [`Run::thread_share`].

use super::output::{EXIT_CODES, Output};
use crate::plan::condition::Condition;
use crate::plan::cores::Pin;
use crate::plan::fault::Fault;
use crate::plan::nodes::{Nodes, Setting, setting};
use crate::plan::part::{Part, start_time};
use crate::plan::rate::{Arrival, Rate};
use crate::plan::reads::{Level, ReadTarget};
use crate::plan::sizing::{CLIENTS_MAX, ClusterSize, Count, GROUPS_MAX, THREADS_MAX};
use crate::plan::target::Target;
use crate::plan::tls::TlsOptions;
use crate::plan::workload::{command_size, share};
use clap::{ArgGroup, Args, value_parser};
use margay_client::input::{Endpoint, time};
use std::path::PathBuf;
use std::time::Duration;

/// The most bytes of commands that one generator may have in flight. It keeps all of them in memory.
const IN_FLIGHT_BYTES_MAX: u64 = 4 << 30;

/// The default number of nodes to start if no endpoint is given.
const SPAWN_DEFAULT: u16 = 3;

/// The limit for the default of `--connections`, which is one connection per client. If `--threads` is higher, it
/// replaces this limit.
const CONNECTIONS_DEFAULT_MAX: u16 = 8;

/// The options of `run` that do not apply to `sweep`, `tune` and `scale`. These embed the options of `run`, so they
/// must reject the listed ones and hide them from their help.
pub(super) const RUN_ONLY_OPTIONS: [&str; 8] = [
    "pair",
    "b_profile",
    "b_set",
    "rounds",
    "fault",
    "fail_if",
    "part",
    "start_at",
];

const AUTO_IS_RESOLVED: &str = "`Run::sized` has replaced `auto`";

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

    /// Threads of the generator; they divide clients, connections and rate between them. auto: one for each free
    /// core, but not more than the cluster has shards
    #[arg(long, value_name = "COUNT|auto", default_value = "1")]
    #[arg(value_parser = Count::parse::<THREADS_MAX>)]
    threads: Count,

    /// Pin each thread of the generator to one of these cores, such as 8-15. auto: to physical cores without a shard
    #[arg(long, value_name = "CORES|auto")]
    pub(crate) pin: Option<Pin>,

    /// Generate only this part of the load, such as 2/3 on the second of three hosts. The parts divide clients,
    /// rate and keys between them, and `loadgen merge` joins their reports
    #[arg(long, value_name = "NUMBER/COUNT", requires_all = ["endpoints", "start_at"])]
    pub(crate) part: Option<Part>,

    /// Begin the warm-up at this time: Unix seconds, or such as 2030-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = start_time, requires = "endpoints")]
    pub(crate) start_at: Option<Duration>,

    #[command(flatten)]
    pub(crate) target: Target,

    /// Groups of the keyspace, if it is created. auto: one for each shard of each node, by default in a keyspace whose
    /// name ends with that number [default: 4; a kv has 1]
    #[arg(long, value_name = "COUNT|auto", value_parser = Count::parse::<GROUPS_MAX>)]
    groups: Option<Count>,

    /// Size of each command, such as 256 or 4KiB
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = command_size)]
    pub(crate) size: u32,

    /// Give each command, value or item its own random bytes. By default they are slices of one small pool, so
    /// a backup of them compresses unusually well
    #[arg(long)]
    pub(crate) incompressible: bool,

    /// Number of clients; each has a session in one group. auto: about 64 for each shard of a node, and the same
    /// number in each group
    #[arg(long, value_name = "COUNT|auto", default_value = "64")]
    #[arg(value_parser = Count::parse::<CLIENTS_MAX>)]
    clients: Count,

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

    /// Returns the name of the keyspace, and the number of groups with which it is created in a cluster of `size`.
    ///
    /// A keyspace keeps its number of groups. So with `--groups auto`, the default name ends with that number, and an
    /// earlier run with the default number does not get in the way.
    pub(crate) fn keyspace_in(&self, size: ClusterSize) -> (String, u32) {
        match self.fixed_groups() {
            Some(groups) => (self.target.keyspace(""), groups),
            None => (
                self.target.keyspace(&format!("-{}", size.groups())),
                size.groups(),
            ),
        }
    }

    /// Returns the number of groups with which the keyspace is created, or `None` if that depends on the cluster.
    pub(crate) fn fixed_groups(&self) -> Option<u32> {
        match self.groups {
            Some(Count::Auto) if !self.target.is_kv() => None,
            Some(Count::Fixed(groups)) => Some(groups),
            Some(Count::Auto) | None => Some(self.target.default_group_count()),
        }
    }

    /// Returns whether `--groups` was given, and means another number than `count` in a cluster of `size`.
    pub(crate) fn contradicts_group_count(&self, size: ClusterSize, count: usize) -> bool {
        self.groups.is_some() && self.keyspace_in(size).1 as usize != count
    }

    /// Returns whether the number of groups, clients or threads is `auto`.
    pub(crate) fn has_auto(&self) -> bool {
        [self.groups, Some(self.clients), Some(self.threads)].contains(&Some(Count::Auto))
    }

    /// Returns the number of threads, or `None` while it is `auto`.
    pub(crate) const fn fixed_threads(&self) -> Option<u32> {
        self.threads.fixed()
    }

    /// Returns the number of generator threads. Panics if it is still `auto`.
    pub(crate) fn threads(&self) -> u16 {
        let threads = self.threads.fixed().expect(AUTO_IS_RESOLVED);
        threads.try_into().expect("there are at most `THREADS_MAX`")
    }

    /// Returns the number of clients. Panics if it is still `auto`.
    pub(crate) const fn clients(&self) -> u32 {
        self.clients.fixed().expect(AUTO_IS_RESOLVED)
    }

    /// Returns this generator's part of the load.
    pub(crate) fn part(&self) -> Part {
        self.part.unwrap_or(Part::WHOLE)
    }

    /// Returns these options with numbers in place of `--clients auto` and `--threads auto`. The keyspace has `groups`,
    /// and the generator has `free_cores`.
    ///
    /// The number of clients depends neither on `free_cores` nor on a part's `--threads`, so that all generators agree
    /// on it.
    pub(crate) fn sized(&self, size: ClusterSize, groups: usize, free_cores: usize) -> Self {
        let mut sized = self.clone();
        let threads_min = self
            .part
            .map_or(self.threads.fixed().unwrap_or(1), |it| it.count.into());
        let least = threads_min.max(self.connections.unwrap_or(0).into());
        let clients = size.clients(u32::try_from(groups).unwrap_or(GROUPS_MAX), least);
        let clients = clients.min(self.target.clients_max());
        sized.clients = Count::Fixed(self.clients.fixed().unwrap_or(clients));
        let threads = size.threads(free_cores).min(sized.threads_max()).max(1);
        sized.threads = Count::Fixed(self.threads.fixed().unwrap_or(threads));
        sized
    }

    /// Returns the largest number of threads with which each thread of each part still gets a client, a connection and
    /// some of the rate. Returns 0 if there is not enough for each part.
    fn threads_max(&self) -> u32 {
        let rate = self
            .rate
            .map(|it| u32::try_from(it.per_s()).unwrap_or(u32::MAX));
        let totals = [self.clients.fixed(), self.connections.map(u32::from), rate];
        let scarcest = totals.into_iter().flatten().min();
        scarcest.unwrap_or(CLIENTS_MAX) / u32::from(self.part().count)
    }

    /// Returns whether the check is on. That is the case with `--check`, and for a cluster that is started for the run.
    pub(crate) fn is_checked(&self) -> bool {
        self.check || self.endpoints.is_empty()
    }

    /// Returns the number of connections to each shard.
    pub(crate) fn connections(&self) -> u16 {
        let clients = u16::try_from(self.clients()).unwrap_or(u16::MAX);
        self.connections
            .unwrap_or(clients.min(CONNECTIONS_DEFAULT_MAX.max(self.threads())))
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

    /// Returns the options for this generator, with its part's share of the clients, the connections, the rate, the
    /// keys and the backlog of a queue.
    pub(crate) fn part_share(&self) -> Self {
        Self {
            target: self.target.share(self.part()),
            ..self.share(self.part(), self.connections)
        }
    }

    /// Returns the options for one thread of this generator, with its share of the clients, the connections and the
    /// rate. Threads are counted from 0.
    pub(crate) fn thread_share(&self, thread: u16) -> Self {
        let part = Part {
            number: thread + 1,
            count: self.threads(),
        };
        self.share(part, Some(self.connections()))
    }

    /// Returns the options with the share of `part` in the clients, the rate and `connections`.
    fn share(&self, part: Part, connections: Option<u16>) -> Self {
        let share_u16 = |total: u16| {
            part.share(total.into())
                .try_into()
                .expect("a share is no greater than the total")
        };
        Self {
            clients: Count::Fixed(part.share_u32(self.clients())),
            connections: connections.map(share_u16),
            rate: self.rate.map(|rate| Rate::new(part.share(rate.per_s()))),
            ..self.clone()
        }
    }

    /// Fails if one of [`RUN_ONLY_OPTIONS`] is set.
    pub(crate) fn require_no_run_only_options(&self) -> Result<(), &'static str> {
        if self.start_at.is_some() {
            return Err("--part and --start-at belong to `run`");
        }
        let are_unset = self.sides().is_none() && self.fault.is_empty() && self.fail_if.is_empty();
        let text = "pairs, --fault and --fail-if belong to `run`; this verb is judged by --slo";
        are_unset.ok_or(text)
    }

    /// Fails if options contradict each other, or if a value is unusable, such as a `--duration` of 0. A
    /// number that is still `auto` contradicts nothing.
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
        if self.connections.map(u32::from) > self.clients.fixed().or(Some(CLIENTS_MAX)) {
            return Err(
                "--connections must not be greater than --clients: a client has one connection",
            );
        }
        let clients = self
            .clients
            .fixed()
            .unwrap_or(1)
            .div_ceil(u32::from(self.part().count));
        if u64::from(clients) * u64::from(self.in_flight) * u64::from(self.size)
            > IN_FLIGHT_BYTES_MAX
        {
            return Err(
                "--clients times --in-flight times --size must be at most 4 GiB for each generator",
            );
        }
        if self.arrival.is_some() && self.rate.is_none() {
            return Err("--arrival needs --rate, such as --rate 5000");
        }
        if self.patience.is_some() && self.rate.is_none() {
            return Err("--patience needs --rate, such as --rate 5000");
        }
        if self.threads.fixed().unwrap_or(1) > self.threads_max() {
            return Err(match self.part {
                Some(_) => {
                    "--clients, --connections and --rate must be at least --threads times the number of parts"
                }
                None => "--threads must not be greater than --clients, --connections or --rate",
            });
        }
        if let (Some(Pin::Cores(cores)), Some(threads)) = (&self.pin, self.threads.fixed())
            && cores.len() < threads as usize
        {
            return Err("--pin must name a core for each of --threads");
        }
        if self.part.is_some() && self.output == Output::Json && self.out.is_none() {
            return Err("--part with -o json needs --out: `loadgen merge` reads that directory");
        }
        if !self.fault.is_empty() && !self.endpoints.is_empty() {
            return Err(
                "--fault harms only nodes that were started for the run: leave --endpoints out",
            );
        }
        if self.fault.iter().any(|fault| fault.at >= self.duration) {
            return Err("--fault would never happen: its at= must be less than --duration");
        }
        let (groups, clients) = (self.fixed_groups(), self.clients.fixed());
        self.target
            .check_divisible(groups.unwrap_or(1), clients.unwrap_or(1))?;
        self.target.validate(self.size, self.reads)
    }
}

/// Parses the value of `--pair`: the paths of two server programs.
fn pair(text: &str) -> Result<[PathBuf; 2], &'static str> {
    match text.split(',').collect::<Vec<_>>()[..] {
        [a, b] if !a.is_empty() && !b.is_empty() => Ok([a.into(), b.into()]),
        _ => Err("name two programs, such as old/margay,new/margay"),
    }
}

/// Parses the address of a node.
fn endpoint(text: &str) -> Result<String, String> {
    text.parse().map(|endpoint: Endpoint| endpoint.to_string())
}
