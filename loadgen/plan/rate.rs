//! Defines the values of `--rate` and `--arrival`: how many operations are sent per second, and how they are spaced.

use clap::ValueEnum;
use margay_client::input::rate;
use std::fmt;
use std::str::FromStr;

/// The greatest rate: one operation every ten nanoseconds, far more than the generator can send.
const RATE_MAX: u64 = 100_000_000;

/// A rate in operations per second, from 1 to `RATE_MAX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rate(u64);

/// The distribution of operations over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Arrival {
    /// The intervals are all equal.
    Constant,
    /// The intervals are random, as with many independent users.
    Poisson,
}

impl Rate {
    pub(crate) const fn new(per_s: u64) -> Self {
        assert!(per_s > 0 && per_s <= RATE_MAX, "a rate is within its range");
        Self(per_s)
    }

    /// Returns the number of operations per second.
    pub(crate) const fn per_s(self) -> u64 {
        self.0
    }
}

impl Arrival {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Constant => "constant",
            Self::Poisson => "poisson",
        }
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.0)
    }
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match rate(text)? {
            0 => Err("nothing would be sent; for a closed loop, leave --rate out".to_owned()),
            per_s @ 1..=RATE_MAX => Ok(Self(per_s)),
            _ => Err("a rate is at most 100M".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zero_or_excessive_rate_is_refused_with_the_reason() {
        for text in ["0", "0k", "0.0M"] {
            let refused = text.parse::<Rate>().expect_err("nothing is no rate");
            assert!(refused.contains("closed loop"), "{refused}");
        }
        for text in ["100000001", "101M", "9999999999999M"] {
            let refused = text.parse::<Rate>().expect_err("nobody can send so much");
            assert!(refused.contains("100M"), "{refused}");
        }
    }
}
