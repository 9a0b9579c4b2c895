//! Defines the errors of storage.
//!
//! Most errors locate a problem in the log. A log is a series of *batches*, each written by one durable write and
//! numbered by its *sequence*. The batches contain records, and are stored in numbered files, the *segments*.

use crate::storage::format::manifest_header::ManifestError;
use crate::storage::format::record::RecordError;
use crate::storage::format::segment::SegmentError;
use margay_types::{GroupId, Index};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The reason why a storage operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StorageError {
    /// A durable write failed or was short. Its data may or may not be on the disk. Nothing more is written to this log
    /// until the process restarts, and the shard stops. Restart the node when the device works again.
    #[error(
        "write of batch {sequence} to segment {segment} at offset {offset_bytes} failed: {cause}"
    )]
    Write {
        /// Sequence of the batch.
        sequence: u64,
        /// Number of the segment.
        segment: u32,
        /// Offset of the batch in the segment.
        offset_bytes: u64,
        /// The error from the device.
        cause: Arc<io::Error>,
    },
    /// A file operation failed at startup or in background work. If it was a sync or a change of a manifest (see
    /// `Manifest`), the change may or may not be durable. After any other operation, a running log continues as if that
    /// operation had not been attempted.
    #[error("cannot {action} {}: {cause}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error from the device.
        cause: Arc<io::Error>,
    },
    /// There is no buffer or no preallocated segment left for a write that cannot be postponed. The caller should have
    /// checked with [`super::log::Log::make_space`] first. The shard stops without acknowledging the write. Free disk
    /// space and restart.
    #[error("no space left for a write that cannot be postponed")]
    OutOfSpace,
    /// A manifest (a metadata file that is stored in two copies) cannot be used, and was left unchanged. If a newer
    /// version of Margay wrote it, run that version. If both copies are damaged, keep the directory and leave the node
    /// down.
    #[error("manifest of {}: {cause}", directory.display())]
    Manifest {
        /// The directory of the copies.
        directory: PathBuf,
        /// Why the manifest cannot be used.
        cause: ManifestError,
    },
    /// The header of a segment cannot be used. If the header is damaged, the segment's data must be repaired from other
    /// members. If a newer version of Margay wrote it, run that version.
    #[error("segment {segment}: {cause}")]
    Segment {
        /// Number of the segment.
        segment: u32,
        /// Why the header cannot be used.
        cause: SegmentError,
    },
    /// The durable record of an entry is damaged. A replica that still has to apply the entry cannot continue until it
    /// is repaired from other members.
    #[error(
        "entry {index} of group {group} in segment {segment} at offset {offset_bytes}: {cause}"
    )]
    Record {
        /// The group of the entry.
        group: GroupId,
        /// Index of the entry.
        index: Index,
        /// Number of the segment.
        segment: u32,
        /// Offset in the segment at which the read began.
        offset_bytes: u64,
        /// Why the record cannot be used.
        cause: RecordError,
    },
    /// The device cannot read a part of a segment. Treat this as damage.
    #[error("cannot read segment {segment} at offset {offset_bytes}: {cause}")]
    Unreadable {
        /// Number of the segment.
        segment: u32,
        /// Offset in the segment at which the read began.
        offset_bytes: u64,
        /// The error from the device.
        cause: Arc<io::Error>,
    },
    /// The log's in-memory index points to a location that holds a different record. Treat this as damage.
    #[error("entry {index} of group {group} is not in segment {segment} at offset {offset_bytes}")]
    Misplaced {
        /// The group of the entry.
        group: GroupId,
        /// Index of the entry.
        index: Index,
        /// Number of the segment.
        segment: u32,
        /// Offset in the segment at which the read began.
        offset_bytes: u64,
    },
    /// The log no longer has the requested entries, or never had them. A member that needs them must be sent a
    /// checkpoint instead.
    #[error("this log has no entry {index} of group {group}")]
    Absent {
        /// The group of the entries.
        group: GroupId,
        /// Index of the first missing entry.
        index: Index,
    },
}

impl StorageError {
    /// Creates an `Io` error for the operation `action` on the file or directory `path`.
    #[must_use]
    pub fn io(action: &'static str, path: &Path, cause: io::Error) -> Self {
        Self::Io {
            action,
            path: path.to_owned(),
            cause: Arc::new(cause),
        }
    }

    /// Returns the segment's number if this error means that a segment's data cannot be read back as it was written.
    /// That includes a segment header of a newer format.
    #[must_use]
    pub fn damaged_segment(&self) -> Option<u32> {
        match self {
            Self::Segment { segment, .. }
            | Self::Record { segment, .. }
            | Self::Misplaced { segment, .. } => Some(*segment),
            Self::Unreadable { segment, .. } => (!self.is_cancelled()).then_some(*segment),
            Self::Write { .. }
            | Self::Io { .. }
            | Self::OutOfSpace
            | Self::Manifest { .. }
            | Self::Absent { .. } => None,
        }
    }

    /// Returns whether the operation failed only because the node is shutting down, and so starts no more disk
    /// operations.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        match self {
            Self::Io { cause, .. } | Self::Unreadable { cause, .. } => {
                cause.raw_os_error() == Some(libc::ECANCELED)
            }
            Self::Write { .. }
            | Self::OutOfSpace
            | Self::Manifest { .. }
            | Self::Segment { .. }
            | Self::Record { .. }
            | Self::Misplaced { .. }
            | Self::Absent { .. } => false,
        }
    }
}
