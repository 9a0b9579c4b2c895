//! The pool of receive buffers that all sockets of a shard share. A shard is one thread with its own event loop.
//!
//! No buffer is reserved for a particular socket, so thousands of idle connections need no buffer memory. The shard
//! reads received bytes in place, and returns the buffer immediately. There are two implementations:
//!
//! * `UringBuffers` is for io_uring. It is registered as a *provided buffer ring*. Each entry of that ring describes
//!   one buffer, and advancing the ring's tail *offers* the buffer to the kernel. When bytes arrive, the kernel fills
//!   an offered buffer.
//! * `EpollBuffers` is for epoll. The shard fills these buffers itself.
//!
//! Invariants of `UringBuffers`:
//! * Each buffer is either offered to the kernel, which may write to it, or lent to the shard as a [`ReceivedBuffer`].
//! * The memory stays allocated as long as the kernel may write to it. To ensure that, the shard's I/O driver (`Ring`)
//!   leaks the buffers if it is dropped while requests are in flight.

use io_uring::types::BufRingEntry;
use std::sync::atomic::{AtomicU16, Ordering};

/// A 64 KiB block of memory that is aligned to its size. The ring's array of entries must start at a page boundary, and
/// the kernel's page size is 4, 16 or 64 KiB.
#[repr(C, align(65536))]
#[derive(Clone)]
struct Page([u8; Page::SIZE]);

impl Page {
    const SIZE: usize = 64 << 10;

    fn allocate(bytes: usize) -> Box<[Self]> {
        vec![Self([0; Self::SIZE]); bytes.div_ceil(Self::SIZE)].into_boxed_slice()
    }
}

/// The number and size of a shard's receive buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceiveBufferSizes {
    /// The number of buffers. It must be a power of two, and at most 32,768.
    pub count: u16,
    /// The size of each buffer in bytes.
    pub buffer_bytes: u32,
}

impl ReceiveBufferSizes {
    pub(crate) const DEFAULT: Self = Self {
        count: 256,
        buffer_bytes: 16 << 10,
    };

    /// Panics if the count or the size is invalid.
    fn assert_valid(self) {
        assert!(
            self.count.is_power_of_two() && self.count <= 1 << 15,
            "{} receive buffers: the kernel takes powers of two up to 32,768",
            self.count
        );
        assert!(self.buffer_bytes > 0, "a receive buffer of no bytes");
    }
}

/// A handle to a buffer that holds received bytes, and that the shard has not returned yet. The handle is neither
/// `Clone` nor `Copy`, so only its holder can read the buffer.
#[derive(Debug)]
pub(crate) struct ReceivedBuffer {
    id: u16,
    /// The number of bytes that were received into the buffer.
    bytes: u32,
}

/// The receive buffers of an io_uring, and the ring of entries through which they are offered to the kernel.
pub(crate) struct UringBuffers {
    /// The ring of entries. Each entry has the address, length and id of a buffer.
    entries: Box<[Page]>,
    /// The buffers, one after another in the order of their ids.
    memory: Box<[Page]>,
    sizes: ReceiveBufferSizes,
    /// The ring's tail, which is the total number of offers so far, modulo 2^16.
    tail: u16,
}

impl UringBuffers {
    /// Allocates the buffers, and offers all of them to the kernel.
    pub(crate) fn new(sizes: ReceiveBufferSizes) -> Self {
        sizes.assert_valid();
        let count = usize::from(sizes.count);
        let mut buffers = Self {
            entries: Page::allocate(count * size_of::<BufRingEntry>()),
            memory: Page::allocate(count * sizes.buffer_bytes as usize),
            sizes,
            tail: 0,
        };
        for id in 0..sizes.count {
            buffers.offer(id);
        }
        buffers
    }

    /// Returns the address of the entries, for registering the ring with the kernel.
    pub(crate) fn entries_address(&self) -> u64 {
        self.entries.as_ptr() as u64
    }

    /// Returns the number of buffers, which is also the number of entries in the ring.
    pub(crate) fn count(&self) -> u16 {
        self.sizes.count
    }

    /// Returns the handle through which the shard reads buffer `id`. Called after a completion has reported that the
    /// kernel wrote `bytes` bytes to that buffer.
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

    /// Returns the bytes that were received into `buffer`.
    pub(crate) fn bytes(&self, buffer: &ReceivedBuffer) -> &[u8] {
        let offset = usize::from(buffer.id) * self.sizes.buffer_bytes as usize;
        // SAFETY: `lend` checked that the buffer lies inside `memory`. The kernel does not write to the buffer until
        // `give_back` offers it again. `give_back` takes `&mut self`, so it cannot be called while the slice is
        // borrowed.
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

    /// Describes buffer `id` in the next entry of the ring, and advances the tail so that the kernel sees the entry.
    fn offer(&mut self, id: u16) {
        let offset = usize::from(id) * self.sizes.buffer_bytes as usize;
        let index = usize::from(self.tail & (self.sizes.count - 1));
        let entries = self.entries.as_mut_ptr().cast::<BufRingEntry>();
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: `index` is less than the number of entries that were allocated. The kernel does not use the entry at
        // `index` until the tail has advanced past it. The buffer's address lies inside `memory`. The tail is stored in
        // a reserved field of the first entry, which the `set_*` calls do not write, and the kernel reads the tail
        // atomically.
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

/// The receive buffers of a shard that uses epoll. The shard fills them itself, by calling `recv`.
pub(super) struct EpollBuffers {
    buffers: Vec<Vec<u8>>,
    /// The ids of the free buffers. This is a stack, because the most recently used buffer may still be in the CPU
    /// cache.
    free: Vec<u16>,
}

impl EpollBuffers {
    pub(super) fn new(sizes: ReceiveBufferSizes) -> Self {
        sizes.assert_valid();
        Self {
            buffers: vec![vec![0; sizes.buffer_bytes as usize]; usize::from(sizes.count)],
            free: (0..sizes.count).collect(),
        }
    }

    pub(super) fn free_count(&self) -> usize {
        self.free.len()
    }

    /// Returns the next free buffer for the caller to fill. The buffer stays in the free list until `lend` is called.
    pub(super) fn next_free(&mut self) -> Option<&mut [u8]> {
        Some(&mut self.buffers[usize::from(*self.free.last()?)])
    }

    /// Removes the buffer that `next_free` returned from the free list, and returns a handle to it. The caller has put
    /// `filled_bytes` bytes into the buffer.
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

    /// Tests use the system allocator, so a missing alignment is not hidden by an allocator that over-aligns.
    #[test]
    fn entries_are_aligned_for_kernels_with_pages_of_64_kib() {
        let all = [1, 2, 256, 4096].map(|count| {
            UringBuffers::new(ReceiveBufferSizes {
                count,
                buffer_bytes: 8,
            })
        });
        for buffers in &all {
            assert_eq!(buffers.entries_address() % (64 << 10), 0);
        }
    }
}
