//! Limits what is sent to other shards of the node and not taken there.
//!
//! A shard that hangs or still recovers takes nothing out of its mailbox, so messages for it pile up. Each kind of
//! message that clients or operators can cause is therefore counted, in bytes or in messages, until the other shard
//! reports that it took it.
//!
//! | what | limit | at the limit |
//! | --- | --- | --- |
//! | requests of clients that are connected here | `FORWARDED_BYTES_MAX` | the client receives Overloaded |
//! | answers for clients connected there | `FORWARDED_ANSWER_BYTES_MAX` | large ones wait, then connections close |
//! | questions of operators | `SURVEYS_MAX` | the shard is not asked, and reported as silent |
//!
//! All other messages between shards are caused by the shards alone, and are few: each birth once, and the ends of
//! connections.

use margay_types::ShardId;
use std::collections::BTreeMap;

/// The amount of one kind that is under way to each shard.
#[derive(Debug)]
pub(crate) struct SiblingWindow {
    max: usize,
    in_flight: BTreeMap<ShardId, usize>,
}

impl SiblingWindow {
    /// Nothing is under way yet. The limit `max` applies to each shard separately.
    pub(crate) const fn new(max: usize) -> Self {
        Self {
            max,
            in_flight: BTreeMap::new(),
        }
    }

    /// Whether `amount` more may cross to this shard.
    pub(crate) fn has_capacity(&self, to: ShardId, amount: usize) -> bool {
        let in_flight = self.in_flight.get(&to).copied();
        in_flight.unwrap_or_default() + amount <= self.max
    }

    /// Counts `amount` as under way if there is room for it. Returns whether there was.
    #[must_use]
    pub(crate) fn try_reserve(&mut self, to: ShardId, amount: usize) -> bool {
        let in_flight = self.in_flight.entry(to).or_default();
        let has_capacity = *in_flight + amount <= self.max;
        if has_capacity {
            *in_flight += amount;
        }
        has_capacity
    }

    /// The shard took `amount`.
    ///
    /// # Panics
    /// If less than that was under way.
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
    fn what_is_not_taken_leaves_no_room_for_more_to_that_shard() {
        let (one, two) = (ShardId::new(1), ShardId::new(2));
        let mut crossing = SiblingWindow::new(10);
        assert!(crossing.try_reserve(one, 7));
        assert!(!crossing.try_reserve(one, 4), "11 of 10");
        assert!(crossing.try_reserve(one, 3));
        assert!(crossing.try_reserve(two, 10), "each shard has its own");
        crossing.release(one, 7);
        assert!(crossing.try_reserve(one, 7) && !crossing.try_reserve(one, 1));
    }

    #[test]
    #[should_panic(expected = "no more is taken than has crossed")]
    fn a_shard_cannot_take_what_did_not_cross() {
        SiblingWindow::new(10).release(ShardId::new(1), 1);
    }
}
