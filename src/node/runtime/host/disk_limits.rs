//! Benchmarks a disk, to find values for the settings `disk.iops` and `disk.bandwidth`.
//!
//! Threads make durable writes: first large writes for the bandwidth, and then small writes for the IOPS. Each size is
//! measured in steps of about a second, with twice the threads in each step. The module `ramp` decides when to stop.

mod ramp;

use super::disk_probe::{DiskFacts, ProbeFile};
use super::resource_limits::raise_limits;
use crate::runtime::clock::{BootClock, NS_PER_SECOND, thread_cpu_ns};
use margay_engine::limits::WRITE_UNIT_BYTES;
use margay_engine::shard::Clock;
use margay_engine::storage::Block;
use ramp::{Ramp, Step, WRITERS_MAX, WRITERS_MIN};
use rustix::fs::OFlags;
use rustix::io::ReadWriteFlags;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::thread;

/// The size of each writer's file. Each writer has its own file, just as each event loop of a server has its own log.
const FILE_BYTES: u64 = 1 << 20;
/// The size of a large write.
const LARGE_WRITE_BYTES: usize = 256 << 10;
/// The initial period of the first step, in which writes are not counted. A throttled disk allows a burst at first.
const FIRST_WARM_UP_NS: u64 = NS_PER_SECOND;
/// The initial period of each later step, in which the threads start and writes are not counted.
const WARM_UP_NS: u64 = NS_PER_SECOND / 4;
/// The period after the warm-up in which writes are counted.
const COUNTED_NS: u64 = NS_PER_SECOND;
/// The time after which no further step is begun for one size of writes. Only a very slow disk reaches it.
const RAMP_NS_MAX: u64 = 12 * NS_PER_SECOND;

/// The highest measured rates of a disk. A rate that is a limit is a value for `disk.iops` or `disk.bandwidth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskLimits {
    /// The number of durable 4 KiB writes per second. It is at least 10.
    pub iops: u64,
    /// The bandwidth of durable writes in bytes per second. It is rounded down to whole MiB, but is at least 1 MiB.
    pub bytes_per_second: u64,
    /// Whether more writers did not raise `iops`, although CPU time was left. Otherwise the disk may allow more.
    pub iops_is_limit: bool,
    /// Whether more writers did not raise `bytes_per_second`, although CPU time was left.
    pub bandwidth_is_limit: bool,
}

/// A prepared disk benchmark, which holds its files open. The caller may therefore remove the folder with these files
/// before it calls `run`. Then no files are left behind if the user interrupts the run.
pub struct DiskBenchmark {
    /// One file for each possible writer. A file stays empty until a step needs it.
    files: Vec<ProbeFile>,
    /// The number of files, from the first, that have their full size.
    filled_count: usize,
}

impl DiskBenchmark {
    /// Creates the files for the benchmark in `folder`. `disk` determines whether they use direct I/O.
    ///
    /// # Errors
    /// Fails if the files for the first step cannot be created. A lack of further files only ends the benchmark early.
    pub fn prepare(folder: &Path, disk: &DiskFacts) -> io::Result<Self> {
        let _raised = raise_limits();
        let open = |it: usize| {
            ProbeFile::open(&folder.join(it.to_string()), OFlags::CREATE, disk.access())
        };
        let mut files = (0..WRITERS_MIN).map(open).collect::<Result<Vec<_>, _>>()?;
        files.extend((WRITERS_MIN..WRITERS_MAX).map_while(|it| open(it).ok()));
        if files.len() < WRITERS_MAX {
            // The process has probably run out of descriptors, and the caller needs some to remove the folder.
            files.truncate((files.len() / 2).max(WRITERS_MIN));
        }
        Ok(Self {
            files,
            filled_count: 0,
        })
    }

    /// Runs the benchmark, which takes 9 to about 30 seconds, and up to 256 MiB of the disk.
    ///
    /// # Errors
    /// Fails if a write fails, for example on a disk with less than 8 MiB free.
    pub fn run(mut self) -> io::Result<DiskLimits> {
        let large = self.search(LARGE_WRITE_BYTES)?;
        let small = self.search(WRITE_UNIT_BYTES)?;
        let bytes = large.best_rate() * LARGE_WRITE_BYTES as u64;
        Ok(DiskLimits {
            bytes_per_second: (bytes >> 20).max(1) << 20,
            iops: small.best_rate().max(10),
            iops_is_limit: small.is_limit(),
            bandwidth_is_limit: large.is_limit(),
        })
    }

    /// Searches for the highest rate of writes of `bytes` bytes. Ends early, without a limit, if there is not enough
    /// time, disk space, files or threads for a further step.
    fn search(&mut self, bytes: usize) -> io::Result<Ramp> {
        let (mut ramp, deadline_ns) = (Ramp::default(), BootClock.now_ns() + RAMP_NS_MAX);
        while let Some(writers) = ramp.next_writers()
            && writers <= self.files.len()
            && BootClock.now_ns() < deadline_ns
        {
            match self
                .fill_files(writers)
                .and_then(|()| self.run_step(writers, bytes))
            {
                Ok(step) => ramp.record(step),
                Err(error) if writers > WRITERS_MIN && is_shortage(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(ramp)
    }

    /// Gives the first `count` files their full size, so that the steps overwrite existing blocks, as the log does.
    fn fill_files(&mut self, count: usize) -> io::Result<()> {
        let empty = self.files.get(self.filled_count..count).unwrap_or_default();
        in_parallel(empty, |file| {
            let block = random_block(LARGE_WRITE_BYTES)?;
            for offset in (0..FILE_BYTES).step_by(LARGE_WRITE_BYTES) {
                file.write(&block, offset, ReadWriteFlags::DSYNC)?;
            }
            Ok(())
        })?;
        self.filled_count = self.filled_count.max(count);
        Ok(())
    }

    /// Runs `writers` threads with writes of `bytes` bytes.
    fn run_step(&self, writers: usize, bytes: usize) -> io::Result<Step> {
        assert!(writers <= self.filled_count, "the files have their size");
        let warm_up_ns = match writers {
            WRITERS_MIN => FIRST_WARM_UP_NS,
            _ => WARM_UP_NS,
        };
        let count_from_ns = BootClock.now_ns() + warm_up_ns;
        let results = in_parallel(&self.files[..writers], |file| {
            Ok((
                write_and_count(file, bytes, count_from_ns)?,
                thread_cpu_ns(),
            ))
        })?;
        let count: u64 = results.iter().map(|(count, _)| count).sum();
        let cpu_ns: u64 = results.iter().map(|(_, cpu_ns)| cpu_ns).sum();
        let core_count = thread::available_parallelism().map_or(1, usize::from) as u64;
        Ok(Step {
            writes_per_second: count * NS_PER_SECOND / COUNTED_NS,
            cpu_percent: cpu_ns * 100 / (core_count * (warm_up_ns + COUNTED_NS)),
        })
    }
}

/// Returns whether `error` means that the disk is full, or that no further thread can be started.
fn is_shortage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::WouldBlock
    )
}

/// Calls `work` for each file on a new thread, and returns the results.
fn in_parallel<T: Send>(
    files: &[ProbeFile],
    work: impl Fn(&ProbeFile) -> io::Result<T> + Sync,
) -> io::Result<Vec<T>> {
    let work = &work;
    thread::scope(|scope| {
        let start = |file| thread::Builder::new().spawn_scoped(scope, move || work(file));
        let threads = files.iter().map(start).collect::<io::Result<Vec<_>>>()?;
        let results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        results
            .map(|it| it.expect("a writer returns its error"))
            .collect()
    })
}

/// Returns a block of random bytes, because some disks skip zeros or compress.
fn random_block(bytes: usize) -> io::Result<Block> {
    let mut noise = vec![0; bytes];
    rustix::rand::getrandom(&mut noise[..], rustix::rand::GetRandomFlags::empty())?;
    Ok(Block::copy_of(&noise))
}

/// Writes blocks of `bytes` bytes in a loop. Returns how many writes completed in the `COUNTED_NS` after
/// `count_from_ns`.
fn write_and_count(file: &ProbeFile, bytes: usize, count_from_ns: u64) -> io::Result<u64> {
    let (block, mut offset, mut count) = (random_block(bytes)?, 0, 0);
    loop {
        file.write(&block, offset, ReadWriteFlags::DSYNC)?;
        offset = (offset + bytes as u64) % FILE_BYTES;
        let now_ns = BootClock.now_ns();
        if now_ns >= count_from_ns + COUNTED_NS {
            return Ok(count);
        }
        count += u64::from(now_ns >= count_from_ns);
    }
}
