//! A queue whose items keep their numbers, and whose copies share its blocks.

use alloc::collections::VecDeque;
use alloc::sync::Arc;

/// A copy costs a count for each block, and a change after it the copy of one block.
const BLOCK_ITEMS: u32 = 128;

/// The number of an item. Numbers wrap around, so one that is kept for billions of pushes may name another item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Number(u32);

impl Number {
    /// No item of a new sequence has it.
    pub(super) const NONE: Self = Self(u32::MAX);
}

#[derive(Clone, Debug)]
pub(super) struct Sequence<T> {
    /// None is empty. All but the first begin at a multiple of [`BLOCK_ITEMS`].
    blocks: VecDeque<Arc<VecDeque<T>>>,
    first: u32,
    len: u32,
}

impl<T> Default for Sequence<T> {
    fn default() -> Self {
        Self {
            blocks: VecDeque::new(),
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
    pub(super) const fn number_at(&self, place: u32) -> Number {
        Number(self.first.wrapping_add(place))
    }

    /// The number that the next item gets.
    pub(super) const fn end(&self) -> Number {
        self.number_at(self.len)
    }

    /// A number that names no item.
    pub(super) const fn none(&self) -> Number {
        self.number_at(u32::MAX)
    }

    /// The place of a number; beyond all items if it names none.
    pub(super) const fn place_of(&self, number: Number) -> u32 {
        number.0.wrapping_sub(self.first)
    }

    pub(super) const fn has(&self, number: Number) -> bool {
        self.place_of(number) < self.len
    }

    /// The block of a place, and the place in that block.
    fn locate(&self, place: u32) -> Option<(usize, usize)> {
        let aligned = (place < self.len).then(|| place + self.first % BLOCK_ITEMS)?;
        let within = if aligned < BLOCK_ITEMS {
            place
        } else {
            aligned % BLOCK_ITEMS
        };
        Some(((aligned / BLOCK_ITEMS) as usize, within as usize))
    }

    pub(super) fn at(&self, place: u32) -> Option<&T> {
        self.locate(place)
            .map(|(block, within)| &self.blocks[block][within])
    }

    pub(super) fn at_mut(&mut self, place: u32) -> Option<&mut T> {
        let (block, within) = self.locate(place)?;
        Arc::make_mut(&mut self.blocks[block]).get_mut(within)
    }

    pub(super) fn get(&self, number: Number) -> Option<&T> {
        self.at(self.place_of(number))
    }

    pub(super) fn last(&self) -> Option<&T> {
        self.blocks.back()?.back()
    }

    pub(super) fn push(&mut self, item: T) -> Number {
        // So many items would take over a hundred gigabytes. A number that has left must not look like a new one.
        assert!(self.len < u32::MAX / 2, "a sequence has {} items", self.len);
        let number = self.end();
        if self.blocks.is_empty() || number.0.is_multiple_of(BLOCK_ITEMS) {
            self.blocks
                .push_back(Arc::new(VecDeque::with_capacity(BLOCK_ITEMS as usize)));
        }
        Arc::make_mut(self.blocks.back_mut().expect("there is one now")).push_back(item);
        self.len += 1;
        number
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let block = Arc::make_mut(self.blocks.front_mut()?);
        let item = block.pop_front();
        if block.is_empty() {
            self.blocks.pop_front();
        }
        (self.first, self.len) = (self.first.wrapping_add(1), self.len - 1);
        item
    }

    /// The number of items at the front for which this holds.
    pub(super) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> u32 {
        let whole = self
            .blocks
            .partition_point(|it| it.back().is_some_and(&is_before));
        let within = self
            .blocks
            .get(whole)
            .map(|it| it.partition_point(is_before));
        let skipped = if whole == 0 {
            0
        } else {
            (self.first % BLOCK_ITEMS) as usize
        };
        within.map_or(self.len, |it| {
            u32::try_from(whole * BLOCK_ITEMS as usize + it - skipped).expect("it is a place")
        })
    }
}
