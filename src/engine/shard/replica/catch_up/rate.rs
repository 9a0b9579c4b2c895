//! Adapts the speed of a shard's catch-ups, which send old entries to followers that are far behind.
//!
//! Catch-ups should be as fast as possible without slowing down clients. Every client command waits for a durable
//! write, and these writes share the disk and the CPU core with catch-ups. So the mean duration of writes controls the
//! speed:
//!
//! * While no catch-up is active, the mean duration is measured as the *baseline*.
//! * During a catch-up, the speed falls if the mean exceeds the baseline by more than a third, and otherwise rises.

use crate::limits::{CATCH_UP_BYTES_PER_SECOND_MAX, CATCH_UP_BYTES_PER_SECOND_MIN};
use crate::storage::Sequence;

/// The minimum duration of a sample of writes. A sample also needs at least [`WRITES_MIN`] writes, because a single
/// write may be slow for any reason.
const SAMPLE_NS: u64 = 50_000_000;

const WRITES_MIN: u64 = 8;

/// The writes that were timed since the last call of `adjust`.
#[derive(Clone, Copy, Debug, Default)]
struct WriteSample {
    since_ns: u64,
    writes: u64,
    duration_ns: u64,
    /// Whether a catch-up has sent anything during this sample.
    is_catching_up: bool,
}

/// The speed limit that all catch-ups of a shard share.
#[derive(Debug)]
pub(super) struct CatchUpRate {
    bytes_per_second: u64,
    /// A moving average of the duration of writes while no catch-up is active.
    baseline_ns: Option<u64>,
    sample: WriteSample,
    /// The newest batch of the write that is being timed, and the time of its submission. Only one write is timed at a
    /// time.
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
    /// Returns how long it takes to send `bytes` at the current speed.
    pub(super) const fn cost_ns(&self, bytes: usize) -> u64 {
        bytes as u64 * 1_000_000_000 / self.bytes_per_second
    }

    /// Marks the current sample as taken during a catch-up.
    pub(crate) fn on_piece_sent(&mut self) {
        self.sample.is_catching_up = true;
    }

    /// Called when all batches up to `newest` were submitted to the disk. Starts to time this write, unless another
    /// write is being timed.
    pub(super) fn on_submitted(&mut self, newest: Sequence, now_ns: u64) {
        self.timed.get_or_insert((newest, now_ns));
    }

    /// Called when all batches up to `durable` are durable. Adds the timed write to the sample if it has completed, and
    /// adjusts the speed when the sample is complete.
    pub(crate) fn on_durable(&mut self, durable: Sequence, now_ns: u64) {
        let Some((_, began_ns)) = self.timed.take_if(|(timed, _)| *timed <= durable) else {
            return;
        };
        self.sample.writes += 1;
        self.sample.duration_ns += now_ns - began_ns;
        if self.sample.writes >= WRITES_MIN && now_ns - self.sample.since_ns >= SAMPLE_NS {
            self.adjust();
            self.sample = WriteSample {
                since_ns: now_ns,
                ..WriteSample::default()
            };
        }
    }

    /// Evaluates a complete sample. If a catch-up was active, raises or lowers the speed by a quarter, within fixed
    /// limits. Otherwise moves the baseline a quarter of the way towards the sample's mean.
    fn adjust(&mut self) {
        let mean_ns = self.sample.duration_ns / self.sample.writes;
        let baseline_ns = *self.baseline_ns.get_or_insert(mean_ns);
        if !self.sample.is_catching_up {
            self.baseline_ns = Some((3 * baseline_ns + mean_ns) / 4);
            return;
        }
        // The goal is that the slowest commands take at most 50 % longer. Catch-ups delay the slowest writes more than
        // the average write, so the limit for the mean is lower: a third.
        let are_writes_slowed = mean_ns > baseline_ns + baseline_ns / 3;
        let new_speed = match are_writes_slowed {
            true => self.bytes_per_second / 4 * 3,
            false => self.bytes_per_second / 4 * 5,
        };
        self.bytes_per_second =
            new_speed.clamp(CATCH_UP_BYTES_PER_SECOND_MIN, CATCH_UP_BYTES_PER_SECOND_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates one second of consecutive writes, each of which takes `duration_ns`.
    fn simulate_writes(
        rate: &mut CatchUpRate,
        now_ns: &mut u64,
        duration_ns: u64,
        is_catching_up: bool,
    ) {
        let end_ns = *now_ns + 1_000_000_000;
        while *now_ns < end_ns {
            let sequence = Sequence(*now_ns);
            rate.on_submitted(sequence, *now_ns);
            if is_catching_up {
                rate.on_piece_sent();
            }
            *now_ns += duration_ns;
            rate.on_durable(sequence, *now_ns);
        }
    }

    #[test]
    fn catch_ups_go_faster_until_writes_take_longer() {
        let (mut rate, mut now_ns) = (CatchUpRate::default(), 0);
        let slowest_ns = rate.cost_ns(1 << 20);
        simulate_writes(&mut rate, &mut now_ns, 300_000, false);
        assert_eq!(rate.cost_ns(1 << 20), slowest_ns, "nobody catches up");
        simulate_writes(&mut rate, &mut now_ns, 350_000, true);
        assert!(rate.cost_ns(1 << 20) < slowest_ns / 10);
        simulate_writes(&mut rate, &mut now_ns, 900_000, true);
        assert!(rate.cost_ns(1 << 20) > slowest_ns / 2);
        simulate_writes(&mut rate, &mut now_ns, 900_000, true);
        assert_eq!(rate.cost_ns(1 << 20), slowest_ns, "never slower");
    }
}
