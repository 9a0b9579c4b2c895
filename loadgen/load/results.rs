//! Combines the measurements of a run with the resources that it used, and builds a report from them. Both
//! `loadgen run` and `loadgen etcd` use this module.

use crate::failure::Failure;
use crate::host::facts::Host;
use crate::load::measure::{Measurement, time_between};
use crate::options::Run;
use crate::plan::workload::Kind;
use crate::reports::directory::{ReportDirectory, wall_time};
use crate::reports::report::{GeneratorReport, Operation, Operations, Report, SCHEMA};
use crate::reports::verdict;
use crate::reports::workload_shape::WorkloadShape;
use crate::servers::build;
use crate::servers::cluster::Cluster;
use crate::servers::faults::InjectedFault;
use crate::servers::processes::Processes;
use crate::servers::shard_usage::{ShardTimes, ShardUsage};
use crate::servers::usage::{self, CoreTimes};
use margay_types::NodeId;
use margay_wire::admin::CommandTimes;
use std::collections::BTreeMap;
use std::time::Duration;

/// The measurements and the resource usage of the measured time, which follows the warm-up.
#[derive(Debug)]
pub(crate) struct LoadResult {
    measured: Measurement,
    /// The start of the measured time, as a duration since the Unix epoch.
    started: Duration,
    server_cpu: Option<Duration>,
    /// The processor time of the generator.
    generator_cpu: Option<Duration>,
    pub(crate) server_resident_bytes_max: Option<u64>,
    /// How many bytes all nodes wrote to their disks.
    server_written_bytes: Option<u64>,
    /// Two fractions of the time of the cores that the generator may run on: `(busy, stolen by the hypervisor)`.
    cores: Option<(f64, f64)>,
    pub(crate) faults: Vec<InjectedFault>,
    /// The time that sampled commands spent in each stage of a write, summed over the nodes. A node is included only if
    /// it reported its times in both usage samples.
    pub(crate) stage_times: CommandTimes,
    shard_usage: Option<ShardUsage>,
}

/// A sample of the cumulative resource counters of the generator, the host and the nodes.
pub(crate) struct UsageSample {
    wall_time: Duration,
    server_cpu: Option<Duration>,
    generator_cpu: Option<Duration>,
    written_bytes: Option<u64>,
    cores: Option<CoreTimes>,
    stage_times: BTreeMap<NodeId, CommandTimes>,
    shard_times: ShardTimes,
}

impl LoadResult {
    /// Combines `measured` with the resources that were used between the samples `before` and `after`.
    pub(crate) fn between(
        before: &UsageSample,
        after: &UsageSample,
        measured: Measurement,
    ) -> Self {
        let written = after.written_bytes.zip(before.written_bytes);
        let cores = after.cores.zip(before.cores);
        let stage_times = after
            .stage_times
            .iter()
            .filter_map(|(node, it)| Some(it.since(*before.stage_times.get(node)?)));
        Self {
            stage_times: stage_times.fold(CommandTimes::default(), CommandTimes::plus),
            shard_usage: after.shard_times.usage_since(&before.shard_times),
            faults: Vec::new(),
            measured,
            started: before.wall_time,
            server_cpu: time_between(after.server_cpu, before.server_cpu),
            generator_cpu: time_between(after.generator_cpu, before.generator_cpu),
            server_resident_bytes_max: None,
            server_written_bytes: written.map(|(after, before)| after.saturating_sub(before)),
            cores: cores.and_then(|(after, before)| after.shares_since(before)),
        }
    }

    /// Builds a report from the measurements. The caller fills in the fields that describe the cluster.
    pub(crate) fn report(&self, workload: WorkloadShape) -> Report {
        let measured = &self.measured;
        let operation = |kind, errors| {
            Operation::new(
                measured.recorder.latencies(kind),
                errors,
                measured.elapsed_s,
            )
        };
        let has_reads = workload.reads > 0.0 || workload.watchers.is_some();
        let operations = Operations {
            write: (workload.reads < 1.0).then(|| operation(Kind::Write, measured.errors.writes)),
            read: has_reads.then(|| operation(Kind::Read, measured.errors.reads)),
        };
        let (busy, count) = (
            measured.busy.iter().copied().reduce(f64::max),
            operations.count(),
        );
        let per_operation = |total: f64| (count > 0).then(|| total / count as f64);
        let us_per_operation = |total: Duration| per_operation(total.as_secs_f64() * 1e6);
        Report {
            schema: SCHEMA,
            host: Host::of(None),
            workload,
            server_cpu_us_per_operation: self.server_cpu.and_then(us_per_operation),
            client_cpu_us_per_operation: self.generator_cpu.and_then(us_per_operation),
            client_busy: busy,
            client_stalled_s: Some(measured.stalled_s).filter(|stalled_s| *stalled_s > 0.0),
            server_rss_bytes_max: self.server_resident_bytes_max,
            log_bytes_per_operation: self
                .server_written_bytes
                .and_then(|it| per_operation(it as f64)),
            generator: measured.lateness.as_ref().map(|it| {
                GeneratorReport::new(
                    it.punctuality(),
                    (measured.refused_count, busy),
                    &operations,
                )
            }),
            operations,
            client_threads_busy: measured.busy.clone(),
            client_waiting: measured.waiting.iter().copied().reduce(f64::max),
            host_busy: self.cores.map(|(busy, _)| busy),
            host_stolen: self.cores.map(|(_, stolen)| stolen),
            faults: self.faults.clone(),
            shard_usage: self.shard_usage,
            // The server's version is not known here, so only the generator's own build is examined.
            unoptimised: build::unoptimised_programs(""),
            command: command_line(),
            per_second: Vec::from_iter(measured.recorder.seconds().iter().map(|it| (*it).into())),
            ..Report::default()
        }
    }

    /// Adds the verdict to the report, and saves the report in `out`, even if the run has failed. The verdict says
    /// whether the measurement is valid, and whether the generator or its host was the bottleneck.
    ///
    /// Returns the error in `run_result` if there is one, and otherwise the result of saving.
    pub(crate) fn finish_report(
        &self,
        report: &mut Report,
        run_result: Result<(), Failure>,
        out: Option<&ReportDirectory>,
    ) -> Result<(), Failure> {
        report.incomplete = run_result.as_ref().err().map(|it| it.title().to_owned());
        report.verdict = Some(verdict::of(report, &verdict::require_valid(report)));
        run_result.and(out.map_or(Ok(()), |it| {
            let logs = [Kind::Write, Kind::Read].map(|kind| self.measured.recorder.log(kind));
            it.save(report, logs, self.started)
        }))
    }
}

impl UsageSample {
    /// Samples the generator and its host, but no nodes.
    pub(crate) fn without_nodes() -> Self {
        Self {
            wall_time: wall_time(),
            server_cpu: None,
            generator_cpu: usage::cpu_time("self"),
            written_bytes: None,
            cores: CoreTimes::now(),
            stage_times: BTreeMap::new(),
            shard_times: ShardTimes::default(),
        }
    }

    /// Samples the generator, its host and the nodes of `cluster`.
    pub(crate) fn now(cluster: &Cluster, options: &Run) -> Self {
        let host = Self::without_nodes();
        // Skip the nodes' counters if the run injects faults. A killed node loses its counters, and the sum over the
        // other nodes would be mistaken for the total of the cluster.
        if !options.fault.is_empty() {
            return host;
        }
        Self {
            server_cpu: cluster.processes().and_then(Processes::cpu_time),
            written_bytes: cluster.processes().and_then(Processes::written_bytes),
            stage_times: cluster.command_times(),
            shard_times: cluster.shard_times(),
            ..host
        }
    }
}

/// Returns the arguments of the command line. The password in `--user` is masked, because reports are shared with other
/// people.
pub(crate) fn command_line() -> Vec<String> {
    mask_password(std::env::args_os().map(|it| it.to_string_lossy().into_owned()))
}

fn mask_password(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut masked: Vec<String> = Vec::new();
    for argument in arguments {
        let is_user =
            argument.starts_with("--user=") || masked.last().is_some_and(|it| it == "--user");
        masked.push(match argument.split_once(':') {
            Some((name, _)) if is_user => format!("{name}:***"),
            Some(_) | None => argument,
        });
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_is_masked_in_the_command_line() {
        let arguments = "--user a:b:c h:1 --user=a:b --user a"
            .split(' ')
            .map(str::to_owned);
        assert_eq!(
            mask_password(arguments).join(" "),
            "--user a:*** h:1 --user=a:*** --user a"
        );
    }
}
