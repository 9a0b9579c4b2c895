//! Tests whether the disk of a data directory supports direct I/O, and whether its synchronous writes (`O_DSYNC` or an
//! equivalent) really survive a power failure.
//!
//! The probe writes a small file, and times both plain and synchronous writes. It blocks, so it runs before the node
//! starts to serve. It classifies durability as follows:
//!
//! * *Proven*: synchronous writes use forced unit access (FUA), or their timing shows a cache flush. The timing shows a
//!   flush if, with direct I/O, a synchronous write takes at least 1.5 times as long as a plain write. In an array,
//!   this evidence counts only for the disks to which the kernel sends flushes.
//! * *Reported*: a physical disk reports a write-through cache. The kernel then sends no flush that the probe could
//!   observe. This is weaker than a proof, because any user who may write to `/sys` can change the reported value.
//! * *Unproven*: all other cases. A virtual disk that merely reports a write-through cache is unproven, because it
//!   would report the same if its hypervisor never flushed. A file system with a [`Hazard`] is always unproven.
//!
//! A node may have several logs on different file systems, and a file system may span several disks. Each disk is
//! classified separately. The worst result counts, because a node that loses any of its logs has lost acknowledged
//! commands.

pub(super) mod write_cache;

use super::devices::{Mount, folder_per_file_system};
use super::directory_lock;
use super::root::HostRoot;
use crate::config::DirectIo;
use crate::runtime::clock::BootClock;
use crate::runtime::error::RuntimeError;
use margay_engine::codes::Code;
use margay_engine::limits::WRITE_UNIT_BYTES;
use margay_engine::shard::Clock;
use margay_engine::storage::{Block, FileAccess};
use rustix::fs::{
    AtFlags, CWD, FallocateFlags, Mode, OFlags, StatxFlags, fallocate, fdatasync, fsync, major,
    minor, openat, statx, unlinkat,
};
use rustix::io::{Errno, ReadWriteFlags, pwrite, pwritev2};
use std::io::IoSlice;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use write_cache::{BlockDevice, WriteCache};

/// The name of the temporary file that the probe writes.
const FILE_NAME: &str = "probe";
/// The number of plain writes, and of synchronous writes, that are timed. The median of each is used.
const TIMED_WRITES: usize = 21;

/// The placeholder for the median durations of plain and synchronous writes, if the disk is too full to time them. The
/// plain write appears far slower, so these values are never mistaken for evidence of a flush.
const NOT_TIMED: (u64, u64) = (u64::MAX / 2, 0);

/// How certain it is that a synchronous write survives a power failure. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// Synchronous writes bypass the disk's cache with forced unit access, or their timing shows that the cache is
    /// flushed.
    Proven,
    /// A physical disk reports a write-through cache, which the probe cannot verify.
    Reported,
    /// There is no reliable evidence that writes are durable.
    Unproven,
}

/// A property of a file system that can endanger durability. With a hazard, durability counts as unproven, whatever the
/// device reports and however long writes take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hazard {
    /// The file system is stored in memory.
    InMemory,
    /// The file system is mounted with an option that disables cache flushes. Forced unit access is no substitute for
    /// flushes, because it covers only writes that change no metadata.
    NoFlushes,
}

impl Hazard {
    pub(super) fn of(root: &HostRoot, mount: &Mount) -> Option<Self> {
        if mount.is_in_memory(root) {
            return Some(Self::InMemory);
        }
        mount.omits_flushes().then_some(Self::NoFlushes)
    }

    /// Logs a warning that the directory `data` has this hazard.
    pub fn warn(self, data: &Path) {
        let code = match self {
            Self::InMemory => Code::DataInMemory,
            Self::NoFlushes => Code::NoFlushes,
        };
        let (data, title) = (data.display(), code.title());
        tracing::warn!(%code, %data, "{title}: answered commands are not durable");
    }
}

/// The results of probing the disk below a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFacts {
    /// The folder that these facts describe: the data directory, or a log on another file system.
    pub directory: PathBuf,
    /// The required alignment of the offsets, sizes and memory addresses of writes.
    pub write_unit_bytes: u64,
    /// The name of the underlying block device, such as `vda`. It is empty if there is no block device.
    pub device: String,
    /// The write cache of each disk that the device is made of.
    caches: Vec<WriteCache>,
    /// Whether the disk may be virtual. This is `true` if the processor reports a hypervisor. It is also `true` if the
    /// file system has a block device that is not known to be physical.
    pub is_virtual: bool,
    /// The property of the file system that endangers durability, if there is one.
    pub hazard: Option<Hazard>,
    /// The reason why files go through the page cache, or `None` if they use direct I/O.
    pub buffered_reason: Option<String>,
    /// The median duration of a plain write, in nanoseconds. It is meaningless if the disk was too full for the probe.
    pub write_ns: u64,
    /// The median duration of a synchronous write, in nanoseconds. It is zero if the disk was too full for the probe.
    pub synchronous_write_ns: u64,
    /// How certain it is that synchronous writes survive a power failure.
    pub durability: Durability,
}

/// Calls `probe_one` for one folder on each file system that holds the data directory or one of its logs. Returns the
/// facts of the least durable file system.
///
/// The field `buffered_reason` is an exception: it is set if any of the file systems needs buffered I/O, because all
/// logs open their files in the same way.
///
/// # Errors
/// Returns the first error of `probe_one`.
pub fn probe_each<E>(
    data: &Path,
    mut probe_one: impl FnMut(&Path) -> Result<DiskFacts, E>,
) -> Result<DiskFacts, E> {
    let mut all = Vec::new();
    for directory in folder_per_file_system(data) {
        let facts = probe_one(&directory)?;
        all.push(DiskFacts { directory, ..facts });
    }
    let buffered_reason = all.iter().find_map(|it| it.buffered_reason.clone());
    let worst = all.into_iter().max_by_key(DiskFacts::risk);
    Ok(DiskFacts {
        buffered_reason,
        ..worst.expect("the data directory is always probed")
    })
}

/// Probes the disk below `directory`, and chooses between direct and buffered I/O.
///
/// # Errors
/// Returns `NoDirectIo` if `wanted` requires direct I/O and it is unavailable. Returns `Directory` if another file
/// operation fails, for example if the file system accepts no synchronous writes. A disk that is too full for the
/// probe's file is not an error.
pub fn probe(directory: &Path, wanted: DirectIo) -> Result<DiskFacts, RuntimeError> {
    let failed = |error: Errno| RuntimeError::Directory {
        path: directory.join(FILE_NAME),
        source: error.into(),
    };
    let (root, mount) = (HostRoot::real(), Mount::containing(directory));
    let direct = match mount.as_ref().and_then(Mount::direct_io_problem) {
        Some(flaw) => Err(flaw),
        None if wanted == DirectIo::Off => Err("io.direct is off".to_owned()),
        None => match time_writes(directory, FileAccess::Direct) {
            Err(error @ (Errno::INVAL | Errno::OPNOTSUPP | Errno::NOSYS)) => Err(format!(
                "the file system takes no direct writes of 4 KiB: {error}"
            )),
            timed => Ok(timed.map_err(failed)?),
        },
    };
    let (write_ns, synchronous_write_ns) = match direct {
        Ok(times) => times,
        Err(reason) if wanted == DirectIo::On => {
            let directory = directory.to_owned();
            return Err(RuntimeError::NoDirectIo { directory, reason });
        }
        Err(_) => time_writes(directory, FileAccess::Buffered).map_err(failed)?,
    };
    let device_number = rustix::fs::stat(directory).map_err(failed)?.st_dev;
    let device = BlockDevice::read(
        &root,
        &format!("{}:{}", major(device_number), minor(device_number)),
    );
    let is_physical = mount.as_ref().is_some_and(|it| it.is_on_real_disks(&root));
    let mut facts = DiskFacts {
        directory: directory.to_owned(),
        write_unit_bytes: WRITE_UNIT_BYTES as u64,
        buffered_reason: direct.err(),
        caches: device.caches,
        is_virtual: (!is_physical && !device.name.is_empty()) || has_hypervisor() == Some(true),
        hazard: mount.and_then(|it| Hazard::of(&root, &it)),
        device: device.name,
        write_ns,
        synchronous_write_ns,
        durability: Durability::Unproven,
    };
    facts.durability = facts.classify_durability();
    Ok(facts)
}

/// Writes a temporary file in the way that a log writes its files. Returns the median durations of a plain write and of
/// a synchronous write, in nanoseconds. Returns `NOT_TIMED` if the disk is full.
fn time_writes(directory: &Path, access: FileAccess) -> Result<(u64, u64), Errno> {
    let path = directory.join(FILE_NAME);
    let timed = ProbeFile::open(&path, OFlags::CREATE, access).and_then(|it| it.time_writes());
    // If the file cannot be removed, the next probe overwrites it.
    let _ = unlinkat(CWD, &path, AtFlags::empty());
    match timed {
        // A full disk is not an error, because a node that stopped on a full disk must be able to restart. In that
        // case, only test whether the existing lock file can be opened with `access`. Without timings, durability is
        // classified from the device's reports alone.
        Err(Errno::NOSPC | Errno::DQUOT) => {
            match ProbeFile::open(
                &directory.join(directory_lock::FILE_NAME),
                OFlags::empty(),
                access,
            ) {
                Ok(_) | Err(Errno::NOENT) => Ok(NOT_TIMED),
                Err(error) => Err(error),
            }
        }
        Err(error) => Err(error),
        Ok(times) => {
            let folder = openat(
                CWD,
                directory,
                OFlags::DIRECTORY | OFlags::CLOEXEC,
                Mode::empty(),
            )?;
            fsync(folder).map(|()| times)
        }
    }
}

impl DiskFacts {
    /// Returns whether the log opens its files for direct or for buffered I/O.
    #[must_use]
    pub fn access(&self) -> FileAccess {
        match self.buffered_reason {
            None => FileAccess::Direct,
            Some(_) => FileAccess::Buffered,
        }
    }

    /// Returns whether the durations of writes were measured. On a full disk they are not.
    pub(crate) fn is_timed(&self) -> bool {
        (self.write_ns, self.synchronous_write_ns) != NOT_TIMED
    }

    /// Returns whether the file system is free of hazards that lose writes in a power failure. `NoFlushes` is harmless
    /// if all disks report a write-through cache.
    pub(crate) fn is_persistent(&self) -> bool {
        let needs_no_flushes = self.caches.iter().all(|it| *it == WriteCache::Through);
        self.hazard
            .is_none_or(|it| it == Hazard::NoFlushes && needs_no_flushes)
    }

    /// Returns a sort key that is greater for a less durable file system. Ties are broken by speed: the slower file
    /// system gets the greater key.
    fn risk(&self) -> impl Ord + use<> {
        (
            self.hazard == Some(Hazard::InMemory),
            !self.is_persistent(),
            self.hazard.is_some(),
            self.durability,
            self.synchronous_write_ns,
        )
    }

    /// Returns the durability of the worst disk.
    fn classify_durability(&self) -> Durability {
        // Timing proves a flush only with direct I/O. A plain buffered write does not reach the device, so a
        // synchronous write would be slower even without a flush.
        let flush_is_seen = self.access() == FileAccess::Direct
            && self.synchronous_write_ns >= self.write_ns + self.write_ns / 2;
        // In an array, the flush of one disk slows down the whole write. The timing then proves nothing about the other
        // disks, to which the kernel may send no flush.
        let is_single_disk = self.caches.len() == 1;
        let durability_of = |cache: &WriteCache| match cache {
            _ if self.hazard.is_some() => Durability::Unproven,
            WriteCache::Bypassed => Durability::Proven,
            WriteCache::Flushed if flush_is_seen => Durability::Proven,
            WriteCache::Through | WriteCache::Unknown if flush_is_seen && is_single_disk => {
                Durability::Proven
            }
            WriteCache::Through if !self.is_virtual => Durability::Reported,
            WriteCache::Flushed
            | WriteCache::NeverFlushed
            | WriteCache::Through
            | WriteCache::Unknown => Durability::Unproven,
        };
        let worst = self.caches.iter().map(durability_of).max();
        worst.unwrap_or(Durability::Unproven)
    }
}

/// The file that the probe writes.
pub(super) struct ProbeFile {
    file: OwnedFd,
    access: FileAccess,
}

impl ProbeFile {
    pub(super) fn open(path: &Path, creation: OFlags, access: FileAccess) -> Result<Self, Errno> {
        let mut flags = OFlags::RDWR | OFlags::CLOEXEC | creation;
        flags.set(OFlags::DIRECT, access == FileAccess::Direct);
        let file = openat(CWD, path, flags, Mode::from_raw_mode(0o640))?;
        // Some file systems accept `O_DIRECT` but buffer the writes. To detect that, check the alignment for direct I/O
        // that `statx` reports. Zero means that direct I/O is unsupported. If `statx` reports no alignment, direct I/O
        // is assumed to work unless the later writes fail.
        if access == FileAccess::Direct
            && let Ok(found) = statx(&file, c"", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN)
            && found.stx_mask & StatxFlags::DIOALIGN.bits() != 0
            && !(1..=WRITE_UNIT_BYTES).contains(&(found.stx_dio_offset_align as usize))
        {
            return Err(Errno::INVAL);
        }
        Ok(Self { file, access })
    }

    /// Alternates plain and synchronous writes, and returns the median duration of each in nanoseconds. The block is
    /// written once beforehand, because the first write to a block also changes file system metadata.
    fn time_writes(&self) -> Result<(u64, u64), Errno> {
        match fallocate(
            &self.file,
            FallocateFlags::empty(),
            0,
            WRITE_UNIT_BYTES as u64,
        ) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => {}
            Err(error) => return Err(error),
        }
        let block = Block::for_reading(WRITE_UNIT_BYTES);
        self.write(&block, 0, ReadWriteFlags::empty())?;
        fsync(&self.file)?;
        let mut plain = Vec::with_capacity(TIMED_WRITES);
        let mut synchronous = Vec::with_capacity(TIMED_WRITES);
        for _ in 0..TIMED_WRITES {
            plain.push(self.timed_write(&block, ReadWriteFlags::empty())?);
            synchronous.push(self.timed_write(&block, ReadWriteFlags::DSYNC)?);
        }
        Ok((median(plain), median(synchronous)))
    }

    fn timed_write(&self, block: &Block, flags: ReadWriteFlags) -> Result<u64, Errno> {
        let begin_ns = BootClock.now_ns();
        self.write(block, 0, flags)?;
        Ok(BootClock.now_ns() - begin_ns)
    }

    /// Writes `block` at `offset`. The write is synchronous if `flags` is `DSYNC`. With buffered I/O, it is made
    /// synchronous by calling `fdatasync` afterwards.
    pub(super) fn write(
        &self,
        block: &Block,
        offset: u64,
        flags: ReadWriteFlags,
    ) -> Result<(), Errno> {
        let count = match self.access {
            FileAccess::Direct => {
                pwritev2(&self.file, &[IoSlice::new(block.bytes())], offset, flags)?
            }
            FileAccess::Buffered => pwrite(&self.file, block.bytes(), offset)?,
        };
        if self.access == FileAccess::Buffered && flags == ReadWriteFlags::DSYNC {
            fdatasync(&self.file)?;
        }
        if count == block.written_bytes() {
            Ok(())
        } else {
            Err(Errno::IO)
        }
    }
}

/// Returns whether the processor reports a hypervisor. Returns `None` if `/proc/cpuinfo` lists no flags, as on
/// architectures other than x86.
fn has_hypervisor() -> Option<bool> {
    let cpuinfo: procfs::CpuInfo = procfs::Current::current().ok()?;
    Some(cpuinfo.flags(0)?.contains(&"hypervisor"))
}

/// Returns whether the processor reports that it runs without a hypervisor. Returns `false` if that is unknown, as on
/// architectures other than x86.
#[must_use]
pub fn is_bare_metal() -> bool {
    has_hypervisor() == Some(false)
}

fn median(mut samples: Vec<u64>) -> u64 {
    samples.sort_unstable();
    samples.get(samples.len() / 2).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    use WriteCache::{Bypassed, Flushed, NeverFlushed, Through, Unknown};

    fn facts(caches: &[WriteCache], write_ns: u64, synchronous: u64) -> DiskFacts {
        DiskFacts {
            directory: PathBuf::new(),
            write_unit_bytes: 4096,
            device: "vda".to_owned(),
            caches: caches.to_vec(),
            is_virtual: true,
            hazard: None,
            buffered_reason: None,
            write_ns,
            synchronous_write_ns: synchronous,
            durability: Durability::Unproven,
        }
    }

    #[test]
    fn a_single_disk_is_classified_by_cache_mode_and_timing() {
        assert_eq!(
            facts(&[Flushed], 40, 100).classify_durability(),
            Durability::Proven
        );
        assert_eq!(
            facts(&[Flushed], 40, 50).classify_durability(),
            Durability::Unproven
        );
        assert_eq!(
            facts(&[Unknown], 40, 41).classify_durability(),
            Durability::Unproven
        );
        let (write_ns, synchronous) = NOT_TIMED;
        assert_eq!(
            facts(&[Flushed], write_ns, synchronous).classify_durability(),
            Durability::Unproven
        );
        assert_eq!(
            facts(&[Bypassed], 40, 41).classify_durability(),
            Durability::Proven
        );
        let virtual_disk = facts(&[Through], 40, 41);
        assert_eq!(virtual_disk.classify_durability(), Durability::Unproven);
        let physical_disk = DiskFacts {
            is_virtual: false,
            ..virtual_disk
        };
        assert_eq!(physical_disk.classify_durability(), Durability::Reported);
    }

    #[test]
    fn a_hazard_makes_durability_unproven() {
        for hazard in [Hazard::InMemory, Hazard::NoFlushes] {
            let mut facts = facts(&[Bypassed], 40, 100);
            facts.hazard = Some(hazard);
            assert_eq!(facts.classify_durability(), Durability::Unproven);
            assert!(!facts.is_persistent());
            facts.caches = vec![Through];
            assert_eq!(facts.is_persistent(), hazard == Hazard::NoFlushes);
        }
    }

    #[test]
    fn an_array_is_as_durable_as_its_worst_disk() {
        for (caches, is_virtual, durability) in [
            ([Bypassed, Flushed], true, Durability::Proven),
            ([Flushed, Through], true, Durability::Unproven),
            ([Bypassed, Through], false, Durability::Reported),
            ([Bypassed, Unknown], false, Durability::Unproven),
            ([NeverFlushed, Through], false, Durability::Unproven),
        ] {
            let mut facts = facts(&caches, 40, 100);
            facts.is_virtual = is_virtual;
            assert_eq!(facts.classify_durability(), durability, "{caches:?}");
            facts.hazard = Some(Hazard::NoFlushes);
            assert!(!facts.is_persistent(), "{caches:?}");
            facts.caches = vec![Through, Through];
            assert!(facts.is_persistent());
        }
    }

    #[test]
    fn the_times_of_a_buffered_file_prove_no_flush() {
        let mut facts = facts(&[Flushed], 1, 100);
        facts.buffered_reason = Some(String::new());
        assert_eq!(facts.classify_durability(), Durability::Unproven);
    }

    #[test]
    fn a_probe_leaves_nothing_behind() {
        let directory = tempfile::tempdir_in(".").unwrap();
        let facts = probe(directory.path(), DirectIo::Auto).unwrap();
        assert_eq!(facts.write_unit_bytes, 4096);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_directory_that_is_not_there_is_refused() {
        let error = probe(Path::new("/nowhere/at/all"), DirectIo::Auto).unwrap_err();
        assert_eq!(error.code().exit().number(), 3);
    }
}
