//! Writes latencies in HdrHistogram's standard log format (V2), so that existing viewers can read them. The log holds
//! one histogram for each *interval*, which is normally a second.
//!
//! To keep the cost low while the load runs, each histogram is serialised without compression. It is compressed after
//! the run, when the log is written.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hdrhistogram::Histogram;
use hdrhistogram::serialization::interval_log::{
    IntervalLogIterator, IntervalLogWriterBuilder, IntervalLogWriterError, LogEntry,
};
use hdrhistogram::serialization::{Deserializer, Serializer, V2DeflateSerializer, V2Serializer};
use std::io;
use std::time::{Duration, UNIX_EPOCH};

/// Nanoseconds per millisecond. Each line of the log shows its interval's maximum latency in plain text, and viewers
/// expect that number in milliseconds.
const NS_PER_MS: f64 = 1e6;

/// The first line of the file, by which readers recognize the format.
const FORMAT_LINE: &str = "[Histogram log format version 1.3]";

/// The latencies of one interval.
#[derive(Debug)]
struct Interval {
    /// The start of the interval, counted from the start of the log.
    offset: Duration,
    length: Duration,
    /// The histogram, serialised in the V2 format. It is compressed only if it was read from a file.
    counts: Vec<u8>,
}

/// The intervals of one kind of operation (reads or writes), in order.
#[derive(Debug, Default)]
pub(crate) struct IntervalLog {
    intervals: Vec<Interval>,
}

impl IntervalLog {
    /// Appends an interval. `offset_ns` is its start, relative to the start of the log.
    pub(crate) fn add(&mut self, histogram: &Histogram<u64>, offset_ns: u64, length_ns: u64) {
        let mut counts = Vec::new();
        V2Serializer::new()
            .serialize(histogram, &mut counts)
            .expect("memory takes all bytes, and counts stay below 2^63");
        self.intervals.push(Interval {
            offset: Duration::from_nanos(offset_ns),
            length: Duration::from_nanos(length_ns),
            counts,
        });
    }

    /// Returns the latencies of interval `number`, and its length in nanoseconds. Returns `None` if there is no such
    /// interval.
    pub(crate) fn interval(&self, number: usize) -> Option<(Histogram<u64>, u64)> {
        let interval = self.intervals.get(number)?;
        let length_ns = u64::try_from(interval.length.as_nanos()).unwrap_or(u64::MAX);
        Some((
            interval
                .counts()
                .expect("`add` wrote them, or `parse` checked them"),
            length_ns,
        ))
    }

    /// Parses a log file.
    pub(crate) fn parse(text: &[u8]) -> io::Result<Self> {
        let mut log = Self::default();
        for entry in IntervalLogIterator::new(text) {
            let entry = entry.map_err(|_| io::Error::other("it is not a log of HdrHistogram"))?;
            if let LogEntry::Interval(interval) = entry {
                let counts = STANDARD
                    .decode(interval.encoded_histogram())
                    .map_err(io::Error::other)?;
                let interval = Interval {
                    offset: interval.start_timestamp(),
                    length: interval.duration(),
                    counts,
                };
                interval.counts()?;
                log.intervals.push(interval);
            }
        }
        Ok(log)
    }

    /// Adds the latencies of all intervals to `total`. Fails if they exceed its bounds.
    pub(crate) fn add_all_to(&self, total: &mut Histogram<u64>) -> io::Result<()> {
        let mut intervals = self.intervals.iter();
        intervals.try_for_each(|it| total.add(it.counts()?).map_err(io::Error::other))
    }

    /// Writes the log to `out`. `started` is the start of the log, as a time since the Unix epoch.
    pub(crate) fn write(&self, started: Duration, out: &mut impl io::Write) -> io::Result<()> {
        let started = UNIX_EPOCH + started;
        let mut serializer = V2DeflateSerializer::new();
        let mut log = IntervalLogWriterBuilder::new()
            .add_comment(FORMAT_LINE)
            .add_comment("values are nanoseconds")
            .with_start_time(started)
            .with_base_time(started)
            .with_max_value_divisor(NS_PER_MS)
            .begin_log_with(out, &mut serializer)?;
        for interval in &self.intervals {
            let counts = interval.counts()?;
            log.write_histogram(&counts, interval.offset, interval.length, None)
                .map_err(|error| match error {
                    IntervalLogWriterError::IoError(error) => error,
                    IntervalLogWriterError::SerializeError(error) => io::Error::other(error),
                })?;
        }
        Ok(())
    }
}

impl Interval {
    fn counts(&self) -> io::Result<Histogram<u64>> {
        Deserializer::new()
            .deserialize(&mut self.counts.as_slice())
            .map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::histogram::histogram;

    const SECOND: Duration = Duration::from_secs(1);

    fn of(latencies_us: &[u64]) -> Histogram<u64> {
        let mut histogram = histogram();
        for latency_us in latencies_us {
            histogram.saturating_record(latency_us * 1_000);
        }
        histogram
    }

    #[test]
    fn the_librarys_own_reader_finds_every_interval_with_its_counts() {
        let written = [of(&[100, 200, 61_000]), of(&[]), of(&[300; 1_000])];
        let mut log = IntervalLog::default();
        for (second, histogram) in (0..).zip(&written) {
            log.add(histogram, second * 1_000_000_000, 1_000_000_000);
        }
        let started = Duration::from_millis(1_764_029_520_250);
        let mut bytes = Vec::new();
        log.write(started, &mut bytes).expect("memory takes it");
        let mut read = Vec::new();
        for entry in IntervalLogIterator::new(&bytes) {
            match entry.expect("it is well formed") {
                LogEntry::StartTime(time) | LogEntry::BaseTime(time) => assert_eq!(time, started),
                LogEntry::Interval(interval) => {
                    let encoded = STANDARD.decode(interval.encoded_histogram());
                    let counts: Histogram<u64> = Deserializer::new()
                        .deserialize(&mut encoded.expect("it is base 64").as_slice())
                        .expect("it is a histogram");
                    read.push((interval.start_timestamp(), interval.duration(), counts));
                }
            }
        }
        let wanted = (0..).zip(written);
        let wanted = wanted.map(|(second, counts)| (SECOND * second, SECOND, counts));
        assert_eq!(read, wanted.collect::<Vec<_>>());
        let mut total = histogram();
        IntervalLog::parse(&bytes)
            .and_then(|it| it.add_all_to(&mut total))
            .expect("it is well formed");
        assert_eq!(total.len(), 1_003);
        assert!(IntervalLog::parse(b"something else\n").is_err());
    }

    #[test]
    fn a_log_begins_with_its_format_line() {
        let mut bytes = Vec::new();
        let mut log = IntervalLog::default();
        log.add(&of(&[61_000]), 0, 1_000_000_000);
        log.write(SECOND, &mut bytes).expect("memory takes it");
        let text = String::from_utf8(bytes).expect("it is text");
        assert!(
            text.starts_with("#[Histogram log format version 1.3]\n"),
            "{text}"
        );
        let line = text.lines().last().expect("an interval");
        assert!(line.starts_with("0.000,1.000,61.0"), "{line}");
    }
}
