//! Tests the disk of a data directory before a log is written there: does it support direct I/O, and does a synchronous
//! write really reach the device?
//!
//! *Proven* means that every durable write is forced unit access (FUA), or that the probe sees a flush after it: then a
//! synchronous write takes at least one and a half times as long as another one. *Told* means that a real device
//! reports a write-through cache. In that case the kernel sends no flush that the probe could see, and anybody who may
//! write to `/sys` can change what the device reports. A virtual device reports the same if its host never flushes, so
//! that counts as unproven. So does whatever has a [`Hazard`]. The probe blocks, so it runs before the cores.

use super::devices::Mount;
use super::directory_lock;
use super::root::Root;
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

/// Name of the file that is written and removed.
const FILE_NAME: &str = "probe";
/// Writes of each kind that are timed; the median counts.
const TIMED_WRITES: usize = 21;

/// Medians that prove nothing.
const NOT_TIMED: (u64, u64) = (u64::MAX / 2, 0);

/// Does a synchronous write reach the disk?
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// It was seen.
    Proven,
    /// By the device's word.
    Told,
    /// Unknown.
    Unproven,
}

/// The write cache that the device reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteCache {
    /// Completed writes may be in volatile memory.
    Back,
    /// Completed writes are on the medium.
    Through,
    /// No such device: an overlay, or a file system on a network.
    Unknown,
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
    pub(super) fn of(root: &Root, mount: &Mount) -> Option<Self> {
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
    /// Offsets, sizes and memory addresses of writes must be multiples of this.
    pub write_unit_bytes: u64,
    /// Name of the block device below, such as `vda`; empty when there is none.
    pub device: String,
    /// Its write cache.
    pub write_cache: WriteCache,
    /// Can it write past its cache?
    pub has_forced_unit_access: bool,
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

/// Probes the disk under `directory`, and chooses between direct I/O and buffered files.
///
/// # Errors
/// `NoDirectIo` if that is demanded and missing, `Directory` if the file system takes no durable writes at all.
pub fn probe(directory: &Path, wanted: DirectIo) -> Result<DiskFacts, RuntimeError> {
    let failed = |error: Errno| RuntimeError::Directory {
        path: directory.join(FILE_NAME),
        source: error.into(),
    };
    let (root, mount) = (Root::real(), Mount::below(directory));
    let direct = match mount.as_ref().and_then(Mount::direct_io_flaw) {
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
    let device = Device::below(directory);
    let is_real = mount.as_ref().is_some_and(|it| it.is_on_real_disks(&root));
    let mut facts = DiskFacts {
        write_unit_bytes: WRITE_UNIT_BYTES as u64,
        buffered_because: direct.err(),
        write_cache: device.write_cache(),
        has_forced_unit_access: device.says("queue/fua", "1"),
        is_virtual: (!is_real && !device.name.is_empty()) || has_hypervisor() == Some(true),
        hazard: mount.and_then(|it| Hazard::of(&root, &it)),
        device: device.name,
        write_ns,
        synchronous_write_ns,
        durability: Durability::Unproven,
    };
    facts.durability = facts.judge();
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
        self.hazard
            .is_none_or(|it| it == Hazard::NoFlushes && self.write_cache == WriteCache::Through)
    }

    fn judge(&self) -> Durability {
        // A plain buffered write does not reach the device, so the difference would show more than the flush.
        let flush_is_seen = self.access() == FileAccess::Direct
            && self.synchronous_write_ns >= self.write_ns + self.write_ns / 2;
        match self.write_cache {
            _ if self.hazard.is_some() => Durability::Unproven,
            WriteCache::Back if self.has_forced_unit_access => Durability::Proven,
            WriteCache::Through | WriteCache::Back | WriteCache::Unknown if flush_is_seen => {
                Durability::Proven
            }
            WriteCache::Through if !self.is_virtual => Durability::Told,
            WriteCache::Through | WriteCache::Back | WriteCache::Unknown => Durability::Unproven,
        }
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

/// The whole block device below a directory, as sysfs knows it.
struct Device {
    name: String,
    path: PathBuf,
}

impl Device {
    fn below(directory: &Path) -> Self {
        Self::find(directory).unwrap_or(Self {
            name: String::new(),
            path: PathBuf::new(),
        })
    }

    fn find(directory: &Path) -> Option<Self> {
        let found = rustix::fs::stat(directory).ok()?;
        let (major, minor) = (major(found.st_dev), minor(found.st_dev));
        let path = fs::canonicalize(format!("/sys/dev/block/{major}:{minor}")).ok()?;
        // The folder of a partition is inside that of its disk, and only the disk has a queue.
        let path = if path.join("queue").exists() {
            path
        } else {
            path.parent()?.to_owned()
        };
        let name = path.file_name()?.to_str()?.to_owned();
        Some(Self { name, path })
    }

    fn read(&self, file: &str) -> Option<String> {
        if self.name.is_empty() {
            return None;
        }
        let text = fs::read_to_string(self.path.join(file)).ok()?;
        Some(text.trim().to_owned())
    }

    fn says(&self, file: &str, wanted: &str) -> bool {
        self.read(file).as_deref() == Some(wanted)
    }

    fn write_cache(&self) -> WriteCache {
        match self.read("queue/write_cache").as_deref() {
            Some("write back") => WriteCache::Back,
            Some("write through") => WriteCache::Through,
            Some(_) | None => WriteCache::Unknown,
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

    fn facts(write_cache: WriteCache, fua: bool, write_ns: u64, synchronous: u64) -> DiskFacts {
        DiskFacts {
            write_unit_bytes: 4096,
            device: "vda".to_owned(),
            write_cache,
            has_forced_unit_access: fua,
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
            facts(WriteCache::Back, false, 40, 100).judge(),
            Durability::Proven
        );
        assert_eq!(
            facts(WriteCache::Back, false, 40, 50).judge(),
            Durability::Unproven
        );
        assert_eq!(
            facts(WriteCache::Unknown, false, 40, 41).judge(),
            Durability::Unproven
        );
        let (write_ns, synchronous) = NOT_TIMED;
        assert_eq!(
            facts(WriteCache::Back, false, write_ns, synchronous).judge(),
            Durability::Unproven
        );
        assert_eq!(
            facts(WriteCache::Back, true, 40, 41).judge(),
            Durability::Proven
        );
        let virtual_one = facts(WriteCache::Through, false, 40, 41);
        assert_eq!(virtual_one.judge(), Durability::Unproven);
        let real_one = DiskFacts {
            is_virtual: false,
            ..virtual_one
        };
        assert_eq!(real_one.judge(), Durability::Told);
    }

    #[test]
    fn neither_the_device_nor_the_timing_proves_anything_against_the_file_system() {
        for hazard in [Hazard::InMemory, Hazard::NoFlushes] {
            let mut facts = facts(WriteCache::Back, true, 40, 100);
            facts.hazard = Some(hazard);
            assert_eq!(facts.judge(), Durability::Unproven);
            assert!(!facts.is_persistent());
            facts.write_cache = WriteCache::Through;
            assert_eq!(facts.is_persistent(), hazard == Hazard::NoFlushes);
        }
    }

    #[test]
    fn the_times_of_a_buffered_file_prove_no_flush() {
        let mut facts = facts(WriteCache::Back, false, 1, 100);
        facts.buffered_because = Some(String::new());
        assert_eq!(facts.judge(), Durability::Unproven);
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
