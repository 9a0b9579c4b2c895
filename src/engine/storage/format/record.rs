//! Encodes and parses records, the checksummed units that a log consists of.
//!
//! A record is either a Raft entry or a *metadata record*, such as a vote or a piece of a checkpoint. An entry has the
//! same bytes on disk and in an append message, so replication does not encode it again.
//!
//! ```text
//!  0        4          7     8        12       16               24               32
//!  ┌────────┬──────────┬─────┬────────┬────────┬────────────────┬────────────────┬─────────┬─────┐
//!  │checksum│ length   │kind │ group  │ term   │ index          │ time           │ payload │ pad │
//!  │ u32    │ u24      │ u8  │ u32    │ u32    │ u64            │ u64            │ length  │ to 8│
//!  └────────┴──────────┴─────┴────────┴────────┴────────────────┴────────────────┴─────────┴─────┘
//! ```
//!
//! * `checksum` is the CRC-32C of the rest of the header and the payload. It does not depend on where the record is
//!   stored, so a follower can store the leader's bytes unchanged.
//! * `length` is the size of the payload alone.
//! * In an entry, `time` is the *log time*: the value of the group's replicated clock.
//! * In a metadata record, `time` is the sequence number of the batch (one durable write) in which the record was first
//!   written. Log files are reused, and this number distinguishes the record from a stale one at the same offset.
//! * Padding extends the record to a multiple of 8 bytes. It is written as zeros, and ignored when read.
//!
//! The bytes come from disks and networks, and may be damaged. A [`RecordView`] exists only for bytes that this process
//! has checked or created.

use crate::limits;
pub use crate::storage::format::record_kind::RecordKind;
use margay_raft::{EntryKind, EntryView, Position};
use margay_types::checksum::{crc32c, crc32c_append};
use margay_types::{GroupId, Index, LogTime, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The size in bytes of a record's header, which precedes the payload.
pub const RECORD_HEADER_BYTES: usize = 32;
/// Records start at multiples of this number of bytes.
pub const RECORD_ALIGNMENT: usize = 8;
/// The longest payload that the three bytes of `length` can express.
pub const RECORD_PAYLOAD_BYTES_MAX: usize = (1 << 24) - 1;

/// The size of the checksum at the start of a record. The checksum covers the bytes after it.
const CHECKSUM_BYTES: usize = 4;

/// The offset of the `parts` field in a command's payload; see [`RecordView::parts`]. It follows the fields `session`
/// (u64), `sequence` (u64) and `distance` (u16).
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
    /// The group that the record belongs to, or [`GroupId::LOG`] for a record about the log as a whole.
    pub group: GroupId,
    /// The term of an entry. For its meaning in other kinds of records, see [`super::payload`].
    pub term: Term,
    /// The index of an entry. For its meaning in other kinds of records, see [`super::payload`].
    pub index: Index,
    /// For an entry, the value of the group's replicated clock. For any other record, the sequence number of the batch
    /// in which it was first written.
    pub time: u64,
}

/// The on-disk layout of a record's header, as drawn in the module documentation.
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

/// The reason why bytes could not be parsed as a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The input ends before the record does. Either the input was cut off, or the record's length is damaged.
    #[error("a record of {needed} bytes does not fit in {given}")]
    Short {
        /// The size of the record according to its header. If the header itself is incomplete, the size of a header.
        needed: usize,
        /// The length of the input, in bytes.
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
    /// The record is intact, but only a newer version of Margay knows its kind. Run that version.
    #[error("record kind {0:#04x} is not known to this version")]
    UnknownKind(u8),
}

/// Encodes a record's header, including the checksum. The record's payload is the concatenation of `pieces`.
///
/// # Panics
/// Panics if the payload is longer than [`RECORD_PAYLOAD_BYTES_MAX`].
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
    let checksummed = crc32c(&covered);
    let checksum = pieces.iter().fold(checksummed, |checksum, piece| {
        crc32c_append(checksum, *piece)
    });
    header.checksum = U32::new(checksum);
    let mut bytes = [0; RECORD_HEADER_BYTES];
    bytes.copy_from_slice(header.as_bytes());
    bytes
}

/// Encodes a whole record, including padding, into a new vector. Meant for tests and for code off the hot path.
#[must_use]
pub fn encode(fields: &RecordFields, payload: &[u8]) -> Vec<u8> {
    let mut bytes = header(fields, &[payload]).to_vec();
    bytes.extend_from_slice(payload);
    bytes.resize(record_bytes(payload.len()), 0);
    bytes
}

/// Returns the size of a record with a payload of `payload_bytes`, including header and padding.
#[must_use]
pub const fn record_bytes(payload_bytes: usize) -> usize {
    (RECORD_HEADER_BYTES + payload_bytes).next_multiple_of(RECORD_ALIGNMENT)
}

/// Returns the size that `header` claims for its record, including header and padding. The header is not validated.
#[must_use]
pub fn claimed_bytes(header: &[u8; RECORD_HEADER_BYTES]) -> usize {
    let header: &Header = zerocopy::transmute_ref!(header);
    let [a, b, c] = header.length;
    record_bytes(usize::from(a) | usize::from(b) << 8 | usize::from(c) << 16)
}

/// A parsed record, borrowed from the bytes that contain it. Either its checksum was verified, or this process created
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    fields: RecordFields,
    bytes: &'a [u8],
    payload: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// Parses and checks the record at the start of `bytes`.
    ///
    /// # Errors
    /// Fails if there is no complete, intact record of a known kind.
    #[inline(always)]
    pub fn parse(bytes: &'a [u8]) -> Result<Self, RecordError> {
        Self::parse_with(bytes, Self::verify)
    }

    /// Returns the index that the record header at the start of `bytes` contains. Returns `None` if the header is
    /// incomplete, or has another group or term. The checksum is not verified.
    pub(crate) fn claimed_index(bytes: &[u8], group: GroupId, term: Term) -> Option<Index> {
        let (header, _) = Header::ref_from_prefix(bytes).ok()?;
        let is_match = (header.group.get(), header.term.get()) == (group.number(), term.number());
        is_match.then(|| Index::new(header.index.get()))
    }

    /// Returns whether the record header at the start of `bytes` has the given group and kind. The checksum is not
    /// verified.
    pub(crate) fn claims_group_and_kind(bytes: &[u8], group: GroupId, kind: RecordKind) -> bool {
        let header = Header::ref_from_prefix(bytes);
        header.is_ok_and(|(it, _)| (it.group.get(), it.kind) == (group.number(), kind.number()))
    }

    /// Parses the record at the start of `bytes`, which this process must have checked or created. Release builds skip
    /// the checksum. Debug builds verify it, and panic if it is wrong.
    ///
    /// # Errors
    /// Fails like [`Self::parse`] if the record is incomplete or its kind is unknown.
    #[inline(always)]
    fn parse_trusted(bytes: &'a [u8]) -> Result<Self, RecordError> {
        Self::parse_with(bytes, |header, checksummed| {
            debug_assert_eq!(
                Self::verify(header, checksummed),
                Ok(()),
                "a checked record has changed in memory"
            );
            Ok(())
        })
    }

    /// Verifies the checksum in `header`. `checksummed` is the part of the record that the checksum covers.
    #[inline(always)]
    fn verify(header: &Header, checksummed: &[u8]) -> Result<(), RecordError> {
        let computed = crc32c(checksummed);
        let stored = header.checksum.get();
        if stored == computed {
            Ok(())
        } else {
            Err(RecordError::Checksum { stored, computed })
        }
    }

    /// Parses the record at the start of `bytes`. `verify` gets the header and the bytes that the checksum covers.
    #[inline(always)]
    fn parse_with(
        bytes: &'a [u8],
        verify: impl FnOnce(&Header, &[u8]) -> Result<(), RecordError>,
    ) -> Result<Self, RecordError> {
        let too_short = |needed| RecordError::Short {
            needed,
            given: bytes.len(),
        };
        let (header, _) =
            Header::ref_from_prefix(bytes).map_err(|_| too_short(RECORD_HEADER_BYTES))?;
        let [a, b, c] = header.length;
        let length = usize::from(a) | usize::from(b) << 8 | usize::from(c) << 16;
        let padded = bytes
            .get(..record_bytes(length))
            .ok_or(too_short(record_bytes(length)))?;
        let (checksummed, _) = padded.split_at(RECORD_HEADER_BYTES + length);
        let (_, payload) = checksummed.split_at(RECORD_HEADER_BYTES);
        verify(header, &checksummed[CHECKSUM_BYTES..])?;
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
            bytes: padded,
            payload,
        })
    }

    /// Returns the fields of the record's header.
    #[must_use]
    pub fn fields(&self) -> &RecordFields {
        &self.fields
    }

    /// Returns the kind of the record.
    #[must_use]
    pub fn kind(&self) -> RecordKind {
        self.fields.kind
    }

    /// Returns the group that the record belongs to.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.fields.group
    }

    /// Returns the index of an entry. For the field's meaning in other kinds of records, see [`super::payload`].
    #[must_use]
    pub fn index(&self) -> Index {
        self.fields.index
    }

    /// Returns the term of an entry. For the field's meaning in other kinds of records, see [`super::payload`].
    #[must_use]
    pub fn term(&self) -> Term {
        self.fields.term
    }

    /// Returns the term and index of the record.
    #[must_use]
    pub fn position(&self) -> Position {
        Position {
            term: self.fields.term,
            index: self.fields.index,
        }
    }

    /// Returns the time of an entry on its group's replicated clock, or `None` if the record is not an entry.
    #[must_use]
    pub fn log_time(&self) -> Option<LogTime> {
        let is_entry = matches!(self.fields.kind, RecordKind::Entry(_));
        is_entry.then(|| LogTime::new(self.fields.time))
    }

    /// Returns the whole record as it is stored and sent: header, payload and padding.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the checksum in the record's header.
    #[must_use]
    pub fn checksum(&self) -> u32 {
        self.bytes
            .first_chunk()
            .map_or(0, |bytes| u32::from_le_bytes(*bytes))
    }

    /// Returns an encoded copy of this record, with its group changed to `group` and its checksum recomputed.
    #[must_use]
    pub fn encode_for_group(&self, group: GroupId) -> Vec<u8> {
        encode(
            &RecordFields {
                group,
                ..self.fields
            },
            self.payload,
        )
    }

    /// Returns the checksum that this record would have if it belonged to `group`.
    #[must_use]
    pub fn checksum_for_group(&self, group: GroupId) -> u32 {
        let [a, b, c, d, ..] = header(
            &RecordFields {
                group,
                ..self.fields
            },
            &[self.payload],
        );
        u32::from_le_bytes([a, b, c, d])
    }

    /// Returns the payload, without padding.
    #[must_use]
    pub fn payload(&self) -> &'a [u8] {
        self.payload
    }

    /// Returns the entry in the form that the Raft core uses, or `None` if this record is not an entry.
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

    /// Returns the `parts` field from the payload of an `EntryKind::CommandKeeping` entry, or 0 for any other record.
    ///
    /// The field is unused, and valid commands set it to 0. It is reserved for the number of pieces of the entry that a
    /// state machine could retain separately.
    #[must_use]
    pub fn parts(&self) -> u16 {
        if self.fields.kind != RecordKind::Entry(EntryKind::CommandKeeping) {
            return 0;
        }
        let parts = self
            .payload
            .get(PART_COUNT_OFFSET..)
            .and_then(|rest| rest.first_chunk());
        parts.map_or(0, |bytes| u16::from_le_bytes(*bytes))
    }
}

/// Returns an iterator that parses and checks the consecutive records in `bytes`, such as the body of an append message
/// or a part of a batch.
#[must_use]
pub fn records(bytes: &[u8]) -> Records<'_> {
    Records { bytes, offset: 0 }
}

/// Returns an iterator over the consecutive records in `bytes`. Only debug builds verify their checksums again. `bytes`
/// must come from the log, which holds only records that this process created or has already checked.
///
/// # Panics
/// The iterator panics if `bytes` holds anything but whole records, which would be a bug.
pub fn trusted_records(bytes: &[u8]) -> impl Iterator<Item = RecordView<'_>> {
    let mut remaining = bytes;
    std::iter::from_fn(move || {
        if remaining.is_empty() {
            return None;
        }
        let record = RecordView::parse_trusted(remaining);
        let record = record.expect("the log lends whole records");
        remaining = remaining.get(record.bytes.len()..).unwrap_or_default();
        Some(record)
    })
}

/// The iterator that [`records`] returns. When it meets an invalid record, it yields the error and then ends.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl Records<'_> {
    /// Returns the offset of the next record. After an error, returns the offset of the invalid record.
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
    use core::assert_matches;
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
    fn the_record_encoding_is_stable() {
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
    fn a_record_round_trips() {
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
    fn every_truncation_is_detected() {
        let bytes = encode(&fields(RecordKind::Entry(EntryKind::Tick)), b"margay");
        for length in 0..bytes.len() {
            let too_short = RecordView::parse(&bytes[..length]);
            assert_matches!(
                too_short,
                Err(RecordError::Short { .. }),
                "{length}: {too_short:?}"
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
    fn iteration_ends_at_the_first_invalid_record() {
        let mut bytes = encode(&fields(RecordKind::Entry(EntryKind::NoOp)), b"");
        let valid_bytes = bytes.len();
        bytes.extend_from_slice(&encode(&fields(RecordKind::Entry(EntryKind::Tick)), b"x"));
        bytes[valid_bytes] ^= 1;
        let mut records = records(&bytes);
        assert!(records.next().unwrap().is_ok());
        assert!(records.next().unwrap().is_err());
        assert_eq!(records.offset(), valid_bytes);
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
