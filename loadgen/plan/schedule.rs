//! Computes the send times of an open loop, which is a load that sends at a given rate without waiting for responses.
//! The times never depend on what happens during the run.
//!
//! ```text
//!   constant   |   |   |   |   |     send n is due at start + n / rate, so rounding errors do not accumulate
//!   poisson    || |     |  |    |    the intervals are exponentially distributed, and determined by a seed
//! ```

use crate::plan::rate::{Arrival, Rate};
use margay_types::Random;

const SECOND_NS: u64 = 1_000_000_000;

/// Produces the send times of an open loop, in ascending order.
#[derive(Debug)]
pub(crate) struct Schedule {
    rate: Rate,
    start_ns: u64,
    state: ArrivalState,
    next_ns: u64,
}

/// The state from which the next send time is computed.
#[derive(Debug)]
enum ArrivalState {
    /// Equal intervals. `count` is the number of sends taken so far.
    Constant { count: u64 },
    /// Random intervals. `offset_ns` is the time from the start to the next send. It is a float, so that fractions of a
    /// nanosecond are not lost.
    Poisson { random: Random, offset_ns: f64 },
}

impl Schedule {
    /// Creates a schedule whose first send is due at `start_ns`.
    pub(crate) fn new(rate: Rate, arrival: Arrival, start_ns: u64, seed: u64) -> Self {
        let state = match arrival {
            Arrival::Constant => ArrivalState::Constant { count: 0 },
            Arrival::Poisson => ArrivalState::Poisson {
                random: Random::new(seed),
                offset_ns: 0.0,
            },
        };
        Self {
            rate,
            start_ns,
            state,
            next_ns: start_ns,
        }
    }

    /// Returns the time at which the next send is due.
    pub(crate) const fn next_ns(&self) -> u64 {
        self.next_ns
    }

    /// Returns the time of the next send, and advances the schedule to the send after it.
    pub(crate) fn take(&mut self) -> u64 {
        let due_ns = self.next_ns;
        let per_s = self.rate.per_s();
        let offset_ns = match &mut self.state {
            ArrivalState::Constant { count } => {
                *count += 1;
                // Split off the whole seconds, because `count * SECOND_NS` could overflow in a long run.
                let (seconds, remainder) = (*count / per_s, *count % per_s);
                seconds * SECOND_NS + remainder * SECOND_NS / per_s
            }
            ArrivalState::Poisson { random, offset_ns } => {
                *offset_ns += draw_interval(random) * SECOND_NS as f64 / per_s as f64;
                truncate_ns(*offset_ns)
            }
        };
        self.next_ns = self.start_ns + offset_ns;
        assert!(
            self.next_ns >= due_ns,
            "times grow: {due_ns} before {}",
            self.next_ns
        );
        due_ns
    }
}

/// Draws an interval from the exponential distribution with mean 1, by inverse transform sampling.
fn draw_interval(random: &mut Random) -> f64 {
    // Use 53 random bits, which is the precision of an `f64`. Adding 0.5 avoids the logarithm of 0.
    let uniform = ((random.next_number() >> 11) as f64 + 0.5) / (1_u64 << 53) as f64;
    -uniform.ln()
}

fn truncate_ns(offset_ns: f64) -> u64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "sums of positive distances, and the fraction is kept beside"
    )]
    let truncated = offset_ns as u64;
    truncated
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_NS: u64 = 7_000_000_123;

    fn times(arrival: Arrival, per_s: u64, seed: u64, count: usize) -> Vec<u64> {
        let mut schedule = Schedule::new(Rate::new(per_s), arrival, START_NS, seed);
        (0..count).map(|_| schedule.take() - START_NS).collect()
    }

    #[test]
    fn constant_arrivals_are_evenly_spaced_and_never_drift() {
        assert_eq!(
            times(Arrival::Constant, 200, 0, 4),
            [0, 5_000_000, 10_000_000, 15_000_000]
        );
        // A third of a second is not a whole number of nanoseconds, but three thirds are.
        let thirds = times(Arrival::Constant, 3, 0, 3_000_001);
        assert_eq!(thirds[1], 333_333_333);
        assert_eq!(thirds[3_000_000], 1_000_000 * SECOND_NS);
    }

    #[test]
    fn poisson_arrivals_are_reproducible_and_have_the_mean_rate() {
        let drawn = times(Arrival::Poisson, 1_000, 42, 100_001);
        assert_eq!(drawn, times(Arrival::Poisson, 1_000, 42, 100_001));
        assert_ne!(drawn, times(Arrival::Poisson, 1_000, 43, 100_001));
        let seconds = drawn[100_000] as f64 / SECOND_NS as f64;
        assert!((98.0..102.0).contains(&seconds), "{seconds} s");
        // In an exponential distribution, a share of 1/e is longer than the mean.
        let long = drawn
            .windows(2)
            .filter(|pair| pair[1] - pair[0] > 1_000_000);
        let long = long.count();
        assert!((36_000..37_600).contains(&long), "{long} of 100,000");
    }
}
