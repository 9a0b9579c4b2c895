//! Replays the committed log of a group through a separate model, and compares the responses that clients received with
//! those of the model.
//!
//! Comparing replicas with each other cannot reveal a bug that all of them share. The model therefore has its own
//! implementation of sessions, of exactly-once commands, and of the machines that the simulated clients use. It
//! measures time in *log time*, the replicated clock whose value each entry carries.
//!
//! Each response names a log index. A command that was answered with index `i` must be in the log at `i`, take effect
//! there, and have the model's output. A query that saw index `i` must have the result that the model gives after `i`.
//!
//! `users::history` checks the real-time order of these indexes as the responses arrive. Together, the two checks show
//! that all responses fit one sequential execution. No acknowledged command is missing, and none took effect twice.
//!
//! This file also checks that sessions do not expire too early.

use crate::checkers::agreement::{KnownEntry, ObservedGroup};
use crate::checkers::events::EventModel;
use crate::checkers::kept_entries::KeeperModel;
use crate::users::history::{AnsweredQuery, ClientQuery, DoneCommand, GroupHistory};
use crate::users::workload::{MachineKind, bench_output};
use margay_machine::{CommandView, Settings};
use margay_raft::EntryKind;
use margay_resources::bench;
use margay_resources::map::{
    CompareAndSet, Compared, Delete, ENTRY_OVERHEAD_BYTES, Found, Full, Limits, Put, Written,
};
use margay_types::{Index, LogTime, Rules, SequenceNumber, SessionId, Term};
use std::collections::BTreeMap;

/// How much earlier than its timeout a session may expire. Each jump of a node's clock can advance log time by a few
/// heartbeat intervals, which makes sessions age faster.
const CLOCK_JUMP_ALLOWANCE_NS: u64 = 500_000_000;
/// The operation number that marks a command as abandoned. Such a command only uses up its sequence number.
const SKIP: u16 = u16::MAX;

/// The model's state of a session.
#[derive(Debug)]
struct ModelSession {
    /// The id of the client that owns the session.
    client: [u8; 16],
    timeout_ns: u64,
    last_active: LogTime,
    /// The sequence number of the last applied command.
    applied: SequenceNumber,
    /// The number of the session's commands that the counting machines (`bench` and `Publisher`) have applied.
    count: u64,
    /// The running hash of the commands that `count` counts.
    hash: u64,
}

/// The state of a group, computed from its log alone.
#[derive(Debug)]
struct Model {
    kind: MachineKind,
    sessions: BTreeMap<SessionId, ModelSession>,
    /// For each client id, the highest attempt number among its requests to open a session.
    attempts: BTreeMap<[u8; 16], u64>,
    /// The cluster version under which the group runs.
    rules: Rules,
    /// The log time of the last entry.
    time: LogTime,
    /// The earliest time from which a session's timeout counts. It gives all sessions more time after an election: the
    /// first entry of a term may raise it to that entry's time.
    timeout_start_min: LogTime,
    /// The log time at which the latest term began.
    term_start: LogTime,
    /// The number of commands that the counting machines (`bench` and `Publisher`) have applied.
    total: u64,
    /// The version and the value of each key, if the machine is `map`.
    keys: BTreeMap<Vec<u8>, (u64, Vec<u8>)>,
    /// The size limits, if the machine is `map`.
    limits: Limits,
    /// The expected events. Only the machine `Publisher` sends any to clients.
    events: EventModel,
    /// The model of a machine that keeps log entries as part of its state. `None` for other machines.
    keeper: Option<KeeperModel>,
}

/// A command that took effect in the model, with its output.
struct Effect {
    session: SessionId,
    sequence: SequenceNumber,
    output: Vec<u8>,
}

/// Replays the committed log in `observed` through a model of the machine `kind`, and checks the responses and events
/// in `history` against the model.
///
/// # Errors
/// Returns a description of the first violation.
pub fn replay(
    kind: MachineKind,
    observed: &ObservedGroup,
    history: &GroupHistory,
) -> Result<(), String> {
    let mut model = Model {
        kind,
        sessions: BTreeMap::new(),
        attempts: BTreeMap::new(),
        rules: observed.first_rules.unwrap_or(Rules::FIRST),
        time: LogTime::ZERO,
        timeout_start_min: LogTime::ZERO,
        term_start: LogTime::ZERO,
        total: 0,
        keys: BTreeMap::new(),
        limits: Limits::default(),
        events: EventModel::default(),
        keeper: kind.keeper().map(KeeperModel::new),
    };
    let mut queries: Vec<&AnsweredQuery> = history.queries.iter().collect();
    queries.sort_by_key(|query| query.index);
    let mut queries = queries.into_iter().peekable();
    // A replica that has applied no entry may already answer queries that have weak consistency and no session.
    while let Some(query) = queries.next_if(|query| query.index == Index::ZERO) {
        model.check_query(query)?;
    }
    let mut commands = history.commands.iter().peekable();
    let mut expected = Index::ZERO.next();
    for (index, term) in &observed.committed {
        if *index != expected {
            return Err(format!("no replica was seen to commit index {expected}"));
        }
        expected = index.next();
        let Some(entry) = observed.entries.get(&(*index, *term)) else {
            return Err(format!(
                "no log was seen with the committed entry {index} of term {term}"
            ));
        };
        let before = proposed_expiries(entry, &model);
        let effect = model.apply(*index, entry)?;
        if let Some(keeper) = &model.keeper {
            keeper.check_live_parts(*index, &observed.kept)?;
        }
        for ended in before
            .iter()
            .filter(|it| !model.sessions.contains_key(&it.0))
        {
            let term_age_ns = entry.log_time.since_ns(model.term_start);
            check_expiry(*index, *term, *ended, term_age_ns, observed, history)?;
        }
        if let Some((_, answered)) = commands.next_if(|(at, _)| *at == index) {
            check_command(*index, answered, effect.as_ref())?;
        }
        while let Some(query) = queries.next_if(|query| query.index == *index) {
            model.check_query(query)?;
        }
    }
    if let Some((index, _)) = commands.next() {
        return Err(format!("the command answered at {index} is not in the log"));
    }
    match queries.next() {
        Some(query) => Err(format!(
            "a query saw index {}, which was never committed",
            query.index
        )),
        None => model.events.check(&history.deliveries),
    }
}

/// Checks that the entry at `index` did not expire a session too early. There are two conditions:
///
/// * The leader had not heard from the session for the length of its timeout.
/// * The client no longer relied on the session being open.
///
/// Both must hold at the time at which the entry was proposed, which is the earliest time at which it could be applied.
/// `term_age_ns` is the log time from the start of the term to the entry.
fn check_expiry(
    index: Index,
    term: Term,
    (session, timeout_ns): (SessionId, u64),
    term_age_ns: u64,
    observed: &ObservedGroup,
    history: &GroupHistory,
) -> Result<(), String> {
    // Skip the first condition while the term is younger than the timeout. During that period, a session may expire
    // once the log shows no activity for twice its timeout, even if a leader has heard from it without logging that.
    if let Some(silence_ns) = observed.silences.get(&(index, term, session))
        && term_age_ns >= timeout_ns
        && silence_ns + CLOCK_JUMP_ALLOWANCE_NS < timeout_ns
    {
        return Err(format!(
            "session {session} expired at {index}; a leader had heard it {} ms before, and its timeout is {} ms",
            silence_ns / 1_000_000,
            timeout_ns / 1_000_000
        ));
    }
    let proposed_ns = observed.proposed_ns.get(&(index, term));
    match proposed_ns.zip(history.open_until_ns.get(&session)) {
        Some((proposed_ns, until_ns)) if proposed_ns < until_ns => Err(format!(
            "session {session} expired at {index}, {} ms before its client counted it as suspended",
            (until_ns - proposed_ns) / 1_000_000
        )),
        Some(_) | None => Ok(()),
    }
}

/// Returns the open sessions that `entry` proposes to expire, each with its timeout in nanoseconds.
fn proposed_expiries(entry: &KnownEntry, model: &Model) -> Vec<(SessionId, u64)> {
    if entry.kind != EntryKind::Expire {
        return Vec::new();
    }
    let ids = (0..entry.payload.len() / 8).map(|at| read_u64(&entry.payload, 8 * at));
    let known = ids.filter_map(|id| {
        let id = SessionId::new(id);
        Some((id, model.sessions.get(&id)?.timeout_ns))
    });
    known.collect()
}

fn check_command(
    index: Index,
    answered: &DoneCommand,
    effect: Option<&Effect>,
) -> Result<(), String> {
    let Some(effect) = effect else {
        return Err(format!(
            "command {} of session {} was answered at {index}, where it had no effect",
            answered.sequence, answered.session
        ));
    };
    if (effect.session, effect.sequence) != (answered.session, answered.sequence) {
        return Err(format!(
            "command {} of session {} was answered at {index}, where {} of {} stands",
            answered.sequence, answered.session, effect.sequence, effect.session
        ));
    }
    if effect.output == answered.output {
        return Ok(());
    }
    Err(format!(
        "command {} of session {} at {index} was answered {:?}; the model says {:?} (bench: {:?}, {:?})",
        answered.sequence,
        answered.session,
        answered.output,
        effect.output,
        bench_output(&answered.output),
        bench_output(&effect.output)
    ))
}

impl Model {
    /// Applies a committed entry. Returns an `Effect` if the entry is a command that took effect.
    ///
    /// The payload of an `Expire` entry is a list of 8-byte session ids. That of a `Refresh` entry (which logs
    /// keep-alives) has 24 bytes per session: the id is at offset 0, and the number of the last received event at
    /// offset 16.
    fn apply(&mut self, index: Index, entry: &KnownEntry) -> Result<Option<Effect>, String> {
        let (now, payload) = (entry.log_time, entry.payload.as_slice());
        self.events.begin_entry(index, now);
        if let Some(keeper) = &mut self.keeper {
            keeper.begin_entry(now);
        }
        let before = std::mem::replace(&mut self.time, now);
        match entry.kind {
            EntryKind::NoOp => {
                self.term_start = now;
                if self.rules < Rules::READERS || now > before {
                    self.timeout_start_min = now;
                }
                Ok(None)
            }
            EntryKind::CommandPlain | EntryKind::CommandKeeping => {
                self.command(index, now, payload)
            }
            EntryKind::Open => {
                self.open(index, now, payload);
                Ok(None)
            }
            EntryKind::Close => {
                self.end(SessionId::new(read_u64(payload, 0)));
                Ok(None)
            }
            EntryKind::Expire => {
                for at in 0..payload.len() / 8 {
                    self.expire(now, SessionId::new(read_u64(payload, 8 * at)));
                }
                Ok(None)
            }
            EntryKind::Refresh => {
                for at in 0..payload.len() / 24 {
                    let id = SessionId::new(read_u64(payload, 24 * at));
                    self.events.on_received(id, read_u64(payload, 24 * at + 16));
                    if let Some(session) = self.sessions.get_mut(&id) {
                        session.last_active = session.last_active.max(now);
                    }
                }
                Ok(None)
            }
            EntryKind::Settings => {
                if let Some(settings) = Settings::decode(payload) {
                    self.rules = settings.rules;
                    self.limits = postcard::from_bytes(settings.options).unwrap_or(self.limits);
                }
                Ok(None)
            }
            EntryKind::Configuration | EntryKind::Tick | EntryKind::Checkpoint => Ok(None),
            EntryKind::Skip => Err(format!(
                "nobody in this world appends {:?} entries",
                entry.kind
            )),
        }
    }

    /// Applies a request to open a session, which replaces the client's previous session. Opens nothing if the client
    /// has already made this attempt or a later one.
    ///
    /// The payload holds the client id (16 bytes), the attempt number (8 bytes) and the timeout in milliseconds (4
    /// bytes).
    fn open(&mut self, index: Index, now: LogTime, payload: &[u8]) {
        let mut client = [0; 16];
        client.copy_from_slice(&payload[..16]);
        let attempt = read_u64(payload, 16);
        let timeout_ms = read_u64(payload, 24) & u64::from(u32::MAX);
        if let Some(known) = self.attempts.get(&client).filter(|it| **it >= attempt) {
            // A repeated request to open a session shows that the client is alive, so it counts as activity.
            let is_active = *known == attempt && self.rules > Rules::FIRST;
            let own = self.sessions.values_mut().find(|it| it.client == client);
            if let Some(session) = own.filter(|_| is_active) {
                session.last_active = session.last_active.max(now);
            }
            return;
        }
        self.attempts.insert(client, attempt);
        if let Some((&replaced, _)) = self.sessions.iter().find(|(_, it)| it.client == client) {
            self.end(replaced);
        }
        self.events
            .on_opened(SessionId::new(index.number()), timeout_ms * 1_000_000);
        let session = ModelSession {
            client,
            timeout_ns: timeout_ms * 1_000_000,
            last_active: now,
            applied: SequenceNumber::new(0),
            count: 0,
            hash: 0,
        };
        self.sessions
            .insert(SessionId::new(index.number()), session);
    }

    fn end(&mut self, id: SessionId) {
        if self.sessions.remove(&id).is_some() {
            self.events.on_ended(id);
            if let Some(keeper) = &mut self.keeper {
                keeper.on_ended(id);
            }
        }
    }

    /// Ends a session if the log shows no activity for its timeout. While the term is younger than the timeout, the
    /// session must have been inactive for twice as long.
    fn expire(&mut self, now: LogTime, id: SessionId) {
        let has_timed_out = |session: &ModelSession| {
            let silence_ns = now.since_ns(session.last_active.max(self.timeout_start_min));
            let is_term_old = now.since_ns(self.term_start) >= session.timeout_ns;
            silence_ns >= session.timeout_ns * if is_term_old { 1 } else { 2 }
        };
        if self.sessions.get(&id).is_some_and(has_timed_out) {
            self.end(id);
        }
    }

    /// Applies a command entry. Returns `None` if the command has no open session, is not the next in its session's
    /// sequence, or was abandoned.
    fn command(
        &mut self,
        index: Index,
        now: LogTime,
        payload: &[u8],
    ) -> Result<Option<Effect>, String> {
        let command = CommandView::decode(payload)
            .map_err(|error| format!("the command at {index} does not decode: {error}"))?;
        let Some(id) = command.session else {
            return Ok(None);
        };
        let Some(session) = self.sessions.get_mut(&id) else {
            return Ok(None);
        };
        session.last_active = session.last_active.max(now);
        self.events
            .on_received(id, command.events_received.unwrap_or(0));
        if command.sequence != session.applied.next() {
            return Ok(None);
        }
        session.applied = command.sequence;
        if command.operation.number() == SKIP {
            return Ok(None);
        }
        if self.kind == MachineKind::Publisher {
            self.events.on_command(id, command.bytes);
        }
        let operation = command.operation.number();
        let undecodable = |error| format!("the operation at {index} does not decode: {error}");
        let output = match self.kind {
            MachineKind::Bench | MachineKind::Publisher => {
                self.total += 1;
                session.count += 1;
                session.hash = bench::next_hash(session.hash, command.bytes);
                let numbers = [session.count, session.hash, self.total];
                numbers
                    .iter()
                    .flat_map(|number| number.to_le_bytes())
                    .collect()
            }
            MachineKind::Map => self
                .map_command(index.number(), operation, command.bytes)
                .map_err(undecodable)?,
            MachineKind::Keeper(_) => (self.keeper.as_mut())
                .expect("a keeper has its model")
                .on_command((index, now, id), operation, command.bytes)
                .map_err(undecodable)?,
        };
        Ok(Some(Effect {
            session: id,
            sequence: command.sequence,
            output,
        }))
    }

    /// Sets a key of the `map` machine, unless that would grow the state beyond its size limit.
    fn set(&mut self, key: &[u8], version: u64, value: &[u8]) -> Result<(), Full> {
        let size =
            |key: &[u8], value: &[u8]| (key.len() + value.len()) as u64 + ENTRY_OVERHEAD_BYTES;
        let state_bytes = self
            .keys
            .iter()
            .map(|(key, (_, value))| size(key, value))
            .sum();
        let (before, after) = (
            self.keys.get(key).map_or(0, |it| size(key, &it.1)),
            size(key, value),
        );
        let state_bytes_max = self.limits.state_bytes_max;
        if after > before && state_bytes - before + after > state_bytes_max {
            return Err(Full {
                state_bytes,
                state_bytes_max,
            });
        }
        self.keys.insert(key.to_vec(), (version, value.to_vec()));
        Ok(())
    }

    /// Applies a command of the `map` machine, and returns its encoded output. Operation 1 is a put, 2 is a delete, and
    /// any other is a compare-and-set. A value that is written gets the version `version`.
    fn map_command(
        &mut self,
        version: u64,
        operation: u16,
        bytes: &[u8],
    ) -> Result<Vec<u8>, postcard::Error> {
        let known = |model: &Self, key: &[u8]| model.keys.get(key).map(|(version, _)| *version);
        match operation {
            1 => {
                let put: Put<'_> = postcard::from_bytes(bytes)?;
                let replaced = known(self, put.key);
                postcard::to_allocvec(
                    &self
                        .set(put.key, version, put.value)
                        .map(|()| Written { version, replaced }),
                )
            }
            2 => {
                let delete: Delete<'_> = postcard::from_bytes(bytes)?;
                let removed = self.keys.remove(delete.key).map(|(version, _)| version);
                postcard::to_allocvec(&removed)
            }
            _ => {
                let set: CompareAndSet<'_> = postcard::from_bytes(bytes)?;
                let found = known(self, set.key);
                if found != set.expected {
                    return postcard::to_allocvec(&Compared::Differs { version: found });
                }
                postcard::to_allocvec(
                    &self
                        .set(set.key, version, set.value)
                        .map_or_else(Compared::Full, |()| Compared::Set { version }),
                )
            }
        }
    }

    fn check_query(&self, query: &AnsweredQuery) -> Result<(), String> {
        let expected = match &query.query {
            ClientQuery::Total => self.total.to_le_bytes().to_vec(),
            ClientQuery::Mine => {
                let session = query.session.and_then(|id| self.sessions.get(&id));
                let (count, hash) = session.map_or((0, 0), |it| (it.count, it.hash));
                [count.to_le_bytes(), hash.to_le_bytes()].concat()
            }
            ClientQuery::Get(key) => {
                let found = self.keys.get(key).map(|(version, value)| Found {
                    version: *version,
                    value,
                });
                let found = self.keeper.as_ref().map_or(found, |it| it.get(key));
                postcard::to_allocvec(&found).expect("plain data encodes")
            }
        };
        if query.output == expected {
            return Ok(());
        }
        Err(format!(
            "{:?} of session {:?} at index {} was answered {:?}; the model says {expected:?}",
            query.query, query.session, query.index, query.output
        ))
    }
}

fn read_u64(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}
