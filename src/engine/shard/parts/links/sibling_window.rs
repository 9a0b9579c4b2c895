//! Flow control for the messages between *siblings*, which are the shards of one node.
//!
//! A shard that hangs, or is still recovering its log, does not empty its mailbox. Messages for it would pile up
//! without bound. The sender therefore limits the unacknowledged messages of these kinds:
//!
//! * Forwarded client requests, up to `FORWARDED_BYTES_MAX`. At the limit, the client receives `Overloaded`. Messages
//!   about membership changes share this limit, and are dropped when it is reached.
//! * Forwarded answers, up to `FORWARDED_ANSWER_BYTES_MAX`. Near the limit, a large answer is replaced with a request
//!   to retry. At the limit, the client's connection is closed.
//! * Queries to all shards, up to `SCATTER_GATHERS_MAX`. At the limit, the shard is not asked, and is reported as
//!   silent.
//!
//! Rare messages, such as the order to create a replica, are not counted.

use margay_types::ShardId;
use std::collections::BTreeMap;

/// Tracks, for one kind of message, how much each sibling has not acknowledged yet. The unit is bytes or messages, as
/// the caller chooses.
#[derive(Debug)]
pub(crate) struct SiblingWindow {
    max: usize,
    in_flight: BTreeMap<ShardId, usize>,
}

impl SiblingWindow {
    /// Creates an empty window. The limit `max` applies to each shard separately.
    pub(crate) const fn new(max: usize) -> Self {
        Self {
            max,
            in_flight: BTreeMap::new(),
        }
    }

    /// Returns whether `amount` more may be sent to the shard `to`.
    pub(crate) fn has_capacity(&self, to: ShardId, amount: usize) -> bool {
        let in_flight = self.in_flight.get(&to).copied();
        in_flight.unwrap_or_default() + amount <= self.max
    }

    /// Counts `amount` as in flight to the shard `to`, if that stays within the limit. Returns whether it was counted.
    #[must_use]
    pub(crate) fn try_reserve(&mut self, to: ShardId, amount: usize) -> bool {
        let in_flight = self.in_flight.entry(to).or_default();
        let has_capacity = *in_flight + amount <= self.max;
        if has_capacity {
            *in_flight += amount;
        }
        has_capacity
    }

    /// Records that the shard `by` has acknowledged `amount`.
    ///
    /// # Panics
    /// Panics if less than `amount` was in flight.
    pub(crate) fn release(&mut self, by: ShardId, amount: usize) {
        let in_flight = self.in_flight.entry(by).or_default();
        *in_flight = in_flight
            .checked_sub(amount)
            .expect("no more is taken than has crossed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shard_has_its_own_limit_until_it_acknowledges() {
        let (one, two) = (ShardId::new(1), ShardId::new(2));
        let mut window = SiblingWindow::new(10);
        assert!(window.try_reserve(one, 7));
        assert!(!window.try_reserve(one, 4), "11 of 10");
        assert!(window.try_reserve(one, 3));
        assert!(window.try_reserve(two, 10), "each shard has its own");
        window.release(one, 7);
        assert!(window.try_reserve(one, 7) && !window.try_reserve(one, 1));
    }

    #[test]
    #[should_panic(expected = "no more is taken than has crossed")]
    fn releasing_more_than_is_in_flight_panics() {
        SiblingWindow::new(10).release(ShardId::new(1), 1);
    }
}
