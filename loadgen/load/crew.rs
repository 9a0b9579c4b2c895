//! Drives the load with one or more threads, and adds up what they measured.
//!
//! The calling thread sends no load. It reads what the processes have used and carries out faults, both of which would
//! make a sending thread late.

use crate::checks::repeat::Members;
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::load::gate::Gate;
use crate::load::measure::{Measured, used};
use crate::load::worker::{Assignment, Tallied, Worker, nanoseconds};
use crate::options::Run;
use crate::reports::directory::wall_time;
use crate::servers::cluster::Cluster;
use crate::servers::faults::{Faults, Inflicted};
use crate::servers::processes::Processes;
use crate::servers::usage::{self, Cores};
use crate::stop::Stop;
use margay_client::clock::now_ns;
use margay_types::NodeId;
use margay_wire::admin::CommandTimes;
use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

/// The shortest pause of the calling thread in the measured time: so often a fault looks for its victim.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Its longest pause. The gate wakes it earlier if anything happens.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The results of the measured time.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) measured: Measured,
    /// When it started, since the epoch.
    pub(crate) started: Duration,
    pub(crate) server_cpu: Option<Duration>,
    pub(crate) client_cpu: Option<Duration>,
    pub(crate) server_resident_bytes_max: Option<u64>,
    /// How many bytes all nodes wrote to their disks.
    pub(crate) server_written_bytes: Option<u64>,
    /// The shares of this machine's time that were busy, and stolen.
    pub(crate) cores: Option<(f64, f64)>,
    pub(crate) faults: Vec<Inflicted>,
    /// Of all nodes that told them at both ends of the measured time.
    pub(crate) times: CommandTimes,
}

/// Fails if nothing was measured. A later failure stands in place of the tally.
type Driven<Results> = Result<(Results, Result<Tallied, Failure>), Failure>;

/// What was used up to one moment.
struct Reading {
    wall_time: Duration,
    server_cpu: Option<Duration>,
    client_cpu: Option<Duration>,
    written_bytes: Option<u64>,
    cores: Option<Cores>,
    times: BTreeMap<NodeId, CommandTimes>,
}

/// Ends the run if its thread panics. Otherwise the others would wait for it for ever.
struct Alarm<'a>(&'a Gate);

/// Opens the sessions, warms up, measures, and closes them.
pub(crate) fn drive(
    cluster: &mut Cluster,
    options: &Run,
    console: Console,
    stop: &Stop,
) -> Driven<Load> {
    let gate = &Gate::new(options.threads, stop);
    let mut faults = Faults::new(&options.fault, options.duration);
    let (parts, before, after) = thread::scope(|scope| {
        let _alarm = Alarm(gate);
        let mut threads = Vec::new();
        for assignment in assignments(cluster, options) {
            let thread = thread::Builder::new()
                .name(format!("load-{}", assignment.thread))
                .spawn_scoped(scope, move || work(&assignment, console, gate));
            threads
                .push(thread.map_err(|error| gate.fail(Failure::of_io("start a thread", &error)))?);
        }
        let start_ns = await_start(gate, options.warmup)?;
        let before = Reading::now(cluster, options);
        if let Err(failure) = await_end(gate, cluster, &mut faults, start_ns) {
            gate.fail(failure);
        }
        let after = Reading::now(cluster, options);
        let parts = threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)));
        Ok::<_, Failure>((parts.collect::<Result<Vec<_>, _>>()?, before, after))
    })?;
    console.end_progress();
    let all = parts.into_iter().reduce(|(measured, tallied), other| {
        (
            measured.merged(other.0),
            tallied.and_then(|it| Ok(it.merged(other.1?))),
        )
    });
    let (measured, tallied) = all.expect("a run has a thread");
    let written = after.written_bytes.zip(before.written_bytes);
    let cores = after.cores.zip(before.cores);
    let times = after
        .times
        .iter()
        .filter_map(|(node, it)| Some(it.since(*before.times.get(node)?)));
    let load = Load {
        times: times.fold(CommandTimes::default(), CommandTimes::plus),
        faults: faults.inflicted_by(measured.elapsed_s),
        measured,
        started: before.wall_time,
        server_cpu: used(after.server_cpu, before.server_cpu),
        client_cpu: used(after.client_cpu, before.client_cpu),
        server_resident_bytes_max: cluster.processes().and_then(Processes::resident_bytes_max),
        server_written_bytes: written.map(|(after, before)| after.saturating_sub(before)),
        cores: cores.and_then(|(after, before)| after.shares_since(before)),
    };
    Ok((load, gate.check().and(tallied)))
}

/// Divides the load. Each group gets as many clients as it would with one thread.
fn assignments(cluster: &Cluster, options: &Run) -> Vec<Assignment> {
    // Only repeats need the leaders, and asking a node that is down takes seconds.
    let leaders = options.is_checked().then(|| cluster.leaders());
    let members = |group| Members {
        leader: leaders.as_ref().and_then(|it| it.get(&group).copied()),
        addresses: cluster.members(group),
    };
    let mut groups = cluster.groups().iter().copied().cycle();
    let assignment = |thread| {
        let options = options.part(thread);
        Assignment {
            thread,
            endpoints: cluster.endpoints().to_vec(),
            groups: (0..options.clients).map_while(|_| groups.next()).collect(),
            members: cluster
                .groups()
                .iter()
                .map(|it| (*it, members(*it)))
                .collect(),
            options,
        }
    };
    (0..options.threads).map(assignment).collect()
}

fn work(assignment: &Assignment, console: Console, gate: &Gate) -> Driven<Measured> {
    let _alarm = Alarm(gate);
    let fail = |failure| gate.fail(failure);
    let mut worker = Worker::open(assignment, console, gate).map_err(fail)?;
    let start_ns = worker.warm_up().map_err(fail)?;
    let (measured, ended) = worker.measure(start_ns);
    gate.on_measured();
    Ok((measured, ended.and_then(|()| worker.finish()).map_err(fail)))
}

/// Waits for the start of the measured time, and returns it.
fn await_start(gate: &Gate, warmup: Duration) -> Result<u64, Failure> {
    loop {
        let start_ns = gate
            .begin_ns()
            .map_or(u64::MAX, |it| it + nanoseconds(warmup));
        let Some(left_ns) = start_ns.checked_sub(now_ns()) else {
            return Ok(start_ns);
        };
        gate.check()?;
        thread::park_timeout(Duration::from_nanos(left_ns).min(PAUSE_MAX));
    }
}

/// Carries out the faults, until all threads have measured and all nodes are back.
fn await_end(
    gate: &Gate,
    cluster: &mut Cluster,
    faults: &mut Faults,
    start_ns: u64,
) -> Result<(), Failure> {
    let now = || Duration::from_nanos(now_ns() - start_ns);
    while !gate.is_measured() || faults.due().is_some() {
        gate.check()?;
        let left = faults
            .due()
            .map_or(PAUSE_MAX, |due| due.saturating_sub(now()));
        thread::park_timeout(left.clamp(PAUSE_MIN, PAUSE_MAX));
        faults.on_time(cluster, now)?;
    }
    Ok(())
}

impl Reading {
    fn now(cluster: &Cluster, options: &Run) -> Self {
        // A killed node takes its counters with it, and the sum of the others would pass for the whole.
        let processes = cluster.processes().filter(|_| options.fault.is_empty());
        Self {
            wall_time: wall_time(),
            server_cpu: processes.and_then(Processes::cpu_time),
            client_cpu: usage::cpu_time("self"),
            written_bytes: processes.and_then(Processes::written_bytes),
            cores: Cores::now(),
            times: match options.fault.is_empty() {
                true => cluster.command_times(),
                false => BTreeMap::new(),
            },
        }
    }
}

impl Drop for Alarm<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0
                .fail(Failure::new(Exit::NotReached, "a thread has panicked"));
        }
    }
}
