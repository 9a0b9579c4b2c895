//! Determines how much memory this process may use, and measures how much it uses.
//!
//! The kernel enforces its limits on resident memory, but the resident size is a poor measure of use. For example, it
//! hardly falls when half of the keys of a key-value store are deleted. The freed allocations leave *holes*, which stay
//! resident but which the allocator can reuse. So a thread takes periodic samples, and estimates the usage as the sum
//! of two amounts:
//!
//! * The *allocator's count* of the bytes that are allocated now.
//! * The *overhead*: the resident size minus the allocator's count. It is measured when the count is at its peak, so
//!   that holes that appear later are not included.
//!
//! Future allocations may not fit into the holes. So holes count as free memory only up to a small share of the limit
//! (see `least_used_bytes`), and count as used beyond that.

pub(super) mod usable;

use super::allocator;
use super::root::HostRoot;
use margay_engine::limits::MemoryUse;
use rustix::process::{Resource, getrlimit};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use std::{fs, io, thread};

/// Holes count as free memory up to `1 / HOLES_DIVISOR` of the limit.
const HOLES_DIVISOR: u64 = 25;
/// An estimate, per thread, of the memory that is mapped but untouched, such as most of a stack. `RLIMIT_DATA` and
/// `RLIMIT_AS` count such memory too, so it is subtracted from them.
const UNTOUCHED_BYTES_PER_THREAD: u64 = 2 << 20;
/// An estimate of the mapped but untouched memory that does not depend on the number of threads.
const UNTOUCHED_BYTES: u64 = 16 << 20;
/// The allocator rounds sizes up, so it maps some memory that is never touched. To allow for that,
/// `1 / ROUNDING_DIVISOR` of `RLIMIT_DATA` and of `RLIMIT_AS` is treated as unusable.
const ROUNDING_DIVISOR: u64 = 4;
/// The fastest growth of memory usage that is assumed. The next sample is due when usage that grows at this rate would
/// reach 90% of the limit. The pause until then is clamped to `PAUSE_MS_MIN..=PAUSE_MS_MAX`.
const GROWTH_BYTES_PER_MS_MAX: u64 = 2 << 20;
/// The shortest time between two samples.
const PAUSE_MS_MIN: u64 = 10;
/// The longest time between two samples.
const PAUSE_MS_MAX: u64 = 500;
/// The number of samples after which the limits are read again. An administrator may change the limits of a running
/// process.
const SAMPLES_PER_LIMIT_READ: u64 = 8;

/// The memory limit of the process. It is zero until `watch` is called, or if no limit is known.
static LIMIT_BYTES: AtomicU64 = AtomicU64::new(0);
/// The estimated usage minus the allocator's count, as of the last sample. `usage` adds it to the current count.
static CORRECTION_BYTES: AtomicI64 = AtomicI64::new(0);

/// The result of `least_used_bytes` in the last sample. Freeing much memory lowers the allocator's count at once, but
/// the resident size only later.
static LEAST_USED_BYTES: AtomicU64 = AtomicU64::new(0);
static SHARD_COUNT: AtomicU64 = AtomicU64::new(0);

/// The total size of the holes, as estimated in the last sample.
static HOLE_BYTES: AtomicU64 = AtomicU64::new(0);

/// The *memory reserve*: the memory that the shards (the node's per-core threads) together want to keep free, for
/// example for the timers of their state machines.
static RESERVED_BYTES: AtomicU64 = AtomicU64::new(0);

/// Changes one shard's share of the memory reserve from `before_bytes` to `bytes`. Returns the total for all shards.
pub(crate) fn change_reserve(before_bytes: u64, bytes: u64) -> u64 {
    let change = bytes.wrapping_sub(before_bytes);
    RESERVED_BYTES
        .fetch_add(change, Relaxed)
        .wrapping_add(change)
}

/// Returns the current memory usage and limit of this process. Returns `None` before `watch` is called, or if no limit
/// is known.
#[must_use]
pub fn usage() -> Option<MemoryUse> {
    let used_bytes =
        allocator::allocated_bytes().saturating_add_signed(CORRECTION_BYTES.load(Relaxed));
    let used_bytes = used_bytes.max(LEAST_USED_BYTES.load(Relaxed));
    let usage = MemoryUse::new(used_bytes, LIMIT_BYTES.load(Relaxed))
        .with_holes(HOLE_BYTES.load(Relaxed))
        .with_shards(SHARD_COUNT.load(Relaxed));
    Some(usage).filter(|it| it.limit_bytes > 0)
}

/// Like [`usage`], but also reads the resident size now. The thread that takes the samples may lag behind threads that
/// allocate at full speed, because they share its processors.
pub(crate) fn measure() -> Option<MemoryUse> {
    let mut usage = usage()?;
    let least_bytes = least_used_bytes(resident_bytes().unwrap_or(0), usage.limit_bytes);
    usage.used_bytes = usage.used_bytes.max(least_bytes);
    Some(usage)
}

/// Returns the usage that is assumed however many of the `resident` bytes are holes.
///
/// At most half of the memory that is still free is discounted. Otherwise the resident size could reach the limit
/// while the usage is still below the marks at which the node stops allocating.
fn least_used_bytes(resident: u64, limit: u64) -> u64 {
    let free_bytes = limit.saturating_sub(resident);
    resident.saturating_sub((limit / HOLES_DIVISOR).min(free_bytes / 2))
}

/// Returns how much memory this process may use, or `None` if no limit is known. The result is the least of:
///
/// * the host's usable memory;
/// * the limits of the control groups;
/// * the usable parts of `RLIMIT_DATA` and `RLIMIT_AS`.
#[must_use]
pub fn limit_bytes() -> Option<u64> {
    let root = HostRoot::real();
    let number = |path: &str, label: &str| root.row(path, label).ok()?.first()?.parse::<u64>().ok();
    let status_field = |label: &str| number("/proc/self/status", label).unwrap_or(0);
    let untouched = UNTOUCHED_BYTES + status_field("Threads:") * UNTOUCHED_BYTES_PER_THREAD;
    let not_data = status_field("VmSize:").saturating_sub(status_field("VmData:")) << 10;
    let usable_part = |resource: Resource, taken: u64| {
        getrlimit(resource)
            .current
            .map(|it| it.saturating_sub(taken))
            .map(|it| (it - it / ROUNDING_DIVISOR).max(1))
    };
    let limits = [
        usable::bytes(&root).ok(),
        usable_part(Resource::Data, untouched),
        usable_part(Resource::As, untouched + not_data),
    ];
    limits.into_iter().flatten().min()
}

/// Starts a thread that keeps measuring the memory of this process. The thread first calls `prepare_thread`.
/// `setting_bytes` is a configured limit, which applies if it is lower than the detected limit.
///
/// # Errors
/// Fails if the thread cannot be created.
pub fn watch(
    setting_bytes: Option<u64>,
    shard_count: usize,
    prepare_thread: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let refresh_limit = move || {
        LIMIT_BYTES.store(
            limit_bytes()
                .into_iter()
                .chain(setting_bytes)
                .min()
                .unwrap_or(0),
            Relaxed,
        )
    };
    let mut gauge = Gauge::default();
    SHARD_COUNT.store(shard_count as u64, Relaxed);
    refresh_limit();
    gauge.sample();
    let measure = move || {
        prepare_thread();
        loop {
            for _ in 0..SAMPLES_PER_LIMIT_READ {
                thread::sleep(gauge.sample());
            }
            refresh_limit();
        }
    };
    thread::Builder::new()
        .name("memory-gauge".to_owned())
        .spawn(measure)
        .map(drop)
}

/// Estimates the memory usage from periodic samples.
#[derive(Default)]
struct Gauge {
    /// The highest count of the allocator in any sample so far.
    peak_bytes: u64,
    /// The resident size minus the allocator's count, in the sample that set `peak_bytes`.
    overhead_bytes: u64,
}

impl Gauge {
    /// Measures the memory and publishes the results. Returns the time until the next sample.
    fn sample(&mut self) -> Duration {
        let (allocated, limit) = (allocator::allocated_bytes(), LIMIT_BYTES.load(Relaxed));
        let (resident, file_backed) = resident_and_file_bytes().unwrap_or((allocated, 0));
        let used = self.used_bytes(allocated, resident, limit);
        HOLE_BYTES.store(
            hole_bytes(allocated, resident.saturating_sub(file_backed)),
            Relaxed,
        );
        LEAST_USED_BYTES.store(least_used_bytes(resident, limit), Relaxed);
        CORRECTION_BYTES.store(used.cast_signed() - allocated.cast_signed(), Relaxed);
        let headroom = (limit - limit / 10).saturating_sub(used);
        Duration::from_millis(
            (headroom / GROWTH_BYTES_PER_MS_MAX).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX),
        )
    }

    /// Updates the peak, and returns the estimated usage. The estimate lies between `least_used_bytes` and `resident`.
    fn used_bytes(&mut self, allocated: u64, resident: u64, limit: u64) -> u64 {
        if allocated >= self.peak_bytes {
            (self.peak_bytes, self.overhead_bytes) =
                (allocated, resident.saturating_sub(allocated));
        }
        (allocated + self.overhead_bytes).clamp(least_used_bytes(resident, limit), resident)
    }
}

/// Estimates the total size of the holes, from the allocator's count and the resident anonymous memory.
///
/// The allocator's rounding of sizes adds about an eighth to `allocated` even without any holes, so that eighth is
/// subtracted too. If `allocated` is zero, the program uses another allocator, and the result is zero.
fn hole_bytes(allocated: u64, anonymous: u64) -> u64 {
    match allocated {
        0 => 0,
        _ => anonymous.saturating_sub(allocated + allocated / 8),
    }
}

pub(super) fn resident_bytes() -> Option<u64> {
    Some(resident_and_file_bytes()?.0)
}

/// Returns the resident size of this process, and the part of it that is backed by files.
fn resident_and_file_bytes() -> Option<(u64, u64)> {
    let pages = fs::read_to_string("/proc/self/statm").ok()?;
    let bytes = |column: usize| {
        Some(pages.split(' ').nth(column)?.parse::<u64>().ok()? * rustix::param::page_size() as u64)
    };
    bytes(1).zip(bytes(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_count_as_free_up_to_a_share_of_the_limit() {
        let mut gauge = Gauge::default();
        assert_eq!(gauge.used_bytes(800, 905, 1_000), 905);
        assert_eq!(gauge.used_bytes(780, 905, 1_000), 885);
        assert_eq!(gauge.used_bytes(400, 905, 1_000), 865);
        assert_eq!(gauge.used_bytes(400, 480, 1_000), 480);
        assert_eq!(gauge.used_bytes(500, 960, 1_000), 940);
        assert_eq!(gauge.used_bytes(500, 980, 1_000), 970);
    }

    #[test]
    fn the_estimate_of_holes_excludes_rounding() {
        assert_eq!([800, 80, 0].map(|it| hole_bytes(it, 900)), [0, 810, 0]);
    }

    #[test]
    fn with_another_allocator_the_resident_memory_counts() {
        let mut gauge = Gauge::default();
        assert_eq!(
            [700, 300].map(|it| gauge.used_bytes(0, it, 1_000)),
            [700, 300]
        );
    }
}
