//! Records the latencies of reads and writes, both for each second and for the whole *measured time* (the part of a run
//! after the warm-up).
//!
//! A latency is recorded only in the histogram of the current second, which keeps the hot path cheap. At the end of
//! each second, that histogram is summarised, added to the histogram of the whole run, and appended to the
//! `IntervalLog`. An *interval* is one entry of that log: a full second, or the partial second at the end.
//!
//! *Answered* here means that an operation has succeeded. The callers count failed operations separately.
//!
//! An operation that is still pending at the end, or was never sent, is recorded with the time that it had waited. It
//! does not count towards the throughput. If its latency were left out, a cluster that has stopped answering would look
//! like a fast cluster under a light load.

use crate::latency::interval_log::IntervalLog;
use crate::plan::workload::Kind;
use hdrhistogram::Histogram;

/// The longest latency that the histograms can hold: one hour. Longer latencies are clamped. The limit is high because
/// an overloaded cluster builds up a backlog, so its latencies keep growing during a run.
const LATENCY_NS_MAX: u64 = 3_600_000_000_000;

/// How many significant digits of a latency are kept.
const DIGITS: u8 = 3;

pub(crate) const SECOND_NS: u64 = 1_000_000_000;

/// The results of one second of the run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SecondSummary {
    /// The number of the second, counted from 1.
    pub(crate) second: u64,
    /// The rate of answered operations, per second.
    pub(crate) per_s: f64,
    /// The tail latencies of the second. `None` if the second had no answers, or no recorded latencies.
    pub(crate) tail_latency: Option<TailLatency>,
}

/// The tail latencies of one second, over reads and writes together.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct TailLatency {
    /// The 99th percentile, in microseconds.
    pub(crate) p99_us: f64,
    /// The maximum, in microseconds.
    pub(crate) max_us: f64,
}

/// The latencies of one kind of operation, over the whole run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Latencies {
    /// The number of answered operations whose latency was recorded. This includes answers after the measured time. If
    /// the load follows a schedule, it excludes operations that were scheduled during the warm-up.
    pub(crate) count: u64,
    /// The number of answers that arrived during the measured time, for computing the throughput. This includes answers
    /// to operations that were scheduled during the warm-up.
    pub(crate) in_time_count: u64,
    /// The number of operations that were never answered, or never sent.
    pub(crate) unanswered_count: u64,
    pub(crate) min_us: f64,
    pub(crate) p50_us: f64,
    pub(crate) p90_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    pub(crate) p9999_us: f64,
    pub(crate) max_us: f64,
}

/// The histograms and counters of one kind of operation, for the current second and for the whole run.
#[derive(Debug)]
struct KindRecorder {
    /// The latencies of the current second.
    second: Histogram<u64>,
    /// The latencies of all earlier seconds together.
    total: Histogram<u64>,
    /// The latencies of each earlier second, as one interval per second.
    log: IntervalLog,
    /// The number of answered operations, including `warmup_count`.
    done_count: u64,
    /// The number of answered operations that were scheduled during the warm-up. They count towards the throughput, but
    /// their latencies are not recorded.
    warmup_count: u64,
    /// The value of `done_count` at the end of the measured time. `None` until then.
    in_time_count: Option<u64>,
    /// The value of `done_count` at the start of the current second.
    done_before_second: u64,
    /// The number of operations that were answered in each interval of `log`.
    done_counts: Vec<u64>,
}

/// The latencies of all operations of the measured time.
#[derive(Debug)]
pub(crate) struct Recorder {
    writes: KindRecorder,
    reads: KindRecorder,
    started_ns: u64,
    second_ends_ns: u64,
    seconds: Vec<SecondSummary>,
}

/// Returns an empty histogram for latencies in nanoseconds.
pub(crate) fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_NS_MAX, DIGITS).expect("the bounds are legal")
}

impl KindRecorder {
    fn new() -> Self {
        Self {
            second: histogram(),
            total: histogram(),
            log: IntervalLog::default(),
            done_count: 0,
            warmup_count: 0,
            in_time_count: None,
            done_before_second: 0,
            done_counts: Vec::new(),
        }
    }

    /// Returns the number of operations that were answered in the current second.
    const fn done_this_second(&self) -> u64 {
        self.done_count - self.done_before_second
    }

    /// Adds the latencies and the answer count of interval `number` of `other` to the current second. Returns the
    /// interval's length in nanoseconds, or `None` if `other` has no such interval.
    fn add_interval(&mut self, other: &Self, number: usize) -> Option<u64> {
        let (counts, length_ns) = other.log.interval(number)?;
        self.second.add(counts).expect("both have the same bounds");
        self.done_count += other.done_counts[number];
        Some(length_ns)
    }

    /// Moves the latencies of the current second into the log and the total. `offset_ns` is the start of the interval,
    /// relative to the start of the measured time.
    fn end_interval(&mut self, offset_ns: u64, length_ns: u64) {
        self.done_counts.push(self.done_this_second());
        self.done_before_second = self.done_count;
        self.log.add(&self.second, offset_ns, length_ns);
        self.total
            .add(&self.second)
            .expect("both have the same bounds");
        self.second.reset();
    }
}

impl Recorder {
    /// Creates a recorder whose first second begins at `started_ns`.
    pub(crate) fn new(started_ns: u64) -> Self {
        Self {
            writes: KindRecorder::new(),
            reads: KindRecorder::new(),
            started_ns,
            second_ends_ns: started_ns + SECOND_NS,
            seconds: Vec::new(),
        }
    }

    /// Merges the recorders of two threads, second by second. Both must have the same start time, and `finish` must
    /// have been called on both.
    pub(crate) fn merged(&self, other: &Self) -> Self {
        assert_eq!(self.started_ns, other.started_ns, "threads start together");
        let mut both = Self::new(self.started_ns);
        for number in 0.. {
            let [own, others] = [self, other].map(|part| {
                both.reads.add_interval(&part.reads, number);
                both.writes.add_interval(&part.writes, number)
            });
            let Some(length_ns) = own.max(others) else {
                break;
            };
            let end_ns = both.second_ends_ns - SECOND_NS + length_ns;
            both.finish(end_ns);
        }
        for kind in [Kind::Write, Kind::Read] {
            let counts = [self, other].map(|part| part.recorded(kind).in_time_count);
            both.recorded_mut(kind).in_time_count = counts.into_iter().sum();
            let warmup_counts = [self, other].map(|part| part.recorded(kind).warmup_count);
            both.recorded_mut(kind).warmup_count = warmup_counts.into_iter().sum();
        }
        both
    }

    /// Records an operation that was answered.
    pub(crate) fn record(&mut self, kind: Kind, latency_ns: u64) {
        let recorded = self.recorded_mut(kind);
        recorded.done_count += 1;
        recorded.second.saturating_record(latency_ns.max(1));
    }

    /// Counts the answer to an operation that was scheduled during the warm-up, without recording its latency. Without
    /// this count, a cluster that is still working off a backlog from the warm-up would show no throughput.
    pub(crate) const fn count_warmup_answer(&mut self, kind: Kind) {
        let recorded = self.recorded_mut(kind);
        recorded.done_count += 1;
        recorded.warmup_count += 1;
    }

    /// Records an operation that will never be answered. `age_ns`, the time that it has waited, serves as its latency.
    pub(crate) fn record_unanswered(&mut self, kind: Kind, age_ns: u64) {
        let recorded = self.recorded_mut(kind);
        recorded.second.saturating_record(age_ns.max(1));
    }

    /// Marks the end of the measured time. Later answers still count towards the latencies, but not towards the run's
    /// throughput.
    pub(crate) const fn end_measured_time(&mut self) {
        self.writes.in_time_count = Some(self.writes.done_count);
        self.reads.in_time_count = Some(self.reads.done_count);
    }

    const fn recorded_mut(&mut self, kind: Kind) -> &mut KindRecorder {
        match kind {
            Kind::Write => &mut self.writes,
            Kind::Read => &mut self.reads,
        }
    }

    /// Ends every second that is over at `now_ns`. Returns the summary of the last second that this call ended, if any.
    /// If the call ends several seconds, the first gets the pending latencies and the others are empty.
    pub(crate) fn on_time(&mut self, now_ns: u64) -> Option<SecondSummary> {
        let ended_before = self.seconds.len();
        while now_ns >= self.second_ends_ns {
            self.end_second(SECOND_NS);
            self.second_ends_ns += SECOND_NS;
        }
        let last = self.seconds.last().copied();
        last.filter(|_| self.seconds.len() > ended_before)
    }

    /// Ends the recording at `now_ns`, including the last, partial second. `merged` also calls this once for each
    /// interval.
    pub(crate) fn finish(&mut self, now_ns: u64) {
        self.on_time(now_ns);
        let remainder_ns = now_ns.saturating_sub(self.second_ends_ns - SECOND_NS);
        // A run ends slightly after a full second. A remainder of up to 100 ms gets no summary of its own.
        if remainder_ns > SECOND_NS / 10 {
            self.end_second(remainder_ns);
        } else if self.done_this_second() > 0
            || !self.writes.second.is_empty()
            || !self.reads.second.is_empty()
        {
            // If an outage lasts until the end of the run, the delayed answers arrive in this remainder. Fold their
            // maximum latency into the summary of the last full second, so that it is still shown.
            if let (Some(remainder), Some(last)) = (self.tail_latency(), self.seconds.last_mut()) {
                let tail_latency = last.tail_latency.get_or_insert(remainder);
                tail_latency.max_us = tail_latency.max_us.max(remainder.max_us);
            }
            self.end_interval(remainder_ns);
        }
    }

    /// Returns the number of reads and writes that were answered in the current second.
    const fn done_this_second(&self) -> u64 {
        self.writes.done_this_second() + self.reads.done_this_second()
    }

    /// Returns the tail latencies of the current second. Returns `None` for a second without answers, even if
    /// operations were given up in it, so that an outage shows as a gap.
    fn tail_latency(&self) -> Option<TailLatency> {
        let mut both = self.writes.second.clone();
        both.add(&self.reads.second)
            .expect("both have the same bounds");
        (self.done_this_second() > 0 && !both.is_empty()).then(|| TailLatency {
            p99_us: quantile_us(&both, 0.99),
            max_us: both.max() as f64 / 1e3,
        })
    }

    fn end_interval(&mut self, length_ns: u64) {
        let offset_ns = self.second_ends_ns - SECOND_NS - self.started_ns;
        self.writes.end_interval(offset_ns, length_ns);
        self.reads.end_interval(offset_ns, length_ns);
    }

    /// Adds the summary of the current second to `seconds`, and ends its interval in the logs.
    fn end_second(&mut self, length_ns: u64) {
        self.seconds.push(SecondSummary {
            second: self.seconds.len() as u64 + 1,
            per_s: self.done_this_second() as f64 * SECOND_NS as f64 / length_ns as f64,
            tail_latency: self.tail_latency(),
        });
        self.end_interval(length_ns);
    }

    /// Returns the seconds that have passed since the start of the measured time.
    pub(crate) fn elapsed_s(&self, now_ns: u64) -> f64 {
        now_ns.saturating_sub(self.started_ns) as f64 / 1e9
    }

    /// Returns the summary of each second, in order.
    pub(crate) fn seconds(&self) -> &[SecondSummary] {
        &self.seconds
    }

    fn recorded(&self, kind: Kind) -> &KindRecorder {
        match kind {
            Kind::Write => &self.writes,
            Kind::Read => &self.reads,
        }
    }

    /// Returns the interval log of one kind of operation.
    pub(crate) fn log(&self, kind: Kind) -> &IntervalLog {
        &self.recorded(kind).log
    }

    /// Returns the latency statistics of one kind of operation. Call `finish` first, so that the last second is
    /// included.
    pub(crate) fn latencies(&self, kind: Kind) -> Latencies {
        let recorded = self.recorded(kind);
        let total = &recorded.total;
        let count = recorded.done_count - recorded.warmup_count;
        let in_time_count = recorded.in_time_count.unwrap_or(recorded.done_count);
        Latencies::of(total, count, in_time_count)
    }
}

impl Latencies {
    /// Summarises `total`, which has the latencies of `count` answered operations and those of all unanswered ones.
    pub(crate) fn of(total: &Histogram<u64>, count: u64, in_time_count: u64) -> Self {
        if total.is_empty() {
            return Self {
                in_time_count,
                ..Self::default()
            };
        }
        Self {
            count,
            in_time_count,
            unanswered_count: total.len() - count,
            min_us: total.min() as f64 / 1e3,
            p50_us: quantile_us(total, 0.5),
            p90_us: quantile_us(total, 0.9),
            p99_us: quantile_us(total, 0.99),
            p999_us: quantile_us(total, 0.999),
            p9999_us: quantile_us(total, 0.9999),
            max_us: total.max() as f64 / 1e3,
        }
    }
}

/// Returns a quantile of a histogram of nanoseconds, in microseconds.
pub(crate) fn quantile_us(histogram: &Histogram<u64>, quantile: f64) -> f64 {
    histogram.value_at_quantile(quantile) as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_NS: u64 = 5 * SECOND_NS;

    #[test]
    fn each_second_is_summarised_and_added_to_the_total() {
        let mut recorder = Recorder::new(START_NS);
        for latency_us in 1..=100 {
            recorder.record(Kind::Write, latency_us * 1_000);
        }
        recorder.on_time(START_NS + SECOND_NS);
        recorder.record(Kind::Read, 700_000);
        recorder.finish(START_NS + 3 * SECOND_NS / 2);
        let shown: Vec<(u64, f64)> = recorder
            .seconds()
            .iter()
            .map(|second| (second.second, second.per_s))
            .collect();
        assert_eq!(shown, [(1, 100.0), (2, 2.0)]);
        let writes = recorder.latencies(Kind::Write);
        assert_eq!(writes.count, 100);
        assert!((49.9..50.2).contains(&writes.p50_us), "{writes:?}");
        assert!((99.9..100.2).contains(&writes.max_us), "{writes:?}");
        assert_eq!(recorder.latencies(Kind::Read).count, 1);
    }

    #[test]
    fn a_second_without_an_answer_is_shown() {
        let mut recorder = Recorder::new(START_NS);
        recorder.on_time(START_NS + 2 * SECOND_NS);
        recorder.finish(START_NS + 2 * SECOND_NS + 1_000);
        let shown: Vec<f64> = recorder
            .seconds()
            .iter()
            .map(|second| second.per_s)
            .collect();
        assert_eq!(shown, [0.0, 0.0]);
        assert_eq!(recorder.latencies(Kind::Write), Latencies::default());
    }

    /// The cluster has stopped. Unanswered operations add no throughput, but their waits show in the latencies.
    #[test]
    fn unanswered_operations_add_latency_but_no_throughput() {
        let mut recorder = Recorder::new(START_NS);
        for _ in 0..90 {
            recorder.record(Kind::Write, 1_000_000);
        }
        recorder.on_time(START_NS + SECOND_NS);
        recorder.end_measured_time();
        recorder.record(Kind::Write, 2_000_000);
        for _ in 0..9 {
            recorder.record_unanswered(Kind::Write, 4 * SECOND_NS);
        }
        recorder.finish(START_NS + 3 * SECOND_NS);
        let writes = recorder.latencies(Kind::Write);
        let counts = (writes.count, writes.in_time_count, writes.unanswered_count);
        assert_eq!(counts, (91, 90, 9));
        assert!(
            writes.p99_us > 3.9e6 && writes.p50_us < 1_100.0,
            "{writes:?}"
        );
        let done: Vec<f64> = recorder.seconds().iter().map(|it| it.per_s).collect();
        assert_eq!(done, [90.0, 1.0, 0.0]);
    }

    /// The remainder after the full second is too short for a summary of its own, but must be in the log.
    #[test]
    fn the_log_of_a_kind_holds_everything_that_was_recorded() {
        let mut recorder = Recorder::new(START_NS);
        recorder.record(Kind::Write, 100_000);
        let ended = recorder.on_time(START_NS + SECOND_NS);
        assert_eq!(ended.map(|second| second.second), Some(1));
        assert_eq!(recorder.on_time(START_NS + SECOND_NS + 5), None);
        recorder.record(Kind::Write, 200_000);
        recorder.finish(START_NS + SECOND_NS + 1_000);
        let mut bytes = Vec::new();
        let log = recorder.log(Kind::Write);
        log.write(std::time::Duration::ZERO, &mut bytes)
            .expect("memory takes it");
        let text = String::from_utf8(bytes).expect("it is text");
        let starts: Vec<&str> = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .map(|line| &line[..12])
            .collect();
        assert_eq!(starts, ["0.000,1.000,", "1.000,0.000,"]);
        assert_eq!(recorder.seconds().len(), 1);
        assert_eq!(recorder.latencies(Kind::Write).count, 2);
    }

    #[test]
    fn the_records_of_two_threads_merge_to_what_one_would_have_recorded() {
        let [mut short, mut long, mut one] = [7; 3].map(Recorder::new);
        for step in 0..250 {
            let now_ns = 7 + step * 10_000_000;
            let part = if step % 3 == 0 && step < 105 {
                &mut short
            } else {
                &mut long
            };
            let kind = if step % 2 == 0 {
                Kind::Write
            } else {
                Kind::Read
            };
            for recorder in [part, &mut one] {
                recorder.on_time(now_ns);
                recorder.record(kind, step * 1_000);
                recorder.record_unanswered(kind, step * 3_000);
            }
            if step == 99 {
                [&mut short, &mut long, &mut one]
                    .into_iter()
                    .for_each(Recorder::end_measured_time);
            }
        }
        short.finish(1_050_000_000);
        long.finish(2_500_000_000);
        one.finish(2_500_000_000);
        let merged = short.merged(&long);
        assert_eq!(merged.seconds(), one.seconds());
        for kind in [Kind::Write, Kind::Read] {
            assert_eq!(merged.latencies(kind), one.latencies(kind));
        }
    }

    #[test]
    fn warm_up_answers_count_only_towards_throughput() {
        let mut recorder = Recorder::new(0);
        (0..700).for_each(|_| recorder.count_warmup_answer(Kind::Write));
        recorder.on_time(SECOND_NS);
        recorder.end_measured_time();
        recorder.count_warmup_answer(Kind::Write);
        recorder.finish(SECOND_NS + 1);
        let both = recorder.merged(&recorder);
        let latencies = both.latencies(Kind::Write);
        assert_eq!((latencies.in_time_count, latencies.count), (1_400, 0));
        assert_eq!(both.seconds()[0].per_s, 1_400.0);
    }

    #[test]
    fn a_final_outage_shows_as_a_gap_and_then_as_the_maximum() {
        let mut recorder = Recorder::new(0);
        recorder.record_unanswered(Kind::Write, SECOND_NS / 5);
        recorder.on_time(2 * SECOND_NS);
        recorder.record(Kind::Write, 2 * SECOND_NS);
        recorder.finish(2 * SECOND_NS + 1);
        let tail_latency = recorder.seconds().iter().map(|it| it.tail_latency);
        let tail_latency: Vec<_> = tail_latency.map(|it| Some(it?.max_us >= 2e6)).collect();
        assert_eq!(tail_latency, [None, Some(true)]);
    }
}
