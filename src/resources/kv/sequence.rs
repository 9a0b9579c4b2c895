//! A queue whose items keep their numbers, and whose copies share its blocks.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

/// A copy costs a count for each block, and the items of two.
const BLOCK_ITEMS: usize = 128;

/// The number of an item. Numbers wrap around, so one that is kept for billions of pushes may name another item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ItemNumber(u32);

impl ItemNumber {
    /// No item of a new sequence has it.
    pub(super) const NONE: Self = Self(u32::MAX);
}

#[derive(Clone, Debug)]
pub(super) struct Sequence<T> {
    /// The ends belong to this copy alone, so that a change need not ask whether they are shared.
    front: VecDeque<T>,
    /// Each is full.
    blocks: VecDeque<Arc<Vec<T>>>,
    back: Vec<T>,
    first: u32,
    len: u32,
}

impl<T> Default for Sequence<T> {
    fn default() -> Self {
        Self {
            front: VecDeque::new(),
            blocks: VecDeque::new(),
            back: Vec::new(),
            first: 0,
            len: 0,
        }
    }
}

impl<T: Clone> Sequence<T> {
    #[cfg(test)]
    pub(super) fn beginning_at(first: u32) -> Self {
        Self {
            first,
            ..Self::default()
        }
    }

    pub(super) const fn len(&self) -> u32 {
        self.len
    }

    /// The number of the item at this place, counted from the first one.
    pub(super) const fn number_at(&self, index: u32) -> ItemNumber {
        ItemNumber(self.first.wrapping_add(index))
    }

    /// The number that the next item gets.
    pub(super) const fn end(&self) -> ItemNumber {
        self.number_at(self.len)
    }

    /// A number that names no item.
    pub(super) const fn none(&self) -> ItemNumber {
        self.number_at(u32::MAX)
    }

    /// The place of a number; beyond all items if it names none.
    pub(super) const fn index_of(&self, number: ItemNumber) -> u32 {
        number.0.wrapping_sub(self.first)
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
        // So many items would take over a hundred gigabytes. A number that has left must not look like a new one.
        assert!(self.len < u32::MAX / 2, "a sequence has {} items", self.len);
        let number = self.end();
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
        (self.first, self.len) = (self.first.wrapping_add(1), self.len - 1);
        Some(item)
    }

    /// The number of items at the front for which this holds.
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
