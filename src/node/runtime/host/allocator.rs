//! The global allocator for servers (mimalloc), and its tuning.
//!
//! The allocator counts the bytes in use. The resident size of the process cannot replace this count, because it hardly
//! falls when scattered allocations are freed.
//!
//! A background thread *purges* free memory, which means that it returns the memory to the kernel. This keeps that work
//! away from the shards (the per-core threads that serve requests).

use super::root::HostRoot;
use libmimalloc_sys as allocator;
use mimalloc::MiMalloc;
use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::process::{Resource, getrlimit};
use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// The global allocator for servers: mimalloc, with a count of the bytes in use.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allocator;

/// Each thread keeps a local balance of allocated minus freed bytes. The thread adds its balance to its element of
/// `ALLOCATED_BYTES` when the absolute value exceeds this limit.
const UNCOUNTED_BYTES_MAX: isize = 64 << 10;

/// A part of the count of allocated bytes, on a cache line of its own. It is negative if its threads have freed more
/// than they allocated.
#[repr(align(128))]
struct CountStripe(AtomicIsize);

/// The allocated bytes are the sum of these stripes. Each large allocation updates the count, so with a single counter
/// all shards would compete for one cache line. Threads share a stripe only once more than 256 have been started.
static ALLOCATED_BYTES: [CountStripe; 256] = [const { CountStripe(AtomicIsize::new(0)) }; 256];
/// The number of threads that have been assigned a stripe.
static STRIPED_THREADS: AtomicUsize = AtomicUsize::new(0);
thread_local! {
    /// This thread's balance that is not yet included in `ALLOCATED_BYTES`.
    static UNCOUNTED_BYTES: Cell<isize> = const { Cell::new(0) };
    static OWN_STRIPE: Cell<Option<&'static CountStripe>> = const { Cell::new(None) };
}

/// Moves this thread's balance to its stripe.
#[cold]
fn publish_balance() {
    let next_stripe =
        || &ALLOCATED_BYTES[STRIPED_THREADS.fetch_add(1, Relaxed) % ALLOCATED_BYTES.len()];
    let stripe = OWN_STRIPE.get().unwrap_or_else(next_stripe);
    OWN_STRIPE.set(Some(stripe));
    stripe.0.fetch_add(UNCOUNTED_BYTES.replace(0), Relaxed);
}

/// Counts an allocation, or a deallocation if `bytes` is negative.
#[inline(always)]
fn count_bytes(bytes: isize) {
    let sum = UNCOUNTED_BYTES.get().wrapping_add(bytes);
    UNCOUNTED_BYTES.set(sum);
    if sum.unsigned_abs() > UNCOUNTED_BYTES_MAX.cast_unsigned() {
        publish_balance();
    }
}

// SAFETY: every call is forwarded to mimalloc unchanged, and counting allocates nothing.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count_bytes(layout.size().cast_signed());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count_bytes(layout.size().cast_signed());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count_bytes(-layout.size().cast_signed());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count_bytes(size.cast_signed() - layout.size().cast_signed());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { MiMalloc.realloc(pointer, layout, size) }
    }
}

/// Returns the approximate number of allocated bytes. Returns zero in a program that uses another allocator.
pub(super) fn allocated_bytes() -> u64 {
    let stripes = ALLOCATED_BYTES.iter().map(|it| it.0.load(Relaxed));
    u64::try_from(stripes.fold(0, isize::wrapping_add)).unwrap_or(0)
}

/// The id of mimalloc's option `mi_option_purge_delay`. The option sets how many milliseconds memory stays free before
/// mimalloc purges it.
const OPTION_PURGE_DELAY: allocator::mi_option_t = 15;
/// The value for `OPTION_PURGE_DELAY`. It is so long that [`run_purge_loop`] purges free memory before mimalloc would.
const PURGE_DELAY_MS: std::ffi::c_long = 600_000;
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
/// The id of mimalloc's option for the size of its next arena. An *arena* is a range of addresses that mimalloc
/// reserves at once.
const OPTION_ARENA_RESERVE: allocator::mi_option_t = 23;
/// The size of an arena is a multiple of this value.
const ARENA_UNIT_BYTES: u64 = 32 << 20;
/// The largest arena that `reserve_within_limits` reserves. If the resource limits would allow a larger one, they are
/// generous enough for mimalloc's default behaviour, and nothing is reserved.
const ARENA_BYTES_MAX: u64 = 8 << 30;
/// The id of mimalloc's option for how many partly used pages a thread keeps for each block size.
const OPTION_PAGE_MAX_RECLAIM: allocator::mi_option_t = 41;
/// The value for `OPTION_PAGE_MAX_RECLAIM`. It bounds the work of [`abandon_thread_pages`], which visits each free
/// block in the thread's pages. Without the limit, that function takes up to 0.5 s per GiB.
const OWN_PAGES_MAX: std::ffi::c_long = 256;

/// Periodically returns free memory to the kernel. Runs on a dedicated thread.
///
/// By default, mimalloc does this work on the next thread that allocates. If that thread is a shard and much memory was
/// freed, as after a large checkpoint, the shard stalls for tens of milliseconds.
fn run_purge_loop() {
    loop {
        thread::sleep(PURGE_INTERVAL);
        // SAFETY: any thread may call `mi_collect` at any time.
        unsafe { allocator::mi_collect(true) };
    }
}

/// Makes the calling thread abandon its heap pages, as if the thread had exited. Other threads can then reuse the free
/// blocks in those pages. Pages that become empty can be purged by [`run_purge_loop`]. Does nothing on the main thread.
pub(crate) fn abandon_thread_pages() {
    // Skip the main thread, because its heap cannot be initialised a second time. No shard runs on that thread.
    if rustix::thread::gettid() != rustix::process::getpid() {
        // SAFETY: the thread's existing allocations stay valid, and it has a new heap before it allocates again.
        unsafe {
            allocator::mi_thread_done();
            allocator::mi_thread_init();
        }
    }
}

/// Starts the thread that runs `run_purge_loop`, and returns whether that succeeded. All signals are blocked in the new
/// thread. Otherwise a signal could be delivered to that thread, and would terminate the process.
fn spawn_purge_thread() -> bool {
    let Ok(old_mask) = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK) else {
        return false;
    };
    let builder = thread::Builder::new().name("memory".to_owned());
    let is_spawned = builder.spawn(run_purge_loop).is_ok();
    old_mask.thread_set_mask().is_ok() && is_spawned
}

/// Returns whether mimalloc is the global allocator of this program.
fn is_mimalloc_in_use() -> bool {
    let sample = Box::new(0_u8);
    // SAFETY: the function accepts any address, and does not dereference it.
    unsafe { allocator::mi_is_in_heap_region((&raw const *sample).cast()) }
}

/// Reserves one large arena in advance if the process has a low `RLIMIT_DATA` or `RLIMIT_AS`.
///
/// These limits count mapped addresses, and mimalloc normally maps 128 MiB or more at a time. One such step could use
/// up the rest of the limit. The next mapping, such as the stack of a new thread, would then fail and abort the
/// process.
///
/// The arena is sized so that the process has mapped about two thirds of the limit. Beyond the arena, mimalloc is
/// configured to map only as much as it needs.
fn reserve_within_limits() {
    let root = HostRoot::real();
    let arena_bytes_under = |(resource, label): (Resource, &str)| {
        let mapped_kib: u64 = root
            .row("/proc/self/status", label)
            .ok()?
            .first()?
            .parse()
            .ok()?;
        Some((getrlimit(resource).current? / 3 * 2).saturating_sub(mapped_kib << 10))
    };
    let arena_bytes = [(Resource::Data, "VmData:"), (Resource::As, "VmSize:")]
        .into_iter()
        .filter_map(arena_bytes_under)
        .min();
    if let Some(bytes) = arena_bytes.filter(|it| *it <= ARENA_BYTES_MAX) {
        // The three flags mean: commit the memory, use no large pages, and let any heap use the arena.
        // SAFETY: no other thread runs yet. If the size is too small or the kernel refuses it, nothing is reserved.
        unsafe {
            allocator::mi_option_set(OPTION_ARENA_RESERVE, 0);
            allocator::mi_reserve_os_memory_ex(
                usize::try_from(bytes - bytes % ARENA_UNIT_BYTES).unwrap_or(0),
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
    // glibc's `malloc` reserves a 64 MiB arena for each thread, and these addresses count towards `RLIMIT_AS`. If that
    // limit is set, allow only one arena.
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
    unsafe { allocator::mi_option_set(OPTION_PAGE_MAX_RECLAIM, OWN_PAGES_MAX) };
    if spawn_purge_thread() {
        // SAFETY: options are set only at the start of the program, while the new thread is still in its first sleep.
        unsafe { allocator::mi_option_set(OPTION_PURGE_DELAY, PURGE_DELAY_MS) };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn mimalloc_is_not_detected_under_another_allocator() {
        assert!(!super::is_mimalloc_in_use());
    }
}
