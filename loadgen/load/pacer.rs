//! Paces an *open loop*, in which operations follow a schedule that does not depend on the cluster's answers. A
//! scheduled operation is called a *send* here.
//!
//! Each client has a limit of operations in flight, and is *ready* while it is below that limit. A send goes through
//! these steps:
//!
//! 1. When it is due, it joins a FIFO queue.
//! 2. It is *issued* to a ready client. The ready clients are used in round-robin order.
//! 3. It is *flushed* to the kernel. The pacer then records how late it left.
//!
//! If no client is ready, the send stays in the queue and keeps its scheduled time. The option `--patience` sets a
//! timeout for this wait. After the timeout the send is *given up*: it is counted, but not sent.
//!
//! The pacer reads no clock. The caller passes in the time.
//!
//! Invariants:
//!
//! * Unless the run fails, every scheduled send is either issued once or counted as given up.
//! * A client is in the list of ready clients at most once.

use crate::failure::{Exit, Failure};
use crate::latency::lateness::{Lateness, SendTimes};
use crate::plan::schedule::Schedule;
use crate::plan::workload::{Kind, Workload};
use std::collections::VecDeque;

/// The maximum number of sends that may wait for a ready client: about four seconds of load at a million sends per
/// second. If a cluster is this far behind, its latencies would only reflect the length of the run.
pub(crate) const QUEUE_MAX: usize = 1 << 22;

/// Without `--patience`, queued sends are given up this long after the end of the schedule. Otherwise, the backlog of
/// an overload could keep the cluster busy for many times the length of the run.
const OVERTIME_NS: u64 = 5_000_000_000;

/// The error that more than [`QUEUE_MAX`] sends would have to wait for a ready client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueFull;

/// A send that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScheduledSend {
    pub(crate) intended_ns: u64,
    pub(crate) kind: Kind,
}

/// The ready clients, in round-robin order. Each client is listed at most once.
#[derive(Debug)]
struct ReadyClients {
    queue: VecDeque<usize>,
    is_listed: Vec<bool>,
}

/// Assigns the sends of one thread's schedule to its clients.
#[derive(Debug)]
pub(crate) struct Pacer {
    schedule: Schedule,
    /// Sends that are scheduled for this time or later are not sent.
    end_ns: u64,
    /// The longest time that a send may wait in the queue before it is given up. `u64::MAX` without `--patience`.
    timeout_ns: u64,
    queue: VecDeque<ScheduledSend>,
    ready: ReadyClients,
    /// Set when `next` finds a queued send but no ready client. Cleared when a client becomes ready.
    needs_client: bool,
    /// The time at which a client last became ready while a send was waiting for one.
    ready_since_ns: u64,
    /// The time at which the generator last woke up with no send queued: that of the last `advance_to` that found the
    /// queue empty. With an empty queue, the generator waits only for its own timer (see `due_ns`). So if a send was
    /// due before this time, the generator noticed it late. That delay is blamed on the generator, not on the cluster.
    woke_ns: u64,
    /// The sends that were given up, and that the caller has not taken yet.
    given_up: Vec<ScheduledSend>,
    /// Sends that were issued but not flushed yet.
    unflushed: Vec<SendTimes>,
    pub(crate) lateness: Lateness,
}

impl QueueFull {
    pub(crate) fn failure(self) -> Failure {
        let title = "the run is invalid: the cluster is too far behind the offered rate";
        Failure::new(Exit::NotReached, title)
            .with("waiting", format!("{QUEUE_MAX} operations"))
            .remedy("lower --rate, raise --in-flight, or set a --patience")
    }
}

impl ReadyClients {
    fn add(&mut self, client: usize) {
        if !self.is_listed[client] {
            self.is_listed[client] = true;
            self.queue.push_back(client);
        }
    }

    fn take(&mut self) -> Option<usize> {
        let client = self.queue.pop_front()?;
        self.is_listed[client] = false;
        Some(client)
    }
}

impl Pacer {
    /// Creates a pacer for `clients` clients, none of which is ready yet.
    pub(crate) fn new(schedule: Schedule, clients: usize) -> Self {
        Self {
            schedule,
            end_ns: u64::MAX,
            timeout_ns: u64::MAX,
            queue: VecDeque::new(),
            ready: ReadyClients {
                queue: VecDeque::with_capacity(clients),
                is_listed: vec![false; clients],
            },
            needs_client: false,
            ready_since_ns: 0,
            woke_ns: 0,
            given_up: Vec::new(),
            unflushed: Vec::new(),
            lateness: Lateness::new(),
        }
    }

    /// Sets how long a send may wait in the queue before it is given up.
    pub(crate) const fn with_timeout(mut self, timeout_ns: u64) -> Self {
        self.timeout_ns = timeout_ns;
        self
    }

    /// Measures the lateness of the sends that are scheduled from `start_ns` on, and ends the schedule at `end_ns`.
    pub(crate) const fn set_measured_time(&mut self, start_ns: u64, end_ns: u64) {
        self.lateness.measure_from(start_ns);
        self.end_ns = end_ns;
    }

    /// Adds `client` to the ready clients. The client may still turn out to be unable to accept a send (see `next`).
    pub(crate) fn on_client_ready(&mut self, client: usize, now_ns: u64) {
        self.ready.add(client);
        if self.needs_client {
            self.needs_client = false;
            self.ready_since_ns = now_ns;
        }
    }

    /// Gives up the sends that waited too long, then queues those that have become due.
    pub(crate) fn advance_to(
        &mut self,
        now_ns: u64,
        workload: &mut Workload,
    ) -> Result<(), QueueFull> {
        if self.queue.is_empty() {
            self.woke_ns = now_ns;
        }
        let is_past_overtime =
            self.timeout_ns == u64::MAX && now_ns.saturating_sub(self.end_ns) > OVERTIME_NS;
        let has_expired = |send: &mut ScheduledSend| {
            is_past_overtime || now_ns.saturating_sub(send.intended_ns) > self.timeout_ns
        };
        while let Some(send) = self.queue.pop_front_if(has_expired) {
            self.lateness.on_given_up(send.intended_ns);
            self.given_up.push(send);
        }
        while self.schedule.next_ns() <= now_ns && self.schedule.next_ns() < self.end_ns {
            if self.queue.len() == QUEUE_MAX {
                return Err(QueueFull);
            }
            self.queue.push_back(ScheduledSend {
                intended_ns: self.schedule.take(),
                kind: workload.draw(),
            });
        }
        Ok(())
    }

    /// Returns the oldest queued send, together with the client that should issue it. The client is removed from the
    /// ready clients, but the send stays in the queue. Returns `None` if no send is queued or no client is ready.
    ///
    /// If the client accepts the send, the caller must call [`Self::on_issued`]. If it does not, the next call offers
    /// the same send to another client.
    pub(crate) fn next(&mut self) -> Option<(ScheduledSend, usize)> {
        let send = *self.queue.front()?;
        let client = self.ready.take();
        self.needs_client = client.is_none();
        Some((send, client?))
    }

    /// Removes the oldest send from the queue, because it was issued.
    pub(crate) fn on_issued(&mut self) {
        let send = self.queue.pop_front();
        let intended_ns = send.expect("what is issued was due").intended_ns;
        // `ready_ns` is when a punctual generator would have sent this: when it was due or when a client became ready,
        // whichever is later. Any further delay counts as the generator's lateness. If the generator overslept, it also
        // delayed the answers that make clients ready, so `overslept_ns` is subtracted from `ready_since_ns`.
        let overslept_ns = self.woke_ns.saturating_sub(intended_ns);
        self.unflushed.push(SendTimes {
            intended_ns,
            ready_ns: intended_ns.max(self.ready_since_ns.saturating_sub(overslept_ns)),
        });
    }

    /// Puts a client that has just issued a send back on the list of ready clients, because it can accept another.
    pub(crate) fn requeue_client(&mut self, client: usize) {
        self.ready.add(client);
    }

    /// Returns the number of sends that were issued but not yet flushed.
    pub(crate) const fn unflushed_count(&self) -> usize {
        self.unflushed.len()
    }

    /// Records that all issued sends were passed to the kernel at `sent_ns`.
    pub(crate) fn on_flushed(&mut self, sent_ns: u64) {
        for departure in self.unflushed.drain(..) {
            self.lateness.on_sent(departure, sent_ns);
        }
    }

    /// Returns the time at which the next send is due, for the caller's timer. Returns `u64::MAX` after the end of the
    /// schedule. Also returns `u64::MAX` while sends are queued, because nothing can be sent until a client becomes
    /// ready.
    pub(crate) fn due_ns(&self) -> u64 {
        let next_ns = self.schedule.next_ns();
        if self.queue.is_empty() && next_ns < self.end_ns {
            next_ns
        } else {
            u64::MAX
        }
    }

    /// Takes a send that was given up, if there is one that the caller has not counted yet.
    pub(crate) fn take_given_up(&mut self) -> Option<ScheduledSend> {
        self.given_up.pop()
    }

    /// Gives up all queued sends and ends the schedule. Called at the end of the run.
    pub(crate) fn give_up_all(&mut self) {
        while let Some(send) = self.queue.pop_front() {
            self.lateness.on_given_up(send.intended_ns);
            self.given_up.push(send);
        }
        self.end_ns = 0;
    }

    /// Returns the number of sends that are due and wait for a ready client.
    pub(crate) fn queued_count(&self) -> usize {
        self.queue.len()
    }
}

#[cfg(test)]
#[path = "pacer_tests.rs"]
mod tests;
