//! Reads the records of a batch (one durable write of the log), even if some of them are damaged. The code calls an
//! intact record *good*, and a damaged record *bad*.
//!
//! A bad record's length cannot be trusted, so the next record cannot be found by skipping it. Instead, the reader uses
//! the batch's *directory*, which divides the records into *runs*. A run is a series of adjacent records, and the
//! directory gives its byte range and its indexes.
//!
//! After a bad entry, the reader searches the run for a good entry at every multiple of eight bytes. It accepts a
//! candidate only if good entries with consecutive indexes lead from there exactly to the end of the run.
//!
//! For example, suppose that a run holds entries 5 to 10, and entry 8 is bad. The search finds entry 9, and accepts it
//! because 9 and 10 fill the rest of the run. So only entry 8 is reported as bad.
//!
//! Without a directory, only the good records before the first bad record can be identified.

use crate::storage::format::directory::{Directory, Run, RunClass};
use crate::storage::format::payload::{
    CheckpointPointer, ChunkHeader, CreatedRecord, HeadRecord, parse_hard_state,
};
use crate::storage::format::record::{
    RECORD_ALIGNMENT, RecordFields, RecordKind, RecordView, records,
};
use crate::storage::recovery::reading::relocated::{FoundKeptEntry, relocated_entries_in};
use margay_raft::{EntryKind, HardState};
use margay_types::{GroupId, Index, Term};

/// An intact record, with the parts that recovery needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    /// The header fields.
    pub fields: RecordFields,
    /// Offset of the record from the start of the batch.
    pub offset: u32,
    /// Bytes of the record, including header and padding.
    pub bytes: u32,
    /// The decoded payload.
    pub content: Content,
}

impl FoundRecord {
    /// Decodes a record. Returns `None` if the record has a valid checksum but impossible values.
    pub(crate) fn of(record: &RecordView<'_>, offset: u32) -> Option<Self> {
        Some(Self {
            fields: *record.fields(),
            offset,
            bytes: u32::try_from(record.bytes().len()).ok()?,
            content: Content::of(record)?,
        })
    }
}

/// The content of a record, as far as recovery uses it. Large and rare contents are boxed, to keep this type small for
/// the common case of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// An entry. Recovery does not need its payload.
    Entry(EntryKind),
    /// An entry that the state machine may keep as part of its state. The value is the entry's checksum.
    Keeping(u32),
    /// Copies of `Keeping` entries. For example, the log makes such copies in order to free the files with the
    /// originals.
    Relocated(Box<[FoundKeptEntry]>),
    /// An entry that changes the group's membership, with its payload.
    Configuration(Vec<u8>),
    /// A replica was created.
    Created(Box<CreatedRecord>),
    /// The replica's term and vote.
    HardState(HardState),
    /// A summary of the replica's state, which the log repeats in each of its files.
    Head(Box<HeadRecord>),
    /// The entries from the record's index on were removed.
    Truncation,
    /// A chunk of a checkpoint (a snapshot). The record's index is that of the checkpoint.
    Chunk(ChunkHeader),
    /// The record that completes a checkpoint.
    Pointer(Box<CheckpointPointer>),
    /// The replica's saved commit progress, and what the other members have acknowledged. The bytes are still encoded.
    Recollections(Vec<u8>),
    /// An operator has accepted the replica's losses, and continues with its remaining data.
    Accepted,
    /// An operator has forced the group to continue without its quorum. The value numbers these interventions.
    Recovered(u32),
    /// The replica was removed.
    Removed,
    /// A record that does not affect the state of any replica in recovery, such as the record of a restart.
    Other,
}

impl Content {
    /// Decodes a record's payload. Returns `None` if it has impossible values.
    fn of(record: &RecordView<'_>) -> Option<Self> {
        Some(match record.kind() {
            RecordKind::Entry(EntryKind::Configuration) => {
                Self::Configuration(record.payload().to_vec())
            }
            RecordKind::Entry(EntryKind::CommandKeeping) => Self::Keeping(record.checksum()),
            RecordKind::Entry(kind) => Self::Entry(kind),
            RecordKind::Relocated => {
                Self::Relocated(relocated_entries_in(record.bytes(), record.group()))
            }
            RecordKind::Created => Self::Created(Box::new(CreatedRecord::parse(record)?)),
            RecordKind::HardState => Self::HardState(parse_hard_state(record)?),
            RecordKind::Head => Self::Head(Box::new(HeadRecord::parse(record)?)),
            RecordKind::Truncation => Self::Truncation,
            RecordKind::CheckpointChunk => Self::Chunk(ChunkHeader::parse(record)?.0),
            RecordKind::CheckpointPointer => {
                Self::Pointer(Box::new(CheckpointPointer::parse(record)?))
            }
            RecordKind::Recollections => Self::Recollections(record.payload().to_vec()),
            RecordKind::GroupRemoved => Self::Removed,
            RecordKind::Accepted => Self::Accepted,
            RecordKind::Recovered => Self::Recovered(record.term().number()),
            RecordKind::Marks | RecordKind::Adopt | RecordKind::Witness | RecordKind::Restart => {
                Self::Other
            }
        })
    }
}

impl Content {
    /// Returns whether this record may invalidate older records. Such a record must not be freed before them, or they
    /// would take effect again at the next recovery.
    ///
    /// For example, truncated entries stay on disk until their file is freed, and only the `Truncation` record says
    /// that they are invalid. Two cases are less obvious:
    ///
    /// * `Other` includes the record of a restart, which invalidates leftover writes of the previous process run.
    /// * A `Pointer` with a nonzero `install_sequence` completes a received checkpoint, which invalidates older
    ///   entries.
    pub(crate) fn cancels_older_records(&self) -> bool {
        match self {
            Self::Configuration(_)
            | Self::Truncation
            | Self::Removed
            | Self::Accepted
            | Self::Recovered(_)
            | Self::Other => true,
            Self::Pointer(pointer) => pointer.install_sequence > 0,
            Self::Entry(_)
            | Self::Keeping(_)
            | Self::Relocated(_)
            | Self::Created(_)
            | Self::HardState(_)
            | Self::Head(_)
            | Self::Recollections(_)
            | Self::Chunk(_) => false,
        }
    }
}

/// Consecutive records that count as unreadable, but that their batch's directory (its list of records) describes.
/// Intact records that lie between two damaged records of one run are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadRecords {
    /// The group of the records.
    pub group: GroupId,
    /// Term of the records.
    pub term: Term,
    /// Index of the first record.
    pub first: Index,
    /// Index of the last record.
    pub last: Index,
    /// The kind of the records, which determines the consequences of their loss.
    pub class: RunClass,
    /// Offset of the first record from the start of the batch.
    pub offset: u32,
}

/// The records of one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundRecords {
    /// The readable records, in order of their offsets. A damaged `Relocated` record is listed both here, with the
    /// copies that are still intact, and in `bad`.
    pub good: Vec<FoundRecord>,
    /// The damaged records, in order of their offsets.
    pub bad: Vec<BadRecords>,
}

/// Reads the records that `directory` lists. `batch` starts with the batch's header.
pub(crate) fn read_runs(batch: &[u8], directory: &Directory) -> FoundRecords {
    let mut found = FoundRecords::default();
    for run in &directory.runs {
        read_run(batch, run, directory.sequence, &mut found);
    }
    found
}

/// Returns the good records between `offset` and `end`, up to the first bad record. Used for a batch without a readable
/// directory.
pub(crate) fn read_prefix(batch: &[u8], offset: usize, end: usize) -> Vec<FoundRecord> {
    let mut at = offset;
    let mut good = Vec::new();
    for record in records(batch.get(offset..end).unwrap_or_default()).map_while(Result::ok) {
        let Some(decoded) = found(&record, at) else {
            break;
        };
        good.push(decoded);
        at += record.bytes().len();
    }
    good
}

/// Adds the good and the bad records of `run` to `into`. `sequence` is the sequence number of the batch.
fn read_run(batch: &[u8], run: &Run, sequence: u64, into: &mut FoundRecords) {
    let (Ok(start), Ok(end)) = (usize::try_from(run.offset), usize::try_from(run.end())) else {
        return;
    };
    let bytes = batch.get(start..end).unwrap_or_default();
    let last = run.first.number() + u64::from(run.count) - 1;
    let (mut at, mut index) = (0, run.first.number());
    while index <= last {
        let Some(record) = bytes
            .get(at..)
            .and_then(|bytes| parse_in_run(bytes, run, index))
        else {
            break;
        };
        if !run.class.is_entries() && record.fields().time != sequence {
            // Records other than entries store their batch's sequence number in `time`. A mismatch means that this is a
            // leftover of an older batch at the same offset.
            break;
        }
        let Some(good) = found(&record, start + at) else {
            break;
        };
        into.good.push(good);
        at += record.bytes().len();
        index += 1;
    }
    if index > last && at == bytes.len() {
        return;
    }
    if run.class == RunClass::Relocated {
        into.good.push(salvage_relocated(bytes, run, sequence));
    }
    let later_records = records_after_damage(bytes, run, at, index);
    let bad_last = later_records
        .first()
        .map_or(last, |record| record.fields.index.number() - 1);
    into.bad.push(BadRecords {
        group: run.group,
        term: run.term,
        first: Index::new(index.min(last)),
        last: Index::new(bad_last.max(index.min(last))),
        class: run.class,
        offset: run
            .offset
            .saturating_add(u32::try_from(at).unwrap_or(u32::MAX)),
    });
    into.good
        .extend(later_records.into_iter().map(|record| FoundRecord {
            offset: record.offset.saturating_add(run.offset),
            ..record
        }));
}

/// Builds a substitute for a damaged `Relocated` record, which lists the copies of entries that are still intact.
fn salvage_relocated(bytes: &[u8], run: &Run, sequence: u64) -> FoundRecord {
    FoundRecord {
        fields: RecordFields {
            kind: RecordKind::Relocated,
            group: run.group,
            term: run.term,
            index: run.first,
            time: sequence,
        },
        offset: run.offset,
        bytes: run.bytes,
        content: Content::Relocated(relocated_entries_in(bytes, run.group)),
    }
}

/// Returns the longest series of good entries that ends exactly at the end of the run, and starts after the bad record
/// at offset `at`. `expected` is the bad record's index. The result may be empty. Its offsets are relative to the start
/// of the run.
fn records_after_damage(bytes: &[u8], run: &Run, at: usize, expected: u64) -> Vec<FoundRecord> {
    let candidates = (at + RECORD_ALIGNMENT..bytes.len()).step_by(RECORD_ALIGNMENT);
    let mut suffixes =
        candidates.filter_map(|start| entries_to_run_end(bytes, run, start, expected));
    suffixes.next().unwrap_or_default()
}

/// Returns the entries from `start` to the end of the run. Returns `None` unless all are intact, and have consecutive
/// indexes above `expected`, the index of the bad record. Also returns `None` for a run of records other than entries.
fn entries_to_run_end(
    bytes: &[u8],
    run: &Run,
    start: usize,
    expected: u64,
) -> Option<Vec<FoundRecord>> {
    if !run.class.is_entries() {
        return None;
    }
    let last = run.first.number() + u64::from(run.count) - 1;
    // Check the header fields before the checksum. A payload can look like a long record at every offset, and computing
    // all those checksums would take quadratic time.
    let first = RecordView::claimed_index(bytes.get(start..)?, run.group, run.term)?.number();
    if first <= expected || first > last {
        return None;
    }
    let mut at = start;
    let mut entries = Vec::new();
    for index in first..=last {
        let record = parse_in_run(bytes.get(at..)?, run, index)?;
        entries.push(found(&record, at)?);
        at += record.bytes().len();
    }
    (at == bytes.len()).then_some(entries)
}

/// Parses the record at the start of `bytes`. Returns `None` unless it is intact, belongs to `run`, and has this
/// `index`.
fn parse_in_run<'a>(bytes: &'a [u8], run: &Run, index: u64) -> Option<RecordView<'a>> {
    let record = RecordView::parse(bytes).ok()?;
    let fits = record.group() == run.group
        && record.term() == run.term
        && record.index().number() == index
        && RunClass::of(record.kind()) == run.class;
    fits.then_some(record)
}

/// Decodes `record`, which is at `offset`. Returns `None` if it has impossible values.
fn found(record: &RecordView<'_>, offset: usize) -> Option<FoundRecord> {
    FoundRecord::of(record, u32::try_from(offset).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::format::directory;
    use crate::storage::format::record::encode;

    /// A batch of six entries, 5..=10, with its directory; each record is 40 bytes.
    fn batch() -> (Vec<u8>, Directory) {
        let mut bytes = vec![0; 96];
        for index in 5..=10 {
            let fields = RecordFields {
                kind: RecordKind::Entry(EntryKind::CommandPlain),
                group: GroupId::new(3),
                term: Term::new(2),
                index: Index::new(index),
                time: 0,
            };
            bytes.extend(encode(&fields, &[7; 8]));
        }
        let run = Run {
            group: GroupId::new(3),
            term: Term::new(2),
            first: Index::new(5),
            count: 6,
            offset: 96,
            bytes: 240,
            class: RunClass::Plain,
        };
        let mut encoded = Vec::new();
        directory::encode(1, &[run], &mut encoded);
        (bytes, Directory::parse(&encoded, 1).unwrap())
    }

    fn indexes(found: &FoundRecords) -> Vec<u64> {
        found
            .good
            .iter()
            .map(|record| record.fields.index.number())
            .collect()
    }

    fn bad(found: &FoundRecords) -> Vec<(u64, u64)> {
        found
            .bad
            .iter()
            .map(|bad| (bad.first.number(), bad.last.number()))
            .collect()
    }

    #[test]
    fn a_whole_run_is_read() {
        let (bytes, directory) = batch();
        let found = read_runs(&bytes, &directory);
        assert_eq!(indexes(&found), vec![5, 6, 7, 8, 9, 10]);
        assert_eq!(bad(&found), vec![]);
        assert_eq!(found.good[5].offset, 96 + 5 * 40);
    }

    #[test]
    fn a_bad_record_does_not_hide_its_neighbours() {
        for victim in 0..6 {
            let (mut bytes, directory) = batch();
            bytes[96 + 40 * victim + 35] ^= 1;
            let found = read_runs(&bytes, &directory);
            let index = 5 + victim as u64;
            let expected: Vec<u64> = (5..=10).filter(|at| *at != index).collect();
            assert_eq!(indexes(&found), expected);
            assert_eq!(bad(&found), vec![(index, index)]);
        }
    }

    #[test]
    fn records_between_two_bad_records_count_as_bad() {
        let (mut bytes, directory) = batch();
        bytes[96 + 40 + 35] ^= 1;
        bytes[96 + 3 * 40 + 35] ^= 1;
        let found = read_runs(&bytes, &directory);
        assert_eq!(indexes(&found), vec![5, 9, 10]);
        assert_eq!(bad(&found), vec![(6, 8)]);
    }

    #[test]
    fn without_a_directory_only_the_good_prefix_is_read() {
        let (mut bytes, _) = batch();
        bytes[96 + 80 + 35] ^= 1;
        assert_eq!(read_prefix(&bytes, 96, bytes.len()).len(), 2);
    }
}
