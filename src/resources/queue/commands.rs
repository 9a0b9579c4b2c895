//! Implements the commands of the `queue` machine, and its queries `Read` and `List`.
//!
//! * A queue has two *lanes*: the waiting items, and the *dead* items, which have failed too often.
//! * A *fresh* item has never been taken. A queue's `cursor` is the key after which its fresh items begin. `last_due`
//!   is also a key, not a time: the fresh items up to it are known to be due.
//! * Each lane has a *pile*, which holds its items that have come back from a lease.
//! * A *fence* (fencing token) is the number that identifies a lease.
//! * A *suspect* item may have crashed a worker, so it is handed out alone.
//! * A *run* consists of the items that were pushed to a queue between two purges of its waiting items.
//! * The *residual* is the part of the state that goes into checkpoints. It has no record of fresh items. The bytes of
//!   all items are restored from the log entries of their pushes.

use crate::queue::item_queries::{Identify, IsSuspect, ListDead};
use crate::queue::machine::{Queues, Settlement};
use crate::queue::operations::{
    Acknowledge, BATCH_ITEMS_MAX, Content, Delete, Extend, GiveBack, Item, LEASED_MAX, List,
    NAME_BYTES_MAX, Purge, Push, QUEUES_MAX, Read, Refused, Retried, Retry, Summary, TAKERS_MAX,
    Take, Taken,
};
use crate::queue::state::{DeferredTask, Lane, Lease, Owner, Pile, Queue};
use crate::queue::store::{Key, Name, id_of};
use alloc::string::String;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Reverse;
use core::time::Duration;
use margay_machine::Shortage;
use margay_machine::era_of;
use margay_machine::{
    Answer, Apply, ApplyKept, Commit, Context, Index, Keep, Live, LogTime, OUTPUT_BYTES_CEILING,
    SessionId, TIMER_NS_MAX, View, operations,
};

/// An upper bound on the bytes that the encoding adds to each item in the output of a take. The output as a whole gets
/// the same allowance.
const FRAMING_BYTES: usize = 20;

/// The approximate size that a leased, returned or dead item adds to a checkpoint.
const RESIDUAL_BYTES_PER_ITEM: u64 = 40;
/// While memory is tight, takes are refused once this many items are leased, because the record of each leased item
/// takes memory.
const TIGHT_MEMORY_LEASED_MAX: usize = 1_024;
/// The space for items in the output of a take.
const BATCH_BYTES_MAX: usize = OUTPUT_BYTES_CEILING - FRAMING_BYTES;

operations! { Queues {
    described by crate::json;
    kept 1 Push<'_>;
    command 2 Take<'_>;
    command 3 Acknowledge;
    command 4 GiveBack;
    command 5 Extend;
    command 6 Retry<'_>;
    command 7 Purge<'_>;
    command 8 Delete<'_>;
    query 1 Read;
    query 2 List<'_>;
    query 3 Identify;
    query 4 ListDead<'_>;
    query 5 IsSuspect;
    residual
} }

/// Returns the time, in nanoseconds, that is `delay` after `time`. The delay is capped at the maximum delay of a timer.
fn time_after(time: LogTime, delay: Duration) -> u64 {
    let delay_ns = u64::try_from(delay.as_nanos()).unwrap_or(u64::MAX);
    time.number().saturating_add(delay_ns.min(TIMER_NS_MAX))
}

/// Validates the name of a queue, and returns its dead lane if `dead` is set, or else its waiting lane.
fn lane_of(queue: &str, dead: bool) -> Result<Lane, Refused> {
    if !(1..=NAME_BYTES_MAX).contains(&queue.len()) {
        return Err(Refused::BadName);
    }
    let name = queue.as_bytes().into();
    Ok(Lane { name, dead })
}

fn check_batch<T>(items: &[T]) -> Result<(), Refused> {
    match items.len() {
        ..=BATCH_ITEMS_MAX => Ok(()),
        _ => Err(Refused::BatchTooLarge),
    }
}

/// Caps a requested number of items at `BATCH_ITEMS_MAX`.
fn batch_size(count: impl TryInto<usize>) -> usize {
    count.try_into().unwrap_or(usize::MAX).min(BATCH_ITEMS_MAX)
}

/// The items that have been chosen for a take so far.
struct Batch {
    items: Vec<Item>,
    /// The key in the store of each item in `items`.
    keys: Vec<Key>,
    /// The space that is left in the output.
    free_bytes: usize,
}

impl Batch {
    /// Adds an item if it fits into the batch, and returns whether it did. An item that is too large for any output is
    /// added without its bytes.
    fn try_add(&mut self, key: Key, tries_before: u32, bytes: &[u8]) -> bool {
        let is_left_out = FRAMING_BYTES + bytes.len() > BATCH_BYTES_MAX;
        // The worker must fetch omitted bytes with `Read` before its lease ends. To limit them to about 1 MiB per
        // batch, charge 1/16 of their size to the 64 KiB of output. An item of 1 MiB or more goes alone.
        let (cost, bytes) = match is_left_out {
            true => ((bytes.len() / 16).min(BATCH_BYTES_MAX), &[][..]),
            false => (FRAMING_BYTES + bytes.len(), bytes),
        };
        let Some(free_bytes) = self.free_bytes.checked_sub(cost) else {
            return false;
        };
        self.free_bytes = free_bytes;
        self.keys.push(key);
        self.items.push(Item {
            id: key.id,
            tries: tries_before.saturating_add(1),
            is_left_out,
            bytes: bytes.into(),
        });
        true
    }
}

impl Queues {
    /// Checks that a push of `items` stays within the limits of the queue and of the group.
    fn check_push_limits(&self, name: &Name, items: &[&[u8]]) -> Result<(), Refused> {
        check_batch(items)?;
        let sizes = items.iter().map(|it| it.len() as u64);
        let bytes_max = self.limits.item_bytes_max;
        if sizes.clone().any(|size| size > bytes_max) {
            return Err(Refused::ItemTooLarge { bytes_max });
        }
        let (items_max, bytes_max) = (self.limits.queue_items_max, self.limits.queue_bytes_max);
        let usage = self.store.usage(name);
        if usage.items + items.len() as u64 > items_max
            || usage.bytes + sizes.sum::<u64>() > bytes_max
        {
            return Err(Refused::Full {
                items_max,
                bytes_max,
            });
        }
        if self.state.queues.len() >= QUEUES_MAX && !self.state.queues.contains_key(name) {
            return Err(Refused::TooManyQueues);
        }
        Ok(())
    }

    /// Records the *era* of the current log entry, from version 2 of the machine on. Item ids are derived from log
    /// indexes, which can repeat after a restore from a backup. The era is a number that rises at each restore, so era
    /// and id together stay unique.
    fn note_era(&mut self, context: &Context<Self>) {
        if context.version() >= 2 {
            self.notes
                .note_era(context.index().number(), era_of(context.serial()));
        }
    }

    /// Stores items of a push. `parts` gives their positions within the push. `keep` protects the push's log entry from
    /// compaction while any of its items is stored.
    ///
    /// Called for all items when the push is applied. After a checkpoint is restored, it is called for the items that
    /// still exist.
    fn store_items(
        &mut self,
        (index, time): (Index, LogTime),
        push: &Push<'_>,
        parts: impl Iterator<Item = u16>,
        keep: &Keep<'_>,
    ) {
        let name = Name::from(push.queue.as_bytes());
        let run = self.state.run_of(&name, index.number());
        let queue = self.state.queues.get(&name);
        let cursors = queue.map(|queue| (queue.cursor, queue.last_due));
        let due_ns = time_after(time, push.delay);
        let items = parts.map(|part| {
            let (id, bytes) = (id_of(index, part), push.items[usize::from(part)]);
            (Key { run, due_ns, id }, keep.part(part, bytes.into()))
        });
        self.store.add(&name, cursors.unwrap_or_default(), items);
    }

    /// Takes up to `count` due items out of a lane: first from its pile, and then fresh items.
    fn take_batch(&mut self, lane: &Lane, count: usize, now_ns: u64) -> Batch {
        let mut batch = Batch {
            items: Vec::new(),
            keys: Vec::new(),
            free_bytes: BATCH_BYTES_MAX,
        };
        let Some(mut queue) = self.state.queues.get(&lane.name).copied() else {
            return batch;
        };
        let (pile, mut pile_keys) = (queue.pile_mut(lane.dead), Vec::new());
        for (pile_key @ (_, due_ns, key), tries) in self.state.pile(pile.id).take(count) {
            let bytes = self.store.bytes(key);
            let is_suspect = self.notes.suspects.contains_key(&key.id);
            let needs_own_batch = is_suspect && !batch.items.is_empty();
            if due_ns > now_ns
                || needs_own_batch
                || bytes.is_some_and(|bytes| !batch.try_add(key, tries, bytes))
            {
                // If this item is due but must stay out of this batch, set the free space to 0, so that no fresh item
                // overtakes it.
                batch.free_bytes *= usize::from(due_ns > now_ns);
                break;
            }
            pile_keys.push(pile_key);
            if is_suspect && bytes.is_some() {
                batch.free_bytes = 0;
                break;
            }
        }
        pile.count -= pile_keys.len() as u64;
        for pile_key in pile_keys {
            pile.delayed -= u64::from(self.state.remove_from_pile(&lane.name, pile_key));
        }
        let pile_count = batch.items.len();
        let fresh_max = if lane.dead { 0 } else { count - pile_count };
        let mut newly_due = 0;
        for (key, bytes) in self.store.after(queue.cursor).take(fresh_max) {
            if key.due_ns > now_ns || !batch.try_add(key, 0, bytes) {
                break;
            }
            queue.cursor = key;
            newly_due += u64::from(key > queue.last_due);
        }
        queue.last_due = queue.last_due.max(queue.cursor);
        self.store.subtract_delayed(&lane.name, newly_due);
        let fresh = batch.items.len() - pile_count;
        self.store.subtract_fresh(&lane.name, fresh as u64);
        queue.leased += batch.items.len() as u64;
        self.state.queues.insert(lane.name.clone(), queue);
        batch
    }

    /// Empties a lane, and returns the number of items that it had. Deferred tasks release the items later. Returns
    /// `None` if there is no such queue.
    fn purge_lane(&mut self, Lane { name, dead }: Lane, context: &Context<Self>) -> Option<u64> {
        let (index, now_ns) = (context.index().number(), context.time().number());
        let state = &mut self.state;
        let queue = state.queues.get_mut(&name)?;
        let pile = core::mem::replace(queue.pile_mut(dead), Pile::new(index, dead));
        let task = DeferredTask::DropPile(name.clone(), pile.id);
        state.tasks.insert((now_ns, task), ());
        if dead {
            return Some(pile.count);
        }
        let cursor = core::mem::replace(&mut queue.cursor, Key::start_of(index));
        queue.last_due = queue.cursor;
        let (old_run, task) = (
            Reverse(cursor.run),
            DeferredTask::DropRun(name.clone(), cursor),
        );
        state.old_runs.insert((name.clone(), old_run), ());
        state.tasks.insert((now_ns, task), ());
        self.store.subtract_delayed(&name, u64::MAX);
        self.mark_due(&name, now_ns);
        Some(pile.count + self.store.subtract_fresh(&name, u64::MAX))
    }
}

impl ApplyKept<Push<'_>> for Queues {
    type Output = Result<u64, Refused>;
    const OUTPUT_BYTES_MAX: usize = 24;

    fn parts(push: &Push<'_>) -> u16 {
        u16::try_from(push.items.len()).unwrap_or(u16::MAX)
    }

    fn apply(
        &mut self,
        commit: Commit<Push<'_>>,
        keep: Keep<'_>,
        context: &mut Context<Self>,
    ) -> Self::Output {
        let (push, index) = (&commit.command, commit.index);
        let lane = lane_of(push.queue, false)?;
        self.check_push_limits(&lane.name, &push.items)?;
        self.note_era(context);
        if !self.state.queues.contains_key(&lane.name) {
            let queue = Queue::new(index.number());
            self.state.queues.insert(lane.name.clone(), queue);
        }
        self.store_items((index, commit.time), push, 0..Self::parts(push), &keep);
        self.mark_due(&lane.name, commit.time.number());
        self.wake(&lane, push.items.len(), context);
        self.set_timer(context);
        Ok(id_of(index, 0))
    }

    /// Reloads the remaining items of a push from its log entry, after a checkpoint was restored.
    fn reinstate(&mut self, live: Live<'_, Push<'_>>, keep: Keep<'_>) {
        let parts = live.parts.iter().copied();
        self.store_items((live.index, live.time), &live.command, parts, &keep);
    }
}

impl Apply<Take<'_>> for Queues {
    type Output = Result<Taken, Refused>;
    const OUTPUT_BYTES_MAX: usize = OUTPUT_BYTES_CEILING;
    const GROWS_STATE: bool = false;

    /// Returns `true` to refuse the take during this shortage of disk space or memory.
    ///
    /// Taking a fresh item adds a record to the residual, which must still fit on disk. Taking a dead item does not,
    /// because dead items have such a record already.
    fn needs_room(&self, take: &Take<'_>, shortage: Shortage) -> bool {
        let items = self.state.piled.len() + self.state.leased.len() + batch_size(take.count);
        (!take.dead && items as u64 * RESIDUAL_BYTES_PER_ITEM > shortage.residual_bytes_max)
            || (shortage.is_memory_tight && self.state.leased.len() >= TIGHT_MEMORY_LEASED_MAX)
    }

    fn apply(&mut self, commit: Commit<Take<'_>>, context: &mut Context<Self>) -> Self::Output {
        let (take, fence) = (commit.command, context.serial());
        let session = commit.session.map_or(0, SessionId::number);
        let lane = lane_of(take.queue, take.dead)?;
        let capacity = LEASED_MAX.saturating_sub(self.state.leased.len());
        if capacity == 0 {
            return Err(Refused::TooManyLeased);
        }
        self.note_era(context);
        let count = batch_size(take.count).min(capacity);
        let Batch { items, keys, .. } = self.take_batch(&lane, count, commit.time.number());
        let state = &mut self.state;
        state.stop_waiting(session, &lane);
        if let Some(queue) = state.queues.get(&lane.name).filter(|_| !items.is_empty()) {
            let lease = Lease {
                lane: lane.clone(),
                queue: queue.id,
                session,
                end_ns: time_after(commit.time, take.lease),
                count: items.len(),
            };
            state.add_lease(fence, lease);
            for (item, key) in items.iter().zip(keys) {
                state.leased.insert((fence, item.id), (key, item.tries));
            }
        } else if take.waits {
            if state.waits.len() >= TAKERS_MAX {
                return Err(Refused::TooManyTakers);
            }
            let since = commit.index.number();
            state.waits.insert((session, lane.clone()), since);
            state.takers.insert((lane.clone(), since), session);
        }
        self.wake(&lane, 1, context);
        self.set_timer(context);
        Ok(Taken { fence, items })
    }
}

impl Apply<Acknowledge> for Queues {
    type Output = Result<Vec<bool>, Refused>;
    const OUTPUT_BYTES_MAX: usize = BATCH_ITEMS_MAX + 3;
    const GROWS_STATE: bool = false;

    fn changed_items(&self, command: &Acknowledge) -> usize {
        command.receipts.len()
    }

    fn apply(&mut self, commit: Commit<Acknowledge>, context: &mut Context<Self>) -> Self::Output {
        check_batch(&commit.command.receipts)?;
        Ok(self.settle(&commit.command.receipts, Settlement::Acknowledged, context))
    }
}

impl Apply<GiveBack> for Queues {
    type Output = Result<Vec<bool>, Refused>;
    const OUTPUT_BYTES_MAX: usize = BATCH_ITEMS_MAX + 3;
    const GROWS_STATE: bool = false;

    fn changed_items(&self, command: &GiveBack) -> usize {
        command.receipts.len()
    }

    fn apply(&mut self, commit: Commit<GiveBack>, context: &mut Context<Self>) -> Self::Output {
        let give_back = commit.command;
        check_batch(&give_back.receipts)?;
        let (due_ns, was_tried) = (
            time_after(commit.time, give_back.delay),
            give_back.was_tried,
        );
        let settled = self.settle(
            &give_back.receipts,
            Settlement::Returned {
                due_ns,
                was_tried,
                is_suspect: false,
            },
            context,
        );
        self.set_timer(context);
        Ok(settled)
    }
}

impl Apply<Extend> for Queues {
    type Output = bool;
    const OUTPUT_BYTES_MAX: usize = 1;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Extend>, context: &mut Context<Self>) -> bool {
        let Extend { fence, lease: time } = commit.command;
        let Some(mut lease) = self.state.lease(fence).cloned() else {
            return false;
        };
        self.state.remove_lease(fence);
        lease.end_ns = time_after(commit.time, time);
        self.state.add_lease(fence, lease);
        self.set_timer(context);
        true
    }
}

impl Apply<Retry<'_>> for Queues {
    type Output = Option<Retried>;
    const OUTPUT_BYTES_MAX: usize = 24;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Retry<'_>>, context: &mut Context<Self>) -> Self::Output {
        let lane = lane_of(commit.command.queue, false).ok()?;
        let state = &mut self.state;
        let mut queue = *state.queues.get(&lane.name)?;
        let dead = state.pile(queue.pile(true).id);
        let pile_keys: Vec<_> = dead.take(batch_size(commit.command.count)).collect();
        for (pile_key, _) in &pile_keys {
            state.piled.remove(pile_key);
            let returned = (queue.pile(false).id, commit.time.number(), pile_key.2);
            state.piled.insert(returned, 0);
        }
        let moved = pile_keys.len() as u64;
        queue.pile_mut(true).count -= moved;
        queue.pile_mut(false).count += moved;
        state.queues.insert(lane.name.clone(), queue);
        self.wake(&lane, pile_keys.len(), context);
        self.set_timer(context);
        let left = queue.pile(true).count;
        Some(Retried { moved, left })
    }
}

impl Apply<Purge<'_>> for Queues {
    type Output = Option<u64>;
    const OUTPUT_BYTES_MAX: usize = 16;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Purge<'_>>, context: &mut Context<Self>) -> Option<u64> {
        let Purge { queue, dead } = commit.command;
        let count = self.purge_lane(lane_of(queue, dead).ok()?, context)?;
        self.run_due_tasks(context);
        Some(count)
    }
}

impl Apply<Delete<'_>> for Queues {
    type Output = Option<u64>;
    const OUTPUT_BYTES_MAX: usize = 16;
    const GROWS_STATE: bool = false;

    fn apply(&mut self, commit: Commit<Delete<'_>>, context: &mut Context<Self>) -> Option<u64> {
        let lane = |dead| lane_of(commit.command.queue, dead).ok();
        let count =
            self.purge_lane(lane(false)?, context)? + self.purge_lane(lane(true)?, context)?;
        let queue = self.state.queues.take(&lane(false)?.name)?;
        let task = DeferredTask::EndAllOf(Owner::Queue(queue.id));
        self.state.tasks.insert((commit.time.number(), task), ());
        self.run_due_tasks(context);
        Some(count + queue.leased)
    }
}

impl Answer<Read> for Queues {
    type Output<'a> = Option<Content<'a>>;

    fn answer(&self, Read { receipt }: Read, _: &View) -> Option<Content<'_>> {
        self.state.lease(receipt.fence)?;
        let (key, _) = self.state.leased.get(&(receipt.fence, receipt.id))?;
        self.store.bytes(*key).map(|bytes| Content { bytes })
    }
}

impl Answer<List<'_>> for Queues {
    type Output<'a> = Vec<Summary>;

    fn answer(&self, list: List<'_>, _: &View) -> Vec<Summary> {
        let queues = self.state.queues.range(Name::from(list.from.as_bytes())..);
        let summaries = queues.take(batch_size(list.count)).map(|(name, queue)| {
            let (waiting, delayed) = self.waiting_and_delayed(name, queue);
            Summary {
                name: String::from_utf8_lossy(name.borrow()).into_owned(),
                waiting,
                delayed,
                leased: queue.leased,
                dead: queue.pile(true).count,
                bytes: self.store.usage(name).bytes,
            }
        });
        summaries.collect()
    }
}
