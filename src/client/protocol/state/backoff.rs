//! Computes the delay before the next attempt. Delays grow and have jitter, so that clients do not all retry at once
//! after a leader has failed.

use margay_types::Random;

/// Counts failures in a row, and derives the next delay.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Forgets the failures after a success.
    pub(crate) const fn reset(&mut self) {
        self.failures = 0;
    }

    pub(crate) const fn failures(self) -> u32 {
        self.failures
    }

    /// Counts a failure and returns the delay before the next attempt.
    ///
    /// The delay is drawn from `[d/2, d)`. `d` starts at `bounds.start`, and doubles with each failure up to
    /// `bounds.end`. It doubles at most 20 times.
    ///
    /// `delay_ns_min` is a minimum delay, such as one that the server has asked for, or 0. If it is nonzero, the delay
    /// is `delay_ns_min` plus a random time.
    pub(crate) fn next_delay_ns(
        &mut self,
        random: &mut Random,
        bounds: core::ops::Range<u64>,
        delay_ns_min: u64,
    ) -> u64 {
        let doubled = bounds.start.saturating_mul(1 << self.failures.min(20));
        self.failures = self.failures.saturating_add(1);
        let longest = doubled.min(bounds.end).max(1);
        let jittered = longest / 2 + random.below(longest.div_ceil(2));
        if delay_ns_min == 0 {
            jittered
        } else {
            delay_ns_min + random.below((delay_ns_min / 2 + jittered).max(1))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_to_a_bound_and_differ() {
        let (mut random, mut backoff) = (Random::new(7), Backoff::default());
        let delays: Vec<_> = (0..12)
            .map(|_| backoff.next_delay_ns(&mut random, 1_000..64_000, 0))
            .collect();
        assert!(delays[0] >= 500 && delays[0] < 1_000);
        assert!(delays[11] >= 32_000 && delays[11] < 64_000);
        assert_ne!(delays[10], delays[11]);
        backoff.reset();
        assert!(backoff.next_delay_ns(&mut random, 1_000..64_000, 0) < 1_000);
    }

    #[test]
    fn the_delay_is_at_least_what_the_server_asked_for() {
        let (mut random, mut backoff) = (Random::new(7), Backoff::default());
        assert!(backoff.next_delay_ns(&mut random, 1_000..64_000, 50_000) >= 50_000);
    }
}
