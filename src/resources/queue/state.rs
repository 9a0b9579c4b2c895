//! Defines the part of the `queue` machine's state that goes into checkpoints. It records what has happened to items
//! since their push, and has no per-item records for items that were never taken. The contents of all items are in
//! `store`, where a `Key` identifies each item.
//!
//! * A *run* consists of the items that were pushed to one queue between two purges of its waiting items.
//! * A *fence* (fencing token) is the number that identifies a lease.
//! * A *taker* is a session that waits for items.
//! * All times are readings of the group's replicated clock.
//!
//! A forced recovery from a lost quorum can lose the log entry of a push. So a `Key` in this state may refer to an item
//! that does not exist.

use crate::queue::item_key::ItemKey;
use crate::queue::operations::BATCH_ITEMS_MAX;
use crate::queue::store::{Key, Name};
use core::cmp::Reverse;
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// Selects either the waiting or the dead items of a queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Lane {
    /// The name of the queue.
    pub(super) name: Name,
    /// Whether this is the lane of the dead items, which have used up their tries.
    pub(super) dead: bool,
}

/// The items of a lane that were taken and have come back from their lease. This struct has only their counts: the
/// items are listed in `State::piled`, under the pile's id. A purge replaces the pile with a new one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Pile {
    pub(super) id: u64,
    pub(super) count: u64,
    /// The number of the pile's items that are delayed, each of which has a [`DeferredTask::EndDelay`].
    pub(super) delayed: u64,
}

impl Pile {
    /// Creates an empty pile for the log entry at `index`. The pile's id combines that log index with `dead`, so the
    /// two piles of a new queue get different ids.
    pub(super) fn new(index: u64, dead: bool) -> Self {
        let id = index * 2 + u64::from(dead);
        Self {
            id,
            count: 0,
            delayed: 0,
        }
    }
}

/// The position of an item in a pile: the pile's id, the time from which the item can be taken again, and the item's
/// key. For a dead item, the time is when it became dead.
pub(super) type PileKey = (u64, u64, Key);

/// The status of one queue.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Queue {
    /// The log index of the queue's first push. It distinguishes the queue from a deleted queue of the same name.
    pub(super) id: u64,
    /// Marks how far the current run has been consumed: all its items up to this key have been taken. Keys sort by due
    /// time, and the clock never goes back, so newly pushed items sort after the cursor.
    pub(super) cursor: Key,
    /// The key up to which the items of the current run are known to be due. Later items count as delayed. This key is
    /// never before `cursor`.
    pub(super) last_due: Key,
    /// The time of the queue's [`DeferredTask::CountDue`], of which there is at most one.
    pub(super) next_due_ns: Option<u64>,
    /// The pile of returned items, and the pile of dead items.
    piles: [Pile; 2],
    /// The number of the queue's items that are under a lease.
    pub(super) leased: u64,
}

impl Queue {
    pub(super) fn new(index: u64) -> Self {
        Self {
            id: index,
            cursor: Key::start_of(index),
            last_due: Key::start_of(index),
            next_due_ns: None,
            piles: [false, true].map(|dead| Pile::new(index, dead)),
            leased: 0,
        }
    }

    pub(super) fn pile(&self, dead: bool) -> Pile {
        self.piles[usize::from(dead)]
    }

    pub(super) fn pile_mut(&mut self, dead: bool) -> &mut Pile {
        &mut self.piles[usize::from(dead)]
    }
}

/// The lease that one take has created.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) lane: Lane,
    /// The [`Queue::id`] of the queue from which the items were taken.
    pub(super) queue: u64,
    pub(super) session: u64,
    pub(super) end_ns: u64,
    /// The number of items that are still under the lease.
    pub(super) count: usize,
}

/// A session or a queue to which a lease belongs. The lease ends when its session ends or its queue is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Owner {
    Session(u64),
    Queue(u64),
}

/// Work that is due at a later time, or is too much for one callback.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum DeferredTask {
    /// Ends the lease with this fence, which has expired.
    EndLease(u64),
    /// Ends the leases of an ended session or a deleted queue. A session also stops waiting for items.
    EndAllOf(Owner),
    /// Wakes sessions that wait in this lane, if items are ready.
    Wake(Lane),
    /// Releases the purged items of a run. The key identifies the run, and only the items after the key are released.
    DropRun(Name, Key),
    /// Releases the items of this purged pile.
    DropPile(Name, u64),
    /// Lowers the count of delayed items when a delayed push to this queue becomes due. A query cannot work this out
    /// itself, because its clock advances only with log entries, and an idle group has none.
    CountDue(Name),
    /// Updates the count of delayed items when the delay of a returned item is over. The numbers are the ids of the
    /// pile and the item.
    EndDelay(Name, u64, u64),
}

/// The checkpointed state that all versions of [`Queues`](super::Queues) have. The additions of version 2 are in
/// `Notes`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct State {
    pub(super) queues: shared::Map<Name, Queue>,
    /// The runs that were purged or deleted but still have items, by queue name. The newest run of a name comes first.
    pub(super) old_runs: shared::Map<(Name, Reverse<u64>), ()>,
    /// The returned and dead items, each with its number of tries.
    pub(super) piled: shared::Map<PileKey, u32>,
    /// The leases, by fence.
    pub(super) leases: shared::Map<u64, Lease>,
    /// The key and the number of tries of each leased item, by fence and item id.
    pub(super) leased: shared::Map<(u64, u64), (Key, u32)>,
    /// The fence of each lease, once under its session and once under its queue.
    pub(super) owned: shared::Map<(Owner, u64), ()>,
    /// The id of each taker, by lane and by the log index at which it began to wait.
    pub(super) takers: shared::Map<(Lane, u64), u64>,
    /// The reverse of `takers`: the log index at which a taker began to wait, by session and lane.
    pub(super) waits: shared::Map<(u64, Lane), u64>,
    /// The time of each lane's [`DeferredTask::Wake`], of which a lane has at most one.
    pub(super) alarms: shared::Map<Lane, u64>,
    /// The deferred tasks, ordered by the time at which they are due.
    pub(super) tasks: shared::Map<(u64, DeferredTask), ()>,
    /// The log time for which the timer was last set.
    pub(super) timer_ns: u64,
}

impl State {
    /// Returns the items of a pile in order, each with its number of tries.
    pub(super) fn pile(&self, id: u64) -> impl Iterator<Item = (PileKey, u32)> {
        let pile_keys = (id, 0, Key::default())..(id + 1, 0, Key::default());
        self.piled
            .range(pile_keys)
            .map(|(pile_key, tries)| (*pile_key, *tries))
    }

    /// Removes an item from `piled`, without changing the counts in its `Pile`. Returns whether the item was still
    /// counted as delayed.
    pub(super) fn remove_from_pile(
        &mut self,
        name: &Name,
        pile_key @ (pile, due_ns, key): PileKey,
    ) -> bool {
        self.piled.remove(&pile_key);
        let task = DeferredTask::EndDelay(name.clone(), pile, key.id);
        self.tasks.take(&(due_ns, task)).is_some()
    }

    /// Returns the run to which the push at the log index `index` belongs. A run is numbered by the log index at which
    /// it began, so this is the queue's newest run whose number is at most `index`.
    pub(super) fn run_of(&self, name: &Name, index: u64) -> u64 {
        let current_run = self.queues.get(name).map(|queue| queue.cursor.run);
        current_run.filter(|run| *run <= index).unwrap_or_else(|| {
            let mut old = self.old_runs.range((name.clone(), Reverse(index))..);
            old.next().map_or(0, |((_, Reverse(run)), ())| *run)
        })
    }

    /// Returns the session that has waited longest in a lane.
    pub(super) fn first_taker(&self, lane: &Lane) -> Option<u64> {
        let ((first, _), session) = self.takers.range((lane.clone(), 0)..).next()?;
        (first == lane).then_some(*session)
    }

    /// Returns one of the lanes in which a session waits.
    pub(super) fn first_waited_lane(&self, session: u64) -> Option<Lane> {
        let (name, dead) = (Name::from(&[][..]), false);
        let ((first, lane), _) = self.waits.range((session, Lane { name, dead })..).next()?;
        (*first == session).then(|| lane.clone())
    }

    pub(super) fn stop_waiting(&mut self, session: u64, lane: &Lane) {
        if let Some(since) = self.waits.take(&(session, lane.clone())) {
            self.takers.remove(&(lane.clone(), since));
        }
    }

    /// Returns the fence of one of the leases of `owner`.
    pub(super) fn first_lease(&self, owner: Owner) -> Option<u64> {
        let mut owned = self.owned.range((owner, 0)..=(owner, u64::MAX));
        owned.next().map(|((_, fence), ())| *fence)
    }

    /// Returns the lease with this fence, unless its queue was deleted.
    pub(super) fn lease(&self, fence: u64) -> Option<&Lease> {
        let lease = self.leases.get(&fence)?;
        (self.queues.get(&lease.lane.name)?.id == lease.queue).then_some(lease)
    }

    pub(super) fn add_lease(&mut self, fence: u64, lease: Lease) {
        for owner in [Owner::Session(lease.session), Owner::Queue(lease.queue)] {
            self.owned.insert((owner, fence), ());
        }
        let end = (lease.end_ns, DeferredTask::EndLease(fence));
        self.tasks.insert(end, ());
        self.leases.insert(fence, lease);
    }

    pub(super) fn remove_lease(&mut self, fence: u64) -> Option<Lease> {
        let lease = self.leases.take(&fence)?;
        for owner in [Owner::Session(lease.session), Owner::Queue(lease.queue)] {
            self.owned.remove(&(owner, fence));
        }
        self.tasks
            .remove(&(lease.end_ns, DeferredTask::EndLease(fence)));
        Some(lease)
    }

    /// Replaces the `DeferredTask::Wake` of a lane with one at `at_ns`, or cancels it if `at_ns` is `None`.
    pub(super) fn schedule_wake(&mut self, lane: &Lane, at_ns: Option<u64>) {
        if let Some(old_ns) = self.alarms.take(lane) {
            self.tasks
                .remove(&(old_ns, DeferredTask::Wake(lane.clone())));
        }
        if let Some(at_ns) = at_ns {
            self.alarms.insert(lane.clone(), at_ns);
            self.tasks
                .insert((at_ns, DeferredTask::Wake(lane.clone())), ());
        }
    }
}

/// The state that version 2 of the `queue` machine added to its checkpoints: the suspect items, and the data that makes
/// item ids unique.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Notes {
    /// The ids of the items that may have crashed a worker. An item is added when it goes back to waiting because its
    /// lease expired or its worker's session ended.
    pub(super) suspects: shared::Map<u64, ()>,
    /// The number of each *era*, by the first log index that was recorded in it. A group begins a new era when its log
    /// indexes may repeat, as after a restore. An index below all keys of this map counts as part of the oldest
    /// recorded era.
    eras: shared::Map<u64, u32>,
}

impl Notes {
    /// Records that the log entry at `index` belongs to `era`, unless that era is the newest one in `eras` already.
    pub(super) fn note_era(&mut self, index: u64, era: u32) {
        if self
            .eras
            .iter_rev()
            .next()
            .is_none_or(|(_, last)| *last != era)
        {
            self.eras.insert(index, era);
        }
    }

    /// Returns the `ItemKey` (era and id) that uniquely identifies the item with this id, or `None` if no era has been
    /// recorded yet.
    pub(super) fn key_of(&self, id: u64) -> Option<ItemKey> {
        let index = id / BATCH_ITEMS_MAX as u64;
        let (_, era) = self
            .eras
            .iter_rev()
            .find(|(first, _)| **first <= index)
            .or(self.eras.first())?;
        Some(ItemKey { era: *era, id })
    }
}
