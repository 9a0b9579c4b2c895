//! Finds valid inputs of a decoder, and changes them: all from a seed.
//!
//! Zeros and ones of the right length are valid for nearly every format. Each changed input that is accepted is changed
//! further, so lists fill and enums take their other variants without a sample of each type.

use super::{Decoder, Verdict};
use std::collections::BTreeMap;

/// The longest run of equal bytes that is tried as a first input.
const FIRST_BYTES_MAX: usize = 160;

/// A longer input is tried, but not changed further.
const KEPT_BYTES_MAX: usize = 400;

/// The longest list that is announced with enough bytes behind it.
const ITEMS_MAX: usize = 2_000;

/// SplitMix64.
struct Dice(u64);

impl Dice {
    fn roll(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.roll() % end as u64).expect("it is below a `usize`")
    }

    /// Mostly a small one: lengths, flags and variants are small.
    fn byte(&mut self) -> u8 {
        let [choice, any, ..] = self.roll().to_le_bytes();
        any & [0, 0, 1, 1, 3, 15, 0xFF, 0xFF][usize::from(choice % 8)]
    }
}

/// Gives the decoder `rounds` changed inputs. Returns inputs that it accepted, one of each length.
pub(crate) fn explore(decoder: &Decoder, seed: u64, rounds: usize) -> Vec<Vec<u8>> {
    let mut dice = Dice(seed);
    let mut valid = BTreeMap::new();
    offer(decoder, decoder.sample.clone(), &mut valid);
    for length in 0..=FIRST_BYTES_MAX {
        for byte in [0, 1, 0xFF] {
            offer(decoder, vec![byte; length], &mut valid);
        }
    }
    // Fixed layouts with one field that may not be zero.
    for length in (8..=64).step_by(8) {
        for at in 0..length {
            let mut bytes = vec![0; length];
            bytes[at] = 1;
            offer(decoder, bytes, &mut valid);
        }
    }
    for _ in 0..rounds {
        let from = valid.range(dice.below(KEPT_BYTES_MAX)..).next();
        let from = from.or_else(|| valid.iter().nth(dice.below(valid.len().max(1))));
        let mut bytes = match from.filter(|_| dice.below(16) > 0) {
            Some((_, bytes)) => bytes.clone(),
            None => (0..dice.below(100)).map(|_| dice.byte()).collect(),
        };
        for _ in 0..=dice.below(3) {
            change(&mut bytes, &mut dice);
        }
        offer(decoder, bytes, &mut valid);
    }
    valid.into_values().collect()
}

fn offer(decoder: &Decoder, mut bytes: Vec<u8>, valid: &mut BTreeMap<usize, Vec<u8>>) {
    let mut verdict = decoder.drive(&bytes);
    if let Verdict::Trailing(count) = verdict {
        bytes.truncate(bytes.len().saturating_sub(count));
        verdict = decoder.drive(&bytes);
    }
    if verdict == Verdict::Accepted && bytes.len() <= KEPT_BYTES_MAX {
        valid.insert(bytes.len(), bytes);
    }
}

fn change(bytes: &mut Vec<u8>, dice: &mut Dice) {
    let at = dice.below(bytes.len() + 1);
    let left = bytes.len() - at;
    let (one, some) = (left.min(1), dice.below(left.min(40) + 1));
    let (replaced, new) = match dice.below(12) {
        0..=2 => (one, vec![dice.byte()]),
        3 => (0, (0..=dice.below(4)).map(|_| dice.byte()).collect()),
        4 => (some, Vec::new()),
        5 => (0, bytes[at..at + some].to_vec()),
        6 => (left, Vec::new()),
        // The largest number, or zero, of a fixed width.
        7 => {
            let width = left.min(2 << dice.below(3));
            (width, vec![[0, 0xFF][dice.below(2)]; width])
        }
        // A length that nothing backs.
        8 => (one, varint(u64::MAX >> dice.below(64))),
        // A length that is just believed.
        9 if dice.below(4) == 0 => {
            let count = dice.below(ITEMS_MAX);
            let items = vec![dice.byte(); count * (1 + dice.below(3))];
            (left, [varint(count as u64), items].concat())
        }
        // Another variant or a first item, and zeros for its fields.
        10 => (
            one,
            [vec![dice.byte().max(1)], vec![0; dice.below(8)]].concat(),
        ),
        // The same with zeros enough for all that follows; the decoder says how many are too many.
        _ => (left, [vec![dice.byte().max(1)], vec![0; 120]].concat()),
    };
    *bytes = [&bytes[..at], &new, &bytes[at + replaced..]].concat();
}

/// A number as postcard and protobuf write it.
fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
    bytes
}
