//! Maps the ids of one Raft group's kept entries to their addresses in the log. A *kept entry* is a log entry that the
//! state machine retains as part of its state. An address consists of a segment (file of the log), an offset and a
//! length.
//!
//! A machine may keep very many entries, so each address takes only 18 bytes, including its id. The addresses are
//! sorted by id and split into short vectors, called *pages*. An insertion therefore shifts only the addresses of one
//! page.

use crate::limits::{SEGMENT_BYTES_MAX, SEGMENTS_MAX};
use crate::storage::format::record::RecordView;
use margay_types::Index;
use std::collections::VecDeque;

/// The maximum number of addresses in one page.
const PAGE_ADDRESSES_MAX: usize = 512;

/// Identifies an entry of a group by its index and checksum.
///
/// Index and term would not be unique. An operator can force a group to continue without its quorum, and the group may
/// then use the same terms again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// Index of the entry.
    pub index: Index,
    /// Checksum of the entry's record.
    pub checksum: u32,
}

impl EntryId {
    /// Returns the id of the entry in `record`.
    #[must_use]
    pub fn of(record: &RecordView<'_>) -> Self {
        Self {
            index: record.index(),
            checksum: record.checksum(),
        }
    }
}

/// The id of a kept entry, and the address of its record.
///
/// The address is packed into the 64 bits of `span`, as shown below. Offset and length count in units of 8 bytes, the
/// alignment of records.
///
/// ```text
///  0             28          46         64
///  │ offset      │ length    │ segment  │
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C, packed(2))]
pub struct KeptAddress {
    index_low: u32,
    index_high: u16,
    checksum: u32,
    span: u64,
}

const UNIT_BYTES: u32 = 8;
const LENGTH_SHIFT: u32 = 28;
const SEGMENT_SHIFT: u32 = 46;
const _: () = assert!(size_of::<KeptAddress>() == 18);
const _: () = assert!(SEGMENT_BYTES_MAX / UNIT_BYTES as u64 <= 1 << LENGTH_SHIFT);
const _: () = assert!(2 * SEGMENTS_MAX < 1 << (64 - SEGMENT_SHIFT));

impl KeptAddress {
    pub(crate) fn new(id: EntryId, segment: u32, offset: u32, length: u32) -> Self {
        let (offset, length) = (
            u64::from(offset / UNIT_BYTES),
            u64::from(length / UNIT_BYTES),
        );
        assert!(
            length < 1 << (SEGMENT_SHIFT - LENGTH_SHIFT) && segment < 1 << (64 - SEGMENT_SHIFT),
            "an entry of {length} units in segment {segment}"
        );
        // Only the low 48 bits of the index are stored. Entries with a greater index are never kept.
        let [a, b, c, d, e, f, ..] = id.index.number().to_le_bytes();
        Self {
            index_low: u32::from_le_bytes([a, b, c, d]),
            index_high: u16::from_le_bytes([e, f]),
            checksum: id.checksum,
            span: offset | length << LENGTH_SHIFT | u64::from(segment) << SEGMENT_SHIFT,
        }
    }

    pub(crate) fn id(self) -> EntryId {
        EntryId {
            index: Index::new(u64::from(self.index_high) << u32::BITS | u64::from(self.index_low)),
            checksum: self.checksum,
        }
    }

    /// Returns the value of the bits `from..to` of `span`.
    fn bits(self, from: u32, to: u32) -> u32 {
        let field = self.span << (64 - to) >> (64 - to + from);
        u32::try_from(field).expect("no field has more bits")
    }

    pub fn offset(self) -> u32 {
        self.bits(0, LENGTH_SHIFT) * UNIT_BYTES
    }

    pub fn length(self) -> u32 {
        self.bits(LENGTH_SHIFT, SEGMENT_SHIFT) * UNIT_BYTES
    }

    pub fn segment(self) -> u32 {
        self.bits(SEGMENT_SHIFT, 64)
    }
}

/// The addresses of one group's kept entries, sorted by id. Each id occurs once, and no page is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptAddresses {
    pages: VecDeque<Vec<KeptAddress>>,
    count: usize,
}

impl KeptAddresses {
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn last(&self) -> Option<KeptAddress> {
        self.pages.back()?.last().copied()
    }

    /// Returns the page and the position within the page of the first address whose id is at least `id`.
    fn seek(&self, id: EntryId) -> (usize, usize) {
        let is_below = |address: &KeptAddress| address.id() < id;
        let pages = &self.pages;
        let page = pages.partition_point(|page| page.last().is_some_and(is_below));
        let at = pages.get(page).map(|page| page.partition_point(is_below));
        (page, at.unwrap_or(0))
    }

    /// Returns the addresses whose ids are at least `first`, in ascending order.
    pub(crate) fn from(&self, first: EntryId) -> impl Iterator<Item = KeptAddress> {
        let (page, at) = self.seek(first);
        let mut pages = self.pages.range(page..);
        let head = pages.next().map_or(&[][..], |page| &page[at..]);
        head.iter().chain(pages.flatten()).copied()
    }

    pub fn get(&self, id: EntryId) -> Option<KeptAddress> {
        self.from(id).next().filter(|address| address.id() == id)
    }

    /// Sets the address of an entry, and returns its previous address, if any.
    pub(crate) fn put(&mut self, address: KeptAddress) -> Option<KeptAddress> {
        if self.last().is_none_or(|last| last.id() < address.id()) {
            match self
                .pages
                .back_mut()
                .filter(|it| it.len() < PAGE_ADDRESSES_MAX)
            {
                Some(page) => page.push(address),
                None => self.pages.push_back(vec![address]),
            }
            self.count += 1;
            return None;
        }
        let (page_number, at) = self.seek(address.id());
        let page = &mut self.pages[page_number];
        if page[at].id() == address.id() {
            return Some(std::mem::replace(&mut page[at], address));
        }
        page.insert(at, address);
        self.count += 1;
        if page.len() > PAGE_ADDRESSES_MAX {
            let upper_half = page.split_off(PAGE_ADDRESSES_MAX / 2);
            page.shrink_to_fit();
            self.pages.insert(page_number + 1, upper_half);
        }
        None
    }

    /// Visits the addresses from `first` to the end of its page, in ascending order, and removes those for which
    /// `is_needed` returns `false`. Then merges the page into the previous page if both fit into one.
    ///
    /// Returns the first id of the next page, or `None` after the last page.
    pub(crate) fn sweep_page(
        &mut self,
        first: EntryId,
        mut is_needed: impl FnMut(KeptAddress) -> bool,
    ) -> Option<EntryId> {
        let (page_number, _) = self.seek(first);
        let next = self.pages.get(page_number + 1).map(|page| page[0].id());
        let page = self.pages.get_mut(page_number)?;
        let old_len = page.len();
        page.retain(|address| address.id() < first || is_needed(*address));
        let remaining = page.len();
        self.count -= old_len - remaining;
        if remaining < old_len {
            page.shrink_to_fit();
        }
        let can_merge_into =
            |earlier: &usize| self.pages[*earlier].len() + remaining <= PAGE_ADDRESSES_MAX;
        let earlier = page_number.checked_sub(1).filter(can_merge_into);
        if earlier.is_some() || remaining == 0 {
            let page = self.pages.remove(page_number).unwrap_or_default();
            if let Some(earlier) = earlier {
                self.pages[earlier].reserve_exact(remaining);
                self.pages[earlier].extend(page);
            }
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Random;
    use std::collections::BTreeMap;

    #[test]
    fn behaves_like_a_btree_map() {
        let mut random = Random::new(1);
        let (mut addresses, mut model) = (KeptAddresses::default(), BTreeMap::new());
        for round in 1..12_u32 {
            for _ in 0..1_500 {
                let index = Index::new(random.below(400 * u64::from(round)));
                let checksum = u32::from(random.chance(1, 9));
                let id = EntryId { index, checksum };
                let address = KeptAddress::new(id, round, (1 << 31) - 8, (1 << 20) + 32);
                assert_eq!(addresses.put(address), model.insert(id, address));
                assert_eq!(addresses.get(id).map(KeptAddress::segment), Some(round));
            }
            let is_needed = |id: EntryId| id.index.number() % u64::from(round) < 2;
            let mut next = Some(EntryId::default());
            while let Some(first) = next {
                next = addresses.sweep_page(first, |address| is_needed(address.id()));
            }
            model.retain(|id, _| is_needed(*id));
            assert!(
                addresses
                    .from(EntryId::default())
                    .eq(model.values().copied())
            );
            assert_eq!(addresses.len(), model.len());
        }
        let last = addresses.last().unwrap();
        assert_eq!(
            (last.offset(), last.length()),
            ((1 << 31) - 8, (1 << 20) + 32)
        );
    }
}
