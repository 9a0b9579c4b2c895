//! The system's allocator, with a count for each thread of the bytes that it holds.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static BYTES: Cell<usize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<usize> = const { Cell::new(0) };
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Runs `work`, and gives the most bytes that it held at once. Memory that is reserved and never touched counts.
pub(crate) fn peak_bytes<T>(work: impl FnOnce() -> T) -> (T, usize) {
    BYTES.set(0);
    PEAK_BYTES.set(0);
    (work(), PEAK_BYTES.get())
}

struct Counting;

// SAFETY: every call goes to the system unchanged, and counting allocates nothing. The provided `realloc` calls these
// two, so a list that grows counts with its old and its new block.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        BYTES.set(BYTES.get().saturating_add(layout.size()));
        PEAK_BYTES.set(PEAK_BYTES.get().max(BYTES.get()));
        // SAFETY: the caller promises the same.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        BYTES.set(BYTES.get().saturating_sub(layout.size()));
        // SAFETY: the caller promises the same.
        unsafe { System.dealloc(memory, layout) }
    }
}
