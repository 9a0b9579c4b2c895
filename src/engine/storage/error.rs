//! The errors of storage. Each variant says what the caller can conclude and what helps.

use crate::storage::format::manifest_header::ManifestError;
use crate::storage::format::record::RecordError;
use crate::storage::format::segment::SegmentError;
use margay_types::{GroupId, Index};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Why storage did not do what was requested.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StorageError {
    /// A durable write failed or was short. Its data may or may not be on the disk. Nothing more is written to this log
    /// in this process life, and the shard stops. Restart the node when the device works again.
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
    /// An operation of cold work failed and had no effect. The log continues, unless the operation was a sync or a
    /// change of a manifest.
    #[error("cannot {action} {}: {cause}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error from the device.
        cause: Arc<io::Error>,
    },
    /// There is no memory or no segment left for a write that cannot wait. The caller ignored
    /// [`super::log::Log::make_room`]. The shard stops before it promises anything. Free disk space and restart.
    #[error("no space left for a write that cannot be postponed")]
    OutOfSpace,
    /// Both copies of a manifest are bad, or one is of a newer version. Nothing was changed. Run the newer version. If
    /// both copies are damaged, keep the directory and leave the node down.
    #[error("manifest of {}: {cause}", directory.display())]
    Manifest {
        /// The directory of the copies.
        directory: PathBuf,
        /// Why the manifest cannot be used.
        cause: ManifestError,
    },
    /// The header of a segment is bad, or of a newer version. If it is bad, repair the segment's data from other
    /// members. If it is newer, run that version.
    #[error("segment {segment}: {cause}")]
    Segment {
        /// Number of the segment.
        segment: u32,
        /// Why the header cannot be used.
        cause: SegmentError,
    },
    /// A durable record is damaged. The entry must be repaired from other members. Until then, the replica neither
    /// applies nor serves anything after it.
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
    /// The index of the log points to a place with another record. Treat this as damage.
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
    /// The log does not have these entries any more, or never had them. Request a stream.
    #[error("this log has no entry {index} of group {group}")]
    Absent {
        /// The group of the entries.
        group: GroupId,
        /// Index of the first missing entry.
        index: Index,
    },
}

impl StorageError {
    /// Wraps the error of an operation on a file.
    #[must_use]
    pub fn io(action: &'static str, path: &Path, cause: io::Error) -> Self {
        Self::Io {
            action,
            path: path.to_owned(),
            cause: Arc::new(cause),
        }
    }

    /// The segment whose data are not as they were written, if that is the reason.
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

    /// Is this only the result of the node's shutdown, after which its disk starts no more operations?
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
