//! Measures the load: what is recorded, and when the measured time ends.
//!
//! ```text
//!            start                             end of --duration
//!   warm up ──┼────────────────────────────────────┼───────────────> time
//!   closed    │ every answer that arrives in here or later
//!   open      │ every send that is scheduled in here, until its answer
//!             └── done/s counts these ─────────────┘└── the tail: latencies only
//! ```
//!
//! An operation that is never answered is recorded with its age. If the measured time ends early, the results until
//! then are kept, and the report says that it is incomplete.

use crate::failure::{Exit, Failure};
use crate::latency::histogram::Recorder;
use crate::latency::lateness::Lateness;
use crate::load::client_states::Errors;
use crate::load::pacer::Pacer;
use crate::load::worker::{DRAIN_TIMEOUT, Worker, nanoseconds};
use crate::servers::usage;
use std::time::Duration;

/// The results of the measured time, of one thread or of several.
#[derive(Debug)]
pub(crate) struct Measurement {
    pub(crate) recorder: Recorder,
    /// The length of the measured time in seconds, without the tail.
    pub(crate) elapsed_s: f64,
    pub(crate) errors: Errors,
    /// How well the generator kept its schedule; `None` in a closed loop.
    pub(crate) lateness: Option<Lateness>,
    /// How many answers refused a command for the moment.
    pub(crate) refused_count: u64,
    /// For each thread, the share of the measured time in which it was busy.
    pub(crate) busy: Vec<f64>,
    /// For each thread, the share in which it waited for a core.
    pub(crate) waiting: Vec<f64>,
    /// How long a thread did not run at all, in seconds.
    pub(crate) stalled_s: f64,
}

impl Measurement {
    /// Adds the results of another thread.
    pub(crate) fn merged(self, other: Self) -> Self {
        Self {
            recorder: self.recorder.merged(&other.recorder),
            elapsed_s: self.elapsed_s.max(other.elapsed_s),
            errors: Errors {
                writes: self.errors.writes + other.errors.writes,
                reads: self.errors.reads + other.errors.reads,
            },
            lateness: self
                .lateness
                .zip(other.lateness)
                .map(|(own, other)| own.merged(&other)),
            refused_count: self.refused_count + other.refused_count,
            busy: [self.busy, other.busy].concat(),
            waiting: [self.waiting, other.waiting].concat(),
            stalled_s: self.stalled_s.max(other.stalled_s),
        }
    }
}

impl Worker<'_> {
    /// Records the measured time, and then waits until its operations are answered. If it ends early or answers are
    /// missing, the reason comes with the results.
    pub(crate) fn measure(&mut self, start_ns: u64) -> (Measurement, Result<(), Failure>) {
        let until_ns = start_ns + nanoseconds(self.options.duration);
        self.states.recorder = Some(Recorder::new(start_ns));
        let refused_before = self.driver.protocol.refused_count();
        let times_before = ThreadTimes::now();
        let ended = self.run_until(until_ns);
        let stalled_s = Duration::from_nanos(self.stalled_ns).as_secs_f64();
        let end_ns = self.driver.now_ns();
        let elapsed_s = Duration::from_nanos(end_ns.saturating_sub(start_ns)).as_secs_f64();
        let [busy, waiting] = times_before.shares_of(elapsed_s);
        if let Some(recorder) = &mut self.states.recorder {
            recorder.close();
        }
        self.is_issuing = false;
        let ended = ended.and_then(|_| self.await_answers());
        let now_ns = self.driver.now_ns();
        if let Some(pacer) = &mut self.pacer {
            pacer.give_up();
            self.states.count_unsent(pacer, now_ns);
        }
        self.states.give_up(now_ns);
        let recorder = self.states.recorder.take();
        let mut recorder = recorder.expect("it was put there above");
        recorder.finish(now_ns);
        let measured = Measurement {
            recorder,
            elapsed_s,
            errors: self.states.errors,
            lateness: self.pacer.take().map(|pacer| pacer.lateness),
            refused_count: self.driver.protocol.refused_count() - refused_before,
            busy,
            waiting,
            stalled_s,
        };
        (measured, ended)
    }

    /// Waits until all operations that are due or under way are answered, as long as answers arrive. A cluster that is
    /// far behind may take long, and the report shows how long.
    pub(crate) fn await_answers(&mut self) -> Result<(), Failure> {
        loop {
            let (queued, outstanding) = self.unanswered();
            let left = queued + outstanding;
            if left == 0 {
                return Ok(());
            }
            let is_less = |worker: &Self| {
                let (queued, outstanding) = worker.unanswered();
                queued + outstanding < left
            };
            if !self.turn_until(DRAIN_TIMEOUT, is_less)? {
                return Err(self.unanswered_failure(queued, outstanding));
            }
        }
    }

    /// How many sends are due but still wait, and how many operations are under way.
    fn unanswered(&self) -> (usize, usize) {
        let queued = self.pacer.as_ref().map_or(0, Pacer::waiting_count);
        (queued, self.states.outstanding())
    }

    fn unanswered_failure(&self, queued: usize, outstanding: usize) -> Failure {
        let title = "the run is invalid: some operations were not answered";
        Failure::new(Exit::NotReached, title)
            .with("sent", outstanding)
            .with("not sent", queued)
            .with("no answer for", format!("{} s", DRAIN_TIMEOUT.as_secs()))
            .with("reason", self.last_failure())
            .remedy("margay health   shows what is wrong with the cluster")
    }
}

/// How long this thread has run, and how long it has waited for a core.
pub(crate) struct ThreadTimes([Option<Duration>; 2]);

impl ThreadTimes {
    pub(crate) fn now() -> Self {
        Self([
            usage::cpu_time(THIS_THREAD),
            usage::waiting_time(THIS_THREAD),
        ])
    }

    /// Both as shares of the seconds since then, in the form of [`Measurement`].
    pub(crate) fn shares_of(&self, elapsed_s: f64) -> [Vec<f64>; 2] {
        let now = Self::now();
        let times =
            [0, 1].map(|at| time_between(now.0[at], self.0[at]).filter(|_| elapsed_s > 0.0));
        times.map(|time| Vec::from_iter(time.map(|it| it.as_secs_f64() / elapsed_s)))
    }
}

/// The name under which `/proc` shows a thread to itself.
const THIS_THREAD: &str = "thread-self";

/// The time between two readings, if both exist.
pub(crate) fn time_between(after: Option<Duration>, before: Option<Duration>) -> Option<Duration> {
    Some(after?.saturating_sub(before?))
}
