//! An ordered map whose values keep their entries.

use crate::kept::handle::{DropMode, Kept};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use core::borrow::Borrow;
use core::ops::RangeBounds;

/// A map, ordered by key, whose values are [`Kept`]. Replacing or removing a value releases its entry.
///
/// When its machine is thrown away, it is dropped a slice at a time, so that other groups of the core do not wait.
#[derive(Debug)]
pub struct Map<K: 'static, V: 'static> {
    values: BTreeMap<K, Kept<V>>,
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V> Map<K, V> {
    /// An empty map.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            values: BTreeMap::new(),
        }
    }

    /// The number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Is there no key?
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// All keys and values, in the order of the keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &Kept<V>)> {
        self.values.iter()
    }
}

impl<K: Ord, V> Map<K, V> {
    /// The value of `key`.
    #[must_use]
    pub fn get<Q>(&self, key: &Q) -> Option<&Kept<V>>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.values.get(key)
    }

    /// Is there a value of `key`?
    #[must_use]
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.values.contains_key(key)
    }

    /// Sets the value of `key`, and returns the one before.
    pub fn insert(&mut self, key: K, value: Kept<V>) -> Option<Kept<V>> {
        self.values.insert(key, value)
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q>(&mut self, key: &Q) -> Option<Kept<V>>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.values.remove(key)
    }

    /// The least key and its value.
    #[must_use]
    pub fn first(&self) -> Option<(&K, &Kept<V>)> {
        self.values.first_key_value()
    }

    /// Removes the least key, and returns it with its value.
    pub fn pop_first(&mut self) -> Option<(K, Kept<V>)> {
        self.values.pop_first()
    }

    /// The keys in `range` and their values, in the order of the keys.
    ///
    /// # Panics
    /// If the range ends before it begins.
    pub fn range<Q>(
        &self,
        range: impl RangeBounds<Q>,
    ) -> impl DoubleEndedIterator<Item = (&K, &Kept<V>)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.values.range(range)
    }
}

impl<K, V> Drop for Map<K, V> {
    fn drop(&mut self) {
        let changes = self.values.values().next().map(Kept::changes);
        let deferring = changes.filter(|it| it.drop_mode.get() == DropMode::Deferred);
        if let Some(changes) = deferring.map(Rc::clone) {
            let values = core::mem::take(&mut self.values).into_iter();
            let mut leftovers = changes.leftovers.borrow_mut();
            leftovers.push(Box::new(values.map(drop)));
        }
    }
}
