//! Tracks which sessions watch which keys of a map, and which keys were deleted recently.
//!
//! Each write or deletion has a *version*, a number that increases across all keys. A watcher that was disconnected
//! finds the writes that it missed by looking for keys with newer versions. Deletions cannot be found that way, so the
//! recent ones are remembered here.

use super::change::EVENT_PAYLOAD_BYTES_MAX;
use crate::key::Key;
use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::Bound;
use margay_machine::{SessionId, shared};
use serde::{Deserialize, Serialize};

/// The maximum total size of the deleted keys that a map remembers, counting 64 extra bytes for each key. Beyond this
/// size, the oldest deletions are forgotten. The limit lets all remembered deletions fit into the answer to one query.
/// Test: `a_query_for_forgotten_deletions_returns_none`.
pub const DELETED_BYTES_MAX: u64 = 768 << 10;

const DELETED_OVERHEAD_BYTES: u64 = 64;

/// Since version 4 of the machine, a longer deleted key is remembered only up to this length. Otherwise one huge key
/// could displace all other deletions. The length is one byte more than an event can carry. Test:
/// `one_long_key_does_not_displace_the_other_deletions`.
pub(super) const CUT_KEY_BYTES: usize = EVENT_PAYLOAD_BYTES_MAX + 1;

/// The maximum number of watches of an ended session that are removed in one batch. It is small so that many sessions
/// can end in one log entry.
const CLEANUP_BATCH_MAX: usize = 16;

/// Selects whether a watch covers a single key or a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub enum Reach {
    /// Only the given key.
    Key,
    /// All keys that begin with the given key.
    Prefix,
}

impl Reach {
    /// Returns whether a watch on `watched` with this reach covers `key`.
    #[must_use]
    pub fn covers(self, watched: &[u8], key: &[u8]) -> bool {
        match self {
            Self::Key => key == watched,
            Self::Prefix => key.starts_with(watched),
        }
    }
}

/// The watches of a map, and its recent deletions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Watchers {
    /// The session and the reach of each watch, by watched key or prefix.
    by_key: shared::Map<SharedBytes, shared::Map<(u64, Reach), ()>>,
    /// The same watches as in `by_key`, ordered by session.
    by_session: shared::Map<(u64, Reach, SharedBytes), ()>,
    /// The number of watches, by the length of their watched key or prefix. To find the watchers of a key, only its
    /// prefixes of these lengths need to be looked up.
    lengths: shared::Map<usize, u64>,
    /// Deleted keys, by the version of their deletion.
    deleted: shared::Map<u64, SharedBytes>,
    /// The size of `deleted`, as it counts towards `DELETED_BYTES_MAX`.
    deleted_bytes: u64,
    /// All deletions after this version are remembered.
    complete_after: u64,
}

impl Watchers {
    /// Creates an instance without watches, whose record of deletions begins after the version `complete_after`.
    pub(super) fn recording_after(complete_after: u64) -> Self {
        Self {
            complete_after,
            ..Self::default()
        }
    }

    /// Returns the number of watches.
    pub(super) fn len(&self) -> usize {
        self.by_session.len()
    }

    pub(super) fn of_session(&self, session: u64) -> impl Iterator<Item = (Reach, &SharedBytes)> {
        let watches = self
            .by_session
            .range((session, Reach::Key, SharedBytes::from(&[][..]))..);
        watches.map_while(move |((owner, reach, key), ())| {
            (*owner == session).then_some((*reach, key))
        })
    }

    /// Adds a watch, which must not exist yet.
    pub(super) fn add(&mut self, session: u64, reach: Reach, key: &[u8]) {
        *self.lengths.get_or_insert_with(&key.len(), || 0) += 1;
        let key = SharedBytes::from(key);
        self.by_key
            .get_or_insert_with(&key, shared::Map::new)
            .insert((session, reach), ());
        self.by_session.insert((session, reach, key), ());
    }

    /// Removes a watch, and returns whether it existed.
    pub(super) fn remove(&mut self, session: u64, reach: Reach, key: &[u8]) -> bool {
        if !self.by_session.remove(&(session, reach, key.into())) {
            return false;
        }
        let sessions = self.by_key.get_mut(key).expect("each watch has its key");
        sessions.remove(&(session, reach));
        if sessions.is_empty() {
            self.by_key.remove(key);
        }
        let count = self.lengths.get_mut(&key.len()).expect("and its length");
        *count -= 1;
        if *count == 0 {
            self.lengths.remove(&key.len());
        }
        true
    }

    /// Removes a batch of a session's watches. Returns whether the session has more.
    pub(super) fn remove_batch(&mut self, session: u64) -> bool {
        let watches: Vec<_> = self
            .of_session(session)
            .take(CLEANUP_BATCH_MAX)
            .map(|(reach, key)| (reach, key.clone()))
            .collect();
        for (reach, key) in watches {
            self.remove(session, reach, key.borrow());
        }
        self.of_session(session).next().is_some()
    }

    /// Replaces the contents of `found` with the sessions whose watches cover `key`, without duplicates.
    pub(super) fn collect_sessions(&self, key: &[u8], found: &mut Vec<SessionId>) {
        found.clear();
        if self.lengths.is_empty() {
            return;
        }
        for (&length, _) in self.lengths.range(..=key.len()) {
            let Some(watches) = self.by_key.get(Key::of(&key[..length])) else {
                continue;
            };
            for (&(session, reach), ()) in watches.iter() {
                if reach == Reach::Prefix || length == key.len() {
                    found.push(SessionId::new(session));
                }
            }
        }
        if found.len() > 1 {
            found.sort_unstable();
            found.dedup();
        }
    }

    /// Returns whether a new watch on `key` with this `reach` would cover a key that has `limit` watches already. The
    /// count for a key includes all watches on the key itself and on its prefixes.
    pub(super) fn is_at_key_limit(&self, key: &[u8], reach: Reach, limit: usize) -> bool {
        // Fast path. A key has one prefix of each length, so at most `lengths.len()` entries of `by_key` count for it.
        // Each other entry holds at least one watch. So no key's count exceeds
        // `len() - (by_key.len() - lengths.len())`.
        if self.len() + self.lengths.len() < limit + self.by_key.len() {
            return false;
        }
        let prefix_lengths = self.lengths.range(..=key.len());
        let watched =
            prefix_lengths.filter_map(|(&length, _)| self.by_key.get(Key::of(&key[..length])));
        let key_count: usize = watched.map(shared::Map::len).sum();
        key_count >= limit
            || reach == Reach::Prefix && key_count + self.most_watches_below(key) >= limit
    }

    /// Returns the highest watch count among the longer keys that begin with `prefix`. A key's count includes the
    /// watches on the key, and on those of its prefixes that are longer than `prefix`.
    fn most_watches_below(&self, prefix: &[u8]) -> usize {
        let (mut ancestors, mut most) = (Vec::<(&[u8], usize)>::new(), 0);
        let later = (Bound::Excluded(prefix), Bound::Unbounded);
        for (key, watches) in self.by_key.range::<[u8]>(later) {
            let key: &[u8] = key.borrow();
            if !key.starts_with(prefix) {
                break;
            }
            while ancestors
                .pop_if(|(ancestor, _)| !key.starts_with(ancestor))
                .is_some()
            {}
            let count = ancestors.last().map_or(0, |(_, count)| *count) + watches.len();
            ancestors.push((key, count));
            most = most.max(count);
        }
        most
    }

    /// Remembers a deletion, and forgets the oldest deletions if their total size exceeds `DELETED_BYTES_MAX`.
    pub(super) fn record_deletion(&mut self, key: &[u8], version: u64, machine_version: u32) {
        let cut = key.get(..CUT_KEY_BYTES).filter(|_| machine_version >= 4);
        let key = cut.unwrap_or(key);
        let bytes_of = |key: &[u8]| DELETED_OVERHEAD_BYTES + key.len() as u64;
        self.deleted.insert(version, key.into());
        self.deleted_bytes += bytes_of(key);
        while self.deleted_bytes > DELETED_BYTES_MAX
            && let Some((&oldest, key)) = self.deleted.first()
        {
            self.deleted_bytes -= bytes_of(key.borrow());
            self.complete_after = oldest;
            self.deleted.remove(&oldest);
        }
    }

    /// Returns the deletions after `version`, or `None` if some of them have been forgotten.
    pub(super) fn deleted_after(&self, version: u64) -> Option<impl Iterator<Item = (u64, &[u8])>> {
        let later = self.deleted.range(version.saturating_add(1)..);
        (version >= self.complete_after)
            .then(|| later.map(|(version, key)| (*version, key.borrow())))
    }
}
