//! Defines the errors of storage.
//!
//! Most errors locate a problem in the log. A log is a series of *batches* of records. Each batch is one durable write,
//! and is numbered by its *sequence*. Batches are stored in numbered files, the *segments*. A *manifest* is a metadata
//! file that is stored in two copies.

use crate::storage::device::retried_read::is_shortage;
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
    /// The write of a batch failed or was short. Its data may or may not be on the disk. The log accepts no more
    /// writes, and the thread that owns it (the shard) stops. Restart the node when the device works again.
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
    /// A file operation failed at startup or in background work.
    ///
    /// After a failed sync or a failed update of a manifest, it is unknown whether the data is durable. After any other
    /// failed operation, a running log continues as if the operation had not been attempted.
    #[error("cannot {action} {}: {cause}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error from the device.
        cause: Arc<io::Error>,
    },
    /// A write cannot be postponed, but the log has no buffer or no preallocated segment left for it. The shard stops
    /// without acknowledging the write. Free disk space and restart the node.
    ///
    /// Callers avoid this error by checking with [`super::log::Log::make_space`] before they append.
    #[error("no space left for a write that cannot be postponed")]
    OutOfSpace,
    /// A manifest cannot be used. Its files were left unchanged. If a newer version of Margay wrote the manifest, run
    /// that version. If both copies are damaged, do not restart the node, and do not delete its directory.
    #[error("manifest of {}: {cause}", directory.display())]
    Manifest {
        /// The directory that holds the manifest's two copies.
        directory: PathBuf,
        /// Why the manifest cannot be used.
        cause: ManifestError,
    },
    /// The header of a segment cannot be used. Recovery returns this if a newer version of Margay wrote the header. Run
    /// that version.
    #[error("segment {segment}: {cause}")]
    Segment {
        /// Number of the segment.
        segment: u32,
        /// Why the header cannot be used.
        cause: SegmentError,
    },
    /// The durable record of an entry, or of a part of a checkpoint, is damaged. A replica that still has to apply the
    /// record cannot continue until it is repaired from other members.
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
    /// The device cannot read a part of a segment. It counts as damaged, unless the read was cancelled or lacked
    /// memory.
    #[error("cannot read segment {segment} at offset {offset_bytes}: {cause}")]
    Unreadable {
        /// Number of the segment.
        segment: u32,
        /// Offset in the segment at which the read began.
        offset_bytes: u64,
        /// The error from the device.
        cause: Arc<io::Error>,
    },
    /// The log's in-memory index gives a location for an entry or a part of a checkpoint, but a different record is
    /// stored there. The segment counts as damaged.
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
    /// The log no longer has the requested entries or checkpoint, or never had them. A member that needs such entries
    /// must be sent a checkpoint instead.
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

    /// Returns the number of the segment that this error shows to be damaged, if any. A segment whose header has a
    /// newer format also counts as damaged.
    #[must_use]
    pub fn damaged_segment(&self) -> Option<u32> {
        match self {
            Self::Segment { segment, .. }
            | Self::Record { segment, .. }
            | Self::Misplaced { segment, .. } => Some(*segment),
            Self::Unreadable { segment, cause, .. } => {
                (!self.is_cancelled() && !is_shortage(cause)).then_some(*segment)
            }
            Self::Write { .. }
            | Self::Io { .. }
            | Self::OutOfSpace
            | Self::Manifest { .. }
            | Self::Absent { .. } => None,
        }
    }

    /// Returns whether the operation was cancelled because the node is shutting down. Such an error does not indicate a
    /// fault of the disk.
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
