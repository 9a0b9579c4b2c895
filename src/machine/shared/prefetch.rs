//! Asks the processor to bring memory into its cache, without waiting for it.

const LINE_BYTES: usize = 64;

/// Of a larger value, the processor fetches the rest by itself once it is read in order.
const FETCHED_BYTES_MAX: usize = 512;

/// The counts of an `Arc` lie just before its value.
const COUNTS_BYTES: usize = 2 * size_of::<usize>();

/// Begins to fetch a value, and the counts of the `Arc` that it may be in. It changes nothing but the speed of what
/// follows. See [`Machine::look_ahead`](crate::Machine::look_ahead).
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let start = core::ptr::from_ref(value)
        .cast::<u8>()
        .wrapping_sub(COUNTS_BYTES);
    let bytes =
        start.addr() % LINE_BYTES + COUNTS_BYTES + size_of_val(value).min(FETCHED_BYTES_MAX);
    for line in 0..bytes.div_ceil(LINE_BYTES) {
        fetch_line(start.wrapping_add(line * LINE_BYTES));
    }
}

/// Begins to fetch a small value: the lines of its first and its last byte. Only for Margay's shards.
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
