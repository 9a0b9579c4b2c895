//! The items of all queues. No checkpoint has any of this: it comes back from the entries of the pushes.

use crate::queue::operations::BATCH_ITEMS_MAX;
use crate::shared_bytes::SharedBytes;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::ops::Bound;
use margay_machine::{Digest, Index, Kept, kept};
use serde::{Deserialize, Serialize};

/// The name of a queue.
pub(super) type Name = SharedBytes;

/// The place of an item. It follows from its push, and never changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Key {
    /// A run is what was pushed to one queue between two purges. Its number is the index at which it began.
    pub(super) run: u64,
    /// The log time from which it can be taken for the first time.
    pub(super) due_ns: u64,
    pub(super) id: u64,
}

impl Key {
    /// A key before all items of a run.
    pub(super) fn start_of(run: u64) -> Self {
        Self {
            run,
            ..Self::default()
        }
    }
}

pub(super) fn id_of(push: Index, part: u16) -> u64 {
    push.number() * BATCH_ITEMS_MAX as u64 + u64::from(part)
}

/// What is stored under one name.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Usage {
    pub(super) items: u64,
    pub(super) bytes: u64,
    /// The items of the present run that were never taken.
    pub(super) fresh: u64,
    /// Those of them that count as delayed.
    pub(super) delayed: u64,
}

#[derive(Debug, Default)]
pub(super) struct Store {
    items: kept::Map<Key, Box<[u8]>>,
    /// Only of names that have items.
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

    /// The items of the same run behind `key`.
    pub(super) fn after(&self, key: Key) -> impl Iterator<Item = (Key, &[u8])> {
        let behind = self.items.range((Bound::Excluded(key), Bound::Unbounded));
        let behind = behind.map(|(key, bytes)| (*key, &***bytes));
        behind.take_while(move |(next, _)| next.run == key.run)
    }

    /// Adds items. Those behind `cursor` in its run are fresh, and those behind `last_due` are delayed, too.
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

    /// Up to `count` fresh items were taken or purged. Returns how many.
    pub(super) fn spend_fresh(&mut self, name: &Name, count: u64) -> u64 {
        self.usage.get_mut(name).map_or(0, |usage| {
            let count = count.min(usage.fresh);
            usage.fresh -= count;
            count
        })
    }

    /// Up to `count` delayed items have become due, or were purged.
    pub(super) fn spend_delayed(&mut self, name: &Name, count: u64) {
        if let Some(usage) = self.usage.get_mut(name) {
            usage.delayed = usage.delayed.saturating_sub(count);
        }
    }

    /// Releases an item that is not fresh, unless a forced recovery has lost it.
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
