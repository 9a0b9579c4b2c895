//! Encodes and parses witnesses. A *witness* is a record by which a batch confirms that earlier batches became durable.
//! A batch is one durable write of the log, and is numbered by its *sequence*.
//!
//! When recovery finds a damaged batch, it must distinguish two cases:
//!
//! * A crash tore the write. The batch was never acknowledged, and can be discarded.
//! * The batch was durable, and was damaged afterwards. Acknowledged data may be lost.
//!
//! A witness that lists the damaged batch proves the second case, because a batch is listed only after its write has
//! completed.
//!
//! The witness also holds a copy of each listed batch's *directory*, which is the list of that batch's records. The
//! copy shows which records the damage has destroyed.
//!
//! A witness belongs to no Raft group. In its record header, `index` is the sequence up to which all batches are
//! durable, and `time` is the sequence of the batch that contains the witness. The payload has one *item* for each
//! listed batch:
//!
//! ```text
//!  offset  size  field
//!       0     8  sequence
//!       8     8  recovery epoch
//!      16     4  segment number
//!      20     4  segment generation (counts the uses of the file)
//!      24     4  offset of the batch in the segment
//!      28     4  length of the batch
//!      32     4  directory offset
//!      36     4  directory length
//!      40    16  hash of the batch's header
//!      56   ...  copy of the directory
//! ```

use crate::limits;
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::record;
use crate::storage::format::record::{RecordError, RecordFields, RecordKind, RecordView};
use margay_types::{GroupId, Index, Term};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The size in bytes of the fixed part of a witness item, which precedes the copy of the directory.
pub const ITEM_HEADER_BYTES: usize = 56;

const _: () = assert!(size_of::<Layout>() == ITEM_HEADER_BYTES);

/// Describes one durable batch in a witness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessItem {
    /// Sequence of the batch.
    pub sequence: u64,
    /// Identifies the run of the process that wrote the batch. The epoch rises with each restart.
    pub recovery_epoch: u64,
    /// The segment (log file) that holds the batch.
    pub segment: SegmentName,
    /// Offset of the batch in the segment.
    pub offset: u32,
    /// The size of the batch, in bytes. The next batch in the segment starts directly after it.
    pub length: u32,
    /// Offset of the directory from the start of the batch.
    pub directory_offset: u32,
    /// Hash of the batch's header.
    pub hash: HeaderHash,
    /// Copy of the batch's directory, byte for byte.
    pub directory: Vec<u8>,
}

impl WitnessItem {
    /// Returns the size of this item in an encoded witness, in bytes.
    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        ITEM_HEADER_BYTES + self.directory.len()
    }
}

/// The on-disk layout of the fixed part of an item, as listed in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Layout {
    sequence: U64,
    recovery_epoch: U64,
    number: U32,
    generation: U32,
    offset: U32,
    length: U32,
    directory_offset: U32,
    directory_length: U32,
    hash: [u8; 16],
}

/// Why a batch's witness cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WitnessError {
    /// The record is damaged.
    #[error("the witness is damaged: {0}")]
    Record(RecordError),
    /// The record is intact, but is not the witness of this batch.
    #[error("the witness belongs to another batch")]
    WrongBatch,
    /// The record is intact, but the item at this position (counted from 0) is truncated, or its directory is too
    /// large.
    #[error("item {0} of the witness is invalid")]
    Item(usize),
}

/// The content of a witness record, which confirms that earlier batches became durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Witness {
    /// The sequence up to which all batches are durable.
    pub durable_sequence: u64,
    /// The batches that became durable since the last witness, in order. The first witness after a restart omits a
    /// batch whose directory is damaged.
    pub items: Vec<WitnessItem>,
}

impl Witness {
    /// Returns the size in bytes of a witness record whose items have a total size of `item_bytes`.
    #[must_use]
    pub fn record_bytes(item_bytes: usize) -> usize {
        record::record_bytes(item_bytes)
    }

    /// Encodes the witness as a record that is to be stored in the batch `sequence`.
    #[must_use]
    pub fn encode(&self, sequence: u64) -> Vec<u8> {
        assert!(
            self.durable_sequence < sequence,
            "batch {sequence} tells that {} is durable",
            self.durable_sequence
        );
        let mut payload = Vec::new();
        for item in &self.items {
            let directory_length =
                u32::try_from(item.directory.len()).expect("a directory is at most 32 KiB");
            let layout = Layout {
                sequence: U64::new(item.sequence),
                recovery_epoch: U64::new(item.recovery_epoch),
                number: U32::new(item.segment.number),
                generation: U32::new(item.segment.generation),
                offset: U32::new(item.offset),
                length: U32::new(item.length),
                directory_offset: U32::new(item.directory_offset),
                directory_length: U32::new(directory_length),
                hash: item.hash.0,
            };
            payload.extend_from_slice(layout.as_bytes());
            payload.extend_from_slice(&item.directory);
        }
        let fields = RecordFields {
            kind: RecordKind::Witness,
            group: GroupId::LOG,
            term: Term::ZERO,
            index: Index::new(self.durable_sequence),
            time: sequence,
        };
        record::encode(&fields, &payload)
    }

    /// Parses `record` as the witness that is stored in the batch `sequence`.
    ///
    /// # Errors
    /// Fails if the record is not a witness, belongs to another batch, or has invalid values.
    pub fn parse(record: &RecordView<'_>, sequence: u64) -> Result<Self, WitnessError> {
        let belongs_to_batch = record.kind() == RecordKind::Witness
            && record.group() == GroupId::LOG
            && record.fields().time == sequence;
        if !belongs_to_batch {
            return Err(WitnessError::WrongBatch);
        }
        let mut items = Vec::new();
        let mut rest = record.payload();
        while !rest.is_empty() {
            let (item, remainder) = parse_item(rest).ok_or(WitnessError::Item(items.len()))?;
            items.push(item);
            rest = remainder;
        }
        Ok(Self {
            durable_sequence: record.index().number(),
            items,
        })
    }
}

fn parse_item(bytes: &[u8]) -> Option<(WitnessItem, &[u8])> {
    let (layout, remainder) = Layout::ref_from_prefix(bytes).ok()?;
    let length = usize::try_from(layout.directory_length.get()).ok()?;
    let (directory, rest) = remainder.split_at_checked(length)?;
    let item = WitnessItem {
        sequence: layout.sequence.get(),
        recovery_epoch: layout.recovery_epoch.get(),
        segment: SegmentName {
            number: layout.number.get(),
            generation: layout.generation.get(),
        },
        offset: layout.offset.get(),
        length: layout.length.get(),
        directory_offset: layout.directory_offset.get(),
        hash: HeaderHash(layout.hash),
        directory: directory.to_vec(),
    };
    (length <= limits::DIRECTORY_BYTES_MAX).then_some((item, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn witness() -> Witness {
        let item = WitnessItem {
            sequence: 1,
            recovery_epoch: 4,
            segment: SegmentName {
                number: 2,
                generation: 3,
            },
            offset: 4096,
            length: 8192,
            directory_offset: 96,
            hash: HeaderHash([0xCD; 16]),
            directory: vec![9; 16],
        };
        let next = WitnessItem {
            sequence: 2,
            directory: vec![8; 48],
            ..item.clone()
        };
        Witness {
            durable_sequence: 2,
            items: vec![item, next],
        }
    }

    #[test]
    fn the_item_encoding_is_stable() {
        let bytes = witness().encode(7);
        let golden = [
            1, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 0, 16, 0, 0, 0,
            32, 0, 0, 96, 0, 0, 0, 16, 0, 0, 0, 0xCD, 0xCD,
        ];
        assert_eq!(bytes[32..32 + golden.len()], golden);
        assert_eq!(bytes.len(), Witness::record_bytes(56 + 16 + 56 + 48));
    }

    #[test]
    fn a_witness_parses_only_in_its_own_batch() {
        let bytes = witness().encode(7);
        let record = RecordView::parse(&bytes).unwrap();
        assert_eq!(Witness::parse(&record, 7), Ok(witness()));
        assert_eq!(Witness::parse(&record, 8), Err(WitnessError::WrongBatch));
    }

    #[test]
    fn an_item_with_a_truncated_directory_is_refused() {
        let bytes = witness().encode(7);
        let whole = RecordView::parse(&bytes).unwrap();
        let cut = record::encode(whole.fields(), &whole.payload()[..60]);
        let record = RecordView::parse(&cut).unwrap();
        assert_eq!(Witness::parse(&record, 7), Err(WitnessError::Item(0)));
    }
}
