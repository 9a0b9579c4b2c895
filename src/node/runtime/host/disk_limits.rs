//! Measures how many durable writes and how many bytes a disk takes in a second.

use super::disk_probe::{DiskFacts, ProbeFile};
use crate::runtime::clock::BootClock;
use margay_engine::limits::WRITE_UNIT_BYTES;
use margay_engine::shard::Clock;
use margay_engine::storage::Block;
use rustix::fs::OFlags;
use rustix::io::ReadWriteFlags;
use std::path::Path;
use std::{io, thread};

/// Writers at once, each with a file of its own, as shards are.
const WRITERS: u64 = 8;
const FILE_BYTES: u64 = 4 << 20;
const LARGE_BYTES: usize = 256 << 10;
/// A throttle lets a first burst through, so the beginning is not counted.
const WARM_UP_NS: u64 = 1_000_000_000;
const COUNTED_SECONDS: u64 = 2;

/// Values for `disk.iops` and `disk.bandwidth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskLimits {
    /// Durable writes of 4 KiB in a second.
    pub iops: u64,
    /// In whole MiB.
    pub bytes_per_second: u64,
}

/// Open files to measure with. Their folder may be removed at once, so that nothing stays after Ctrl-C.
pub struct Measurement(Vec<ProbeFile>);

impl Measurement {
    /// Creates the files.
    ///
    /// # Errors
    /// If the file system refuses.
    pub fn prepare(folder: &Path, disk: &DiskFacts) -> io::Result<Self> {
        let open =
            |it: u64| ProbeFile::open(&folder.join(it.to_string()), OFlags::CREATE, disk.access());
        Ok(Self((0..WRITERS).map(open).collect::<Result<_, _>>()?))
    }

    /// Takes six seconds.
    ///
    /// # Errors
    /// If a write fails, as on a disk with less than 32 MiB free.
    pub fn run(self) -> io::Result<DiskLimits> {
        // Large writes come first: like the log, the small ones then overwrite.
        let bytes = self.writes_per_second(LARGE_BYTES)? * LARGE_BYTES as u64;
        Ok(DiskLimits {
            bytes_per_second: (bytes >> 20).max(1) << 20,
            iops: self.writes_per_second(WRITE_UNIT_BYTES)?.max(10),
        })
    }

    fn writes_per_second(&self, bytes: usize) -> io::Result<u64> {
        let begin_ns = BootClock.now_ns() + WARM_UP_NS;
        thread::scope(|scope| {
            let start = |file| {
                thread::Builder::new().spawn_scoped(scope, move || write(file, bytes, begin_ns))
            };
            let writers = self.0.iter().map(start).collect::<io::Result<Vec<_>>>()?;
            let counts = writers
                .into_iter()
                .map(|it| it.join().expect("a writer returns its error"));
            Ok(counts.sum::<io::Result<u64>>()? / COUNTED_SECONDS)
        })
    }
}

/// Returns how many writes have ended in the counted time.
fn write(file: &ProbeFile, bytes: usize, begin_ns: u64) -> io::Result<u64> {
    // Some disks do not store zeros, or compress.
    let mut noise = vec![0; bytes];
    rustix::rand::getrandom(&mut noise[..], rustix::rand::GetRandomFlags::empty())?;
    let (block, mut offset, mut count) = (Block::copy_of(&noise), 0, 0);
    loop {
        file.write(&block, offset, ReadWriteFlags::DSYNC)?;
        offset = (offset + bytes as u64) % FILE_BYTES;
        let now_ns = BootClock.now_ns();
        if now_ns >= begin_ns + COUNTED_SECONDS * 1_000_000_000 {
            return Ok(count);
        }
        count += u64::from(now_ns >= begin_ns);
    }
}
