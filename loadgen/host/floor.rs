//! Measures the raw latency of the disk and the network, with no Margay server involved. The result is the *floor*: an
//! estimate of the least time that a durable, replicated write needs on this host.
//!
//! * The disk is measured with synchronous writes to a temporary file, by 1 and by 16 threads. The writes use direct
//!   I/O if the file system supports it.
//! * The network is measured with round trips of a small message over loopback.
//!
//! The whole file is written once before the measurement. Otherwise the measured writes would also update metadata, as
//! the first write to an extent does even if the extent is preallocated. The file is removed afterwards, even after an
//! error.

use crate::console::Console;
use crate::failure::Failure;
use crate::host::facts::{Disk, Host};
use crate::latency::histogram::{histogram, quantile_us};
use crate::options::{self, Output};
use crate::table::aligned;
use hdrhistogram::Histogram;
use margay_client::clock::now_ns;
use rustix::fs::{Mode, OFlags};
use rustix::io::{ReadWriteFlags, pwritev2};
use serde::Serialize;
use std::fs::File;
use std::io::{self, IoSlice, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempPath;

/// The size of the file that is written, in bytes.
const FILE_BYTES: usize = 16 << 20;

/// The alignment of memory, offsets and sizes for direct I/O. It suits disks with blocks of up to 4 KiB.
const ALIGNMENT: usize = 4_096;

const WRITE_SIZES: [usize; 3] = [4 << 10, 16 << 10, 64 << 10];
const QUEUE_DEPTHS: [usize; 2] = [1, 16];

/// The size of the message in a round trip. It is about that of a small command with its frame header.
const MESSAGE_BYTES: usize = 64;

/// How long `loadgen floor` measures each combination of write size and queue depth, and the round trips.
const ROW_TIME: Duration = Duration::from_secs(1);

/// How long `measure_summary` measures the disk, and then again the network.
const SUMMARY_TIME: Duration = Duration::from_millis(300);

/// The results for writes of one size at one queue depth: the writes per second, and percentiles of their latency in
/// microseconds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct WriteRow {
    size_bytes: usize,
    queue_depth: usize,
    per_s: f64,
    us_p50: f64,
    us_p99: f64,
}

/// The short form of the floor, which the report of a run shows in one line.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct FloorSummary {
    pub(crate) sync_write_us_p50: f64,
    pub(crate) sync_write_us_p99: f64,
    pub(crate) round_trip_us_p50: f64,
}

/// All results of `loadgen floor`.
#[derive(Debug, Serialize)]
struct FloorReport {
    schema: u32,
    host: Host,
    /// A description of the I/O method: direct or buffered.
    driver: &'static str,
    sync_writes: Vec<WriteRow>,
    round_trip_us_p50: f64,
    round_trip_us_p99: f64,
}

impl FloorSummary {
    /// Estimates the latency of a replicated write: a round trip to the leader, a round trip to a follower, and one
    /// durable write. Only one write counts, because the leader and the follower write at the same time.
    pub(crate) fn replicated_write_us(self) -> f64 {
        self.sync_write_us_p50 + 2.0 * self.round_trip_us_p50
    }
}

/// Briefly measures the floor, for the report of a load run. The disk is measured only with the smallest write size and
/// one thread.
pub(crate) fn measure_summary(directory: &Path) -> Result<FloorSummary, Failure> {
    let file = ProbeFile::new(directory)?;
    let row = file.measure(WRITE_SIZES[0], 1, SUMMARY_TIME)?;
    let trips = round_trips(SUMMARY_TIME)?;
    Ok(FloorSummary {
        sync_write_us_p50: row.us_p50,
        sync_write_us_p99: row.us_p99,
        round_trip_us_p50: quantile_us(&trips, 0.5),
    })
}

/// Runs `loadgen floor`.
pub(crate) fn execute(options: &options::Floor) -> Result<(), Failure> {
    let directory = options.data.clone().unwrap_or_else(std::env::temp_dir);
    let console = Console::new(options.output);
    let file = ProbeFile::new(&directory)?;
    let mut sync_writes = Vec::new();
    for size_bytes in WRITE_SIZES {
        for queue_depth in QUEUE_DEPTHS {
            sync_writes.push(file.measure(size_bytes, queue_depth, ROW_TIME)?);
        }
    }
    let trips = round_trips(ROW_TIME)?;
    let report = FloorReport {
        schema: 1,
        host: Host::of(Some(&directory)),
        driver: if file.is_direct {
            "threads, direct I/O"
        } else {
            "threads, buffered files"
        },
        sync_writes,
        round_trip_us_p50: quantile_us(&trips, 0.5),
        round_trip_us_p99: quantile_us(&trips, 0.99),
    };
    console.print_result(&match console.output() {
        Output::Table => table_text(&report),
        Output::Json => serde_json::to_string(&report).expect("reports have keys of text"),
    })
}

/// Formats the report as a table.
fn table_text(report: &FloorReport) -> String {
    let host = &report.host;
    let unknown = Disk::default();
    let disk = host.disk.as_ref().unwrap_or(&unknown);
    let device = if host.is_virtual {
        "; virtual device"
    } else {
        ""
    };
    let rows = report.sync_writes.iter().map(|row| {
        let [per_s, p50, p99] = [row.per_s, row.us_p50, row.us_p99].map(|it| format!("{it:.0}"));
        let size = format!("{} KiB", row.size_bytes >> 10);
        [size, row.queue_depth.to_string(), per_s, p50, p99]
    });
    let mut lines = vec![
        format!(
            "disk    {} ({}; {}{device})",
            disk.path,
            disk.file_system,
            disk.cache_text()
        ),
        aligned(["O_DSYNC", "depth", "writes/s", "p50 us", "p99 us"], rows),
    ];
    lines.push(format!(
        "loopback round trip p50 {:.0} us p99 {:.0} us",
        report.round_trip_us_p50, report.round_trip_us_p99
    ));
    lines.push(format!("driver  {}", report.driver));
    lines.join("\n")
}

/// A temporary file on the disk that is measured. Each of its blocks has already been written once.
struct ProbeFile {
    file: File,
    is_direct: bool,
    _path: TempPath,
}

impl ProbeFile {
    fn new(directory: &Path) -> Result<Self, Failure> {
        let make = |is_direct: bool| -> io::Result<Self> {
            let path = tempfile::NamedTempFile::with_prefix_in("margay-floor-", directory)?
                .into_temp_path();
            let mut flags = OFlags::WRONLY | OFlags::CLOEXEC;
            flags.set(OFlags::DIRECT, is_direct);
            let file = File::from(rustix::fs::open(&*path, flags, Mode::empty())?);
            file.write_all_at(AlignedBuffer::new(FILE_BYTES).bytes(), 0)?;
            file.sync_all()?;
            Ok(Self {
                file,
                is_direct,
                _path: path,
            })
        };
        let made = make(true).or_else(|_| make(false));
        made.map_err(|error| Failure::of_path("measure the disk", directory, &error))
    }

    /// Measures synchronous writes of `size_bytes` for the given time, with `queue_depth` threads writing concurrently.
    fn measure(
        &self,
        size_bytes: usize,
        queue_depth: usize,
        time: Duration,
    ) -> Result<WriteRow, Failure> {
        let mut latencies = histogram();
        let started_ns = now_ns();
        let until_ns = started_ns + u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        assert_eq!(FILE_BYTES % size_bytes, 0, "writes fit into the file");
        let next_offset = AtomicUsize::new(0);
        let write = || -> io::Result<Histogram<u64>> {
            let (mut memory, mut thread_latencies) = (AlignedBuffer::new(size_bytes), histogram());
            while thread_latencies.is_empty() || now_ns() < until_ns {
                let offset = next_offset.fetch_add(size_bytes, Ordering::Relaxed) % FILE_BYTES;
                let sent_ns = now_ns();
                let bytes = [IoSlice::new(memory.bytes())];
                pwritev2(&self.file, &bytes, offset as u64, ReadWriteFlags::DSYNC)?;
                thread_latencies.saturating_record(now_ns() - sent_ns);
            }
            Ok(thread_latencies)
        };
        let written = std::thread::scope(|scope| {
            let writers: Vec<_> = (0..queue_depth).map(|_| scope.spawn(write)).collect();
            for writer in writers {
                latencies += writer.join().expect("a writer does not panic")?;
            }
            Ok(())
        });
        written.map_err(|error| Failure::of_io("measure the disk", &error))?;
        let elapsed_s = (now_ns() - started_ns) as f64 / 1e9;
        Ok(WriteRow {
            size_bytes,
            queue_depth,
            per_s: latencies.len() as f64 / elapsed_s,
            us_p50: quantile_us(&latencies, 0.5),
            us_p99: quantile_us(&latencies, 0.99),
        })
    }
}

/// Memory that is aligned for direct I/O.
struct AlignedBuffer {
    memory: Vec<u8>,
    start: usize,
    length: usize,
}

impl AlignedBuffer {
    fn new(length: usize) -> Self {
        let memory = vec![0x5a; length + ALIGNMENT];
        let start = memory.as_ptr().align_offset(ALIGNMENT);
        Self {
            memory,
            start,
            length,
        }
    }

    fn bytes(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..self.start + self.length]
    }
}

/// Measures round trips of a small message over loopback, for the given time.
fn round_trips(time: Duration) -> Result<Histogram<u64>, Failure> {
    measure_round_trips(time).map_err(|error| Failure::of_io("use the loopback network", &error))
}

fn measure_round_trips(time: Duration) -> io::Result<Histogram<u64>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let echo = std::thread::spawn(move || echo(server));
    let mut latencies = histogram();
    let until_ns = now_ns() + u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    let mut message = [0; MESSAGE_BYTES];
    let mut sent_ns = now_ns();
    while sent_ns < until_ns {
        client.write_all(&message)?;
        client.read_exact(&mut message)?;
        let now = now_ns();
        latencies.saturating_record(now - sent_ns);
        sent_ns = now;
    }
    drop(client);
    // The echo thread ends because `client` was closed. Its result does not matter.
    let _ = echo.join();
    Ok(latencies)
}

fn echo(mut server: TcpStream) {
    let mut message = [0; MESSAGE_BYTES];
    while server.read_exact(&mut message).is_ok() && server.write_all(&message).is_ok() {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_for_direct_writes_is_aligned() {
        let mut memory = AlignedBuffer::new(16 << 10);
        assert_eq!(memory.bytes().as_ptr().align_offset(ALIGNMENT), 0);
        assert_eq!(memory.bytes().len(), 16 << 10);
    }

    #[test]
    fn many_round_trips_are_measured() {
        let trips = || round_trips(Duration::from_millis(20)).expect("loopback works");
        // Retry, because a busy machine can deschedule this thread for a whole attempt.
        assert!((0..200).any(|_| trips().len() > 10));
    }

    #[test]
    fn a_replicated_write_is_a_write_and_two_round_trips() {
        let summary = FloorSummary {
            sync_write_us_p50: 400.0,
            sync_write_us_p99: 900.0,
            round_trip_us_p50: 20.0,
        };
        assert!((summary.replicated_write_us() - 440.0).abs() < 1e-9);
    }
}
