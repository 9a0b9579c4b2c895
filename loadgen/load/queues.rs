//! Issues the commands of a load on the state machine `queue`, and checks their outputs.
//!
//! An item is *pushed* to a queue, later *taken* under a lease, and finally *acknowledged*, which removes it. The
//! generator numbers the items, and writes the number at the start of each item.
//!
//! Each thread has one queue, with a random name, in each Raft group that it uses. The thread's clients in that group
//! share the queue. During the load, a client that can issue a command chooses the first of these that applies:
//!
//! 1. It acknowledges items that were taken.
//! 2. It takes items, if some are known to be available and the queue's *backlog* (items pushed but not yet
//!    acknowledged) is large enough.
//! 3. It pushes new items.
//!
//! A take never asks for more items than the queue is known to hold from answered pushes. A take that returns nothing
//! therefore shows that items were lost.

use crate::checks::items::{ItemTracker, Violation};
use crate::options::Run;
use crate::plan::workload::Workload;
use margay_client::{Outcome, Protocol, SessionKey};
use margay_machine::{Command, Decode, Machine};
use margay_resources::queue::{self, Acknowledge, Delete, Push, Receipt, Refused, Take, Taken};
use margay_types::GroupId;
use margay_wire::admin::Slots;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

/// The lease on a taken item, after which the queue would deliver the item again. It is a whole day, so that it does
/// not expire during an injected fault.
const LEASE: Duration = Duration::from_secs(24 * 3_600);

const BAD_OUTPUT: Violation = Violation::new("an output is not valid", None);

/// A command that is in flight.
#[derive(Debug)]
enum PendingCommand {
    /// Pushes the items with these numbers.
    Push(Range<u64>),
    /// Asks for this many items.
    Take(u32),
    /// Acknowledges the items with these numbers.
    Acknowledge(Vec<u64>),
    Delete,
}

/// The phase of a thread's work on its queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Load,
    /// The remaining items are taken and acknowledged, and no new items are pushed.
    Drain,
    Delete,
}

/// The generator's view of its queue in one group.
#[derive(Debug, Default)]
struct Queue {
    name: String,
    items: ItemTracker,
    /// The `client` argument of `Workload::write_payload` for this queue's items. Every queue numbers its items from 0,
    /// so with `--incompressible` each queue of the thread has a different value, or the queues would hold identical
    /// items. Without that option, the value is 0.
    payload_client: usize,
    /// The number of items that further takes may ask for: those of successful pushes, minus those that were taken or
    /// that takes in flight have asked for.
    takeable_count: u32,
    /// The items that were taken and still have to be acknowledged, with one entry per take. An item is given by its
    /// number and by the receipt that acknowledges it.
    taken: VecDeque<Vec<(u64, Receipt)>>,
    is_deleted: bool,
}

/// The queues of one thread.
#[derive(Debug)]
pub(crate) struct QueueLoad {
    pub(crate) phase: Phase,
    /// The number of items per push, and the most that a take asks for.
    batch: u32,
    /// The backlog of one queue at which clients start to take items instead of pushing more.
    target_backlog: usize,
    workload: Workload,
    queues: BTreeMap<GroupId, Queue>,
    /// For each client, its group and its commands in flight, oldest first.
    clients: Vec<(GroupId, VecDeque<PendingCommand>)>,
    scratch: Vec<u8>,
}

impl QueueLoad {
    /// Creates the state for one thread. `groups` has the group of each of the thread's clients.
    pub(crate) fn new(options: &Run, groups: &[GroupId], slots: Option<&Slots>, seed: u64) -> Self {
        let mut queues: BTreeMap<_, _> = groups.iter().map(|it| (*it, Queue::default())).collect();
        for (group, queue) in &mut queues {
            let mut names = (0..).map(|it| format!("loadgen-{:016x}", seed.wrapping_add(it)));
            let is_routed =
                |name: &String| slots.is_none_or(|it| it.group_of(name.as_bytes()) == *group);
            queue.name = names.find(is_routed).expect("each group has slots");
        }
        if options.incompressible {
            for (index, queue) in queues.values_mut().enumerate() {
                queue.payload_client = index;
            }
        }
        let target_backlog = options.target.outstanding() as usize;
        Self {
            phase: Phase::Load,
            batch: options.target.batch().into(),
            target_backlog: target_backlog.div_ceil(queues.len() * usize::from(options.threads())),
            workload: Workload::new(options.size, 0.0, seed)
                .with_incompressible(options.incompressible),
            queues,
            clients: groups.iter().map(|it| (*it, VecDeque::new())).collect(),
            scratch: Vec::new(),
        }
    }

    pub(crate) fn acknowledged_count(&self) -> u64 {
        let counts = self.queues.values().map(|it| it.items.acknowledged_count());
        counts.sum()
    }

    /// Issues the next command of a client on its session `to`. Returns `false` if there is nothing to do, or if the
    /// session does not accept the command.
    pub(crate) fn issue(&mut self, client: usize, to: (&mut Protocol, SessionKey)) -> bool {
        let pending = self.submit_next(self.clients[client].0, to);
        let is_issued = pending.is_some();
        self.clients[client].1.extend(pending);
        is_issued
    }

    /// Submits the next command for the queue of `group`, and returns it. Returns `None` if nothing was submitted.
    fn submit_next(
        &mut self,
        group: GroupId,
        to: (&mut Protocol, SessionKey),
    ) -> Option<PendingCommand> {
        let queue = self.queues.get_mut(&group)?;
        if let Some(taken) = queue.taken.front() {
            submit::<queue::Queues, _>(to, &Acknowledge::new(taken.iter().map(|it| it.1)))?;
            let numbers = queue.taken.pop_front()?.into_iter().map(|it| it.0);
            return Some(PendingCommand::Acknowledge(numbers.collect()));
        }
        let should_take =
            self.phase != Phase::Load || queue.items.open_count() >= self.target_backlog;
        if should_take && queue.takeable_count > 0 {
            let count = queue.takeable_count.min(self.batch);
            submit::<queue::Queues, _>(to, &Take::new(&queue.name, count, LEASE))?;
            queue.takeable_count -= count;
            return Some(PendingCommand::Take(count));
        }
        match self.phase {
            Phase::Load => {
                let numbers = queue.items.next_numbers(self.batch.into());
                self.scratch.clear();
                for number in numbers.clone() {
                    self.workload
                        .write_payload(queue.payload_client, number, &mut self.scratch);
                }
                let items = self
                    .scratch
                    .chunks(self.scratch.len() / self.batch as usize);
                submit::<queue::Queues, _>(to, &Push::new(&queue.name, items))?;
                queue.items.on_push(numbers.clone());
                Some(PendingCommand::Push(numbers))
            }
            Phase::Delete if !queue.is_deleted => {
                submit::<queue::Queues, _>(to, &Delete::new(&queue.name))?;
                queue.is_deleted = true;
                Some(PendingCommand::Delete)
            }
            Phase::Drain | Phase::Delete => None,
        }
    }

    /// Checks the outcome of a client's oldest command in flight. Returns whether the command succeeded.
    pub(crate) fn on_outcome(
        &mut self,
        client: usize,
        outcome: Outcome<'_>,
    ) -> Result<bool, Violation> {
        let (group, in_flight) = &mut self.clients[client];
        let pending = in_flight.pop_front();
        let pending = pending.expect("a command completes after it was issued");
        let queue = self.queues.entry(*group).or_default();
        let succeeded = match outcome {
            Outcome::Done(output) => {
                queue.on_output(&pending, output, (&self.workload, &mut self.scratch))?
            }
            Outcome::Refused(_) | Outcome::NoOutput(_) | Outcome::Unknown => false,
        };
        match pending {
            PendingCommand::Push(numbers) if !succeeded => queue.items.forget(numbers),
            PendingCommand::Take(count) if !succeeded => queue.takeable_count += count,
            PendingCommand::Push(_)
            | PendingCommand::Take(_)
            | PendingCommand::Acknowledge(_)
            | PendingCommand::Delete => {}
        }
        Ok(succeeded)
    }
}

impl Queue {
    /// Checks the output of a command, and updates the state of the items. Returns `false` if the queue refused a push
    /// or a take. `payloads` is the generator of the items' bytes, with a scratch buffer.
    fn on_output(
        &mut self,
        pending: &PendingCommand,
        output: &[u8],
        payloads: (&Workload, &mut Vec<u8>),
    ) -> Result<bool, Violation> {
        match pending {
            PendingCommand::Push(numbers) => {
                let succeeded = decode::<Result<u64, Refused>>(output)?.is_ok();
                self.takeable_count += numbers.clone().map(|_| u32::from(succeeded)).sum::<u32>();
                Ok(succeeded)
            }
            PendingCommand::Take(count) => match decode::<Result<Taken, Refused>>(output)? {
                Ok(taken) => self.on_taken(*count, &taken, payloads).map(|()| true),
                Err(_) => Ok(false),
            },
            PendingCommand::Acknowledge(numbers) => {
                let answers = decode::<Result<Vec<bool>, Refused>>(output)?.ok();
                let answers = answers.filter(|it| it.len() == numbers.len());
                let answers = numbers.iter().zip(answers.ok_or(BAD_OUTPUT)?);
                // Process every item, even after a violation, because a run with the check turned off continues.
                let results = answers.map(|(number, it)| self.items.on_acknowledged(*number, it));
                results.fold(Ok(()), Result::and).map(|()| true)
            }
            PendingCommand::Delete => {
                let left_count = decode::<Option<u64>>(output)?.unwrap_or(0);
                self.items.on_end(left_count).map(|()| true)
            }
        }
    }

    /// Checks the items that a take returned, and remembers them for acknowledgement.
    fn on_taken(
        &mut self,
        asked_count: u32,
        taken: &Taken,
        (workload, expected): (&Workload, &mut Vec<u8>),
    ) -> Result<(), Violation> {
        if taken.items.is_empty() {
            return Err(Violation::new("a take got nothing: items were lost", None));
        }
        // The size of an output is limited, so a take may return fewer items than it asked for. The others remain
        // available for later takes.
        let count = u32::try_from(taken.items.len()).map_err(|_| BAD_OUTPUT)?;
        self.takeable_count += asked_count.checked_sub(count).ok_or(BAD_OUTPUT)?;
        let (mut receipts, mut result) = (Vec::new(), Ok(()));
        for (item, receipt) in taken.items.iter().zip(taken.receipts()) {
            let number = u64::from_le_bytes(*item.bytes.first_chunk().ok_or(BAD_OUTPUT)?);
            expected.clear();
            workload.write_payload(self.payload_client, number, expected);
            if item.bytes != *expected {
                result = Err(Violation::new("an item was changed", Some(number)));
            }
            result = result.and(self.items.on_taken(number));
            receipts.push((number, receipt));
        }
        self.taken.push_back(receipts);
        result
    }
}

/// Submits `command` on a session, without a deadline. Returns `None` if the session does not accept it.
pub(super) fn submit<M: Machine, C: Command<M>>(
    (protocol, session): (&mut Protocol, SessionKey),
    command: &C,
) -> Option<()> {
    let submitted = protocol.submit(session, C::OPERATION, u64::MAX, |out| command.encode(out));
    submitted.ok().map(drop)
}

fn decode<'a, T: Decode<'a>>(output: &'a [u8]) -> Result<T, Violation> {
    T::decode(output).map_err(|_| BAD_OUTPUT)
}
