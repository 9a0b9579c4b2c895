//! Defines the *guide* of a tree node: a summary of the node's keys that lets a search compare only a few of them.
//!
//! The bytes of a long key are stored outside its node, so each comparison may cost a cache miss. A `PrefixGuide`
//! avoids most comparisons. It stores the common prefix of the node's keys, and the *head* of each key, which is the
//! four bytes after that prefix. The whole guide has the size of three cache lines. For example:
//!
//! ```text
//!   keys     pods/web-17c4   pods/web-5a09   pods/web-6a0b
//!   prefix   pods/web-
//!   heads             17c4            5a09            6a0b
//! ```

use core::borrow::Borrow;
use core::cmp::Ordering;
use core::ops::Range;

/// The maximum number of entries in a leaf, and of children in an inner node.
pub(super) const NODE_MAX: usize = 32;
/// The length of the longest prefix that a guide stores. If keys share a prefix that is at least four bytes longer,
/// their heads are equal, and the guide does not narrow the search.
const PREFIX_BYTES_MAX: usize = 63;

/// Narrows the search for a key of type `Q`.
pub(crate) trait Guide<Q: ?Sized> {
    /// Returns the positions, among the node's `count` keys, that must be compared with `key`. All keys before the
    /// range are less than `key`, and all keys after it are greater.
    fn candidate_range(&self, key: &Q, count: usize) -> Range<usize>;
}

/// A guide that can be built for a node, and updated when the node's keys change.
pub(crate) trait MutableGuide<K>: Guide<K> + Clone {
    /// Builds the guide for `keys`, which must be in ascending order.
    fn build<'k>(keys: impl DoubleEndedIterator<Item = &'k K> + Clone) -> Self
    where
        K: 'k;

    /// Records a new key at position `at`. Returns `false` if the guide must be rebuilt instead.
    fn try_insert(&mut self, at: usize, key: &K) -> bool;

    /// Records that the key at position `at` was removed.
    fn remove(&mut self, at: usize);
}

/// The empty guide, which narrows nothing. Trees use it by default.
impl<Q: ?Sized> Guide<Q> for () {
    #[inline]
    fn candidate_range(&self, _: &Q, count: usize) -> Range<usize> {
        0..count
    }
}

impl<K> MutableGuide<K> for () {
    fn build<'k>(_: impl DoubleEndedIterator<Item = &'k K> + Clone)
    where
        K: 'k,
    {
    }

    fn try_insert(&mut self, _: usize, _: &K) -> bool {
        true
    }

    fn remove(&mut self, _: usize) {}
}

/// A guide that stores a prefix which all keys of a node share, and the next four bytes of each key.
#[derive(Clone, Debug)]
pub(crate) struct PrefixGuide {
    /// The head of each key, as a big-endian number. Unused positions hold `u32::MAX`.
    heads: [u32; NODE_MAX],
    prefix: [u8; PREFIX_BYTES_MAX],
    prefix_len: u8,
}

impl PrefixGuide {
    /// Returns the head of `key`. If `key` does not begin with the prefix, it lies before or after all keys of the
    /// node. The result is then `Err(Less)` or `Err(Greater)`.
    #[inline]
    fn head_of(&self, key: &[u8]) -> Result<u32, Ordering> {
        let prefix = &self.prefix[..usize::from(self.prefix_len)];
        key.strip_prefix(prefix)
            .map(head)
            .ok_or_else(|| key.cmp(prefix))
    }
}

/// Returns the first four bytes of `rest`, the part of a key after the prefix, as a big-endian number. A shorter `rest`
/// is padded with zeros, so a smaller key never has a greater head.
#[inline]
fn head(rest: &[u8]) -> u32 {
    let short = || core::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
    u32::from_be_bytes(rest.first_chunk().copied().unwrap_or_else(short))
}

impl<Q: Borrow<[u8]> + ?Sized> Guide<Q> for PrefixGuide {
    #[inline]
    fn candidate_range(&self, key: &Q, count: usize) -> Range<usize> {
        let head = match self.head_of(key.borrow()) {
            Ok(head) => head,
            Err(Ordering::Greater) => return count..count,
            Err(Ordering::Less | Ordering::Equal) => return 0..0,
        };
        // These loops have no branches, so the processor can compare several heads at once.
        let less: u32 = self.heads.iter().map(|it| u32::from(*it < head)).sum();
        let greater: u32 = self.heads.iter().map(|it| u32::from(*it > head)).sum();
        less as usize..count.min(NODE_MAX - greater as usize)
    }
}

impl<K: Borrow<[u8]>> MutableGuide<K> for PrefixGuide {
    fn build<'k>(keys: impl DoubleEndedIterator<Item = &'k K> + Clone) -> Self
    where
        K: 'k,
    {
        let keys = keys.map(Borrow::borrow);
        let [first, last] =
            [keys.clone().next(), keys.clone().next_back()].map(Option::unwrap_or_default);
        let common = first.iter().zip(last).take_while(|(a, b)| a == b);
        let len = common.take(PREFIX_BYTES_MAX).count();
        let mut guide = Self {
            heads: [u32::MAX; NODE_MAX],
            prefix: [0; PREFIX_BYTES_MAX],
            prefix_len: u8::try_from(len).expect("a prefix is short"),
        };
        guide.prefix[..len].copy_from_slice(&first[..len]);
        for (slot, key) in guide.heads.iter_mut().zip(keys) {
            *slot = head(&key[len..]);
        }
        guide
    }

    fn try_insert(&mut self, at: usize, key: &K) -> bool {
        let Ok(head) = self.head_of(key.borrow()) else {
            return false;
        };
        self.heads.copy_within(at..NODE_MAX - 1, at + 1);
        self.heads[at] = head;
        true
    }

    fn remove(&mut self, at: usize) {
        self.heads.copy_within(at + 1.., at);
        self.heads[NODE_MAX - 1] = u32::MAX;
    }
}
