//! Provides append-only buffers that are aligned for direct I/O, and whose written parts can be shared while they grow.
//!
//! The log copies a payload from its received frame into a [`Block`]. The disk write, the messages to followers and the
//! state machine can then all read that copy. For this, a block *lends* its written parts to readers as
//! reference-counted [`Slice`]s, while more bytes are still being appended. A frame that spans several receive buffers
//! has already been copied before it gets here.
//!
//! A block can also reserve one *hole*, a range that is filled later. An example is a header that depends on the bytes
//! after it.
//!
//! ```text
//!  0                                     written                 end
//!  ├─ may be lent ─┼─ hole ─┼─ may be lent ─┼── not yet written ──┤
//! ```
//!
//! These invariants make the sharing sound:
//! * Splitting a block gives two blocks with disjoint parts of one allocation. A block writes only to its own part.
//! * While slices exist, a block writes only after `written`, or into the hole.
//! * A slice ends at or before `written` and never overlaps the hole. A filled hole is ordinary written memory.
//! * Memory is zeroed when it is allocated, so every byte is initialised.
//!
//! Memory from a [`Pool`] returns to the pool when all blocks and slices that refer to it are dropped.

use crate::limits::WRITE_UNIT_BYTES;
use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::cell::{Cell, RefCell};
use std::fmt;
use std::ops::{Deref, Range};
use std::ptr::NonNull;
use std::rc::Rc;

/// Returns whether all bytes are zero. Compares eight bytes at a time, for speed.
#[must_use]
pub fn is_all_zeros(bytes: &[u8]) -> bool {
    let (before, words, after) = bytemuck::pod_align_to::<u8, u64>(bytes);
    words.iter().all(|word| *word == 0) && before.iter().chain(after).all(|byte| *byte == 0)
}

/// An owned allocation that is aligned for direct I/O.
struct Region {
    pointer: NonNull<u8>,
    capacity: usize,
}

impl Region {
    fn new(capacity: usize) -> Self {
        assert!(capacity > 0, "a block of nothing");
        let layout = Self::layout(capacity);
        // SAFETY: the layout's size is not zero, as asserted above.
        let pointer = unsafe { alloc_zeroed(layout) };
        let pointer = NonNull::new(pointer).unwrap_or_else(|| handle_alloc_error(layout));
        Self { pointer, capacity }
    }

    fn layout(capacity: usize) -> Layout {
        Layout::from_size_align(capacity, WRITE_UNIT_BYTES)
            .expect("capacities are far from isize::MAX")
    }
}

impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: the pointer came from `alloc_zeroed` with the same layout, and is freed only here.
        unsafe { dealloc(self.pointer.as_ptr(), Self::layout(self.capacity)) }
    }
}

/// A `Region` that blocks and slices share through an `Rc`. If the region came from a pool, dropping the `Memory`
/// returns the region to that pool.
struct Memory {
    region: Option<Region>,
    pool: Option<Rc<PoolState>>,
}

impl Memory {
    fn region(&self) -> &Region {
        self.region.as_ref().expect("only `drop` takes the region")
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        if let (Some(region), Some(pool)) = (self.region.take(), self.pool.take()) {
            pool.free.borrow_mut().push(region);
        }
    }
}

/// An append-only buffer that is aligned for direct I/O. Its written parts can be lent to readers as slices while more
/// bytes are appended.
pub struct Block {
    memory: Rc<Memory>,
    /// The range of the memory that belongs to this block. It is the whole memory, unless the block was split.
    part: Range<usize>,
    /// The offset in the memory at which the written part ends.
    written: usize,
    hole: Option<Range<usize>>,
}

impl Block {
    /// Creates an empty block outside any pool. The capacity is rounded up to a multiple of `WRITE_UNIT_BYTES`.
    ///
    /// # Panics
    /// Panics if `capacity` is 0.
    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        let region = Region::new(capacity.next_multiple_of(WRITE_UNIT_BYTES));
        Self::from_memory(Memory {
            region: Some(region),
            pool: None,
        })
    }

    /// Creates a buffer for a disk read. It starts with `bytes` zeros, which count as written so that `bytes_mut`
    /// returns them.
    ///
    /// # Panics
    /// Panics if `bytes` is 0.
    #[must_use]
    pub fn for_reading(bytes: usize) -> Self {
        let mut block = Self::with_capacity(bytes);
        block.written = bytes;
        block
    }

    /// Creates a block with a copy of `bytes`, for writes outside the hot path. Panics if `bytes` is empty.
    #[must_use]
    pub fn copy_of(bytes: &[u8]) -> Self {
        let mut block = Self::with_capacity(bytes.len());
        block.append(bytes);
        block
    }

    fn from_memory(memory: Memory) -> Self {
        Self {
            part: 0..memory.region().capacity,
            memory: Rc::new(memory),
            written: 0,
            hole: None,
        }
    }

    /// Returns the offset in the underlying memory at which this block ends. For a block that starts at offset 0, this
    /// is its capacity. Only a block returned by `split_off` can start elsewhere.
    #[must_use]
    pub fn end_offset(&self) -> usize {
        self.part.end
    }

    /// Returns the offset in the underlying memory at which the written part ends. For a block that starts at offset 0,
    /// this is the number of bytes written. A hole counts as written.
    #[must_use]
    pub fn written_bytes(&self) -> usize {
        self.written
    }

    /// Returns the number of bytes that can still be appended.
    #[must_use]
    pub fn remaining_bytes(&self) -> usize {
        self.end_offset() - self.written
    }

    /// Shortens the block so that it ends at offset `end`, and returns the remainder as a separate block. Offsets in
    /// the new block are still relative to the start of the shared memory.
    ///
    /// # Panics
    /// Panics if the block is already written beyond `end`, or ends before `end`.
    #[must_use]
    pub fn split_off(&mut self, end: usize) -> Self {
        assert!(
            (self.written..=self.part.end).contains(&end),
            "a block with {} of {} bytes written cannot end at {end}",
            self.written,
            self.part.end
        );
        let rest = Self {
            memory: Rc::clone(&self.memory),
            part: end..self.part.end,
            written: end,
            hole: None,
        };
        self.part.end = end;
        rest
    }

    /// Appends `bytes`, and returns their offset.
    ///
    /// # Panics
    /// Panics if the bytes do not fit into the block.
    pub fn append(&mut self, bytes: &[u8]) -> usize {
        let start = self.grow(bytes.len());
        self.copy_to(start, bytes);
        start
    }

    /// Appends `count` zeros, and returns their offset.
    ///
    /// # Panics
    /// Panics if the zeros do not fit into the block.
    pub fn append_zeros(&mut self, count: usize) -> usize {
        let start = self.grow(count);
        // SAFETY: `grow` asserted that `start + count` lies in the region. No slice covers the newly grown part.
        unsafe {
            self.memory
                .region()
                .pointer
                .add(start)
                .write_bytes(0, count)
        }
        start
    }

    /// Appends a hole of `count` bytes, which `fill_hole` fills later. Returns the offset of the hole.
    ///
    /// # Panics
    /// Panics if the hole does not fit into the block, or the block already has a hole.
    pub fn reserve_hole(&mut self, count: usize) -> usize {
        assert!(self.hole.is_none(), "a block has one hole at a time");
        let start = self.grow(count);
        self.hole = Some(start..start + count);
        start
    }

    /// Copies `bytes` into the hole. Afterwards, slices may include these bytes.
    ///
    /// # Panics
    /// Panics if there is no hole, or its size differs from that of `bytes`.
    pub fn fill_hole(&mut self, bytes: &[u8]) {
        let hole = self.hole.take().expect("a hole was reserved");
        assert!(
            hole.len() == bytes.len(),
            "{} bytes for a hole of {}",
            bytes.len(),
            hole.len()
        );
        self.copy_to(hole.start, bytes);
    }

    /// Returns a slice that shares the bytes in `range`, without copying them.
    ///
    /// # Panics
    /// Panics if the range is not within the block's written part, or overlaps the hole.
    #[must_use]
    pub fn slice(&self, range: Range<usize>) -> Slice {
        assert!(
            self.part.start <= range.start && range.start <= range.end && range.end <= self.written,
            "{range:?} is not written"
        );
        if let Some(hole) = &self.hole {
            let avoids_hole = range.end <= hole.start || hole.end <= range.start;
            assert!(avoids_hole, "{range:?} touches the hole {hole:?}");
        }
        Slice {
            memory: Rc::clone(&self.memory),
            start: range.start,
            length: range.len(),
        }
    }

    /// Returns a slice that shares all written bytes of the block. The block must not have an unfilled hole.
    #[must_use]
    pub fn as_slice(&self) -> Slice {
        self.slice(self.part.start..self.written)
    }

    /// Returns the written bytes.
    ///
    /// # Panics
    /// Panics if the block does not start at offset 0, like a block that `split_off` has returned. The bytes would then
    /// include the part of another block, which may still be writing there.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        assert!(self.part.start == 0, "slices show a part of a block");
        let region = self.memory.region();
        // SAFETY: `written` never exceeds the capacity, every byte is initialised, and writing needs `&mut self`.
        unsafe { std::slice::from_raw_parts(region.pointer.as_ptr(), self.written) }
    }

    /// Returns the written bytes mutably, for example as the target of a disk read.
    ///
    /// # Panics
    /// Panics if a slice or another block shares the memory.
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        assert!(
            Rc::strong_count(&self.memory) == 1,
            "a lent block cannot be changed"
        );
        let region = self.memory.region();
        // SAFETY: `written` never exceeds the capacity, and every byte is initialised. No slice exists, as asserted,
        // and none can be made while `self` is borrowed.
        unsafe { std::slice::from_raw_parts_mut(region.pointer.as_ptr(), self.written) }
    }

    /// Returns whether a slice or another block shares this block's memory.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        Rc::strong_count(&self.memory) > 1
    }

    /// Extends the written part by `count` bytes without changing them, and returns their offset. Panics if they do not
    /// fit.
    fn grow(&mut self, count: usize) -> usize {
        assert!(
            count <= self.remaining_bytes(),
            "{count} bytes for a room of {}",
            self.remaining_bytes()
        );
        let start = self.written;
        self.written += count;
        start
    }

    /// Copies `bytes` to offset `start`. The target must be the hole, or a range that `grow` has just returned.
    fn copy_to(&mut self, start: usize, bytes: &[u8]) {
        debug_assert!(
            start + bytes.len() <= self.written,
            "behind what is written"
        );
        // SAFETY: the callers took the target range from `grow` or from the hole, so it lies in the region. No slice or
        // reference to that range exists, so `bytes` cannot overlap it.
        unsafe {
            let to = self.memory.region().pointer.as_ptr().add(start);
            std::ptr::copy_nonoverlapping(bytes.as_ptr(), to, bytes.len());
        }
    }
}

impl fmt::Debug for Block {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "Block({} of {} bytes)",
            self.written,
            self.end_offset()
        )
    }
}

/// An immutable, reference-counted view of a part of a block. Cloning a slice does not copy the bytes.
#[derive(Clone)]
pub struct Slice {
    memory: Rc<Memory>,
    start: usize,
    length: usize,
}

impl Slice {
    /// Returns a slice of the bytes in `range`, which is relative to the start of this slice.
    ///
    /// # Panics
    /// Panics if the range goes beyond the slice.
    #[must_use]
    pub fn part(&self, range: Range<usize>) -> Self {
        assert!(
            range.start <= range.end && range.end <= self.length,
            "{range:?} leads out"
        );
        Self {
            memory: Rc::clone(&self.memory),
            start: self.start + range.start,
            length: range.len(),
        }
    }
}

impl Deref for Slice {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        let region = self.memory.region();
        // SAFETY: a slice lies within the written part and outside the hole. The block does not write there while the
        // slice exists, and the region lives as long as `memory`.
        unsafe {
            let pointer = region.pointer.as_ptr().add(self.start);
            std::slice::from_raw_parts(pointer, self.length)
        }
    }
}

impl fmt::Debug for Slice {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Slice({}+{})", self.start, self.length)
    }
}

/// A pool that allocates and reuses a limited number of blocks of the same size. Clones share the same pool.
#[derive(Clone)]
pub struct Pool {
    state: Rc<PoolState>,
}

/// The state that all handles of a pool share.
struct PoolState {
    block_bytes: usize,
    blocks_max: usize,
    /// The number of blocks that exist, whether they are free or in use.
    allocated: Cell<usize>,
    free: RefCell<Vec<Region>>,
}

impl Pool {
    /// Creates a pool of at most `bytes_max` bytes in blocks of `block_bytes`. Memory is allocated when it is first
    /// needed.
    ///
    /// # Panics
    /// Panics if `bytes_max` is less than one block.
    #[must_use]
    pub fn new(block_bytes: usize, bytes_max: usize) -> Self {
        let blocks_max = bytes_max / block_bytes.max(1);
        assert!(
            blocks_max > 0,
            "a pool of {bytes_max} bytes for blocks of {block_bytes}"
        );
        let (allocated, free) = (Cell::new(0), RefCell::new(Vec::new()));
        Self {
            state: Rc::new(PoolState {
                block_bytes,
                blocks_max,
                allocated,
                free,
            }),
        }
    }

    /// Takes an empty block from the pool. Returns `None` if no block is free and the pool has reached its limit.
    #[must_use]
    pub fn try_take(&self) -> Option<Block> {
        let free = self.state.free.borrow_mut().pop();
        let region = match free {
            Some(region) => region,
            None if self.state.allocated.get() < self.state.blocks_max => {
                self.state.allocated.set(self.state.allocated.get() + 1);
                Region::new(self.state.block_bytes)
            }
            None => return None,
        };
        Some(Block::from_memory(Memory {
            region: Some(region),
            pool: Some(Rc::clone(&self.state)),
        }))
    }

    /// Returns the number of blocks that can be taken, including those that are not allocated yet.
    #[must_use]
    pub fn available(&self) -> usize {
        self.state.blocks_max - self.state.allocated.get() + self.state.free.borrow().len()
    }

    /// Returns the size of each block, in bytes.
    #[must_use]
    pub fn block_bytes(&self) -> usize {
        self.state.block_bytes
    }

    /// Returns the total size of the allocated blocks, whether they are free or in use.
    pub(crate) fn bytes(&self) -> usize {
        self.state.allocated.get() * self.state.block_bytes
    }

    /// Deallocates the blocks that are not in use.
    pub(crate) fn trim(&self) {
        let freed = self.state.free.take().len();
        self.state.allocated.set(self.state.allocated.get() - freed);
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "Pool({} of {} available)",
            self.available(),
            self.state.blocks_max
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_blocks_grow_independently_and_return_to_the_pool_together() {
        let pool = Pool::new(8192, 8192);
        let mut block = pool.try_take().unwrap();
        block.append(b"first");
        let mut rest = block.split_off(4096);
        assert_eq!(
            (block.remaining_bytes(), rest.remaining_bytes()),
            (4091, 4096)
        );
        let start = rest.append(b"behind");
        block.append(b" and more");
        assert_eq!((start, &rest.as_slice()[..]), (4096, &b"behind"[..]));
        assert_eq!(&block.as_slice()[..], b"first and more");
        drop(block);
        assert_eq!(pool.available(), 0);
        drop(rest);
        assert_eq!(pool.available(), 1);
    }

    #[test]
    fn a_nonzero_byte_is_detected_at_any_position() {
        let mut bytes = [0_u8; 37];
        assert!(is_all_zeros(&bytes[1..]));
        for at in 1..bytes.len() {
            bytes[at] = 1;
            assert!(!is_all_zeros(&bytes[1..]), "byte {at}");
            bytes[at] = 0;
        }
    }

    #[test]
    fn a_slice_is_unchanged_while_its_block_grows() {
        let mut block = Block::with_capacity(100);
        let start = block.append(b"first");
        let slice = block.slice(start..block.written_bytes());
        block.append(b"second");
        assert_eq!(&slice[..], b"first");
        assert_eq!(&block.slice(5..11)[..], b"second");
        assert_eq!(&slice.part(1..3)[..], b"ir");
    }

    #[test]
    fn memory_is_aligned_for_direct_writes() {
        let block = Block::with_capacity(1);
        assert_eq!(block.end_offset(), WRITE_UNIT_BYTES);
        assert!(
            block
                .bytes()
                .as_ptr()
                .addr()
                .is_multiple_of(WRITE_UNIT_BYTES)
        );
    }

    #[test]
    fn a_filled_hole_can_be_lent() {
        let mut block = Block::with_capacity(100);
        block.reserve_hole(3);
        block.append(b"behind");
        let after = block.slice(3..9);
        block.fill_hole(b"abc");
        assert_eq!(&block.as_slice()[..], b"abcbehind");
        assert_eq!(&after[..], b"behind");
    }

    #[test]
    #[should_panic(expected = "touches the hole")]
    fn a_hole_is_never_lent() {
        let mut block = Block::with_capacity(100);
        block.reserve_hole(3);
        let _ = block.as_slice();
    }

    #[test]
    #[should_panic(expected = "a lent block cannot be changed")]
    fn a_shared_block_cannot_be_borrowed_mutably() {
        let mut block = Block::for_reading(10);
        let _lent = block.as_slice();
        block.bytes_mut();
    }

    #[test]
    fn a_pool_is_bounded_and_reuses_unreferenced_memory() {
        let pool = Pool::new(4096, 8192);
        let first = pool.try_take().unwrap();
        let mut second = pool.try_take().unwrap();
        second.append(b"x");
        let slice = second.as_slice();
        assert!(pool.try_take().is_none());
        drop(second);
        assert_eq!(pool.available(), 0, "a slice keeps its block");
        drop(slice);
        drop(first);
        assert_eq!(pool.available(), 2);
    }

    #[test]
    fn slices_outlive_their_pool() {
        let pool = Pool::new(4096, 4096);
        let mut block = pool.try_take().unwrap();
        block.append(b"alive");
        let slice = block.as_slice();
        drop((pool, block));
        assert_eq!(&slice[..], b"alive");
    }
}
