//! Runs one *round*: a measurement of one cluster through etcd's API. It consists of a warm-up, the measured time, and
//! a wait for the last answers.
//!
//! Without `--rate`, the load is a *closed loop*: a new operation begins whenever another ends. With `--rate`, it is an
//! *open loop*: a `Pacer` begins operations on a schedule, and their latency counts from the scheduled time.

use super::calls::CallDriver;
use super::jobs::{Job, Outcome};
use crate::console::Console;
use crate::failure::Failure;
use crate::latency::histogram::Recorder;
use crate::load::client_states::Errors;
use crate::load::measure::{Measurement, ThreadTimes};
use crate::load::pacer::{Pacer, QueueFull};
use crate::load::results::{LoadResult, UsageSample};
use crate::load::worker::{TIMER_SLACK_NS, nanoseconds, stall_ns};
use crate::plan::etcd::Op;
use crate::plan::keys::KeySampler;
use crate::plan::schedule::Schedule;
use crate::plan::workload::{Kind, Workload};
use crate::reports::report_text::progress;
use margay_client::clock::now_ns;
use rustix::thread::set_current_timer_slack;
use std::num::NonZeroU64;

/// Watch events are recorded as reads. The puts that cause them are recorded as writes.
const EVENT_KIND: Kind = Kind::Read;

/// The pacer distributes operations over numbered clients. Here, all connections together act as this one client.
const CLIENT: usize = 0;

pub(super) struct Round<'a> {
    calls: CallDriver<'a>,
    console: Console,
    sampler: KeySampler,
    /// The pacer needs a `Workload` to choose between a read and a write. This one always yields `kind`.
    workload: Workload,
    kind: Kind,
    /// The schedule of an open loop. `None` in a closed loop.
    pacer: Option<Pacer>,
    recorder: Recorder,
    /// The start of the measured time, which is the end of the warm-up.
    start_ns: u64,
    end_ns: u64,
    /// The current time, as read after the last wait for input.
    time_ns: u64,
    /// The time that the generator has lost in overlong iterations of its event loop, since the warm-up.
    stalled_ns: u64,
    /// The number of operations that have succeeded, including the warm-up.
    done_count: u64,
    /// The number of watch events that have arrived, including the warm-up.
    event_count: u64,
    /// The number of operations that have failed, including the warm-up.
    failed_count: u64,
    /// The first known reason why a call has failed.
    failure: Option<String>,
}

/// The result of a round, in this order:
///
/// * the measurements;
/// * the first known reason why a call has failed;
/// * the failure that ended the round, if any.
pub(super) type RoundResult = (LoadResult, Option<String>, Result<(), Failure>);

impl<'a> Round<'a> {
    pub(super) fn begin(mut calls: CallDriver<'a>, console: Console) -> Result<Self, Failure> {
        calls.create_watchers()?;
        // Reduce the kernel's timer slack, so that operations are sent on time. A failure is ignored: the default slack
        // delays them by at most 50 microseconds.
        let _ = set_current_timer_slack(NonZeroU64::new(TIMER_SLACK_NS));
        let options = calls.options;
        let mut workload = Workload::new(options.size, options.read_fraction(), 0);
        let time_ns = now_ns();
        let start_ns = time_ns + nanoseconds(options.warmup);
        let end_ns = start_ns + nanoseconds(options.duration);
        let pacer = options.rate.map(|rate| {
            let schedule = Schedule::new(rate, options.arrival(), time_ns, time_ns);
            let timeout_ns = options.patience.map_or(u64::MAX, nanoseconds);
            let mut pacer = Pacer::new(schedule, 1).with_timeout(timeout_ns);
            pacer.set_measured_time(start_ns, end_ns);
            pacer
        });
        Ok(Self {
            calls,
            console,
            sampler: KeySampler::new(options.skew, options.keys, time_ns),
            kind: workload.draw(),
            workload,
            pacer,
            recorder: Recorder::new(start_ns),
            start_ns,
            end_ns,
            time_ns,
            stalled_ns: 0,
            done_count: 0,
            event_count: 0,
            failed_count: 0,
            failure: None,
        })
    }

    /// Runs the round. Fails only if the warm-up fails. A later failure is returned in the `RoundResult`, together with
    /// the measurements so far.
    pub(super) fn measure(mut self) -> Result<RoundResult, Failure> {
        self.run_until(self.start_ns)?;
        let (before, times) = (UsageSample::without_nodes(), ThreadTimes::now());
        let run_result = self.run_until(self.end_ns);
        let elapsed_s = self.recorder.elapsed_s(self.time_ns);
        let (after, [busy, waiting]) =
            (UsageSample::without_nodes(), times.fractions_of(elapsed_s));
        self.recorder.end_measured_time();
        let run_result = run_result.and_then(|()| self.await_answers());
        self.pacer.iter_mut().for_each(Pacer::give_up_all);
        self.record_unsent();
        self.recorder.finish(self.time_ns);
        self.console.end_progress();
        let measured = Measurement {
            errors: match self.kind {
                Kind::Write => Errors {
                    writes: self.failed_count,
                    reads: self.missing_events(),
                },
                Kind::Read => Errors {
                    writes: 0,
                    reads: self.failed_count,
                },
            },
            recorder: self.recorder,
            elapsed_s,
            lateness: self.pacer.map(|it| it.lateness),
            refused_count: 0,
            busy,
            waiting,
            stalled_s: self.stalled_ns as f64 / 1e9,
        };
        Ok((
            LoadResult::between(&before, &after, measured),
            self.failure,
            run_result,
        ))
    }

    fn run_until(&mut self, until_ns: u64) -> Result<(), Failure> {
        while self.time_ns < until_ns {
            self.issue()?;
            self.turn(until_ns)?;
        }
        Ok(())
    }

    /// Waits for the outstanding answers and watch events. With `--check`, also verifies the total number of events
    /// over all watchers. Each successful put must add one event per watcher, and each failed put may do so.
    fn await_answers(&mut self) -> Result<(), Failure> {
        self.issue()?;
        while !self.calls.is_idle() || (self.missing_events() > 0 && !self.calls.is_silent()) {
            self.turn(u64::MAX)?;
            self.issue()?;
        }
        let (watchers, seen, done) = (
            u64::from(self.calls.options.watchers()),
            self.event_count,
            self.done_count,
        );
        let possible = done * watchers..=(done + self.failed_count) * watchers;
        if self.calls.options.check && !possible.contains(&seen) {
            return Err(self.calls.check_failure(format!(
                "{watchers} watchers got {seen} events of {done} puts"
            )));
        }
        Ok(())
    }

    fn missing_events(&self) -> u64 {
        (self.done_count * u64::from(self.calls.options.watchers()))
            .saturating_sub(self.event_count)
    }

    /// Begins as many operations as the schedule, if any, and the capacity of the connections allow.
    fn issue(&mut self) -> Result<(), Failure> {
        let job = match self.calls.options.op {
            Op::Put | Op::Watch => Job::Put,
            Op::Get => Job::Get,
            Op::Txn => Job::Txn,
            Op::Lease => Job::Grant,
        };
        let Some(pacer) = &mut self.pacer else {
            while self.calls.has_capacity() && self.time_ns < self.end_ns {
                self.calls.begin(job(self.sampler.draw()), self.time_ns)?;
            }
            return Ok(());
        };
        pacer
            .advance_to(self.time_ns, &mut self.workload)
            .map_err(QueueFull::failure)?;
        loop {
            if self.calls.has_capacity() {
                pacer.on_client_ready(CLIENT, self.time_ns);
            }
            let Some((intent, _)) = pacer.next() else {
                break;
            };
            self.calls
                .begin(job(self.sampler.draw()), intent.intended_ns)?;
            pacer.on_issued();
        }
        // The caller writes to the sockets later, but the send time is taken here. On a core shared with the server,
        // the kernel may run the server before the write returns, which would make the send look late.
        pacer.on_flushed(now_ns());
        self.record_unsent();
        Ok(())
    }

    /// Records the operations that the pacer gave up before they were sent, with the time that they had waited. Ignores
    /// those of the warm-up.
    fn record_unsent(&mut self) {
        while let Some(intent) = self.pacer.as_mut().and_then(Pacer::take_given_up) {
            if intent.intended_ns >= self.start_ns {
                self.recorder
                    .record_unanswered(intent.kind, self.time_ns - intent.intended_ns);
            }
        }
    }

    /// Runs one iteration of the event loop, and records the outcomes. Waits for input at most until `until_ns`, or
    /// until the next operation is due.
    fn turn(&mut self, until_ns: u64) -> Result<(), Failure> {
        let due_ns = self.pacer.as_ref().map_or(u64::MAX, Pacer::due_ns);
        let outcomes = self.calls.turn(due_ns.min(until_ns))?;
        let previous_ns = std::mem::replace(&mut self.time_ns, now_ns());
        self.stalled_ns += stall_ns(self.time_ns.saturating_sub(previous_ns.max(self.start_ns)));
        outcomes.into_iter().for_each(|it| self.record(it));
        if let Some(second) = self.recorder.on_time(self.time_ns) {
            self.console.progress(&progress(second, self.failed_count));
        }
        Ok(())
    }

    /// Counts an outcome. Records the latency of a success or a watch event, unless it belongs to the warm-up. An open
    /// loop decides that by the time at which the operation was scheduled, and a closed loop by the time of the answer.
    fn record(&mut self, outcome: Outcome) {
        let (kind, began_ns, count) = match outcome {
            Outcome::Done(began_ns) => (self.kind, began_ns, &mut self.done_count),
            Outcome::WatchEvent(began_ns) => (EVENT_KIND, began_ns, &mut self.event_count),
            Outcome::Failed(reason) => {
                self.failed_count += 1;
                return self.failure = self.failure.take().or(reason);
            }
        };
        *count += 1;
        if self.pacer.as_ref().map_or(self.time_ns, |_| began_ns) >= self.start_ns {
            self.recorder
                .record(kind, self.time_ns.saturating_sub(began_ns));
        } else if self.time_ns >= self.start_ns {
            self.recorder.count_warmup_answer(kind);
        }
    }
}
