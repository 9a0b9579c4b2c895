//! Encodes and parses the headers of segments, and names their files.
//!
//! A *segment* is one of a log's files, and has a fixed size. The log fills it from front to back with *batches*. Each
//! batch is one durable write, and is numbered by its *sequence*. Later the segment is freed as a whole, and its file
//! can be reused without being erased. The *generation* counts these uses, so that recovery can tell current batches
//! from old data.
//!
//! ```text
//!  0              4096
//!  ┌──────────────┬─────────┬─────────┬───────┬─────────────────────────┐
//!  │ header       │ batch   │ batch   │  ...  │ data of earlier uses    │
//!  └──────────────┴─────────┴─────────┴───────┴─────────────────────────┘
//! ```
//!
//! The header is written together with the first batch, so a segment whose header was never written holds no
//! acknowledged batches. `SegmentHeader` explains the header's fields.
//!
//! ```text
//!  offset  size  field
//!       0     8  magic "MARGAYSG"
//!       8     4  checksum: CRC-32C of the header from offset 12 on
//!      12     2  format
//!      14     2  zero
//!      16     4  log id
//!      20     4  segment number
//!      24     4  generation
//!      28     4  zero
//!      32     8  size of the file
//!      40     8  first sequence
//!      48     8  recovery epoch
//!      56    16  hash of the header of the previous segment's last batch
//!      72  4024  zero
//! ```

use crate::limits::SEGMENT_HEADER_BYTES;
use crate::storage::device::block::is_all_zeros;
use crate::storage::format::names::{HeaderHash, SegmentName};
use std::path::{Path, PathBuf};
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Version of the layout of a segment's header.
pub const SEGMENT_FORMAT: u16 = 1;

const MAGIC: [u8; 8] = *b"MARGAYSG";
/// The offset of the first header byte that the checksum covers.
const CHECKSUMMED_FROM: usize = 12;

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// The random id of the log that the segment belongs to.
    pub log_id: u32,
    /// Number of the file, and its generation.
    pub name: SegmentName,
    /// Size of the file.
    pub size_bytes: u64,
    /// Sequence of the first batch.
    pub first_sequence: u64,
    /// Identifies the run of the process that wrote the first batch. The epoch rises with each restart.
    pub recovery_epoch: u64,
    /// The hash of the header of the last batch before this segment. The segment's first batch stores the same hash.
    pub previous_hash: HeaderHash,
}

/// The on-disk layout of a segment header, as listed in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct Layout {
    magic: [u8; 8],
    checksum: U32,
    format: U16,
    zero: U16,
    log_id: U32,
    number: U32,
    generation: U32,
    zero_2: U32,
    size_bytes: U64,
    first_sequence: U64,
    recovery_epoch: U64,
    previous_hash: [u8; 16],
}

/// The reason why bytes could not be parsed as a segment header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SegmentError {
    /// The header is all zeros. For example, the file has not been used yet, or its first write was torn.
    #[error("blank")]
    Blank,
    /// The input is shorter than a header. The value is the length of the input.
    #[error("{0} bytes are too short for a header")]
    Short(usize),
    /// The magic number is wrong.
    #[error("not a segment")]
    Magic,
    /// The header is damaged.
    #[error("segment checksum mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Checksum {
        /// The checksum in the header.
        stored: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// A newer version of Margay wrote the segment. Run that version.
    #[error("segment format {found}, this version reads up to {SEGMENT_FORMAT}")]
    Newer {
        /// The format in the header.
        found: u16,
    },
}

impl SegmentHeader {
    /// Encodes the header, padded to its full size.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let layout = Layout {
            magic: MAGIC,
            checksum: U32::ZERO,
            format: U16::new(SEGMENT_FORMAT),
            zero: U16::ZERO,
            log_id: U32::new(self.log_id),
            number: U32::new(self.name.number),
            generation: U32::new(self.name.generation),
            zero_2: U32::ZERO,
            size_bytes: U64::new(self.size_bytes),
            first_sequence: U64::new(self.first_sequence),
            recovery_epoch: U64::new(self.recovery_epoch),
            previous_hash: self.previous_hash.0,
        };
        let mut bytes = layout.as_bytes().to_vec();
        bytes.resize(SEGMENT_HEADER_BYTES, 0);
        let checksum = crc32c::crc32c(&bytes[CHECKSUMMED_FROM..]);
        bytes[8..CHECKSUMMED_FROM].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Parses the header at the start of `bytes`.
    ///
    /// # Errors
    /// Fails if there is no intact header of a known format.
    pub fn parse(bytes: &[u8]) -> Result<Self, SegmentError> {
        let too_short = SegmentError::Short(bytes.len());
        let bytes: &[u8; SEGMENT_HEADER_BYTES] = bytes.first_chunk().ok_or(too_short)?;
        let (layout, _) = Layout::ref_from_prefix(bytes).map_err(|_| too_short)?;
        if layout.magic != MAGIC {
            return Err(if is_all_zeros(bytes) {
                SegmentError::Blank
            } else {
                SegmentError::Magic
            });
        }
        let stored = layout.checksum.get();
        let computed = crc32c::crc32c(&bytes[CHECKSUMMED_FROM..]);
        if stored != computed {
            return Err(SegmentError::Checksum { stored, computed });
        }
        if layout.format.get() > SEGMENT_FORMAT {
            return Err(SegmentError::Newer {
                found: layout.format.get(),
            });
        }
        Ok(Self {
            log_id: layout.log_id.get(),
            name: SegmentName {
                number: layout.number.get(),
                generation: layout.generation.get(),
            },
            size_bytes: layout.size_bytes.get(),
            first_sequence: layout.first_sequence.get(),
            recovery_epoch: layout.recovery_epoch.get(),
            previous_hash: HeaderHash(layout.previous_hash),
        })
    }
}

/// Returns the path of the file of segment `number`.
#[must_use]
pub fn segment_path(log_directory: &Path, number: u32) -> PathBuf {
    log_directory.join(format!("{number:08}.segment"))
}

/// Returns the number of the segment with this file name, or `None` if [`segment_path`] would never produce the name.
pub(crate) fn segment_number(file_name: &str) -> Option<u32> {
    let number = file_name.strip_suffix(".segment")?.parse().ok()?;
    (segment_path(Path::new(""), number) == Path::new(file_name)).then_some(number)
}

/// Returns the directory of a log within the data directory `data_directory`.
///
/// Despite its name, `log_id` is not the random `SegmentHeader::log_id`. It is the number that the node gave the log.
#[must_use]
pub fn log_directory(data_directory: &Path, log_id: u32) -> PathBuf {
    data_directory.join(format!("log-{log_id}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;

    fn header() -> SegmentHeader {
        SegmentHeader {
            log_id: 1,
            name: SegmentName {
                number: 2,
                generation: 3,
            },
            size_bytes: 1 << 26,
            first_sequence: 5,
            recovery_epoch: 6,
            previous_hash: HeaderHash([0xEF; 16]),
        }
    }

    #[test]
    fn the_header_encoding_is_stable() {
        let bytes = header().encode();
        let golden = [
            1, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 5,
            0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0, 0xEF, 0xEF,
        ];
        assert_eq!(bytes.len(), 4096);
        assert_eq!(bytes[..8], *b"MARGAYSG");
        assert_eq!(bytes[12..12 + golden.len()], golden);
        assert_eq!(bytes[8..12], crc32c::crc32c(&bytes[12..]).to_le_bytes());
        assert!(bytes[72..].iter().all(|byte| *byte == 0));
    }

    #[test]
    fn a_header_round_trips() {
        assert_eq!(SegmentHeader::parse(&header().encode()), Ok(header()));
    }

    #[test]
    fn damaged_blank_and_newer_headers_give_different_errors() {
        let mut bytes = header().encode();
        bytes[4000] = 1;
        assert_matches!(
            SegmentHeader::parse(&bytes),
            Err(SegmentError::Checksum { .. })
        );
        assert_eq!(SegmentHeader::parse(&[0; 4096]), Err(SegmentError::Blank));
        let mut newer = header().encode();
        newer[12] = 2;
        let checksum = crc32c::crc32c(&newer[12..]);
        newer[8..12].copy_from_slice(&checksum.to_le_bytes());
        assert_eq!(
            SegmentHeader::parse(&newer),
            Err(SegmentError::Newer { found: 2 })
        );
    }

    #[test]
    fn file_names_are_stable() {
        let directory = log_directory(Path::new("data"), 4);
        assert_eq!(
            segment_path(&directory, 12),
            Path::new("data/log-4/00000012.segment")
        );
    }
}
