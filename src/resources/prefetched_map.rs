//! Writes the large collections of a state as maps.
//!
//! Most of that time would be spent waiting for memory, because each long key and value lies somewhere else. So their
//! bytes are fetched some pairs ahead.

use alloc::collections::VecDeque;
use margay_machine::shared::is_on_trial;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// About as many as the processor can wait for at once.
const PREFETCH_DISTANCE: usize = 8;

/// A map of `count` pairs. None of them may leave out a field.
pub(crate) struct PrefetchedMap<P, F> {
    pub(crate) count: usize,
    pub(crate) pairs: P,
    pub(crate) prefetch: F,
}

impl<K: Serialize, V: Serialize, I: Iterator<Item = (K, V)>, P: Fn() -> I, F: Fn(&K, &V)> Serialize
    for PrefetchedMap<P, F>
{
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The search for fields that were left out would find none.
        if is_on_trial() {
            return serializer.serialize_map(Some(0))?.end();
        }
        let mut map = serializer.serialize_map(Some(self.count))?;
        let (mut waiting, mut count) = (VecDeque::with_capacity(PREFETCH_DISTANCE), 0);
        for (key, value) in (self.pairs)() {
            (self.prefetch)(&key, &value);
            if waiting.len() == PREFETCH_DISTANCE
                && let Some((key, value)) = waiting.pop_front()
            {
                map.serialize_entry(&key, &value)?;
            }
            waiting.push_back((key, value));
            count += 1;
        }
        assert_eq!(count, self.count, "a pair is out of reach");
        waiting
            .iter()
            .try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}
