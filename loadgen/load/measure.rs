//! Runs the *measured time* of a worker thread, which follows the warm-up, and decides which operations are recorded.
//!
//! ```text
//!                start                          end of --duration
//!   ── warm-up ────┼───────── measured time ───────────┼──── tail: wait for answers ────> time
//! ```
//!
//! * In a closed loop, an answer triggers the next operation. A latency is recorded for each answer that arrives after
//!   the start.
//! * In an open loop, operations follow a schedule. A latency is recorded for each operation that is scheduled in the
//!   measured time, even if the answer arrives in the tail.
//! * An operation that fails is counted as an error instead.
//! * An operation that is never answered is recorded with the time that it has waited.
//! * The throughput (`done/s`) counts only the answers that arrive in the measured time, not those in the tail.
//!
//! If the measured time ends early, the results so far are kept, and the report is marked as incomplete.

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
    /// The recorded latencies and counts of operations.
    pub(crate) recorder: Recorder,
    /// The length of the measured time in seconds, without the tail.
    pub(crate) elapsed_s: f64,
    pub(crate) errors: Errors,
    /// How late the generator sent its operations, compared with their schedule. `None` in a closed loop.
    pub(crate) lateness: Option<Lateness>,
    /// The number of responses that refused a command. The client library retries a command after a temporary refusal.
    pub(crate) refused_count: u64,
    /// For each thread, the fraction of the measured time that it spent running on a core.
    pub(crate) busy: Vec<f64>,
    /// For each thread, the fraction of the measured time that it spent waiting for a core.
    pub(crate) waiting: Vec<f64>,
    /// The total time for which a thread was stalled, in seconds. A thread stalls, for example, while the process is
    /// suspended. With several threads, this is the maximum.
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
    /// Runs the load for the measured time, and then waits until its operations are answered. Returns the measurement,
    /// and whether the run succeeded. The run fails if the measured time ends early or if answers are missing.
    pub(crate) fn measure(&mut self, start_ns: u64) -> (Measurement, Result<(), Failure>) {
        let until_ns = start_ns + nanoseconds(self.options.duration);
        self.states.recorder = Some(Recorder::new(start_ns));
        let refused_before = self.driver.protocol.refused_count();
        let times_before = ThreadTimes::now();
        let run_result = self.run_until(until_ns);
        let stalled_s = Duration::from_nanos(self.stalled_ns).as_secs_f64();
        let end_ns = self.driver.now_ns();
        let elapsed_s = Duration::from_nanos(end_ns.saturating_sub(start_ns)).as_secs_f64();
        let [busy, waiting] = times_before.fractions_of(elapsed_s);
        if let Some(recorder) = &mut self.states.recorder {
            recorder.end_measured_time();
        }
        self.is_issuing = false;
        let run_result = run_result.and_then(|_| self.await_answers());
        let now_ns = self.driver.now_ns();
        if let Some(pacer) = &mut self.pacer {
            pacer.give_up_all();
            self.states.record_unsent(pacer, now_ns);
        }
        self.states.record_unanswered(now_ns);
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
        (measured, run_result)
    }

    /// Waits until no operation is queued or in flight. Fails if `DRAIN_TIMEOUT` passes without a decrease in the
    /// number of these operations. There is no overall timeout, because a cluster may need a long time for a large
    /// backlog.
    pub(crate) fn await_answers(&mut self) -> Result<(), Failure> {
        loop {
            let (queued, in_flight) = self.unanswered();
            let remaining = queued + in_flight;
            if remaining == 0 {
                return Ok(());
            }
            let has_progressed = |worker: &Self| {
                let (queued, in_flight) = worker.unanswered();
                queued + in_flight < remaining
            };
            if !self.turn_until(DRAIN_TIMEOUT, has_progressed)? {
                return Err(self.unanswered_failure(queued, in_flight));
            }
        }
    }

    /// Returns the number of operations that are due but not yet sent, and the number in flight.
    fn unanswered(&self) -> (usize, usize) {
        let queued = self.pacer.as_ref().map_or(0, Pacer::queued_count);
        (queued, self.states.outstanding())
    }

    fn unanswered_failure(&self, queued: usize, in_flight: usize) -> Failure {
        let title = "the run is invalid: some operations were not answered";
        Failure::new(Exit::NotReached, title)
            .with("sent", in_flight)
            .with("not sent", queued)
            .with("no answer for", format!("{} s", DRAIN_TIMEOUT.as_secs()))
            .with("reason", self.unanswered_reason())
            .remedy("margay health   shows what is wrong with the cluster")
    }
}

/// A sample of how long the calling thread has run on a core, and how long it has waited for one.
pub(crate) struct ThreadTimes([Option<Duration>; 2]);

impl ThreadTimes {
    pub(crate) fn now() -> Self {
        Self([
            usage::cpu_time(THIS_THREAD),
            usage::waiting_time(THIS_THREAD),
        ])
    }

    /// Returns `[running, waiting]`: the two times since this sample, as fractions of `elapsed_s`. Each vector has one
    /// element, or none if the fraction is unknown. They are vectors because [`Measurement`] keeps one element per
    /// thread.
    pub(crate) fn fractions_of(&self, elapsed_s: f64) -> [Vec<f64>; 2] {
        let now = Self::now();
        let times = [0, 1]
            .map(|index| time_between(now.0[index], self.0[index]).filter(|_| elapsed_s > 0.0));
        times.map(|time| Vec::from_iter(time.map(|it| it.as_secs_f64() / elapsed_s)))
    }
}

/// The directory in `/proc` that refers to the calling thread.
const THIS_THREAD: &str = "thread-self";

/// Returns the difference between two readings of a time, or `None` if either is missing.
pub(crate) fn time_between(after: Option<Duration>, before: Option<Duration>) -> Option<Duration> {
    Some(after?.saturating_sub(before?))
}
