//! An ordered map that is cloned in constant time, so that a state machine can take a snapshot of a large state without
//! blocking its thread.
//!
//! A clone shares all entries with the original. A later change copies only the path to the changed entry, with up to
//! 32 neighbouring entries, so large values belong in an `Arc`. While there is no clone, changes happen in place.
//! Reference counts are atomic, so that another thread can encode a clone into a checkpoint. `tree.rs` implements the
//! nodes.

use crate::shared::batch_lookup::BATCH_KEYS_MAX;
use crate::shared::tree::Tree;
use alloc::borrow::ToOwned;
use core::borrow::Borrow;
use core::ops::RangeBounds;

/// The number of keys below which `prefetch` does nothing. A smaller map is likely to be in the CPU cache, so searching
/// twice would only cost time.
pub(super) const PREFETCHED_KEYS_MIN: usize = 32_768;

/// A persistent (copy-on-write) map, ordered by key. Cloning it takes constant time.
///
/// Put values of more than a few hundred bytes into an `Arc`, because a change can copy up to 32 neighbouring entries.
/// To serialize an `Arc`, enable serde's feature `rc` in your `Cargo.toml`:
/// `serde = { version = "1", features = ["derive", "rc"] }`.
///
/// # Examples
///
/// ```
/// use margay_machine::shared;
///
/// let mut stock: shared::Map<String, u32> = shared::Map::new();
/// stock.insert("apples".to_owned(), 3);
///
/// let snapshot = stock.clone(); // shares all entries with `stock`
/// stock.insert("apples".to_owned(), 2);
///
/// assert_eq!(stock.get("apples"), Some(&2));
/// assert_eq!(snapshot.get("apples"), Some(&3));
/// ```
#[derive(Clone, Debug)]
pub struct Map<K: Ord + Clone, V: Clone> {
    tree: Tree<K, V>,
}

impl<K: Ord + Clone, V: Clone> Default for Map<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    /// Creates an empty map.
    #[must_use]
    pub fn new() -> Self {
        Self { tree: Tree::new() }
    }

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
        Q: Ord + ?Sized,
    {
        self.tree.get(key)
    }

    /// Loads the entries of up to 16 keys into the CPU cache, with overlapping cache misses: see
    /// [`Machine::look_ahead`](crate::Machine::look_ahead). A map with fewer than 32,768 keys does nothing, and does
    /// not even iterate over `keys`.
    ///
    /// Returns the values that were found, so that you can [`prefetch`](super::prefetch()) the data that they point to.
    pub fn prefetch<'k, Q>(&self, keys: impl IntoIterator<Item = &'k Q>) -> impl Iterator<Item = &V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized + 'k,
    {
        let values: Option<[_; BATCH_KEYS_MAX]> =
            (self.len() >= PREFETCHED_KEYS_MIN).then(|| self.tree.get_batch(keys.into_iter()));
        values.into_iter().flatten().flatten()
    }

    /// Returns a mutable reference to the value of `key`.
    pub fn get_mut<Q>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.tree.get_mut(key)
    }

    /// Returns whether the map has a value for `key`.
    #[must_use]
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.tree.get(key).is_some()
    }

    /// Sets the value of `key`.
    pub fn insert(&mut self, key: K, value: V) {
        self.tree.insert(key, value);
    }

    /// Removes `key`, and returns whether it was present.
    pub fn remove<Q>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.tree.take(key).is_some()
    }

    /// Removes `key`, and returns its value.
    pub fn take<Q>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.tree.take(key)
    }

    /// Returns a mutable reference to the value of `key`. If the key is missing, first inserts the result of `value()`.
    pub fn get_or_insert_with<Q>(&mut self, key: &Q, value: impl FnOnce() -> V) -> &mut V
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        if self.tree.get(key).is_none() {
            self.tree.insert(key.to_owned(), value());
        }
        self.tree
            .get_mut(key)
            .expect("the key is there, or was inserted just now")
    }

    /// Returns the smallest key and its value.
    #[must_use]
    pub fn first(&self) -> Option<(&K, &V)> {
        self.tree.first()
    }

    /// Returns the greatest key and its value.
    #[must_use]
    pub fn last(&self) -> Option<(&K, &V)> {
        self.tree.last()
    }

    /// Returns all keys and values, in the order of the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.tree.iter()
    }

    /// Returns all keys and values, from the greatest key to the smallest.
    pub fn iter_rev(&self) -> impl Iterator<Item = (&K, &V)> {
        self.tree.iter_rev()
    }

    /// Removes the smallest key, and returns it with its value.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        let key = self.tree.first()?.0.clone();
        self.tree.take(&key).map(|value| (key, value))
    }

    /// Returns the keys in `range` and their values, in the order of the keys.
    pub fn range<Q>(&self, range: impl RangeBounds<Q>) -> impl Iterator<Item = (&K, &V)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.tree.range(range)
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for Map<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let mut map = Self::new();
        for (key, value) in pairs {
            map.insert(key, value);
        }
        map
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for Map<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

#[cfg(feature = "postcard")]
impl<K: Ord + Clone + serde::Serialize, V: Clone + serde::Serialize> serde::Serialize
    for Map<K, V>
{
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.tree.serialize(serializer)
    }
}

#[cfg(feature = "postcard")]
impl<'de, K, V> serde::Deserialize<'de> for Map<K, V>
where
    K: Ord + Clone + serde::Deserialize<'de>,
    V: Clone + serde::Deserialize<'de>,
{
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Tree::deserialize(deserializer).map(|tree| Self { tree })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_does_not_see_later_changes() {
        let mut map: Map<u64, u64> = (0..100).map(|key| (key, key)).collect();
        let copy = map.clone();
        *map.get_mut(&7).unwrap() = 700;
        map.remove(&8);
        assert_eq!(copy.get(&7), Some(&7));
        assert!(copy.contains_key(&8));
        assert_eq!(map.get(&7), Some(&700));
    }

    #[test]
    fn only_a_large_map_looks_at_the_keys_to_prefetch() {
        let mut map: Map<usize, usize> = (1..PREFETCHED_KEYS_MIN).map(|it| (it, it)).collect();
        let untouched_keys = core::iter::from_fn(|| -> Option<&usize> { panic!("it is small") });
        assert_eq!(map.prefetch(untouched_keys).count(), 0);
        map.insert(0, 0);
        assert!(map.prefetch(&[9, usize::MAX, 7]).eq(&[9, 7]));
    }

    #[test]
    fn a_missing_value_is_inserted_once() {
        let mut map: Map<alloc::string::String, u64> = Map::new();
        *map.get_or_insert_with("a", || 1) += 1;
        *map.get_or_insert_with("a", || 1) += 1;
        assert_eq!(map.get("a"), Some(&3));
        assert_eq!(map.len(), 1);
    }

    #[test]
    fn pop_first_and_iter_rev_follow_the_key_order() {
        let mut map: Map<u8, u8> = [(2, 20), (1, 10), (3, 30)].into_iter().collect();
        assert_eq!(map.pop_first(), Some((1, 10)));
        assert!(map.iter_rev().eq([(&3, &30), (&2, &20)]));
        assert_eq!(Map::<u8, u8>::new().pop_first(), None);
    }
}
