//! Finds, reads and garbage-collects *kept entries*: log entries that a state machine retains as part of its state.
//! They must stay on disk after a checkpoint has replaced the entries around them.
//!
//! The log does not know which entries a machine still needs. So it treats every entry that the machine might retain as
//! kept, and does not free that entry's segment (log file). Each checkpoint lists the entries that the machine really
//! retained at that point. A *sweep* then makes the log forget the others.
//!
//! The log is written in *batches* (disk writes). A batch is *covered* once a later durable batch confirms that it is
//! durable. A sweep may use a checkpoint only when the batch that completes the checkpoint is covered.
//!
//! Kept entries may be copied to other segments. Any intact record with the right [`EntryId`] can serve as the entry,
//! whether it is the original or a copy.

use crate::limits::{KEPT_GAP_BYTES_MAX, LOAD_SPAN_BYTES_MAX};
use crate::storage::contents::RecordAddress;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::names::SegmentName;
use crate::storage::format::record::RecordView;
use crate::storage::log::Log;
use crate::storage::log::span::SegmentSpan;
use crate::storage::memory::kept_addresses::{EntryId, KeptAddress};
use crate::storage::options::Sequence;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index};
use std::ops::Range;

/// Kept entries that were read from disk.
#[derive(Clone, Debug, Default)]
pub struct LoadedKeptEntries {
    /// The intact records, in the order in which they were requested.
    pub bytes: Vec<u8>,
    /// The requested entries that are unknown to the log, not durable yet, damaged or unreadable.
    pub missing: Vec<EntryId>,
    /// The segments in which a requested entry was damaged or unreadable.
    pub damaged: Vec<SegmentName>,
}

/// An entry to read, with its offset `at` in the result buffer.
#[derive(Clone, Copy)]
struct EntryToRead {
    address: KeptAddress,
    at: usize,
}

impl EntryToRead {
    fn range(self) -> Range<usize> {
        self.at..self.at + self.address.length() as usize
    }
}

/// Entries that are close enough together for a single read.
struct CoalescedRead<F> {
    span: SegmentSpan<F>,
    name: SegmentName,
    entries: Vec<EntryToRead>,
}

impl<D: Disk> Log<D> {
    /// Records the address of a newly appended entry that the state machine may keep.
    pub(super) fn register_kept_entry(&mut self, group: GroupId, id: EntryId, at: RecordAddress) {
        let address = KeptAddress::new(id, at.segment, at.offset, at.length);
        self.kept.put(group, address, &mut self.ledger);
    }

    /// Returns the groups that have kept entries, or had some earlier.
    pub fn groups_with_kept(&self) -> impl Iterator<Item = GroupId> {
        self.kept.groups().map(|(id, _)| id)
    }

    /// Returns the numbers of the segments that hold kept entries.
    pub fn kept_segments(&self) -> impl Iterator<Item = u32> {
        let numbers = self.segments.iter().map(|segment| segment.live.name.number);
        numbers.filter(|number| self.kept.usage(*number).bytes > 0)
    }

    /// Returns the batch to wait for. Once it is covered, so are the group's newest checkpoint and all
    /// copies of kept entries. It is the later of these two:
    ///
    /// * the batch that completes the group's newest checkpoint;
    /// * the newest uncovered batch with copies of kept entries, of any group.
    ///
    /// Do not wait for the log's newest batch instead. An idle log ends with a batch that only confirms earlier
    /// batches, and that last batch stays uncovered.
    #[must_use]
    pub fn kept_barrier_batch(&self, group: GroupId) -> Sequence {
        let copies = Sequence(self.kept.last_relocation_sequence().unwrap_or(0));
        copies.max(self.pointer_sequence(group))
    }

    fn kept_address(&self, group: GroupId, id: EntryId) -> Option<KeptAddress> {
        let addresses = self.kept.addresses(group)?;
        if mutant::is(Mutant::EntryOfOtherHistory) {
            let any = addresses.from(EntryId { checksum: 0, ..id }).next();
            return any.filter(|address| address.id().index == id.index);
        }
        addresses.get(id)
    }

    /// Returns the size of a kept entry's record, if the log has the entry. The record may still turn out to be damaged
    /// when it is read.
    #[must_use]
    pub fn kept_entry_bytes(&self, group: GroupId, id: EntryId) -> Option<usize> {
        Some(self.kept_address(group, id)?.length() as usize)
    }

    /// Returns the highest index among the group's kept entries.
    #[must_use]
    pub fn last_kept(&self, group: GroupId) -> Option<Index> {
        Some(self.kept.addresses(group)?.last()?.id().index)
    }

    /// Examines up to a few hundred of the group's kept entries, starting at `first`, and forgets those for which
    /// `is_needed` returns `false`. Returns the id at which to continue, or `None` at the end.
    ///
    /// `is_needed` is called in ascending order of ids. It must base its answer on a checkpoint that is covered.
    pub fn sweep(
        &mut self,
        group: GroupId,
        first: EntryId,
        is_needed: impl FnMut(EntryId) -> bool,
    ) -> Option<EntryId> {
        self.kept
            .sweep_page((group, first), &mut self.ledger, is_needed)
    }

    /// Reads the kept entries `ids`. The disk reads are sorted by address, and neighbouring entries share a read.
    ///
    /// Entries that cannot be read are listed in the result. The future fails only if the shard stops.
    pub fn load_kept(
        &self,
        group: GroupId,
        ids: &[EntryId],
    ) -> impl Future<Output = Result<LoadedKeptEntries, StorageError>> + use<D> {
        let (mut wanted, mut loaded, mut bytes) = (Vec::new(), LoadedKeptEntries::default(), 0);
        let tail = &self.groups.expect(group).tail;
        let is_durable = |id: EntryId| {
            let item = tail.item_of(id.index);
            item.is_none_or(|item| item.sequence <= self.commit.durable())
        };
        for id in ids {
            match self.kept_address(group, *id).filter(|_| is_durable(*id)) {
                Some(address) => {
                    wanted.push(EntryToRead { address, at: bytes });
                    bytes += address.length() as usize;
                }
                None => loaded.missing.push(*id),
            }
        }
        let (reads, mut bad) = self.plan_kept_reads(wanted);
        let disk = self.disk.clone();
        async move {
            loaded.bytes = vec![0; bytes];
            for read in reads {
                let before = bad.len();
                read.load(&disk, group, &mut loaded.bytes, &mut bad).await?;
                if bad.len() > before && !loaded.damaged.contains(&read.name) {
                    loaded.damaged.push(read.name);
                }
            }
            loaded.remove_unreadable(bad);
            Ok(loaded)
        }
    }

    /// Combines the wanted entries into reads. Also returns the entries whose segment the log no longer has.
    fn plan_kept_reads(
        &self,
        mut wanted: Vec<EntryToRead>,
    ) -> (Vec<CoalescedRead<D::File>>, Vec<EntryToRead>) {
        wanted.sort_by_key(|it| (it.address.segment(), it.address.offset()));
        let (mut reads, mut lost): (Vec<CoalescedRead<D::File>>, _) = (Vec::new(), Vec::new());
        for entry in wanted {
            if reads.last_mut().is_some_and(|last| last.try_extend(entry)) {
                continue;
            }
            let address = entry.address;
            let mut names = self.segments.iter().map(|segment| segment.live.name);
            match names.find(|name| name.number == address.segment()) {
                Some(name) => reads.push(CoalescedRead {
                    span: self.span(name.number, address.offset(), address.length()),
                    name,
                    entries: vec![entry],
                }),
                None => lost.push(entry),
            }
        }
        (reads, lost)
    }
}

impl LoadedKeptEntries {
    /// Moves the entries `bad` out of the result: cuts their byte ranges out of `self.bytes`, and adds their ids to
    /// `self.missing`.
    fn remove_unreadable(&mut self, mut bad: Vec<EntryToRead>) {
        if bad.is_empty() {
            return;
        }
        bad.sort_unstable_by_key(|entry| entry.at);
        let (mut good, mut from) = (Vec::new(), 0);
        for entry in bad {
            good.extend_from_slice(&self.bytes[from..entry.at]);
            from = entry.range().end;
            self.missing.push(entry.address.id());
        }
        good.extend_from_slice(&self.bytes[from..]);
        self.bytes = good;
    }
}

impl<F: Clone> CoalescedRead<F> {
    /// Adds `entry` to this read if it follows closely in the same segment, and the read does not become too large.
    /// Returns whether the entry was added.
    fn try_extend(&mut self, entry: EntryToRead) -> bool {
        let span = &mut self.span;
        let gap = entry
            .address
            .offset()
            .checked_sub(span.offset + span.length);
        let Some(gap) = gap.filter(|_| entry.address.segment() == self.name.number) else {
            return false;
        };
        let length = span.length + gap + entry.address.length();
        let is_near = gap as usize <= KEPT_GAP_BYTES_MAX && length as usize <= LOAD_SPAN_BYTES_MAX;
        if is_near {
            span.length = length;
            self.entries.push(entry);
        }
        is_near
    }

    /// Reads the entries into `out`, and adds those that are damaged or unreadable to `bad`.
    ///
    /// If the combined read fails, each entry is read separately, so that an unreadable sector affects only the records
    /// on it.
    async fn load<D: Disk<File = F>>(
        &self,
        disk: &D,
        group: GroupId,
        out: &mut [u8],
        bad: &mut Vec<EntryToRead>,
    ) -> Result<(), StorageError> {
        let combined = self.span.read(disk).await;
        for entry in &self.entries {
            let (address, separate) = (entry.address, combined.is_err());
            let separate = match separate {
                true => Some(
                    self.span
                        .part(address.offset(), address.length())
                        .read(disk)
                        .await,
                ),
                false => None,
            };
            let bytes = match (&combined, &separate) {
                (_, Some(Err(error))) if error.damaged_segment().is_none() => {
                    return Err(error.clone());
                }
                (_, Some(Ok((block, skipped)))) => block.bytes().get(*skipped..),
                (Ok((block, skipped)), _) => {
                    let start = skipped + (address.offset() - self.span.offset) as usize;
                    block.bytes().get(start..)
                }
                (Err(_), _) => None,
            };
            let record = RecordView::parse(bytes.unwrap_or_default()).ok();
            let is_wanted = |it: &RecordView<'_>| {
                (it.group(), EntryId::of(it), it.bytes().len())
                    == (group, address.id(), address.length() as usize)
            };
            match record.filter(is_wanted) {
                Some(record) => out[entry.range()].copy_from_slice(record.bytes()),
                None => bad.push(*entry),
            }
        }
        Ok(())
    }
}
