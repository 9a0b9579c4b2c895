//! The receive buffers that all sockets of a core share.
//!
//! Sockets have no receive buffers of their own. The kernel takes one from this ring when bytes arrive, so thousands of
//! idle connections need no memory. The core reads the bytes in place and returns the buffer at once.
//!
//! ```text
//!     entries   [addr len id][addr len id] ...      shared with the kernel; the tail says how many are on offer
//!                    |             |
//!     memory    [ buffer 0 ][ buffer 1 ] ...        one allocation, page aligned
//! ```
//!
//! Invariants:
//! * A buffer is either on offer (the kernel may write to it) or lent to the core, by its [`ReceivedBuffer`].
//! * The memory outlives the ring that it is registered with: the ring owns this, and leaks it when it must go
//!   while the kernel still holds requests.

use io_uring::types::BufRingEntry;
use std::sync::atomic::{AtomicU16, Ordering};

/// The kernel wants the entries aligned to its own pages, which have 4, 16 or 64 KiB.
#[repr(C, align(65536))]
#[derive(Clone)]
struct Page([u8; Page::SIZE]);

impl Page {
    const SIZE: usize = 64 << 10;

    fn pages(bytes: usize) -> Box<[Self]> {
        vec![Self([0; Self::SIZE]); bytes.div_ceil(Self::SIZE)].into_boxed_slice()
    }
}

/// Number and size of the buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceiveBufferSizes {
    /// Buffers; a power of two, at most 32,768.
    pub count: u16,
    /// Bytes in each.
    pub buffer_bytes: u32,
}

impl ReceiveBufferSizes {
    pub(crate) const DEFAULT: Self = Self {
        count: 256,
        buffer_bytes: 16 << 10,
    };

    fn check(self) {
        assert!(
            self.count.is_power_of_two() && self.count <= 1 << 15,
            "{} receive buffers: the kernel takes powers of two up to 32,768",
            self.count
        );
        assert!(self.buffer_bytes > 0, "a receive buffer of no bytes");
    }
}

/// A buffer that the kernel has filled and the core has not returned yet. It is neither `Clone` nor `Copy`, so only its
/// holder can read the buffer.
#[derive(Debug)]
pub(crate) struct ReceivedBuffer {
    id: u16,
    bytes: u32,
}

/// The ring of buffers.
pub(crate) struct ReceiveBuffers {
    entries: Box<[Page]>,
    memory: Box<[Page]>,
    sizes: ReceiveBufferSizes,
    tail: u16,
}

impl ReceiveBuffers {
    /// Allocates the buffers and offers all of them.
    pub(crate) fn new(sizes: ReceiveBufferSizes) -> Self {
        sizes.check();
        let count = usize::from(sizes.count);
        let mut buffers = Self {
            entries: Page::pages(count * size_of::<BufRingEntry>()),
            memory: Page::pages(count * sizes.buffer_bytes as usize),
            sizes,
            tail: 0,
        };
        for id in 0..sizes.count {
            buffers.offer(id);
        }
        buffers
    }

    /// Address of the entries, for the registration.
    pub(crate) fn entries_address(&self) -> u64 {
        self.entries.as_ptr() as u64
    }

    /// Entries in the ring.
    pub(crate) fn count(&self) -> u16 {
        self.sizes.count
    }

    /// Takes a buffer that a completion names.
    pub(crate) fn lend(&self, id: u16, bytes: u32) -> ReceivedBuffer {
        assert!(
            id < self.sizes.count,
            "the kernel names buffer {id}, which does not exist"
        );
        assert!(
            bytes <= self.sizes.buffer_bytes,
            "the kernel put {bytes} bytes into a buffer of {}",
            self.sizes.buffer_bytes
        );
        ReceivedBuffer { id, bytes }
    }

    /// The received bytes.
    pub(crate) fn bytes(&self, buffer: &ReceivedBuffer) -> &[u8] {
        let offset = usize::from(buffer.id) * self.sizes.buffer_bytes as usize;
        // SAFETY: `lend` checked that the buffer lies inside `memory`. The kernel does not write to it: it is not on
        // offer until `give_back` consumes the one `ReceivedBuffer`, which cannot happen while it is borrowed here.
        unsafe {
            std::slice::from_raw_parts(
                self.memory.as_ptr().cast::<u8>().add(offset),
                buffer.bytes as usize,
            )
        }
    }

    /// Offers the buffer to the kernel again.
    pub(crate) fn give_back(&mut self, buffer: ReceivedBuffer) {
        self.offer(buffer.id);
    }

    fn offer(&mut self, id: u16) {
        let offset = usize::from(id) * self.sizes.buffer_bytes as usize;
        let index = usize::from(self.tail & (self.sizes.count - 1));
        let entries = self.entries.as_mut_ptr().cast::<BufRingEntry>();
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: `index` is below the entry count, for which `entries` was allocated, and entries at or behind the
        // tail belong to us until the tail passes them. The buffer's address lies inside `memory`. The tail shares
        // the first entry with fields that `set_*` writes beside it; the kernel reads it atomically.
        unsafe {
            let entry = &mut *entries.add(index);
            entry.set_addr(self.memory.as_ptr().cast::<u8>().add(offset) as u64);
            entry.set_len(self.sizes.buffer_bytes);
            entry.set_bid(id);
            let tail = BufRingEntry::tail(entries).cast::<AtomicU16>();
            (*tail).store(self.tail, Ordering::Release);
        }
    }
}

/// The same buffers for a core without io_uring, which fills them itself.
pub(super) struct PlainBuffers {
    buffers: Vec<Vec<u8>>,
    /// The last one was used last, and may still be in the processor's cache.
    free: Vec<u16>,
}

impl PlainBuffers {
    pub(super) fn new(sizes: ReceiveBufferSizes) -> Self {
        sizes.check();
        Self {
            buffers: vec![vec![0; sizes.buffer_bytes as usize]; usize::from(sizes.count)],
            free: (0..sizes.count).collect(),
        }
    }

    pub(super) fn free_count(&self) -> usize {
        self.free.len()
    }

    /// The buffer that `lend` takes next.
    pub(super) fn next_free(&mut self) -> Option<&mut [u8]> {
        Some(&mut self.buffers[usize::from(*self.free.last()?)])
    }

    pub(super) fn lend(&mut self, filled_bytes: usize) -> ReceivedBuffer {
        ReceivedBuffer {
            id: self.free.pop().expect("one was filled"),
            bytes: u32::try_from(filled_bytes).expect("no more than its size"),
        }
    }

    pub(super) fn bytes(&self, buffer: &ReceivedBuffer) -> &[u8] {
        &self.buffers[usize::from(buffer.id)][..buffer.bytes as usize]
    }

    pub(super) fn give_back(&mut self, buffer: ReceivedBuffer) {
        self.free.push(buffer.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests run on the allocator of the system, which aligns no more than it is asked to.
    #[test]
    fn entries_are_aligned_for_kernels_with_pages_of_64_kib() {
        let all = [1, 2, 256, 4096].map(|count| {
            ReceiveBuffers::new(ReceiveBufferSizes {
                count,
                buffer_bytes: 8,
            })
        });
        for buffers in &all {
            assert_eq!(buffers.entries_address() % (64 << 10), 0);
        }
    }
}
