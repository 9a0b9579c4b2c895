//! Creates the files of a log, which are called *segments*, and fills them with zeros. Also creates new logs.
//!
//! The file system records which parts of a preallocated file have been written. So the first write to each part also
//! causes a metadata write, and a durable write waits for both. To avoid that delay, a segment is *filled* with zeros
//! once before it is used. The zeros are written in small *pieces*.
//!
//! Each segment has a *generation*, a number that increases each time its file is reused. Generation 0 marks a segment
//! as unfilled. From generation 1 on, a segment counts as filled.
//!
//! A new log gets two segments of generation 0: one to start in, and one for emergencies. Their space is only
//! allocated, so that the log can start at once. If the file system lacks `fallocate`, they are written with zeros
//! instead. [`super::spares`] fills further segments while the log is already in use.
//!
//! Filling stops early if the log uses segments faster than they can be filled, because filling would then double the
//! amount written. The partly filled segment still gets generation 1, and the log's own large writes cover the rest of
//! the file.

use crate::limits;
use crate::storage::background::IoClass;
use crate::storage::device::block::Block;
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::{LogManifest, SegmentEntry};
use crate::storage::format::names::SegmentName;
use crate::storage::format::segment::segment_path;
use crate::storage::manifest::{ManifestFiles, ManifestKind};
use crate::storage::options::LogOptions;
use std::io;
use std::path::Path;

/// How filling continues after a piece has been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FillPace {
    /// The next piece is written without a pause.
    AtOnce,
    /// The next piece is written when the allowance for background I/O permits it.
    Paced,
    /// Filling ends early. The rest of the file is only allocated, and also reads as zeros.
    Stop,
}

/// Creates a segment file, fills it with zeros and syncs it. `pace` is called after each piece. `FillPace::Stop` is
/// ignored if the file system cannot allocate space without writing it.
///
/// If a file already exists at `path`, it is removed first. For example, an interrupted filling or removal leaves such
/// a file behind.
pub(crate) async fn fill<D: Disk>(
    disk: &D,
    path: &Path,
    size_bytes: u64,
    pace: impl Fn() -> FillPace,
) -> io::Result<D::File> {
    let (file, is_allocated) = allocate(disk, path, size_bytes).await?;
    let pace = || match pace() {
        FillPace::Stop if !is_allocated => FillPace::AtOnce,
        pace @ (FillPace::AtOnce | FillPace::Paced | FillPace::Stop) => pace,
    };
    write_zeros(disk, &file, size_bytes, pace).await?;
    Ok(file)
}

/// Creates a file, and tries to allocate `size_bytes` for it. Returns the file, and whether the space was allocated. On
/// a file system without `fallocate`, only writing allocates space.
///
/// Until the file and its directory are synced, a crash may undo its creation.
async fn allocate<D: Disk>(disk: &D, path: &Path, size_bytes: u64) -> io::Result<(D::File, bool)> {
    let folder = path.parent().unwrap_or(path);
    if disk.free_bytes(folder).await? < size_bytes {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let file = match disk.open(path, OpenMode::New).await {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            disk.remove(path).await?;
            disk.open(path, OpenMode::New).await?
        }
        opened => opened?,
    };
    match disk.allocate(&file, size_bytes).await {
        Ok(()) => Ok((file, true)),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok((file, false)),
        Err(error) => Err(quota_as_full(error)),
    }
}

/// Writes zeros to a segment file in small pieces, and syncs it. `pace` is called after each piece, and may end the
/// filling early.
pub(crate) async fn write_zeros<D: Disk>(
    disk: &D,
    file: &D::File,
    size_bytes: u64,
    pace: impl Fn() -> FillPace,
) -> io::Result<()> {
    let mut zeros = Block::with_capacity(limits::FILL_STEP_BYTES);
    zeros.append_zeros(limits::FILL_STEP_BYTES);
    let zeros = zeros.as_slice();
    let mut offset = 0;
    while offset < size_bytes {
        let left = usize::try_from(size_bytes - offset).unwrap_or(usize::MAX);
        let piece = zeros.part(0..left.min(zeros.len()));
        let length = piece.len();
        let written = disk.write(file, offset, piece).await;
        if written.map_err(quota_as_full)? != length {
            return Err(io::ErrorKind::StorageFull.into());
        }
        offset += length as u64;
        if pace() == FillPace::Stop {
            break;
        }
        let is_urgent = || pace() != FillPace::Paced;
        disk.pace(IoClass::Maintenance, length, is_urgent).await?;
    }
    disk.sync(file).await.map_err(quota_as_full)
}

/// Converts an exhausted quota into the error for a full disk. The disk itself may still have free space, but the
/// remedy is the same: provide more space.
fn quota_as_full(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::QuotaExceeded {
        io::Error::new(io::ErrorKind::StorageFull, error)
    } else {
        error
    }
}

/// Creates a new, empty log in `directory`. The directory, the first segments and the manifest (the log's list of
/// segments) are durable when this returns.
///
/// Do not call this on a directory that already contains a log. The call would fail, but only after it has replaced
/// that log's first segments.
///
/// # Errors
/// Fails if the disk fails or is full, or if the directory already contains a manifest.
pub async fn format_log<D: Disk>(
    disk: &D,
    directory: &Path,
    log_id: u32,
    options: &LogOptions,
) -> Result<(), StorageError> {
    options.assert_valid();
    let failed = |action, error| StorageError::io(action, directory, error);
    disk.create_directory(directory)
        .await
        .map_err(|error| failed("create", error))?;
    let mut segments = Vec::new();
    for number in (1..).take(1 + limits::RESERVE_SEGMENTS) {
        let path = segment_path(directory, number);
        let failed = |action, error| StorageError::io(action, &path, error);
        let allocated = allocate(disk, &path, options.segment_bytes).await;
        let (file, is_allocated) = allocated.map_err(|error| failed("reserve", error))?;
        let synced = match is_allocated {
            true => disk.sync(&file).await,
            false => write_zeros(disk, &file, options.segment_bytes, || FillPace::AtOnce).await,
        };
        synced.map_err(|error| failed("sync", error))?;
        let name = SegmentName {
            number,
            generation: 0,
        };
        segments.push(SegmentEntry { name, full: None });
    }
    disk.sync_directory(directory)
        .await
        .map_err(|error| failed("sync", error))?;
    let body = LogManifest {
        log_id,
        segment_bytes: options.segment_bytes,
        segments,
    }
    .encode();
    ManifestFiles::create(disk.clone(), directory, ManifestKind::Log, body).await?;
    if let Some(parent) = directory.parent() {
        let synced = disk.sync_directory(parent).await;
        synced.map_err(|error| StorageError::io("sync", parent, error))?;
    }
    Ok(())
}
