//! Asks the processor to load memory into its cache, without waiting for the load to finish.

/// The size of a CPU cache line.
const LINE_BYTES: usize = 64;

/// The maximum number of bytes of a value that are prefetched. The processor fetches the rest of a larger value by
/// itself once the value is read sequentially.
const FETCHED_BYTES_MAX: usize = 512;

/// The size of an `Arc`'s reference counts, which lie just before its value.
const ARC_HEADER_BYTES: usize = 2 * size_of::<usize>();

/// Starts to load a value into the CPU cache, or the first 512 bytes of a larger one. Also loads the bytes just before
/// the value, which hold the reference counts if the value is in an `Arc`. This affects only the speed of later code.
/// See [`Machine::look_ahead`](crate::Machine::look_ahead).
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let start = core::ptr::from_ref(value)
        .cast::<u8>()
        .wrapping_sub(ARC_HEADER_BYTES);
    let bytes =
        start.addr() % LINE_BYTES + ARC_HEADER_BYTES + size_of_val(value).min(FETCHED_BYTES_MAX);
    for line in 0..bytes.div_ceil(LINE_BYTES) {
        fetch_line(start.wrapping_add(line * LINE_BYTES));
    }
}

/// Starts to load the cache lines of the first and the last byte of a value, which covers a small value completely.
/// Only for Margay's internal use.
#[doc(hidden)]
#[inline]
pub fn prefetch_ends<T: ?Sized>(value: &T) {
    let start = core::ptr::from_ref(value).cast::<u8>();
    fetch_line(start);
    fetch_line(start.wrapping_add(size_of_val(value).saturating_sub(1)));
}

#[inline]
fn fetch_line(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every x86-64 has SSE, and the instruction neither faults nor changes anything, whatever the address is.
    unsafe {
        use core::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: the instruction neither faults nor changes anything, whatever the address is.
    unsafe {
        core::arch::asm!(
            "prfm pldl1keep, [{}]",
            in(reg) address,
            options(nostack, readonly, preserves_flags)
        );
    }
    let _ = address;
}
