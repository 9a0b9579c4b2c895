//! A small pseudorandom generator with an explicit seed, so that the seed is enough to reproduce a run.
//!
//! The Raft core uses it for election timeouts, clients for jitter, and tests and the simulator for injected faults.
//! The algorithm is SplitMix64 (Steele, Lea, Flood 2014). It needs one addition and two multiplications per number, and
//! has no weak seeds.
//!
//! Tests depend on the exact sequence that each seed produces. Changing the algorithm would give every seed a different
//! schedule of events.

/// A seeded pseudorandom generator. It is not suitable for cryptography.
#[derive(Clone, Debug)]
pub struct Random {
    state: u64,
}

impl Random {
    /// Creates a generator. The same `seed` always produces the same sequence.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    /// Returns the next random number.
    pub const fn next_number(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a random number in `[0, bound)`.
    ///
    /// # Panics
    /// Panics if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "a number below 0 was asked for");
        self.next_number() % bound
    }

    /// Returns a random number in `[low, high)`, or `low` if the range is empty.
    pub fn between(&mut self, low: u32, high: u32) -> u32 {
        let width = u64::from(high.saturating_sub(low).max(1));
        let offset = u32::try_from(self.below(width)).expect("a remainder is below its divisor");
        low.saturating_add(offset)
    }

    /// Returns `true` with the probability `part / whole`.
    pub fn chance(&mut self, part: u64, whole: u64) -> bool {
        self.below(whole) < part
    }

    /// Returns a random element of a slice.
    ///
    /// # Panics
    /// Panics if the slice is empty.
    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        let count = u64::try_from(from.len()).expect("lengths fit in 64 bits");
        let position = usize::try_from(self.below(count)).expect("it is below a slice's length");
        &from[position]
    }

    /// Shuffles `items` into a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for end in (1..items.len()).rev() {
            let bound = u64::try_from(end).expect("lengths fit in 64 bits") + 1;
            let other = usize::try_from(self.below(bound)).expect("it is below a slice's length");
            items.swap(end, other);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_sequence() {
        let draw = |seed| {
            let mut random = Random::new(seed);
            [(); 8].map(|()| random.next_number())
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
    }

    #[test]
    fn numbers_are_in_range_and_an_empty_range_gives_its_start() {
        let mut random = Random::new(7);
        for _ in 0..1000 {
            let drawn = random.between(30, 60);
            assert!((30..60).contains(&drawn), "{drawn} out of range");
        }
        assert_eq!(random.between(5, 5), 5);
    }

    #[test]
    fn a_shuffle_loses_nothing() {
        let mut items: [usize; 50] = core::array::from_fn(|at| at);
        let before = items;
        Random::new(3).shuffle(&mut items);
        assert_ne!(items, before);
        items.sort_unstable();
        assert_eq!(items, before);
    }
}
