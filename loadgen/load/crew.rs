//! Drives the load with one or more threads, and adds up what they measured.
//!
//! The calling thread sends no load. It reads what the processes have used and carries out faults, both of which would
//! make a sending thread late.

use crate::checks::repeat::Members;
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::load::gate::Gate;
use crate::load::measure::Measured;
use crate::load::results::{Load, Reading};
use crate::load::worker::{Assignment, Tallied, Worker, nanoseconds};
use crate::options::Run;
use crate::servers::cluster::Cluster;
use crate::servers::faults::Faults;
use crate::servers::processes::Processes;
use crate::stop::Stop;
use margay_client::clock::now_ns;
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

/// The shortest pause of the calling thread in the measured time: so often a fault looks for its victim.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Its longest pause. The gate wakes it earlier if anything happens.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Fails if nothing was measured. A later failure stands in place of the tally.
type Driven<Results> = Result<(Results, Result<Tallied, Failure>), Failure>;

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
    let inflicted = faults.inflicted_by(measured.elapsed_s);
    let mut load = Load::between(&before, &after, measured);
    load.faults = inflicted;
    load.server_resident_bytes_max = cluster.processes().and_then(Processes::resident_bytes_max);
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

impl Drop for Alarm<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0
                .fail(Failure::new(Exit::NotReached, "a thread has panicked"));
        }
    }
}
