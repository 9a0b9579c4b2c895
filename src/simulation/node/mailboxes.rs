//! Simulates the message queues between the shards of one node.
//!
//! A real shard receives a message late if its core is busy, so some messages get a random delay. The messages from one
//! shard to another stay in order.

use margay_engine::shard::SiblingMessage;
use margay_types::{Random, ShardId};
use std::collections::{BTreeMap, VecDeque};

/// The longest delay of a message. It corresponds to one long iteration of a shard's event loop.
const DELAY_NS_MAX: u64 = 2_000_000;

/// The sending shard and the receiving one.
type Pair = (ShardId, ShardId);

/// The messages in flight between the shards of a node. Each pair of shards has a queue, in which each message is
/// stored with its arrival time.
pub(crate) struct Mailboxes {
    waiting: BTreeMap<Pair, VecDeque<(u64, SiblingMessage)>>,
    random: Random,
}

impl Mailboxes {
    /// Creates empty mailboxes. `seed` determines the delays of the messages.
    pub(crate) const fn new(seed: u64) -> Self {
        Self {
            waiting: BTreeMap::new(),
            random: Random::new(seed),
        }
    }

    /// Drops all messages, because the process that sent them has ended.
    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
    }

    /// Sends a message from the first shard of `pair` to the second. One message in four gets a random delay.
    pub(crate) fn post(&mut self, now_ns: u64, pair: Pair, message: SiblingMessage) {
        let delay_ns = match self.random.chance(1, 4) {
            true => self.random.below(DELAY_NS_MAX),
            false => 0,
        };
        let waiting = self.waiting.entry(pair).or_default();
        let previous_due_ns = waiting.back().map_or(0, |(due_ns, _)| *due_ns);
        waiting.push_back(((now_ns + delay_ns).max(previous_due_ns), message));
    }

    /// Removes a message that has arrived for the shard `to`, and returns it with its sender.
    pub(crate) fn take(&mut self, to: ShardId, now_ns: u64) -> Option<(ShardId, SiblingMessage)> {
        let mut queues = self.waiting.iter_mut();
        let (from, message) = queues.find_map(|((from, receiver), waiting)| {
            let has_arrived = |(due_ns, _): &mut (u64, SiblingMessage)| *due_ns <= now_ns;
            let taken = (*receiver == to).then(|| waiting.pop_front_if(has_arrived))??;
            Some((*from, taken.1))
        })?;
        // Remove the queue if it is empty. That keeps the search above short, which runs very often.
        if self.waiting[&(from, to)].is_empty() {
            self.waiting.remove(&(from, to));
        }
        Some((from, message))
    }

    /// Returns whether a message has arrived that was not taken yet.
    pub(crate) fn has_due(&self, now_ns: u64) -> bool {
        self.next_event_ns().is_some_and(|due_ns| due_ns <= now_ns)
    }

    /// Returns the arrival time of the next message, or `None` if all queues are empty.
    pub(crate) fn next_event_ns(&self) -> Option<u64> {
        let fronts = self.waiting.values().filter_map(VecDeque::front);
        fronts.map(|(due_ns, _)| *due_ns).min()
    }
}
