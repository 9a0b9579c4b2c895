//! Checks that each item of one queue is taken once and acknowledged once.
//!
//! A client *pushes* an item. A client later *takes* it, which leases the item to that client, and then *acknowledges*
//! it, which removes it from the queue. If the lease expires first, the queue delivers the item again. The load
//! generator asks for leases of 24 hours, and assumes that none expires. A second delivery therefore counts as an error
//! of the cluster.
//!
//! Each item's payload begins with a unique number. The number is tracked only from the push until the acknowledgement,
//! so memory use does not grow with the length of the run.

use std::collections::BTreeMap;
use std::ops::Range;

/// A rule that was broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) rule: &'static str,
    /// The number of the item, if it is known.
    pub(crate) item: Option<u64>,
}

impl Violation {
    pub(crate) const fn new(rule: &'static str, item: Option<u64>) -> Self {
        Self { rule, item }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Pushed,
    Taken,
}

/// Tracks the items of one queue that were pushed but not yet acknowledged.
#[derive(Debug, Default)]
pub(crate) struct ItemTracker {
    /// The unacknowledged items, by number.
    open: BTreeMap<u64, Stage>,
    /// The number that the next pushed item gets.
    next_number: u64,
    acknowledged_count: u64,
}

impl ItemTracker {
    pub(crate) fn open_count(&self) -> usize {
        self.open.len()
    }

    pub(crate) const fn acknowledged_count(&self) -> u64 {
        self.acknowledged_count
    }

    /// Returns the item numbers for the next push of `count` items.
    pub(crate) const fn next_numbers(&self, count: u64) -> Range<u64> {
        self.next_number..self.next_number + count
    }

    /// Starts to track the items of a push. Called when the push is issued, because another session may take the items
    /// before the push is answered.
    pub(crate) fn on_push(&mut self, numbers: Range<u64>) {
        self.next_number = numbers.end;
        self.open.extend(numbers.map(|it| (it, Stage::Pushed)));
    }

    /// Stops tracking the items of a failed push. If the queue delivers one of them later, that is a violation.
    pub(crate) fn forget(&mut self, numbers: impl Iterator<Item = u64>) {
        for number in numbers {
            self.open.remove(&number);
        }
    }

    /// Records that the queue has delivered an item. Fails unless the item was pushed and not yet taken.
    pub(crate) fn on_taken(&mut self, number: u64) -> Result<(), Violation> {
        let stage = self.open.get_mut(&number);
        let rule = match stage.map(|it| std::mem::replace(it, Stage::Taken)) {
            Some(Stage::Pushed) => return Ok(()),
            Some(Stage::Taken) => "an item was taken twice",
            None => "an item was taken that is acknowledged, or was never pushed",
        };
        Err(Violation::new(rule, Some(number)))
    }

    /// Checks the acknowledgement of an item. `was_leased` is true if the queue answered that the item was still
    /// leased.
    pub(crate) fn on_acknowledged(
        &mut self,
        number: u64,
        was_leased: bool,
    ) -> Result<(), Violation> {
        let rule = match (self.open.remove(&number), was_leased) {
            (Some(Stage::Taken), true) => {
                self.acknowledged_count += 1;
                return Ok(());
            }
            (_, true) => "an item was acknowledged twice",
            (_, false) => "an item had lost its lease when it was acknowledged",
        };
        Err(Violation::new(rule, Some(number)))
    }

    /// Checks that no item remains after the queue was drained. `left_count` is the number of items that the queue held
    /// when it was deleted.
    pub(crate) fn on_end(&self, left_count: u64) -> Result<(), Violation> {
        match (self.open.keys().next(), left_count) {
            (None, 0) => Ok(()),
            (None, _) => Err(Violation::new(
                "items are left after all were acknowledged",
                None,
            )),
            (lost, _) => Err(Violation::new(
                "an item was never acknowledged",
                lost.copied(),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a tracker in which item 0 is acknowledged, item 1 is taken, and item 2 is only pushed.
    fn three_items() -> ItemTracker {
        let mut items = ItemTracker::default();
        items.on_push(items.next_numbers(3));
        items.on_taken(0).unwrap();
        items.on_taken(1).unwrap();
        items.on_acknowledged(0, true).unwrap();
        items
    }

    #[test]
    fn an_item_is_taken_and_acknowledged_only_once() {
        for number in [0, 1, 3] {
            assert_eq!(
                three_items().on_taken(number).unwrap_err().item,
                Some(number)
            );
        }
        assert!(three_items().on_acknowledged(0, true).is_err());
        assert!(three_items().on_acknowledged(1, false).is_err());
    }

    #[test]
    fn neither_tracker_nor_queue_may_have_items_left() {
        let mut items = three_items();
        items.on_acknowledged(1, true).unwrap();
        assert_eq!(items.on_end(0).unwrap_err().item, Some(2));
        items.on_taken(2).unwrap();
        items.on_acknowledged(2, true).unwrap();
        assert!(items.on_end(1).is_err());
        assert_eq!((items.on_end(0), items.acknowledged_count()), (Ok(()), 3));
    }
}
