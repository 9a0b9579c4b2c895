//! Lends entries from memory. On the hot path, followers and machines receive entries this way.

use crate::storage::device::disk::Disk;
use crate::storage::log::Log;
use crate::storage::log::PlacedBatch;
use crate::storage::memory::batch_memory::{Entries, Lender};
use crate::storage::memory::index::IndexItem;
use margay_types::{GroupId, Index};

/// The result of a request for entries in memory.
#[derive(Clone, Debug)]
pub enum Lent {
    /// The entries from the first on, as many as were requested and fit.
    Memory(Entries),
    /// The first entry is not in memory. Read it with [`Log::load`].
    OnDisk,
    /// The log does not have the first entry: it was released or never appended.
    Absent,
}

impl<D: Disk> Log<D> {
    /// What appending and lending entries of this group read first. For prefetching.
    #[inline]
    pub(crate) fn memory_of(&self, group: GroupId) -> Option<&impl Sized> {
        self.groups.find(group).map(|group| &group.tail)
    }

    /// Lends the group's entries from `first` to `last`, at most `bytes_max` bytes but at least one entry. They may not
    /// be durable yet.
    #[must_use]
    pub fn entries(&self, group: GroupId, first: Index, last: Index, bytes_max: usize) -> Lent {
        assert!(
            first <= last,
            "entries from {first} to {last} of group {group}"
        );
        let state = self.groups.expect(group);
        let mut next = state.tail.item_of(first);
        if next.is_none() {
            return Lent::Absent;
        }
        let mut entries = Entries::new(first.previous(), bytes_max);
        while let Some(item) = next {
            let is_known = item.sequence > state.found_up_to;
            let lender = self.lender(&item).filter(|_| is_known);
            if !lender.is_some_and(|it| it.lend(&item, (first, last), &mut entries)) {
                break;
            }
            next = state.tail.item_of(item.last.next());
        }
        if entries.last < first {
            return Lent::OnDisk;
        }
        Lent::Memory(entries)
    }

    /// The batch of an item, if it is in memory.
    fn lender(&self, item: &IndexItem) -> Option<Lender<'_>> {
        let holds = |placed: &&PlacedBatch| placed.batch.sequence() == item.sequence;
        if let Some(open) = self.open.as_ref().filter(holds) {
            return Some(Lender::open(&open.batch));
        }
        let sealed = self.memory.lender(item.sequence);
        sealed.or_else(|| {
            let full = self.full.iter().find(holds)?;
            Some(Lender::open(&full.batch))
        })
    }
}
