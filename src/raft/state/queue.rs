//! A FIFO queue that stores its first item inline, for queues that nearly always have at most one item.
//!
//! Each replica has queues of pending writes, requests and messages. With thousands of groups, a separate heap
//! allocation for each queue would cost an additional cache miss on each access.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use core::mem;

/// A FIFO queue. If `first` is `None`, the whole queue is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Queue<T> {
    first: Option<T>,
    /// The items after the first. Allocated when the queue first holds two items.
    #[expect(
        clippy::box_collection,
        reason = "an empty one would take four words of every replica"
    )]
    others: Option<Box<VecDeque<T>>>,
}

impl<T> Queue<T> {
    pub(crate) const fn new() -> Self {
        Self {
            first: None,
            others: None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        let others = self.others.as_ref().map_or(0, |others| others.len());
        usize::from(self.first.is_some()) + others
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.first.as_ref()
    }

    pub(crate) fn front_mut(&mut self) -> Option<&mut T> {
        self.first.as_mut()
    }

    pub(crate) fn back(&self) -> Option<&T> {
        let last = self.others.as_ref().and_then(|others| others.back());
        last.or(self.first.as_ref())
    }

    pub(crate) fn back_mut(&mut self) -> Option<&mut T> {
        let last = self.others.as_mut().and_then(|others| others.back_mut());
        last.or(self.first.as_mut())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        let others = self.others.iter().flat_map(|others| others.iter());
        self.first.iter().chain(others)
    }

    pub(crate) fn iter_mut_from_back(&mut self) -> impl Iterator<Item = &mut T> {
        let others = self.others.iter_mut().flat_map(|others| others.iter_mut());
        others.rev().chain(self.first.as_mut())
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&T) -> bool) {
        if let Some(others) = &mut self.others {
            others.retain(&is_kept);
        }
        if self.first.as_ref().is_some_and(|first| !is_kept(first)) {
            let _ = self.pop_front();
        }
    }

    pub(crate) fn push_back(&mut self, item: T) {
        if self.first.is_none() {
            self.first = Some(item);
        } else {
            self.others.get_or_insert_default().push_back(item);
        }
    }

    /// Inserts `item` after the items for which `before` is true. These items must form a prefix of the queue.
    pub(crate) fn insert_after(&mut self, item: T, before: impl Fn(&T) -> bool) {
        match &mut self.first {
            Some(first) if !before(first) => {
                let first = mem::replace(first, item);
                self.others.get_or_insert_default().push_front(first);
            }
            Some(_) => {
                let others = self.others.get_or_insert_default();
                others.insert(others.partition_point(before), item);
            }
            None => self.first = Some(item),
        }
    }

    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let next = self.others.as_mut().and_then(|others| others.pop_front());
        mem::replace(&mut self.first, next)
    }

    pub(crate) fn pop_front_if(&mut self, is_wanted: impl FnOnce(&T) -> bool) -> Option<T> {
        if self.first.as_ref().is_some_and(is_wanted) {
            self.pop_front()
        } else {
            None
        }
    }

    pub(crate) fn pop_back(&mut self) -> Option<T> {
        let last = self.others.as_mut().and_then(|others| others.pop_back());
        last.or_else(|| self.first.take())
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Random;

    /// Each operation has the same effect on the queue as on a plain list.
    #[test]
    fn behaves_like_a_plain_list() {
        let (mut queue, mut list) = (Queue::new(), VecDeque::new());
        let mut random = Random::new(1);
        for number in 0..10_000_u32 {
            match random.below(8) {
                0..3 => {
                    queue.push_back(number);
                    list.push_back(number);
                }
                3 => {
                    let smaller = list.iter().take_while(|it| **it < number / 2).count();
                    if list.iter().skip(smaller).all(|it| *it >= number / 2) {
                        queue.insert_after(number / 2, |it| *it < number / 2);
                        list.insert(smaller, number / 2);
                    }
                }
                4 if random.chance(1, 50) => {
                    queue.retain(|it| it.is_multiple_of(3));
                    list.retain(|it| it.is_multiple_of(3));
                }
                4 => assert_eq!(queue.pop_back(), list.pop_back()),
                5 => {
                    let even = list.pop_front_if(|it| it.is_multiple_of(2));
                    assert_eq!(queue.pop_front_if(|it| it.is_multiple_of(2)), even);
                }
                _ => assert_eq!(queue.pop_front(), list.pop_front()),
            }
            assert!(queue.iter().eq(&list));
            assert!(queue.iter_mut_from_back().eq(list.iter_mut().rev()));
            assert_eq!(
                (queue.len(), queue.is_empty()),
                (list.len(), list.is_empty())
            );
            assert_eq!((queue.front(), queue.back()), (list.front(), list.back()));
            assert_eq!(queue.front_mut(), list.front_mut());
            assert_eq!(queue.back_mut(), list.back_mut());
        }
        queue.clear();
        assert!(queue.is_empty() && queue.iter().next().is_none());
    }
}
