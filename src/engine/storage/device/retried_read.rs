//! Tells the errors of the process from those of the medium, and repeats a read that the kernel has refused for lack of
//! memory.
//!
//! Such an error says nothing about the medium. If it counted as damage, a short lack of memory would make the node
//! discard intact replicas.

use crate::storage::device::block::Block;
use crate::storage::device::disk::Disk;
use std::io::{self, ErrorKind};
use std::time::Duration;

/// The pause before a read is repeated.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a read is repeated before its error is returned.
/// Test: `a_read_that_lacks_memory_is_repeated_and_never_counts_as_damage`.
const RETRIES_MAX: usize = 100;

/// The Linux error number for too many open files in this process.
const EMFILE: i32 = 24;
/// The Linux error number for too many open files in the whole system.
const ENFILE: i32 = 23;

/// Returns whether the error concerns this process or its environment, and not the file's content. Examples are missing
/// permissions, a read-only mount and too many open files.
#[must_use]
pub fn is_process_error(error: &io::Error) -> bool {
    let is_out_of_descriptors = matches!(error.raw_os_error(), Some(ENFILE | EMFILE));
    is_out_of_descriptors
        || is_shortage(error)
        || matches!(
            error.kind(),
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
        )
}

/// Returns whether the kernel has refused an operation because it lacks memory or other resources.
#[must_use]
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::OutOfMemory | ErrorKind::WouldBlock)
}

/// Reads like [`Disk::read`], and tries again for some seconds while the error `is_shortage`.
pub(crate) async fn read_with_retries<D: Disk>(
    disk: &D,
    file: &D::File,
    offset_bytes: u64,
    buffer: Block,
) -> (io::Result<usize>, Block) {
    let (mut result, mut buffer) = disk.read(file, offset_bytes, buffer).await;
    for _ in 0..RETRIES_MAX {
        if !result.as_ref().is_err_and(is_shortage) || disk.pause(PAUSE).await.is_err() {
            break;
        }
        (result, buffer) = disk.read(file, offset_bytes, buffer).await;
    }
    (result, buffer)
}
