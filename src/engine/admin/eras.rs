//! A keyspace that gets the name of a deleted one begins in a later era of serial numbers, so that its fences and
//! versions are above all earlier ones. A group counts its forced recoveries on from there by itself.

use margay_machine::{Settings, shared};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// The first version that has eras.
pub(super) const VERSION: u32 = 7;

/// One era is left out, for a recovery that its group had not reported yet.
const ERAS_BETWEEN: u32 = 2;

/// The eras that keyspaces may have used of which a recovered group 0 knows nothing.
const ERAS_FORGOTTEN: u32 = 16;

/// The eras in which new keyspaces begin.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Eras {
    /// By 16 bits of the name's hash, so it is bounded and forgets nothing. Names that share them skip some eras.
    next: shared::Map<u16, u32>,
    /// For all names.
    least: u32,
}

fn hash_of(name: &str) -> u16 {
    let [low, high, ..] = xxh3_64(name.as_bytes()).to_le_bytes();
    u16::from_le_bytes([low, high])
}

/// The first era above those of a keyspace that began in `first`.
pub(super) fn first_era_after(first: u32, recoveries: usize) -> u32 {
    // A forced recovery usually takes one era. But a group that starts again empty skips two eras for each recovery in
    // its history, and group 0 does not know which kind each one was.
    let last = first.saturating_add(u32::try_from(2 * recoveries).unwrap_or(u32::MAX));
    last.saturating_add(ERAS_BETWEEN)
}

impl Eras {
    /// The settings with which the groups of a new keyspace begin, if they are not those that were asked for.
    pub(super) fn settings_of(&self, name: &str, requested: &Settings<'_>) -> Option<Vec<u8>> {
        let era = self.next_of(name);
        (era > requested.era()).then(|| requested.encode_in_era(era))
    }

    /// The first era that no keyspace of this name has used.
    pub(super) fn next_of(&self, name: &str) -> u32 {
        let next = self.next.get(&hash_of(name)).copied().unwrap_or(0);
        next.max(self.least)
    }

    /// The first era that no deleted keyspace of any name has used.
    pub(super) fn next_of_all(&self) -> u32 {
        let next = self.next.iter().map(|(_, era)| *era);
        next.fold(self.least, u32::max)
    }

    /// A keyspace is deleted. It began with these settings, and no group of it is known to have more recoveries.
    pub(super) fn on_deleted(&mut self, name: &str, settings: Option<&[u8]>, recoveries: usize) {
        let first = settings.and_then(Settings::decode).map_or(0, |it| it.era());
        let next = self.next.get_or_insert_with(&hash_of(name), || 0);
        *next = first_era_after(first, recoveries).max(*next);
    }

    /// Group 0 was recovered, and may have forgotten a keyspace of any name. `living` has the settings of the others.
    pub(super) fn on_recovered<'a>(&mut self, living: impl Iterator<Item = &'a [u8]>) {
        let living = living.filter_map(Settings::decode).map(|it| it.era());
        let known = self.next.iter().map(|(_, era)| *era).chain(living);
        self.least = known
            .fold(self.least, u32::max)
            .saturating_add(ERAS_FORGOTTEN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_gets_no_era_again_that_a_recovered_group_0_has_forgotten() {
        let (mut kept, mut lost) = (Eras::default(), Eras::default());
        lost.on_deleted("a", None, 1);
        kept.on_recovered(core::iter::empty());
        assert!(lost.next.iter().all(|(_, era)| *era < kept.least));
    }
}
