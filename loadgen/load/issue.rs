//! Issues the reads and writes of a worker thread, in each iteration of its event loop.
//!
//! Each client may have up to `--in-flight` operations in flight. There are two modes:
//!
//! * In a *closed loop*, a client that received an answer issues new operations until it reaches that limit again.
//! * In an *open loop*, a `Pacer` schedules the operations. Those that are due go round-robin to the clients that are
//!   below the limit. They are flushed immediately, so that their send time is known.
//!
//! If a run on the state machine `bench` checks its answers, a few commands are sent a second time, on another
//! connection. Such a *repeat* must receive the same output as the original.

use crate::checks::repeat_link::RepeatResult;
use crate::failure::Failure;
use crate::load::pacer::{Pacer, QueueFull};
use crate::load::worker::Worker;
use crate::plan::reads::ReadTarget;
use crate::plan::workload::Kind;
use margay_client::protocol::Question;
use margay_machine::{Command, CommandHeader, Encode, Query};
use margay_resources::bench::{Append, Bench, Mine, Total};
use margay_types::{Index, OperationId, SequenceNumber};

/// A thread that sends repeats does so for one in this many commands.
const REPEAT_EVERY: u64 = 1_000;

/// Which command of every `REPEAT_EVERY` is repeated. It is not the first: at the start of a run, the other connection
/// may not have attached the session yet.
const REPEAT_AT: u64 = REPEAT_EVERY / 2;

/// The maximum number of operations that an open loop encodes before it flushes them. The limit bounds how long the
/// first operation waits for the others.
const SENDS_PER_FLUSH: usize = 256;

/// The command of `bench`.
const APPEND: OperationId = <Append<'_> as Command<Bench>>::OPERATION;
/// The query of `bench` for the command count and hash of the caller's own session.
const MINE: OperationId = <Mine as Query<Bench>>::OPERATION;
/// The query of `bench` for the command count of the whole group.
const TOTAL: OperationId = <Total as Query<Bench>>::OPERATION;

impl Worker<'_> {
    /// Issues all operations that can be issued now.
    pub(crate) fn issue_due(&mut self, now_ns: u64) -> Result<(), Failure> {
        if let Some(mut pacer) = self.pacer.take() {
            let paced = self.pace(&mut pacer, now_ns);
            self.pacer = Some(pacer);
            return paced.map_err(QueueFull::failure);
        }
        let mut free = std::mem::take(&mut self.states.free);
        if self.is_issuing {
            for client in &free {
                self.fill_client(*client, now_ns);
            }
        }
        free.clear();
        self.states.free = free;
        Ok(())
    }

    /// Issues operations for a client of a closed loop, until the client reaches its limit.
    fn fill_client(&mut self, client: usize, now_ns: u64) {
        while self.has_capacity(client) {
            let kind = self.states.workload.draw();
            // If the operation is not accepted, stop for now. The client's next answer puts it on the list of free
            // clients again.
            if !self.issue(client, kind, now_ns) {
                return;
            }
        }
    }

    /// Issues the operations of an open loop that are due, as far as clients can accept them.
    fn pace(&mut self, pacer: &mut Pacer, now_ns: u64) -> Result<(), QueueFull> {
        for client in self.states.free.drain(..) {
            pacer.on_client_ready(client, now_ns);
        }
        pacer.advance_to(now_ns, &mut self.states.workload)?;
        self.states.record_unsent(pacer, now_ns);
        while let Some((intent, client)) = pacer.next() {
            // Skip a client that cannot accept the operation. The client's next answer makes it available to the pacer
            // again.
            if !self.has_capacity(client) || !self.issue(client, intent.kind, intent.intended_ns) {
                continue;
            }
            pacer.on_issued();
            if self.has_capacity(client) {
                pacer.requeue_client(client);
            }
            if pacer.unflushed_count() == SENDS_PER_FLUSH {
                self.flush(pacer);
            }
        }
        self.flush(pacer);
        Ok(())
    }

    fn flush(&mut self, pacer: &mut Pacer) {
        if pacer.unflushed_count() > 0 {
            self.driver.flush();
            pacer.on_flushed(self.driver.now_ns());
        }
    }

    fn has_capacity(&self, client: usize) -> bool {
        let in_flight = usize::from(self.options.in_flight);
        self.states.clients[client].outstanding() < in_flight
    }

    /// Issues one operation, whose latency counts from `from_ns`. Returns whether the operation was issued.
    fn issue(&mut self, client: usize, kind: Kind, from_ns: u64) -> bool {
        match self.states.keys.as_ref().map_or(kind, |it| it.kind(kind)) {
            Kind::Write => self.write(client, from_ns),
            Kind::Read => self.read(client, from_ns),
        }
    }

    fn write(&mut self, client: usize, from_ns: u64) -> bool {
        let state = &mut self.states.clients[client];
        let to = (&mut self.driver.protocol, state.key);
        let issued = match (&mut self.states.queues, &mut self.states.keys) {
            (Some(queues), _) => Some(queues.issue(client, to)),
            (_, Some(keys)) => Some(keys.put(client, to).is_some()),
            (None, None) => None,
        };
        if let Some(is_issued) = issued {
            if is_issued {
                state.on_write_issued(from_ns);
            }
            return is_issued;
        }
        let sequence = state.next_sequence();
        let workload = &self.states.workload;
        let submitted = self
            .driver
            .protocol
            .submit(state.key, APPEND, u64::MAX, |out| {
                workload.write_payload(client, sequence.number(), out);
            });
        let Ok(number) = submitted else {
            return false;
        };
        assert_eq!(
            number, sequence,
            "the numbers of a session are dense, and every one is issued here"
        );
        self.states.clients[client].on_write_issued(from_ns);
        self.issued_count += 1;
        if self.issued_count % REPEAT_EVERY == REPEAT_AT {
            self.repeat(client, sequence);
        }
        true
    }

    fn read(&mut self, client: usize, from_ns: u64) -> bool {
        let state = &self.states.clients[client];
        if state.session.is_none() {
            return false;
        }
        // The session's own count is read with `--read-from leader`. Otherwise the read asks for the group's total,
        // outside the session. On the state machines `map` and `kv`, `KeyLoad::read` replaces `operation` with the read
        // of a key.
        let reads_own_session = self.options.read_target() == ReadTarget::Leader;
        let question = Question {
            session: reads_own_session.then_some(state.key),
            group: state.group,
            operation: if reads_own_session { MINE } else { TOTAL },
            level: self.options.level().query_level(),
            deadline_ns: u64::MAX,
        };
        if let Some(keys) = &mut self.states.keys {
            let Some(read) = keys.read(client, (&mut self.driver.protocol, question)) else {
                return false;
            };
            self.states.on_key_read_issued(client, read, from_ns);
            return true;
        }
        let query = self
            .driver
            .protocol
            .ask(question, |out| match reads_own_session {
                true => Mine {}.encode(out),
                false => Total {}.encode(out),
            });
        self.states.on_read_issued(client, query, from_ns);
        true
    }

    /// Sends the repeat of a command that was just issued. Does nothing if the run sends no repeats, or if the session
    /// is not open.
    fn repeat(&mut self, client: usize, sequence: SequenceNumber) {
        let state = &self.states.clients[client];
        let (Some(repeater), Some(session)) = (&mut self.repeater, state.session) else {
            return;
        };
        let acknowledged_below = SequenceNumber::new(state.completed() + 1);
        let header = CommandHeader::new(session, sequence, acknowledged_below, APPEND);
        let mut payload = header.bytes().to_vec();
        let workload = &self.states.workload;
        workload.write_payload(client, sequence.number(), &mut payload);
        let position = state.position(sequence, Index::ZERO);
        self.states.check.expect_repeat(position);
        if let Some(map) = self.driver.protocol.map() {
            repeater.on_map(map);
        }
        repeater.repeat(position, payload);
    }

    /// Passes the results of finished repeats to the checker, which compares their outputs with those of the originals.
    pub(crate) fn check_repeats(&mut self) {
        let Some(repeater) = &mut self.repeater else {
            return;
        };
        while let Some(repeated) = repeater.take_result() {
            match repeated {
                RepeatResult::Output(position, output) => {
                    self.states.check.on_repeat(position, &output)
                }
                RepeatResult::GivenUp(position) => self.states.check.forget_repeat(position),
            }
        }
    }
}
