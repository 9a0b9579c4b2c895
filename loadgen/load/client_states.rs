//! The operations that each client has under way, and what happens when their answers arrive.
//!
//! The commands of one session complete in the order in which they were issued. So a queue of times per client is
//! enough to know how long each command took, and a chain per client gives the expected output.
//!
//! The latency of an operation counts from the time at which it was issued in a closed loop, and from its scheduled
//! time in an open loop.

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
    pub(crate) key: SessionKey,
    pub(crate) group: GroupId,
    /// The id of the session; `None` until it is open.
    pub(crate) session: Option<SessionId>,
    /// For each command under way, the time from which its latency counts. In the order of the commands.
    writes_ns: VecDeque<u64>,
    reads: usize,
    /// How many commands were issued so far. This is also the number of the last one.
    issued: u64,
    chain: Chain,
    /// The highest index in any answer.
    seen: Index,
}

/// A read that has no answer yet.
#[derive(Clone, Copy, Debug)]
struct PendingRead {
    client: usize,
    issued_ns: u64,
    /// How many commands of the session were complete when the read was issued.
    completed: u64,
    /// The newest state of the group that any client had seen at that time.
    seen: ObservedTotal,
    key_read: KeyRead,
}

/// Operations that failed, in the measured time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Errors {
    pub(crate) writes: u64,
    pub(crate) reads: u64,
}

impl Errors {
    /// The number of failed operations of both kinds.
    pub(crate) const fn count(self) -> u64 {
        self.writes + self.reads
    }
}

/// The accounts of all clients.
#[derive(Debug)]
pub(crate) struct ClientStates {
    pub(crate) clients: Vec<ClientState>,
    pub(crate) workload: Workload,
    pub(crate) check: Checker,
    /// `None` unless the machine is `queue`.
    pub(crate) queues: Option<QueueLoad>,
    /// `None` unless the machine is `map` or `kv`.
    pub(crate) keys: Option<KeyLoad>,
    /// Records latencies; `None` outside the measured time.
    pub(crate) recorder: Option<Recorder>,
    /// Operations that count from an earlier time are not measured. In an open loop, these are the operations of the
    /// warm-up.
    pub(crate) measured_from_ns: u64,
    pub(crate) errors: Errors,
    /// Clients that may issue more, in the order in which they became free. A client may be in the list several times.
    pub(crate) free: Vec<usize>,
    /// Clients whose session was lost, and must be opened again.
    pub(crate) lost: Vec<usize>,
    /// Clients whose session has opened since this list was last taken.
    pub(crate) opened: Vec<usize>,
    pub(crate) open_count: usize,
    by_slot: Vec<usize>,
    reads: Vec<Option<PendingRead>>,
    reads_session: bool,
    /// Whether each read must see everything that any client had seen before.
    requires_newest: bool,
    /// The newest state that any client has seen of each group, if reads are issued outside sessions. Later reads must
    /// not see less.
    group_seen: BTreeMap<GroupId, ObservedTotal>,
    refused: Option<Failure>,
    scratch: Vec<u8>,
}

impl ClientState {
    pub(crate) fn new(key: SessionKey, group: GroupId, in_flight: usize) -> Self {
        Self {
            key,
            group,
            session: None,
            writes_ns: VecDeque::with_capacity(in_flight),
            reads: 0,
            issued: 0,
            chain: Chain::default(),
            seen: Index::ZERO,
        }
    }

    /// How many operations are under way.
    pub(crate) fn outstanding(&self) -> usize {
        self.writes_ns.len() + self.reads
    }

    /// The sequence number of the next command.
    pub(crate) const fn next_sequence(&self) -> SequenceNumber {
        SequenceNumber::new(self.issued + 1)
    }

    /// How many commands are complete. They are always the first ones.
    pub(crate) fn completed(&self) -> u64 {
        self.issued - self.writes_ns.len() as u64
    }

    /// Where the client's command with this number is in the log.
    pub(crate) fn position(&self, sequence: SequenceNumber, index: Index) -> CommandPosition {
        CommandPosition {
            group: self.group,
            session: self.session.unwrap_or_default(),
            sequence,
            index,
        }
    }

    pub(crate) fn on_write_issued(&mut self, now_ns: u64) {
        self.issued += 1;
        self.writes_ns.push_back(now_ns);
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
            by_slot: Vec::new(),
            reads: Vec::new(),
            reads_session: true,
            requires_newest: true,
            group_seen: BTreeMap::new(),
            refused: None,
            scratch: Vec::new(),
        };
        for client in 0..states.clients.len() {
            states.index(client);
        }
        states
    }

    /// Makes clients read the totals of groups, outside sessions.
    pub(crate) fn read_totals(&mut self, is_linearizable: bool) {
        self.reads_session = false;
        self.requires_newest = is_linearizable;
    }

    /// Gives the client a new session, after its old one was lost.
    pub(crate) fn reopen(&mut self, client: usize, key: SessionKey) {
        let state = &mut self.clients[client];
        let capacity = state.writes_ns.capacity();
        *state = ClientState {
            // Reads that were issued outside the old session are still under way.
            reads: state.reads,
            ..ClientState::new(key, state.group, capacity)
        };
        self.index(client);
    }

    fn index(&mut self, client: usize) {
        let slot = self.clients[client].key.slot();
        if self.by_slot.len() <= slot {
            self.by_slot.resize(slot + 1, usize::MAX);
        }
        self.by_slot[slot] = client;
    }

    fn client(&self, key: SessionKey) -> Option<usize> {
        let client = self.by_slot.get(key.slot()).copied()?;
        (self.clients.get(client)?.key == key).then_some(client)
    }

    /// Notes that a client issued a read.
    pub(crate) fn on_read_issued(&mut self, client: usize, query: QueryKey, now_ns: u64) {
        self.on_key_read_issued(client, (query, KeyRead::default()), now_ns);
    }

    /// The same for the read of a key.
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
        let seen = self.group_seen.get(&state.group);
        self.reads[slot] = Some(PendingRead {
            client,
            issued_ns: now_ns,
            completed: state.completed(),
            seen: seen.copied().unwrap_or_default(),
            key_read,
        });
    }

    /// How many operations are under way, over all clients.
    pub(crate) fn outstanding(&self) -> usize {
        self.clients.iter().map(ClientState::outstanding).sum()
    }

    /// How many commands were applied, by group.
    pub(crate) fn counted(&self) -> BTreeMap<GroupId, u64> {
        let mut counted = BTreeMap::new();
        for state in &self.clients {
            *counted.entry(state.group).or_default() += state.chain.count();
        }
        counted
    }

    /// The highest index that was seen in each group.
    pub(crate) fn seen(&self) -> BTreeMap<GroupId, Index> {
        let mut seen: BTreeMap<GroupId, Index> = BTreeMap::new();
        for state in &self.clients {
            let known = seen.entry(state.group).or_default();
            *known = state.seen.max(*known);
        }
        seen
    }

    /// Fails if the cluster refused something for good, or if a rule of the check was broken.
    pub(crate) fn verdict(&self, is_checked: bool) -> Result<(), Failure> {
        if let Some(refused) = &self.refused {
            return Err(refused.clone());
        }
        if is_checked {
            self.check.verdict()?;
        }
        Ok(())
    }

    /// Takes in an event from the client library.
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
                self.refused.get_or_insert(failure.with("reason", refusal));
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
            // Operations have no deadline here, and the machine publishes no events.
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
        let issued_ns = state.writes_ns.pop_front();
        let issued_ns = issued_ns.expect("a command completes after it was issued");
        state.seen = state.seen.max(index);
        self.free.push(client);
        if let Some(keys) = &mut self.keys {
            state.chain.advance(&[]);
            let (position, result) = (
                state.position(sequence, index),
                keys.on_put(client, outcome),
            );
            return self.on_key(Kind::Write, position, result, (issued_ns, now_ns));
        }
        if let Some(queues) = &mut self.queues {
            // The chain only counts the commands here.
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
            if !self.reads_session
                && let Ok(appended) = Appended::decode(output)
            {
                let total = appended.total.get();
                self.note_seen(position.group, ObservedTotal { index, total });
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
            return self.on_key(Kind::Read, position, result, (read.issued_ns, now_ns));
        }
        let Outcome::Done(output) = outcome else {
            self.errors.reads += u64::from(self.is_measured(read.issued_ns));
            return;
        };
        state.seen = state.seen.max(index);
        let position = state.position(SequenceNumber::new(state.issued), index);
        if self.reads_session {
            let tally = Tally::decode(output).map_or(u64::MAX, |tally| tally.count.get());
            self.check.on_tally(position, tally, read.completed);
        } else {
            let total = GrandTotal::decode(output).map_or(0, |answer| answer.total.get());
            let seen = ObservedTotal { index, total };
            if self.requires_newest {
                self.check.on_total(position, seen, read.seen);
            }
            self.note_seen(position.group, seen);
        }
        self.record(Kind::Read, (read.issued_ns, now_ns));
    }

    fn on_key(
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

    /// Records the sends that were given up before they left, with the time that they had waited.
    pub(crate) fn count_unsent(&mut self, pacer: &mut Pacer, now_ns: u64) {
        while let Some(intent) = pacer.take_given_up() {
            if intent.intended_ns >= self.measured_from_ns
                && let Some(recorder) = &mut self.recorder
            {
                recorder.record_unanswered(intent.kind, now_ns.saturating_sub(intent.intended_ns));
            }
        }
    }

    /// Records everything that was not answered, with its age, at the end of the run.
    pub(crate) fn give_up(&mut self, now_ns: u64) {
        let Some(mut recorder) = self.recorder.take() else {
            return;
        };
        let age_ns = |issued_ns: &u64| {
            (*issued_ns >= self.measured_from_ns).then(|| now_ns.saturating_sub(*issued_ns))
        };
        let writes = self.clients.iter().flat_map(|client| &client.writes_ns);
        for age_ns in writes.filter_map(age_ns) {
            recorder.record_unanswered(Kind::Write, age_ns);
        }
        let reads = self.reads.iter().flatten().map(|read| &read.issued_ns);
        for age_ns in reads.filter_map(age_ns) {
            recorder.record_unanswered(Kind::Read, age_ns);
        }
        self.recorder = Some(recorder);
    }

    fn note_seen(&mut self, group: GroupId, seen: ObservedTotal) {
        let known = self.group_seen.entry(group).or_default();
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
