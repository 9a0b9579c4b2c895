//! Calculates how long clients should wait before they retry a command that an overloaded leader refused.
//!
//! With a fixed delay, the retries of many clients would add to the overload. So the delay adapts to the fraction of
//! commands that are refused.

use crate::limits::{
    ACCEPTED_PER_REFUSAL, OVERLOADED_RETRY_MS, OVERLOADED_RETRY_MS_MAX, REFUSAL_WINDOW_NS,
};

/// Counts the commands that a leader accepted and refused recently, and derives the retry delay from the counts.
///
/// The counts cover one *period*, and the first refusal after the period adjusts the delay:
///
/// * If two periods or more have passed, the overload is taken to be over, and the delay returns to its minimum.
/// * Otherwise the delay doubles if too many commands were refused, and halves if not.
///
/// A period is at least as long as the current delay, because the effect of a delay shows only when the clients retry.
#[derive(Debug)]
pub(crate) struct RetryBackoff {
    /// The start of the period in which `accepted` and `refused` were counted.
    since_ns: u64,
    accepted: u64,
    refused: u64,
    /// The current retry delay.
    delay_ms: u32,
}

impl Default for RetryBackoff {
    fn default() -> Self {
        Self {
            since_ns: 0,
            accepted: 0,
            refused: 0,
            delay_ms: OVERLOADED_RETRY_MS,
        }
    }
}

impl RetryBackoff {
    /// Counts an accepted command.
    pub(crate) fn on_accepted(&mut self) {
        self.accepted += 1;
    }

    /// Counts a refused command. Returns the retry delay in milliseconds.
    pub(crate) fn on_refused(&mut self, now_ns: u64) -> u32 {
        let delay_ns = u64::from(self.delay_ms) * 1_000_000;
        let period_ns = delay_ns.max(REFUSAL_WINDOW_NS);
        let elapsed_ns = now_ns.saturating_sub(self.since_ns);
        if elapsed_ns >= period_ns {
            let was_quiet = elapsed_ns >= 2 * period_ns;
            let delay_ms = if was_quiet {
                OVERLOADED_RETRY_MS
            } else if self.refused * ACCEPTED_PER_REFUSAL > self.accepted {
                self.delay_ms * 2
            } else {
                self.delay_ms / 2
            };
            *self = Self {
                since_ns: now_ns,
                accepted: 0,
                refused: 0,
                delay_ms: delay_ms.clamp(OVERLOADED_RETRY_MS, OVERLOADED_RETRY_MS_MAX),
            };
        }
        self.refused += 1;
        self.delay_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: u64 = REFUSAL_WINDOW_NS;

    /// Ten commands are refused for each accepted one, until the clients stay away.
    #[test]
    fn the_delay_follows_the_fraction_of_refusals() {
        let mut backoff = RetryBackoff::default();
        let mut delays_ms = Vec::new();
        for period in 10..14 {
            backoff.on_accepted();
            for _ in 0..9 {
                backoff.on_refused(period * PERIOD);
            }
            delays_ms.push(backoff.on_refused(period * PERIOD));
        }
        assert_eq!(delays_ms, [10, 20, 40, 80]);
        for period in 14..18 {
            (0..100).for_each(|_| backoff.on_accepted());
            delays_ms.push(backoff.on_refused(period * PERIOD));
        }
        assert_eq!(delays_ms[4..], [40, 20, 10, 10]);
    }

    #[test]
    fn the_delay_resets_after_a_quiet_time() {
        let mut backoff = RetryBackoff::default();
        (10..14).for_each(|period| {
            (0..9).for_each(|_| {
                backoff.on_refused(period * PERIOD);
            });
        });
        assert_eq!(backoff.on_refused(30 * PERIOD), OVERLOADED_RETRY_MS);
    }

    #[test]
    fn the_retry_delay_never_exceeds_its_maximum() {
        let mut backoff = RetryBackoff::default();
        let delays_ms = (0..1_000)
            .map(|at| backoff.on_refused(at * PERIOD / 10))
            .max();
        assert_eq!(delays_ms, Some(OVERLOADED_RETRY_MS_MAX));
    }
}
