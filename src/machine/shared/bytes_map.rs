//! A [`Map`](super::Map) for keys of bytes.

use crate::shared::batch_lookup::BATCH_KEYS_MAX;
use crate::shared::guide::PrefixGuide;
use crate::shared::map::PREFETCHED_KEYS_MIN;
use crate::shared::tree::Tree;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::RangeBounds;

/// Like [`Map`](super::Map), and with the same encoding, for many keys that are ordered like their bytes. A search
/// reads a few cache lines of each node, also if the keys are long and begin alike. That takes 6 to 9 bytes
/// for each key.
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
    /// The number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    /// Is there no key?
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tree.len() == 0
    }

    /// The value of `key`.
    #[must_use]
    pub fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized,
    {
        self.tree.get(key)
    }

    /// The value of `key`, to be changed.
    pub fn get_mut<Q>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized,
    {
        self.tree.get_mut(key)
    }

    /// As [`Map::prefetch`](super::Map::prefetch).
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

    /// The number of keys before `key`. It takes as long as a search.
    #[must_use]
    pub fn rank<Q>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
        Q: Borrow<[u8]> + Ord + ?Sized,
    {
        self.tree.rank(key)
    }

    /// Removes up to `count` keys from this [rank](Self::rank) on, and returns them with their values.
    pub fn take_run(&mut self, rank: usize, count: usize) -> Vec<(K, V)> {
        self.tree.take_run(rank, count)
    }

    /// Sets many values. Neighbouring keys that come in order share a search.
    pub fn insert_run(&mut self, entries: impl IntoIterator<Item = (K, V)>) {
        self.tree.insert_run(entries.into_iter());
    }

    /// All keys and values, in the order of the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.tree.iter()
    }

    /// The keys in `range` and their values, in the order of the keys.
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
