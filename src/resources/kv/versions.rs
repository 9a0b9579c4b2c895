//! The keys with all their versions that are not reclaimed.
//!
//! Old versions and deletions stand apart from the living keys. So whatever works on the newest state, as all commands
//! do, never has to step over history.

use super::keys::{Keys, Position};
use crate::key::Key;
use crate::shared_bytes::SharedBytes;
use core::borrow::Borrow;
use core::cmp::Reverse;
use core::iter;
use core::mem;
use core::ops::Bound::{Excluded, Included, Unbounded};
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// Size of a version besides its key and value, with its entry in the list of changes. All replicas must agree on it,
/// so it is a constant and not a measurement.
const VERSION_OVERHEAD_BYTES: u64 = 240;

/// Later than any change.
const NEVER: Position = Position::new(u64::MAX, u32::MAX);

/// The size of a version, as it counts towards the limit. The list of changes has the key a second time.
pub(super) const fn version_bytes(key_bytes: usize, value_bytes: usize) -> u64 {
    2 * key_bytes as u64 + value_bytes as u64 + VERSION_OVERHEAD_BYTES
}

/// What a change made of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) position: Position,
    pub(super) created: u64,
    /// 0 for a deletion.
    pub(super) number: u64,
    pub(super) lease: i64,
    pub(super) value: SharedBytes,
}

impl Version {
    pub(super) fn value(&self) -> &[u8] {
        self.value.borrow()
    }

    pub(super) const fn is_deletion(&self) -> bool {
        self.number == 0
    }

    fn bytes(&self, key: &[u8]) -> u64 {
        version_bytes(key.len(), self.value().len())
    }
}

/// The versions of all keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Versions {
    live: shared::Map<SharedBytes, Version>,
    /// The newest version of a key comes first.
    past: shared::Map<(SharedBytes, Reverse<Position>), Version>,
    changes: shared::Map<Position, SharedBytes>,
    live_bytes: u64,
    past_bytes: u64,
    /// The part of `past_bytes` that the changes of the floor's own revision hold. It does not count towards the limit:
    /// only a later revision can free it, and a full store without keys could never make one.
    floor_bytes: u64,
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
        self.past.len()
    }

    /// Must be called when the floor has moved, before anything is reclaimed.
    pub(super) fn on_floor_moved(&mut self, floor: u64) {
        let changes = self
            .changes
            .range(Position::new(floor, 0)..Position::after(floor));
        let held = changes.flat_map(|(position, key)| {
            let replaced = self.previous(key, *position).filter(|it| !it.is_deletion());
            let deletion = self.made_at(key, *position).filter(|it| it.is_deletion());
            replaced
                .into_iter()
                .chain(deletion)
                .map(|it| it.bytes(key.borrow()))
        });
        self.floor_bytes = held.sum();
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

    /// Each key of a set that is or was there, with the version that it had before a position, if any.
    pub(super) fn before<'a: 'k, 'k>(
        &'a self,
        keys: Keys<'k>,
        from: &'k [u8],
        position: Position,
    ) -> impl Iterator<Item = (&'a SharedBytes, Option<&'a Version>)> {
        let past_key = move |bound| {
            let ((key, _), _) = self.past.range((bound, Unbounded)).next()?;
            keys.contains(key.borrow()).then_some(key)
        };
        let mut past = past_key(Included((
            SharedBytes::from(keys.start().max(from)),
            Reverse(NEVER),
        )));
        let mut living = self.living(keys, from).peekable();
        iter::from_fn(move || {
            let live = living.next_if(|(key, _)| past.is_none_or(|past| *key <= past));
            let key = live.map(|(key, _)| key).or(past)?;
            let has_past = past == Some(key);
            if has_past {
                past = past_key(Excluded((key.clone(), Reverse(Position::default()))));
            }
            let version = match live {
                Some((_, version)) if version.position < position => Some(version),
                _ if has_past => self.previous(key, position),
                _ => None,
            };
            Some((key, version.filter(|it| !it.is_deletion())))
        })
    }

    /// The version that a change made.
    pub(super) fn made_at(&self, key: &SharedBytes, position: Position) -> Option<&Version> {
        let live = self.live.get(key).filter(|it| it.position == position);
        live.or_else(|| self.past.get(&(key.clone(), Reverse(position))))
    }

    /// The newest of a key's past versions before a position. It may be a deletion.
    pub(super) fn previous(&self, key: &SharedBytes, position: Position) -> Option<&Version> {
        let after = Excluded((key.clone(), Reverse(position)));
        let ((found, _), version) = self.past.range((after, Unbounded)).next()?;
        (found == key).then_some(version)
    }

    pub(super) fn changes(
        &self,
        from: Position,
    ) -> impl Iterator<Item = (&Position, &SharedBytes)> {
        self.changes.range(from..)
    }

    /// A position before which these keys have no change from `from` on. It is `from` itself if they have too many
    /// versions to tell.
    pub(super) fn skip(&self, keys: Keys<'_>, from: Position, visits_max: usize) -> Position {
        let newest = (SharedBytes::from(keys.start()), Reverse(NEVER));
        let past = self.past.range(newest..);
        let past = past.take_while(|((key, _), _)| keys.contains(key.borrow()));
        let living = self.living(keys, &[]).map(|(_, it)| it);
        let mut versions = living
            .chain(past.map(|(_, it)| it))
            .map(|it| it.position)
            .fuse();
        let first = versions
            .by_ref()
            .take(visits_max)
            .filter(|it| *it >= from)
            .min();
        versions.next().map_or(first.unwrap_or(NEVER), |_| from)
    }

    /// Sets a key, and returns the lease that it had and the one that it has. `None` keeps what is there.
    pub(super) fn put(
        &mut self,
        key: &SharedBytes,
        value: Option<&[u8]>,
        lease: Option<i64>,
        position: Position,
    ) -> (i64, i64) {
        self.changes.insert(position, key.clone());
        let known = self.live.get_mut(key);
        let old = known.as_deref();
        let old_lease = old.map_or(0, |it| it.lease);
        let version = Version {
            position,
            created: old.map_or(position.revision, |it| it.created),
            number: old.map_or(0, |it| it.number) + 1,
            lease: lease.unwrap_or(old_lease),
            value: match (value, old) {
                (None, Some(old)) => old.value.clone(),
                (value, _) => value.unwrap_or_default().into(),
            },
        };
        let leases = (old_lease, version.lease);
        self.live_bytes += version.bytes(key.borrow());
        match known {
            Some(known) => {
                let old = mem::replace(known, version);
                self.live_bytes -= old.bytes(key.borrow());
                self.add_past(key, old);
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
        let lease = old.lease;
        self.live_bytes -= old.bytes(key.borrow());
        self.add_past(key, old);
        let deletion = Version {
            position,
            created: 0,
            number: 0,
            lease: 0,
            value: [].as_slice().into(),
        };
        self.add_past(key, deletion);
        self.changes.insert(position, key.clone());
        lease
    }

    /// Whether a change before this revision is still listed.
    pub(super) fn has_changes_before(&self, revision: u64) -> bool {
        self.changes
            .first()
            .is_some_and(|(position, _)| position.revision < revision)
    }

    /// Forgets up to `count` changes before a revision, with what only a read before them could see.
    pub(super) fn reclaim(&mut self, revision: u64, count: usize) {
        for _ in 0..count {
            let first = self
                .changes
                .first()
                .filter(|(it, _)| it.revision < revision);
            let Some((position, key)) = first.map(|(position, key)| (*position, key.clone()))
            else {
                return;
            };
            self.changes.remove(&position);
            if let Some(previous) = self.previous(&key, position) {
                self.drop_past(&key, previous.position);
            }
            if self
                .made_at(&key, position)
                .is_some_and(Version::is_deletion)
            {
                self.drop_past(&key, position);
            }
        }
    }

    fn add_past(&mut self, key: &SharedBytes, version: Version) {
        self.past_bytes += version.bytes(key.borrow());
        self.past
            .insert((key.clone(), Reverse(version.position)), version);
    }

    fn drop_past(&mut self, key: &SharedBytes, position: Position) {
        if let Some(version) = self.past.take(&(key.clone(), Reverse(position))) {
            self.past_bytes -= version.bytes(key.borrow());
        }
    }
}
