//! Encodes and parses the body of a log's manifest, which lists the log's files.
//!
//! A log is a series of *batches*. Each batch is one durable write, and is numbered by its *sequence*. Batches are
//! stored in files of a fixed size, the *segments*. The manifest tells recovery which files must exist. It lists the
//! segments in use, and the *spares*: segments that are ready for use. A spare is either a new file, or a freed segment
//! whose old contents no longer count. The manifest is stored twice, in two files.
//!
//! ```text
//!  0        4         8                16              24
//!  ┌────────┬─────────┬────────────────┬───────────────┬─────────┬─────────┬─────
//!  │ log id │# entries│ segment bytes  │ zero          │ entry 0 │ entry 1 │ ...
//!  │ u32    │ u32     │ u64            │ u64           │ 40 B    │ 40 B    │
//!  └────────┴─────────┴────────────────┴───────────────┴─────────┴─────────┴─────
//!  entry:
//!  0        4            8                16              24
//!  ┌────────┬────────────┬────────────────┬───────────────┬─────────────────────────────────┐
//!  │ number │ generation │ first sequence │ last sequence │ hash of the last batch's header │
//!  │ u32    │ u32        │ u64            │ u64           │ 16 B                            │
//!  └────────┴────────────┴────────────────┴───────────────┴─────────────────────────────────┘
//! ```
//!
//! A spare is listed before it is used, so the log can switch to it without writing the manifest. The sequences and the
//! hash in its entry are zero at first. Once the segment is full, the next write of the manifest fills them in.
//!
//! The header of every batch and segment contains the log id. The id is derived from a random secret when the log is
//! created, and is never sent over the network. It must stay secret because recovery scans for batch headers among
//! bytes that include clients' data. A client that knew the id could store a value that recovery mistakes for a batch.

use crate::limits;
use crate::storage::format::manifest_header::{MANIFEST_HEADER_BYTES, ManifestError};
use crate::storage::format::names::{HeaderHash, SegmentName};
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The prefix of the name of a log's directory. The log's number follows it.
pub const LOG_DIRECTORY_PREFIX: &str = "log-";

/// The newest format of a log's manifest that this version reads. Its layout is the same as in format 1. A new log gets
/// format 1, and an existing log keeps its format.
pub const FORMAT: u16 = 2;
/// The size of each of the manifest's two files, in bytes.
pub const FILE_BYTES: usize =
    (MANIFEST_HEADER_BYTES + size_of::<HeaderLayout>() + limits::SEGMENTS_MAX * ENTRY_BYTES)
        .next_multiple_of(limits::WRITE_UNIT_BYTES);

const ENTRY_BYTES: usize = 40;
const _: () = assert!(size_of::<EntryLayout>() == ENTRY_BYTES);

/// The entry for one segment in a log's manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentEntry {
    /// The number of the segment's file, and its generation, which counts the uses of that file.
    pub name: SegmentName,
    /// The range of batches in the segment, if the segment was already full when the manifest was written.
    pub full: Option<FullSegment>,
}

/// The range of batches in a full segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FullSegment {
    /// The sequence of the segment's first batch; never 0.
    pub first_sequence: u64,
    /// The sequence of the segment's last batch.
    pub last_sequence: u64,
    /// The hash of the header of the segment's last batch.
    pub last_hash: HeaderHash,
}

impl FullSegment {
    /// Creates the range of batches `first..=last`. `hash` is the hash of the last batch's header. Panics if the range
    /// is empty or starts at 0.
    #[must_use]
    pub(crate) fn new(first: u64, last: u64, hash: HeaderHash) -> Self {
        assert!(
            first > 0 && first <= last,
            "a segment from batch {first} to {last}"
        );
        Self {
            first_sequence: first,
            last_sequence: last,
            last_hash: hash,
        }
    }
}

/// The content of a log's manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogManifest {
    /// The random id that the log writes into the headers of its batches and segments.
    pub log_id: u32,
    /// Size of each segment.
    pub segment_bytes: u64,
    /// All segments, including spares, sorted by number.
    pub segments: Vec<SegmentEntry>,
}

/// The on-disk layout of the start of the body, as drawn in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct HeaderLayout {
    log_id: U32,
    entries: U32,
    segment_bytes: U64,
    zero: U64,
}

/// The on-disk layout of one segment's entry, as drawn in the module documentation.
#[derive(Clone, Copy, FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct EntryLayout {
    number: U32,
    generation: U32,
    first_sequence: U64,
    last_sequence: U64,
    last_hash: [u8; 16],
}

impl LogManifest {
    /// Encodes the manifest's body, without the header that all manifests share.
    ///
    /// # Panics
    /// Panics if there are too many segments for the file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        assert!(
            self.segments.len() <= limits::SEGMENTS_MAX,
            "more segments than a manifest holds"
        );
        let entries = u32::try_from(self.segments.len()).expect("at most SEGMENTS_MAX");
        let header = HeaderLayout {
            log_id: U32::new(self.log_id),
            entries: U32::new(entries),
            segment_bytes: U64::new(self.segment_bytes),
            zero: U64::ZERO,
        };
        let mut bytes = header.as_bytes().to_vec();
        for segment in &self.segments {
            let full = segment.full.unwrap_or(FullSegment {
                first_sequence: 0,
                last_sequence: 0,
                last_hash: HeaderHash::ZERO,
            });
            let entry = EntryLayout {
                number: U32::new(segment.name.number),
                generation: U32::new(segment.name.generation),
                first_sequence: U64::new(full.first_sequence),
                last_sequence: U64::new(full.last_sequence),
                last_hash: full.last_hash.0,
            };
            bytes.extend_from_slice(entry.as_bytes());
        }
        bytes
    }

    /// Parses the body of a log's manifest.
    ///
    /// # Errors
    /// Returns `ManifestError::InvalidBody` if the bytes are not a valid body.
    pub fn parse(body: &[u8]) -> Result<Self, ManifestError> {
        let (header, entries) =
            HeaderLayout::ref_from_prefix(body).map_err(|_| ManifestError::InvalidBody)?;
        let count =
            usize::try_from(header.entries.get()).map_err(|_| ManifestError::InvalidBody)?;
        if count > limits::SEGMENTS_MAX || entries.len() != count * ENTRY_BYTES {
            return Err(ManifestError::InvalidBody);
        }
        let segments = entries.as_chunks().0.iter().map(parse_entry);
        let segments = segments
            .collect::<Option<Vec<_>>>()
            .ok_or(ManifestError::InvalidBody)?;
        let is_sorted = segments.is_sorted_by(|a, b| a.name.number < b.name.number);
        let (log_id, segment_bytes) = (header.log_id.get(), header.segment_bytes.get());
        match is_sorted {
            true => Ok(Self {
                log_id,
                segment_bytes,
                segments,
            }),
            false => Err(ManifestError::InvalidBody),
        }
    }
}

fn parse_entry(bytes: &[u8; ENTRY_BYTES]) -> Option<SegmentEntry> {
    let entry = EntryLayout::ref_from_bytes(bytes).ok()?;
    let full = FullSegment {
        first_sequence: entry.first_sequence.get(),
        last_sequence: entry.last_sequence.get(),
        last_hash: HeaderHash(entry.last_hash),
    };
    Some(SegmentEntry {
        name: SegmentName {
            number: entry.number.get(),
            generation: entry.generation.get(),
        },
        full: (full.first_sequence > 0).then_some(full),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> LogManifest {
        let full = FullSegment {
            first_sequence: 5,
            last_sequence: 6,
            last_hash: HeaderHash([0xAA; 16]),
        };
        LogManifest {
            log_id: 1,
            segment_bytes: 1 << 26,
            segments: vec![
                SegmentEntry {
                    name: SegmentName {
                        number: 3,
                        generation: 4,
                    },
                    full: Some(full),
                },
                SegmentEntry {
                    name: SegmentName {
                        number: 7,
                        generation: 1,
                    },
                    full: None,
                },
            ],
        }
    }

    #[test]
    fn the_log_manifest_encoding_is_stable() {
        let mut golden = vec![
            1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
        ];
        golden.extend([
            3, 0, 0, 0, 4, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0,
        ]);
        golden.extend([0xAA; 16]);
        golden.extend([7, 0, 0, 0, 1, 0, 0, 0]);
        golden.extend([0; 32]);
        assert_eq!(manifest().encode(), golden);
        assert_eq!(FILE_BYTES, 163_840 + 4096);
    }

    #[test]
    fn a_manifest_round_trips_and_truncations_are_refused() {
        let bytes = manifest().encode();
        assert_eq!(LogManifest::parse(&bytes), Ok(manifest()));
        for length in 0..bytes.len() {
            assert_eq!(
                LogManifest::parse(&bytes[..length]),
                Err(ManifestError::InvalidBody)
            );
        }
    }

    #[test]
    fn one_segment_listed_twice_is_refused() {
        let mut duplicated = manifest();
        duplicated.segments[1].name.number = 3;
        assert_eq!(
            LogManifest::parse(&duplicated.encode()),
            Err(ManifestError::InvalidBody)
        );
    }
}
