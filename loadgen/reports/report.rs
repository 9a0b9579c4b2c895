//! Defines the report of a run, which is the JSON object in `run.json` and in the output of `-o json`.
//!
//! Scripts rely on the keys, so keys may be added, but are never renamed or removed. A key without a value is omitted,
//! except for a few keys of `WorkloadShape`, which are null.
//!
//! * The *generator* is this program. Keys that begin with `client_` describe it.
//! * The *measured time* is the part of a run after the warm-up.
//! * In an *open loop*, the generator sends operations on a schedule (`--rate`).
//! * In a *closed loop*, a client sends its next operation when an earlier one is answered.
//! * A *shard* is one of the threads of a server node.

use crate::host::facts::Host;
use crate::latency::histogram::{Latencies, SecondSummary};
use crate::latency::lateness::Punctuality;
use crate::plan::condition::Metric;
use crate::reports::parts::{MergeRecord, PartRecord};
use crate::reports::workload_shape::WorkloadShape;
use crate::reports::write_time::WriteTime;
use crate::servers::coverage::Coverage;
use crate::servers::faults::InjectedFault;
use crate::servers::leadership::LeaderCounts;
use crate::servers::shard_usage::ShardUsage;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The version of the JSON format. The results of `compare`, `sweep` and `tune` carry the same number.
pub(crate) const SCHEMA: u32 = 1;

/// Marks a run against etcd's API. Such a run reports this text as its state machine, and as the prefix of the server's
/// version. It cannot know the numbers of nodes, shards and groups, and reports them as 0.
pub(crate) const ETCD: &str = "etcd";

/// The generator's stalls are blamed for the longest latency only if they add up to at least this fraction of it.
const STALL_SHARE_MIN: f64 = 0.25;

/// The report of one run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) schema: u32,
    /// The version of the server. The key has this name even if the server is etcd.
    pub(crate) margay: ServerVersion,
    pub(crate) host: Host,
    pub(crate) cluster: Topology,
    pub(crate) workload: WorkloadShape,
    pub(crate) operations: Operations,
    /// The title of the failure that ended the run, for example a timeout or a failed check. Absent if there was none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) incomplete: Option<String>,
    /// The processor time of all nodes (user and system) per operation of the measured time. Present only if the nodes
    /// were started for the run, and there is no `--fault`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server_cpu_us_per_operation: Option<f64>,
    /// The processor time of the generator per operation of the measured time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_cpu_us_per_operation: Option<f64>,
    /// The fraction of the measured time in which the busiest thread of the generator was running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_busy: Option<f64>,
    /// For how many seconds of the measured time the generator was *stalled*: suspended, or without a processor. With
    /// several threads, this is the maximum. Absent if there was no stall.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_stalled_s: Option<f64>,
    /// The highest peak of resident memory among the nodes, in bytes. A process that `--fault` has killed is left out.
    /// Present only if the nodes were started for the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server_rss_bytes_max: Option<u64>,
    /// The bytes that all nodes wrote to their disks, per operation of the measured time. Despite the name, this is
    /// more than the log: it includes checkpoints, and the zero-filling of preallocated log segments. Present only if
    /// the nodes were started for the run, and there is no `--fault`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log_bytes_per_operation: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) floor: Option<FloorUs>,
    /// The weakest durability that any shard reports. From strongest to weakest:
    ///
    /// * `proven`: writes are known to be durable.
    /// * `told`: the device claims to have a write-through cache.
    /// * `unproven`: the node could not confirm that writes are durable.
    /// * `no`: the data is only in memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) durable: Option<String>,
    /// The I/O drivers of the nodes. For a driver other than io_uring, the text also says why it is used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) driver: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) check: Option<CheckReport>,
    /// How well the generator kept its schedule; absent in a closed loop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) generator: Option<GeneratorReport>,
    pub(crate) per_second: Vec<PerSecond>,
    /// The fraction of a core that each thread of the generator used.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) client_threads_busy: Vec<f64>,
    /// The highest fraction of the measured time that any generator thread spent waiting for a core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_waiting: Option<f64>,
    /// The utilisation, by all programs together, of the cores that the generator may run on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_busy: Option<f64>,
    /// The fraction of time that the hypervisor took from the cores that the generator may run on (steal time).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_stolen: Option<f64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) faults: Vec<InjectedFault>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) verdict: Option<Verdict>,
    /// Set if the run is part of a series of repeated runs (*rounds*), as with `--pair`. In an A/B comparison, each
    /// round has one run of A and one of B, which share this id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) round: Option<String>,
    /// The generator's command line, one argument per element.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) command: Vec<String>,
    /// The programs of the run that were unoptimised builds. If there are any, the run does not count as a measurement.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unoptimised: Vec<String>,
    /// The path of the server program if the nodes were started for the run, and otherwise the endpoints.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server: Option<String>,
    /// The `--profile` of the nodes that were started for the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) profile: Option<String>,
    /// The settings that the nodes report, plus any other settings that were given by `--set`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) settings: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) write_time: Option<WriteTime>,
    /// The first reason that the server gave for a failed call, in a run against etcd's API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<String>,
    /// How many groups and shards get load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) coverage: Option<Coverage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shard_usage: Option<ShardUsage>,
    /// How many groups each node led after the load. It is recorded only for a cluster that `-e` names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leaders: Option<LeaderCounts>,
    /// The cores to which the generator's threads were pinned.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) client_cores: Vec<usize>,
    /// Set if the run is one part of a load from several hosts. The other keys then describe only that part.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) part: Option<PartRecord>,
    /// Set if the report was merged from the parts of a load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) merged: Option<MergeRecord>,
}

/// Says whether a run is valid, and whether the generator or its host was the bottleneck instead of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// False if the run is incomplete, or if it fails the validity rules of `verdict::require_valid`.
    pub(crate) valid: bool,
    pub(crate) limited_by_generator: bool,
    pub(crate) limited_by_host: bool,
    /// The verdict and its reasons, as text for people.
    pub(crate) text: String,
}

/// The version of the server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServerVersion {
    pub(crate) version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) commit: Option<String>,
}

/// The cluster under load.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Topology {
    /// Whether the cluster was started for this run.
    pub(crate) spawned: bool,
    pub(crate) nodes: usize,
    /// The highest number of shards on one node.
    pub(crate) shards: usize,
    pub(crate) groups: usize,
    /// The name of the state machine.
    pub(crate) machine: String,
    /// Whether the generator was configured to use TLS. Omitted from the JSON if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) tls: bool,
}

/// The results for each kind of operation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Operations {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) write: Option<Operation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) read: Option<Operation>,
}

/// The results for one kind of operation.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Operation {
    /// How many measured operations succeeded, including those that were answered after the measured time.
    pub(crate) count: u64,
    pub(crate) errors: u64,
    /// How many measured operations were never answered or never sent. The time that they waited is recorded as their
    /// latency.
    pub(crate) unanswered: u64,
    /// How many operations succeeded per second, in the measured time.
    pub(crate) per_s: f64,
    /// The latencies; absent if `count` and `unanswered` are both 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) latency_us: Option<LatencyUs>,
}

/// Latencies in microseconds. They count from the issue of an operation in a closed loop, and from its scheduled time
/// in an open loop.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LatencyUs {
    pub(crate) min: f64,
    pub(crate) p50: f64,
    pub(crate) p90: f64,
    pub(crate) p99: f64,
    pub(crate) p999: f64,
    pub(crate) p9999: f64,
    pub(crate) max: f64,
}

/// The latency of the disk and the network without Margay, in microseconds. It is the floor for Margay's latencies.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct FloorUs {
    pub(crate) sync_write_us_p50: f64,
    pub(crate) round_trip_us_p50: f64,
}

/// The results of the correctness check, which verifies that each command was applied exactly once and that the
/// replicas agree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CheckReport {
    /// How many commands were checked, including the warm-up.
    pub(crate) commands: u64,
    /// How many items the commands pushed into queues. Each item was acknowledged exactly once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<u64>,
    pub(crate) applied_exactly_once: bool,
    pub(crate) replicas_agree: bool,
    /// Each group's replicas are compared at one log index. This is the highest of those indexes.
    pub(crate) index: u64,
    /// The number of replicas that were compared, in the group where that number is smallest.
    pub(crate) replicas: usize,
    /// The number of members of that same group (see `replicas`). A member is not compared if it does not answer or has
    /// no complete replica.
    pub(crate) members: usize,
    /// The replicas' effect chain at `index`. The effect chain is a running hash of the results of applying the log.
    pub(crate) effect_chain: String,
    /// How many commands were deliberately sent twice, and had the outputs of both copies compared.
    pub(crate) repeated: u64,
}

/// How well the generator kept the schedule of an open loop.
///
/// A scheduled operation can only be sent by a *free* client, which is a client with fewer than `--in-flight`
/// operations in flight. The wait for a free client is caused by the cluster. Any further delay is the generator's own
/// *lateness*.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct GeneratorReport {
    /// The 99th percentile of the generator's own lateness, in microseconds.
    pub(crate) late_us_p99: f64,
    /// The maximum of the generator's own lateness, in microseconds. The generator may have added this much to the
    /// highest latencies.
    pub(crate) late_us_max: f64,
    /// Whether the latencies can be attributed to the cluster. False, for example, if the generator was too slow, or if
    /// too many operations were never sent.
    pub(crate) valid: bool,
    /// How many operations were sent more than a millisecond after their scheduled time, for any reason.
    pub(crate) late_count: u64,
    /// How many operations had to wait for a free client.
    pub(crate) waited_count: u64,
    /// How many operations were never sent, because no client became free within `--patience` or before the run ended.
    pub(crate) unsent_count: u64,
    /// How many responses refused a command. If the refusal is temporary, the client sends the command again. Always 0
    /// in a run against etcd's API.
    pub(crate) refused_count: u64,
}

/// The results of one second, counted from the start of the measured time. The seconds continue after the measured time
/// while the generator waits for the last answers.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PerSecond {
    pub(crate) second: u64,
    pub(crate) per_s: f64,
    /// The 99th percentile of the latencies, in microseconds; absent if nothing was answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) p99_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_us: Option<f64>,
}

impl Verdict {
    /// Returns a number that is higher for a worse verdict.
    pub(crate) fn severity(&self) -> usize {
        let kinds = ["valid", "unknown", "limited", "NO MEASUREMENT"];
        let kind = kinds.iter().position(|it| self.text.starts_with(it));
        kind.unwrap_or(kinds.len())
    }
}

impl ServerVersion {
    /// Splits a text such as `0.1.0 (4be1c02)` into version and commit.
    pub(crate) fn parse(text: &str) -> Self {
        let (version, suffix) = text.split_once(' ').unwrap_or((text, ""));
        let commit = suffix.trim().trim_start_matches('(').trim_end_matches(')');
        Self {
            version: version.to_owned(),
            commit: (!commit.is_empty()).then(|| commit.to_owned()),
        }
    }
}

impl Operation {
    /// Summarises the results for one kind of operation, from a measurement that lasted `elapsed_s` seconds.
    pub(crate) fn new(latencies: Latencies, errors: u64, elapsed_s: f64) -> Self {
        let is_empty = latencies.count + latencies.unanswered_count == 0;
        let per_s = latencies.in_time_count as f64 / elapsed_s;
        Self {
            count: latencies.count,
            errors,
            unanswered: latencies.unanswered_count,
            per_s: if per_s.is_finite() { per_s } else { 0.0 },
            latency_us: (!is_empty).then_some(LatencyUs {
                min: latencies.min_us,
                p50: latencies.p50_us,
                p90: latencies.p90_us,
                p99: latencies.p99_us,
                p999: latencies.p999_us,
                p9999: latencies.p9999_us,
                max: latencies.max_us,
            }),
        }
    }
}

/// The highest acceptable utilisation of a generator thread, or of the host's cores. Above it, the generator or the
/// host may be the bottleneck instead of the cluster.
pub(crate) const BUSY_MAX: f64 = 0.9;

impl GeneratorReport {
    /// Creates the report. `busy` is the utilisation of the busiest generator thread. The report is `valid` if:
    ///
    /// * the generator's lateness is small compared with the latencies,
    /// * almost all operations were sent, and
    /// * `busy` is at most `BUSY_MAX`.
    pub(crate) fn new(
        punctuality: Punctuality,
        (refused_count, busy): (u64, Option<f64>),
        operations: &Operations,
    ) -> Self {
        let latencies = [operations.write, operations.read];
        let latencies = latencies
            .into_iter()
            .flatten()
            .filter_map(|operation| operation.latency_us)
            .map(|latency| latency.p99);
        let has_spare_cpu = busy.is_none_or(|busy| busy <= BUSY_MAX);
        Self {
            late_us_p99: punctuality.late_us_p99,
            late_us_max: punctuality.late_us_max,
            valid: punctuality.is_valid_for(latencies)
                && punctuality.has_few_unsent(operations.count())
                && has_spare_cpu,
            late_count: punctuality.late_count,
            waited_count: punctuality.waited_count,
            unsent_count: punctuality.unsent_count,
            refused_count,
        }
    }
}

impl Operations {
    /// Returns the results for each kind of operation that the run had.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = Operation> {
        [self.write, self.read].into_iter().flatten()
    }

    /// Splits the results by kind. Yields "write" and "read", if the run had them, each with an `Operations` that
    /// contains only that kind.
    pub(crate) fn by_kind(&self) -> impl Iterator<Item = (&'static str, Self)> + use<> {
        let Self { write, read } = *self;
        let kinds = [
            ("write", Self { write, read: None }),
            ("read", Self { write: None, read }),
        ];
        kinds.into_iter().filter(|(_, it)| it.kinds().count() > 0)
    }

    /// Returns the value of a metric. Rates and errors are summed over reads and writes, and errors include unanswered
    /// operations. A latency is the higher of the read and write latencies, in microseconds.
    pub(crate) fn value(&self, metric: Metric) -> Option<f64> {
        let higher_latency = |percentile: fn(LatencyUs) -> f64| {
            self.kinds()
                .filter_map(|it| it.latency_us)
                .map(percentile)
                .reduce(f64::max)
        };
        match metric {
            Metric::Throughput => Some(self.kinds().map(|it| it.per_s).sum()),
            Metric::Errors => Some(
                self.kinds()
                    .map(|it| (it.errors + it.unanswered) as f64)
                    .sum(),
            ),
            Metric::P50 => higher_latency(|it| it.p50),
            Metric::P90 => higher_latency(|it| it.p90),
            Metric::P99 => higher_latency(|it| it.p99),
            Metric::P999 => higher_latency(|it| it.p999),
            Metric::P9999 => higher_latency(|it| it.p9999),
            Metric::Max => higher_latency(|it| it.max),
        }
    }

    /// Returns how many measured reads and writes succeeded.
    pub(crate) fn count(&self) -> u64 {
        let count = |operation: Option<Operation>| operation.map_or(0, |operation| operation.count);
        count(self.write) + count(self.read)
    }
}

impl From<SecondSummary> for PerSecond {
    fn from(second: SecondSummary) -> Self {
        Self {
            second: second.second,
            per_s: second.per_s,
            p99_us: second.tail_latency.map(|tail| tail.p99_us),
            max_us: second.tail_latency.map(|tail| tail.max_us),
        }
    }
}

impl Report {
    /// Returns whether a thread of the generator was busy almost all the time. If so, the cluster may be faster than
    /// the report shows.
    pub(crate) fn is_limited_by_generator(&self) -> bool {
        self.client_busy.is_some_and(|busy| busy > BUSY_MAX)
    }

    /// Returns the generator's stall time in seconds, if it is long enough to distort the results: at least
    /// `STALL_SHARE_MIN` of the longest latency. A short stall cannot explain a much longer latency, such as that of a
    /// cluster outage.
    pub(crate) fn distorting_stall_s(&self) -> Option<f64> {
        let latencies = self.operations.kinds().filter_map(|it| it.latency_us);
        let longest_s = latencies.map(|it| it.max / 1e6).fold(0.0, f64::max);
        self.client_stalled_s
            .filter(|it| *it >= longest_s * STALL_SHARE_MIN)
    }

    /// Returns the report as one JSON object.
    pub(crate) fn json(&self) -> String {
        serde_json::to_string(self).expect("reports have keys of text")
    }
}

#[cfg(test)]
#[path = "report_tests.rs"]
pub(crate) mod tests;
