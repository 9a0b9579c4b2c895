//! A map from session ids to values that is quick to search and cheap to clone for a checkpoint.
//!
//! The values are stored in reference-counted chunks of up to 32 sessions. A session's id is the log index at which it
//! was opened, so a new session has the highest id, and is appended to the newest chunk. When sessions are removed, an
//! empty chunk is dropped, and a sparse chunk may be merged with the next one.
//!
//! A clone shares the chunks with the original, and the first write to a shared chunk copies that chunk. Cloning a map
//! of 200,000 sessions in full chunks copies about six thousand pointers, which takes a tenth of a millisecond.
//!
//! A persistent binary tree would be even cheaper to clone, but a lookup could miss the cache on each of its 17 or more
//! levels. Here a lookup costs about three cache misses: one short search finds the chunk, and another finds the
//! session in it.

use super::prefetch;
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::SessionId;

/// The number of sessions in a full chunk. It is small enough that a chunk is cheap to copy, and large enough that a
/// clone of the map copies few pointers.
const CHUNK_SESSIONS_MAX: usize = 32;

/// A few sessions with neighbouring ids. Clones of the map share the chunk until one of them changes it.
///
/// `repr(C)` keeps `values` before `ids`. The `Vec`'s pointer and length then lie next to the first ids, so a lookup in
/// a chunk with few sessions reads few cache lines.
#[derive(Clone, Debug)]
#[repr(C)]
struct Chunk<V> {
    values: Vec<V>,
    /// The ids of the sessions, in ascending order. Only the first `values.len()` are in use.
    ids: [SessionId; CHUNK_SESSIONS_MAX],
}

impl<V> Chunk<V> {
    fn new(id: SessionId, value: V) -> Self {
        let mut chunk = Self {
            values: Vec::new(),
            ids: [SessionId::new(0); CHUNK_SESSIONS_MAX],
        };
        chunk.push(id, value);
        chunk
    }

    fn ids(&self) -> &[SessionId] {
        &self.ids[..self.values.len()]
    }

    fn push(&mut self, id: SessionId, value: V) {
        self.ids[self.values.len()] = id;
        self.values.push(value);
    }

    fn remove(&mut self, position: usize) -> V {
        let value = self.values.remove(position);
        self.ids.copy_within(position + 1.., position);
        value
    }
}

/// The position of a session in a `SessionMap`. It stays valid until any session is added or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    /// The index of the chunk in `older`. The value `older.len()` stands for the newest chunk.
    chunk: usize,
    position: usize,
}

/// A map with a value for each session, in ascending order of session ids. Cloning it is cheap, so a state machine can
/// include it in the snapshot for a checkpoint.
///
/// `repr(C)` fixes the order of the fields, so that those needed for lookups come first.
#[derive(Clone, Debug)]
#[repr(C)]
pub struct SessionMap<V> {
    /// The chunk to which new sessions are added. `None` if the map is empty.
    newest: Option<Arc<Chunk<V>>>,
    /// All other chunks, each with its first id, in ascending order.
    older: Vec<(SessionId, Arc<Chunk<V>>)>,
    count: usize,
}

impl<V> Default for SessionMap<V> {
    fn default() -> Self {
        Self {
            newest: None,
            older: Vec::new(),
            count: 0,
        }
    }
}

impl<V: Clone> SessionMap<V> {
    /// Creates an empty map.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of sessions in the map.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Returns whether the map has no sessions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the value of a session.
    #[must_use]
    pub fn get(&self, id: SessionId) -> Option<&V> {
        self.find(id).map(|slot| self.at(slot))
    }

    /// Returns a mutable reference to the value of a session.
    pub fn get_mut(&mut self, id: SessionId) -> Option<&mut V> {
        self.find(id).map(|slot| self.at_mut(slot))
    }

    /// Returns the highest session id in the map.
    #[must_use]
    pub fn last(&self) -> Option<SessionId> {
        self.newest.as_ref()?.ids().last().copied()
    }

    /// Returns all sessions and their values, by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = (SessionId, &V)> {
        let older = self.older.iter().map(|(_, chunk)| chunk);
        let chunks = older.chain(&self.newest);
        chunks.flat_map(|chunk| chunk.ids().iter().copied().zip(&chunk.values))
    }

    /// Returns the values of the sessions whose id is `first` or higher.
    pub(crate) fn values_from(&self, first: SessionId) -> impl Iterator<Item = &V> {
        let after = self.older.partition_point(|(id, _)| *id <= first);
        let older = self.older[after.saturating_sub(1)..].iter();
        let chunks = older.map(|(_, chunk)| chunk).chain(&self.newest);
        let all = chunks.flat_map(|chunk| chunk.ids().iter().zip(&chunk.values));
        all.skip_while(move |(id, _)| **id < first)
            .map(|(_, value)| value)
    }

    /// Adds a session, whose id must be higher than all ids in the map.
    ///
    /// # Panics
    /// If the map has a session with this id or a higher one.
    pub fn push(&mut self, id: SessionId, value: V) {
        let last = self.last();
        assert!(last < Some(id), "session {id} is added behind {last:?}");
        self.count += 1;
        match &mut self.newest {
            Some(chunk) if chunk.values.len() < CHUNK_SESSIONS_MAX => {
                Arc::make_mut(chunk).push(id, value);
            }
            newest => {
                if let Some(full) = newest.replace(Arc::new(Chunk::new(id, value))) {
                    self.older.push((full.ids[0], full));
                }
            }
        }
    }

    /// Removes a session, and returns its value.
    pub fn remove(&mut self, id: SessionId) -> Option<V> {
        self.find(id).map(|slot| self.remove_at(slot))
    }

    pub(crate) fn find(&self, id: SessionId) -> Option<Slot> {
        let newest = self.newest.as_ref()?;
        let chunk = if newest.ids[0] <= id {
            self.older.len()
        } else {
            self.older_chunk_of(id)?
        };
        let ids = self.chunk(chunk).ids();
        // If the chunk's ids are consecutive, the position follows from the id. Try that before searching.
        let guess = usize::try_from(id.number().checked_sub(ids.first()?.number())?).ok();
        let guess = guess.filter(|guess| ids.get(*guess) == Some(&id));
        let position = guess.or_else(|| ids.binary_search(&id).ok())?;
        Some(Slot { chunk, position })
    }

    /// Returns the index in `older` of the last chunk whose first id is at most `id`. First guesses the index by
    /// assuming that all ids are consecutive, and falls back to a binary search.
    fn older_chunk_of(&self, id: SessionId) -> Option<usize> {
        let distance = id.number().checked_sub(self.older.first()?.0.number())?;
        let guess = usize::try_from(distance).unwrap_or(usize::MAX) / CHUNK_SESSIONS_MAX;
        let starts_at_or_before =
            |at: usize| self.older.get(at).is_some_and(|(first, _)| *first <= id);
        match starts_at_or_before(guess) && !starts_at_or_before(guess + 1) {
            true => Some(guess),
            false => self
                .older
                .partition_point(|(first, _)| *first <= id)
                .checked_sub(1),
        }
    }

    pub(crate) fn id_at(&self, slot: Slot) -> SessionId {
        self.chunk(slot.chunk).ids()[slot.position]
    }

    pub(crate) fn at(&self, slot: Slot) -> &V {
        &self.chunk(slot.chunk).values[slot.position]
    }

    /// Prefetches the start of the newest chunk. In a map with few sessions, that is the only chunk.
    #[inline]
    pub(crate) fn prefetch_newest(&self) {
        if let Some(chunk) = &self.newest {
            prefetch(&chunk.values);
        }
    }

    pub(crate) fn at_mut(&mut self, slot: Slot) -> &mut V {
        &mut self.chunk_mut(slot.chunk).values[slot.position]
    }

    fn chunk(&self, index: usize) -> &Chunk<V> {
        let older = self.older.get(index).map(|(_, chunk)| chunk);
        let chunk = older.or(self.newest.as_ref());
        chunk.expect("a slot is given out for a session that is there")
    }

    fn chunk_mut(&mut self, index: usize) -> &mut Chunk<V> {
        let older = self.older.get_mut(index).map(|(_, chunk)| chunk);
        let chunk = older.or(self.newest.as_mut());
        Arc::make_mut(chunk.expect("a slot is given out for a session that is there"))
    }

    pub(crate) fn remove_at(&mut self, slot: Slot) -> V {
        let chunk = self.chunk_mut(slot.chunk);
        let value = chunk.remove(slot.position);
        let first = chunk.ids().first().copied();
        self.count -= 1;
        if let Some(first) = first {
            self.set_first_id(slot.chunk, first);
            self.merge_with_next(slot.chunk);
        } else if slot.chunk < self.older.len() {
            self.older.remove(slot.chunk);
        } else {
            self.newest = self.older.pop().map(|(_, chunk)| chunk);
        }
        value
    }

    /// Updates the first id that `older` records for a chunk. Does nothing for the newest chunk.
    fn set_first_id(&mut self, chunk: usize, first: SessionId) {
        if let Some((first_id, _)) = self.older.get_mut(chunk) {
            *first_id = first;
        }
    }

    /// Merges the chunk at index `left` with the next one, if both together fill at most half of a chunk.
    fn merge_with_next(&mut self, left: usize) {
        let Some((_, front)) = self.older.get(left) else {
            return;
        };
        if front.values.len() + self.chunk(left + 1).values.len() > CHUNK_SESSIONS_MAX / 2 {
            return;
        }
        let (first, front) = self.older.remove(left);
        let front = Arc::unwrap_or_clone(front);
        self.set_first_id(left, first);
        let joined = self.chunk_mut(left);
        assert!(
            front.ids().last() < joined.ids().first(),
            "session {:?} is joined behind {:?}",
            joined.ids().first(),
            front.ids().last()
        );
        let after = core::mem::replace(joined, front);
        for (id, value) in after.ids.into_iter().zip(after.values) {
            joined.push(id, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use proptest::prelude::*;

    fn filled(ids: core::ops::Range<u64>) -> SessionMap<u64> {
        let mut map = SessionMap::new();
        for id in ids {
            map.push(SessionId::new(id), id * 10);
        }
        map
    }

    proptest! {
        #[test]
        fn the_map_matches_an_ordered_set(
            removals in prop::collection::vec(0_u64..400, 0..380),
        ) {
            let mut map = filled(1..400);
            let mut model: BTreeSet<u64> = (1..400).collect();
            for id in removals {
                let expected = model.remove(&id).then_some(id * 10);
                prop_assert_eq!(map.remove(SessionId::new(id)), expected);
            }
            prop_assert_eq!(map.len(), model.len());
            prop_assert!(map.iter().map(|(id, _)| id.number()).eq(model.iter().copied()));
            for id in 0..400 {
                let expected = model.contains(&id).then_some(id * 10);
                prop_assert_eq!(map.get(SessionId::new(id)).copied(), expected);
                let rest = model.range(id..).map(|id| id * 10);
                prop_assert!(map.values_from(SessionId::new(id)).copied().eq(rest));
            }
        }
    }

    #[test]
    fn a_copy_does_not_see_later_changes() {
        let mut map = filled(1..100);
        let copy = map.clone();
        let session = SessionId::new(50);
        *map.get_mut(session).unwrap() = 9;
        map.remove(SessionId::new(51));
        assert_eq!(copy.get(session), Some(&500));
        assert_eq!(copy.len(), 99);
        assert_eq!(map.get(session), Some(&9));
    }
}
