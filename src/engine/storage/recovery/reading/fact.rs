//! Defines the *facts* that recovery extracts from the log's records, and the types that order and locate records.
//!
//! A fact is one statement about a Raft group, for example that some entries exist or that a record is damaged.
//!
//! The log is a series of *batches*. A batch is one durable write with many records, and has a *sequence* number.
//! Batches are stored in files called *segments*.

use crate::storage::contents::RecordAddress;
use crate::storage::format::names::SegmentName;
use crate::storage::format::record::RecordFields;
use crate::storage::memory::kept_addresses::EntryId;
use crate::storage::recovery::reading::runs::{BadRecords, Content, FoundRecord};
use margay_types::{GroupId, Index, Term};

/// The position of a record in the log. Origins order all records of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// The sequence number of the batch (the durable write) that contains the record.
    pub sequence: u64,
    /// Offset of the record in the batch.
    pub offset: u32,
}

/// The location of a record on disk. In `Fact::Entries`, it spans several adjacent records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundAddress {
    /// The segment that contains the record.
    pub segment: SegmentName,
    /// Offset of the record in the segment.
    pub offset: u32,
    /// Bytes of the record, including header and padding.
    pub bytes: u32,
    /// Sequence of the batch that contains the record.
    pub sequence: u64,
}

impl FoundAddress {
    /// Converts the location to the type that the running log uses.
    pub(crate) fn record_address(&self) -> RecordAddress {
        RecordAddress {
            segment: self.segment.number,
            offset: self.offset,
            length: self.bytes,
            sequence: self.sequence,
        }
    }
}

/// A statement about a group. It comes from a record or, if the record is damaged, from its batch's list of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fact {
    /// Readable entries other than membership changes, and their location.
    Entries(EntryRun, FoundAddress, GapCondition),
    /// The id and location of an entry that the state machine may keep as part of its state. The entry also appears in
    /// an `Entries` fact.
    KeptEntry(EntryId, FoundAddress),
    /// Any other readable record, and its location.
    Record(FoundRecord, FoundAddress),
    /// Damaged records, which are known only from their batch's list of records.
    Bad(BadRecords),
}

/// Whether there may be damaged records in the *gap* between two entries of a group in the same batch. If there are
/// none, a single read can fetch both entries, together with the records between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GapCondition {
    /// The gap has no damaged records.
    Good,
    /// The gap may contain damaged records, so only adjacent entries are read together.
    Damaged,
}

/// Adjacent entries of one group and one term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EntryRun {
    /// The group of the entries.
    pub(crate) group: GroupId,
    /// Term of the entries.
    pub(crate) term: Term,
    /// Index of the first entry.
    pub(crate) first: Index,
    /// Index of the last entry.
    pub(crate) last: Index,
    /// Offset of the first entry from the start of the batch.
    pub(crate) offset: u32,
    /// Bytes of all the entries together.
    pub(crate) bytes: u32,
}

impl EntryRun {
    /// Returns a run of the single entry with these header fields. Its offset and size are zero.
    pub(crate) fn single(fields: &RecordFields) -> Self {
        Self {
            group: fields.group,
            term: fields.term,
            first: fields.index,
            last: fields.index,
            ..Self::default()
        }
    }

    /// Returns a run of the single entry `record`, or `None` if the record is not an entry. Also returns `None` for a
    /// membership change, because recovery needs its payload and a run stores none.
    pub(crate) fn from_record(record: &FoundRecord) -> Option<Self> {
        matches!(record.content, Content::Entry(_) | Content::Keeping(_)).then_some(Self {
            offset: record.offset,
            bytes: record.bytes,
            ..Self::single(&record.fields)
        })
    }

    fn end(&self) -> u64 {
        u64::from(self.offset) + u64::from(self.bytes)
    }

    /// Appends `next` to this run if it directly continues the run. Returns whether it was appended.
    pub(crate) fn try_extend(&mut self, next: &Self) -> bool {
        let follows = (self.group, self.term) == (next.group, next.term)
            && self.last.next() == next.first
            && self.end() == u64::from(next.offset);
        if follows {
            self.last = next.last;
            self.bytes += next.bytes;
        }
        follows
    }

    /// Appends this run to `into` as six varints: offset, group, term, first index, `last - first`, and size.
    ///
    /// The first four are zigzag-encoded differences from the run `previous`. The offset is relative to the end of that
    /// run.
    pub(crate) fn encode(&self, previous: &Self, into: &mut Vec<u8>) {
        let difference = |value: u64, previous: u64| {
            let difference = value.wrapping_sub(previous).cast_signed();
            (difference << 1 ^ difference >> 63).cast_unsigned()
        };
        let numbers = [
            difference(u64::from(self.offset), previous.end()),
            difference(
                u64::from(self.group.number()),
                u64::from(previous.group.number()),
            ),
            difference(
                u64::from(self.term.number()),
                u64::from(previous.term.number()),
            ),
            difference(self.first.number(), previous.first.number()),
            self.last.since(self.first),
            u64::from(self.bytes),
        ];
        for mut number in numbers {
            while number > 0x7F {
                into.push(number.to_le_bytes()[0] | 0x80);
                number >>= 7;
            }
            into.push(number.to_le_bytes()[0]);
        }
    }

    /// Decodes the run that follows `previous`, from bytes that [`Self::encode`] wrote. Returns `None` at the end of
    /// the bytes.
    pub(crate) fn decode(previous: &Self, bytes: &mut impl Iterator<Item = u8>) -> Option<Self> {
        let mut number = || {
            let (mut number, mut shift) = (0, 0);
            loop {
                let byte = bytes.next()?;
                number |= u64::from(byte & 0x7F) << shift;
                if byte <= 0x7F {
                    return Some(number);
                }
                shift += 7;
            }
        };
        let to_u32 = |number: u64| u32::try_from(number).expect("it was encoded from 32 bits");
        let add_difference = |difference: u64, previous: u64| {
            previous.wrapping_add(difference >> 1 ^ (difference & 1).wrapping_neg())
        };
        let offset = to_u32(add_difference(number()?, previous.end()));
        let group = to_u32(add_difference(
            number()?,
            u64::from(previous.group.number()),
        ));
        let term = to_u32(add_difference(number()?, u64::from(previous.term.number())));
        let first = Index::new(add_difference(number()?, previous.first.number()));
        let last = first.plus(number()?);
        Some(Self {
            group: GroupId::new(group),
            term: Term::new(term),
            first,
            last,
            offset,
            bytes: to_u32(number()?),
        })
    }
}
