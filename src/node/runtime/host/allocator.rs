//! The allocator for servers, which counts what it has handed out, and the thread that gives its free memory back.

use super::root::HostRoot;
use libmimalloc_sys as allocator;
use mimalloc::MiMalloc;
use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::process::{Resource, getrlimit};
use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicIsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// The allocator of servers: mimalloc, with a count of the bytes in use.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allocator;

/// A thread adds to the count of the process when it has this much to add or take off.
const UNCOUNTED_BYTES_MAX: isize = 64 << 10;
static ALLOCATED_BYTES: AtomicIsize = AtomicIsize::new(0);
thread_local! {
    static UNCOUNTED_BYTES: Cell<isize> = const { Cell::new(0) };
}

#[inline(always)]
fn count(bytes: isize) {
    let sum = UNCOUNTED_BYTES.get().wrapping_add(bytes);
    UNCOUNTED_BYTES.set(sum);
    if sum.unsigned_abs() > UNCOUNTED_BYTES_MAX.cast_unsigned() {
        ALLOCATED_BYTES.fetch_add(UNCOUNTED_BYTES.replace(0), Relaxed);
    }
}

// SAFETY: every call is passed on to mimalloc as it came, and counting allocates nothing.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // SAFETY: the caller keeps the contract of this trait.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // SAFETY: as above.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        // SAFETY: as above.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size.cast_signed() - layout.size().cast_signed());
        // SAFETY: as above.
        unsafe { MiMalloc.realloc(pointer, layout, size) }
    }
}

/// About the bytes that are allocated. Zero in a program with another allocator.
pub(super) fn allocated_bytes() -> u64 {
    u64::try_from(ALLOCATED_BYTES.load(Relaxed)).unwrap_or(0)
}

/// `mi_option_purge_delay`, by its number: for so many milliseconds memory stays free before it is given back.
const PURGE_DELAY: allocator::mi_option_t = 15;
/// Longer than it ever takes until [`run_purge_loop`] comes by.
const PURGE_DELAY_MS: std::ffi::c_long = 600_000;
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of the option for the size of the next range of addresses that the allocator takes for itself.
const ARENA_RESERVE: allocator::mi_option_t = 23;
/// Their sizes are multiples of this.
const ARENA_BYTES_MIN: u64 = 32 << 20;
/// The largest such range. Beside a larger limit, the usual ones are small enough.
const ARENA_BYTES_MAX: u64 = 8 << 30;
/// The number of the option for how many pages with holes a thread keeps, for each size of block.
const PAGE_MAX_RECLAIM: allocator::mi_option_t = 41;
/// [`abandon_thread_pages`] visits each hole of those pages. Without a bound it takes up to 0.5 s for a GiB.
const OWN_PAGES_MAX: std::ffi::c_long = 256;

/// Gives free memory back to the system on a thread of its own. The allocator would have it done by whoever asks for
/// memory next. After a large checkpoint that is a shard, and all of its core would wait for tens of milliseconds.
fn run_purge_loop() {
    loop {
        thread::sleep(PURGE_INTERVAL);
        // SAFETY: any thread may call it at any time.
        unsafe { allocator::mi_collect(true) };
    }
}

/// Gives up the pages of the calling thread, as if it had ended. Only then can another thread fill their holes, or
/// empty them for [`run_purge_loop`].
pub(crate) fn abandon_thread_pages() {
    // The heap of the main thread cannot be made a second time. No shard runs there.
    if rustix::thread::gettid() != rustix::process::getpid() {
        // SAFETY: what the thread has allocated stays valid, and it has a new heap before it allocates again.
        unsafe {
            allocator::mi_thread_done();
            allocator::mi_thread_init();
        }
    }
}

/// Starts that thread, and says whether it runs. Signals are for others: it is born with all of them blocked, because
/// one that it took would end the process.
fn spawn_purge_thread() -> bool {
    let Ok(before) = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK) else {
        return false;
    };
    let builder = thread::Builder::new().name("memory".to_owned());
    let is_begun = builder.spawn(run_purge_loop).is_ok();
    before.thread_set_mask().is_ok() && is_begun
}

/// Is it the allocator of this program?
fn is_in_use() -> bool {
    let sample = Box::new(0_u8);
    // SAFETY: it takes any address, and reads nothing there.
    unsafe { allocator::mi_is_in_heap_region((&raw const *sample).cast()) }
}

/// Resource limits count addresses, and the allocator takes 128 MiB or more at a time. That may be all that is left,
/// and the next thread or table would end the process. So it takes most of the limit now, and later only what it needs.
fn reserve_within_limits() {
    let root = HostRoot::real();
    let left = |(resource, title): (Resource, &str)| {
        let taken_kib: u64 = root
            .row("/proc/self/status", title)
            .ok()?
            .first()?
            .parse()
            .ok()?;
        Some((getrlimit(resource).current? / 3 * 2).saturating_sub(taken_kib << 10))
    };
    let least = [(Resource::Data, "VmData:"), (Resource::As, "VmSize:")]
        .into_iter()
        .filter_map(left)
        .min();
    if let Some(bytes) = least.filter(|it| *it <= ARENA_BYTES_MAX) {
        // SAFETY: no other thread runs yet. If the range is too small or refused, nothing is reserved.
        unsafe {
            allocator::mi_option_set(ARENA_RESERVE, 0);
            allocator::mi_reserve_os_memory_ex(
                usize::try_from(bytes - bytes % ARENA_BYTES_MIN).unwrap_or(0),
                true,
                false,
                false,
                std::ptr::null_mut(),
            );
        }
    }
}

/// Takes giving back memory off the shards, if the program has this allocator.
pub fn tune() {
    // The C library reserves 64 MiB of addresses for each thread, and such a limit counts them.
    #[cfg(target_env = "gnu")]
    if getrlimit(Resource::As).current.is_some() {
        // SAFETY: it only sets a number, and no other thread runs yet.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
    }
    if !is_in_use() {
        return;
    }
    reserve_within_limits();
    // SAFETY: it only sets a number, and no other thread runs yet.
    unsafe { allocator::mi_option_set(PAGE_MAX_RECLAIM, OWN_PAGES_MAX) };
    if spawn_purge_thread() {
        // SAFETY: options are set here alone, at the start of the program. The new thread sleeps meanwhile.
        unsafe { allocator::mi_option_set(PURGE_DELAY, PURGE_DELAY_MS) };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_program_with_another_allocator_is_left_alone() {
        assert!(!super::is_in_use());
    }
}
