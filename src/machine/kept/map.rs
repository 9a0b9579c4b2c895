//! An ordered map of `Kept` values. While a `Kept` value exists, the log entry that created it stays on disk.

use crate::kept::handle::{DropMode, Kept};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use core::borrow::Borrow;
use core::ops::RangeBounds;

/// A map, ordered by key, whose values are [`Kept`]. Dropping a replaced or removed value releases its part of its log
/// entry.
///
/// When `Host::dismantle` discards the state machine that owns the map, the values can be dropped in small batches, so
/// that the other groups on the same core are not held up.
///
/// # Examples
///
/// ```
/// # use margay_machine::{ApplyKept, Commit, Context, Keep, Live, Machine, Never, kept, operations, testing};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)]
/// # pub struct Put<'a> { key: u64, value: &'a str }
/// # impl Machine for Cache {
/// #     type Options = ();
/// #     type Event = Never;
/// #     fn new(_: ()) -> Self { Self(kept::Map::new()) }
/// # }
/// pub struct Cache(kept::Map<u64, String>);
/// operations! { Cache { kept 1 Put<'_>; } }
///
/// impl ApplyKept<Put<'_>> for Cache {
///     type Output = ();
///     fn apply(&mut self, commit: Commit<Put<'_>>, keep: Keep<'_>, _: &mut Context<Self>) {
///         self.0.insert(commit.command.key, keep.with(commit.command.value.to_owned()));
///     }
///     fn reinstate(&mut self, live: Live<'_, Put<'_>>, keep: Keep<'_>) {
///         self.0.insert(live.command.key, keep.with(live.command.value.to_owned()));
///     }
/// }
///
/// let mut host = testing::Host::<Cache>::new();
/// let session = host.open();
/// host.call(session, &Put { key: 1, value: "old" });
/// host.call(session, &Put { key: 1, value: "new" });
/// assert_eq!(host.live(), [host.index()]); // only the second entry is still kept
/// ```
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
    /// Creates an empty map.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            values: BTreeMap::new(),
        }
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns whether the map has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns all keys and values, in the order of the keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &Kept<V>)> {
        self.values.iter()
    }
}

impl<K: Ord, V> Map<K, V> {
    /// Returns the value of `key`.
    #[must_use]
    pub fn get<Q>(&self, key: &Q) -> Option<&Kept<V>>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.values.get(key)
    }

    /// Returns whether the map has a value for `key`.
    #[must_use]
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.values.contains_key(key)
    }

    /// Sets the value of `key`, and returns the previous value.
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

    /// Returns the smallest key and its value.
    #[must_use]
    pub fn first(&self) -> Option<(&K, &Kept<V>)> {
        self.values.first_key_value()
    }

    /// Removes the smallest key, and returns it with its value.
    pub fn pop_first(&mut self) -> Option<(K, Kept<V>)> {
        self.values.pop_first()
    }

    /// Returns the keys in `range` and their values, in the order of the keys.
    ///
    /// # Panics
    /// May panic if the range ends before it begins, or if both bounds are equal and excluded.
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
    /// Drops the values, unless the machine is being discarded with `DropMode::Deferred`. In that case, hands them to
    /// `leftovers`, from where they are dropped later in small batches.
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
