//! Implements the `Machine` trait for `queue`: ends leases, wakes waiting workers, and runs deferred tasks.
//!
//! * A queue has two *lanes*: the waiting items, and the *dead* items, which have used up their tries.
//! * A *fresh* item has never been taken.
//! * Each lane has a *pile*, which holds its items that have come back from a lease.
//! * A *taker* is a session that waits for items.
//! * A *fence* (fencing token) is the number that identifies a lease.
//!
//! Work that is due later, or is too much for one callback, is recorded as a `DeferredTask`. A single timer runs these
//! tasks in slices. All times are readings of the group's replicated clock.

use crate::queue::operations::{BATCH_ITEMS_MAX, Limits, QUEUES_MAX, Ready, Receipt};
use crate::queue::state::{DeferredTask, Lane, Notes, Owner, Queue, State};
use crate::queue::store::{Key, Name, Store};
use alloc::string::String;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Reverse;
use core::time::Duration;
use margay_machine::{
    Context, Decode, DecodeError, Digest, Encode, Fullness, Gauges, LogTime, Machine, Residual,
    SessionChange, SessionId, Sink, TimerKey,
};

/// The machine's only timer, which fires when the earliest deferred task is due.
const TIMER: TimerKey = (1, 0);

/// The number of items that one slice of deferred tasks may move or release. A lease is always ended as a whole, so a
/// slice may exceed this number. Test: `many_items_are_released_in_slices`.
const SLICE_ITEMS: usize = 1_024;

/// The maximum number of takers that are woken at once.
const WOKEN_MAX: usize = 64;

/// A woken taker may never come for its items. So if items are still ready after this time, further takers are woken.
/// Test: `a_taker_that_does_not_come_delays_the_next_one_only_briefly`.
const WAKE_AGAIN_NS: u64 = 100_000_000;

/// The state machine for keyspaces with work queues.
#[derive(Debug)]
pub struct Queues {
    pub(super) limits: Limits,
    /// The status of the queues and their leases, which goes into checkpoints.
    pub(super) state: State,
    /// The contents of the items, which are restored from the log.
    pub(super) store: Store,
    /// The checkpointed state that version 2 of the machine added, such as the items that are suspected of crashing a
    /// worker.
    pub(super) notes: Notes,
}

/// The way in which an item leaves its lease.
#[derive(Clone, Copy)]
pub(super) enum Settlement {
    Acknowledged,
    Returned {
        /// The time from which the item can be taken again.
        due_ns: u64,
        /// Whether the lease counts as one of the item's limited tries.
        was_tried: bool,
        /// Whether the item may have crashed its worker, and so must be handed out alone.
        is_suspect: bool,
    },
}

impl Queues {
    /// Removes items from their leases, and wakes takers if the items return to their queue. Returns for each receipt
    /// whether its item was still under that lease.
    pub(super) fn settle(
        &mut self,
        receipts: &[Receipt],
        settlement: Settlement,
        context: &mut Context<Self>,
    ) -> Vec<bool> {
        let mut settled = Vec::with_capacity(receipts.len());
        for lease_receipts in receipts.chunk_by(|one, next| one.fence == next.fence) {
            let lease = self.state.lease(lease_receipts[0].fence);
            let name = lease.map(|it| it.lane.name.clone());
            for receipt in lease_receipts {
                let was_leased =
                    self.remove_from_lease(*receipt, settlement, context.time().number());
                settled.push(was_leased && name.is_some());
            }
            if let (Some(name), Settlement::Returned { .. }) = (name, settlement) {
                for dead in [false, true] {
                    let name = name.clone();
                    self.wake(&Lane { name, dead }, lease_receipts.len(), context);
                }
            }
        }
        settled
    }

    /// Removes an item from its lease. An acknowledged item is released from the store, and a returned item is put on a
    /// pile. An item of a deleted queue is released in either case. Returns whether the item was under this lease.
    fn remove_from_lease(
        &mut self,
        Receipt { fence, id }: Receipt,
        settlement: Settlement,
        now_ns: u64,
    ) -> bool {
        let state = &mut self.state;
        let Some((key, tries)) = state.leased.take(&(fence, id)) else {
            return false;
        };
        let lease = state.leases.get_mut(&fence);
        let lease = lease.expect("a lease ends with its last item");
        lease.count -= 1;
        let lease = lease.clone();
        if lease.count == 0 {
            state.remove_lease(fence);
        }
        let queue = state.queues.get_mut(&lease.lane.name);
        if let Some(queue) = queue.filter(|it| it.id == lease.queue) {
            queue.leased -= 1;
            if let Settlement::Returned {
                due_ns,
                was_tried,
                is_suspect,
            } = settlement
            {
                let tries = tries - u32::from(!was_tried);
                let dead = lease.lane.dead || (1..=tries.into()).contains(&self.limits.tries_max);
                if is_suspect && !dead {
                    self.notes.suspects.insert(id, ());
                } else if was_tried || dead {
                    self.notes.suspects.remove(&id);
                }
                let pile = queue.pile_mut(dead);
                pile.count += 1;
                let due_ns = if dead { now_ns } else { due_ns };
                state.piled.insert((pile.id, due_ns, key), tries);
                if due_ns > now_ns {
                    pile.delayed += 1;
                    let task = DeferredTask::EndDelay(lease.lane.name, pile.id, id);
                    state.tasks.insert((due_ns, task), ());
                }
                return true;
            }
        }
        self.release(&lease.lane.name, key);
        true
    }

    /// Removes an item from the store for good.
    fn release(&mut self, name: &Name, key: Key) {
        self.notes.suspects.remove(&key.id);
        self.store.release(name, key);
        self.forget_empty_run(name, key.run);
    }

    /// Removes a purged run from `old_runs` if its last item is gone. A *run* consists of the items that were pushed to
    /// a queue between two purges of its waiting items.
    fn forget_empty_run(&mut self, name: &Name, run: u64) {
        let old_run = (name.clone(), Reverse(run));
        if self.state.old_runs.contains_key(&old_run)
            && self.store.after(Key::start_of(run)).next().is_none()
        {
            self.state.old_runs.remove(&old_run);
        }
    }

    /// Stops counting fresh items as delayed once they are due, for up to `SLICE_ITEMS` items. Schedules a task to
    /// continue when the next delayed item is due. Returns the number of items that became due.
    pub(super) fn mark_due(&mut self, name: &Name, now_ns: u64) -> usize {
        let Some(queue) = self.state.queues.get_mut(name) else {
            return 0;
        };
        let (mut count, mut next_due_ns) = (0, None);
        for (key, _) in self.store.after(queue.last_due) {
            if key.due_ns > now_ns || count == SLICE_ITEMS {
                next_due_ns = Some(key.due_ns.max(now_ns));
                break;
            }
            (queue.last_due, count) = (key, count + 1);
        }
        self.store.subtract_delayed(name, count as u64);
        let task = |at_ns| (at_ns, DeferredTask::CountDue(name.clone()));
        if let Some(old_due_ns) = core::mem::replace(&mut queue.next_due_ns, next_due_ns) {
            self.state.tasks.remove(&task(old_due_ns));
        }
        if let Some(at_ns) = next_due_ns {
            self.state.tasks.insert(task(at_ns), ());
        }
        count
    }

    /// Returns two counts for a queue's waiting lane: the items that can be taken, and those that are still delayed.
    pub(super) fn waiting_and_delayed(&self, name: &Name, queue: &Queue) -> (u64, u64) {
        let (usage, returned) = (self.store.usage(name), queue.pile(false));
        let delayed = usage.delayed + returned.delayed;
        (usage.fresh + returned.count - delayed, delayed)
    }

    /// Returns the earliest time at which an item of the lane can be taken, or `None` if the lane has no items.
    fn due_ns(&self, lane: &Lane) -> Option<u64> {
        let queue = self.state.queues.get(&lane.name)?;
        let piled = self.state.pile(queue.pile(lane.dead).id).next();
        let fresh = self.store.after(queue.cursor).next().filter(|_| !lane.dead);
        let piled = piled.map(|((_, due_ns, _), _)| due_ns);
        piled.into_iter().chain(fresh.map(|it| it.0.due_ns)).min()
    }

    /// Wakes up to `count` takers if an item is ready. If takers remain, schedules a `DeferredTask::Wake` for the time
    /// at which an item may be ready for them.
    pub(super) fn wake(&mut self, lane: &Lane, count: usize, context: &mut Context<Self>) {
        let now_ns = context.time().number();
        let due_ns = self.state.first_taker(lane).and_then(|_| self.due_ns(lane));
        if due_ns.is_none_or(|due_ns| due_ns > now_ns) {
            return self.state.schedule_wake(lane, due_ns);
        }
        let queue = String::from_utf8_lossy(lane.name.borrow()).into_owned();
        let ready = Ready { queue };
        for _ in 0..count.min(WOKEN_MAX) {
            let Some(session) = self.state.first_taker(lane) else {
                break;
            };
            self.state.stop_waiting(session, lane);
            let session = SessionId::new(session);
            if context.is_open(session) {
                // This cannot fail: queue names are short, and any group that can run this machine supports events.
                let _ = context.publish(session, &ready);
            }
        }
        let again_ns = self.state.first_taker(lane).map(|_| now_ns + WAKE_AGAIN_NS);
        self.state.schedule_wake(lane, again_ns);
    }

    /// Runs a slice of the deferred tasks that are due. An unfinished task is queued again, with the current time as
    /// its due time.
    pub(super) fn run_due_tasks(&mut self, context: &mut Context<Self>) {
        let (now_ns, mut budget) = (context.time().number(), SLICE_ITEMS);
        while budget > 0
            && let Some((first, ())) = self.state.tasks.first()
            && first.0 <= now_ns
        {
            let first = first.clone();
            self.state.tasks.remove(&first);
            let (cost, is_finished) = self.run_task(&first.1, budget, context);
            budget = budget.saturating_sub(cost.max(1));
            if !is_finished {
                self.state.tasks.insert((now_ns, first.1), ());
            }
        }
        self.set_timer(context);
    }

    /// Runs one step of a task. `budget` is the remaining budget of the slice, in items. Returns the number of items
    /// that the step is charged, and whether the task is finished.
    fn run_task(
        &mut self,
        task: &DeferredTask,
        budget: usize,
        context: &mut Context<Self>,
    ) -> (usize, bool) {
        match task {
            DeferredTask::EndLease(fence) => (self.end_lease(*fence, context), true),
            DeferredTask::EndAllOf(owner) => {
                if let Some(fence) = self.state.first_lease(*owner) {
                    return (self.end_lease(fence, context), false);
                }
                if let Owner::Session(session) = *owner
                    && let Some(lane) = self.state.first_waited_lane(session)
                {
                    self.state.stop_waiting(session, &lane);
                    self.wake(&lane, 0, context);
                    return (1, false);
                }
                (1, true)
            }
            DeferredTask::Wake(lane) => {
                self.wake(lane, WOKEN_MAX, context);
                (WOKEN_MAX, true)
            }
            DeferredTask::DropRun(name, cursor) => {
                let keys = self.store.after(*cursor).take(budget);
                let keys: Vec<Key> = keys.map(|(key, _)| key).collect();
                keys.iter().for_each(|key| self.store.release(name, *key));
                self.forget_empty_run(name, cursor.run);
                (keys.len(), keys.len() < budget)
            }
            DeferredTask::DropPile(name, pile) => {
                let pile_keys: Vec<_> = self.state.pile(*pile).take(budget).collect();
                for (pile_key, _) in &pile_keys {
                    self.state.remove_from_pile(name, *pile_key);
                    self.release(name, pile_key.2);
                }
                (pile_keys.len(), pile_keys.len() < budget)
            }
            DeferredTask::CountDue(name) => (self.mark_due(name, context.time().number()), true),
            DeferredTask::EndDelay(name, pile, _) => {
                let queue = self.state.queues.get_mut(name);
                if let Some(queue) = queue.filter(|it| it.pile(false).id == *pile) {
                    queue.pile_mut(false).delayed -= 1;
                }
                (1, true)
            }
        }
    }

    /// Ends a lease, and gives back the items that are still under it. Returns their number, which is at most
    /// [`BATCH_ITEMS_MAX`].
    fn end_lease(&mut self, fence: u64, context: &mut Context<Self>) -> usize {
        let leased = self.state.leased.range((fence, 0)..=(fence, u64::MAX));
        let receipts: Vec<Receipt> = leased.map(|(it, _)| Receipt::new(fence, it.1)).collect();
        debug_assert!((1..=BATCH_ITEMS_MAX).contains(&receipts.len()));
        let is_suspect = context.version() >= 2;
        let (due_ns, was_tried) = (context.time().number(), !is_suspect || receipts.len() == 1);
        self.settle(
            &receipts,
            Settlement::Returned {
                due_ns,
                was_tried,
                is_suspect,
            },
            context,
        );
        receipts.len()
    }

    /// Sets the timer for the earliest task, unless the timer will fire by then anyway.
    ///
    /// An acknowledgement can remove the earliest task, which leaves the timer set too early. That is accepted: a
    /// needless firing costs less than resetting the timer each time.
    pub(super) fn set_timer(&mut self, context: &mut Context<Self>) {
        let now_ns = context.time().number();
        let Some(&(due_ns, _)) = self.state.tasks.first().map(|(first, ())| first) else {
            return;
        };
        if !(now_ns + 1..=due_ns).contains(&self.state.timer_ns) {
            self.state.timer_ns = due_ns;
            let after = Duration::from_nanos(due_ns.saturating_sub(now_ns));
            // This cannot fail: this is the only timer, and no task is due later than the maximum delay of a timer.
            let _ = context.schedule(TIMER, after, None);
        }
    }
}

impl Machine for Queues {
    type Options = Limits;
    type Event = Ready;
    const NAME: Option<&'static str> = Some("queue");
    /// The newest version of the machine. Version 2 gives each item an `ItemKey`. It also changes what happens when a
    /// lease expires or its session ends. The items that go back to waiting are handed out one at a time, and a try is
    /// counted only if the lease had a single item left.
    const VERSION: u32 = 2;
    const VERSION_OLDEST: u32 = 1;
    const VERSIONS_WITHOUT_COMMANDS: &'static [u32] = &[2];
    /// Lists the commands that acquire something that their session then holds: `Take`, whose id is 2, acquires a
    /// lease.
    const COMMANDS_THAT_HOLD: &'static [u16] = &[2];

    fn new(limits: Limits) -> Self {
        Self::restore(limits, Default::default())
    }

    fn may_alter(_: &Limits, _: &Limits) -> Result<(), &'static str> {
        Ok(())
    }

    fn on_alter(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Defers the cleanup of an ended session to the timer, because many sessions can end in one log entry. The timer
    /// is due at once, but a large cleanup takes several slices.
    fn on_session(&mut self, session: SessionId, _: SessionChange, context: &mut Context<Self>) {
        let (state, owner) = (&mut self.state, Owner::Session(session.number()));
        if state.first_lease(owner).is_some() || state.first_waited_lane(session.number()).is_some()
        {
            let task = (context.time().number(), DeferredTask::EndAllOf(owner));
            state.tasks.insert(task, ());
            self.set_timer(context);
        }
    }

    fn on_timer(&mut self, _: TimerKey, context: &mut Context<Self>) {
        self.run_due_tasks(context);
    }

    fn digest(&self, digest: &mut Digest) {
        self.store.digest(digest);
    }

    fn gauges(&self, gauges: &mut Gauges) {
        let (mut counts, mut oldest_ns) = ([0; 4], u64::MAX);
        for (name, queue) in self.state.queues.iter() {
            let (waiting, delayed) = self.waiting_and_delayed(name, queue);
            let of_queue = [waiting, delayed, queue.leased, queue.pile(true).count];
            counts
                .iter_mut()
                .zip(of_queue)
                .for_each(|(total, of_queue)| *total += of_queue);
            if waiting > 0 {
                let lane = Lane {
                    name: name.clone(),
                    dead: false,
                };
                oldest_ns = oldest_ns.min(self.due_ns(&lane).unwrap_or(u64::MAX));
            }
        }
        let names = [
            "queue_waiting_items",
            "queue_delayed_items",
            "queue_leased_items",
            "queue_dead_items",
        ];
        names
            .into_iter()
            .zip(counts)
            .for_each(|(name, count)| gauges.add(name, count as f64));
        gauges.age("queue_oldest_seconds", LogTime::new(oldest_ns));
    }

    /// Reports how close the group is to a limit. The limits on items and bytes apply to each queue separately, so they
    /// are compared with the fullest queue. The number of queues has a limit too.
    fn fullness(&self) -> Option<Fullness> {
        let (mut state_bytes, mut items, mut bytes) = (0, 0, 0);
        for usage in self.store.usages() {
            state_bytes += usage.bytes;
            (items, bytes) = (usage.items.max(items), usage.bytes.max(bytes));
        }
        let fullness = Fullness::new(state_bytes)
            .limited(items, self.limits.queue_items_max)
            .limited(bytes, self.limits.queue_bytes_max)
            .limited(self.state.queues.len() as u64, QUEUES_MAX as u64);
        Some(fullness)
    }
}

impl Residual for Queues {
    type Frozen = (State, Notes);

    fn freeze(&self) -> (State, Notes) {
        (self.state.clone(), self.notes.clone())
    }

    fn restore(limits: Limits, (state, notes): (State, Notes)) -> Self {
        Self {
            limits,
            state,
            store: Store::default(),
            notes,
        }
    }

    fn restore_old(_: u32, limits: Limits, bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self::restore(
            limits,
            (State::decode(bytes)?, Notes::default()),
        ))
    }

    fn write_old(_: u32, (state, _): &(State, Notes), sink: &mut dyn Sink) {
        state.encode_to(sink);
    }
}
