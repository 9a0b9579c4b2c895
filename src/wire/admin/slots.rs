//! Maps the keys of a keyspace (a named set of Raft groups) to its groups. Each key hashes to one of a fixed number of
//! *slots*, and each slot belongs to one group.
//!
//! ```text
//!   key ── xxh3-64 of its bytes, mod 16,384 ──> slot ── Slots ──> group
//! ```
//!
//! A keyspace is *spread* if its slots are divided between its groups. Group 0, the cluster's metadata group, then
//! stores the assignment. Any other keyspace has all slots in its first group, and needs no stored assignment.
//!
//! The *cluster map* lists the cluster's nodes, keyspaces and groups. `SlotMap` adds the slots to it.

use super::keyspace::{KeyspaceCreate, KeyspaceCreated};
use super::map::Map;
use margay_types::{GroupId, Rules};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use xxhash_rust::xxh3::xxh3_64;

/// The number of slots of every keyspace, however many groups it has.
pub const SLOT_COUNT: u16 = 16_384;

/// A hash bucket of keys, which belongs to one group of a keyspace. The slot of a key never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(u16);

impl Slot {
    /// Returns the slot of `key`.
    #[must_use]
    pub fn of(key: &[u8]) -> Self {
        let slot = xxh3_64(key) % u64::from(SLOT_COUNT);
        Self(u16::try_from(slot).expect("less than 16,384"))
    }

    /// Returns the number of the slot, which is below [`SLOT_COUNT`].
    #[must_use]
    pub const fn number(self) -> u16 {
        self.0
    }
}

/// A range of slots that belong to one group. It extends from `first` to the start of the next range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SlotRange {
    first: u16,
    group: GroupId,
}

/// The assignment of a keyspace's slots to its groups. Every slot belongs to a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<SlotRange>", into = "Vec<SlotRange>")]
pub struct Slots(Vec<SlotRange>);

impl Slots {
    /// Returns the assignment that gives all slots to `group`.
    #[must_use]
    pub fn all_in(group: GroupId) -> Self {
        Self(vec![SlotRange { first: 0, group }])
    }

    /// Returns the assignment that gives each group the same number of slots, plus or minus one. Returns `None` if
    /// `groups` is empty, or if there are more groups than slots.
    #[must_use]
    pub fn even(groups: &[GroupId]) -> Option<Self> {
        let count = u32::try_from(groups.len()).ok()?;
        if count == 0 || count > u32::from(SLOT_COUNT) {
            return None;
        }
        let range = |(at, group): (u32, &GroupId)| SlotRange {
            first: u16::try_from(at * u32::from(SLOT_COUNT) / count).expect("a slot"),
            group: *group,
        };
        Some(Self((0..count).zip(groups).map(range).collect()))
    }

    /// Returns the group to which `slot` belongs.
    #[must_use]
    pub fn group(&self, slot: Slot) -> GroupId {
        let after = self.0.partition_point(|range| range.first <= slot.0);
        let range = after.checked_sub(1).and_then(|at| self.0.get(at));
        range.expect("the first range begins with slot 0").group
    }

    /// Returns the group to which `key` belongs.
    #[must_use]
    pub fn group_of(&self, key: &[u8]) -> GroupId {
        self.group(Slot::of(key))
    }

    /// Returns the groups that have slots, sorted by id and without duplicates.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        let groups: BTreeSet<GroupId> = self.0.iter().map(|range| range.group).collect();
        groups.into_iter().collect()
    }

    /// Returns the ranges of slots in ascending order, each with its group.
    pub fn ranges(&self) -> impl Iterator<Item = (RangeInclusive<u16>, GroupId)> + '_ {
        let ends = self.0.iter().skip(1).map(|next| next.first);
        let ends = ends.chain([SLOT_COUNT]);
        let ranges = self.0.iter().zip(ends);
        ranges.map(|(range, end)| (range.first..=end - 1, range.group))
    }
}

impl From<Slots> for Vec<SlotRange> {
    fn from(slots: Slots) -> Self {
        slots.0
    }
}

impl TryFrom<Vec<SlotRange>> for Slots {
    type Error = &'static str;

    fn try_from(ranges: Vec<SlotRange>) -> Result<Self, Self::Error> {
        let starts_at_zero = ranges.first().is_some_and(|range| range.first == 0);
        let ends = ranges.last().is_some_and(|range| range.first < SLOT_COUNT);
        if starts_at_zero && ends && ranges.is_sorted_by(|one, next| one.first < next.first) {
            Ok(Self(ranges))
        } else {
            Err("slot ranges must start at 0, ascend, and end below 16,384")
        }
    }
}

/// A request to create a keyspace whose keys are spread over its groups.
///
/// The request is encoded like a [`KeyspaceCreate`], with one more field at the end, and uses the same kind of frame. A
/// server that does not support slots refuses it as a bad request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceCreateSpread {
    /// The keyspace to create.
    pub request: KeyspaceCreate,
    /// How the slots are divided between the groups.
    pub spread: Spread,
}

/// How the slots are initially divided between the groups of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spread {
    /// The slots are divided into equal parts: see [`Slots::even`].
    Even,
}

/// The answer to the creation of a spread keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpreadCreated {
    /// The cluster supports slots, and gives the same answer as for a keyspace that is not spread.
    Answered(KeyspaceCreated),
    /// The cluster version is too old for slots. The value is the version that is required. `margay upgrade finalize`
    /// raises the version.
    RulesNeeded(Rules),
}

/// Asks for the cluster map together with the slots.
///
/// The request uses the same kind of frame as a [`super::MapRequest`], which has an empty body. This request has a
/// body, which tells the two apart. It needs a server that supports protocol version [`Rules::SLOTS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SlotMapRequest {
    /// Requests the slots of all keyspaces.
    All,
}

/// The cluster map, together with the slots of the keyspaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotMap {
    /// The map without slots.
    pub map: Map,
    /// The slots of the keyspaces whose keys are spread, sorted by keyspace name.
    pub slots: Vec<KeyspaceSlots>,
}

/// The slots of one keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceSlots {
    /// The name of the keyspace.
    pub keyspace: String,
    /// The assignment of slots to the keyspace's groups.
    pub slots: Slots,
}

impl SlotMap {
    /// Returns the assignment of a keyspace's slots to its groups, or `None` if there is no keyspace with this name.
    #[must_use]
    pub fn slots_of(&self, keyspace: &str) -> Option<Slots> {
        let mut spread = self.slots.iter();
        if let Some(found) = spread.find(|known| known.keyspace == keyspace) {
            return Some(found.slots.clone());
        }
        let first = self.map.keyspace(keyspace)?.groups.first();
        first.map(|first| Slots::all_in(*first))
    }
}

impl From<Map> for SlotMap {
    /// Converts the map of a server that does not support slots. None of its keyspaces is spread.
    fn from(map: Map) -> Self {
        let slots = Vec::new();
        Self { map, slots }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{decode, encode};

    fn groups(count: u32) -> Vec<GroupId> {
        (1..=count).map(GroupId::new).collect()
    }

    /// All versions of clients and servers must compute the same slot, or they would look for a key in the wrong group.
    #[test]
    fn the_slot_of_a_key_never_changes() {
        let keys: [&[u8]; 4] = [b"", b"a", b"greeting", &[0xff; 300]];
        let slots = keys.map(|key| Slot::of(key).number());
        assert_eq!(slots, [5_314, 3_615, 1_857, 8_294]);
    }

    #[test]
    fn even_gives_each_group_an_equal_share_of_the_slots() {
        for count in [1, 2, 3, 7, 48, 2_048, u32::from(SLOT_COUNT)] {
            let slots = Slots::even(&groups(count)).unwrap();
            let ranges: Vec<_> = slots.ranges().collect();
            assert_eq!(ranges.len(), usize::try_from(count).unwrap());
            assert!(ranges.is_sorted_by(|(one, _), (next, _)| one.end() + 1 == *next.start()));
            assert_eq!(slots.groups(), groups(count));
            assert_eq!(ranges.first().map(|(range, _)| *range.start()), Some(0));
            assert_eq!(
                ranges.last().map(|(range, _)| *range.end()),
                Some(SLOT_COUNT - 1)
            );
            let fewest = u32::from(SLOT_COUNT) / count;
            for (range, group) in ranges {
                let has = u32::from(range.end() - range.start()) + 1;
                assert!(has == fewest || has == fewest + 1, "{has} in {group}");
                assert_eq!(slots.group(Slot(*range.start())), group);
                assert_eq!(slots.group(Slot(*range.end())), group);
            }
        }
    }

    #[test]
    fn even_refuses_zero_groups_and_more_groups_than_slots() {
        assert_eq!(Slots::even(&[]), None);
        assert_eq!(Slots::even(&groups(u32::from(SLOT_COUNT) + 1)), None);
    }

    /// Every key must have exactly one group.
    #[test]
    fn decoding_rejects_ranges_with_gaps_or_overlaps() {
        let read = |firsts: &[u16]| {
            let range = |first: &u16| (*first, GroupId::new(1));
            let mut bytes = Vec::new();
            encode(&mut bytes, &firsts.iter().map(range).collect::<Vec<_>>()).unwrap();
            decode::<Slots>("slots", &bytes)
        };
        assert!(read(&[0]).is_ok() && read(&[0, 5, SLOT_COUNT - 1]).is_ok());
        for bad in [&[][..], &[1], &[0, 0], &[0, 7, 5], &[0, SLOT_COUNT]] {
            assert!(read(bad).is_err(), "{bad:?}");
        }
    }
}
