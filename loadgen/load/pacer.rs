//! The open loop: it matches the sends that are due with the clients that have room, and notes when each send left.
//!
//! ```text
//!   schedule ──due──> queue ──first in, first out──┐
//!                                                  ├──> issued ──flushed──> left: its lateness is recorded
//!   answers ──room──> clients in turn ─────────────┘
//! ```
//!
//! The cluster never changes the schedule. If all windows are full, a send waits in the queue and keeps its scheduled
//! time. If a patience is set, the send waits at most that long; after that it is counted, but not sent. Time is an
//! input, given once at the start of each turn.
//!
//! Invariants:
//! * Every send of the schedule is issued once or counted as not sent, up to the end of the schedule. Otherwise the
//!   run fails.
//! * A client is in the turn at most once.

use crate::failure::{Exit, Failure};
use crate::latency::lateness::{Departure, Lateness};
use crate::plan::schedule::Schedule;
use crate::plan::workload::{Kind, Workload};
use std::collections::VecDeque;

/// Most sends that may wait for room: a few seconds at the highest rate. A cluster that is this far behind does not
/// recover, and its latencies would only show the length of the run.
pub(crate) const QUEUE_MAX: usize = 1 << 22;

/// Without a patience, sends wait this long after the end of the schedule. The backlog of an overload would otherwise
/// load the cluster for many times the length of the run.
const OVERTIME_NS: u64 = 5_000_000_000;

/// More sends wait for room than [`QUEUE_MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueFull;

/// A send that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScheduledSend {
    pub(crate) intended_ns: u64,
    pub(crate) kind: Kind,
}

/// The clients that have room, in turn. Each is listed once.
#[derive(Debug)]
struct ReadyClients {
    queue: VecDeque<usize>,
    is_queued: Vec<bool>,
}

/// The state between the schedule and the sockets.
#[derive(Debug)]
pub(crate) struct Pacer {
    schedule: Schedule,
    /// Sends that are scheduled for this time or later are not sent.
    end_ns: u64,
    /// A send that waits for room longer than this is not sent.
    timeout_ns: u64,
    queue: VecDeque<ScheduledSend>,
    ready: ReadyClients,
    /// Whether sends are due while no client has room.
    is_waiting: bool,
    /// When a client had room again after the last such wait.
    ready_since_ns: u64,
    /// The last turn in which no send waited at first. What was due before it was late through the generator's fault.
    woke_ns: u64,
    /// Sends that waited too long, since this list was last taken.
    given_up: Vec<ScheduledSend>,
    /// Sends that were issued but not flushed yet.
    unflushed: Vec<Departure>,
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
        if !self.is_queued[client] {
            self.is_queued[client] = true;
            self.queue.push_back(client);
        }
    }

    fn take(&mut self) -> Option<usize> {
        let client = self.queue.pop_front()?;
        self.is_queued[client] = false;
        Some(client)
    }
}

impl Pacer {
    /// A pacer without clients that have room.
    pub(crate) fn new(schedule: Schedule, clients: usize) -> Self {
        Self {
            schedule,
            end_ns: u64::MAX,
            timeout_ns: u64::MAX,
            queue: VecDeque::new(),
            ready: ReadyClients {
                queue: VecDeque::with_capacity(clients),
                is_queued: vec![false; clients],
            },
            is_waiting: false,
            ready_since_ns: 0,
            woke_ns: 0,
            given_up: Vec::new(),
            unflushed: Vec::new(),
            lateness: Lateness::new(),
        }
    }

    /// Gives up sends that wait for room longer than this.
    pub(crate) const fn give_up_after(mut self, timeout_ns: u64) -> Self {
        self.timeout_ns = timeout_ns;
        self
    }

    /// Measures the sends that are scheduled in this span, and sends nothing after it.
    pub(crate) const fn measure(&mut self, start_ns: u64, end_ns: u64) {
        self.lateness.measure_from(start_ns);
        self.end_ns = end_ns;
    }

    /// Notes that a client may have room.
    pub(crate) fn on_client_ready(&mut self, client: usize, now_ns: u64) {
        self.ready.add(client);
        if self.is_waiting {
            self.is_waiting = false;
            self.ready_since_ns = now_ns;
        }
    }

    /// Gives up the sends that waited too long, then queues those that have become due.
    pub(crate) fn on_time(
        &mut self,
        now_ns: u64,
        workload: &mut Workload,
    ) -> Result<(), QueueFull> {
        if self.queue.is_empty() {
            self.woke_ns = now_ns;
        }
        let is_over =
            self.timeout_ns == u64::MAX && now_ns.saturating_sub(self.end_ns) > OVERTIME_NS;
        let is_given_up = |send: &mut ScheduledSend| {
            is_over || now_ns.saturating_sub(send.intended_ns) > self.timeout_ns
        };
        while let Some(send) = self.queue.pop_front_if(is_given_up) {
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

    /// The next send, and the client whose turn it is. `None` if no send is due or no client has room. If the client
    /// accepts the send, the caller must call [`Self::on_issued`]. If not, the client loses its turn for now.
    pub(crate) fn next(&mut self) -> Option<(ScheduledSend, usize)> {
        let send = *self.queue.front()?;
        let client = self.ready.take();
        self.is_waiting = client.is_none();
        Some((send, client?))
    }

    /// Notes that the first send in the queue was issued.
    pub(crate) fn on_issued(&mut self) {
        let send = self.queue.pop_front();
        let intended_ns = send.expect("what is issued was due").intended_ns;
        // After a stall, more is due than the windows take. Had the generator run, room would have come that much
        // earlier.
        let overslept_ns = self.woke_ns.saturating_sub(intended_ns);
        self.unflushed.push(Departure {
            intended_ns,
            ready_ns: intended_ns.max(self.ready_since_ns.saturating_sub(overslept_ns)),
        });
    }

    /// Keeps a client in the turn, because it has room for more.
    pub(crate) fn requeue_client(&mut self, client: usize) {
        self.ready.add(client);
    }

    /// How many sends were issued but not flushed yet.
    pub(crate) const fn unflushed_count(&self) -> usize {
        self.unflushed.len()
    }

    /// Notes that all issued sends were passed to the kernel.
    pub(crate) fn on_flushed(&mut self, sent_ns: u64) {
        for departure in self.unflushed.drain(..) {
            self.lateness.on_sent(departure, sent_ns);
        }
    }

    /// When the next send is due. `u64::MAX` while others wait for room, because room comes only with answers.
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

    /// Gives up all waiting sends, at the end of the run.
    pub(crate) fn give_up(&mut self) {
        while let Some(send) = self.queue.pop_front() {
            self.lateness.on_given_up(send.intended_ns);
            self.given_up.push(send);
        }
        self.end_ns = 0;
    }

    /// How many sends are due and wait for room.
    pub(crate) fn waiting_count(&self) -> usize {
        self.queue.len()
    }
}

#[cfg(test)]
#[path = "pacer_tests.rs"]
mod tests;
