//! How much memory this process may use, and how much it does.
//!
//! The kernel judges by resident memory. But that hardly falls when every other key is deleted, although the allocator
//! can use the gaps. So what counts is the allocator's own count, plus what else was resident when that was highest.
//! Gaps may be of no use for what comes next, so no more than a small share of the limit is taken off for them.

pub(super) mod usable;

use super::allocator;
use super::root::HostRoot;
use margay_engine::limits::MemoryUse;
use rustix::process::{Resource, getrlimit};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use std::{fs, io, thread};

/// The most that is taken off the resident memory, as a share of the limit.
const GAPS_DIVISOR: u64 = 25;
/// Resource limits also count what is mapped and not touched: stacks, and the allocator's margins.
const MAPPED_BYTES_PER_THREAD: u64 = 2 << 20;
const MAPPED_BYTES: u64 = 16 << 20;
/// And the allocator rounds sizes up, so with some sizes this share of what it maps is never touched.
const ROUNDING_DIVISOR: u64 = 4;
/// No node grows faster than this, so the next look can wait for the time that the room lasts at this pace.
const GROWTH_BYTES_PER_MS_MAX: u64 = 2 << 20;
const PAUSE_MS_MIN: u64 = 10;
const PAUSE_MS_MAX: u64 = 500;
/// The limits are read again after so many looks: an administrator may change those of a running process.
const SAMPLES_PER_LIMIT_READ: u64 = 8;

/// Zero until the memory is watched.
static LIMIT_BYTES: AtomicU64 = AtomicU64::new(0);
/// What is in use besides the allocator's count.
static UNCOUNTED_BYTES: AtomicI64 = AtomicI64::new(0);

static HOLE_BYTES: AtomicU64 = AtomicU64::new(0);

/// What the shards keep free for the timers of their machines.
static RESERVED_BYTES: AtomicU64 = AtomicU64::new(0);

/// Replaces one shard's part of the reserve, and returns the whole.
pub(crate) fn reserve(before_bytes: u64, bytes: u64) -> u64 {
    let change = bytes.wrapping_sub(before_bytes);
    RESERVED_BYTES
        .fetch_add(change, Relaxed)
        .wrapping_add(change)
}

/// The memory of this process right now, if it is watched.
#[must_use]
pub fn usage() -> Option<MemoryUse> {
    let used_bytes =
        allocator::allocated_bytes().saturating_add_signed(UNCOUNTED_BYTES.load(Relaxed));
    let usage = MemoryUse::new(used_bytes, LIMIT_BYTES.load(Relaxed));
    Some(usage.with_holes(HOLE_BYTES.load(Relaxed))).filter(|it| it.limit_bytes > 0)
}

/// The least of the usable memory of the host, the limits of the control groups, and what the resource limits leave.
#[must_use]
pub fn limit_bytes() -> Option<u64> {
    let root = HostRoot::real();
    let number = |path: &str, label: &str| root.row(path, label).ok()?.first()?.parse::<u64>().ok();
    let own = |label: &str| number("/proc/self/status", label).unwrap_or(0);
    let untouched = MAPPED_BYTES + own("Threads:") * MAPPED_BYTES_PER_THREAD;
    let not_data = own("VmSize:").saturating_sub(own("VmData:")) << 10;
    let left = |resource: Resource, taken: u64| {
        getrlimit(resource)
            .current
            .map(|it| it.saturating_sub(taken))
            .map(|it| (it - it / ROUNDING_DIVISOR).max(1))
    };
    let limits = [
        usable::bytes(&root).ok(),
        left(Resource::Data, untouched),
        left(Resource::As, untouched + not_data),
    ];
    limits.into_iter().flatten().min()
}

/// Measures the memory from now on, on a thread of its own. `setting_bytes` is a further limit.
///
/// # Errors
/// If the kernel refuses the thread.
pub fn watch(
    setting_bytes: Option<u64>,
    prepare_thread: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let read_limit = move || {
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
    read_limit();
    gauge.sample();
    let measure = move || {
        prepare_thread();
        for count in 1_u64.. {
            thread::sleep(gauge.sample());
            if count.is_multiple_of(SAMPLES_PER_LIMIT_READ) {
                read_limit();
            }
        }
    };
    thread::Builder::new()
        .name("memory-gauge".to_owned())
        .spawn(measure)
        .map(drop)
}

/// What was resident when the allocator's count was highest.
#[derive(Default)]
struct Gauge {
    peak_bytes: u64,
    overhead_bytes: u64,
}

impl Gauge {
    /// Returns the time until the next look.
    fn sample(&mut self) -> Duration {
        let (allocated, limit) = (allocator::allocated_bytes(), LIMIT_BYTES.load(Relaxed));
        let (resident, of_files) = resident_and_file_bytes().unwrap_or((allocated, 0));
        let used = self.used_bytes(allocated, resident, limit);
        HOLE_BYTES.store(
            hole_bytes(allocated, resident.saturating_sub(of_files)),
            Relaxed,
        );
        UNCOUNTED_BYTES.store(used.cast_signed() - allocated.cast_signed(), Relaxed);
        let headroom = (limit - limit / 10).saturating_sub(used);
        Duration::from_millis(
            (headroom / GROWTH_BYTES_PER_MS_MAX).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX),
        )
    }

    fn used_bytes(&mut self, allocated: u64, resident: u64, limit: u64) -> u64 {
        if allocated >= self.peak_bytes {
            (self.peak_bytes, self.overhead_bytes) =
                (allocated, resident.saturating_sub(allocated));
        }
        (allocated + self.overhead_bytes)
            .clamp(resident.saturating_sub(limit / GAPS_DIVISOR), resident)
    }
}

/// Rounded sizes take about an eighth more, however densely they lie. Another allocator tells nothing.
fn hole_bytes(allocated: u64, anonymous: u64) -> u64 {
    match allocated {
        0 => 0,
        _ => anonymous.saturating_sub(allocated + allocated / 8),
    }
}

pub(super) fn resident_bytes() -> Option<u64> {
    Some(resident_and_file_bytes()?.0)
}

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
    fn what_was_freed_does_not_count_unless_the_kernel_is_about_to_act() {
        let mut gauge = Gauge::default();
        assert_eq!(gauge.used_bytes(800, 905, 1_000), 905);
        assert_eq!(gauge.used_bytes(780, 905, 1_000), 885);
        assert_eq!(gauge.used_bytes(400, 905, 1_000), 865);
        assert_eq!(gauge.used_bytes(400, 480, 1_000), 480);
        assert_eq!(gauge.used_bytes(500, 960, 1_000), 920);
    }

    #[test]
    fn holes_are_what_rounding_does_not_explain() {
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
