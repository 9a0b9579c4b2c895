//! The keys with all their versions that are not reclaimed.
//!
//! Old versions and deletions stand apart from the living keys. So whatever works on the newest state, as all commands
//! do, never has to step over history. A put searches the living keys, and appends to two sequences.
//!
//! Invariants:
//! * A change owns the version that it has replaced, and a deletion also its own version. The past has just the
//!   versions that listed changes own, in their order.
//! * A key is among the deleted ones if it does not live, and has a version in the past.

use super::keys::{Keys, Position};
use super::past_versions::{PastVersions, Version};
use super::queries::Pair;
use super::sequence::{ItemNumber, Sequence};
use crate::key::Key;
use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::iter;
use core::mem;
use core::ops::Bound::{Included, Unbounded};
use core::ops::Range;
use margay_machine::shared::BytesMap;

/// Size of a version besides its key and value, with its entry in the list of changes. All replicas must agree on it,
/// so it is a constant and not a measurement.
const VERSION_OVERHEAD_BYTES: u64 = 240;

/// Keys that are deleted together. They fit into the nearest cache.
const RUN_KEYS: usize = 256;

/// Reclaiming fetches what it will free this many changes ahead.
const RECLAIM_AHEAD: u32 = 8;

/// Later than any change.
const NEVER: Position = Position::new(u64::MAX, u32::MAX);

/// The size of a version, as it counts towards the limit. The list of changes has the key a second time.
pub(super) const fn version_bytes(key_bytes: usize, value_bytes: usize) -> u64 {
    2 * key_bytes as u64 + value_bytes as u64 + VERSION_OVERHEAD_BYTES
}

fn bytes_of(key: &SharedBytes, version: &Version) -> u64 {
    version_bytes(Borrow::<[u8]>::borrow(key).len(), version.value().len())
}

fn ranks<V: Clone>(map: &BytesMap<SharedBytes, V>, keys: Keys<'_>, from: &[u8]) -> Range<usize> {
    let start = map.rank(Key::of(keys.start().max(from)));
    start..keys.end().map_or(map.len(), |end| map.rank(Key::of(&end)))
}

/// A change of a key.
#[derive(Clone, Debug)]
pub(super) struct ChangeRecord {
    revision: u64,
    change: u32,
    /// Where its versions begin in the past. They end where those of the next change begin.
    pub(super) owns_from: ItemNumber,
    pub(super) key: SharedBytes,
}

impl ChangeRecord {
    pub(super) const fn new(position: Position, key: SharedBytes, owns_from: ItemNumber) -> Self {
        Self {
            revision: position.revision,
            change: position.change,
            owns_from,
            key,
        }
    }

    pub(super) const fn position(&self) -> Position {
        Position::new(self.revision, self.change)
    }
}

/// The versions of all keys. `stored` has their encoding.
#[derive(Clone, Debug, Default)]
pub(super) struct Versions {
    pub(super) live: BytesMap<SharedBytes, Version>,
    /// The last deletion of each key that does not live.
    pub(super) deleted: BytesMap<SharedBytes, ItemNumber>,
    pub(super) past: PastVersions,
    pub(super) changes: Sequence<ChangeRecord>,
    pub(super) live_bytes: u64,
    pub(super) past_bytes: u64,
    /// The part of `past_bytes` that the changes of the floor's own revision hold. It does not count towards the limit:
    /// only a later revision can free it, and a full store without keys could never make one.
    pub(super) floor_bytes: u64,
}

impl Versions {
    pub(super) fn key_count(&self) -> u64 {
        self.live.len() as u64
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.live_bytes + self.history_bytes()
    }

    pub(super) const fn history_bytes(&self) -> u64 {
        self.past_bytes - self.floor_bytes
    }

    /// The size of all history, also of that which does not count towards the limit.
    pub(super) const fn past_bytes(&self) -> u64 {
        self.past_bytes
    }

    pub(super) fn past_count(&self) -> usize {
        self.past.len() as usize
    }

    /// Must be called when the floor has moved, before anything is reclaimed.
    pub(super) fn on_floor_moved(&mut self, floor: u64) {
        let index = |position| self.changes.partition_point(|it| it.position() < position);
        let indexes = index(Position::new(floor, 0))..index(Position::after(floor));
        self.floor_bytes = indexes
            .flat_map(|it| self.owned_at(it))
            .map(|(key, it)| bytes_of(key, it))
            .sum();
    }

    /// Where the versions are in the past that the change at this place owns.
    pub(super) fn indexes_owned_at(&self, index: u32) -> Range<u32> {
        let [start, end] = [index, index + 1].map(|index| {
            self.changes
                .at(index)
                .map_or(self.past.len(), |it| self.past.index_of(it.owns_from))
        });
        start..end
    }

    /// Those versions, with their key.
    pub(super) fn owned_at(&self, index: u32) -> impl Iterator<Item = (&SharedBytes, &Version)> {
        self.indexes_owned_at(index)
            .filter_map(move |at| Some((&self.changes.at(index)?.key, &self.past.at(at)?.version)))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Version> {
        self.live.get(Key::of(key))
    }

    pub(super) fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let _ = self.live.prefetch(keys.map(Key::of));
    }

    /// The living keys of a set, from `from` on.
    pub(super) fn living<'a: 'k, 'k>(
        &'a self,
        keys: Keys<'k>,
        from: &'k [u8],
    ) -> impl Iterator<Item = (&'a SharedBytes, &'a Version)> {
        let start = Key::of(keys.start().max(from));
        let all = self.live.range::<Key>((Included(start), Unbounded));
        all.take_while(move |(key, _)| keys.contains((*key).borrow()))
    }

    /// The ranks of those keys among all living ones.
    pub(super) fn ranks(&self, keys: Keys<'_>, from: &[u8]) -> Range<usize> {
        ranks(&self.live, keys, from)
    }

    /// The number of a set's keys that are or were there.
    pub(super) fn count_all(&self, keys: Keys<'_>) -> usize {
        self.ranks(keys, &[]).len() + ranks(&self.deleted, keys, &[]).len()
    }

    /// The number of a set's keys, from `from` on, that lived before a position. `None` if that would take a look at
    /// more than `changes_max` changes.
    pub(super) fn count_before(
        &self,
        keys: Keys<'_>,
        from: &[u8],
        position: Position,
        changes_max: usize,
    ) -> Option<u64> {
        let since = self.changes.partition_point(|it| it.position() < position)..self.changes.len();
        if since.len() > changes_max {
            return None;
        }
        let (mut count, mut end) = (self.ranks(keys, from).len() as u64, self.past.len());
        for record in since.rev().filter_map(|it| self.changes.at(it)) {
            // A creation owns no version, a deletion two, and any other change one.
            let start = self.past.index_of(record.owns_from);
            let (owned, key) = (mem::replace(&mut end, start) - start, record.key.borrow());
            if owned != 1 && keys.contains(key) && key >= from {
                count = count + u64::from(owned) - 1;
            }
        }
        Some(count)
    }

    /// The version before a living one. That one may be so old that the number names a version of another key by now.
    fn before_living(&self, version: &Version) -> ItemNumber {
        let is_listed = self
            .changes
            .at(0)
            .is_some_and(|first| first.position() <= version.position());
        if is_listed && self.past.has(version.previous) {
            version.previous
        } else {
            self.past.none()
        }
    }

    /// Each key of a set that is or was there, with its living version, and its newest one in the past.
    pub(super) fn all<'a: 'k, 'k>(
        &'a self,
        keys: Keys<'k>,
        from: &'k [u8],
    ) -> impl Iterator<Item = (&'a SharedBytes, Option<&'a Version>, ItemNumber)> {
        let start = Key::of(keys.start().max(from));
        let deleted = self.deleted.range::<Key>((Included(start), Unbounded));
        let mut deleted = deleted
            .take_while(move |(key, _)| keys.contains((*key).borrow()))
            .peekable();
        let mut living = self.living(keys, from).peekable();
        iter::from_fn(move || {
            match living.next_if(|(key, _)| deleted.peek().is_none_or(|other| *key < other.0)) {
                Some((key, version)) => Some((key, Some(version), self.before_living(version))),
                None => deleted.next().map(|(key, newest)| (key, None, *newest)),
            }
        })
    }

    /// The newest of a key's versions that is early enough.
    fn newest<'a>(
        &'a self,
        live: Option<&'a Version>,
        past: ItemNumber,
        is_early: impl Fn(Position) -> bool + Copy,
    ) -> Option<&'a Version> {
        let is_meant = |it: &&Version| is_early(it.position());
        live.filter(is_meant)
            .or_else(|| self.past.search(past, is_early).last().filter(is_meant))
    }

    /// Each key of a set that is or was there, with the version that it had before a position, if any.
    pub(super) fn before<'a: 'k, 'k>(
        &'a self,
        keys: Keys<'k>,
        from: &'k [u8],
        position: Position,
    ) -> impl Iterator<Item = (&'a SharedBytes, Option<&'a Version>)> {
        self.all(keys, from).map(move |(key, live, past)| {
            let version = self.newest(live, past, |it| it < position);
            (key, version.filter(|it| !it.is_deletion()))
        })
    }

    /// The version that a change made.
    pub(super) fn made_at(&self, key: &SharedBytes, position: Position) -> Option<&Version> {
        let live = self.live.get(key);
        let past = live
            .map(|it| self.before_living(it))
            .or_else(|| self.deleted.get(key).copied())?;
        self.newest(live, past, |it| it <= position)
            .filter(|it| it.position() == position)
    }

    /// The version that a listed change has replaced, given the one that it made.
    pub(super) fn replaced_by(&self, version: &Version) -> Option<&Version> {
        Some(&self.past.get(version.previous)?.version).filter(|it| !it.is_deletion())
    }

    /// The version that a key had before the revision of a listed change, unless that revision has created the key.
    pub(super) fn before_revision_of(&self, version: &Version) -> Option<&Version> {
        let before = self.newest(None, version.previous, |it| it.revision < version.revision);
        before.filter(|it| !it.is_deletion() && version.created != version.revision)
    }

    pub(super) fn changes(&self, from: Position) -> impl Iterator<Item = (Position, &SharedBytes)> {
        let first = self.changes.partition_point(|it| it.position() < from);
        (first..)
            .map_while(|index| self.changes.at(index))
            .map(|it| (it.position(), &it.key))
    }

    /// The first change of these keys from `from` on. It looks at each of them.
    pub(super) fn next_change(&self, keys: Keys<'_>, from: Position) -> Position {
        let first_of_each = self.all(keys, &[]).filter_map(|(_, live, past)| {
            let versions = live
                .into_iter()
                .chain(self.past.search(past, |it| it < from));
            versions
                .map(Version::position)
                .take_while(|it| *it >= from)
                .last()
        });
        first_of_each.min().unwrap_or(NEVER)
    }

    fn record_change(&mut self, key: &SharedBytes, position: Position) {
        let last = self.changes.last().map(ChangeRecord::position);
        assert!(
            last < Some(position),
            "a change at {position:?} follows one at {last:?}"
        );
        self.changes
            .push(ChangeRecord::new(position, key.clone(), self.past.end()));
    }

    /// Moves a version that has lived to the past.
    fn retire(&mut self, key: &SharedBytes, mut version: Version) -> ItemNumber {
        version.previous = self.before_living(&version);
        self.live_bytes -= bytes_of(key, &version);
        self.past_bytes += bytes_of(key, &version);
        self.past.append(version)
    }

    /// Sets a key, and returns the lease that it had and the one that it has. `None` keeps what is there.
    pub(super) fn put(
        &mut self,
        key: &SharedBytes,
        value: Option<&[u8]>,
        lease: Option<i64>,
        position: Position,
    ) -> (i64, i64) {
        self.record_change(key, position);
        let known = self.live.get_mut(key);
        let old = known.as_deref();
        let old_lease = old.map_or(0, |it| it.lease);
        let version = Version {
            revision: position.revision,
            change: position.change,
            previous: match old {
                Some(_) => self.past.end(),
                None => self.deleted.take(key).unwrap_or(self.past.none()),
            },
            created: old.map_or(position.revision, |it| it.created),
            number: old.map_or(0, |it| it.number) + 1,
            lease: lease.unwrap_or(old_lease),
            value: match (value, old) {
                (None, Some(old)) => old.value.clone(),
                (value, _) => value.unwrap_or_default().into(),
            },
        };
        let leases = (old_lease, version.lease);
        self.live_bytes += bytes_of(key, &version);
        match known {
            Some(known) => {
                let old = mem::replace(known, version);
                self.retire(key, old);
            }
            None => self.live.insert(key.clone(), version),
        }
        leases
    }

    /// Deletes a key, and returns the lease that it had.
    pub(super) fn delete(&mut self, key: &SharedBytes, position: Position) -> i64 {
        let Some(old) = self.live.take(key) else {
            return 0;
        };
        let (lease, deletion) = (old.lease, self.record_deletion(key, old, position));
        self.deleted.insert(key.clone(), deletion);
        lease
    }

    /// Deletes up to `count` keys of a set, and returns how many. `on_deleted` gets each with the lease that it had.
    pub(super) fn delete_first(
        &mut self,
        keys: Keys<'_>,
        count: usize,
        next: &mut Position,
        mut on_deleted: impl FnMut(&SharedBytes, i64),
    ) -> usize {
        let ranks = self.ranks(keys, &[]);
        let count = count.min(ranks.len());
        for done in (0..count).step_by(RUN_KEYS) {
            let run = self.live.take_run(ranks.start, RUN_KEYS.min(count - done));
            run.iter().for_each(|(key, _)| key.prefetch_counts());
            let deletions = Vec::from_iter(run.into_iter().map(|(key, old)| {
                on_deleted(&key, old.lease);
                let deletion = self.record_deletion(&key, old, *next);
                next.change += 1;
                (key, deletion)
            }));
            self.deleted.insert_run(deletions);
        }
        count
    }

    /// Records the deletion of a version that was taken from the living ones.
    fn record_deletion(
        &mut self,
        key: &SharedBytes,
        old: Version,
        position: Position,
    ) -> ItemNumber {
        self.record_change(key, position);
        let previous = self.retire(key, old);
        self.add_deletion(key, position, previous)
    }

    fn add_deletion(
        &mut self,
        key: &SharedBytes,
        position: Position,
        previous: ItemNumber,
    ) -> ItemNumber {
        let deletion = Version {
            revision: position.revision,
            change: position.change,
            previous,
            created: 0,
            number: 0,
            lease: 0,
            value: [].as_slice().into(),
        };
        self.past_bytes += bytes_of(key, &deletion);
        self.past.append(deletion)
    }

    /// Makes a change of another system, whose earlier changes of the key may have been compacted.
    pub(super) fn import(&mut self, key: &SharedBytes, pair: &Pair<'_>, position: Position) {
        if pair.version > 0 {
            self.put(key, Some(pair.value), Some(pair.lease), position);
            let version = self.live.get_mut(key).expect("it was put");
            (version.created, version.number) = (pair.created, pair.version);
        } else if self.live.get(key).is_some() {
            self.delete(key, position);
        } else {
            self.record_change(key, position);
            let previous = self.deleted.get(key).copied();
            let deletion = self.add_deletion(key, position, previous.unwrap_or(self.past.none()));
            self.deleted.insert(key.clone(), deletion);
        }
    }

    /// Whether a change before this revision is still listed.
    pub(super) fn has_changes_before(&self, revision: u64) -> bool {
        self.changes
            .at(0)
            .is_some_and(|first| first.revision < revision)
    }

    /// Forgets up to `count` changes before a revision, with what only a read before them could see.
    pub(super) fn reclaim(&mut self, revision: u64, mut count: usize) {
        while count > 0
            && self.has_changes_before(revision)
            && let Some(ChangeRecord { key, .. }) = self.changes.pop()
        {
            count -= 1;
            self.changes
                .at(RECLAIM_AHEAD)
                .inspect(|it| it.key.prefetch_counts());
            self.past
                .at(RECLAIM_AHEAD)
                .inspect(|it| it.version.value.prefetch_counts());
            let kept_from = self
                .changes
                .at(0)
                .map_or(self.past.end(), |it| it.owns_from);
            while let number = self.past.number_at(0)
                && number != kept_from
                && let Some(old) = self.past.pop()
            {
                self.past_bytes -= bytes_of(&key, &old.version);
                if old.version.is_deletion() && self.deleted.get(&key) == Some(&number) {
                    self.deleted.take(&key);
                }
            }
        }
    }
}
