//! The entries that the machines of a log may keep, and how many bytes of each segment they take.
//!
//! Every entry that may be kept gets a place here when it is appended or found. It holds its segment until a sweep
//! removes it. A copy takes over when it is covered.

use crate::storage::memory::kept_places::{EntryId, KeptPlace, KeptPlaces};
use crate::storage::memory::ledger::{Ledger, Use};
use margay_types::{GroupId, Index};
use std::collections::{BTreeMap, VecDeque};

/// What one group has in one segment.
#[derive(Clone, Copy, Debug)]
pub(in crate::storage) struct Share {
    pub(in crate::storage) bytes: u64,
    /// No entry is outside of these indexes.
    pub(in crate::storage) lowest: Index,
    pub(in crate::storage) highest: Index,
}

/// What all groups have in one segment.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::storage) struct Load {
    pub(in crate::storage) bytes: u64,
    /// The bytes that were copied here since the last entry here has died.
    pub(in crate::storage) copied_bytes: u64,
}

#[derive(Debug, Default)]
struct OfGroup {
    places: KeptPlaces,
    shares: BTreeMap<u32, Share>,
}

/// Copies that are not covered yet.
#[derive(Debug)]
pub(in crate::storage) struct Copies {
    pub(in crate::storage) sequence: u64,
    pub(in crate::storage) group: GroupId,
    pub(in crate::storage) places: Vec<KeptPlace>,
    /// The segment that they were copied from. `None` if they came from another member.
    pub(in crate::storage) source: Option<u32>,
}

/// See the module.
#[derive(Debug, Default)]
pub(in crate::storage) struct KeptEntries {
    groups: BTreeMap<GroupId, OfGroup>,
    /// Each of these segments has one use in the ledger.
    loads: BTreeMap<u32, Load>,
    copies: VecDeque<Copies>,
}

/// The sums that a change of one group's places affects.
struct Sums<'a> {
    shares: &'a mut BTreeMap<u32, Share>,
    loads: &'a mut BTreeMap<u32, Load>,
    ledger: &'a mut Ledger,
}

impl Sums<'_> {
    fn add(&mut self, place: KeptPlace) {
        let (segment, index) = (place.segment(), place.id().index);
        let share = self.shares.entry(segment).or_insert(Share {
            bytes: 0,
            lowest: index,
            highest: index,
        });
        share.bytes += u64::from(place.length());
        (share.lowest, share.highest) = (share.lowest.min(index), share.highest.max(index));
        let load = self.loads.entry(segment).or_default();
        if load.bytes == 0 {
            self.ledger.add(Use::Kept, [segment]);
        }
        load.bytes += u64::from(place.length());
    }

    fn subtract(&mut self, segment: u32, bytes: u64) {
        let share = self.shares.get_mut(&segment).expect("it was added");
        share.bytes -= bytes;
        if share.bytes == 0 {
            self.shares.remove(&segment);
        }
        let load = self.loads.get_mut(&segment).expect("it was added");
        (load.bytes, load.copied_bytes) = (load.bytes - bytes, 0);
        if load.bytes == 0 {
            self.loads.remove(&segment);
            self.ledger.drop(Use::Kept, [segment]);
        }
    }
}

impl KeptEntries {
    fn open<'a>(
        &'a mut self,
        id: GroupId,
        ledger: &'a mut Ledger,
    ) -> (&'a mut KeptPlaces, Sums<'a>) {
        let OfGroup { places, shares } = self.groups.entry(id).or_default();
        let sums = Sums {
            shares,
            loads: &mut self.loads,
            ledger,
        };
        (places, sums)
    }

    /// Adds a group with what recovery has found of it.
    pub(in crate::storage) fn take_up(
        &mut self,
        id: GroupId,
        found: KeptPlaces,
        ledger: &mut Ledger,
    ) {
        if found.len() > 0 {
            let (places, mut sums) = self.open(id, ledger);
            found.from(EntryId::default()).for_each(|it| sums.add(it));
            *places = found;
        }
    }

    /// Sets the place of an entry.
    pub(in crate::storage) fn put(&mut self, id: GroupId, place: KeptPlace, ledger: &mut Ledger) {
        let (places, mut sums) = self.open(id, ledger);
        sums.add(place);
        if let Some(before) = places.put(place) {
            sums.subtract(before.segment(), u64::from(before.length()));
        }
    }

    /// Forgets a group. Its segments stay in use until batch `sequence` is covered.
    pub(in crate::storage) fn remove(&mut self, id: GroupId, sequence: u64, ledger: &mut Ledger) {
        self.copies.retain(|copies| copies.group != id);
        let (_, mut sums) = self.open(id, ledger);
        for (segment, share) in sums.shares.clone() {
            sums.ledger.hold(sequence, Use::Kept, segment);
            sums.subtract(segment, share.bytes);
        }
        self.groups.remove(&id);
    }

    /// See [`KeptPlaces::sweep_page`].
    pub(in crate::storage) fn sweep_page(
        &mut self,
        (id, first): (GroupId, EntryId),
        ledger: &mut Ledger,
        mut is_needed: impl FnMut(EntryId) -> bool,
    ) -> Option<EntryId> {
        self.groups.get(&id)?;
        let (places, mut sums) = self.open(id, ledger);
        places.sweep_page(first, |place| {
            let stays = is_needed(place.id());
            if !stays {
                sums.subtract(place.segment(), u64::from(place.length()));
            }
            stays
        })
    }

    pub(in crate::storage) fn expect_copies(&mut self, copies: Copies) {
        self.copies.push_back(copies);
    }

    pub(in crate::storage) fn has_uncovered_copies(&self) -> bool {
        !self.copies.is_empty()
    }

    /// The batch with the last copies that are not covered.
    pub(in crate::storage) fn newest_copies(&self) -> Option<u64> {
        self.copies.back().map(|copies| copies.sequence)
    }

    /// Covered copies take over. An entry that has died since it was read stays dead.
    pub(in crate::storage) fn on_covered(&mut self, covered: u64, ledger: &mut Ledger) {
        while let Some(copies) = self.copies.pop_front_if(|it| it.sequence <= covered) {
            for place in copies.places {
                let now = self.places(copies.group).and_then(|it| it.get(place.id()));
                if copies.source.is_none() || copies.source == now.map(KeptPlace::segment) {
                    self.put(copies.group, place, ledger);
                    let load = self.loads.get_mut(&place.segment()).expect("it was put");
                    load.copied_bytes += u64::from(place.length());
                }
            }
        }
    }

    /// The groups that have had a place.
    pub(in crate::storage) fn groups(&self) -> impl Iterator<Item = (GroupId, &KeptPlaces)> {
        self.groups.iter().map(|(id, group)| (*id, &group.places))
    }

    pub(in crate::storage) fn places(&self, id: GroupId) -> Option<&KeptPlaces> {
        self.groups.get(&id).map(|group| &group.places)
    }

    /// The groups from `first` on that have entries in a segment.
    pub(in crate::storage) fn shares_in(
        &self,
        segment: u32,
        first: GroupId,
    ) -> impl Iterator<Item = (GroupId, Share)> {
        let groups = self.groups.range(first..);
        groups.filter_map(move |(id, group)| Some((*id, *group.shares.get(&segment)?)))
    }

    pub(in crate::storage) fn load(&self, segment: u32) -> Load {
        self.loads.get(&segment).copied().unwrap_or_default()
    }
}
