//! Runs the load on one or more worker threads, and merges their measurements.
//!
//! The calling thread is the *coordinator*, and sends no load. It samples the resource usage of the processes, and
//! injects faults such as killing a node. On a worker thread, either task would delay the load.

use crate::checks::repeat::Members;
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::host::cores::restrict_this_thread;
use crate::load::measure::Measurement;
use crate::load::results::{LoadResult, UsageSample};
use crate::load::run_barrier::RunBarrier;
use crate::load::worker::{Assignment, RunTally, Worker, nanoseconds};
use crate::options::Run;
use crate::plan::cores::Pin;
use crate::reports::directory::wall_time;
use crate::servers::cluster::Cluster;
use crate::servers::faults::FaultInjector;
use crate::servers::processes::Processes;
use crate::stop::StopFlag;
use margay_client::clock::now_ns;
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

/// The shortest timeout of the coordinator's wait for the next fault. If a fault targets a leader or a follower and no
/// node has that role yet, the coordinator retries at this interval.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The longest pause of the coordinator. The `RunBarrier` wakes it earlier when the state of the run changes.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A pair of the measurements and the `RunTally`, which holds the counts for the final correctness check.
///
/// The outer error means that the run failed before anything was measured. The inner error is a later failure, after
/// which the measurements can still be reported.
type DriveResult<Results> = Result<(Results, Result<RunTally, Failure>), Failure>;

/// Fails the run if the thread that holds this guard panics. Without the guard, the other threads would wait forever
/// for the thread that panicked.
struct PanicGuard<'a>(&'a RunBarrier);

/// Runs this generator's part of the load: opens the sessions, warms up, measures, and closes the sessions. `options`
/// must not contain `auto`.
pub(crate) fn drive(
    cluster: &mut Cluster,
    options: &Run,
    console: Console,
    stop: &StopFlag,
) -> DriveResult<LoadResult> {
    // From here on only the monotonic clock counts, so a step of the wall clock does not move the start.
    let to_monotonic =
        |time| (now_ns() + nanoseconds(time)).saturating_sub(nanoseconds(wall_time()));
    let barrier = &RunBarrier::new(options.threads(), options.start_at.map(to_monotonic), stop);
    let mut faults = FaultInjector::new(&options.fault, options.duration);
    let (parts, before, after) = thread::scope(|scope| {
        let _guard = PanicGuard(barrier);
        let mut threads = Vec::new();
        for assignment in assignments(cluster, options) {
            let thread = thread::Builder::new()
                .name(format!("load-{}", assignment.thread))
                .spawn_scoped(scope, move || run_worker(&assignment, console, barrier));
            threads.push(
                thread.map_err(|error| barrier.fail(Failure::of_io("start a thread", &error)))?,
            );
        }
        let start_ns = await_start(barrier, options.warmup)?;
        let before = UsageSample::now(cluster, options);
        if let Err(failure) = inject_faults_until_end(barrier, cluster, &mut faults, start_ns) {
            barrier.fail(failure);
        }
        let after = UsageSample::now(cluster, options);
        let parts = threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)));
        Ok::<_, Failure>((parts.collect::<Result<Vec<_>, _>>()?, before, after))
    })?;
    console.end_progress();
    let all = parts.into_iter().reduce(|(measured, tally), other| {
        (
            measured.merged(other.0),
            tally.and_then(|it| Ok(it.merged(other.1?))),
        )
    });
    let (measured, tally) = all.expect("a run has a thread");
    let injected = faults.into_injected(measured.elapsed_s);
    let mut load = LoadResult::between(&before, &after, measured);
    load.faults = injected;
    load.server_resident_bytes_max = cluster.processes().and_then(Processes::resident_bytes_max);
    Ok((load, barrier.require_running().and(tally)))
}

/// Divides this generator's part of the load among its threads. Clients are assigned to Raft groups in one round-robin
/// sequence that continues from thread to thread, and from part to part. A group's number of clients therefore does not
/// depend on the numbers of threads and parts.
fn assignments(cluster: &Cluster, options: &Run) -> Vec<Assignment> {
    // The leaders are needed only for the correctness check, which sends duplicates of some commands to them. Skip the
    // lookup otherwise, because asking a node that is down takes seconds.
    let leaders = options.is_checked().then(|| cluster.leaders());
    let members = |group| Members {
        leader: leaders.as_ref().and_then(|it| it.get(&group).copied()),
        addresses: cluster.members(group),
    };
    let first_client = options.part().offset(options.clients()) as usize;
    let mut groups = cluster.groups().iter().copied().cycle().skip(first_client);
    let options = options.part_share();
    let assignment = |thread| {
        let options = options.thread_share(thread);
        Assignment {
            thread,
            core: match &options.pin {
                Some(Pin::Cores(cores)) => Some(cores[usize::from(thread)]),
                Some(Pin::Auto) | None => None,
            },
            endpoints: cluster.endpoints().to_vec(),
            groups: (0..options.clients())
                .map_while(|_| groups.next())
                .collect(),
            members: cluster
                .groups()
                .iter()
                .map(|it| (*it, members(*it)))
                .collect(),
            slots: cluster.slots().cloned(),
            options,
        }
    };
    (0..options.threads()).map(assignment).collect()
}

/// Runs one worker thread from start to end.
fn run_worker(
    assignment: &Assignment,
    console: Console,
    barrier: &RunBarrier,
) -> DriveResult<Measurement> {
    let _guard = PanicGuard(barrier);
    let fail = |failure| barrier.fail(failure);
    let mut worker = Worker::open(assignment, console, barrier).map_err(fail)?;
    // `open` may have started a thread that repeats commands. Pin only now, so that it does not inherit this core.
    if let Some(core) = assignment.core {
        restrict_this_thread(&[core]).map_err(fail)?;
    }
    let start_ns = worker.warm_up().map_err(fail)?;
    let (measured, run_result) = worker.measure(start_ns);
    barrier.on_measured();
    Ok((
        measured,
        run_result.and_then(|()| worker.finish()).map_err(fail),
    ))
}

/// Waits until the warm-up has ended, and returns the start of the measured time.
fn await_start(barrier: &RunBarrier, warmup: Duration) -> Result<u64, Failure> {
    loop {
        let start_ns = barrier
            .begin_ns()
            .map_or(u64::MAX, |it| it + nanoseconds(warmup));
        let Some(left_ns) = start_ns.checked_sub(now_ns()) else {
            return Ok(start_ns);
        };
        barrier.require_running()?;
        thread::park_timeout(Duration::from_nanos(left_ns).min(PAUSE_MAX));
    }
}

/// Injects the faults when they are due. Returns when all workers have finished measuring, and every killed or paused
/// node has been restarted or resumed.
fn inject_faults_until_end(
    barrier: &RunBarrier,
    cluster: &mut Cluster,
    faults: &mut FaultInjector,
    start_ns: u64,
) -> Result<(), Failure> {
    let now = || Duration::from_nanos(now_ns() - start_ns);
    while !barrier.have_all_measured() || faults.next_due().is_some() {
        barrier.require_running()?;
        let left = faults
            .next_due()
            .map_or(PAUSE_MAX, |due| due.saturating_sub(now()));
        thread::park_timeout(left.clamp(PAUSE_MIN, PAUSE_MAX));
        faults.advance(cluster, now)?;
    }
    Ok(())
}

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0
                .fail(Failure::new(Exit::NotReached, "a thread has panicked"));
        }
    }
}
