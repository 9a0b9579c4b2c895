//! Holds the items of all queues. Checkpoints contain none of this data. Instead, the log entry of a push is retained
//! while any of its items exists. After a checkpoint is restored, the store is rebuilt from those entries.

use crate::queue::operations::BATCH_ITEMS_MAX;
use crate::shared_bytes::SharedBytes;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::ops::Bound;
use margay_machine::{Digest, Index, Kept, kept};
use serde::{Deserialize, Serialize};

/// The name of a queue.
pub(super) type Name = SharedBytes;

/// The sort key of an item. It is determined by the item's push, and never changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Key {
    /// The number of the item's *run*. A run consists of the items that were pushed to one queue between two purges of
    /// its waiting items. Its number is the log index at which it began.
    pub(super) run: u64,
    /// The time, by the group's replicated clock, from which the item can first be taken.
    pub(super) due_ns: u64,
    pub(super) id: u64,
}

impl Key {
    /// Returns a key that sorts before all items of a run.
    pub(super) fn start_of(run: u64) -> Self {
        Self {
            run,
            ..Self::default()
        }
    }
}

/// Returns the id of an item, from the log index of its push and its position `part` in that push.
pub(super) fn id_of(push: Index, part: u16) -> u64 {
    push.number() * BATCH_ITEMS_MAX as u64 + u64::from(part)
}

/// The counts and the total size of the items that are stored under one queue name.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Usage {
    pub(super) items: u64,
    pub(super) bytes: u64,
    /// The number of *fresh* items: the items of the current run that were never taken.
    pub(super) fresh: u64,
    /// The number of fresh items that have not been marked as due yet.
    pub(super) delayed: u64,
}

#[derive(Debug, Default)]
pub(super) struct Store {
    /// The contents of each item. While an item is in this map, the log entry of its push is kept.
    items: kept::Map<Key, Box<[u8]>>,
    /// The usage of each queue name that has items.
    usage: BTreeMap<Name, Usage>,
}

impl Store {
    pub(super) fn usage(&self, name: &Name) -> Usage {
        self.usage.get(name).copied().unwrap_or_default()
    }

    pub(super) fn usages(&self) -> impl Iterator<Item = &Usage> {
        self.usage.values()
    }

    pub(super) fn bytes(&self, key: Key) -> Option<&[u8]> {
        self.items.get(&key).map(|bytes| &***bytes)
    }

    /// Returns the items that come after `key` in the same run.
    pub(super) fn after(&self, key: Key) -> impl Iterator<Item = (Key, &[u8])> {
        let later = self.items.range((Bound::Excluded(key), Bound::Unbounded));
        let later = later.map(|(key, bytes)| (*key, &***bytes));
        later.take_while(move |(next, _)| next.run == key.run)
    }

    /// Adds items to the queue `name`. `cursor` and `last_due` mark how far the queue's current run has been taken, and
    /// how far it is due. An item of that run counts as fresh if it comes after `cursor`, and as delayed if it comes
    /// after `last_due`.
    pub(super) fn add(
        &mut self,
        name: &Name,
        (cursor, last_due): (Key, Key),
        items: impl Iterator<Item = (Key, Kept<Box<[u8]>>)>,
    ) {
        let mut usage = self.usage(name);
        for (key, bytes) in items {
            usage.items += 1;
            usage.bytes += bytes.len() as u64;
            usage.fresh += u64::from(key.run == cursor.run && key > cursor);
            usage.delayed += u64::from(key.run == cursor.run && key > last_due);
            self.items.insert(key, bytes);
        }
        if usage.items > 0 {
            self.usage.insert(name.clone(), usage);
        }
    }

    /// Lowers the count of fresh items by up to `count`, because they were taken or purged. Returns the amount
    /// subtracted.
    pub(super) fn subtract_fresh(&mut self, name: &Name, count: u64) -> u64 {
        self.usage.get_mut(name).map_or(0, |usage| {
            let count = count.min(usage.fresh);
            usage.fresh -= count;
            count
        })
    }

    /// Lowers the count of delayed items by up to `count`, because they have become due or were purged.
    pub(super) fn subtract_delayed(&mut self, name: &Name, count: u64) {
        if let Some(usage) = self.usage.get_mut(name) {
            usage.delayed = usage.delayed.saturating_sub(count);
        }
    }

    /// Removes an item. The count of fresh items is not changed, so it must no longer include this item.
    ///
    /// Does nothing if the item does not exist. That can happen after a forced recovery from a lost quorum, which may
    /// lose log entries.
    pub(super) fn release(&mut self, name: &Name, key: Key) {
        if let Some(bytes) = self.items.remove(&key)
            && let Some(usage) = self.usage.get_mut(name)
        {
            usage.items -= 1;
            usage.bytes -= bytes.len() as u64;
            if usage.items == 0 {
                self.usage.remove(name);
            }
        }
    }

    pub(super) fn digest(&self, digest: &mut Digest) {
        for (key, bytes) in self.items.iter() {
            digest.value(key);
            digest.bytes(bytes);
        }
        self.usage.iter().for_each(|usage| digest.value(&usage));
    }
}
