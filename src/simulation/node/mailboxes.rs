//! Mailboxes between the shards of a node. Each pair keeps its order. Letters are late, as they are when a core is
//! busy.

use margay_engine::shard::SiblingMessage;
use margay_types::{Random, ShardId};
use std::collections::{BTreeMap, VecDeque};

/// Longest delay of a letter: the length of a long turn.
const DELAY_NS_MAX: u64 = 2_000_000;

/// The sending shard and the receiving one.
type Pair = (ShardId, ShardId);

/// The letters between all shards of a node, with the time at which each arrives.
pub(crate) struct Mailboxes {
    waiting: BTreeMap<Pair, VecDeque<(u64, SiblingMessage)>>,
    random: Random,
}

impl Mailboxes {
    /// Empty mailboxes. `seed` decides how late letters are.
    pub(crate) const fn new(seed: u64) -> Self {
        Self {
            waiting: BTreeMap::new(),
            random: Random::new(seed),
        }
    }

    /// Drops all letters, because the process ended.
    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
    }

    /// Sends a letter from one shard to another.
    pub(crate) fn post(&mut self, now_ns: u64, pair: Pair, message: SiblingMessage) {
        let late_ns = match self.random.chance(1, 4) {
            true => self.random.below(DELAY_NS_MAX),
            false => 0,
        };
        let waiting = self.waiting.entry(pair).or_default();
        let behind_ns = waiting.back().map_or(0, |(due_ns, _)| *due_ns);
        waiting.push_back(((now_ns + late_ns).max(behind_ns), message));
    }

    /// Takes the next letter that has arrived for a shard. Returns its sender too.
    pub(crate) fn take(&mut self, to: ShardId, now_ns: u64) -> Option<(ShardId, SiblingMessage)> {
        let mut boxes = self.waiting.iter_mut();
        let (from, message) = boxes.find_map(|((from, receiver), waiting)| {
            let is_there = |(due_ns, _): &mut (u64, SiblingMessage)| *due_ns <= now_ns;
            let taken = (*receiver == to).then(|| waiting.pop_front_if(is_there))??;
            Some((*from, taken.1))
        })?;
        // Every shard searches the boxes in every turn.
        if self.waiting[&(from, to)].is_empty() {
            self.waiting.remove(&(from, to));
        }
        Some((from, message))
    }

    /// Whether a letter has arrived that was not taken yet.
    pub(crate) fn has_due(&self, now_ns: u64) -> bool {
        self.next_event_ns().is_some_and(|due_ns| due_ns <= now_ns)
    }

    /// When the next letter arrives; `None` if none is on its way.
    pub(crate) fn next_event_ns(&self) -> Option<u64> {
        let fronts = self.waiting.values().filter_map(VecDeque::front);
        fronts.map(|(due_ns, _)| *due_ns).min()
    }
}
