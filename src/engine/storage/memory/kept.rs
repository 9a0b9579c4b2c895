//! Tracks where the kept entries of all groups are, and how many bytes they occupy in each *segment* (file of the log).
//!
//! A *kept entry* is a log entry that a state machine retains as part of its state, so it can outlive snapshots. The
//! totals per segment tell the log which segments are still needed, and which are worth compacting. To compact a
//! segment, the log *relocates* its kept entries: it appends copies of them.
//!
//! An entry is registered here when it is appended or found by recovery, if the state machine might keep it. The entry
//! then keeps its segment in use until a *sweep* (garbage collection) removes it, a copy replaces it, or its replica is
//! removed.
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
    group_usages: BTreeMap<u32, GroupUsage>,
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
    segment_usages: BTreeMap<u32, SegmentUsage>,
    relocations: VecDeque<PendingRelocation>,
}

/// The counters to update when the address of one group's kept entry is added or removed.
struct UsageCounters<'a> {
    group_usages: &'a mut BTreeMap<u32, GroupUsage>,
    segment_usages: &'a mut BTreeMap<u32, SegmentUsage>,
    ledger: &'a mut SegmentLedger,
}

impl UsageCounters<'_> {
    fn add(&mut self, address: KeptAddress) {
        let (segment, index) = (address.segment(), address.id().index);
        let group_usage = self.group_usages.entry(segment).or_insert(GroupUsage {
            bytes: 0,
            lowest: index,
            highest: index,
        });
        group_usage.bytes += u64::from(address.length());
        (group_usage.lowest, group_usage.highest) = (
            group_usage.lowest.min(index),
            group_usage.highest.max(index),
        );
        let usage = self.segment_usages.entry(segment).or_default();
        if usage.bytes == 0 {
            self.ledger.add_uses(UseKind::Kept, [segment]);
        }
        usage.bytes += u64::from(address.length());
    }

    fn subtract(&mut self, segment: u32, bytes: u64) {
        let group_usage = self.group_usages.get_mut(&segment).expect("it was added");
        group_usage.bytes -= bytes;
        if group_usage.bytes == 0 {
            self.group_usages.remove(&segment);
        }
        let usage = self.segment_usages.get_mut(&segment).expect("it was added");
        (usage.bytes, usage.relocated_bytes) = (usage.bytes - bytes, 0);
        if usage.bytes == 0 {
            self.segment_usages.remove(&segment);
            self.ledger.remove_uses(UseKind::Kept, [segment]);
        }
    }
}

impl KeptEntries {
    /// Returns a group's addresses, and the counters to update along with them. Adds the group if it is missing.
    fn group_mut<'a>(
        &'a mut self,
        group_id: GroupId,
        ledger: &'a mut SegmentLedger,
    ) -> (&'a mut KeptAddresses, UsageCounters<'a>) {
        let GroupKeptEntries {
            addresses,
            group_usages,
        } = self.groups.entry(group_id).or_default();
        let counters = UsageCounters {
            group_usages,
            segment_usages: &mut self.segment_usages,
            ledger,
        };
        (addresses, counters)
    }

    /// Registers the kept entries that recovery found for a group.
    pub(in crate::storage) fn add_recovered_group(
        &mut self,
        group_id: GroupId,
        found: KeptAddresses,
        ledger: &mut SegmentLedger,
    ) {
        if found.len() > 0 {
            let (addresses, mut counters) = self.group_mut(group_id, ledger);
            found
                .from(EntryId::default())
                .for_each(|it| counters.add(it));
            *addresses = found;
        }
    }

    /// Sets the address of one of a group's kept entries, and replaces any previous address.
    pub(in crate::storage) fn put(
        &mut self,
        group_id: GroupId,
        address: KeptAddress,
        ledger: &mut SegmentLedger,
    ) {
        let (addresses, mut counters) = self.group_mut(group_id, ledger);
        counters.add(address);
        if let Some(previous) = addresses.put(address) {
            counters.subtract(previous.segment(), u64::from(previous.length()));
        }
    }

    /// Forgets the kept entries of a group. Their segments stay in use until batch `sequence` is covered.
    pub(in crate::storage) fn remove_group(
        &mut self,
        group_id: GroupId,
        sequence: u64,
        ledger: &mut SegmentLedger,
    ) {
        self.relocations
            .retain(|relocation| relocation.group != group_id);
        let (_, mut counters) = self.group_mut(group_id, ledger);
        for (segment, group_usage) in counters.group_usages.clone() {
            counters
                .ledger
                .hold_until_covered(sequence, UseKind::Kept, segment);
            counters.subtract(segment, group_usage.bytes);
        }
        self.groups.remove(&group_id);
    }

    /// Sweeps one page of a group's sorted addresses, from `first` to the end of the page. Removes each entry for which
    /// `is_needed` returns `false`. Returns the entry id at which to continue, or `None` after the last page. See
    /// [`KeptAddresses::sweep_page`].
    pub(in crate::storage) fn sweep_page(
        &mut self,
        (group_id, first): (GroupId, EntryId),
        ledger: &mut SegmentLedger,
        mut is_needed: impl FnMut(EntryId) -> bool,
    ) -> Option<EntryId> {
        self.groups.get(&group_id)?;
        let (addresses, mut counters) = self.group_mut(group_id, ledger);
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
    pub(in crate::storage) fn last_relocation_sequence(&self) -> Option<u64> {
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
                let current = self
                    .addresses(relocation.group)
                    .and_then(|it| it.get(address.id()));
                if relocation.source.is_none()
                    || relocation.source == current.map(KeptAddress::segment)
                {
                    self.put(relocation.group, address, ledger);
                    let usage = self
                        .segment_usages
                        .get_mut(&address.segment())
                        .expect("it was put");
                    usage.relocated_bytes += u64::from(address.length());
                }
            }
        }
    }

    /// Returns each group with its addresses. Some of the groups may have no kept entries left.
    pub(in crate::storage) fn groups(&self) -> impl Iterator<Item = (GroupId, &KeptAddresses)> {
        self.groups
            .iter()
            .map(|(group_id, group)| (*group_id, &group.addresses))
    }

    pub(in crate::storage) fn addresses(&self, group_id: GroupId) -> Option<&KeptAddresses> {
        self.groups.get(&group_id).map(|group| &group.addresses)
    }

    /// Returns the totals in `segment` of each group that has kept entries there, starting at group id `first`.
    pub(in crate::storage) fn group_usages_in(
        &self,
        segment: u32,
        first: GroupId,
    ) -> impl Iterator<Item = (GroupId, GroupUsage)> {
        let groups = self.groups.range(first..);
        groups.filter_map(move |(group_id, group)| {
            Some((*group_id, *group.group_usages.get(&segment)?))
        })
    }

    pub(in crate::storage) fn usage(&self, segment: u32) -> SegmentUsage {
        self.segment_usages
            .get(&segment)
            .copied()
            .unwrap_or_default()
    }
}
