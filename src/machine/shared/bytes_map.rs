//! A variant of [`Map`](super::Map) that searches faster among keys that are byte strings.

use crate::shared::batch_lookup::BATCH_KEYS_MAX;
use crate::shared::guide::PrefixGuide;
use crate::shared::map::PREFETCHED_KEYS_MIN;
use crate::shared::tree::Tree;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::RangeBounds;

/// An ordered map that is cloned in constant time, for large numbers of keys that are byte strings. The `Ord` of the
/// keys must agree with the order of their bytes. The map is serialized in the same format as [`Map`](super::Map).
///
/// Each tree node stores up to 63 bytes of its keys' common prefix, and the next four bytes of each key. Where those
/// bytes tell the keys apart, a search reads only a few cache lines of the node, however long the keys are. Compared
/// with `Map`, this typically costs 6 to 9 more bytes of memory for each key.
#[derive(Clone, Debug)]
pub struct BytesMap<K, V> {
    tree: Tree<K, V, PrefixGuide>,
}

impl<K: Borrow<[u8]> + Ord + Clone, V: Clone> Default for BytesMap<K, V> {
    fn default() -> Self {
        Self { tree: Tree::new() }
    }
}

impl<K: Borrow<[u8]> + Ord + Clone, V: Clone> BytesMap<K, V> {
    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    /// Returns whether the map has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tree.len() == 0
    }

    /// Returns the value of `key`.
    #[must_use]
    pub fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized,
    {
        self.tree.get(key)
    }

    /// Returns a mutable reference to the value of `key`.
    pub fn get_mut<Q>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized,
    {
        self.tree.get_mut(key)
    }

    /// Loads the entries of up to 16 keys into the CPU cache, and returns the values that it finds. A small map does
    /// nothing and returns no values. See [`Map::prefetch`](super::Map::prefetch).
    pub fn prefetch<'k, Q>(&self, keys: impl IntoIterator<Item = &'k Q>) -> impl Iterator<Item = &V>
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized + 'k,
    {
        let values: Option<[_; BATCH_KEYS_MAX]> =
            (self.len() >= PREFETCHED_KEYS_MIN).then(|| self.tree.get_batch(keys.into_iter()));
        values.into_iter().flatten().flatten()
    }

    /// Sets the value of `key`.
    pub fn insert(&mut self, key: K, value: V) {
        self.tree.insert(key, value);
    }

    /// Removes `key`, and returns its value.
    pub fn take<Q>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized,
    {
        self.tree.take(key)
    }

    /// Returns the number of keys that are less than `key`. This takes about as long as a search.
    #[must_use]
    pub fn rank<Q>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized,
    {
        self.tree.rank(key)
    }

    /// Removes up to `count` consecutive keys, beginning with the key that has this [rank](Self::rank). Returns them
    /// with their values.
    pub fn take_run(&mut self, rank: usize, count: usize) -> Vec<(K, V)> {
        self.tree.take_run(rank, count)
    }

    /// Inserts many entries, in any order. This is faster than separate insertions if their keys ascend and no existing
    /// key lies between them, because they then share a search.
    pub fn insert_run(&mut self, entries: impl IntoIterator<Item = (K, V)>) {
        self.tree.insert_run(entries.into_iter());
    }

    /// Returns all keys and values, in the order of the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.tree.iter()
    }

    /// Returns the keys in `range` and their values, in the order of the keys.
    pub fn range<Q>(&self, range: impl RangeBounds<Q>) -> impl Iterator<Item = (&K, &V)>
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized,
    {
        self.tree.range(range)
    }
}

#[cfg(feature = "postcard")]
impl<K, V> serde::Serialize for BytesMap<K, V>
where
    K: Borrow<[u8]> + Ord + Clone + serde::Serialize,
    V: Clone + serde::Serialize,
{
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.tree.serialize(serializer)
    }
}

#[cfg(feature = "postcard")]
impl<'de, K, V> serde::Deserialize<'de> for BytesMap<K, V>
where
    K: Borrow<[u8]> + Ord + Clone + serde::Deserialize<'de>,
    V: Clone + serde::Deserialize<'de>,
{
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Tree::deserialize(deserializer).map(|tree| Self { tree })
    }
}
