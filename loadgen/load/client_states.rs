//! Tracks the operations that each simulated client has in flight, and checks and records their answers.
//!
//! Each client has one session with a Raft group. Its operations are writes (*commands*) and reads (*queries*). The
//! commands of a session complete in the order in which they were issued, so a queue of start times per client is
//! enough to compute their latencies.
//!
//! The load goes to one of the state machines `bench` (the default), `queue`, `map` and `kv`. `bench` answers a command
//! with three numbers:
//!
//! * the count of the session's commands;
//! * a running hash of the session's commands;
//! * the *total*, which counts the commands of all sessions in the group.
//!
//! In a *closed loop*, an answer triggers the next operation, and latency counts from the time of issue. In an *open
//! loop*, operations follow a schedule, and latency counts from the scheduled time.

use crate::checks::chain::Chain;
use crate::checks::check::{Checker, CommandPosition, ObservedTotal};
use crate::failure::{Exit, Failure};
use crate::latency::histogram::Recorder;
use crate::load::keys::{KeyLoad, KeyRead, KeyViolation};
use crate::load::pacer::Pacer;
use crate::load::queues::QueueLoad;
use crate::plan::workload::{Kind, Workload};
use margay_client::{Completion, Outcome, QueryKey, SessionKey};
use margay_machine::Decode;
use margay_resources::bench::{Appended, GrandTotal, Tally};
use margay_types::{GroupId, Index, SequenceNumber, SessionId};
use std::collections::{BTreeMap, VecDeque};

/// One client, with its session in one group.
#[derive(Debug)]
pub(crate) struct ClientState {
    /// The client library's handle for the session.
    pub(crate) key: SessionKey,
    pub(crate) group: GroupId,
    /// The id of the session; `None` until it is open.
    pub(crate) session: Option<SessionId>,
    /// The start time of each command in flight, oldest first. Latencies count from these times.
    write_starts_ns: VecDeque<u64>,
    /// The number of reads in flight.
    reads: usize,
    /// The number of commands issued so far, which is also the sequence number of the last one.
    issued: u64,
    /// The count and the hash that `bench` must report for this session.
    chain: Chain,
    /// The highest log index that this client has recorded from an answer.
    seen: Index,
}

/// A read that has no answer yet.
#[derive(Clone, Copy, Debug)]
struct PendingRead {
    client: usize,
    issued_ns: u64,
    /// The number of the session's commands that were complete when the read was issued.
    completed: u64,
    /// The group's newest total when the read was issued, as far as this thread's clients had seen.
    seen: ObservedTotal,
    /// The key that is read. Used only on `map` and `kv`.
    key_read: KeyRead,
}

/// The numbers of failed writes and reads. `ClientStates` leaves out failures during the warm-up. The subcommand
/// `loadgen etcd`, which also uses this type, includes them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Errors {
    pub(crate) writes: u64,
    pub(crate) reads: u64,
}

impl Errors {
    /// Returns the number of failed reads and writes together.
    pub(crate) const fn count(self) -> u64 {
        self.writes + self.reads
    }
}

/// The state of all clients of one thread.
#[derive(Debug)]
pub(crate) struct ClientStates {
    pub(crate) clients: Vec<ClientState>,
    pub(crate) workload: Workload,
    pub(crate) check: Checker,
    /// The state of a load on queues. `None` unless the state machine is `queue`.
    pub(crate) queues: Option<QueueLoad>,
    /// The state of a load on keys. `None` unless the state machine is `map` or `kv`.
    pub(crate) keys: Option<KeyLoad>,
    /// The recorder of latencies. `None` before the measured time, and after its results have been collected.
    pub(crate) recorder: Option<Recorder>,
    /// The latency of an operation with an earlier start time is not recorded. An open loop sets this to the end of the
    /// warm-up. In a closed loop it is 0.
    pub(crate) measured_from_ns: u64,
    pub(crate) errors: Errors,
    /// The clients that may be able to issue more operations, in the order in which they became free. A client may be
    /// listed several times.
    pub(crate) free: Vec<usize>,
    /// The clients whose session was lost, and that need a new one.
    pub(crate) lost: Vec<usize>,
    /// The clients whose session has just opened. The worker thread drains this list.
    pub(crate) opened: Vec<usize>,
    /// The number of sessions that are open.
    pub(crate) open_count: usize,
    /// Maps `SessionKey::slot` to the client's index in `clients`.
    client_by_slot: Vec<usize>,
    /// The reads in flight, indexed by `QueryKey::slot`.
    reads: Vec<Option<PendingRead>>,
    /// Whether a read on `bench` asks for its session's count, and not for the group's total.
    reads_session_count: bool,
    /// Whether reads of a group's total are linearizable, and must therefore be at least as new as `PendingRead::seen`.
    checks_staleness: bool,
    /// The newest total of each group, with its log index, that any client of this thread has seen. It is maintained
    /// only if clients read totals.
    newest_totals: BTreeMap<GroupId, ObservedTotal>,
    /// The failure that reports the first session that could not be opened.
    open_failure: Option<Failure>,
    scratch: Vec<u8>,
}

impl ClientState {
    pub(crate) fn new(key: SessionKey, group: GroupId, in_flight: usize) -> Self {
        Self {
            key,
            group,
            session: None,
            write_starts_ns: VecDeque::with_capacity(in_flight),
            reads: 0,
            issued: 0,
            chain: Chain::default(),
            seen: Index::ZERO,
        }
    }

    /// Returns the number of this client's operations that are in flight.
    pub(crate) fn outstanding(&self) -> usize {
        self.write_starts_ns.len() + self.reads
    }

    /// Returns the sequence number of the next command.
    pub(crate) const fn next_sequence(&self) -> SequenceNumber {
        SequenceNumber::new(self.issued + 1)
    }

    /// Returns the number of completed commands. Commands complete in order, so this is also the sequence number of the
    /// last completed one.
    pub(crate) fn completed(&self) -> u64 {
        self.issued - self.write_starts_ns.len() as u64
    }

    /// Returns the description of one of this client's commands that the checker uses in its reports.
    pub(crate) fn position(&self, sequence: SequenceNumber, index: Index) -> CommandPosition {
        CommandPosition {
            group: self.group,
            session: self.session.unwrap_or_default(),
            sequence,
            index,
        }
    }

    /// Records an issued command. Its latency counts from `now_ns`, which is the scheduled time in an open loop.
    pub(crate) fn on_write_issued(&mut self, now_ns: u64) {
        self.issued += 1;
        self.write_starts_ns.push_back(now_ns);
    }
}

impl ClientStates {
    pub(crate) fn new(clients: Vec<ClientState>, workload: Workload, check: Checker) -> Self {
        let mut states = Self {
            clients,
            workload,
            check,
            queues: None,
            keys: None,
            recorder: None,
            measured_from_ns: 0,
            errors: Errors::default(),
            free: Vec::new(),
            lost: Vec::new(),
            opened: Vec::new(),
            open_count: 0,
            client_by_slot: Vec::new(),
            reads: Vec::new(),
            reads_session_count: true,
            checks_staleness: true,
            newest_totals: BTreeMap::new(),
            open_failure: None,
            scratch: Vec::new(),
        };
        for client in 0..states.clients.len() {
            states.register_slot(client);
        }
        states
    }

    /// Declares that reads on `bench` ask for the total of a group, outside any session, instead of for the session's
    /// own count. If `is_linearizable` is set, each such read is checked for staleness.
    pub(crate) fn use_total_reads(&mut self, is_linearizable: bool) {
        self.reads_session_count = false;
        self.checks_staleness = is_linearizable;
    }

    /// Gives the client a new session, after its old one was lost.
    pub(crate) fn reopen(&mut self, client: usize, key: SessionKey) {
        let state = &mut self.clients[client];
        let capacity = state.write_starts_ns.capacity();
        *state = ClientState {
            // Reads that were issued outside the old session are still in flight.
            reads: state.reads,
            ..ClientState::new(key, state.group, capacity)
        };
        self.register_slot(client);
    }

    /// Records in `client_by_slot` that the slot of the client's session key belongs to this client.
    fn register_slot(&mut self, client: usize) {
        let slot = self.clients[client].key.slot();
        if self.client_by_slot.len() <= slot {
            self.client_by_slot.resize(slot + 1, usize::MAX);
        }
        self.client_by_slot[slot] = client;
    }

    /// Returns the index in `clients` of the client whose current session has this key.
    fn client(&self, key: SessionKey) -> Option<usize> {
        let client = self.client_by_slot.get(key.slot()).copied()?;
        (self.clients.get(client)?.key == key).then_some(client)
    }

    /// Records that a client has issued a read of the state machine `bench`.
    pub(crate) fn on_read_issued(&mut self, client: usize, query: QueryKey, now_ns: u64) {
        self.on_key_read_issued(client, (query, KeyRead::default()), now_ns);
    }

    /// Records that a client has issued a read. `key_read` identifies the key, if the state machine is `map` or `kv`.
    pub(crate) fn on_key_read_issued(
        &mut self,
        client: usize,
        (query, key_read): (QueryKey, KeyRead),
        now_ns: u64,
    ) {
        let slot = query.slot();
        if self.reads.len() <= slot {
            self.reads.resize(slot + 1, None);
        }
        let state = &mut self.clients[client];
        state.reads += 1;
        let seen = self.newest_totals.get(&state.group);
        self.reads[slot] = Some(PendingRead {
            client,
            issued_ns: now_ns,
            completed: state.completed(),
            seen: seen.copied().unwrap_or_default(),
            key_read,
        });
    }

    /// Returns the number of operations in flight, over all clients.
    pub(crate) fn outstanding(&self) -> usize {
        self.clients.iter().map(ClientState::outstanding).sum()
    }

    /// Returns, for each group, the sum of the command counts of its clients' current sessions.
    pub(crate) fn command_counts(&self) -> BTreeMap<GroupId, u64> {
        let mut counted = BTreeMap::new();
        for state in &self.clients {
            *counted.entry(state.group).or_default() += state.chain.count();
        }
        counted
    }

    /// Returns, for each group, the highest log index that its clients have recorded.
    pub(crate) fn seen(&self) -> BTreeMap<GroupId, Index> {
        let mut seen: BTreeMap<GroupId, Index> = BTreeMap::new();
        for state in &self.clients {
            let known = seen.entry(state.group).or_default();
            *known = state.seen.max(*known);
        }
        seen
    }

    /// Fails if a session could not be opened. If `is_checked` is set, also fails if the checker has found a violation.
    pub(crate) fn require_no_failure(&self, is_checked: bool) -> Result<(), Failure> {
        if let Some(open_failure) = &self.open_failure {
            return Err(open_failure.clone());
        }
        if is_checked {
            self.check.verdict()?;
        }
        Ok(())
    }

    /// Handles a completion from the client library, such as an answer or the opening of a session.
    pub(crate) fn on_completion(&mut self, completion: Completion<'_>, now_ns: u64) {
        match completion {
            Completion::Command {
                session,
                sequence,
                index,
                outcome,
            } => {
                if let Some(client) = self.client(session) {
                    self.on_command(client, sequence, index, outcome, now_ns);
                }
            }
            Completion::Query {
                query,
                index,
                outcome,
            } => self.on_query(query, index, outcome, now_ns),
            Completion::Opened { session, id } => {
                if let Some(client) = self.client(session) {
                    self.clients[client].session = Some(id);
                    self.open_count += 1;
                    self.opened.push(client);
                    self.free.push(client);
                }
            }
            Completion::NotOpened { refusal, .. } => {
                let failure = Failure::new(Exit::Refused, "a session was not opened");
                self.open_failure
                    .get_or_insert(failure.with("reason", refusal));
            }
            Completion::Lost { session, refusal } => {
                if let Some(client) = self.client(session) {
                    self.open_count -= 1;
                    let state = &self.clients[client];
                    let position = state.position(state.next_sequence(), state.seen);
                    self.check.on_session_lost(position, &refusal.to_string());
                    self.lost.push(client);
                }
            }
            Completion::Closed { session } => {
                if self.client(session).is_some() {
                    self.open_count -= 1;
                }
            }
            // These need no handling. The generator's operations have no deadline, and the generator does not use
            // events.
            Completion::Pending { .. }
            | Completion::QueryTimedOut { .. }
            | Completion::Event { .. } => {}
        }
    }

    fn on_command(
        &mut self,
        client: usize,
        sequence: SequenceNumber,
        index: Index,
        outcome: Outcome<'_>,
        now_ns: u64,
    ) {
        let state = &mut self.clients[client];
        let issued_ns = state.write_starts_ns.pop_front();
        let issued_ns = issued_ns.expect("a command completes after it was issued");
        state.seen = state.seen.max(index);
        self.free.push(client);
        if let Some(keys) = &mut self.keys {
            state.chain.advance(&[]);
            let (position, result) = (
                state.position(sequence, index),
                keys.on_put(client, outcome),
            );
            return self.on_key_result(Kind::Write, position, result, (issued_ns, now_ns));
        }
        if let Some(queues) = &mut self.queues {
            // With queues, `chain` only counts the commands. Its hash is not used.
            state.chain.advance(&[]);
            match queues.on_outcome(client, outcome) {
                Ok(true) => return self.record(Kind::Write, (issued_ns, now_ns)),
                Ok(false) => {}
                Err(violation) => self
                    .check
                    .on_violation(state.position(sequence, index), violation),
            }
            self.errors.writes += u64::from(self.is_measured(issued_ns));
            return;
        }
        if matches!(outcome, Outcome::Done(_) | Outcome::NoOutput(_)) {
            self.scratch.clear();
            self.workload
                .write_payload(client, sequence.number(), &mut self.scratch);
            state.chain.advance(&self.scratch);
        }
        if let Outcome::Done(output) = outcome {
            let position = state.position(sequence, index);
            self.check.on_output(position, state.chain, output);
            if !self.reads_session_count
                && let Ok(appended) = Appended::decode(output)
            {
                let total = appended.total.get();
                self.update_newest_total(position.group, ObservedTotal { index, total });
            }
            self.record(Kind::Write, (issued_ns, now_ns));
        } else {
            self.errors.writes += u64::from(self.is_measured(issued_ns));
        }
    }

    fn on_query(&mut self, query: QueryKey, index: Index, outcome: Outcome<'_>, now_ns: u64) {
        let found = self.reads.get_mut(query.slot()).and_then(Option::take);
        let Some(read) = found else { return };
        let state = &mut self.clients[read.client];
        state.reads -= 1;
        self.free.push(read.client);
        if let Some(keys) = &mut self.keys {
            let position = state.position(SequenceNumber::new(state.issued), index);
            let result = keys.on_read(read.key_read, outcome);
            return self.on_key_result(Kind::Read, position, result, (read.issued_ns, now_ns));
        }
        let Outcome::Done(output) = outcome else {
            self.errors.reads += u64::from(self.is_measured(read.issued_ns));
            return;
        };
        state.seen = state.seen.max(index);
        let position = state.position(SequenceNumber::new(state.issued), index);
        if self.reads_session_count {
            let tally = Tally::decode(output).map_or(u64::MAX, |tally| tally.count.get());
            self.check.on_count_read(position, tally, read.completed);
        } else {
            let total = GrandTotal::decode(output).map_or(0, |answer| answer.total.get());
            let seen = ObservedTotal { index, total };
            if self.checks_staleness {
                self.check.on_total_read(position, seen, read.seen);
            }
            self.update_newest_total(position.group, seen);
        }
        self.record(Kind::Read, (read.issued_ns, now_ns));
    }

    /// Handles the `result` of a put or read on `map` or `kv`. `Ok(true)` is a success, whose latency is recorded.
    /// `Ok(false)` counts as an error, and a violation is also passed to the checker. `times_ns` holds the start and
    /// the end of the operation.
    fn on_key_result(
        &mut self,
        kind: Kind,
        position: CommandPosition,
        result: Result<bool, KeyViolation>,
        times_ns: (u64, u64),
    ) {
        match result {
            Ok(true) => return self.record(kind, times_ns),
            Ok(false) => {}
            Err((rule, key)) => self.check.on_key_violation(position, rule, &key),
        }
        let count = u64::from(self.is_measured(times_ns.0));
        match kind {
            Kind::Write => self.errors.writes += count,
            Kind::Read => self.errors.reads += count,
        }
    }

    /// Records the operations that the pacer (the scheduler of an open loop) gave up before sending them, with the time
    /// that they had waited.
    pub(crate) fn record_unsent(&mut self, pacer: &mut Pacer, now_ns: u64) {
        while let Some(intent) = pacer.take_given_up() {
            if intent.intended_ns >= self.measured_from_ns
                && let Some(recorder) = &mut self.recorder
            {
                recorder.record_unanswered(intent.kind, now_ns.saturating_sub(intent.intended_ns));
            }
        }
    }

    /// Records every measured operation that is still unanswered at the end of the run, with the time that it has
    /// waited.
    pub(crate) fn record_unanswered(&mut self, now_ns: u64) {
        let Some(mut recorder) = self.recorder.take() else {
            return;
        };
        let age_ns = |issued_ns: &u64| {
            (*issued_ns >= self.measured_from_ns).then(|| now_ns.saturating_sub(*issued_ns))
        };
        let writes = self
            .clients
            .iter()
            .flat_map(|client| &client.write_starts_ns);
        for age_ns in writes.filter_map(age_ns) {
            recorder.record_unanswered(Kind::Write, age_ns);
        }
        let reads = self.reads.iter().flatten().map(|read| &read.issued_ns);
        for age_ns in reads.filter_map(age_ns) {
            recorder.record_unanswered(Kind::Read, age_ns);
        }
        self.recorder = Some(recorder);
    }

    fn update_newest_total(&mut self, group: GroupId, seen: ObservedTotal) {
        let known = self.newest_totals.entry(group).or_default();
        if seen.index > known.index {
            *known = seen;
        }
    }

    const fn is_measured(&self, issued_ns: u64) -> bool {
        self.recorder.is_some() && issued_ns >= self.measured_from_ns
    }

    fn record(&mut self, kind: Kind, (issued_ns, now_ns): (u64, u64)) {
        match &mut self.recorder {
            Some(recorder) if issued_ns < self.measured_from_ns => {
                recorder.count_warmup_answer(kind)
            }
            Some(recorder) => recorder.record(kind, now_ns - issued_ns),
            None => {}
        }
    }
}

#[cfg(test)]
#[path = "client_states_tests.rs"]
mod tests;
