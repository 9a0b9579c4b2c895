//! How fast followers that are far behind are caught up: as fast as possible without a noticeable effect on others.
//!
//! ```text
//!   no catch-up is active   measure how long durable writes take ──> the baseline
//!   a catch-up is active    hardly longer than the baseline ──> faster    much longer ──> slower, down to the minimum
//! ```
//!
//! The commands of all clients wait for durable writes, and durable writes share the disk and the core with catch-ups.

use crate::limits::{CATCH_UP_BYTES_PER_SECOND_MAX, CATCH_UP_BYTES_PER_SECOND_MIN};
use crate::storage::Sequence;

/// Writes are judged together for at least this long, and at least [`WRITES_MIN`] of them: a single write may be slow
/// for any reason.
const SAMPLE_NS: u64 = 50_000_000;

const WRITES_MIN: u64 = 8;

/// The writes since the last judgement.
#[derive(Clone, Copy, Debug, Default)]
struct WriteSample {
    since_ns: u64,
    writes: u64,
    took_ns: u64,
    /// Whether a catch-up was active in this time.
    is_catching_up: bool,
}

/// The common speed of all catch-ups of a shard.
#[derive(Debug)]
pub(super) struct CatchUpRate {
    bytes_per_second: u64,
    /// The mean duration of a write while no catch-up is active.
    baseline_ns: Option<u64>,
    sample: WriteSample,
    /// The write that is being timed, and when it began. One write is timed at a time.
    timed: Option<(Sequence, u64)>,
}

impl Default for CatchUpRate {
    fn default() -> Self {
        Self {
            bytes_per_second: CATCH_UP_BYTES_PER_SECOND_MIN,
            baseline_ns: None,
            sample: WriteSample::default(),
            timed: None,
        }
    }
}

impl CatchUpRate {
    /// How long this many bytes take at the current speed.
    pub(super) const fn cost_ns(&self, bytes: usize) -> u64 {
        bytes as u64 * 1_000_000_000 / self.bytes_per_second
    }

    /// Old entries are sent to a follower.
    pub(crate) fn on_piece_sent(&mut self) {
        self.sample.is_catching_up = true;
    }

    /// Everything up to this batch is on its way to the disk.
    pub(super) fn on_submitted(&mut self, newest: Sequence, now_ns: u64) {
        self.timed.get_or_insert((newest, now_ns));
    }

    /// Everything up to this batch is durable.
    pub(crate) fn on_durable(&mut self, durable: Sequence, now_ns: u64) {
        let Some((_, began_ns)) = self.timed.take_if(|(timed, _)| *timed <= durable) else {
            return;
        };
        self.sample.writes += 1;
        self.sample.took_ns += now_ns - began_ns;
        if self.sample.writes >= WRITES_MIN && now_ns - self.sample.since_ns >= SAMPLE_NS {
            self.adjust();
            self.sample = WriteSample {
                since_ns: now_ns,
                ..WriteSample::default()
            };
        }
    }

    fn adjust(&mut self) {
        let mean_ns = self.sample.took_ns / self.sample.writes;
        let baseline_ns = *self.baseline_ns.get_or_insert(mean_ns);
        if !self.sample.is_catching_up {
            self.baseline_ns = Some((3 * baseline_ns + mean_ns) / 4);
            return;
        }
        // The slowest commands may take 50 % longer. They suffer more than the mean, so that may grow by a third.
        let are_writes_slowed = mean_ns > baseline_ns + baseline_ns / 3;
        let wanted = match are_writes_slowed {
            true => self.bytes_per_second / 4 * 3,
            false => self.bytes_per_second / 4 * 5,
        };
        self.bytes_per_second =
            wanted.clamp(CATCH_UP_BYTES_PER_SECOND_MIN, CATCH_UP_BYTES_PER_SECOND_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One second of consecutive writes, each of which takes `took_ns`.
    fn write(rate: &mut CatchUpRate, now_ns: &mut u64, took_ns: u64, is_catching_up: bool) {
        let end_ns = *now_ns + 1_000_000_000;
        while *now_ns < end_ns {
            let sequence = Sequence(*now_ns);
            rate.on_submitted(sequence, *now_ns);
            if is_catching_up {
                rate.on_piece_sent();
            }
            *now_ns += took_ns;
            rate.on_durable(sequence, *now_ns);
        }
    }

    #[test]
    fn catch_ups_go_faster_until_writes_take_longer() {
        let (mut rate, mut now_ns) = (CatchUpRate::default(), 0);
        let least_ns = rate.cost_ns(1 << 20);
        write(&mut rate, &mut now_ns, 300_000, false);
        assert_eq!(rate.cost_ns(1 << 20), least_ns, "nobody catches up");
        write(&mut rate, &mut now_ns, 350_000, true);
        assert!(rate.cost_ns(1 << 20) < least_ns / 10);
        write(&mut rate, &mut now_ns, 900_000, true);
        assert!(rate.cost_ns(1 << 20) > least_ns / 2);
        write(&mut rate, &mut now_ns, 900_000, true);
        assert_eq!(rate.cost_ns(1 << 20), least_ns, "never slower");
    }
}
