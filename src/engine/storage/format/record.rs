//! A record is one framed unit. It has the same bytes in a log and in an append message.
//!
//! ```text
//!  0        4          7     8        12       16               24               32
//!  ┌────────┬──────────┬─────┬────────┬────────┬────────────────┬────────────────┬─────────┬─────┐
//!  │checksum│ length   │kind │ group  │ term   │ index          │ time           │ payload │ pad │
//!  │ u32    │ u24      │ u8  │ u32    │ u32    │ u64            │ u64            │ length  │ to 8│
//!  └────────┴──────────┴─────┴────────┴────────┴────────────────┴────────────────┴─────────┴─────┘
//! ```
//!
//! * The checksum is CRC-32C over everything after it, up to the end of the payload. It does not include the place of
//!   the record, so a follower can store the leader's bytes unchanged.
//! * The `time` of an entry is its log time. Storage's own records have no log time. There, `time` is the record's
//!   *origin*: the sequence of the batch in which it was first written. It tells the record from one that an earlier
//!   generation of the segment left at the same place.
//! * `length` counts only the payload. Padding is written as zeros and ignored when read.
//!
//! The bytes come from disks and networks. A [`RecordView`] exists only for bytes that were checked.

use crate::limits;
pub use crate::storage::format::record_kind::RecordKind;
use margay_raft::{EntryKind, EntryView, Position};
use margay_types::checksum::{crc32c, crc32c_append};
use margay_types::{GroupId, Index, LogTime, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Bytes of a record before its payload.
pub const RECORD_HEADER_BYTES: usize = 32;
/// Records start at multiples of this number of bytes.
pub const RECORD_ALIGNMENT: usize = 8;
/// The longest payload that the three bytes of `length` can express.
pub const RECORD_PAYLOAD_BYTES_MAX: usize = (1 << 24) - 1;

/// The checksum is at the start of the record, and does not include itself.
const CHECKSUM_BYTES: usize = 4;

/// Offset of the part count in a command's payload: session u64, sequence u64, distance u16, *parts u16*.
const PART_COUNT_OFFSET: usize = 18;

const _: () = assert!(size_of::<Header>() == RECORD_HEADER_BYTES);
const _: () = assert!(
    limits::RECORD_BYTES_MAX <= RECORD_PAYLOAD_BYTES_MAX,
    "the largest record must be expressible in three bytes"
);

/// The header fields of a record, without length and checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFields {
    /// What the record contains.
    pub kind: RecordKind,
    /// The group that the record belongs to; [`GroupId::LOG`] for the log's own records.
    pub group: GroupId,
    /// Term of an entry. For other kinds, see [`super::payload`].
    pub term: Term,
    /// Index of an entry. For other kinds, see [`super::payload`].
    pub index: Index,
    /// Log time of an entry. For other records, the sequence of the batch in which they were first written.
    pub time: u64,
}

/// Byte layout of a record's header, as drawn above.
#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Header {
    checksum: U32,
    length: [u8; 3],
    kind: u8,
    group: U32,
    term: U32,
    index: U64,
    time: U64,
}

/// Why bytes are not a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The bytes end before the record does. Cut the message here, or treat the record as damaged.
    #[error("a record of {needed} bytes does not fit in {given}")]
    Short {
        /// Bytes that the record needs, as far as its header can be read.
        needed: usize,
        /// Bytes that were given.
        given: usize,
    },
    /// The record is damaged. Other members may have an intact copy.
    #[error("record checksum mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Checksum {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// An intact record of a kind that only a newer version knows. Run that version.
    #[error("record kind {0:#04x} is not known to this version")]
    UnknownKind(u8),
}

/// Encodes the header of a record whose payload consists of `pieces`, including the checksum.
///
/// # Panics
/// If the payload is longer than [`RECORD_PAYLOAD_BYTES_MAX`].
#[must_use]
#[inline(always)]
pub fn header(fields: &RecordFields, pieces: &[&[u8]]) -> [u8; RECORD_HEADER_BYTES] {
    let length: usize = pieces.iter().map(|piece| piece.len()).sum();
    assert!(
        length <= RECORD_PAYLOAD_BYTES_MAX,
        "a payload of {length} bytes cannot be framed"
    );
    let [a, b, c, ..] = (length as u64).to_le_bytes();
    let mut header = Header {
        checksum: U32::ZERO,
        length: [a, b, c],
        kind: fields.kind.number(),
        group: U32::new(fields.group.number()),
        term: U32::new(fields.term.number()),
        index: U64::new(fields.index.number()),
        time: U64::new(fields.time),
    };
    let [_, _, _, _, covered @ ..]: [u8; RECORD_HEADER_BYTES] = zerocopy::transmute!(header);
    let framed = crc32c(&covered);
    let checksum = pieces
        .iter()
        .fold(framed, |checksum, piece| crc32c_append(checksum, *piece));
    header.checksum = U32::new(checksum);
    let mut bytes = [0; RECORD_HEADER_BYTES];
    bytes.copy_from_slice(header.as_bytes());
    bytes
}

/// Encodes a whole record, including padding. For tests and for records that are rarely written.
#[must_use]
pub fn encode(fields: &RecordFields, payload: &[u8]) -> Vec<u8> {
    let mut bytes = header(fields, &[payload]).to_vec();
    bytes.extend_from_slice(payload);
    bytes.resize(record_bytes(payload.len()), 0);
    bytes
}

/// Bytes of a record with a payload of `payload_bytes`, including padding.
#[must_use]
pub const fn record_bytes(payload_bytes: usize) -> usize {
    (RECORD_HEADER_BYTES + payload_bytes).next_multiple_of(RECORD_ALIGNMENT)
}

/// Bytes of the record with this header, including padding. Nothing is checked.
#[must_use]
pub fn claimed_bytes(header: &[u8; RECORD_HEADER_BYTES]) -> usize {
    let header: &Header = zerocopy::transmute_ref!(header);
    let [a, b, c] = header.length;
    record_bytes(usize::from(a) | usize::from(b) << 8 | usize::from(c) << 16)
}

/// A checked record, borrowed from the bytes that contain it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    fields: RecordFields,
    bytes: &'a [u8],
    payload: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// Reads and checks the record at the start of `bytes`.
    ///
    /// # Errors
    /// If there is no complete, intact record of a known kind.
    #[inline(always)]
    pub fn parse(bytes: &'a [u8]) -> Result<Self, RecordError> {
        Self::read(bytes, Self::verify)
    }

    /// The index in the header at the start of `bytes`, if that names this group and term. Nothing else is checked.
    pub(crate) fn claimed_index(bytes: &[u8], group: GroupId, term: Term) -> Option<Index> {
        let (header, _) = Header::ref_from_prefix(bytes).ok()?;
        let fits = (header.group.get(), header.term.get()) == (group.number(), term.number());
        fits.then(|| Index::new(header.index.get()))
    }

    /// Does the header at the start of `bytes` name this group and kind? Nothing else is checked.
    pub(crate) fn claims(bytes: &[u8], group: GroupId, kind: RecordKind) -> bool {
        let header = Header::ref_from_prefix(bytes);
        header.is_ok_and(|(it, _)| (it.group.get(), it.kind) == (group.number(), kind.number()))
    }

    /// Reads the record at the start of `bytes` without checking the checksum. All records in `bytes` must have been
    /// checked or created by this process.
    ///
    /// # Errors
    /// As for [`Self::parse`]. Debug builds also panic if the checksum is wrong.
    #[inline(always)]
    fn parse_trusted(bytes: &'a [u8]) -> Result<Self, RecordError> {
        Self::read(bytes, |header, framed| {
            debug_assert_eq!(
                Self::verify(header, framed),
                Ok(()),
                "a checked record has changed in memory"
            );
            Ok(())
        })
    }

    /// Compares the checksum. `framed` is the part of the record that it covers.
    #[inline(always)]
    fn verify(header: &Header, framed: &[u8]) -> Result<(), RecordError> {
        let computed = crc32c(framed);
        let stored = header.checksum.get();
        if stored == computed {
            Ok(())
        } else {
            Err(RecordError::Checksum { stored, computed })
        }
    }

    #[inline(always)]
    fn read(
        bytes: &'a [u8],
        verify: impl FnOnce(&Header, &[u8]) -> Result<(), RecordError>,
    ) -> Result<Self, RecordError> {
        let short = |needed| RecordError::Short {
            needed,
            given: bytes.len(),
        };
        let (header, _) = Header::ref_from_prefix(bytes).map_err(|_| short(RECORD_HEADER_BYTES))?;
        let [a, b, c] = header.length;
        let length = usize::from(a) | usize::from(b) << 8 | usize::from(c) << 16;
        let whole = bytes
            .get(..record_bytes(length))
            .ok_or(short(record_bytes(length)))?;
        let (framed, _) = whole.split_at(RECORD_HEADER_BYTES + length);
        let (_, payload) = framed.split_at(RECORD_HEADER_BYTES);
        verify(header, &framed[CHECKSUM_BYTES..])?;
        let kind =
            RecordKind::from_number(header.kind).ok_or(RecordError::UnknownKind(header.kind))?;
        let fields = RecordFields {
            kind,
            group: GroupId::new(header.group.get()),
            term: Term::new(header.term.get()),
            index: Index::new(header.index.get()),
            time: header.time.get(),
        };
        Ok(Self {
            fields,
            bytes: whole,
            payload,
        })
    }

    /// The header fields.
    #[must_use]
    pub fn fields(&self) -> &RecordFields {
        &self.fields
    }

    /// What the record contains.
    #[must_use]
    pub fn kind(&self) -> RecordKind {
        self.fields.kind
    }

    /// The group that the record belongs to.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.fields.group
    }

    /// Index of an entry. For other kinds, see [`super::payload`].
    #[must_use]
    pub fn index(&self) -> Index {
        self.fields.index
    }

    /// Term of an entry. For other kinds, see [`super::payload`].
    #[must_use]
    pub fn term(&self) -> Term {
        self.fields.term
    }

    /// Term and index of the record.
    #[must_use]
    pub fn position(&self) -> Position {
        Position {
            term: self.fields.term,
            index: self.fields.index,
        }
    }

    /// Log time of an entry. `None` for storage's own records.
    #[must_use]
    pub fn log_time(&self) -> Option<LogTime> {
        let is_entry = matches!(self.fields.kind, RecordKind::Entry(_));
        is_entry.then(|| LogTime::new(self.fields.time))
    }

    /// The whole record, as it is stored and sent: header, payload and padding.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The checksum in the record's header.
    #[must_use]
    pub fn checksum(&self) -> u32 {
        self.bytes
            .first_chunk()
            .map_or(0, |bytes| u32::from_le_bytes(*bytes))
    }

    /// The bytes of the same record in another group.
    #[must_use]
    pub fn moved_to(&self, group: GroupId) -> Vec<u8> {
        encode(
            &RecordFields {
                group,
                ..self.fields
            },
            self.payload,
        )
    }

    /// The checksum of that record.
    #[must_use]
    pub fn checksum_in(&self, group: GroupId) -> u32 {
        let [a, b, c, d, ..] = header(
            &RecordFields {
                group,
                ..self.fields
            },
            &[self.payload],
        );
        u32::from_le_bytes([a, b, c, d])
    }

    /// The payload, without padding.
    #[must_use]
    pub fn payload(&self) -> &'a [u8] {
        self.payload
    }

    /// The entry in the form that the core uses. `None` if this record is not an entry.
    #[must_use]
    pub fn entry(&self) -> Option<EntryView<'a>> {
        let RecordKind::Entry(kind) = self.fields.kind else {
            return None;
        };
        let size_bytes = u32::try_from(self.bytes.len()).ok()?;
        Some(EntryView {
            position: self.position(),
            kind,
            size_bytes,
            payload: self.payload,
        })
    }

    /// How many effects of the entry may stay alive. 0 unless it is a command that may keep its entry.
    #[must_use]
    pub fn parts(&self) -> u16 {
        if self.fields.kind != RecordKind::Entry(EntryKind::CommandKeeping) {
            return 0;
        }
        let parts = self
            .payload
            .get(PART_COUNT_OFFSET..)
            .and_then(|behind| behind.first_chunk());
        parts.map_or(0, |bytes| u16::from_le_bytes(*bytes))
    }
}

/// Reads the consecutive records in `bytes`, such as the body of an append or a part of a batch.
#[must_use]
pub fn records(bytes: &[u8]) -> Records<'_> {
    Records { bytes, offset: 0 }
}

/// Reads the consecutive records in memory that the log lends. They are not checked again: each was checked when it
/// arrived from a peer or from the disk, or was created here.
///
/// If the memory holds anything else, which is a bug.
pub fn trusted_records(bytes: &[u8]) -> impl Iterator<Item = RecordView<'_>> {
    let mut left = bytes;
    std::iter::from_fn(move || {
        if left.is_empty() {
            return None;
        }
        let record = RecordView::parse_trusted(left);
        let record = record.expect("the log lends whole records");
        left = left.get(record.bytes.len()..).unwrap_or_default();
        Some(record)
    })
}

/// Iterator of [`records`]. At the first bytes that are not a record, it returns the error and then ends.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl Records<'_> {
    /// Offset of the next record. After an error, the offset of the bad record.
    #[must_use]
    pub fn offset(&self) -> usize {
        self.offset
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<RecordView<'a>, RecordError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.bytes.is_empty() {
            return None;
        }
        let record = RecordView::parse(self.bytes);
        match &record {
            Ok(record) => {
                self.offset += record.bytes.len();
                self.bytes = self.bytes.get(record.bytes.len()..).unwrap_or_default();
            }
            Err(_) => self.bytes = &[],
        }
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn fields(kind: RecordKind) -> RecordFields {
        RecordFields {
            kind,
            group: GroupId::new(0x0403_0201),
            term: Term::new(7),
            index: Index::new(9),
            time: 0x1122_3344_5566_7788,
        }
    }

    #[test]
    fn the_bytes_of_a_record_stay_as_they_were_first_written() {
        let bytes = encode(
            &fields(RecordKind::Entry(EntryKind::CommandPlain)),
            b"margay",
        );
        let golden = [
            0x5B, 0xFE, 0xC2, 0x42, 6, 0, 0, 3, 1, 2, 3, 4, 7, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0,
            0x88, 0x77, 0x66, 0x55, 0x44, 0x33, 0x22, 0x11, b'm', b'a', b'r', b'g', b'a', b'y', 0,
            0,
        ];
        assert_eq!(bytes, golden);
    }

    #[test]
    fn what_is_encoded_reads_back() {
        let fields = fields(RecordKind::HardState);
        let bytes = encode(&fields, b"abc");
        let record = RecordView::parse(&bytes).unwrap();
        assert_eq!(*record.fields(), fields);
        assert_eq!(record.payload(), b"abc");
        assert_eq!(record.bytes(), bytes);
        assert_eq!(record.log_time(), None);
    }

    #[test]
    fn pieces_give_the_same_header_as_the_whole() {
        let fields = fields(RecordKind::Marks);
        assert_eq!(
            header(&fields, &[b"ab", b"", b"c"]),
            header(&fields, &[b"abc"])
        );
    }

    #[test]
    fn every_flipped_bit_but_those_of_the_padding_is_found() {
        let bytes = encode(&fields(RecordKind::Entry(EntryKind::Tick)), b"margay");
        for bit in 0..38 * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(RecordView::parse(&bad).is_err(), "bit {bit} went unseen");
        }
    }

    #[test]
    fn every_cut_is_found() {
        let bytes = encode(&fields(RecordKind::Entry(EntryKind::Tick)), b"margay");
        for length in 0..bytes.len() {
            let short = RecordView::parse(&bytes[..length]);
            assert!(
                matches!(short, Err(RecordError::Short { .. })),
                "{length}: {short:?}"
            );
        }
    }

    #[test]
    fn numbers_of_kinds_are_frozen_and_read_back() {
        let numbers: Vec<u8> = (0..=255)
            .filter(|number| RecordKind::from_number(*number).is_some())
            .collect();
        let expected: Vec<u8> = (1..=12).chain(0x20..=0x2E).collect();
        assert_eq!(numbers, expected);
        let kinds = numbers.iter().copied().filter_map(RecordKind::from_number);
        let names: BTreeSet<&str> = kinds.map(RecordKind::name).collect();
        assert_eq!(names.len(), numbers.len(), "two kinds have one name");
        for number in numbers {
            assert_eq!(
                RecordKind::from_number(number).map(RecordKind::number),
                Some(number)
            );
        }
    }

    #[test]
    fn records_end_with_the_first_bad_one() {
        let mut bytes = encode(&fields(RecordKind::Entry(EntryKind::NoOp)), b"");
        let good = bytes.len();
        bytes.extend_from_slice(&encode(&fields(RecordKind::Entry(EntryKind::Tick)), b"x"));
        bytes[good] ^= 1;
        let mut records = records(&bytes);
        assert!(records.next().unwrap().is_ok());
        assert!(records.next().unwrap().is_err());
        assert_eq!(records.offset(), good);
        assert!(records.next().is_none());
    }

    #[test]
    fn only_a_keeping_command_has_parts() {
        let mut payload = [0; 24];
        payload[18..20].copy_from_slice(&3u16.to_le_bytes());
        let keeping = encode(
            &fields(RecordKind::Entry(EntryKind::CommandKeeping)),
            &payload,
        );
        let plain = encode(
            &fields(RecordKind::Entry(EntryKind::CommandPlain)),
            &payload,
        );
        assert_eq!(RecordView::parse(&keeping).unwrap().parts(), 3);
        assert_eq!(RecordView::parse(&plain).unwrap().parts(), 0);
    }
}
