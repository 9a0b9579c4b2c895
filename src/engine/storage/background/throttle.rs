//! Learns the rate at which a volume throttles, from the stalls of the log's writes.
//!
//! A throttled volume gives no warning below its limit, and stalls all writes above it. Each time that background I/O
//! probes the limit, clients thus wait for tens of milliseconds. So after a stall, the node stays below the rate at
//! which it occurred.
//!
//! A single stall may have another cause, so at first that lasts only seconds. Each further stall at about the same
//! rate confirms the limit, and the node trusts it for longer. Clients that overload the disk by themselves confirm it
//! quickly. The trust always ends, because a volume may become faster.

use crate::limits::{BACKGROUND_BACKOFF_NS_MAX, BACKGROUND_BACKOFF_NS_MIN};

/// What a node has learned about the limit of its volume. All rates are totals of client and background I/O, in bytes
/// per second.
#[derive(Debug, Default)]
pub(super) struct ThrottleEstimate {
    limit: u64,
    /// For how long the limit was last trusted, and when that trust ends.
    trusted_ns: u64,
    trusted_until_ns: u64,
}

impl ThrottleEstimate {
    /// Records that writes have stalled while the node transferred `rate`.
    pub(super) fn on_stall(&mut self, rate: u64, now_ns: u64) {
        if (self.limit / 8 * 7..=self.limit / 2 * 3).contains(&rate) {
            self.limit = self.limit.midpoint(rate);
            self.trusted_ns =
                (4 * self.trusted_ns).clamp(BACKGROUND_BACKOFF_NS_MIN, BACKGROUND_BACKOFF_NS_MAX);
        } else if rate > self.limit || now_ns >= self.trusted_until_ns {
            (self.limit, self.trusted_ns) = (rate, BACKGROUND_BACKOFF_NS_MIN);
        } else {
            // The node was well below the limit, so this stall has another cause.
            return;
        }
        self.trusted_until_ns = now_ns + self.trusted_ns;
    }

    /// Records that the node has sustained `rate` without a stall, which may disprove the limit.
    pub(super) fn on_sustained(&mut self, rate: u64) {
        if rate > 2 * self.limit {
            *self = Self::default();
        }
    }

    /// Returns the rate below which the node should stay, or `None` if no limit is trusted.
    pub(super) fn safe_rate(&self, now_ns: u64) -> Option<u64> {
        (now_ns < self.trusted_until_ns).then_some(self.limit / 4 * 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_trusted_for_longer_with_each_stall_near_it() {
        let mut estimate = ThrottleEstimate::default();
        let trusted_seconds = [800, 800, 100, 800, 800, 800, 800].map(|rate| {
            estimate.on_stall(rate, 0);
            estimate.trusted_until_ns / 1_000_000_000
        });
        assert_eq!(trusted_seconds, [4, 16, 16, 64, 256, 1_024, 1_024]);
        let rates = [0, BACKGROUND_BACKOFF_NS_MAX].map(|it| estimate.safe_rate(it));
        assert_eq!(rates, [Some(600), None]);
    }

    #[test]
    fn a_much_higher_rate_disproves_a_limit() {
        let mut estimate = ThrottleEstimate::default();
        estimate.on_stall(800, 0);
        let rates = [1_000, 2_000].map(|rate| {
            estimate.on_sustained(rate);
            estimate.safe_rate(0)
        });
        assert_eq!(rates, [Some(600), None]);
    }
}
