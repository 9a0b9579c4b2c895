//! Encodes and parses batches. A batch is the unit in which the log is written: one durable write, with records of any
//! of the Raft groups that share the log.
//!
//! Batches are stored one after another in the log's files, the *segments*. A crash can tear a write, and a reused
//! segment still contains old batches. The header lets recovery check that a batch is complete and belongs to the log.
//! A torn batch is discarded as a whole.
//!
//! A batch consists of these parts, in this order:
//!
//! 1. The *header*.
//! 2. The records.
//! 3. The *directory*, which lists the records so that a damaged record can still be identified.
//! 4. An optional *witness*, a record that describes earlier batches which have become durable.
//! 5. Padding, up to a multiple of `WRITE_UNIT_BYTES`.
//!
//! The header has 96 bytes. `BatchHeader` explains the fields.
//!
//! ```text
//!  offset  size  field
//!       0     4  magic "MBAT"
//!       4     4  checksum: CRC-32C of the header from offset 8 on
//!       8     2  format
//!      10     2  zero
//!      12     4  log id
//!      16     8  recovery epoch
//!      24     8  sequence
//!      32     4  segment number
//!      36     4  segment generation (counts the uses of the file)
//!      40     4  offset of the batch in the segment
//!      44     4  length of the batch
//!      48     4  directory offset, from the start of the batch
//!      52     4  directory length
//!      56     4  witness offset, from the start of the batch
//!      60     4  witness length
//!      64     8  durable sequence
//!      72     4  directory checksum
//!      76     4  witness checksum
//!      80    16  hash of the previous batch's header
//! ```
//!
//! The hashes link the headers into a chain. A batch that does not continue this chain is not part of the log.
//!
//! The header repeats the checksums of the directory and the witness. After a torn write, an intact directory or
//! witness of an older batch may still be at the same offset. The repeated checksums keep it from being accepted for
//! this batch.

pub use crate::storage::format::names::{BATCH_HEADER_BYTES, HeaderHash, SegmentName};

use crate::limits;
use crate::storage::device::block::is_all_zeros;
use crate::storage::format::directory::{Directory, DirectoryError};
use crate::storage::format::record::{RECORD_ALIGNMENT, RecordView};
use crate::storage::format::witness::{Witness, WitnessError};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Version of the layout of batches, directories, witnesses and records.
pub const BATCH_FORMAT: u16 = 1;

const MAGIC: [u8; 4] = *b"MBAT";
const _: () = assert!(size_of::<Layout>() == BATCH_HEADER_BYTES);
const _: () = assert!(BATCH_HEADER_BYTES.is_multiple_of(RECORD_ALIGNMENT));

/// The header of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// The random id of the log that the batch belongs to.
    pub log_id: u32,
    /// Identifies the run of the process that wrote the batch. At each start, recovery chooses an epoch greater than
    /// that of every batch that it found.
    pub recovery_epoch: u64,
    /// The number of the batch in its log. Batches are numbered consecutively.
    pub sequence: u64,
    /// The segment that the batch was written to.
    pub segment: SegmentName,
    /// Offset of the batch in the segment.
    pub offset: u32,
    /// The size of the whole batch in bytes, including padding.
    pub length: u32,
    /// Offset of the directory from the start of the batch. The records end at this offset.
    pub directory_offset: u32,
    /// The size of the directory, in bytes.
    pub directory_length: u32,
    /// Offset of the witness from the start of the batch; 0 if there is none.
    pub witness_offset: u32,
    /// The size of the witness record in bytes; 0 if there is none.
    pub witness_length: u32,
    /// The sequence up to which all batches were known to be durable when this batch was written.
    pub durable_sequence: u64,
    /// Checksum of the directory.
    pub directory_checksum: u32,
    /// Checksum of the witness record; 0 if there is none.
    pub witness_checksum: u32,
    /// The hash of the previous batch's header.
    pub previous_hash: HeaderHash,
}

/// The on-disk layout of a batch header, as listed in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Layout {
    magic: [u8; 4],
    checksum: U32,
    format: U16,
    zero: U16,
    log_id: U32,
    recovery_epoch: U64,
    sequence: U64,
    number: U32,
    generation: U32,
    offset: U32,
    length: U32,
    directory_offset: U32,
    directory_length: U32,
    witness_offset: U32,
    witness_length: U32,
    durable_sequence: U64,
    directory_checksum: U32,
    witness_checksum: U32,
    previous_hash: [u8; 16],
}

/// The reason why bytes could not be parsed as a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The header is all zeros. This is the normal end of a log, because new segments are filled with zeros. It means
    /// damage only if another batch shows that a durable batch was written here.
    #[error("blank")]
    Blank,
    /// The input is too short for the header, or for the length that the header gives. The value is the length of the
    /// input.
    #[error("{0} bytes are too short for a header")]
    Short(usize),
    /// The magic number is wrong.
    #[error("not the start of a batch")]
    Magic,
    /// The header is damaged.
    #[error("header checksum mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Checksum {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// A newer version of Margay wrote the batch. Run that version.
    #[error("batch format {found}, this version reads up to {BATCH_FORMAT}")]
    Newer {
        /// The format in the header.
        found: u16,
    },
    /// The header's checksum is correct, but its offsets, lengths or sequences are inconsistent.
    #[error("the offsets in the header are invalid")]
    Inconsistent,
}

impl BatchHeader {
    /// Encodes the header, with its checksum.
    #[must_use]
    pub fn encode(&self) -> [u8; BATCH_HEADER_BYTES] {
        assert!(
            self.is_consistent(),
            "a header that would not be read back: {self:?}"
        );
        let mut layout = Layout {
            magic: MAGIC,
            checksum: U32::ZERO,
            format: U16::new(BATCH_FORMAT),
            zero: U16::ZERO,
            log_id: U32::new(self.log_id),
            recovery_epoch: U64::new(self.recovery_epoch),
            sequence: U64::new(self.sequence),
            number: U32::new(self.segment.number),
            generation: U32::new(self.segment.generation),
            offset: U32::new(self.offset),
            length: U32::new(self.length),
            directory_offset: U32::new(self.directory_offset),
            directory_length: U32::new(self.directory_length),
            witness_offset: U32::new(self.witness_offset),
            witness_length: U32::new(self.witness_length),
            durable_sequence: U64::new(self.durable_sequence),
            directory_checksum: U32::new(self.directory_checksum),
            witness_checksum: U32::new(self.witness_checksum),
            previous_hash: self.previous_hash.0,
        };
        layout.checksum = U32::new(crc32c::crc32c(&layout.as_bytes()[8..]));
        let mut bytes = [0; BATCH_HEADER_BYTES];
        bytes.copy_from_slice(layout.as_bytes());
        bytes
    }

    /// Parses the header at the start of `bytes`, and returns it with its hash.
    ///
    /// # Errors
    /// Fails if there is no intact header of a known format.
    pub fn parse(bytes: &[u8]) -> Result<(Self, HeaderHash), BatchError> {
        let bytes: &[u8; BATCH_HEADER_BYTES] =
            bytes.first_chunk().ok_or(BatchError::Short(bytes.len()))?;
        let layout = Layout::ref_from_bytes(bytes).map_err(|_| BatchError::Short(bytes.len()))?;
        if layout.magic != MAGIC {
            return Err(if is_all_zeros(bytes) {
                BatchError::Blank
            } else {
                BatchError::Magic
            });
        }
        let stored = layout.checksum.get();
        let computed = crc32c::crc32c(&bytes[8..]);
        if stored != computed {
            return Err(BatchError::Checksum { stored, computed });
        }
        if layout.format.get() > BATCH_FORMAT {
            return Err(BatchError::Newer {
                found: layout.format.get(),
            });
        }
        let header = Self::from_layout(layout);
        if !header.is_consistent() {
            return Err(BatchError::Inconsistent);
        }
        Ok((header, HeaderHash::of(bytes)))
    }

    fn from_layout(layout: &Layout) -> Self {
        Self {
            log_id: layout.log_id.get(),
            recovery_epoch: layout.recovery_epoch.get(),
            sequence: layout.sequence.get(),
            segment: SegmentName {
                number: layout.number.get(),
                generation: layout.generation.get(),
            },
            offset: layout.offset.get(),
            length: layout.length.get(),
            directory_offset: layout.directory_offset.get(),
            directory_length: layout.directory_length.get(),
            witness_offset: layout.witness_offset.get(),
            witness_length: layout.witness_length.get(),
            durable_sequence: layout.durable_sequence.get(),
            directory_checksum: layout.directory_checksum.get(),
            witness_checksum: layout.witness_checksum.get(),
            previous_hash: HeaderHash(layout.previous_hash),
        }
    }

    /// Returns whether the offsets, lengths and sequences are plausible. The parts of the batch must be in order,
    /// aligned, and within the size limits. The durable sequence must be lower than the batch's own sequence.
    fn is_consistent(&self) -> bool {
        let directory_end = u64::from(self.directory_offset) + u64::from(self.directory_length);
        let witness_end = u64::from(self.witness_offset) + u64::from(self.witness_length);
        let is_witness_offset_valid = match self.witness_length {
            0 => self.witness_offset == 0,
            _ => u64::from(self.witness_offset) == directory_end,
        };
        self.directory_offset as usize >= BATCH_HEADER_BYTES
            && self.directory_length as usize <= limits::DIRECTORY_BYTES_MAX
            && is_witness_offset_valid
            && witness_end.max(directory_end) <= u64::from(self.length)
            && self.length as usize <= limits::BATCH_BYTES_MAX
            && (self.directory_offset as usize).is_multiple_of(RECORD_ALIGNMENT)
            && (self.length as usize).is_multiple_of(limits::WRITE_UNIT_BYTES)
            && self.durable_sequence < self.sequence
    }
}

/// A borrowed view of a complete batch whose header has been validated.
#[derive(Clone, Copy, Debug)]
pub struct BatchView<'a> {
    header: BatchHeader,
    hash: HeaderHash,
    bytes: &'a [u8],
}

impl<'a> BatchView<'a> {
    /// Parses the batch at the start of `bytes`. Only the header is checked here. The records, the directory and the
    /// witness are checked when they are read, because each can be damaged independently.
    ///
    /// # Errors
    /// Fails if the header is invalid, or `bytes` does not hold the whole batch.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, BatchError> {
        let (header, hash) = BatchHeader::parse(bytes)?;
        let batch_bytes = bytes
            .get(..header.length as usize)
            .ok_or(BatchError::Short(bytes.len()))?;
        Ok(Self {
            header,
            hash,
            bytes: batch_bytes,
        })
    }

    /// Returns the header of the batch.
    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the hash of the header, which the next batch stores in its own header.
    #[must_use]
    pub fn hash(&self) -> HeaderHash {
        self.hash
    }

    /// Returns the encoded records, which are the bytes between the header and the directory.
    #[must_use]
    pub fn encoded_records(&self) -> &'a [u8] {
        let end = self.header.directory_offset as usize;
        self.bytes.get(BATCH_HEADER_BYTES..end).unwrap_or_default()
    }

    /// Returns the bytes of the whole batch, including its header.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Parses the directory, which lists the records of the batch.
    ///
    /// # Errors
    /// Fails if the directory is damaged or belongs to another batch. The witness of a later batch may then have an
    /// intact copy of the directory.
    pub fn directory(&self) -> Result<Directory, DirectoryError> {
        let start = self.header.directory_offset as usize;
        let end = start + self.header.directory_length as usize;
        let bytes = self.bytes.get(start..end).unwrap_or_default();
        let directory = Directory::parse(bytes, self.header.sequence)?;
        match directory.checksum == self.header.directory_checksum {
            true => Ok(directory),
            false => Err(DirectoryError::Checksum {
                stored: directory.checksum,
                computed: self.header.directory_checksum,
            }),
        }
    }

    /// Parses the witness, which describes earlier durable batches. Returns `None` if the batch has no witness.
    ///
    /// # Errors
    /// Fails if the witness is damaged or belongs to another batch.
    pub fn witness(&self) -> Result<Option<Witness>, WitnessError> {
        if self.header.witness_length == 0 {
            return Ok(None);
        }
        let start = self.header.witness_offset as usize;
        let end = start + self.header.witness_length as usize;
        let bytes = self.bytes.get(start..end).unwrap_or_default();
        let record = RecordView::parse(bytes).map_err(WitnessError::Record)?;
        if record.checksum() != self.header.witness_checksum {
            return Err(WitnessError::WrongBatch);
        }
        Witness::parse(&record, self.header.sequence).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> BatchHeader {
        BatchHeader {
            log_id: 3,
            recovery_epoch: 4,
            sequence: 5,
            segment: SegmentName {
                number: 6,
                generation: 7,
            },
            offset: 4096,
            length: 8192,
            directory_offset: 4000,
            directory_length: 48,
            witness_offset: 4048,
            witness_length: 80,
            durable_sequence: 4,
            directory_checksum: 0x0403_0201,
            witness_checksum: 9,
            previous_hash: HeaderHash([0xAB; 16]),
        }
    }

    #[test]
    fn the_header_encoding_is_stable() {
        let bytes = header().encode();
        let golden: [u8; 88] = [
            1, 0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 7,
            0, 0, 0, 0, 16, 0, 0, 0, 32, 0, 0, 0xA0, 15, 0, 0, 48, 0, 0, 0, 0xD0, 15, 0, 0, 80, 0,
            0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 1, 2, 3, 4, 9, 0, 0, 0, 0xAB, 0xAB, 0xAB, 0xAB, 0xAB,
            0xAB, 0xAB, 0xAB, 0xAB, 0xAB, 0xAB, 0xAB, 0xAB, 0xAB, 0xAB, 0xAB,
        ];
        assert_eq!(bytes[8..], golden);
        assert_eq!(bytes[..4], *b"MBAT");
        assert_eq!(bytes[4..8], crc32c::crc32c(&golden).to_le_bytes());
    }

    #[test]
    fn a_header_round_trips_with_its_hash() {
        let bytes = header().encode();
        assert_eq!(
            BatchHeader::parse(&bytes),
            Ok((header(), HeaderHash::of(&bytes)))
        );
    }

    #[test]
    fn every_flipped_bit_is_found() {
        let bytes = header().encode();
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(BatchHeader::parse(&bad).is_err(), "bit {bit} went unseen");
        }
    }

    #[test]
    fn an_all_zero_header_is_reported_as_blank() {
        assert_eq!(BatchHeader::parse(&[0; 4096]), Err(BatchError::Blank));
        assert_eq!(BatchHeader::parse(&[1; 4096]), Err(BatchError::Magic));
    }

    #[test]
    fn a_newer_format_is_reported_as_newer() {
        let mut bytes = header().encode();
        bytes[8] = 2;
        let checksum = crc32c::crc32c(&bytes[8..]);
        bytes[4..8].copy_from_slice(&checksum.to_le_bytes());
        assert_eq!(
            BatchHeader::parse(&bytes),
            Err(BatchError::Newer { found: 2 })
        );
    }
}
