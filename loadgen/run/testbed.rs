//! Prepares a cluster for load, fits the load to it, and measures it once or several times.

use super::final_check::FinalCheck;
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::host::cores::{HostCores, require_pinnable};
use crate::host::facts::Host;
use crate::host::floor::{FloorSummary, measure_summary};
use crate::load::coordinator;
use crate::load::results::LoadResult;
use crate::options::Run;
use crate::plan::cores::{Pin, list_text};
use crate::plan::rate::Rate;
use crate::plan::sizing::ClusterSize;
use crate::plan::target::Target;
use crate::reports::directory::{ReportDirectory, wall_time};
use crate::reports::parts::{ClockReadings, PartRecord, RunIdentity};
use crate::reports::report::{BUSY_MAX, CheckReport, FloorUs, Report, ServerVersion, Topology};
use crate::reports::report_text;
use crate::reports::workload_shape::WorkloadShape;
use crate::reports::write_time::{Saturation, WriteTime};
use crate::servers::build;
use crate::servers::cluster::{self, Cluster, NodeFacts};
use crate::servers::coverage::Coverage;
use crate::servers::leadership::LeaderCounts;
use crate::servers::processes::Processes;
use crate::stop::StopFlag;
use margay_client::clock::now_ns;
use std::collections::BTreeMap;
use std::net::ToSocketAddrs;
use std::time::Duration;

/// A cluster that is ready for load, with the information about it that goes into the report.
#[derive(Debug)]
pub(crate) struct Testbed {
    cluster: Cluster,
    facts: NodeFacts,
    floor: Option<FloorSummary>,
    /// The id of the current round, if the run is part of an A/B comparison such as `--pair`.
    pub(crate) round: Option<String>,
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
        let options = &self.sized(options)?;
        let mut part = self.part_record(options);
        let mut check = FinalCheck::begin(&self.cluster, options)?;
        let (load, tally) = coordinator::drive(&mut self.cluster, options, console, stop)?;
        let newest_map = tally.as_ref().ok().and_then(|it| it.map.as_ref());
        if let Some(newest_map) = newest_map.filter(|_| self.cluster.processes().is_none()) {
            self.cluster.refresh_map(newest_map);
        }
        let verified = tally.and_then(|it| check.finish(&self.cluster, &it, stop));
        if let Some(part) = &mut part {
            part.check_failed = verified
                .as_ref()
                .is_err_and(|it| it.exit() == Exit::ConditionFalse);
            part.totals = check.into_totals();
        }
        let checked = verified.clone().unwrap_or_default();
        let mut report = Report {
            part,
            ..report(options, self, &load, checked)
        };
        let outcome = load.finish_report(&mut report, verified.map(drop), out);
        Ok((report, outcome))
    }

    /// Returns `options` with numbers in place of `auto`, and with one core for each thread if the threads are pinned.
    /// Fails if the threads cannot be pinned.
    pub(crate) fn sized(&self, options: &Run) -> Result<Run, Failure> {
        let shard_cores = options.nodes.shard_cores();
        let mut cores = HostCores::detect()?.free(&shard_cores);
        // Nodes choose the lowest cores by default, so the generator begins with the highest.
        cores.reverse();
        let free_count = match (&options.pin, self.cluster.processes()) {
            (Some(Pin::Cores(listed)), _) => {
                cores.clone_from(listed);
                listed.len()
            }
            // Started shards without a list of cores need processor time all the same.
            (_, Some(_)) if shard_cores.is_empty() => {
                cores.len().saturating_sub(self.size().groups() as usize)
            }
            (Some(Pin::Auto) | None, _) => cores.len(),
        };
        let mut sized = options.sized(self.size(), self.cluster.groups().len(), free_count);
        sized
            .validate()
            .map_err(|text| Failure::new(Exit::Usage, text))?;
        if options.pin.is_some() {
            let own = cores.get(..sized.threads().into()).ok_or_else(|| {
                Failure::new(
                    Exit::Usage,
                    "--pin auto finds fewer free cores than there are --threads",
                )
                .with("free physical cores", cores.len())
                .remedy("lower --threads, or name the cores")
            })?;
            require_pinnable(own)?;
            sized.pin = Some(Pin::Cores(own.to_vec()));
        }
        Ok(sized)
    }

    /// Prints a note for each way in which the load leaves a part of the cluster idle. `sized` is a result of
    /// [`Self::sized`].
    pub(crate) fn print_load(&self, sized: &Run, console: Console) {
        if sized.contradicts_group_count(self.size(), self.cluster.groups().len()) {
            let note =
                "the keyspace exists already, so --groups has no effect: take a new --keyspace";
            console.print_status(&format!("note    {note}"));
        }
        for note in self.coverage(sized).notes(!sized.target.is_kv()) {
            console.print_status(&format!("note    {note}"));
        }
    }

    fn size(&self) -> ClusterSize {
        ClusterSize::of(self.cluster.map())
    }

    fn coverage(&self, sized: &Run) -> Coverage {
        Coverage::new(self.cluster.map(), self.cluster.groups(), sized.clients())
    }

    /// Returns the record for `loadgen merge`, still without the results of the check. Returns `None` without `--part`.
    fn part_record(&self, sized: &Run) -> Option<PartRecord> {
        Some(PartRecord {
            part: sized.part?,
            run: RunIdentity {
                cluster_id: self.cluster.map().cluster.to_string(),
                keyspace: self.cluster.keyspace().to_owned(),
                start_at_s: sized.start_at?.as_secs_f64(),
                checked: sized.is_checked(),
                load: WorkloadShape {
                    threads: 0,
                    connections: 0,
                    ..workload_shape(sized)
                },
            },
            fail_if: sized.fail_if.iter().map(|it| it.text.clone()).collect(),
            host_name: rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned(),
            clock: ClockReadings::take(self.cluster.addresses(), wall_time),
            check_failed: false,
            totals: BTreeMap::new(),
        })
    }
}

/// Starts the cluster or connects to it, and waits until it is ready for load. Prints each completed step.
pub(crate) fn prepare(
    options: &Run,
    console: Console,
    stop: &StopFlag,
) -> Result<Testbed, Failure> {
    let testbed = match options.nodes_to_spawn() {
        Some(nodes) => spawn(nodes, options, console, stop)?,
        None => connect(options, console, stop)?,
    };
    let sized = testbed.sized(options)?;
    if options.has_auto() || options.pin.is_some() || options.part.is_some() {
        console.print_status(&load_line(&sized));
    }
    testbed.print_load(&sized, console);
    Ok(testbed)
}

fn connect(options: &Run, console: Console, stop: &StopFlag) -> Result<Testbed, Failure> {
    let started_ns = now_ns();
    let cluster = Cluster::connect(options, stop)?;
    let facts = cluster.node_facts();
    print_header(console, &facts.version, &Host::of(None));
    cluster::print_ready(console, &cluster, &facts, elapsed_since(started_ns));
    Ok(Testbed {
        cluster,
        facts,
        floor: None,
        round: None,
    })
}

fn spawn(nodes: u16, options: &Run, console: Console, stop: &StopFlag) -> Result<Testbed, Failure> {
    let processes = Processes::prepare(nodes, options.server.as_deref(), &options.nodes)?;
    let host = Host::of(Some(processes.directory()));
    let version = processes.version().unwrap_or_default();
    print_header(console, &version, &host);
    // Measure the floor before the nodes start, so that they do not use the disk at the same time. `nodes.parent` is
    // set only by the subcommands `tune` and `scale`, which skip the floor to save time.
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

/// Formats the numbers that `auto`, `--pin` and `--part` have resulted in.
fn load_line(sized: &Run) -> String {
    let own = sized.part_share();
    let mut line = format!(
        "load    --clients {} --threads {}",
        own.clients(),
        own.threads()
    );
    if let Some(Pin::Cores(cores)) = &own.pin {
        line += &format!(" --pin {}", list_text(cores));
    }
    if let Some(part) = own.part {
        line += &format!(
            ", as part {part} of {} clients; it waits for --start-at",
            sized.clients()
        );
    }
    line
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
    let measured = load.report(workload_shape(&options.part_share()));
    let are_nodes_local = program.is_some() || options.endpoints.iter().all(|it| is_loopback(it));
    let saturation = if are_nodes_local && measured.host_busy > Some(BUSY_MAX) {
        Some(Saturation::Host)
    } else {
        let busiest = measured.shard_usage.map(|it| it.busiest);
        (busiest > Some(BUSY_MAX)).then_some(Saturation::Shard)
    };
    Report {
        server: program.or_else(|| Some(options.endpoints.join(","))),
        profile: options.nodes.profile.clone(),
        write_time: WriteTime::new(load.stage_times, &settings, saturation),
        settings,
        margay: ServerVersion::parse(&facts.version),
        host: Host::of(cluster.directory()),
        cluster: topology(cluster, facts, options),
        floor: testbed.floor.map(|floor| FloorUs {
            sync_write_us_p50: floor.sync_write_us_p50,
            round_trip_us_p50: floor.round_trip_us_p50,
        }),
        durable: facts.durable.map(str::to_owned),
        driver: facts.driver.clone(),
        check,
        unoptimised: build::unoptimised_programs(&facts.version),
        round: testbed.round.clone(),
        coverage: Some(testbed.coverage(options)),
        leaders: cluster
            .processes()
            .is_none()
            .then(|| LeaderCounts::ask(cluster)),
        client_cores: match &options.pin {
            Some(Pin::Cores(cores)) => cores.clone(),
            Some(Pin::Auto) | None => Vec::new(),
        },
        ..measured
    }
}

/// Returns whether `endpoint` resolves to a loopback address.
fn is_loopback(endpoint: &str) -> bool {
    let addresses = endpoint.to_socket_addrs();
    addresses.is_ok_and(|mut all| all.all(|it| it.ip().is_loopback()))
}

fn topology(cluster: &Cluster, facts: &NodeFacts, options: &Run) -> Topology {
    Topology {
        spawned: cluster.processes().is_some(),
        nodes: cluster.map().nodes.len(),
        shards: facts.shards,
        groups: cluster.groups().len(),
        machine: cluster.machine().to_owned(),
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
        clients: options.clients(),
        in_flight: options.in_flight,
        size_bytes: options.size,
        incompressible: options.incompressible,
        reads: options.reads,
        level: options.level().name().to_owned(),
        read_from: options.read_target().name().to_owned(),
        rate_per_s: options.rate.map(Rate::per_s),
        arrival: options.rate.map(|_| options.arrival().name().to_owned()),
        warmup_s: options.warmup.as_secs_f64(),
        duration_s: options.duration.as_secs_f64(),
        connections: options.connections(),
        threads: options.threads(),
        patience_s: options.patience.map(|it| it.as_secs_f64()),
        fault: options.fault.iter().map(ToString::to_string).collect(),
        ..WorkloadShape::default()
    }
}
