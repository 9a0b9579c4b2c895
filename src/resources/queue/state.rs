//! The residual of queues: what has become of items since their push. An item that was never taken is not in it.
//!
//! A forced recovery can lose the entry of a push, so a key in here may have no item.

use crate::queue::item_key::ItemKey;
use crate::queue::operations::BATCH_ITEMS_MAX;
use crate::queue::store::{Key, Name};
use core::cmp::Reverse;
use margay_machine::shared;
use serde::{Deserialize, Serialize};

/// The waiting or the dead items of a queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Lane {
    pub(super) name: Name,
    pub(super) dead: bool,
}

/// Items that have come back from a lease. A purge puts a new pile in its place.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Pile {
    pub(super) id: u64,
    pub(super) count: u64,
    /// Those of them that have a [`DeferredTask::EndDelay`].
    pub(super) delayed: u64,
}

impl Pile {
    pub(super) fn new(index: u64, dead: bool) -> Self {
        let id = index * 2 + u64::from(dead);
        Self {
            id,
            count: 0,
            delayed: 0,
        }
    }
}

/// The pile of an item, the log time from which it can be taken again, and its key.
pub(super) type PileKey = (u64, u64, Key);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Queue {
    /// The index of its first push. It tells the queue from a deleted one of the same name.
    pub(super) id: u64,
    /// The items of the present run up to this key have been taken. Log time never goes back, so a push lands behind.
    pub(super) cursor: Key,
    /// The items behind this key count as delayed. It is never before the cursor.
    pub(super) last_due: Key,
    /// The time of its one [`DeferredTask::CountDue`].
    pub(super) next_due_ns: Option<u64>,
    /// The returned items, and the dead ones.
    piles: [Pile; 2],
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

/// What is left of one take.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) lane: Lane,
    /// [`Queue::id`].
    pub(super) queue: u64,
    pub(super) session: u64,
    pub(super) end_ns: u64,
    pub(super) count: usize,
}

/// Whose end also ends a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Owner {
    Session(u64),
    Queue(u64),
}

/// Work that waits for its time, or is too much for one callback.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum DeferredTask {
    /// The lease with this fence has run out.
    EndLease(u64),
    /// A session has ended, or a queue was deleted.
    EndAllOf(Owner),
    /// Items may be ready for takers that wait.
    Wake(Lane),
    /// The items behind this key in its run were purged.
    DropRun(Name, Key),
    /// The items of this pile were purged.
    DropPile(Name, u64),
    /// The delay of a push to this queue is over. A query cannot find that out: its time is that of the last entry.
    CountDue(Name),
    /// The same for an item that was given back, by pile and id.
    EndDelay(Name, u64, u64),
}

/// The part of [`Queues`](super::Queues) that a checkpoint holds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct State {
    pub(super) queues: shared::Map<Name, Queue>,
    /// The runs that have ended and still have items, the newest of a name first.
    pub(super) old_runs: shared::Map<(Name, Reverse<u64>), ()>,
    /// The tries of each returned or dead item.
    pub(super) piled: shared::Map<PileKey, u32>,
    /// By fence.
    pub(super) leases: shared::Map<u64, Lease>,
    /// Key and tries of each leased item, by fence and id.
    pub(super) leased: shared::Map<(u64, u64), (Key, u32)>,
    /// The fence of each lease, under both of its owners.
    pub(super) owned: shared::Map<(Owner, u64), ()>,
    /// The sessions that wait, by lane and the index at which they began to.
    pub(super) takers: shared::Map<(Lane, u64), u64>,
    /// That index, by session and lane.
    pub(super) waits: shared::Map<(u64, Lane), u64>,
    /// The time of the one [`DeferredTask::Wake`] of a lane.
    pub(super) alarms: shared::Map<Lane, u64>,
    /// By the log time at which they are due.
    pub(super) tasks: shared::Map<(u64, DeferredTask), ()>,
    /// The log time for which the timer was last set.
    pub(super) timer_ns: u64,
}

impl State {
    /// The items of a pile in their order, with their tries.
    pub(super) fn pile(&self, id: u64) -> impl Iterator<Item = (PileKey, u32)> {
        let all = (id, 0, Key::default())..(id + 1, 0, Key::default());
        self.piled
            .range(all)
            .map(|(pile_key, tries)| (*pile_key, *tries))
    }

    /// Takes an item out of its pile. Returns whether it has still counted as delayed.
    pub(super) fn unpile(&mut self, name: &Name, pile_key @ (pile, due_ns, key): PileKey) -> bool {
        self.piled.remove(&pile_key);
        let task = DeferredTask::EndDelay(name.clone(), pile, key.id);
        self.tasks.take(&(due_ns, task)).is_some()
    }

    /// The run to which the push at `index` went.
    pub(super) fn run_of(&self, name: &Name, index: u64) -> u64 {
        let present = self.queues.get(name).map(|queue| queue.cursor.run);
        present.filter(|run| *run <= index).unwrap_or_else(|| {
            let mut old = self.old_runs.range((name.clone(), Reverse(index))..);
            old.next().map_or(0, |((_, Reverse(run)), ())| *run)
        })
    }

    /// The session that has waited longest in a lane.
    pub(super) fn first_taker(&self, lane: &Lane) -> Option<u64> {
        let ((first, _), session) = self.takers.range((lane.clone(), 0)..).next()?;
        (first == lane).then_some(*session)
    }

    /// A lane in which a session waits.
    pub(super) fn first_wait(&self, session: u64) -> Option<Lane> {
        let (name, dead) = (Name::from(&[][..]), false);
        let ((first, lane), _) = self.waits.range((session, Lane { name, dead })..).next()?;
        (*first == session).then(|| lane.clone())
    }

    pub(super) fn stop_waiting(&mut self, session: u64, lane: &Lane) {
        if let Some(since) = self.waits.take(&(session, lane.clone())) {
            self.takers.remove(&(lane.clone(), since));
        }
    }

    /// The fence of a lease of this owner.
    pub(super) fn first_lease(&self, owner: Owner) -> Option<u64> {
        let mut owned = self.owned.range((owner, 0)..=(owner, u64::MAX));
        owned.next().map(|((_, fence), ())| *fence)
    }

    /// A lease, unless its queue was deleted.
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

    /// Replaces the alarm of a lane.
    pub(super) fn set_alarm(&mut self, lane: &Lane, at_ns: Option<u64>) {
        if let Some(before_ns) = self.alarms.take(lane) {
            self.tasks
                .remove(&(before_ns, DeferredTask::Wake(lane.clone())));
        }
        if let Some(at_ns) = at_ns {
            self.alarms.insert(lane.clone(), at_ns);
            self.tasks
                .insert((at_ns, DeferredTask::Wake(lane.clone())), ());
        }
    }
}

/// What version 2 has added to the residual.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Notes {
    /// The ids of the items that have returned without a word of their taker, who may have died of one of them.
    pub(super) suspects: shared::Map<u64, ()>,
    /// The era of each entry from this index on. Earlier ones count to the first.
    eras: shared::Map<u64, u32>,
}

impl Notes {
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

    /// The key of an item; `None` before an era is noted.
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
