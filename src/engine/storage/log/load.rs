//! Reads entries and checkpoints from disk: for slow followers, for replay, and to send a checkpoint to another member.
//!
//! The log writes *batches* of records into *segments* (files). A checkpoint is stored as *chunk* records, followed by
//! a *pointer* record that completes it.
//!
//! Each *item* of the in-memory index locates the entries of one group and term in one batch. The item's byte range may
//! also contain records of other groups. Each requested entry is verified, and must have the expected group, index and
//! term. A segment's file is not reused while it is being read.
//!
//! Items that are close together are fetched by a single read, including the bytes between them. Otherwise a log of
//! small batches would need one disk access per batch, and a follower that has been down might never catch up. The
//! module `read_cache` shares these reads with the other groups.
//!
//! ```text
//!   segment   ..[ entries ]other records[ entries ]...[ entries ]......far......[ entries ]..
//!               └────────────────── one read ───────────────────┘               └─ another ─┘
//! ```

use crate::limits::{CHUNK_READS_MAX, LOAD_GAP_BYTES_MAX, LOAD_SPAN_BYTES_MAX, LOAD_STRIDE_BYTES};
use crate::storage::contents::RecordAddress;
use crate::storage::device::block::Slice;
use crate::storage::device::disk::Disk;
use crate::storage::device::read_queue::{ReadQueue, contiguous};
use crate::storage::error::StorageError;
use crate::storage::format::payload::{ChunkHeader, CreatedRecord};
use crate::storage::format::record::{
    RECORD_HEADER_BYTES, RecordError, RecordKind, RecordView, claimed_bytes,
};
use crate::storage::log::Log;
use crate::storage::log::read_cache::{FetchedSpan, ReadCache};
use crate::storage::log::span::SegmentSpan;
use crate::storage::memory::index::IndexItem;
use margay_types::{GroupId, Index};
use std::collections::VecDeque;
use std::rc::Rc;
use xxhash_rust::xxh3::Xxh3;

/// The number of index items from which `shareable_read_bytes` extrapolates. A group may have millions, and visiting
/// all of them would stall the shard.
const SAMPLED_ITEMS_MAX: usize = 4_096;

/// Entries that were read from disk, as complete records in index order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadedEntries {
    /// The records, one after the other.
    pub bytes: Vec<u8>,
    /// Index of the last entry.
    pub last: Index,
}

/// Index items that are close enough together for a single read.
struct CoalescedRead<F> {
    span: SegmentSpan<F>,
    items: Vec<IndexItem>,
}

impl<F: Clone> CoalescedRead<F> {
    fn new(span: SegmentSpan<F>, item: IndexItem) -> Self {
        Self {
            span,
            items: vec![item],
        }
    }

    /// Adds `item` to this read if it follows closely in the same segment, and the read does not become too large.
    /// Returns whether the item was added.
    fn try_extend(&mut self, item: IndexItem) -> bool {
        let end = self.span.offset + self.span.length;
        let Some(gap) = item.offset.checked_sub(end) else {
            return false;
        };
        let length = self.span.length + gap + item.length;
        let is_near = gap as usize <= LOAD_GAP_BYTES_MAX && length as usize <= LOAD_SPAN_BYTES_MAX;
        if item.segment != self.span.segment || !is_near {
            return false;
        }
        self.span.length = length;
        self.items.push(item);
        true
    }

    /// Appends the requested entries among the items to `loaded`. Returns whether the caller should continue with the
    /// next read.
    ///
    /// An item is read again separately if its shared read has failed, or has returned a bad record. So an unreadable
    /// sector between the items causes no error, and one faulty read does not stop all groups that shared it.
    async fn append_entries<D: Disk<File = F>>(
        &self,
        disk: &D,
        (read_cache, fetched): (&ReadCache, &FetchedSpan),
        request: LoadRequest,
        loaded: &mut LoadedEntries,
    ) -> Result<bool, StorageError> {
        for item in &self.items {
            let span = self.span.part(item.offset, item.length);
            let picker = RecordPicker::for_request(request, &span);
            let shared = fetched.parts(item.offset..item.offset + item.length);
            let wants_more = match shared.map(|parts| picker.append_wanted(item, &parts, loaded)) {
                Some(Ok(wants_more)) => wants_more,
                Some(Err(_)) | None => {
                    read_cache.clear();
                    let (block, skipped) = span.read(disk).await?;
                    let whole = block.slice(skipped..skipped + item.length as usize);
                    picker.append_wanted(item, &[whole], loaded)?
                }
            };
            if !wants_more {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Reads the chunks of a checkpoint in order, with up to `CHUNK_READS_MAX` reads in flight.
pub struct ChunkReader<D: Disk> {
    disk: D,
    group: GroupId,
    /// The index of the checkpoint.
    at: Index,
    /// The number of the next chunk to return.
    number: u32,
    /// The locations of the chunks that have not been returned yet.
    remaining: VecDeque<SegmentSpan<D::File>>,
    /// The reads of the first chunks of `remaining`.
    reads: ReadQueue<'static, Result<Vec<u8>, StorageError>>,
    /// The running hash of the chunks read so far, and the hash of all chunks according to the pointer. `None` for an
    /// unfinished checkpoint, which has no pointer yet.
    hashes: Option<(Box<Xxh3>, [u8; 16])>,
}

impl<D: Disk> ChunkReader<D> {
    /// Reads the next chunk. Returns `None` after the last chunk.
    ///
    /// # Errors
    /// Fails if the chunk is unreadable or damaged, or if a different record is at its address. Reading the last chunk
    /// also fails if the hash of all chunks differs from the hash in the checkpoint's pointer.
    pub async fn next(&mut self) -> Option<Result<Vec<u8>, StorageError>> {
        let chunks = (self.number..).zip(&self.remaining);
        for (number, span) in chunks.take(CHUNK_READS_MAX).skip(self.reads.len()) {
            let (disk, span, checkpoint) = (self.disk.clone(), span.clone(), (self.group, self.at));
            self.reads
                .push(async move { read_chunk(&disk, checkpoint, number, &span).await });
        }
        let read = self.reads.next().await?;
        let span = self.remaining.pop_front()?;
        self.number += 1;
        if let (Ok(chunk), Some((hash, whole))) = (&read, &mut self.hashes) {
            hash.update(chunk);
            if self.remaining.is_empty() && hash.digest128().to_le_bytes() != *whole {
                return Some(Err(RecordPicker::for_single_record(
                    self.group, self.at, &span,
                )
                .misplaced_error(self.at)));
            }
        }
        Some(read)
    }
}

/// Reads the record at `span`, checks that it is chunk `number` of the group's checkpoint at index `at`, and returns
/// the chunk's data.
async fn read_chunk<D: Disk>(
    disk: &D,
    (group, at): (GroupId, Index),
    number: u32,
    span: &SegmentSpan<D::File>,
) -> Result<Vec<u8>, StorageError> {
    let (block, skipped) = span.read(disk).await?;
    let picker = RecordPicker::for_single_record(group, at, span);
    let record = picker.parse(block.bytes(), skipped)?;
    let chunk = ChunkHeader::parse(&record);
    let chunk = chunk.filter(|(header, _)| {
        header.number == number && record.group() == group && record.index() == at
    });
    chunk
        .map(|(_, bytes)| bytes.to_vec())
        .ok_or(picker.misplaced_error(at))
}

impl<D: Disk> Log<D> {
    /// Reads the group's entries from `first` to `last` inclusive. Only durable entries are read. The result is limited
    /// to `bytes_max` bytes, except that the first entry may exceed the limit. It may also end earlier if the entries
    /// are spread thinly among other records.
    ///
    /// The future returns [`StorageError::Absent`] if the log does not have the first entry on disk,
    /// [`StorageError::Record`] if an entry is damaged, [`StorageError::Unreadable`] if a disk read fails, and
    /// [`StorageError::Misplaced`] if a different record is at an entry's address.
    pub fn load(
        &self,
        group: GroupId,
        first: Index,
        last: Index,
        bytes_max: usize,
    ) -> impl Future<Output = Result<LoadedEntries, StorageError>> + use<D> {
        assert!(
            first <= last,
            "entries from {first} to {last} of group {group}"
        );
        let mut items = self.groups.expect(group).tail.from(first);
        self.load_items((group, first, last), &mut items, bytes_max)
    }

    /// Reads the entries from `first` to `last` at the addresses that `items` gives. The group need not be in
    /// `self.groups`. So this also works for a replica that recovery found damaged and did not add to the log.
    ///
    /// The future returns the same errors as [`Log::load`].
    pub(in crate::storage) fn load_items(
        &self,
        (group, first, last): (GroupId, Index, Index),
        items: &mut dyn Iterator<Item = IndexItem>,
        bytes_max: usize,
    ) -> impl Future<Output = Result<LoadedEntries, StorageError>> + use<D> {
        let durable = self.commit.durable();
        let items = items
            .take_while(|item| item.first <= last && item.sequence <= durable)
            .scan(0, |sum, item| {
                let is_enough = *sum > bytes_max;
                *sum += item.length as usize;
                (!is_enough).then_some(item)
            });
        let reads = self.plan_reads(items, LOAD_STRIDE_BYTES.max(bytes_max.saturating_mul(2)));
        let request = LoadRequest {
            group,
            last,
            bytes_max,
        };
        let disk = self.disk.clone();
        let read_cache = self.read_cache.clone();
        async move {
            let fetched = read_cache
                .fetch(&disk, reads.iter().map(|it| &it.span))
                .await;
            let items = reads.iter().flat_map(|it| &it.items);
            let item_bytes: usize = items.map(|it| it.length as usize).sum();
            let mut loaded = LoadedEntries {
                bytes: Vec::with_capacity(item_bytes.min(bytes_max)),
                last: first.previous(),
            };
            for (coalesced, fetched) in reads.iter().zip(&fetched) {
                let appended = coalesced
                    .append_entries(&disk, (&read_cache, fetched), request, &mut loaded)
                    .await;
                if !appended? {
                    break;
                }
            }
            match loaded.last >= first {
                true => Ok(loaded),
                false => Err(StorageError::Absent {
                    group,
                    index: first,
                }),
            }
        }
    }

    /// Estimates how many bytes must be read from disk to load the group's entries from `first` on, including the
    /// records between them. The estimate extrapolates from the first items, and ignores gaps that span segments.
    ///
    /// Returns 0 if the reads for those items would skip more than they fetch, because other groups could then gain
    /// little by sharing them.
    pub(crate) fn shareable_read_bytes(&self, group: GroupId, first: Index) -> u64 {
        let items = self.groups.expect(group).tail.from(first);
        let (mut read_bytes, mut skipped_bytes, mut previous) = (0, 0, None::<IndexItem>);
        for item in items.take(SAMPLED_ITEMS_MAX) {
            let gap = previous.filter(|it| it.segment == item.segment);
            let gap = gap.map_or(0, |it| item.offset.saturating_sub(it.offset + it.length));
            match gap as usize <= LOAD_GAP_BYTES_MAX {
                true => read_bytes += u64::from(gap),
                false => skipped_bytes += u64::from(gap),
            }
            read_bytes += u64::from(item.length);
            previous = Some(item);
        }
        let Some(sampled) = previous.filter(|_| skipped_bytes <= read_bytes) else {
            return 0;
        };
        let count_to = |last: Index| last.since(first) + 1;
        let estimate =
            read_bytes.saturating_mul(count_to(self.last(group).index)) / count_to(sampled.last);
        estimate.min(self.used_bytes())
    }

    /// Reads a chunk of the group's newest checkpoint.
    ///
    /// The future returns [`StorageError::Absent`] if there is no such chunk, and otherwise the same errors as
    /// [`Log::load`].
    pub fn load_chunk(
        &self,
        group: GroupId,
        number: u32,
    ) -> impl Future<Output = Result<Vec<u8>, StorageError>> + use<D> {
        let checkpoint = &self.groups.expect(group).checkpoint;
        let at = checkpoint
            .pointer
            .map_or(Index::ZERO, |pointer| pointer.at.index);
        let address = checkpoint.chunks.get(number as usize).copied();
        self.load_chunk_at((group, at), number, address)
    }

    /// Reads chunk `number` of the group's checkpoint at index `at`. `address` is the chunk's location, or `None` if
    /// there is no such chunk. A chunk whose segment has been freed counts as absent too. As with `load_items`, the
    /// group need not be in `self.groups`.
    ///
    /// The future returns the same errors as [`Log::load_chunk`].
    pub fn load_chunk_at(
        &self,
        (group, at): (GroupId, Index),
        number: u32,
        address: Option<RecordAddress>,
    ) -> impl Future<Output = Result<Vec<u8>, StorageError>> + use<D> {
        let is_in_use = |address: &RecordAddress| {
            let mut segments = self.segments.iter();
            segments.any(|candidate| candidate.live.name.number == address.segment)
        };
        let span = address
            .filter(is_in_use)
            .map(|address| self.record_span(address));
        let disk = self.disk.clone();
        async move {
            let span = span.ok_or(StorageError::Absent { group, index: at })?;
            read_chunk(&disk, (group, at), number, &span).await
        }
    }

    /// Returns a reader for the chunks of the checkpoint that the group has begun to write, but has not completed with
    /// a pointer. The chunks must be durable.
    #[must_use]
    pub fn read_unfinished(&self, group: GroupId) -> ChunkReader<D> {
        let next = self.groups.expect(group).next_checkpoint.as_ref();
        let chunks = next.iter().flat_map(|next| &next.chunks);
        ChunkReader {
            disk: self.disk.clone(),
            group,
            at: next.map_or(Index::ZERO, |next| next.at),
            hashes: None,
            number: 0,
            reads: ReadQueue::default(),
            remaining: chunks.map(|address| self.record_span(*address)).collect(),
        }
    }

    /// Returns a reader for the chunks of the group's newest checkpoint. Returns `None` if the group has no checkpoint,
    /// or if its newest checkpoint is not durable yet.
    #[must_use]
    pub fn read_newest_checkpoint(&self, group: GroupId) -> Option<ChunkReader<D>> {
        let checkpoint = &self.groups.expect(group).checkpoint;
        let is_durable = checkpoint.address.sequence <= self.commit.durable();
        let chunks = checkpoint.chunks.iter();
        Some(ChunkReader {
            disk: self.disk.clone(),
            group,
            at: checkpoint.pointer.filter(|_| is_durable)?.at.index,
            hashes: checkpoint
                .pointer
                .map(|it| (Box::default(), it.stream_hash)),
            number: 0,
            reads: ReadQueue::default(),
            remaining: chunks.map(|address| self.record_span(*address)).collect(),
        })
    }

    /// Reads the `created` record, which describes how the group's replica was created. The record is available only
    /// until the replica has a checkpoint.
    ///
    /// The future returns the same errors as [`Log::load_chunk`].
    pub fn load_created(
        &self,
        group: GroupId,
    ) -> impl Future<Output = Result<CreatedRecord, StorageError>> + use<D> {
        let checkpoint = &self.groups.expect(group).checkpoint;
        let span = checkpoint
            .pointer
            .is_none()
            .then(|| self.record_span(checkpoint.address));
        let disk = self.disk.clone();
        async move {
            let at = Index::ZERO;
            let span = span.ok_or(StorageError::Absent { group, index: at })?;
            let (block, skipped) = span.read(&disk).await?;
            let picker = RecordPicker::for_single_record(group, at, &span);
            let record = picker.parse(block.bytes(), skipped)?;
            let created = CreatedRecord::parse(&record);
            created
                .filter(|_| record.group() == group)
                .ok_or(picker.misplaced_error(at))
        }
    }

    /// Combines neighbouring items into reads. Leaves out the remaining items once the reads amount to `read_bytes`.
    fn plan_reads(
        &self,
        items: impl Iterator<Item = IndexItem>,
        read_bytes: usize,
    ) -> Vec<CoalescedRead<D::File>> {
        let (mut reads, mut planned_bytes) = (Vec::<CoalescedRead<D::File>>::new(), 0);
        for item in items {
            if reads.last_mut().is_some_and(|last| last.try_extend(item)) {
                continue;
            }
            planned_bytes += reads.last().map_or(0, |last| last.span.aligned().len());
            if planned_bytes >= read_bytes {
                break;
            }
            let span = self.span(item.segment, item.offset, item.length);
            reads.push(CoalescedRead::new(span, item));
        }
        reads
    }

    fn record_span(&self, address: RecordAddress) -> SegmentSpan<D::File> {
        self.span(address.segment, address.offset, address.length)
    }

    /// Returns a readable byte range of segment `number`. Panics if that segment is not in use.
    pub(super) fn span(&self, number: u32, offset: u32, length: u32) -> SegmentSpan<D::File> {
        let segment = self
            .segments
            .iter()
            .rfind(|candidate| candidate.live.name.number == number);
        let segment = segment.unwrap_or_else(|| panic!("segment {number} is needed and not alive"));
        SegmentSpan {
            file: segment.live.file.clone(),
            segment: number,
            first_sequence: segment.live.first_sequence,
            offset,
            length,
            _pin: Rc::clone(&segment.pin),
        }
    }
}

/// The group, the last index and the size limit of a request for entries.
#[derive(Clone, Copy)]
struct LoadRequest {
    group: GroupId,
    last: Index,
    bytes_max: usize,
}

/// Extracts the requested records from the bytes of one read, and builds the errors for bad records.
#[derive(Clone, Copy)]
struct RecordPicker {
    group: GroupId,
    last: Index,
    bytes_max: usize,
    /// The segment number and the offset to report in errors.
    span: (u32, u32),
}

impl RecordPicker {
    fn for_request<F>(request: LoadRequest, span: &SegmentSpan<F>) -> Self {
        Self {
            group: request.group,
            last: request.last,
            bytes_max: request.bytes_max,
            span: (span.segment, span.offset),
        }
    }

    /// Creates a picker for one record of the group's checkpoint at index `at`. The record is at the start of `span`.
    fn for_single_record<F>(group: GroupId, at: Index, span: &SegmentSpan<F>) -> Self {
        Self {
            group,
            last: at,
            bytes_max: 0,
            span: (span.segment, span.offset),
        }
    }

    /// Parses a single record. It starts after `skipped` bytes, which were read only for alignment.
    fn parse<'a>(&self, bytes: &'a [u8], skipped: usize) -> Result<RecordView<'a>, StorageError> {
        let bytes = bytes.get(skipped..).unwrap_or_default();
        RecordView::parse(bytes).map_err(|cause| self.damage_error(self.last, cause))
    }

    /// Appends the wanted entries of `item` to `loaded`, skipping all other records. `parts` are the consecutive parts
    /// of the item's bytes. Returns whether the caller should continue with the next item.
    fn append_wanted(
        &self,
        item: &IndexItem,
        parts: &[Slice],
        loaded: &mut LoadedEntries,
    ) -> Result<bool, StorageError> {
        let (mut offset, mut joined) = (0, Vec::new());
        while loaded.last < item.last.min(self.last) {
            let next = loaded.last.next();
            let parts = || parts.iter().map(|part| &**part);
            let header = contiguous(parts(), offset, RECORD_HEADER_BYTES, &mut joined);
            let length = header.first_chunk().map_or(header.len(), claimed_bytes);
            let bytes = contiguous(parts(), offset, length, &mut joined);
            let record =
                RecordView::parse(bytes).map_err(|cause| self.damage_error(next, cause))?;
            offset += record.bytes().len();
            let is_entry = matches!(record.kind(), RecordKind::Entry(_));
            if !is_entry || record.group() != self.group || record.index() < next {
                continue;
            }
            if record.index() != next || record.term() != item.term {
                return Err(self.misplaced_error(next));
            }
            let sum = loaded.bytes.len() + record.bytes().len();
            if !loaded.bytes.is_empty() && sum > self.bytes_max {
                return Ok(false);
            }
            loaded.bytes.extend_from_slice(record.bytes());
            loaded.last = next;
        }
        Ok(loaded.last < self.last)
    }

    fn damage_error(&self, index: Index, cause: RecordError) -> StorageError {
        let (segment, offset) = self.span;
        let offset_bytes = u64::from(offset);
        StorageError::Record {
            group: self.group,
            index,
            segment,
            offset_bytes,
            cause,
        }
    }

    /// Returns the error for an intact record that is not the expected one.
    fn misplaced_error(&self, index: Index) -> StorageError {
        let (segment, offset) = self.span;
        let offset_bytes = u64::from(offset);
        StorageError::Misplaced {
            group: self.group,
            index,
            segment,
            offset_bytes,
        }
    }
}
