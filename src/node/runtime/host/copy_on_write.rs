//! Prevents the file system from using copy-on-write for the files of a node's write-ahead logs.
//!
//! A log can be written on a full disk, because it overwrites space that it has preallocated. But in these cases even
//! an overwrite needs free space:
//!
//! * The file is on btrfs, and lacks the `NOCOW` attribute.
//! * The file is on btrfs or XFS, and shares its blocks with a copy or a snapshot.
//! * The file is a copy, and has holes where the original had preallocated space.
//!
//! This module sets `NOCOW` on the node's folders, fills the holes, and unshares the blocks.

use super::devices::{Mount, folder_per_file_system, log_folders};
use margay_engine::storage::manifest::{FILE_NAMES, NODES_FILE_NAMES};
use rustix::fs::{FallocateFlags, IFlags, fallocate, ioctl_getflags, ioctl_setflags, statvfs};
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The free space that unsharing needs in addition to the size of the shared blocks.
const MARGIN_BYTES: u64 = 64 << 20;

/// Turns copy-on-write off for a folder, as `chattr +C` does. New files in the folder inherit the attribute. Errors are
/// ignored, because file systems without this attribute reject it.
pub fn turn_off(folder: &Path) {
    if let Ok(folder) = File::open(folder)
        && let Ok(flags) = ioctl_getflags(&folder)
        && !flags.contains(IFlags::NOCOW)
    {
        let _ = ioctl_setflags(&folder, flags | IFlags::NOCOW);
    }
}

/// Tries to ensure that the logs and manifests (metadata files) in the data directory `data` can be overwritten without
/// free disk space. To that end, turns copy-on-write off for their folders, fills holes in the files, and unshares
/// their blocks.
///
/// Returns `None` on success, or else the reason why writes still need free space.
pub fn make_overwritable(data: &Path) -> Option<String> {
    let fs_type_of = |path: &Path| Mount::containing(path).map(|it| it.file_system);
    let fs_types = Vec::from_iter(
        folder_per_file_system(data)
            .iter()
            .filter_map(|it| fs_type_of(it)),
    );
    let always_copies = |kind: &&String| ["zfs", "bcachefs", "nilfs2"].contains(&kind.as_str());
    if let Some(kind) = fs_types.iter().find(always_copies) {
        return Some(format!("{kind} always does"));
    }
    turn_off(data);
    log_folders(data).for_each(|it| turn_off(&it));
    let manifests = FILE_NAMES
        .into_iter()
        .chain(NODES_FILE_NAMES)
        .map(|it| data.join(it));
    let (mut to_allocate, mut missing_bytes) = (Vec::new(), 0);
    for path in manifests.chain(log_files(data, usize::MAX)) {
        // A file that cannot be opened is reported later, by recovery.
        let Ok(file) = File::open(&path) else {
            continue;
        };
        if fs_types.iter().any(|kind| kind == "btrfs")
            && ioctl_getflags(&file).is_ok_and(|it| !it.contains(IFlags::NOCOW))
            && fs_type_of(&path).is_some_and(|kind| kind == "btrfs")
        {
            return Some(format!("{} lacks the attribute C", path.display()));
        }
        // `blocks` counts the allocated space in units of 512 bytes.
        let hole_bytes = file
            .metadata()
            .map_or(0, |it| it.len().saturating_sub(it.blocks() * 512));
        for (bytes, mode) in [
            (hole_bytes, FallocateFlags::empty()),
            (count_shared_bytes(&file), FallocateFlags::UNSHARE_RANGE),
        ] {
            to_allocate.extend((bytes > 0).then(|| (path.clone(), mode)));
            missing_bytes += bytes;
        }
    }
    let free_bytes = statvfs(data).map_or(0, |it| it.f_bavail.saturating_mul(it.f_frsize));
    let has_shared = to_allocate.iter().any(|(_, mode)| !mode.is_empty());
    let needed_bytes = missing_bytes + if has_shared { MARGIN_BYTES } else { 0 };
    // Allocate nothing unless there is space for all files. A partial allocation would fill the disk, while the
    // remaining files would still need free space for their writes.
    let allocated =
        to_allocate
            .iter()
            .try_for_each(|(path, mode)| match free_bytes < needed_bytes {
                true => Err(io::ErrorKind::StorageFull.into()),
                false => allocate(path, *mode),
            });
    let mib = missing_bytes.div_ceil(1 << 20);
    allocated
        .err()
        .map(|error| format!("{mib} MiB are holes, or shared with a copy: {error}"))
}

/// Returns the paths of the files in the first `log_count` log folders of the data directory `data`.
pub fn log_files(data: &Path, log_count: usize) -> impl Iterator<Item = PathBuf> {
    let entries = log_folders(data)
        .take(log_count)
        .flat_map(fs::read_dir)
        .flatten()
        .flatten();
    entries.map(|it| it.path()).filter(|it| it.is_file())
}

/// Calls `fallocate` on the whole file, and syncs it. Depending on `mode`, this fills holes or unshares blocks.
fn allocate(path: &Path, mode: FallocateFlags) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    fallocate(&file, mode, 0, file.metadata()?.len())?;
    file.sync_all()
}

/// The number of extents that one call of the ioctl `FIEMAP` requests. That ioctl lists the extents of a file.
const EXTENTS_PER_CALL: u32 = 32;

/// `struct fiemap` of Linux.
#[derive(Default)]
#[repr(C)]
struct ExtentMap {
    start: u64,
    length: u64,
    flags: u32,
    mapped_count: u32,
    extent_count: u32,
    reserved: u32,
    extents: [Extent; EXTENTS_PER_CALL as usize],
}

/// `struct fiemap_extent` of Linux.
#[derive(Default)]
#[repr(C)]
struct Extent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved: [u64; 2],
    flags: u32,
    padding: [u32; 3],
}

/// Returns how many bytes of `file` are in extents that are shared with another file or a snapshot. Returns zero if the
/// file system does not report this.
fn count_shared_bytes(file: &File) -> u64 {
    /// `FS_IOC_FIEMAP` of Linux. The opcode encodes the size of `struct fiemap` without its extents, which is 32 bytes.
    const FIEMAP: Opcode = opcode::read_write::<[u8; 32]>(b'f', 11);
    /// `FIEMAP_EXTENT_SHARED` of Linux.
    const SHARED: u32 = 0x2000;
    let (mut start, mut shared_bytes) = (0, 0);
    loop {
        let mut map = ExtentMap {
            start,
            length: u64::MAX - start,
            extent_count: EXTENTS_PER_CALL,
            ..ExtentMap::default()
        };
        // SAFETY: `map` has the kernel's layout, and its array holds `extent_count` extents.
        let result = unsafe { ioctl(file, Updater::<FIEMAP, ExtentMap>::new(&mut map)) };
        for extent in map.extents.iter().take(map.mapped_count as usize) {
            shared_bytes += if extent.flags & SHARED == 0 {
                0
            } else {
                extent.length
            };
            start = extent.logical + extent.length;
        }
        if result.is_err() || map.mapped_count < EXTENTS_PER_CALL || start <= map.start {
            return shared_bytes;
        }
    }
}
