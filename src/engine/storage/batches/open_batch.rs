//! Assembles a batch in memory, and seals it for writing. A batch holds the records that one disk write makes durable.
//! Batches are numbered by their *sequence*, and stored in the log's files, the *segments*.
//!
//! A leader sends entries to its followers before the entries are on disk. So a batch is built in a `Block`, an
//! append-only buffer that can *lend* each record (share it without a copy) as soon as it is appended. The other parts
//! of the batch are added last, when the batch is *sealed*:
//!
//! * The *header* contains the hash of the previous batch's header.
//! * The *directory* lists the records, grouped into *runs*. Consecutive entries of one Raft group and term can share a
//!   run. Any other record has a run of its own.
//! * The *witness* is a record that lists earlier batches which have become durable.
//!
//! A sealed batch has this layout. The first batch of a segment is written together with the segment's header.
//!
//! ```text
//!  [segment header] | header | records ... | directory | witness | padding
//! ```
//!
//! An open batch reserves space for its directory, and for the largest witness that it may have to carry. Recovery also
//! uses this module, to build the first batch after a restart.

use crate::limits::{SEGMENT_HEADER_BYTES, WRITE_UNIT_BYTES};
use crate::storage::device::block::{Block, Slice};
use crate::storage::format::batch::{BATCH_HEADER_BYTES, BatchHeader};
use crate::storage::format::directory;
use crate::storage::format::directory::{RUN_BYTES, RUNS_MAX, Run};
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::record;
use crate::storage::format::record::{RecordFields, RecordView};
use crate::storage::format::segment::SegmentHeader;
use crate::storage::format::witness::{Witness, WitnessItem};

/// The value in `next_runs` for a run that has no successor.
pub(crate) const NO_RUN: u32 = u32::MAX;

/// The bytes that precede a batch in the same disk write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchPrefix {
    /// The segment header precedes the batch, because this is the first batch of its segment.
    SegmentHeader,
    /// Nothing precedes the batch. The segment header is written with an earlier batch.
    Nothing,
}

impl BatchPrefix {
    /// Returns the number of bytes in front of the batch's own header.
    #[must_use]
    pub const fn bytes(self) -> usize {
        match self {
            Self::SegmentHeader => SEGMENT_HEADER_BYTES,
            Self::Nothing => 0,
        }
    }
}

/// The values for a batch's header, which the caller supplies when it seals the batch.
#[derive(Clone, Copy, Debug)]
pub struct SealContext {
    /// Id of the log.
    pub log_id: u32,
    /// The recovery epoch, which distinguishes this run of the process from earlier runs.
    pub recovery_epoch: u64,
    /// The segment to which the batch is written.
    pub segment: SegmentName,
    /// Offset of the batch's header in the segment.
    pub offset: u32,
    /// Size of the segment, for the segment's header.
    pub segment_bytes: u64,
    /// The sequence of the last durable batch. All earlier batches are durable too.
    pub durable_sequence: u64,
    /// Hash of the previous batch's header.
    pub previous_hash: HeaderHash,
    /// The exact size that the sealed batch must have, if the offset of the next batch is already fixed. With `None`,
    /// the batch is padded to the next multiple of `WRITE_UNIT_BYTES`.
    pub length: Option<usize>,
}

/// A complete batch, ready to be written.
#[derive(Clone, Debug)]
pub struct SealedBatch {
    /// The bytes to write to disk: the batch, preceded by the segment's header if this is the segment's first batch.
    pub write: Slice,
    /// Offset in the segment at which the write starts.
    pub write_offset: u64,
    /// The bytes of the batch, without the segment's header.
    pub bytes: Slice,
    /// The item that a later witness will contain for this batch. It includes the hash of this batch's header, which
    /// the next batch needs.
    pub item: WitnessItem,
    /// The runs of the batch, in order of their offsets.
    pub runs: Vec<Run>,
    /// For each run, the index in `runs` of its successor, or [`NO_RUN`]. A successor continues the entries of the same
    /// group and term, and is set by `link_runs`.
    pub(crate) next_runs: Vec<u32>,
}

/// The location of an appended record within its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppendedRecord {
    /// Offset from the start of the batch.
    pub(crate) offset: u32,
    /// Size of the record in bytes.
    pub(crate) bytes: u32,
    /// The index, in the batch's list of runs, of the run that contains the record.
    pub(crate) run: u32,
}

/// A batch that is being filled with records, and has not been sealed yet.
#[derive(Debug)]
pub struct OpenBatch {
    block: Block,
    prefix: BatchPrefix,
    /// Offset of the batch's header in the block.
    start: usize,
    sequence: u64,
    /// The maximum size of the batch, including its header, directory, witness and padding.
    bytes_max: usize,
    witness_bytes_max: usize,
    runs_max: usize,
    runs: Vec<Run>,
    /// For each run, the index of its successor as set by `link_runs`, or `NO_RUN`.
    next_runs: Vec<u32>,
}

impl OpenBatch {
    /// Starts a batch after the bytes that `block` already contains. The batch may grow to `bytes_max` bytes, not
    /// counting the prefix. `witness_bytes_max` of those bytes are reserved for a witness.
    ///
    /// # Panics
    /// Panics in each of these cases:
    /// * `sequence` is 0.
    /// * The block's written part does not end at a multiple of `WRITE_UNIT_BYTES`.
    /// * The block has too little free space for the prefix plus `bytes_max` bytes.
    #[must_use]
    pub fn new(
        mut block: Block,
        prefix: BatchPrefix,
        sequence: u64,
        bytes_max: usize,
        witness_bytes_max: usize,
    ) -> Self {
        assert!(sequence > 0, "sequences start at 1");
        assert!(
            block.written_bytes().is_multiple_of(WRITE_UNIT_BYTES),
            "direct writes start at a write unit"
        );
        assert!(
            prefix.bytes() + bytes_max <= block.remaining_bytes(),
            "a batch of {bytes_max} bytes in a room of {}",
            block.remaining_bytes()
        );
        let hole = block.reserve_hole(prefix.bytes() + BATCH_HEADER_BYTES);
        let start = hole + prefix.bytes();
        Self {
            block,
            prefix,
            start,
            sequence,
            bytes_max,
            witness_bytes_max,
            runs_max: RUNS_MAX,
            runs: Vec::new(),
            next_runs: Vec::new(),
        }
    }

    /// Limits the directory to `runs_max` runs, which may be fewer than the format allows.
    #[must_use]
    pub(crate) fn with_runs_max(self, runs_max: usize) -> Self {
        assert!(
            (1..=RUNS_MAX).contains(&runs_max),
            "a directory of {runs_max} runs"
        );
        Self { runs_max, ..self }
    }

    /// Reserves memory for `runs` runs.
    #[must_use]
    pub(crate) fn with_runs_capacity(mut self, runs: usize) -> Self {
        self.runs.reserve(runs);
        self.next_runs.reserve(runs);
        self
    }

    /// Returns the size on disk of a batch with one record of `record_bytes` bytes and a witness of `witness_bytes`
    /// bytes.
    #[must_use]
    pub fn bytes_for_one_record(record_bytes: usize, witness_bytes: usize) -> usize {
        let directory = directory::directory_bytes(1);
        (BATCH_HEADER_BYTES + record_bytes + directory + witness_bytes)
            .next_multiple_of(WRITE_UNIT_BYTES)
    }

    /// Returns the sequence number of the batch.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns the runs of the records appended so far.
    #[must_use]
    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Returns, for each run, the index of its successor as set by `link_runs`, or `NO_RUN`.
    pub(crate) fn next_runs(&self) -> &[u32] {
        &self.next_runs
    }

    /// Returns whether the batch has no records yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns the total size of the records appended so far.
    #[must_use]
    pub fn records_bytes(&self) -> usize {
        self.block.written_bytes() - self.start - BATCH_HEADER_BYTES
    }

    /// Returns whether another record fits. `record_bytes` is its size, including padding.
    #[must_use]
    pub fn has_space(&self, record_bytes: usize) -> bool {
        self.runs.len() < self.runs_max && self.sealed_bytes_with(record_bytes, 1) <= self.bytes_max
    }

    /// Returns whether a record of `record_bytes` fits, and leaves space for a second record of `reserved_bytes`. If
    /// `reserved_bytes` is 0, there is no second record.
    pub(crate) fn has_space_for_two(&self, record_bytes: usize, reserved_bytes: usize) -> bool {
        let runs = if reserved_bytes == 0 { 1 } else { 2 };
        self.runs.len() + runs <= self.runs_max
            && self.sealed_bytes_with(record_bytes + reserved_bytes, runs) <= self.bytes_max
    }

    /// Returns whether a record of `record_bytes` fits, and leaves `reserved_bytes` for up to two more records. If
    /// `reserved_bytes` is 0, only the first record must fit. To reserve space for two records, add `RUN_BYTES` for the
    /// second record's entry in the directory.
    ///
    /// Used for *head* records, each of which summarises the state of one replica.
    pub(crate) fn has_space_for_head(&self, record_bytes: usize, reserved_bytes: usize) -> bool {
        self.has_space_for_two(record_bytes, reserved_bytes)
            && (reserved_bytes == 0 || self.runs.len() + 3 <= self.runs_max)
    }

    /// Returns the size that the batch would have if it were sealed now, with a witness of the maximum size.
    #[must_use]
    pub fn sealed_bytes_max(&self) -> usize {
        self.sealed_bytes_with(0, 0)
    }

    /// Returns whether the directory has reached its maximum number of runs.
    pub(crate) fn is_directory_full(&self) -> bool {
        self.runs.len() >= self.runs_max
    }

    /// Splits off and returns the part of the block that the batch will not need when it is sealed. No more records may
    /// be appended afterwards.
    pub(crate) fn split_off_unused(&mut self) -> Block {
        let end = self.start + self.sealed_bytes_max();
        self.block.split_off(end)
    }

    /// Returns the size that the directory would have if the batch were sealed now.
    #[must_use]
    pub fn directory_bytes(&self) -> usize {
        directory::directory_bytes(self.runs.len())
    }

    /// Returns what `sealed_bytes_max` would be after adding `record_bytes` of records and `runs` more runs.
    fn sealed_bytes_with(&self, record_bytes: usize, runs: usize) -> usize {
        let records = self.block.written_bytes() - self.start + record_bytes;
        let trailer_bytes = self.directory_bytes() + runs * RUN_BYTES + self.witness_bytes_max;
        (records + trailer_bytes).next_multiple_of(WRITE_UNIT_BYTES)
    }

    /// Appends a record. Its payload consists of `pieces`, each of which is copied once.
    ///
    /// # Panics
    /// Panics if the record does not fit.
    pub fn append(&mut self, fields: &RecordFields, pieces: &[&[u8]]) {
        self.append_pieces(fields, pieces);
    }

    /// Appends a record like `append`, and returns its location.
    #[inline(always)]
    pub(crate) fn append_pieces(
        &mut self,
        fields: &RecordFields,
        pieces: &[&[u8]],
    ) -> AppendedRecord {
        let payload: usize = pieces.iter().map(|piece| piece.len()).sum();
        let bytes = record::record_bytes(payload);
        assert!(
            self.has_space(bytes),
            "a record of {bytes} bytes does not fit any more"
        );
        let at = self.block.append(&record::header(fields, pieces));
        for piece in pieces {
            self.block.append(piece);
        }
        self.block
            .append_zeros(at + bytes - self.block.written_bytes());
        self.add_to_runs(fields, at, bytes)
    }

    /// Appends a record that is already encoded, byte for byte.
    pub(crate) fn append_encoded(&mut self, record: &RecordView<'_>) -> AppendedRecord {
        let bytes = record.bytes().len();
        assert!(
            self.has_space(bytes),
            "a record of {bytes} bytes does not fit any more"
        );
        let at = self.block.append(record.bytes());
        self.add_to_runs(record.fields(), at, bytes)
    }

    /// Appends entries from the start of `entries` for as long as they fit, and returns the appended ones. The caller
    /// must ensure that they continue the batch's last run.
    pub(crate) fn extend_run<'a, 'b>(
        &mut self,
        entries: &'a [RecordView<'b>],
    ) -> &'a [RecordView<'b>] {
        let (mut count, mut bytes) = (0, 0);
        for entry in entries {
            if !self.has_space(bytes + entry.bytes().len()) {
                break;
            }
            count += 1;
            bytes += entry.bytes().len();
        }
        let (taken, _) = entries.split_at(count);
        for entry in taken {
            self.block.append(entry.bytes());
        }
        let run = self.runs.last_mut().expect("a run is continued");
        run.count += to_u32(count);
        run.bytes += to_u32(bytes);
        taken
    }

    /// Lists the record at offset `at` of the block in the directory. The record extends the last run if it can, and
    /// otherwise starts a new run.
    #[inline(always)]
    fn add_to_runs(&mut self, fields: &RecordFields, at: usize, bytes: usize) -> AppendedRecord {
        let (offset, bytes) = (to_u32(at - self.start), to_u32(bytes));
        let run = Run::of(fields, offset, bytes);
        let extended = self.runs.last_mut().is_some_and(|last| last.extend(&run));
        if !extended {
            self.runs.push(run);
            self.next_runs.push(NO_RUN);
        }
        AppendedRecord {
            offset,
            bytes,
            run: to_u32(self.runs.len() - 1),
        }
    }

    /// Makes run `later` the successor of run `earlier`. The links let a reader find a group's consecutive entries
    /// without scanning the runs of other groups.
    pub(crate) fn link_runs(&mut self, earlier: u32, later: u32) {
        let link = self
            .next_runs
            .get_mut(earlier as usize)
            .expect("a run of this batch");
        *link = later;
    }

    /// Returns `bytes` bytes of the batch, starting at `offset`, without copying them.
    pub(crate) fn lend(&self, offset: u32, bytes: u32) -> Slice {
        let start = self.start + offset as usize;
        self.block.slice(start..start + bytes as usize)
    }

    /// Completes the batch by adding the header, the directory and the witness. Returns the sealed batch and the block,
    /// whose free space can take another batch.
    ///
    /// # Panics
    /// Panics if the batch would exceed its maximum size, or the exact length that `context` requires.
    #[must_use]
    pub fn seal(
        mut self,
        context: &SealContext,
        witness: Option<&Witness>,
    ) -> (SealedBatch, Block) {
        let directory_at = self.block.written_bytes() - self.start;
        let mut directory = Vec::with_capacity(self.directory_bytes());
        let directory_checksum = directory::encode(self.sequence, &self.runs, &mut directory);
        self.block.append(&directory);
        let witness_at = self.block.written_bytes() - self.start;
        let witness = witness
            .map(|witness| witness.encode(self.sequence))
            .unwrap_or_default();
        self.block.append(&witness);
        let unpadded = self.block.written_bytes() - self.start;
        let length = context
            .length
            .unwrap_or(unpadded.next_multiple_of(WRITE_UNIT_BYTES));
        assert!(
            unpadded <= length,
            "{unpadded} bytes in a batch of {length}"
        );
        assert!(
            length <= self.bytes_max,
            "a batch of {length} bytes, {} allowed",
            self.bytes_max
        );
        self.block.append_zeros(length - unpadded);
        let header = BatchHeader {
            log_id: context.log_id,
            recovery_epoch: context.recovery_epoch,
            sequence: self.sequence,
            segment: context.segment,
            offset: context.offset,
            length: to_u32(length),
            directory_offset: to_u32(directory_at),
            directory_length: to_u32(directory.len()),
            witness_offset: if witness.is_empty() {
                0
            } else {
                to_u32(witness_at)
            },
            witness_length: to_u32(witness.len()),
            durable_sequence: context.durable_sequence,
            directory_checksum,
            witness_checksum: witness
                .first_chunk()
                .map_or(0, |bytes| u32::from_le_bytes(*bytes)),
            previous_hash: context.previous_hash,
        };
        let sealed = self.fill_headers(context, &header, directory);
        (sealed, self.block)
    }

    /// Writes the batch's header, and the segment's header if needed, into the hole that `new` reserved in the block.
    fn fill_headers(
        &mut self,
        context: &SealContext,
        header: &BatchHeader,
        directory: Vec<u8>,
    ) -> SealedBatch {
        let mut hole = match self.prefix {
            BatchPrefix::Nothing => Vec::new(),
            BatchPrefix::SegmentHeader => SegmentHeader {
                log_id: context.log_id,
                name: context.segment,
                size_bytes: context.segment_bytes,
                first_sequence: self.sequence,
                recovery_epoch: context.recovery_epoch,
                previous_hash: context.previous_hash,
            }
            .encode(),
        };
        let encoded = header.encode();
        hole.extend_from_slice(&encoded);
        self.block.fill_hole(&hole);
        let end = self.block.written_bytes();
        SealedBatch {
            write: self.block.slice(self.start - self.prefix.bytes()..end),
            write_offset: u64::from(context.offset) - self.prefix.bytes() as u64,
            bytes: self.block.slice(self.start..end),
            item: WitnessItem {
                sequence: self.sequence,
                recovery_epoch: context.recovery_epoch,
                segment: context.segment,
                offset: context.offset,
                length: header.length,
                directory_offset: header.directory_offset,
                hash: HeaderHash::of(&encoded),
                directory,
            },
            runs: std::mem::take(&mut self.runs),
            next_runs: std::mem::take(&mut self.next_runs),
        }
    }
}

fn to_u32(number: usize) -> u32 {
    u32::try_from(number).expect("a batch is at most 2 MiB")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::format::batch::BatchView;
    use crate::storage::format::record::RecordKind;
    use margay_raft::EntryKind;
    use margay_types::{GroupId, Index, Term};

    fn fields(group: u32, index: u64) -> RecordFields {
        RecordFields {
            kind: RecordKind::Entry(EntryKind::CommandPlain),
            group: GroupId::new(group),
            term: Term::new(1),
            index: Index::new(index),
            time: 0,
        }
    }

    fn context(offset: u32) -> SealContext {
        SealContext {
            log_id: 1,
            recovery_epoch: 2,
            segment: SegmentName {
                number: 3,
                generation: 4,
            },
            offset,
            segment_bytes: 1 << 20,
            durable_sequence: 6,
            previous_hash: HeaderHash([5; 16]),
            length: None,
        }
    }

    fn open(prefix: BatchPrefix) -> OpenBatch {
        OpenBatch::new(Block::with_capacity(64 << 10), prefix, 7, 32 << 10, 1024)
    }

    #[test]
    fn a_sealed_batch_reads_back_with_its_records_and_runs() {
        let mut batch = open(BatchPrefix::SegmentHeader);
        batch.append(&fields(1, 1), &[b"ab", b"c"]);
        batch.append(&fields(1, 2), &[b"d"]);
        batch.append(&fields(2, 1), &[]);
        let (sealed, rest) = batch.seal(&context(4096), None);
        assert_eq!((sealed.write.len(), sealed.write_offset), (8192, 0));
        assert_eq!(rest.written_bytes(), 8192);
        assert!(SegmentHeader::parse(&sealed.write).is_ok());
        let view = BatchView::parse(&sealed.bytes).unwrap();
        assert_eq!(view.hash(), sealed.item.hash);
        let runs = view.directory().unwrap().runs;
        assert_eq!(runs.iter().map(|run| run.count).collect::<Vec<_>>(), [2, 1]);
        let indexes: Vec<u64> = record::records(view.encoded_records())
            .map(|record| record.unwrap().index().number())
            .collect();
        assert_eq!(indexes, [1, 2, 1]);
        assert_eq!(view.witness(), Ok(None));
    }

    #[test]
    fn a_batch_reserves_space_for_directory_and_witness() {
        let mut batch = open(BatchPrefix::Nothing);
        let payload = [0; 100];
        let mut index = 1;
        while batch.has_space(record::record_bytes(payload.len())) {
            batch.append(&fields(index % 3, u64::from(index)), &[&payload]);
            index += 1;
        }
        let item = WitnessItem {
            sequence: 6,
            recovery_epoch: 2,
            segment: SegmentName {
                number: 3,
                generation: 4,
            },
            offset: 0,
            length: 4096,
            directory_offset: 96,
            hash: HeaderHash::ZERO,
            directory: vec![0; 1024 - 32 - 56],
        };
        let witness = Witness {
            durable_sequence: 6,
            items: vec![item],
        };
        let (sealed, _) = batch.seal(&context(8192), Some(&witness));
        assert!(sealed.bytes.len() <= 32 << 10);
        let view = BatchView::parse(&sealed.bytes).unwrap();
        assert_eq!(view.witness(), Ok(Some(witness)));
    }

    #[test]
    fn a_batch_with_a_full_directory_has_no_space() {
        let block = Block::with_capacity(1 << 20);
        let mut batch = OpenBatch::new(block, BatchPrefix::Nothing, 7, 1 << 20, 0);
        let mut count = 0;
        while batch.has_space(record::record_bytes(0)) {
            batch.append(&fields(count % 2, u64::from(count)), &[]);
            count += 1;
        }
        assert_eq!(count as usize, RUNS_MAX);
    }

    #[test]
    fn damage_never_panics_and_is_detected_in_directory_and_witness() {
        let mut batch = open(BatchPrefix::Nothing);
        for index in 1..20 {
            batch.append(&fields(index % 2, u64::from(index)), &[&[0xA5; 40]]);
        }
        let witness = Witness {
            durable_sequence: 6,
            items: Vec::new(),
        };
        let (sealed, _) = batch.seal(&context(8192), Some(&witness));
        let good = sealed.bytes.to_vec();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0xFF;
            let Ok(view) = BatchView::parse(&bad) else {
                assert!(at < BATCH_HEADER_BYTES, "byte {at} is not of the header");
                continue;
            };
            let is_intact = view.directory().is_ok() && view.witness().is_ok();
            let (directory, end) = {
                let header = view.header();
                (
                    header.directory_offset,
                    header.witness_offset + header.witness_length,
                )
            };
            let is_in_directory_or_witness = (directory as usize..end as usize).contains(&at);
            assert_eq!(is_intact, !is_in_directory_or_witness, "byte {at}");
            let _ = record::records(view.encoded_records()).count();
        }
    }

    #[test]
    fn records_are_lent_before_the_batch_is_sealed() {
        let mut batch = open(BatchPrefix::Nothing);
        let placed = batch.append_pieces(&fields(1, 1), &[b"abc"]);
        let lent = batch.lend(placed.offset, placed.bytes);
        let before = lent.to_vec();
        let _ = batch.seal(&context(8192), None);
        assert_eq!(RecordView::parse(&lent).unwrap().payload(), b"abc");
        assert_eq!(lent[..], before);
    }
}
