//! The global allocator for servers (mimalloc), and its tuning.
//!
//! The allocator counts the bytes in use. The resident size of the process is a poor measure of them, because it hardly
//! falls when scattered allocations are freed.
//!
//! A background thread returns free memory to the kernel, so that this work does not stall the shards (the per-core
//! threads that serve requests).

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

/// The global allocator for servers: mimalloc, with a count of the bytes in use.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allocator;

/// Each thread counts its allocations locally, and updates the process-wide count only when its local balance exceeds
/// this many bytes in either direction.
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

// SAFETY: every call is forwarded to mimalloc unchanged, and counting allocates nothing.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size.cast_signed() - layout.size().cast_signed());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.realloc(pointer, layout, size) }
    }
}

/// Returns the approximate number of allocated bytes. Returns zero in a program that uses another allocator.
pub(super) fn allocated_bytes() -> u64 {
    u64::try_from(ALLOCATED_BYTES.load(Relaxed)).unwrap_or(0)
}

/// The number of mimalloc's option `mi_option_purge_delay`: the milliseconds for which memory stays free before
/// mimalloc purges it (returns it to the kernel).
const PURGE_DELAY: allocator::mi_option_t = 15;
/// A purge delay so long that [`run_purge_loop`] always purges first.
const PURGE_DELAY_MS: std::ffi::c_long = 600_000;
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of mimalloc's option for the size of its next arena (a range of addresses that it reserves at once).
const ARENA_RESERVE: allocator::mi_option_t = 23;
/// The size of an arena is a multiple of this value.
const ARENA_BYTES_MIN: u64 = 32 << 20;
/// The largest arena that is reserved in advance. If the resource limits leave more than this, nothing is reserved,
/// because mimalloc's own reservations are then small compared with the limits.
const ARENA_BYTES_MAX: u64 = 8 << 30;
/// The number of mimalloc's option for how many partly used pages a thread keeps for each block size.
const PAGE_MAX_RECLAIM: allocator::mi_option_t = 41;
/// The value for `PAGE_MAX_RECLAIM`. It bounds the work of [`abandon_thread_pages`], which visits each free block in
/// the thread's pages. Without the limit, that takes up to 0.5 s per GiB.
const OWN_PAGES_MAX: std::ffi::c_long = 256;

/// Periodically returns free memory to the kernel. Runs on a dedicated thread.
///
/// By default, mimalloc does this work on the next thread that allocates. After a large checkpoint, that thread is a
/// shard, and everything on its core would stall for tens of milliseconds.
fn run_purge_loop() {
    loop {
        thread::sleep(PURGE_INTERVAL);
        // SAFETY: any thread may call `mi_collect` at any time.
        unsafe { allocator::mi_collect(true) };
    }
}

/// Makes the calling thread abandon its heap pages, as if the thread had exited. Only then can other threads reuse the
/// free blocks in those pages, or empty the pages so that [`run_purge_loop`] can purge them.
pub(crate) fn abandon_thread_pages() {
    // The heap of the main thread cannot be initialised a second time. No shard runs on that thread.
    if rustix::thread::gettid() != rustix::process::getpid() {
        // SAFETY: the thread's existing allocations stay valid, and it has a new heap before it allocates again.
        unsafe {
            allocator::mi_thread_done();
            allocator::mi_thread_init();
        }
    }
}

/// Starts the thread that runs `run_purge_loop`, and returns whether that succeeded. The thread starts with all signals
/// blocked, because a signal that was delivered to it would terminate the process.
fn spawn_purge_thread() -> bool {
    let Ok(before) = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK) else {
        return false;
    };
    let builder = thread::Builder::new().name("memory".to_owned());
    let is_begun = builder.spawn(run_purge_loop).is_ok();
    before.thread_set_mask().is_ok() && is_begun
}

/// Returns whether mimalloc is the global allocator of this program.
fn is_mimalloc_in_use() -> bool {
    let sample = Box::new(0_u8);
    // SAFETY: the function accepts any address, and does not dereference it.
    unsafe { allocator::mi_is_in_heap_region((&raw const *sample).cast()) }
}

/// Reserves one large arena in advance if the process has a low `RLIMIT_DATA` or `RLIMIT_AS`.
///
/// These limits count mapped addresses, and mimalloc maps 128 MiB or more at a time. One such step could use up the
/// rest of the limit, and the next new thread or table would then abort the process. So this function reserves up to
/// two thirds of the limit at startup, and configures mimalloc to map only as much as it needs afterwards.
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
        // SAFETY: no other thread runs yet. If the size is too small or the kernel refuses it, nothing is reserved.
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

/// Configures memory allocation for a server. Must be called before the program starts any thread.
///
/// If the program uses mimalloc, this starts a thread that returns free memory to the kernel, so that the shards do not
/// have to.
pub fn tune() {
    // glibc reserves 64 MiB of addresses for each thread's arena, and these count towards `RLIMIT_AS`.
    #[cfg(target_env = "gnu")]
    if getrlimit(Resource::As).current.is_some() {
        // SAFETY: the call only sets an option, and no other thread runs yet.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
    }
    if !is_mimalloc_in_use() {
        return;
    }
    reserve_within_limits();
    // SAFETY: the call only sets an option, and no other thread runs yet.
    unsafe { allocator::mi_option_set(PAGE_MAX_RECLAIM, OWN_PAGES_MAX) };
    if spawn_purge_thread() {
        // SAFETY: options are set only at the start of the program, while the new thread is still in its first sleep.
        unsafe { allocator::mi_option_set(PURGE_DELAY, PURGE_DELAY_MS) };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_program_with_another_allocator_is_left_alone() {
        assert!(!super::is_mimalloc_in_use());
    }
}
