//! The report of a run: the object in `run.json` and in the output of `-o json`. Its keys are an interface: keys are
//! added, but never renamed or removed. A key without a value is absent.

use crate::host::facts::Host;
use crate::latency::histogram::{Latencies, SecondSummary};
use crate::latency::lateness::Punctuality;
use crate::plan::condition::Metric;
use crate::plan::etcd::Op;
use crate::reports::write_time::WriteTime;
use crate::servers::faults::InjectedFault;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The version of the layout.
pub(crate) const SCHEMA: u32 = 1;

/// Stands for the machine and the server behind etcd's API. Nodes, shards and groups are unknown there, and 0.
pub(crate) const ETCD: &str = "etcd";

/// A pause of the generator below this share of the longest latency has not caused it.
const STALL_SHARE_MIN: f64 = 0.25;

/// The whole report of a run.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Report {
    pub(crate) schema: u32,
    pub(crate) margay: ServerVersion,
    pub(crate) host: Host,
    pub(crate) cluster: Topology,
    pub(crate) workload: WorkloadShape,
    pub(crate) operations: Operations,
    /// The reason why the run ended early or could not be checked; absent if it is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) incomplete: Option<String>,
    /// The processor time of all nodes (user and system) per operation of the measured time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server_cpu_us_per_operation: Option<f64>,
    /// The processor time of the generator per operation of the measured time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_cpu_us_per_operation: Option<f64>,
    /// The share of the measured time in which the busiest thread of the generator was busy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_busy: Option<f64>,
    /// How many seconds of it the generator did not run at all, because it was stopped or had no processor. Absent if
    /// it always ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_stalled_s: Option<f64>,
    /// Highest resident memory of any node, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server_rss_bytes_max: Option<u64>,
    /// How many bytes all nodes wrote to their disks per operation of the measured time. This includes the log on
    /// every member, checkpoints, and the filling of spare segments. Absent unless the nodes were started for the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log_bytes_per_operation: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) floor: Option<FloorUs>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) durable: Option<&'static str>,
    /// The I/O drivers of the nodes, with the reason if they are not io_uring.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) driver: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) check: Option<CheckReport>,
    /// How well the generator kept its schedule; absent in a closed loop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) generator: Option<GeneratorReport>,
    pub(crate) per_second: Vec<PerSecond>,
    /// The share of a core that each thread of the generator used.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) client_threads_busy: Vec<f64>,
    /// The highest share of the measured time in which one of these threads waited for a core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_waiting: Option<f64>,
    /// The share of the time in which the cores that the generator may use were busy, with any program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_busy: Option<f64>,
    /// The share of their time that the hypervisor gave to others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_stolen: Option<f64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) faults: Vec<InjectedFault>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) verdict: Option<Verdict>,
    /// Names the round of `--pair`. Only the two runs of one round have the same name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) round: Option<String>,
    /// The words of the command line.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) command: Vec<String>,
    /// The programs that were not optimised. A run with any is no measurement.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unoptimised: Vec<&'static str>,
    /// The program of started nodes, or the endpoints of others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server: Option<String>,
    /// The profile that started nodes were given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) profile: Option<String>,
    /// The settings that the nodes report, and those of `--set`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) settings: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) write_time: Option<WriteTime>,
    /// The first reason that etcd's API gave for a failed call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<String>,
}

/// Whether the numbers of a run show the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// False if the run is incomplete, or ends with the exit code of an invalid run.
    pub(crate) valid: bool,
    pub(crate) limited_by_generator: bool,
    pub(crate) limited_by_host: bool,
    /// The same in words, with the reasons.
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
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Topology {
    /// Whether it was started for this run.
    pub(crate) spawned: bool,
    pub(crate) nodes: usize,
    pub(crate) shards: usize,
    pub(crate) groups: usize,
    pub(crate) machine: &'static str,
    /// Whether the generator was told to use TLS; absent if not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) tls: bool,
}

/// The load that the user asked for.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct WorkloadShape {
    pub(crate) clients: u32,
    pub(crate) in_flight: u16,
    pub(crate) size_bytes: u32,
    pub(crate) reads: f64,
    pub(crate) level: &'static str,
    pub(crate) read_from: &'static str,
    /// The scheduled operations per second; null in a closed loop.
    pub(crate) rate_per_s: Option<u64>,
    /// The distribution of the operations over time; null in a closed loop.
    pub(crate) arrival: Option<&'static str>,
    pub(crate) warmup_s: f64,
    pub(crate) duration_s: f64,
    pub(crate) connections: u16,
    pub(crate) threads: u16,
    pub(crate) patience_s: Option<f64>,
    /// The faults that were asked for.
    pub(crate) fault: Vec<String>,
    /// The items of one command to a queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) batch: Option<u16>,
    /// The unacknowledged items at which takes begin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outstanding: Option<u32>,
    /// The keys of a `map` or `kv`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_bytes: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) skew: Option<String>,
    /// What an operation on etcd's API is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) op: Option<Op>,
    /// Their events are the reads of the report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) watchers: Option<u16>,
    /// Whether the sizes are those of Kubernetes; `size_bytes` is 0 then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) kubernetes: Option<bool>,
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
    /// How many operations were answered, including answers after the measured time.
    pub(crate) count: u64,
    pub(crate) errors: u64,
    /// How many operations were due in the measured time but never answered or never sent. Their age is part of the
    /// latencies.
    pub(crate) unanswered: u64,
    /// How many operations were answered per second, in the measured time.
    pub(crate) per_s: f64,
    /// The latencies; absent if no operation was issued.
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

/// The latency of the disk and the network without Margay.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct FloorUs {
    pub(crate) sync_write_us_p50: f64,
    pub(crate) round_trip_us_p50: f64,
}

/// The results of the check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct CheckReport {
    /// How many commands were checked, including the warm-up.
    pub(crate) commands: u64,
    /// How many items they pushed into queues. Each was acknowledged exactly once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<u64>,
    pub(crate) applied_exactly_once: bool,
    pub(crate) replicas_agree: bool,
    /// The index at which the replicas were compared, in the group where it is highest.
    pub(crate) index: u64,
    /// How many replicas were compared, in the group with the fewest.
    pub(crate) replicas: usize,
    /// How many members that group has. Members that were not compared did not answer.
    pub(crate) members: usize,
    /// The effect chain at that index.
    pub(crate) effect_chain: String,
    /// How many commands were sent twice and had their outputs compared.
    pub(crate) repeated: u64,
}

/// How well the generator kept its schedule.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct GeneratorReport {
    /// The lateness that the generator itself caused after a client had room: the 99th percentile, in microseconds.
    pub(crate) late_us_p99: f64,
    /// The greatest such lateness. That much of the highest latencies may be the generator's.
    pub(crate) late_us_max: f64,
    /// Whether the numbers show the cluster. False if the generator was too slow, or too many sends never left.
    pub(crate) valid: bool,
    /// How many sends left more than a millisecond after their scheduled time, whatever the reason.
    pub(crate) late_count: u64,
    /// How many sends waited until a client had room.
    pub(crate) waited_count: u64,
    /// How many sends never left, because they waited for room longer than the patience that the user set.
    pub(crate) unsent_count: u64,
    /// How many answers refused a command for the moment. The client sends each of these commands again.
    pub(crate) refused_count: u64,
}

/// The results of one second of the measured time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PerSecond {
    pub(crate) second: u64,
    pub(crate) per_s: f64,
    /// The 99th percentile, in microseconds; absent if nothing was answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) p99_us: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_us: Option<f64>,
}

impl ServerVersion {
    /// Splits a text such as `0.1.0 (4be1c02)` into version and commit.
    pub(crate) fn parse(text: &str) -> Self {
        let (version, behind) = text.split_once(' ').unwrap_or((text, ""));
        let commit = behind.trim().trim_start_matches('(').trim_end_matches(')');
        Self {
            version: version.to_owned(),
            commit: (!commit.is_empty()).then(|| commit.to_owned()),
        }
    }
}

impl Operation {
    /// The results of one kind of operation over this many seconds.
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

/// Highest share of time in which the generator's thread may be busy. Above it, the run measures the limit of the
/// generator.
pub(crate) const BUSY_MAX: f64 = 0.9;

impl GeneratorReport {
    /// Judges the schedule by the measured latencies, and by the share of time in which the thread was busy.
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
        let has_time = busy.is_none_or(|busy| busy <= BUSY_MAX);
        Self {
            late_us_p99: punctuality.late_us_p99,
            late_us_max: punctuality.late_us_max,
            valid: punctuality.is_valid_for(latencies)
                && punctuality.is_complete_for(operations.count())
                && has_time,
            late_count: punctuality.late_count,
            waited_count: punctuality.waited_count,
            unsent_count: punctuality.unsent_count,
            refused_count,
        }
    }
}

impl Operations {
    /// The kinds of operation that the run had.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = Operation> {
        [self.write, self.read].into_iter().flatten()
    }

    /// Each kind by itself, with its name.
    pub(crate) fn by_kind(&self) -> impl Iterator<Item = (&'static str, Self)> + use<> {
        let Self { write, read } = *self;
        let kinds = [
            ("write", Self { write, read: None }),
            ("read", Self { write: None, read }),
        ];
        kinds.into_iter().filter(|(_, it)| it.kinds().count() > 0)
    }

    /// Rates and errors are those of all kinds together; a latency is that of the slower kind, in microseconds.
    pub(crate) fn value(&self, metric: Metric) -> Option<f64> {
        let slower = |part: fn(LatencyUs) -> f64| {
            self.kinds()
                .filter_map(|it| it.latency_us)
                .map(part)
                .reduce(f64::max)
        };
        match metric {
            Metric::Done => Some(self.kinds().map(|it| it.per_s).sum()),
            Metric::Errors => Some(
                self.kinds()
                    .map(|it| (it.errors + it.unanswered) as f64)
                    .sum(),
            ),
            Metric::P50 => slower(|it| it.p50),
            Metric::P90 => slower(|it| it.p90),
            Metric::P99 => slower(|it| it.p99),
            Metric::P999 => slower(|it| it.p999),
            Metric::P9999 => slower(|it| it.p9999),
            Metric::Max => slower(|it| it.max),
        }
    }

    /// How many operations were answered, of all kinds.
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
            p99_us: second.longest.map(|longest| longest.p99_us),
            max_us: second.longest.map(|longest| longest.max_us),
        }
    }
}

impl Report {
    /// Whether the generator's thread was busy almost all the time. If so, the cluster may be faster than the report
    /// shows.
    pub(crate) fn is_limited_by_generator(&self) -> bool {
        self.client_busy.is_some_and(|busy| busy > BUSY_MAX)
    }

    /// How long the generator was suspended, if that is a good part of the longest latency. In an outage of the
    /// cluster, a short pause explains nothing.
    pub(crate) fn distorting_stall_s(&self) -> Option<f64> {
        let latencies = self.operations.kinds().filter_map(|it| it.latency_us);
        let longest_s = latencies.map(|it| it.max / 1e6).fold(0.0, f64::max);
        self.client_stalled_s
            .filter(|it| *it >= longest_s * STALL_SHARE_MIN)
    }

    /// The report as one JSON object.
    pub(crate) fn json(&self) -> String {
        serde_json::to_string(self).expect("reports have keys of text")
    }
}

#[cfg(test)]
#[path = "report_tests.rs"]
pub(crate) mod tests;
