//! Looks up entries in the batches (disk writes) that are still in memory, and shares them without copying. This lets
//! recent entries be sent to followers and applied to state machines without a disk read.

use crate::storage::device::disk::Disk;
use crate::storage::log::Log;
use crate::storage::log::PendingBatch;
use crate::storage::memory::batch_cache::{BatchLender, CachedEntries};
use crate::storage::memory::index::IndexItem;
use margay_types::{GroupId, Index};

/// The result of a request for entries in memory.
#[derive(Clone, Debug)]
pub enum EntryLookup {
    /// A nonempty prefix of the requested entries. It ends early at the size limit, or at an entry that is not in
    /// memory.
    Memory(CachedEntries),
    /// The first requested entry cannot be served from memory. Read it with [`Log::load`].
    OnDisk,
    /// The log does not have the first requested entry, for example because a checkpoint has replaced it.
    Absent,
}

impl<D: Disk> Log<D> {
    /// Returns a reference to the group's in-memory index of entries, so that the caller can prefetch it into the CPU
    /// cache.
    #[inline]
    pub(crate) fn prefetch_target(&self, group: GroupId) -> Option<&impl Sized> {
        self.groups.find(group).map(|group| &group.tail)
    }

    /// Returns the group's entries from `first` to `last` inclusive, as far as they are in memory. The result is
    /// limited to `bytes_max` bytes, except that the first entry may exceed the limit. The entries may not be durable
    /// yet.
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
            let may_use_cache = item.sequence > state.disk_only_up_to;
            let lender = self.lender(&item).filter(|_| may_use_cache);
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

    /// Returns a handle that shares the entries of `item` without copying, or `None` if their batch is not in memory.
    /// An `IndexItem` locates consecutive entries of one group in one batch.
    fn lender(&self, item: &IndexItem) -> Option<BatchLender<'_>> {
        let contains_item = |pending: &&PendingBatch| pending.batch.sequence() == item.sequence;
        if let Some(open) = self.open.as_ref().filter(contains_item) {
            return Some(BatchLender::for_open_batch(&open.batch));
        }
        let sealed = self.batch_cache.lender(item.sequence);
        sealed.or_else(|| {
            let full = self.full.iter().find(contains_item)?;
            Some(BatchLender::for_open_batch(&full.batch))
        })
    }
}
