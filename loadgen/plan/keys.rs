//! Generates the keys for a load on a key-value store. Keys are identified by numbers: `KeySampler` draws a number, and
//! `KeyFormatter` converts it to the bytes of the key.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rand_distr::Zipf;
use std::fmt;
use std::str::FromStr;

/// The number of hexadecimal digits at the end of a key. Keys differ only in these digits.
pub(crate) const KEY_DIGITS: usize = 8;

/// The text before the digits, repeated or truncated to reach the key size. Long keys thus share a long prefix, as
/// those of Kubernetes do.
const PREFIX: &[u8] = b"loadgen/registry/pods/default/";

/// The probability distribution from which keys are drawn.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Skew {
    Uniform,
    /// A Zipf distribution with the exponent `s`. The key of rank `n` is drawn with a probability proportional to
    /// `1 / n^s`.
    Zipf(f64),
}

/// Draws random key numbers from `0..count`.
#[derive(Debug)]
pub(crate) struct KeySampler {
    count: u32,
    zipf: Option<Zipf<f64>>,
    random: SmallRng,
}

impl KeySampler {
    pub(crate) fn new(skew: Skew, count: u32, seed: u64) -> Self {
        let zipf = match skew {
            Skew::Uniform => None,
            Skew::Zipf(exponent) => Zipf::new(count.into(), exponent).ok(),
        };
        let random = SmallRng::seed_from_u64(seed);
        Self {
            count,
            zipf,
            random,
        }
    }

    pub(crate) fn draw(&mut self) -> u32 {
        match self.zipf {
            None => self.random.random_range(0..self.count),
            #[expect(clippy::cast_possible_truncation, reason = "a rank is 1 to the count")]
            Some(zipf) => (self.random.sample(zipf) as u32).clamp(1, self.count) - 1,
        }
    }
}

/// Converts key numbers to keys of a fixed size, in a reused buffer.
#[derive(Debug)]
pub(crate) struct KeyFormatter(Vec<u8>);

impl KeyFormatter {
    pub(crate) fn new(key_bytes: u32) -> Self {
        Self(
            PREFIX
                .iter()
                .copied()
                .cycle()
                .take(key_bytes as usize)
                .collect(),
        )
    }

    /// Returns the key with this number. The number is scrambled, so that consecutive numbers are far apart in key
    /// order. Otherwise the server's tree would have an unrealistically easy job: keys would be inserted in order, and
    /// the hot keys would be adjacent. The multiplier is odd, so different numbers give different keys.
    pub(crate) fn of(&mut self, number: u32) -> &[u8] {
        let scrambled = number.wrapping_mul(0x9e37_79b1);
        for (position, digit) in self.0.iter_mut().rev().take(KEY_DIGITS).enumerate() {
            *digit = b"0123456789abcdef"[(scrambled >> (4 * position) & 15) as usize];
        }
        &self.0
    }
}

impl FromStr for Skew {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let exponent = text.strip_prefix("zipf:").and_then(|it| it.parse().ok());
        match exponent.filter(|it| *it > 0.0 && *it <= 4.0) {
            Some(exponent) => Ok(Self::Zipf(exponent)),
            None if text == "uniform" => Ok(Self::Uniform),
            None => Err("write uniform, or zipf:S with S above 0 and up to 4, such as zipf:0.99"),
        }
    }
}

impl fmt::Display for Skew {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uniform => formatter.write_str("uniform"),
            Self::Zipf(exponent) => write!(formatter, "zipf:{exponent}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn keys_have_a_fixed_size_and_differ_only_in_their_suffix() {
        let mut names = KeyFormatter::new(40);
        let keys = BTreeSet::from_iter((0..10_000).map(|it| names.of(it).to_vec()));
        assert_eq!(keys.len(), 10_000);
        assert!(
            keys.iter()
                .all(|it| it.len() == 40 && it.starts_with(PREFIX))
        );
        assert_eq!(KeyFormatter::new(8).of(1), b"9e3779b1");
    }

    #[test]
    fn each_key_is_drawn_as_often_as_its_skew_says() {
        for (skew, expected) in [("uniform", [1, 1, 1, 1]), ("zipf:1", [12, 6, 4, 3])] {
            let (mut drawer, mut counts) =
                (KeySampler::new(skew.parse().unwrap(), 4, 7), [0_u32; 4]);
            for _ in 0..10_000 * expected.iter().sum::<u32>() {
                counts[drawer.draw() as usize] += 1;
            }
            assert_eq!(counts.map(|it| (it + 5_000) / 10_000), expected);
        }
        for bad in ["zipf", "zipf:0", "zipf:NaN", "0.99"] {
            assert!(bad.parse::<Skew>().is_err(), "{bad}");
        }
    }
}
