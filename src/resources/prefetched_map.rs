//! Serializes the large collections of a machine's state as maps, with prefetching.
//!
//! Each long key and value is a separate allocation, so plain serialization would spend most of its time on cache
//! misses. The bytes are therefore prefetched a few pairs before they are written.

use alloc::collections::VecDeque;
use margay_machine::shared::is_on_trial;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// The number of pairs to prefetch ahead. It is about the number of cache misses that the CPU can have outstanding.
const PREFETCH_DISTANCE: usize = 8;

/// Serializes as a map of `count` key-value pairs, and calls `prefetch` on each pair shortly before it is written.
///
/// Keys and values must not have fields that serde skips, because this type bypasses the check for such fields.
pub(crate) struct PrefetchedMap<P, F> {
    pub(crate) count: usize,
    /// A function that returns an iterator over the pairs.
    pub(crate) pairs: P,
    pub(crate) prefetch: F,
}

impl<K: Serialize, V: Serialize, I: Iterator<Item = (K, V)>, P: Fn() -> I, F: Fn(&K, &V)> Serialize
    for PrefetchedMap<P, F>
{
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // `is_on_trial` is true during an extra serialization pass whose output is not used. That pass only checks for
        // fields that serde skips. The pairs have none, so they need not be visited.
        if is_on_trial() {
            return serializer.serialize_map(Some(0))?.end();
        }
        let mut map = serializer.serialize_map(Some(self.count))?;
        let (mut prefetched, mut count) = (VecDeque::with_capacity(PREFETCH_DISTANCE), 0);
        for (key, value) in (self.pairs)() {
            (self.prefetch)(&key, &value);
            if prefetched.len() == PREFETCH_DISTANCE
                && let Some((key, value)) = prefetched.pop_front()
            {
                map.serialize_entry(&key, &value)?;
            }
            prefetched.push_back((key, value));
            count += 1;
        }
        assert_eq!(count, self.count, "a pair is out of reach");
        prefetched
            .iter()
            .try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}
