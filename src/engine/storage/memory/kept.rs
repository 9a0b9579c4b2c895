//! Tracks where the kept entries of all groups are, and how many bytes they occupy in each *segment* (file of the log).
//!
//! A *kept entry* is a log entry that a state machine retains as part of its state, so it can outlive snapshots. The
//! totals per segment tell the log which segments are still needed, and which are worth compacting. To compact a
//! segment, the log *relocates* its kept entries: it appends copies of them.
//!
//! An entry is registered here when it is appended or found by recovery, if the state machine might keep it. The entry
//! then keeps its segment in use until a *sweep* (garbage collection) removes it, or a copy replaces it.
//!
//! The log is written in *batches*, numbered by their *sequence*. A batch is *covered* once a later durable batch
//! confirms that it is durable. A copy replaces its original only when the copy's batch is covered.

use crate::storage::memory::kept_addresses::{EntryId, KeptAddress, KeptAddresses};
use crate::storage::memory::ledger::{SegmentLedger, UseKind};
use margay_types::{GroupId, Index};
use std::collections::{BTreeMap, VecDeque};

/// The total size and the index range of one group's kept entries in one segment.
#[derive(Clone, Copy, Debug)]
pub(in crate::storage) struct GroupUsage {
    pub(in crate::storage) bytes: u64,
    /// A lower bound on the indexes of the entries. Removing entries does not tighten it.
    pub(in crate::storage) lowest: Index,
    /// An upper bound on the indexes of the entries. Removing entries does not tighten it.
    pub(in crate::storage) highest: Index,
}

/// The total size of the kept entries of all groups in one segment.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::storage) struct SegmentUsage {
    pub(in crate::storage) bytes: u64,
    /// The size of the entries that were relocated into this segment since an entry was last removed from it.
    pub(in crate::storage) relocated_bytes: u64,
}

#[derive(Debug, Default)]
struct GroupKeptEntries {
    addresses: KeptAddresses,
    /// The group's totals, by segment number.
    shares: BTreeMap<u32, GroupUsage>,
}

/// Copies of kept entries that have been appended, but whose batch is not covered yet.
#[derive(Debug)]
pub(in crate::storage) struct PendingRelocation {
    pub(in crate::storage) sequence: u64,
    pub(in crate::storage) group: GroupId,
    pub(in crate::storage) addresses: Vec<KeptAddress>,
    /// The segment from which the entries were copied. `None` if they came from outside this log, such as from another
    /// member.
    pub(in crate::storage) source: Option<u32>,
}

/// The addresses of the kept entries of all groups of a log, with their totals per segment.
#[derive(Debug, Default)]
pub(in crate::storage) struct KeptEntries {
    groups: BTreeMap<GroupId, GroupKeptEntries>,
    /// The totals of all groups, by segment number. For each segment in this map, one use of kind `Kept` is counted in
    /// the `SegmentLedger`, which keeps the segment from being freed.
    usages: BTreeMap<u32, SegmentUsage>,
    relocations: VecDeque<PendingRelocation>,
}

/// The counters to update when the address of one group's kept entry is added or removed.
struct UsageCounters<'a> {
    shares: &'a mut BTreeMap<u32, GroupUsage>,
    usages: &'a mut BTreeMap<u32, SegmentUsage>,
    ledger: &'a mut SegmentLedger,
}

impl UsageCounters<'_> {
    fn add(&mut self, address: KeptAddress) {
        let (segment, index) = (address.segment(), address.id().index);
        let share = self.shares.entry(segment).or_insert(GroupUsage {
            bytes: 0,
            lowest: index,
            highest: index,
        });
        share.bytes += u64::from(address.length());
        (share.lowest, share.highest) = (share.lowest.min(index), share.highest.max(index));
        let usage = self.usages.entry(segment).or_default();
        if usage.bytes == 0 {
            self.ledger.add(UseKind::Kept, [segment]);
        }
        usage.bytes += u64::from(address.length());
    }

    fn subtract(&mut self, segment: u32, bytes: u64) {
        let share = self.shares.get_mut(&segment).expect("it was added");
        share.bytes -= bytes;
        if share.bytes == 0 {
            self.shares.remove(&segment);
        }
        let usage = self.usages.get_mut(&segment).expect("it was added");
        (usage.bytes, usage.relocated_bytes) = (usage.bytes - bytes, 0);
        if usage.bytes == 0 {
            self.usages.remove(&segment);
            self.ledger.drop(UseKind::Kept, [segment]);
        }
    }
}

impl KeptEntries {
    /// Returns a group's addresses, and the counters to update along with them. Adds the group if it is missing.
    fn group_mut<'a>(
        &'a mut self,
        id: GroupId,
        ledger: &'a mut SegmentLedger,
    ) -> (&'a mut KeptAddresses, UsageCounters<'a>) {
        let GroupKeptEntries { addresses, shares } = self.groups.entry(id).or_default();
        let counters = UsageCounters {
            shares,
            usages: &mut self.usages,
            ledger,
        };
        (addresses, counters)
    }

    /// Registers the kept entries that recovery found for a group.
    pub(in crate::storage) fn adopt_group(
        &mut self,
        id: GroupId,
        found: KeptAddresses,
        ledger: &mut SegmentLedger,
    ) {
        if found.len() > 0 {
            let (addresses, mut counters) = self.group_mut(id, ledger);
            found
                .from(EntryId::default())
                .for_each(|it| counters.add(it));
            *addresses = found;
        }
    }

    /// Sets the address of one of a group's kept entries, and replaces any previous address.
    pub(in crate::storage) fn put(
        &mut self,
        id: GroupId,
        address: KeptAddress,
        ledger: &mut SegmentLedger,
    ) {
        let (addresses, mut counters) = self.group_mut(id, ledger);
        counters.add(address);
        if let Some(before) = addresses.put(address) {
            counters.subtract(before.segment(), u64::from(before.length()));
        }
    }

    /// Forgets the kept entries of a group. Their segments stay in use until batch `sequence` is covered.
    pub(in crate::storage) fn remove(
        &mut self,
        id: GroupId,
        sequence: u64,
        ledger: &mut SegmentLedger,
    ) {
        self.relocations.retain(|relocation| relocation.group != id);
        let (_, mut counters) = self.group_mut(id, ledger);
        for (segment, share) in counters.shares.clone() {
            counters.ledger.hold(sequence, UseKind::Kept, segment);
            counters.subtract(segment, share.bytes);
        }
        self.groups.remove(&id);
    }

    /// Sweeps one page of a group's sorted addresses, from `first` to the end of the page. Removes each entry for which
    /// `is_needed` returns `false`. Returns the entry id at which to continue, or `None` after the last page. See
    /// [`KeptAddresses::sweep_page`].
    pub(in crate::storage) fn sweep_page(
        &mut self,
        (id, first): (GroupId, EntryId),
        ledger: &mut SegmentLedger,
        mut is_needed: impl FnMut(EntryId) -> bool,
    ) -> Option<EntryId> {
        self.groups.get(&id)?;
        let (addresses, mut counters) = self.group_mut(id, ledger);
        addresses.sweep_page(first, |address| {
            let stays = is_needed(address.id());
            if !stays {
                counters.subtract(address.segment(), u64::from(address.length()));
            }
            stays
        })
    }

    /// Queues copies that were just appended. `on_covered` later replaces the originals with them.
    pub(in crate::storage) fn queue_relocation(&mut self, relocation: PendingRelocation) {
        self.relocations.push_back(relocation);
    }

    pub(in crate::storage) fn has_uncovered_relocations(&self) -> bool {
        !self.relocations.is_empty()
    }

    /// Returns the sequence of the newest batch with copies that are not covered yet.
    pub(in crate::storage) fn newest_relocation(&self) -> Option<u64> {
        self.relocations
            .back()
            .map(|relocation| relocation.sequence)
    }

    /// Replaces the originals' addresses with those of their copies, for the batches up to sequence `covered`.
    ///
    /// A copy from within this log is ignored if its original is no longer registered in the `source` segment. Without
    /// this check, the copy would restore an entry that a sweep removed in the meantime.
    pub(in crate::storage) fn on_covered(&mut self, covered: u64, ledger: &mut SegmentLedger) {
        while let Some(relocation) = self.relocations.pop_front_if(|it| it.sequence <= covered) {
            for address in relocation.addresses {
                let now = self
                    .addresses(relocation.group)
                    .and_then(|it| it.get(address.id()));
                if relocation.source.is_none() || relocation.source == now.map(KeptAddress::segment)
                {
                    self.put(relocation.group, address, ledger);
                    let usage = self.usages.get_mut(&address.segment()).expect("it was put");
                    usage.relocated_bytes += u64::from(address.length());
                }
            }
        }
    }

    /// Returns each group with its addresses. Some of the groups may have no kept entries left.
    pub(in crate::storage) fn groups(&self) -> impl Iterator<Item = (GroupId, &KeptAddresses)> {
        self.groups
            .iter()
            .map(|(id, group)| (*id, &group.addresses))
    }

    pub(in crate::storage) fn addresses(&self, id: GroupId) -> Option<&KeptAddresses> {
        self.groups.get(&id).map(|group| &group.addresses)
    }

    /// Returns the totals in `segment` of each group that has kept entries there, starting at group id `first`.
    pub(in crate::storage) fn shares_in(
        &self,
        segment: u32,
        first: GroupId,
    ) -> impl Iterator<Item = (GroupId, GroupUsage)> {
        let groups = self.groups.range(first..);
        groups.filter_map(move |(id, group)| Some((*id, *group.shares.get(&segment)?)))
    }

    pub(in crate::storage) fn usage(&self, segment: u32) -> SegmentUsage {
        self.usages.get(&segment).copied().unwrap_or_default()
    }
}
