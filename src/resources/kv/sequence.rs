//! A FIFO queue whose items have stable numbers, and which is cheap to clone.
//!
//! The history of a `kv` store is kept in such queues, and is cloned for each checkpoint. So the items are stored in
//! blocks, which the clones share.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

/// The number of items in a block. Cloning a sequence increments one reference count per block, and copies `front` and
/// `back`. Each of those two holds at most this many items.
const BLOCK_ITEMS: usize = 128;

/// The number of an item. Unlike an index, it stays the same when earlier items are removed. Numbers wrap around, so
/// after billions of pushes an old number may refer to another item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ItemNumber(u32);

impl ItemNumber {
    /// A placeholder for "no item". A sequence that starts at 0 does not use this number until its numbers are about to
    /// wrap around.
    pub(super) const NONE: Self = Self(u32::MAX);
}

#[derive(Clone, Debug)]
pub(super) struct Sequence<T> {
    /// The oldest items. Clones do not share them, so that `pop` usually need not check for sharing.
    front: VecDeque<T>,
    /// The items between `front` and `back`. Each block is full.
    blocks: VecDeque<Arc<Vec<T>>>,
    /// The newest items. Clones do not share them, so that `push` need not check for sharing.
    back: Vec<T>,
    /// The number of the oldest item.
    first_number: u32,
    len: u32,
}

impl<T> Default for Sequence<T> {
    fn default() -> Self {
        Self {
            front: VecDeque::new(),
            blocks: VecDeque::new(),
            back: Vec::new(),
            first_number: 0,
            len: 0,
        }
    }
}

impl<T: Clone> Sequence<T> {
    #[cfg(test)]
    pub(super) fn beginning_at(first_number: u32) -> Self {
        Self {
            first_number,
            ..Self::default()
        }
    }

    pub(super) const fn len(&self) -> u32 {
        self.len
    }

    /// Returns the number of the item at `index`, where the oldest item has the index 0.
    pub(super) const fn number_at(&self, index: u32) -> ItemNumber {
        ItemNumber(self.first_number.wrapping_add(index))
    }

    /// Returns the number that the next pushed item will get.
    pub(super) const fn next_number(&self) -> ItemNumber {
        self.number_at(self.len)
    }

    /// Returns a number that currently refers to no item: the number just before that of the oldest item.
    pub(super) const fn absent_number(&self) -> ItemNumber {
        self.number_at(u32::MAX)
    }

    /// Returns the index of the item with this number. If there is no such item, the result is at least `len`.
    pub(super) const fn index_of(&self, number: ItemNumber) -> u32 {
        number.0.wrapping_sub(self.first_number)
    }

    pub(super) const fn has(&self, number: ItemNumber) -> bool {
        self.index_of(number) < self.len
    }

    pub(super) fn at(&self, index: u32) -> Option<&T> {
        let Some(at) = (index as usize).checked_sub(self.front.len()) else {
            return self.front.get(index as usize);
        };
        match at.checked_sub(self.blocks.len() * BLOCK_ITEMS) {
            Some(at) => self.back.get(at),
            None => self.blocks[at / BLOCK_ITEMS].get(at % BLOCK_ITEMS),
        }
    }

    pub(super) fn at_mut(&mut self, index: u32) -> Option<&mut T> {
        let Some(at) = (index as usize).checked_sub(self.front.len()) else {
            return self.front.get_mut(index as usize);
        };
        match at.checked_sub(self.blocks.len() * BLOCK_ITEMS) {
            Some(at) => self.back.get_mut(at),
            None => Arc::make_mut(&mut self.blocks[at / BLOCK_ITEMS]).get_mut(at % BLOCK_ITEMS),
        }
    }

    pub(super) fn get(&self, number: ItemNumber) -> Option<&T> {
        self.at(self.index_of(number))
    }

    pub(super) fn last(&self) -> Option<&T> {
        self.at(self.len.checked_sub(1)?)
    }

    pub(super) fn push(&mut self, item: T) -> ItemNumber {
        // Using at most half of the numbers keeps a recently removed item's number distinct from those of new items.
        // Reaching this limit would take tens of gigabytes or more.
        assert!(self.len < u32::MAX / 2, "a sequence has {} items", self.len);
        let number = self.next_number();
        if self.back.len() == BLOCK_ITEMS {
            let full = mem::replace(&mut self.back, Vec::with_capacity(BLOCK_ITEMS));
            self.blocks.push_back(Arc::new(full));
        }
        self.back.push(item);
        self.len += 1;
        number
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        if self.front.is_empty() {
            let block = self.blocks.pop_front().map(Arc::unwrap_or_clone);
            self.front = block.unwrap_or_else(|| mem::take(&mut self.back)).into();
        }
        let item = self.front.pop_front()?;
        (self.first_number, self.len) = (self.first_number.wrapping_add(1), self.len - 1);
        Some(item)
    }

    /// Returns the number of leading items for which `is_before` holds, by binary search.
    pub(super) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> u32 {
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = low.midpoint(high);
            match self.at(middle).is_some_and(&is_before) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        low
    }
}
