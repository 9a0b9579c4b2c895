//! A byte-string key with a fast comparison, for lookups in ordered maps. Keys are ordered like their bytes, but short
//! keys are compared inline, eight bytes at a time.
//!
//! A lookup compares a key with about a dozen others. Most keys are so short that a call to `memcmp` would take longer
//! than the inline comparison.

use core::borrow::Borrow;
use core::cmp::Ordering;
use zerocopy::{FromBytes, Immutable, KnownLayout, Unaligned};

/// If both keys are longer than this many bytes, `memcmp` is faster than the inline comparison.
const INLINE_COMPARE_BYTES_MAX: usize = 32;

/// The bytes of a key.
#[derive(PartialEq, Eq, FromBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
pub(crate) struct Key([u8]);

impl Key {
    #[inline]
    pub(crate) fn of(bytes: &[u8]) -> &Self {
        Self::ref_from_bytes(bytes).expect("any bytes are a key")
    }
}

impl Borrow<[u8]> for Key {
    #[inline]
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (mut own, mut other) = (&self.0, &other.0);
        if own.len().min(other.len()) > INLINE_COMPARE_BYTES_MAX {
            return own.cmp(other);
        }
        while let (Some((left, own_rest)), Some((right, other_rest))) =
            (own.split_first_chunk(), other.split_first_chunk())
        {
            if left != right {
                return u64::from_be_bytes(*left).cmp(&u64::from_be_bytes(*right));
            }
            (own, other) = (own_rest, other_rest);
        }
        own.iter().cmp(other)
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use alloc::vec::Vec;

    #[test]
    fn keys_are_ordered_like_their_bytes() {
        let mut keys = Vec::new();
        for length in [0, 1, 7, 8, 9, 16, 17, 32, 33, 40] {
            keys.push(vec![1; length]);
            for (at, byte) in (0..length).flat_map(|at| [(at, 0), (at, 200)]) {
                let mut key = vec![1; length];
                key[at] = byte;
                keys.push(key);
            }
        }
        for (one, other) in keys
            .iter()
            .flat_map(|one| keys.iter().map(move |other| (one, other)))
        {
            assert_eq!(
                Key::of(one).cmp(Key::of(other)),
                one.cmp(other),
                "{one:?}, {other:?}"
            );
        }
    }
}
