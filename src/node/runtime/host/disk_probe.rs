//! Tests the disk of a data directory before a log is written there: does it support direct I/O, and does a synchronous
//! write really reach the device?
//!
//! *Proven* means that every durable write is forced unit access (FUA), or that the probe sees a flush after it: then a
//! synchronous write takes at least one and a half times as long as another one. *Told* means that a real device
//! reports a write-through cache. In that case the kernel sends no flush that the probe could see, and anybody who may
//! write to `/sys` can change what the device reports. A virtual device reports the same if its host never flushes, so
//! that counts as unproven. So does whatever has a [`Hazard`]. The probe blocks, so it runs before the cores.
//!
//! Each disk of an array is judged separately, and each file system that holds a log is probed. The worst result
//! counts, because a node that loses any of its logs has lost answered commands.

pub(super) mod write_cache;

use super::devices::{Mount, file_systems};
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
use std::fs;
use std::io::IoSlice;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use write_cache::{BlockDevice, WriteCache};

/// Name of the file that is written and removed.
const FILE_NAME: &str = "probe";
/// Writes of each kind that are timed; the median counts.
const TIMED_WRITES: usize = 21;

/// Medians that prove nothing.
const NOT_TIMED: (u64, u64) = (u64::MAX / 2, 0);

/// Does a synchronous write reach the disk? The variants are ordered from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// It was seen.
    Proven,
    /// By the device's word.
    Reported,
    /// Unknown.
    Unproven,
}

/// Why writes are not durable, whatever the device says and however long they take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hazard {
    /// The file system lives in memory.
    InMemory,
    /// It is mounted so that it sends no flushes. Forced unit access covers only writes that change no metadata.
    NoFlushes,
}

impl Hazard {
    pub(super) fn of(root: &HostRoot, mount: &Mount) -> Option<Self> {
        if mount.is_in_memory(root) {
            return Some(Self::InMemory);
        }
        mount.omits_flushes().then_some(Self::NoFlushes)
    }

    /// Writes it into the log of a node.
    pub fn warn(self, data: &Path) {
        let code = match self {
            Self::InMemory => Code::DataInMemory,
            Self::NoFlushes => Code::NoFlushes,
        };
        let (data, title) = (data.display(), code.title());
        tracing::warn!(%code, %data, "{title}: answered commands are not durable");
    }
}

/// Everything that was found out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFacts {
    /// The folder that these facts describe: the data directory, or a log on another file system.
    pub directory: PathBuf,
    /// Offsets, sizes and memory addresses of writes must be multiples of this.
    pub write_unit_bytes: u64,
    /// Name of the block device below, such as `vda`; empty when there is none.
    pub device: String,
    /// The write cache of each disk that the device is made of.
    caches: Vec<WriteCache>,
    /// Does the device, or the machine, say that it is virtual?
    pub is_virtual: bool,
    /// What is wrong with the file system.
    pub hazard: Option<Hazard>,
    /// Why files go through the page cache; `None` with direct I/O.
    pub buffered_because: Option<String>,
    /// Median of a write.
    pub write_ns: u64,
    /// Median of a synchronous write.
    pub synchronous_write_ns: u64,
    /// Whether durable writes are known to be durable.
    pub durability: Durability,
}

/// Calls `probe_one` for a folder on each file system that holds the data directory or one of its logs, and returns the
/// facts of the least durable one. All logs open their files in the same way, so they are buffered if any has to be.
///
/// # Errors
/// The first error of `probe_one`.
pub fn probe_each<E>(
    data: &Path,
    mut probe_one: impl FnMut(&Path) -> Result<DiskFacts, E>,
) -> Result<DiskFacts, E> {
    let mut all = Vec::new();
    for directory in file_systems(data) {
        let facts = probe_one(&directory)?;
        all.push(DiskFacts { directory, ..facts });
    }
    let buffered_because = all.iter().find_map(|it| it.buffered_because.clone());
    let worst = all.into_iter().max_by_key(DiskFacts::risk);
    Ok(DiskFacts {
        buffered_because,
        ..worst.expect("the data directory is always probed")
    })
}

/// Probes the disk under `directory`, and chooses between direct I/O and buffered files.
///
/// # Errors
/// `NoDirectIo` if that is demanded and missing, `Directory` if the file system takes no durable writes at all.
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
    let number = rustix::fs::stat(directory).map_err(failed)?.st_dev;
    let device = BlockDevice::read(&root, &format!("{}:{}", major(number), minor(number)));
    let is_real = mount.as_ref().is_some_and(|it| it.is_on_real_disks(&root));
    let mut facts = DiskFacts {
        directory: directory.to_owned(),
        write_unit_bytes: WRITE_UNIT_BYTES as u64,
        buffered_because: direct.err(),
        caches: device.caches,
        is_virtual: (!is_real && !device.name.is_empty()) || has_hypervisor() == Some(true),
        hazard: mount.and_then(|it| Hazard::of(&root, &it)),
        device: device.name,
        write_ns,
        synchronous_write_ns,
        durability: Durability::Unproven,
    };
    facts.durability = facts.classify_durability();
    Ok(facts)
}

/// Does to a file what a log does to a segment. Returns the medians of a plain write and of a durable one.
fn time_writes(directory: &Path, access: FileAccess) -> Result<(u64, u64), Errno> {
    let path = directory.join(FILE_NAME);
    let timed = ProbeFile::open(&path, OFlags::CREATE, access).and_then(|it| it.time_writes());
    // A file that stays is written over by the next probe.
    let _ = unlinkat(CWD, &path, AtFlags::empty());
    match timed {
        // A node that a full disk stopped must be able to start on it; then only the device can speak for itself.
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
    /// How the log opens its files.
    #[must_use]
    pub fn access(&self) -> FileAccess {
        match self.buffered_because {
            None => FileAccess::Direct,
            Some(_) => FileAccess::Buffered,
        }
    }

    /// Are the medians measured? On a full disk they are not.
    pub(crate) fn is_timed(&self) -> bool {
        (self.write_ns, self.synchronous_write_ns) != NOT_TIMED
    }

    /// Is nothing known that loses writes with the power? A disk without a volatile cache needs no flushes.
    pub(crate) fn is_persistent(&self) -> bool {
        let needs_no_flushes = self.caches.iter().all(|it| *it == WriteCache::Through);
        self.hazard
            .is_none_or(|it| it == Hazard::NoFlushes && needs_no_flushes)
    }

    /// Returns a key that is greater for a worse file system. Of two equally durable ones, the slower is worse.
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
        // A plain buffered write does not reach the device, so the difference would show more than the flush.
        let flush_is_seen = self.access() == FileAccess::Direct
            && self.synchronous_write_ns >= self.write_ns + self.write_ns / 2;
        // The flush of one member slows the whole array, which proves nothing about members that get no flush.
        let is_single_disk = self.caches.len() == 1;
        let of_disk = |cache: &WriteCache| match cache {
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
        let worst = self.caches.iter().map(of_disk).max();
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
        // Some file systems take such writes, and buffer them. Those that name no alignment are tried by writing.
        if access == FileAccess::Direct
            && let Ok(found) = statx(&file, c"", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN)
            && found.stx_mask & StatxFlags::DIOALIGN.bits() != 0
            && !(1..=WRITE_UNIT_BYTES).contains(&(found.stx_dio_offset_align as usize))
        {
            return Err(Errno::INVAL);
        }
        Ok(Self { file, access })
    }

    /// Medians of a write and of a synchronous one, in turn, over blocks that were written before: the first
    /// write of a block also changes the file system.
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

/// Does the processor say that a hypervisor runs below? `None` if it has no such flag: only x86 has.
fn has_hypervisor() -> Option<bool> {
    let text = fs::read_to_string("/proc/cpuinfo").ok()?;
    let flags = text.lines().find(|line| line.starts_with("flags"))?;
    Some(flags.split_whitespace().any(|flag| flag == "hypervisor"))
}

/// Does the processor say that no hypervisor runs below?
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
            buffered_because: None,
            write_ns,
            synchronous_write_ns: synchronous,
            durability: Durability::Unproven,
        }
    }

    #[test]
    fn a_flush_that_takes_time_is_proof_and_one_that_does_not_is_none() {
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
        let virtual_one = facts(&[Through], 40, 41);
        assert_eq!(virtual_one.classify_durability(), Durability::Unproven);
        let real_one = DiskFacts {
            is_virtual: false,
            ..virtual_one
        };
        assert_eq!(real_one.classify_durability(), Durability::Reported);
    }

    #[test]
    fn neither_the_device_nor_the_timing_proves_anything_against_the_file_system() {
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
        facts.buffered_because = Some(String::new());
        assert_eq!(facts.classify_durability(), Durability::Unproven);
    }

    #[test]
    fn a_probe_leaves_nothing_behind() {
        let directory = tempfile::tempdir_in(".").unwrap();
        let facts = probe(directory.path(), DirectIo::Auto).unwrap();
        assert_eq!(facts.write_unit_bytes, 4096);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_directory_that_is_not_there_is_refused() {
        let error = probe(Path::new("/nowhere/at/all"), DirectIo::Auto).unwrap_err();
        assert_eq!(error.code().exit().number(), 3);
    }
}
