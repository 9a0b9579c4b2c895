//! Lends entries from memory. On the hot path, followers and machines receive entries this way.

use crate::storage::device::disk::Disk;
use crate::storage::log::Log;
use crate::storage::log::PendingBatch;
use crate::storage::memory::batch_cache::{BatchLender, CachedEntries};
use crate::storage::memory::index::IndexItem;
use margay_types::{GroupId, Index};

/// The result of a request for entries in memory.
#[derive(Clone, Debug)]
pub enum EntryLookup {
    /// The entries from the first on, as many as were requested and fit.
    Memory(CachedEntries),
    /// The first entry is not in memory. Read it with [`Log::load`].
    OnDisk,
    /// The log does not have the first entry: it was released or never appended.
    Absent,
}

impl<D: Disk> Log<D> {
    /// What appending and lending entries of this group read first. For prefetching.
    #[inline]
    pub(crate) fn prefetch_target(&self, group: GroupId) -> Option<&impl Sized> {
        self.groups.find(group).map(|group| &group.tail)
    }

    /// Lends the group's entries from `first` to `last`, at most `bytes_max` bytes but at least one entry. They may not
    /// be durable yet.
    #[must_use]
    pub fn entries(
        &self,
        group: GroupId,
        first: Index,
        last: Index,
        bytes_max: usize,
    ) -> EntryLookup {
        assert!(
            first <= last,
            "entries from {first} to {last} of group {group}"
        );
        let state = self.groups.expect(group);
        let mut next = state.tail.item_of(first);
        if next.is_none() {
            return EntryLookup::Absent;
        }
        let mut entries = CachedEntries::new(first.previous(), bytes_max);
        while let Some(item) = next {
            let is_known = item.sequence > state.disk_only_up_to;
            let lender = self.lender(&item).filter(|_| is_known);
            if !lender.is_some_and(|it| it.lend(&item, (first, last), &mut entries)) {
                break;
            }
            next = state.tail.item_of(item.last.next());
        }
        if entries.last < first {
            return EntryLookup::OnDisk;
        }
        EntryLookup::Memory(entries)
    }

    /// The batch of an item, if it is in memory.
    fn lender(&self, item: &IndexItem) -> Option<BatchLender<'_>> {
        let holds = |pending: &&PendingBatch| pending.batch.sequence() == item.sequence;
        if let Some(open) = self.open.as_ref().filter(holds) {
            return Some(BatchLender::open(&open.batch));
        }
        let sealed = self.memory.lender(item.sequence);
        sealed.or_else(|| {
            let full = self.full.iter().find(holds)?;
            Some(BatchLender::open(&full.batch))
        })
    }
}
