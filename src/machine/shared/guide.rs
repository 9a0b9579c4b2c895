//! What a node of a tree knows of its keys, so that a search compares few of them.
//!
//! ```text
//!   keys     pods/web-17c4   pods/web-5a09   pods/web-5a0b
//!   Heads    prefix pods/web-      heads  17c4  5a09  5a0b
//! ```
//!
//! A long key lies outside of its node, so each comparison waits for memory. The heads of a node are three cache lines.

use core::borrow::Borrow;
use core::cmp::Ordering;
use core::ops::Range;

/// Entries of a leaf, children of an inner node.
pub(super) const NODE_MAX: usize = 32;
/// Keys that share more have equal heads, and are compared as in a plain tree.
const PREFIX_BYTES_MAX: usize = 63;

/// Narrows the search for a key of type `Q`.
pub(crate) trait Guide<Q: ?Sized> {
    /// Of the `count` keys, all before the range are less than `key`, and all after it are greater.
    fn candidate_range(&self, key: &Q, count: usize) -> Range<usize>;
}

/// Follows the keys of a node.
pub(crate) trait MutableGuide<K>: Guide<K> + Clone {
    /// For these keys, which are in order.
    fn of<'k>(keys: impl DoubleEndedIterator<Item = &'k K> + Clone) -> Self
    where
        K: 'k;

    /// Returns false if it must be made anew.
    fn try_insert(&mut self, at: usize, key: &K) -> bool;

    fn remove(&mut self, at: usize);
}

/// The guide of a plain tree.
impl<Q: ?Sized> Guide<Q> for () {
    #[inline]
    fn candidate_range(&self, _: &Q, count: usize) -> Range<usize> {
        0..count
    }
}

impl<K> MutableGuide<K> for () {
    fn of<'k>(_: impl DoubleEndedIterator<Item = &'k K> + Clone)
    where
        K: 'k,
    {
    }

    fn try_insert(&mut self, _: usize, _: &K) -> bool {
        true
    }

    fn remove(&mut self, _: usize) {}
}

/// What all keys begin with, and the next four bytes of each.
#[derive(Clone, Debug)]
pub(crate) struct PrefixGuide {
    /// Places without a key have the greatest number.
    heads: [u32; NODE_MAX],
    prefix: [u8; PREFIX_BYTES_MAX],
    prefix_len: u8,
}

impl PrefixGuide {
    /// The head of a key, or how it compares with all keys that have the prefix.
    #[inline]
    fn head_of(&self, key: &[u8]) -> Result<u32, Ordering> {
        let prefix = &self.prefix[..usize::from(self.prefix_len)];
        key.strip_prefix(prefix)
            .map(head)
            .ok_or_else(|| key.cmp(prefix))
    }
}

/// Missing bytes are zeros. So a lesser key never has a greater head.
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
        // Without branches, the processor compares several at once.
        let less: u32 = self.heads.iter().map(|it| u32::from(*it < head)).sum();
        let greater: u32 = self.heads.iter().map(|it| u32::from(*it > head)).sum();
        less as usize..count.min(NODE_MAX - greater as usize)
    }
}

impl<K: Borrow<[u8]>> MutableGuide<K> for PrefixGuide {
    fn of<'k>(keys: impl DoubleEndedIterator<Item = &'k K> + Clone) -> Self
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
