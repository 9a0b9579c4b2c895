//! One measurement of one cluster: a warm-up, the measured time, and the wait for the last answers.

use super::calls::Calls;
use super::jobs::{Job, Outcome};
use crate::failure::Failure;
use crate::latency::histogram::Recorder;
use crate::load::measure::{THIS_THREAD, used};
use crate::load::worker::{TIMER_SLACK_NS, nanoseconds};
use crate::plan::etcd::{Etcd, Op};
use crate::plan::keys::Drawer;
use crate::plan::rate::Arrival;
use crate::plan::schedule::Schedule;
use crate::plan::workload::Kind;
use crate::reports::report::Operation;
use crate::servers::usage;
use margay_client::clock::now_ns;
use rustix::thread::set_current_timer_slack;
use serde::Serialize;
use std::num::NonZeroU64;

/// The recorder has two kinds. Here they are all operations, and the events of watchers.
const OPERATIONS: Kind = Kind::Write;
const EVENTS: Kind = Kind::Read;

/// The results of a round.
#[derive(Debug, Serialize)]
pub(super) struct Round {
    pub(super) operations: Operation,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) events: Option<Operation>,
    /// The share of the time in which the generator was busy.
    pub(super) client_busy: Option<f64>,
    /// The first reason that the cluster gave for a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) failure: Option<String>,
}

/// Which operations begin, and when.
struct Source {
    op: Op,
    drawer: Drawer,
    /// `None` in a closed loop. A send that lacks room keeps its time.
    schedule: Option<Schedule>,
    end_ns: u64,
}

impl Source {
    fn new(options: &Etcd, begin_ns: u64, end_ns: u64) -> Self {
        let arrival = options.arrival.unwrap_or(Arrival::Constant);
        Self {
            op: options.op,
            drawer: Drawer::new(options.skew, options.keys, begin_ns),
            schedule: options
                .rate
                .map(|rate| Schedule::new(rate, arrival, begin_ns, begin_ns)),
            end_ns,
        }
    }

    /// When the next operation is due. `None` after the last one.
    fn due_ns(&self, now_ns: u64) -> Option<u64> {
        Some(self.schedule.as_ref().map_or(now_ns, Schedule::next_ns))
            .filter(|it| *it < self.end_ns)
    }

    fn take(&mut self, now_ns: u64) -> Option<(Job, u64)> {
        self.due_ns(now_ns).filter(|it| *it <= now_ns)?;
        let job = match self.op {
            Op::Put | Op::Watch => Job::Put,
            Op::Get => Job::Get,
            Op::Txn => Job::Txn,
            Op::Lease => Job::Grant,
        };
        Some((
            job(self.drawer.draw()),
            self.schedule.as_mut().map_or(now_ns, Schedule::take),
        ))
    }
}

/// Counts the outcomes of a round.
struct Tally {
    recorder: Recorder,
    start_ns: u64,
    is_closed_loop: bool,
    /// Of the whole round, with its warm-up.
    done_count: u64,
    seen_count: u64,
    failed_count: u64,
    failure: Option<String>,
}

impl Tally {
    fn take(&mut self, outcome: Outcome, now_ns: u64) {
        let (kind, began_ns, count) = match outcome {
            Outcome::Done(began_ns) => (OPERATIONS, began_ns, &mut self.done_count),
            Outcome::Seen(began_ns) => (EVENTS, began_ns, &mut self.seen_count),
            Outcome::Failed(reason) => {
                self.failed_count += 1;
                return self.failure = self.failure.take().or(reason);
            }
        };
        *count += 1;
        if (if self.is_closed_loop {
            now_ns
        } else {
            began_ns
        }) >= self.start_ns
        {
            self.recorder.record(kind, now_ns.saturating_sub(began_ns));
        } else if now_ns >= self.start_ns {
            self.recorder.count_earlier(kind);
        }
    }
}

pub(super) fn measure(mut calls: Calls<'_>) -> Result<Round, Failure> {
    let options = calls.options;
    calls.watch()?;
    // If this fails, sends leave up to 50 microseconds later.
    let _ = set_current_timer_slack(NonZeroU64::new(TIMER_SLACK_NS));
    let (begin_ns, busy_before) = (now_ns(), usage::cpu_time(THIS_THREAD));
    let start_ns = begin_ns + nanoseconds(options.warmup);
    let end_ns = start_ns + nanoseconds(options.duration);
    let (mut source, watchers) = (
        Source::new(options, begin_ns, end_ns),
        u64::from(options.watchers()),
    );
    let mut tally = Tally {
        recorder: Recorder::new(start_ns),
        start_ns,
        is_closed_loop: options.rate.is_none(),
        done_count: 0,
        seen_count: 0,
        failed_count: 0,
        failure: None,
    };
    let (mut time_ns, mut closed_ns) = (begin_ns, None);
    while closed_ns.is_none()
        || source.due_ns(time_ns).is_some()
        || !calls.is_idle()
        || (tally.seen_count < tally.done_count * watchers && !calls.is_silent())
    {
        while calls.has_room()
            && let Some((job, began_ns)) = source.take(time_ns)
        {
            calls.begin(job, began_ns);
        }
        let due_ns = source.due_ns(time_ns).filter(|_| calls.has_room());
        let outcomes = calls.turn(due_ns.unwrap_or(closed_ns.map_or(end_ns, |_| u64::MAX)))?;
        time_ns = now_ns();
        outcomes.into_iter().for_each(|it| tally.take(it, time_ns));
        if time_ns >= end_ns && closed_ns.is_none() {
            tally.recorder.close();
            closed_ns = Some(time_ns);
        }
    }
    let possible = tally.done_count * watchers..=(tally.done_count + tally.failed_count) * watchers;
    if options.check && !possible.contains(&tally.seen_count) {
        return Err(calls.failed_check(format!(
            "{watchers} watchers got {} events of {} puts",
            tally.seen_count, tally.done_count
        )));
    }
    tally.recorder.finish(time_ns);
    let elapsed_s = tally.recorder.elapsed_s(closed_ns.unwrap_or(time_ns));
    let operation =
        |kind, errors| Operation::new(tally.recorder.latencies(kind), errors, elapsed_s);
    let busy = used(usage::cpu_time(THIS_THREAD), busy_before);
    Ok(Round {
        operations: operation(OPERATIONS, tally.failed_count),
        events: (watchers > 0)
            .then(|| operation(EVENTS, possible.start().saturating_sub(tally.seen_count))),
        client_busy: busy.map(|it| nanoseconds(it) as f64 / (time_ns - begin_ns) as f64),
        failure: tally.failure,
    })
}
