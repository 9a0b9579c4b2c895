//! Benchmarks a disk, to find values for the settings `disk.iops` and `disk.bandwidth`.
//!
//! Several threads make durable writes for a few seconds: first large writes for the bandwidth, and then small writes
//! for the IOPS.

use super::disk_probe::{DiskFacts, ProbeFile};
use crate::runtime::clock::BootClock;
use margay_engine::limits::WRITE_UNIT_BYTES;
use margay_engine::shard::Clock;
use margay_engine::storage::Block;
use rustix::fs::OFlags;
use rustix::io::ReadWriteFlags;
use std::path::Path;
use std::{io, thread};

/// The number of concurrent writer threads. Each has its own file, just as each event loop of a server has its own log.
const WRITERS: u64 = 8;
/// The size of each writer's file.
const FILE_BYTES: u64 = 4 << 20;
/// The size of a large write.
const LARGE_WRITE_BYTES: usize = 256 << 10;
/// The initial period in which writes are not counted, because a throttled disk allows a burst at first.
const WARM_UP_NS: u64 = 1_000_000_000;
/// The period after the warm-up in which writes are counted.
const COUNTED_SECONDS: u64 = 2;

/// The measured limits of a disk, as values for the settings `disk.iops` and `disk.bandwidth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskLimits {
    /// The number of durable 4 KiB writes per second. It is at least 10.
    pub iops: u64,
    /// The bandwidth of durable writes in bytes per second. It is rounded down to whole MiB, but is at least 1 MiB.
    pub bytes_per_second: u64,
}

/// A prepared disk benchmark, which holds its files open. The caller may therefore remove the folder with these files
/// before it calls `run`. Then no files are left behind if the user interrupts the run.
pub struct DiskBenchmark(Vec<ProbeFile>);

impl DiskBenchmark {
    /// Creates the files for the benchmark in `folder`. `disk` determines whether they use direct I/O.
    ///
    /// # Errors
    /// Fails if a file cannot be created.
    pub fn prepare(folder: &Path, disk: &DiskFacts) -> io::Result<Self> {
        let open =
            |it: u64| ProbeFile::open(&folder.join(it.to_string()), OFlags::CREATE, disk.access());
        Ok(Self((0..WRITERS).map(open).collect::<Result<_, _>>()?))
    }

    /// Runs the benchmark, which takes six seconds.
    ///
    /// # Errors
    /// Fails if a write fails, for example on a disk with less than 32 MiB free.
    pub fn run(self) -> io::Result<DiskLimits> {
        // The large writes come first, so that the small writes overwrite existing blocks, as the log does.
        let bytes = self.writes_per_second(LARGE_WRITE_BYTES)? * LARGE_WRITE_BYTES as u64;
        Ok(DiskLimits {
            bytes_per_second: (bytes >> 20).max(1) << 20,
            iops: self.writes_per_second(WRITE_UNIT_BYTES)?.max(10),
        })
    }

    /// Runs all writers with writes of `bytes` bytes, and returns their combined rate.
    fn writes_per_second(&self, bytes: usize) -> io::Result<u64> {
        let count_from_ns = BootClock.now_ns() + WARM_UP_NS;
        thread::scope(|scope| {
            let start = |file| {
                thread::Builder::new()
                    .spawn_scoped(scope, move || write_and_count(file, bytes, count_from_ns))
            };
            let writers = self.0.iter().map(start).collect::<io::Result<Vec<_>>>()?;
            let counts = writers
                .into_iter()
                .map(|it| it.join().expect("a writer returns its error"));
            Ok(counts.sum::<io::Result<u64>>()? / COUNTED_SECONDS)
        })
    }
}

/// Writes blocks of `bytes` bytes in a loop. Returns how many writes completed in the `COUNTED_SECONDS` after
/// `count_from_ns`.
fn write_and_count(file: &ProbeFile, bytes: usize, count_from_ns: u64) -> io::Result<u64> {
    // Write random data, because some disks skip zeros or compress.
    let mut noise = vec![0; bytes];
    rustix::rand::getrandom(&mut noise[..], rustix::rand::GetRandomFlags::empty())?;
    let (block, mut offset, mut count) = (Block::copy_of(&noise), 0, 0);
    loop {
        file.write(&block, offset, ReadWriteFlags::DSYNC)?;
        offset = (offset + bytes as u64) % FILE_BYTES;
        let now_ns = BootClock.now_ns();
        if now_ns >= count_from_ns + COUNTED_SECONDS * 1_000_000_000 {
            return Ok(count);
        }
        count += u64::from(now_ns >= count_from_ns);
    }
}
