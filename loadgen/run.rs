//! The subcommand `loadgen run`: prepares a cluster, puts it under load, checks the outcome and writes a report.
//!
//! The steps are:
//!
//! 1. Measure the *floor*: the latency of the disk and the network without Margay. This is done only if the nodes are
//!    started for the run.
//! 2. Start the cluster or connect to it, and wait until it is ready.
//! 3. Read each Raft group's *total*: the number of commands that it has applied.
//! 4. Run the load.
//! 5. Read the totals again. Each must have grown by exactly the number of commands that the clients counted.
//! 6. Check that the replicas agree.
//! 7. Write the report.
//!
//! Steps 3, 5 and 6 are skipped if checking is turned off. Steps 3 and 5 also require the state machine `bench`.
//!
//! If nodes were started for the run, dropping the `Cluster` kills them and removes their data. This also happens after
//! a failure.

use crate::checks::agreement::{Agreement, await_catch_up, check_all_groups, hex};
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::host::facts::Host;
use crate::host::floor::{FloorSummary, measure_summary};
use crate::load::coordinator;
use crate::load::results::LoadResult;
use crate::load::worker::RunTally;
use crate::options::{Output, Run};
use crate::plan::rate::Rate;
use crate::plan::target::Target;
use crate::reports::directory::ReportDirectory;
use crate::reports::report::{
    CheckReport, FloorUs, Report, ServerVersion, Topology, WorkloadShape,
};
use crate::reports::report_text;
use crate::reports::verdict::{self, require_valid};
use crate::reports::write_time::WriteTime;
use crate::servers::build;
use crate::servers::cluster::{self, Cluster, NodeFacts};
use crate::servers::processes::Processes;
use crate::stop::StopFlag;
use margay_client::blocking::Client;
use margay_client::clock::now_ns;
use margay_machine::{Decode, Encode, Query};
use margay_resources::bench::{Bench, GrandTotal, Total};
use margay_types::GroupId;
use margay_wire::client::QueryLevel;
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for the requests that read the totals. It is long because a disk may still be busy with the load's
/// writes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A cluster that is ready for load, with the information about it that goes into the report.
#[derive(Debug)]
pub(crate) struct Testbed {
    cluster: Cluster,
    facts: NodeFacts,
    floor: Option<FloorSummary>,
    /// The id of the current round, if the run is part of an A/B comparison such as `--pair`.
    pub(crate) round: Option<String>,
}

/// Performs one run and prints its progress and results. Once there are measurements, they are reported even if a later
/// step fails.
pub(crate) fn run(options: &Run) -> Result<(), Failure> {
    let console = Console::new(options.output);
    let stop = StopFlag::on_signals()?;
    let out = ReportDirectory::for_one_run(options.out.as_deref(), options.output)?;
    let mut testbed = prepare(options, console, &stop)?;
    let (report, outcome) = testbed.measure(options, out.as_ref(), console, &stop)?;
    print_report(console, &report);
    console.print_status(&report_text::durability_line(
        &report,
        out.as_ref().map(ReportDirectory::path),
    ));
    if console.output() == Output::Json {
        console.print_result(&report.json())?;
    }
    outcome?;
    Failure::first_of(
        require_valid(&report),
        require_within_limits(options, &report),
    )
}

impl Testbed {
    /// Restarts the nodes that were started for the run, with the settings of `options`. The nodes keep their data.
    pub(crate) fn restart(&mut self, options: &Run, stop: &StopFlag) -> Result<(), Failure> {
        self.cluster.restart(options, stop)?;
        self.facts = self.cluster.node_facts();
        Ok(())
    }

    /// Runs the load once, and saves the report in `out`, if that is given.
    ///
    /// Returns an error if the run failed before anything was measured. Otherwise returns the report, together with the
    /// outcome of the run, which may still be a failure.
    pub(crate) fn measure(
        &mut self,
        options: &Run,
        out: Option<&ReportDirectory>,
        console: Console,
        stop: &StopFlag,
    ) -> Result<(Report, Result<(), Failure>), Failure> {
        let before = query_totals(&self.cluster, options)?;
        let (load, tally) = coordinator::drive(&mut self.cluster, options, console, stop)?;
        let newest_map = tally.as_ref().ok().and_then(|it| it.map.as_ref());
        if let Some(newest_map) = newest_map.filter(|_| self.cluster.processes().is_none()) {
            self.cluster.refresh_map(newest_map);
        }
        let verified =
            tally.and_then(|it| run_final_checks(&self.cluster, options, it, &before, stop));
        let mut report = report(options, self, &load, verified.clone().unwrap_or_default());
        let outcome = load.finish_report(&mut report, verified.map(drop), out);
        Ok((report, outcome))
    }
}

/// Fails if a condition of `--fail-if` is true.
pub(crate) fn require_within_limits(options: &Run, report: &Report) -> Result<(), Failure> {
    let missed = verdict::missed_limits(&options.fail_if, &report.operations);
    if missed.is_empty() {
        return Ok(());
    }
    let failure = Failure::new(Exit::ConditionFalse, "a condition of --fail-if is true");
    Err(failure.with("found", missed.join("\n")))
}

/// Runs the final checks after the load has ended. `before` has the totals from before the load. Returns `None` if
/// checking is turned off.
fn run_final_checks(
    cluster: &Cluster,
    options: &Run,
    mut tally: RunTally,
    before: &BTreeMap<GroupId, u64>,
    stop: &StopFlag,
) -> Result<Option<CheckReport>, Failure> {
    if !options.is_checked() {
        return Ok(None);
    }
    // If the nodes were started for the run, some may still be recovering from an injected fault or a disk stall. Wait
    // until they have caught up.
    if cluster.directory().is_some() {
        await_catch_up(cluster, &tally.highest_indexes, stop)?;
    }
    let after = query_totals(cluster, options)?;
    check_final_state(cluster, &mut tally, (before, &after), stop).map(Some)
}

/// Starts the cluster or connects to it, and waits until it is ready for load. Prints each completed step.
pub(crate) fn prepare(
    options: &Run,
    console: Console,
    stop: &StopFlag,
) -> Result<Testbed, Failure> {
    let Some(nodes) = options.nodes_to_spawn() else {
        let started_ns = now_ns();
        let cluster = Cluster::connect(options, stop)?;
        let facts = cluster.node_facts();
        let host = Host::of(None);
        print_header(console, &facts.version, &host);
        cluster::print_ready(console, &cluster, &facts, elapsed_since(started_ns));
        if options.contradicts_group_count(cluster.groups().len()) {
            let line = "note    the keyspace exists already, so --groups has no effect";
            console.print_status(line);
        }
        let (groups, shards) = (cluster.groups().len(), facts.shards);
        if groups < shards * cluster.map().nodes.len() && shards > 1 && !options.target.is_kv() {
            let remedy = format!(
                "take a new --keyspace, --groups {} and as many --clients",
                8 * shards
            );
            console.print_status(&format!(
                "note    with {groups} groups, some shards lead none: {remedy}"
            ));
        }
        return Ok(Testbed {
            cluster,
            facts,
            floor: None,
            round: None,
        });
    };
    let processes = Processes::prepare(nodes, options.server.as_deref(), &options.nodes)?;
    let host = Host::of(Some(processes.directory()));
    let version = processes.version().unwrap_or_default();
    print_header(console, &version, &host);
    // Measure the floor before the nodes start, so that they do not use the disk at the same time. `nodes.parent` is
    // set only by the subcommand `tune`, which skips the floor to save time.
    let measures_floor = options.nodes.parent.is_none();
    let floor = measures_floor
        .then(|| measure_summary(processes.directory()))
        .transpose()?;
    let started_ns = now_ns();
    let cluster = Cluster::spawn(processes, options, stop)?;
    let facts = cluster.node_facts();
    cluster::print_ready(console, &cluster, &facts, elapsed_since(started_ns));
    if let Some(floor) = floor {
        console.print_status(&report_text::floor(floor));
        console.print_status(&report_text::caveat(&host));
    }
    Ok(Testbed {
        cluster,
        facts,
        floor,
        round: None,
    })
}

/// Prints the server's version and the host. Also warns about unoptimised builds, so that the user learns at once that
/// the run is useless as a measurement.
fn print_header(console: Console, version: &str, host: &Host) {
    console.print_status(&report_text::header_line(
        &ServerVersion::parse(version),
        host,
    ));
    if let Some(warning) = build::warning(&build::unoptimised_programs(version)) {
        console.print_status(&format!(
            "note    this is not a valid measurement: {warning}"
        ));
    }
}

fn elapsed_since(started_ns: u64) -> Duration {
    Duration::from_nanos(now_ns().saturating_sub(started_ns))
}

/// Queries the total of every group. Returns an empty map if checking is turned off, or if the state machine is not
/// `bench`.
fn query_totals(cluster: &Cluster, options: &Run) -> Result<BTreeMap<GroupId, u64>, Failure> {
    let mut totals = BTreeMap::new();
    if !options.is_checked() || !options.target.is_bench() {
        return Ok(totals);
    }
    let to_failure = |error| Failure::of_client("read the totals", &error);
    let options = margay_client::Options::default();
    let mut client =
        Client::connect(cluster.endpoints(), options, REQUEST_TIMEOUT).map_err(to_failure)?;
    let mut query_bytes = Vec::new();
    Total {}.encode(&mut query_bytes);
    for group in cluster.groups() {
        let operation = <Total as Query<Bench>>::OPERATION;
        let reply = client
            .query(
                (*group, None),
                operation,
                QueryLevel::Linearizable,
                &query_bytes,
            )
            .map_err(to_failure)?;
        let total = GrandTotal::decode(&reply.bytes).map_err(|error| {
            to_failure(margay_client::ClientError::BadAnswer(error.to_string()))
        })?;
        totals.insert(*group, total.total.get());
    }
    Ok(totals)
}

/// Checks the state after the load. Each group's total must have grown, from `before` to `after`, by the number of
/// commands that the clients counted. The replicas must agree.
fn check_final_state(
    cluster: &Cluster,
    tally: &mut RunTally,
    (before, after): (&BTreeMap<GroupId, u64>, &BTreeMap<GroupId, u64>),
    stop: &StopFlag,
) -> Result<CheckReport, Failure> {
    for (group, total) in after {
        let before = before.get(group).copied().unwrap_or_default();
        let counted = tally.applied_counts.get(group).copied().unwrap_or_default();
        tally
            .checker
            .check_total_growth(*group, (before, *total), counted);
    }
    tally.checker.verdict()?;
    let agreement: Agreement =
        check_all_groups(cluster, &tally.highest_indexes, stop).map_err(|failure| {
            // If a node's process has exited, that is the most likely reason why its replica does not answer.
            let outcome = cluster.processes().map(Processes::check_alive);
            match outcome {
                Some(Err(outcome)) => {
                    let outcome = outcome.to_string();
                    failure.with("because", outcome.trim_start_matches("loadgen: "))
                }
                Some(Ok(())) | None => failure,
            }
        })?;
    Ok(CheckReport {
        commands: tally.applied_counts.values().sum(),
        items: tally.acknowledged_items,
        applied_exactly_once: true,
        replicas_agree: true,
        index: agreement.index.number(),
        replicas: agreement.replicas,
        members: agreement.members,
        effect_chain: hex(&agreement.hash),
        repeated: tally.checker.repeats_compared(),
    })
}

/// Builds the report from the results of the load and the description of the cluster.
fn report(
    options: &Run,
    testbed: &Testbed,
    load: &LoadResult,
    check: Option<CheckReport>,
) -> Report {
    let (cluster, facts) = (&testbed.cluster, &testbed.facts);
    let set_by_user = options.nodes.set.iter().cloned();
    let settings = set_by_user.chain(facts.settings.clone()).collect();
    let program = cluster
        .processes()
        .map(|it| it.program().display().to_string());
    Report {
        server: program.or_else(|| Some(options.endpoints.join(","))),
        profile: options.nodes.profile.clone(),
        write_time: WriteTime::new(load.stage_times, &settings),
        settings,
        margay: ServerVersion::parse(&facts.version),
        host: Host::of(cluster.directory()),
        cluster: topology(cluster, facts, options),
        floor: testbed.floor.map(|floor| FloorUs {
            sync_write_us_p50: floor.sync_write_us_p50,
            round_trip_us_p50: floor.round_trip_us_p50,
        }),
        durable: facts.durable,
        driver: facts.driver.clone(),
        check,
        unoptimised: build::unoptimised_programs(&facts.version),
        round: testbed.round.clone(),
        ..load.report(workload_shape(options))
    }
}

fn topology(cluster: &Cluster, facts: &NodeFacts, options: &Run) -> Topology {
    Topology {
        spawned: cluster.processes().is_some(),
        nodes: cluster.map().nodes.len(),
        shards: facts.shards,
        groups: cluster.groups().len(),
        machine: cluster.machine(),
        tls: match cluster.processes() {
            Some(_) => options.tls.is_required_by_started_nodes(),
            None => options.tls.is_enabled(),
        },
    }
}

fn workload_shape(options: &Run) -> WorkloadShape {
    let queue = Some(&options.target).filter(|it| it.is_queue());
    let keyed = Some(&options.target).filter(|it| it.has_keys());
    WorkloadShape {
        keys: keyed.map(Target::keys),
        key_bytes: keyed.map(Target::key_bytes),
        skew: keyed.map(|it| it.skew().to_string()),
        batch: queue.map(Target::batch),
        outstanding: queue.map(Target::outstanding),
        clients: options.clients,
        in_flight: options.in_flight,
        size_bytes: options.size,
        incompressible: options.incompressible,
        reads: options.reads,
        level: options.level().name(),
        read_from: options.read_target().name(),
        rate_per_s: options.rate.map(Rate::per_s),
        arrival: options.rate.map(|_| options.arrival().name()),
        warmup_s: options.warmup.as_secs_f64(),
        duration_s: options.duration.as_secs_f64(),
        connections: options.connections(),
        threads: options.threads,
        patience_s: options.patience.map(|it| it.as_secs_f64()),
        fault: options.fault.iter().map(ToString::to_string).collect(),
        ..WorkloadShape::default()
    }
}

/// Prints the results of a run, its warnings and its verdict.
pub(crate) fn print_report(console: Console, report: &Report) {
    console.print_status(&report_text::table(report));
    if report.cluster.machine == "bench" {
        console.print_status(
            "note     the machine `bench` stores nothing; --machine map --keys 1M loads one that does",
        );
    }
    for fault in &report.faults {
        console.print_status(&format!("fault    {fault}"));
    }
    for remark in report_text::warnings(report) {
        console.print_status(&remark);
    }
    if let Some(write) = &report.write_time {
        console.print_status(&report_text::write_time(write));
    }
    if let Some(generator) = &report.generator {
        console.print_status(&report_text::generator(generator, &report.workload));
    }
    if let Some(line) = report_text::cpu_usage_line(report) {
        console.print_status(&line);
    }
    if let Some(verdict) = &report.verdict {
        console.print_status(&format!("verdict  {}", verdict.text));
    }
    if let Some(check) = &report.check {
        console.print_status(&report_text::check_line(check));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::report::GeneratorReport;
    use crate::reports::report::tests::report;

    fn open_loop_report(valid: bool) -> Report {
        let generator = GeneratorReport {
            late_us_p99: 812.4,
            late_us_max: 900.0,
            valid,
            late_count: 7,
            waited_count: 0,
            unsent_count: 0,
            refused_count: 0,
        };
        Report {
            generator: Some(generator),
            ..report()
        }
    }

    #[test]
    fn a_late_generator_causes_exit_code_11() {
        let failure = require_valid(&open_loop_report(false))
            .expect_err("its numbers are the generator's too");
        assert_eq!(failure.exit().number(), 11);
        assert!(failure.to_string().contains("by 812 us"), "{failure}");
        assert_eq!(require_valid(&open_loop_report(true)), Ok(()));
        assert_eq!(
            require_valid(&report()),
            Ok(()),
            "a closed loop has no schedule"
        );
    }

    #[test]
    fn an_invalid_run_names_a_missed_limit_too() {
        let missed = Failure::new(Exit::ConditionFalse, "missed").with("found", "p99 is 12 ms");
        let both =
            Failure::first_of(require_valid(&open_loop_report(false)), Err(missed)).unwrap_err();
        assert_eq!(both.exit(), Exit::Invalid);
        assert!(both.to_string().contains("p99 is 12 ms"), "{both}");
    }

    #[test]
    fn a_run_whose_writes_all_failed_is_invalid() {
        let mut report = report();
        let write = report.operations.write.as_mut().unwrap();
        (write.count, write.errors) = (0, 9);
        assert_eq!(require_valid(&report).unwrap_err().exit(), Exit::Invalid);
    }

    /// A busy generator is tolerated if the nodes share its host, because such a run is no real measurement anyway.
    #[test]
    fn a_busy_generator_invalidates_only_a_run_on_an_existing_cluster() {
        let mut report = report();
        report.client_busy = Some(0.96);
        assert_eq!(require_valid(&report), Ok(()));
        report.cluster.spawned = false;
        let failure = require_valid(&report).expect_err("it measured itself");
        assert_eq!(failure.exit().number(), 11);
        assert!(failure.to_string().contains("96 %"), "{failure}");
    }

    #[test]
    fn a_run_whose_generator_was_suspended_is_invalid() {
        let mut report = report();
        report.cluster.spawned = false;
        assert_eq!(require_valid(&report), Ok(()));
        report.client_stalled_s = Some(2.0);
        let failure = require_valid(&report).expect_err("it measured itself");
        assert_eq!(failure.exit().number(), 11);
        assert!(failure.to_string().contains("2.0 s"), "{failure}");
        report
            .operations
            .write
            .as_mut()
            .unwrap()
            .latency_us
            .as_mut()
            .unwrap()
            .max = 9.7e6;
        assert_eq!(
            require_valid(&report),
            Ok(()),
            "the cluster was down for much longer"
        );
    }
}
