//! Chooses the *era* in which a new keyspace begins. The era is the high part of the serial numbers that a group hands
//! out, such as fencing tokens and the versions of keys.
//!
//! If a keyspace is deleted and created again under the same name, its serial numbers must not start over: a client
//! with an old fencing token would outrank the new holder of the lock. Group 0 (the metadata group) therefore remembers
//! which eras deleted keyspaces may have used, and starts a new keyspace of the same name in a later era.
//!
//! In a *forced recovery*, an operator lets a group continue without its quorum, so the group may lose entries. Each
//! forced recovery advances the group's era.

use margay_machine::{Settings, shared};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// The first version of group 0's machine that tracks eras.
pub(super) const VERSION: u32 = 7;

/// The gap between the last known era of a deleted keyspace and the first era of a new keyspace with the same name. One
/// era stays unused, in case a group had a forced recovery that it had not reported yet.
const ERA_GAP: u32 = 2;

/// The number of eras that are skipped after a forced recovery of group 0. That recovery may have lost the records of
/// keyspaces that used these eras.
const ERAS_SKIPPED: u32 = 16;

/// The lowest eras in which new keyspaces may begin.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Eras {
    /// The lowest era for a new keyspace, keyed by 16 bits of the hash of its name. The short key bounds the size of
    /// the map, so no entry has to be evicted. If two names collide, a keyspace merely begins in a later era than
    /// necessary.
    next: shared::Map<u16, u32>,
    /// A lower bound that applies to all names, in addition to `next`.
    least: u32,
}

fn name_key(name: &str) -> u16 {
    let [low, high, ..] = xxh3_64(name.as_bytes()).to_le_bytes();
    u16::from_le_bytes([low, high])
}

/// Returns the first era that may follow those of a keyspace: its estimated last era plus `ERA_GAP`. The keyspace began
/// in era `first`, and its groups have reported at most `recoveries` forced recoveries each.
pub(super) fn first_era_after(first: u32, recoveries: usize) -> u32 {
    // A forced recovery usually advances the era by one. But if no replica survived, the group restarts empty, two eras
    // later for each recovery so far. Group 0 does not know which case applied, so assume two eras per recovery.
    let last = first.saturating_add(u32::try_from(2 * recoveries).unwrap_or(u32::MAX));
    last.saturating_add(ERA_GAP)
}

impl Eras {
    /// Returns the encoded settings for a new keyspace, with the era raised to the lowest that `name` allows. Returns
    /// `None` if the era in `requested` is already high enough.
    pub(super) fn raised_settings(&self, name: &str, requested: &Settings<'_>) -> Option<Vec<u8>> {
        let era = self.next_era_for(name);
        (era > requested.era()).then(|| requested.encode_in_era(era))
    }

    /// Returns the lowest era in which a new keyspace with this name may begin.
    pub(super) fn next_era_for(&self, name: &str) -> u32 {
        let next = self.next.get(&name_key(name)).copied().unwrap_or(0);
        next.max(self.least)
    }

    /// Returns an era above those of all deleted keyspaces, whatever their names.
    pub(super) fn next_era_for_any(&self) -> u32 {
        let next = self.next.iter().map(|(_, era)| *era);
        next.fold(self.least, u32::max)
    }

    /// Records the eras that a deleted keyspace may have used. `settings` are the encoded settings with which it was
    /// created. `recoveries` is the highest number of forced recoveries that any of its groups has reported.
    pub(super) fn on_deleted(&mut self, name: &str, settings: Option<&[u8]>, recoveries: usize) {
        let first = settings.and_then(Settings::decode).map_or(0, |it| it.era());
        let next = self.next.get_or_insert_with(&name_key(name), || 0);
        *next = first_era_after(first, recoveries).max(*next);
    }

    /// Raises the lowest era for all names after a forced recovery of group 0, which may have forgotten a keyspace of
    /// any name. `existing` yields the encoded settings of the keyspaces that group 0 still knows.
    pub(super) fn on_recovered<'a>(&mut self, existing: impl Iterator<Item = &'a [u8]>) {
        let existing = existing.filter_map(Settings::decode).map(|it| it.era());
        let known = self.next.iter().map(|(_, era)| *era).chain(existing);
        self.least = known
            .fold(self.least, u32::max)
            .saturating_add(ERAS_SKIPPED);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eras_that_a_recovery_forgot_are_not_reused() {
        let (mut recovered, mut forgotten) = (Eras::default(), Eras::default());
        forgotten.on_deleted("a", None, 1);
        recovered.on_recovered(core::iter::empty());
        assert!(forgotten.next.iter().all(|(_, era)| *era < recovered.least));
    }
}
