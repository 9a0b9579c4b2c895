//! Defines `--part` and `--start-at`, with which generators on several hosts share one load.
//!
//! The generators do not talk to each other. Each gets the options of the whole load, and derives its own share from
//! the number of its *part*. They begin together because each waits for the same wall-clock time.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

/// The largest number of generators in one load.
const PARTS_MAX: u16 = 256;

/// One of the equal parts of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    /// The number of the part, counted from 1.
    pub(crate) number: u16,
    /// The number of parts in the load.
    pub(crate) count: u16,
}

impl Part {
    /// The only part of a load that has one generator.
    pub(crate) const WHOLE: Self = Self {
        number: 1,
        count: 1,
    };

    /// Returns this part's share of `total`. The shares of all parts add up to `total`.
    pub(crate) fn share(self, total: u64) -> u64 {
        let count = u64::from(self.count);
        total / count + u64::from(u64::from(self.number) <= total % count)
    }

    /// Returns this part's share of a number that has 32 bits.
    pub(crate) fn share_u32(self, total: u32) -> u32 {
        let share = self.share(total.into());
        share
            .try_into()
            .expect("a share is no greater than the total")
    }

    /// Returns the sum of the earlier parts' shares of `total`.
    pub(crate) fn offset(self, total: u32) -> u32 {
        let earlier = (1..self.number).map(|number| Self { number, ..self });
        earlier.map(|part| part.share_u32(total)).sum()
    }
}

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |(number, count): (&str, &str)| {
            let (number, count) = (number.parse().ok()?, count.parse().ok()?);
            ((1..=count).contains(&number) && count <= PARTS_MAX).then_some(Self { number, count })
        };
        let part = text.split_once('/').and_then(parse);
        part.ok_or_else(|| {
            format!("write 1/3, 2/3 or 3/3 for three generators; there can be {PARTS_MAX}")
        })
    }
}

impl fmt::Display for Part {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.number, self.count)
    }
}

/// Parses the value of `--start-at`, and returns the time since the Unix epoch.
pub(crate) fn start_time(text: &str) -> Result<Duration, &'static str> {
    let date = || {
        humantime::parse_rfc3339(text)
            .ok()?
            .duration_since(UNIX_EPOCH)
            .ok()
    };
    let seconds = text
        .parse::<u32>()
        .ok()
        .map(|it| Duration::from_secs(it.into()));
    seconds.or_else(date).ok_or(
        "write Unix seconds, as `date +%s` prints them, or a time such as 2030-01-31T12:00:00Z",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_follow_each_other_and_add_up() {
        let parts = ["1/3", "2/3", "3/3"].map(|it| it.parse::<Part>().unwrap());
        assert_eq!(parts.map(|it| it.share(11)), [4, 4, 3]);
        assert_eq!(parts.map(|it| it.offset(11)), [0, 4, 8]);
        for text in ["0/3", "4/3", "1", "1/", "1/257", "a/b"] {
            assert!(text.parse::<Part>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_start_time_needs_a_zone_or_is_in_unix_seconds() {
        assert_eq!(start_time("1970-01-02T00:00:01Z"), start_time("86401"));
        for text in ["2030-01-31T12:00:00", "12:00", "1900000000000"] {
            assert!(start_time(text).is_err(), "{text}");
        }
    }
}
