//! Finds the watchers of a key without checking all watchers.
//!
//! Each watcher is indexed by its *anchor*, a prefix that all keys in its range share. A lookup takes each anchor
//! length that is in use, cuts the key to that length, and looks for an equal anchor.

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a watcher by the number of its stream and its id within that stream.
pub(super) type WatcherId = (u64, i64);

/// The watchers, grouped by the length of their anchor and then by the anchor.
#[derive(Default)]
pub(super) struct Index(BTreeMap<usize, BTreeMap<Bytes, BTreeSet<WatcherId>>>);

impl Index {
    pub(super) fn insert(&mut self, key: &Bytes, range_end: &[u8], watcher: WatcherId) {
        let anchor = anchor(key, range_end);
        self.0
            .entry(anchor.len())
            .or_default()
            .entry(anchor)
            .or_default()
            .insert(watcher);
    }

    pub(super) fn remove(&mut self, key: &Bytes, range_end: &[u8], watcher: WatcherId) {
        let anchor = anchor(key, range_end);
        let anchors = self.0.entry(anchor.len()).or_default();
        let watchers = anchors.entry(anchor.clone()).or_default();
        watchers.remove(&watcher);
        if watchers.is_empty() {
            anchors.remove(&anchor);
        }
        if anchors.is_empty() {
            self.0.remove(&anchor.len());
        }
    }

    /// Returns all watchers of `key`. The result may also contain watchers whose anchor matches but whose range
    /// excludes the key.
    pub(super) fn candidates(&self, key: &[u8]) -> impl Iterator<Item = WatcherId> {
        let found = self
            .0
            .range(..=key.len())
            .filter_map(|(len, anchors)| anchors.get(&key[..*len]));
        found.flatten().copied()
    }
}

/// Returns the anchor of an etcd key range. An empty `range_end` means the single key `key`, and `[0]` means that the
/// range has no upper bound.
fn anchor(key: &Bytes, range_end: &[u8]) -> Bytes {
    let common_len = key
        .iter()
        .zip(range_end)
        .take_while(|(a, b)| a == b)
        .count();
    match (key.get(common_len), &range_end[common_len..]) {
        _ if range_end.is_empty() => key.clone(),
        _ if range_end == [0] => Bytes::new(),
        // The end is a prefix of `key` with its last byte incremented, as in `pods/`..`pods0`. All keys in the range
        // then share that last byte too.
        (Some(byte), [end]) if byte.checked_add(1) == Some(*end) => key.slice(..=common_len),
        _ => key.slice(..common_len),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_resources::kv::Keys;

    #[test]
    fn lookups_find_every_watcher_and_removal_empties_the_index() {
        let letters = [0, 1, 2, 255];
        let mut keys = vec![vec![]];
        keys.extend(letters.map(|a| vec![a]));
        keys.extend(letters.iter().flat_map(|a| letters.map(|b| vec![*a, b])));
        let mut index = Index::default();
        for (start, end) in keys
            .iter()
            .flat_map(|a| keys.iter().map(move |b| (Bytes::from(a.clone()), b)))
        {
            index.insert(&start, end, (1, 1));
            for key in keys
                .iter()
                .filter(|key| Keys::of_range(&start, end).contains(key))
            {
                assert_eq!(
                    index.candidates(key).count(),
                    1,
                    "{start:?} {end:?} {key:?}"
                );
            }
            index.remove(&start, end, (1, 1));
            assert!(index.0.is_empty());
        }
        index.insert(&Bytes::from("pods/"), b"pods0", (1, 1));
        assert_eq!(index.candidates(b"podsets/a").count(), 0);
    }
}
