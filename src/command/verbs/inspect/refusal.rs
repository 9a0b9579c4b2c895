//! Builds the errors for a data directory that cannot be inspected. The advice in these errors is for a user who wants
//! to read the directory, not to start a node on it.

use super::read_only_disk::ReadOnlyDisk;
use crate::local::data_directory::io_failure;
use margay_engine::codes::{Code, Failure};
use margay_engine::storage::StorageError;
use margay_engine::storage::manifest::ManifestError;
use margay_engine::storage::segment::SegmentError;
use std::io::ErrorKind;
use std::path::Path;

/// Returns the error for a directory that a running server has locked.
pub(super) fn in_use(directory: &Path, process: &str) -> Failure {
    Failure::new(Code::DirectoryLocked)
        .with("directory", directory.display())
        .with("process", process)
        .with("reason", "its server is running and changes the files")
        .remedy("ask the node itself: margay status")
        .remedy("or stop it first, or inspect a copy that was made while it was stopped")
}

/// Returns the error for a directory that changed while it was read, although no process was seen to hold its lock.
pub(super) fn changed_while_read(directory: &Path, changed: &Path) -> Failure {
    Failure::new(Code::DirectoryLocked)
        .with("directory", directory.display())
        .with("changed", changed.display())
        .with(
            "reason",
            "it changed while it was read, so the result is not reliable",
        )
        .remedy("stop its server, which may run in a container, or wait until copying has finished")
}

/// Returns the error for a path that is not the data directory of a node.
pub(super) fn not_a_data_directory(directory: &Path, reason: &str) -> Failure {
    Failure::new(Code::NotFormatted)
        .with("directory", directory.display())
        .with("reason", reason)
        .remedy("name the data directory of the node, as in `margay run --data DIR`")
}

/// Returns the error for a user who has named the folder of a single log instead of its parent, the node's data
/// directory.
pub(super) fn log_folder_given(directory: &Path) -> Failure {
    let parent = directory
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    Failure::new(Code::NotFormatted)
        .with("directory", directory.display())
        .with("reason", "it is one log of a node")
        .remedy(format!(
            "name the directory one level higher: --data {}",
            parent.display()
        ))
}

/// Returns the error for a file that a later version of Margay has written. `found` is the file's format version, and
/// `known` is the newest version that this binary can read.
pub(super) fn newer_format(path: &Path, found: u16, known: u16) -> Failure {
    Failure::new(Code::NewerFormat)
        .with("path", path.display())
        .with("format", found)
        .with("known", format!("up to {known} by this binary"))
        .remedy("inspect it with the version that wrote it, or a later one")
}

/// Checks that `disk` was able to open every existing file that it tried to open. Without this check, a file that the
/// user has no permission to read would be reported as lost.
///
/// # Errors
/// Fails with the path of the first file that could not be opened, and the cause.
pub(super) fn require_readable(disk: &ReadOnlyDisk) -> Result<(), Failure> {
    let Some((path, error)) = disk.take_access_error() else {
        return Ok(());
    };
    if error.kind() != ErrorKind::PermissionDenied {
        return Err(io_failure(&path, &error));
    }
    Err(Failure::new(Code::PermissionDenied)
        .with("path", path.display())
        .with("user", rustix::process::geteuid().as_raw())
        .remedy("run this as the user of the node, or as root; it writes nothing"))
}

/// Converts an error of the storage layer into the error for the user.
pub(super) fn storage_failure(directory: &Path, error: &StorageError) -> Failure {
    match error {
        StorageError::Segment {
            cause: SegmentError::Newer { found },
            ..
        } => newer_format(
            directory,
            *found,
            margay_engine::storage::segment::SEGMENT_FORMAT,
        ),
        StorageError::Manifest {
            directory,
            cause: ManifestError::Newer { found, known },
        } => newer_format(directory, *found, *known),
        StorageError::Write { .. }
        | StorageError::Io { .. }
        | StorageError::Unreadable { .. }
        | StorageError::OutOfSpace
        | StorageError::Manifest { .. }
        | StorageError::Segment { .. }
        | StorageError::Record { .. }
        | StorageError::Misplaced { .. }
        | StorageError::Absent { .. } => Failure::new(Code::DirectoryFailed)
            .with("directory", directory.display())
            .with("reason", error),
    }
}
