//! The open calls of a client: each waits for a map, a session, or the outcome of a command or a query.

use super::limits::{ENDED_SESSIONS_MAX, MAP_CALLS_MAX, QUERIES_MAX, SESSIONS_MAX};
use super::map_call::MapCall;
use super::request::{Command, ReleaseHook, Result, SessionGuard};
use super::session_calls::SessionCalls;
use crate::calls::answer::{AnswerSender, Ticket};
use crate::calls::event_subscribers::EventSubscribers;
use crate::calls::fate::Fate;
use crate::calls::mailbox::EventReader;
use crate::error::{ClientError, SubmitError, no_replica};
use crate::protocol::QueryKey;
use crate::protocol::SessionKey;
use crate::protocol::{Completion, Protocol, Question};
use crate::strategy::{ReadAt, Strategy};
use margay_types::{GroupId, Index};
use margay_wire::Refusal;
use margay_wire::admin::{Map, SlotMap};
use std::collections::{BTreeMap, VecDeque};

/// Whether a turn changed anything. If not, the driver sleeps: everything that can cause a change wakes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Idle,
    Made,
}

impl Progress {
    pub(crate) fn and(self, other: Self) -> Self {
        if self == Self::Made { self } else { other }
    }
}

/// A call that waits for the answer to a query.
struct QueryCall {
    /// It is a command without a session, and so may change something.
    is_loose: bool,
    group: GroupId,
    answer: AnswerSender<Fate>,
}

/// The calls of one client.
pub(super) struct CallTable {
    /// The addresses that the user gave, for error texts.
    addresses: String,
    maps: Vec<MapCall>,
    sessions: BTreeMap<SessionKey, SessionCalls>,
    queries: BTreeMap<QueryKey, QueryCall>,
    /// The reasons of lost sessions that may still have a handle, oldest first.
    ended: VecDeque<(SessionKey, Refusal)>,
    /// Lower bound of the deadlines that the protocol does not track.
    deadline_ns: u64,
}

impl Drop for CallTable {
    /// A caller whose answer is only dropped concludes that its command was never sent.
    fn drop(&mut self) {
        let calls = core::mem::take(&mut self.queries).into_values();
        for call in calls.filter(|it| it.is_loose) {
            let why = "the client ended before the answer arrived".to_owned();
            call.answer
                .send(Fate::Unknown(ClientError::OutcomeUnknown(why)));
        }
    }
}

impl CallTable {
    pub(super) const fn new(addresses: String) -> Self {
        Self {
            addresses,
            maps: Vec::new(),
            sessions: BTreeMap::new(),
            queries: BTreeMap::new(),
            ended: VecDeque::new(),
            deadline_ns: u64::MAX,
        }
    }

    /// The latest time for the next call of [`Self::on_time`].
    pub(super) const fn due_ns(&self) -> u64 {
        self.deadline_ns
    }

    /// Whether all sessions have ended and no call waits for an answer.
    pub(super) fn is_settled(&self) -> bool {
        let is_awaited = |call: &QueryCall| !call.answer.is_closed();
        self.sessions.is_empty() && !self.queries.values().any(is_awaited)
    }

    /// Answers with the present map if it has the requested keyspace. Otherwise waits for a newer one.
    pub(super) fn map(
        &mut self,
        protocol: &mut Protocol,
        keyspace: Option<&str>,
        deadline_ns: u64,
        answer: AnswerSender<Result<SlotMap>>,
    ) {
        let has_keyspace = |map: &Map| keyspace.is_some_and(|name| map.keyspace(name).is_some());
        if protocol.map().is_some_and(has_keyspace)
            && let Some(map) = protocol.slot_map()
        {
            answer.send(Ok(map));
            return;
        }
        if self.maps.len() >= MAP_CALLS_MAX {
            answer.send(Err(SubmitError::QueueFull.into()));
            return;
        }
        let call = MapCall::begin(protocol, deadline_ns, answer);
        self.deadline_ns = self.deadline_ns.min(call.due_ns());
        self.maps.push(call);
    }

    /// Opens a session, unless there are too many.
    pub(super) fn open(
        &mut self,
        protocol: &mut Protocol,
        group: GroupId,
        strategy: Strategy,
        deadline_ns: u64,
        release: ReleaseHook,
        answer: AnswerSender<Result<SessionGuard>>,
    ) {
        if self.sessions.len() >= SESSIONS_MAX {
            answer.send(Err(SubmitError::QueueFull.into()));
            return;
        }
        if let Some(error) = missing_replica_error(protocol, group, strategy.read_at) {
            return answer.send(Err(error));
        }
        let key = protocol.open_session_as(group, strategy);
        self.deadline_ns = self.deadline_ns.min(deadline_ns);
        let calls = SessionCalls::opening(group, strategy, deadline_ns, release, answer);
        self.sessions.insert(key, calls);
    }

    /// Asks a query. Refuses one that is too large, or whose session is gone.
    pub(super) fn ask(
        &mut self,
        protocol: &mut Protocol,
        question: Question,
        strategy: Strategy,
        bytes: &[u8],
        answer: AnswerSender<Fate>,
    ) {
        let bytes_max = protocol.command_bytes_max();
        let gone = question
            .session
            .filter(|session| !self.sessions.contains_key(session));
        let error = if let Some(session) = gone {
            let why = self.ended(session);
            Some(ClientError::Refused(why.unwrap_or(Refusal::UnknownSession)))
        } else if bytes.len() > bytes_max {
            let bytes = bytes.len();
            Some(SubmitError::TooLarge { bytes, bytes_max }.into())
        } else if self.queries.len() >= QUERIES_MAX {
            Some(SubmitError::QueueFull.into())
        } else if question.session.is_none() {
            missing_replica_error(protocol, question.group, strategy.read_at)
        } else {
            None
        };
        if let Some(error) = error {
            answer.send(Fate::NotSent(error));
            return;
        }
        if let Some(subscribers) = question.session.and_then(|it| self.subscribers(it)) {
            subscribers.on_call();
        }
        let group = question.group;
        let key = protocol.ask_as(question, strategy, |out| out.extend_from_slice(bytes));
        self.queries.insert(
            key,
            QueryCall {
                is_loose: false,
                group,
                answer,
            },
        );
    }

    /// Asks a group for its identity.
    pub(super) fn identify(
        &mut self,
        protocol: &mut Protocol,
        group: GroupId,
        index: Index,
        read_at: ReadAt,
        deadline_ns: u64,
        answer: AnswerSender<Fate>,
    ) {
        if self.queries.len() >= QUERIES_MAX {
            return answer.send(Fate::NotSent(SubmitError::QueueFull.into()));
        }
        let key = protocol.identify((group, index), read_at, deadline_ns);
        self.queries.insert(
            key,
            QueryCall {
                is_loose: false,
                group,
                answer,
            },
        );
    }

    /// Submits a command. Refuses one that is too large, or whose session is gone.
    pub(super) fn submit(
        &mut self,
        protocol: &mut Protocol,
        session: SessionKey,
        command: Command,
    ) {
        let Some(calls) = self.sessions.get_mut(&session) else {
            // After any other end, a new session could take the command.
            let deleted = self.ended(session).filter(|why| *why == Refusal::NotFound);
            let error = deleted.map_or(SubmitError::NotOpen.into(), ClientError::Refused);
            command.answer.send(Fate::NotSent(error));
            return;
        };
        let (bytes, bytes_max) = (command.bytes.len(), protocol.command_bytes_max());
        if bytes > bytes_max {
            let too_large = SubmitError::TooLarge { bytes, bytes_max };
            command.answer.send(Fate::NotSent(too_large.into()));
            return;
        }
        self.deadline_ns = self.deadline_ns.min(command.deadline_ns);
        calls.submit(command);
        calls.submit_waiting(session, protocol);
    }

    /// Submits a command of level `None`.
    pub(super) fn submit_loose(
        &mut self,
        protocol: &mut Protocol,
        group: GroupId,
        command: Command,
    ) {
        let answer = command.answer;
        if self.queries.len() >= QUERIES_MAX {
            return answer.send(Fate::NotSent(SubmitError::QueueFull.into()));
        }
        let key = protocol.submit_loose(group, command.operation, command.deadline_ns, |out| {
            out.extend_from_slice(&command.bytes)
        });
        self.queries.insert(
            key,
            QueryCall {
                is_loose: true,
                group,
                answer,
            },
        );
    }

    /// A new reader of a session's events.
    pub(super) fn events(&mut self, session: SessionKey) -> Result<EventReader> {
        self.subscribers(session)
            .map(EventSubscribers::subscribe)
            .ok_or(SubmitError::NotOpen.into())
    }

    fn subscribers(&mut self, session: SessionKey) -> Option<&mut EventSubscribers> {
        self.sessions.get_mut(&session)?.subscribers.as_mut()
    }

    /// Cancels a command whose outcome is not known yet.
    pub(super) fn give_up(
        &mut self,
        protocol: &mut Protocol,
        session: SessionKey,
        call: &Ticket<Fate>,
    ) {
        if let Some(calls) = self.sessions.get_mut(&session) {
            calls.give_up(session, protocol, call);
            calls.submit_waiting(session, protocol);
        }
    }

    /// Closes a session. Succeeds if the session is already gone.
    pub(super) fn close(
        &mut self,
        protocol: &mut Protocol,
        session: SessionKey,
        deadline_ns: u64,
        answer: AnswerSender<Result<()>>,
    ) {
        let Some(calls) = self.sessions.get_mut(&session) else {
            answer.send(Ok(()));
            return;
        };
        self.deadline_ns = self.deadline_ns.min(deadline_ns);
        calls.await_end(deadline_ns, answer);
        calls.close(ClientError::TimedOut);
        calls.submit_waiting(session, protocol);
    }

    /// Why a session was lost; `None` if it was not lost.
    pub(super) fn ended(&self, session: SessionKey) -> Option<Refusal> {
        let mut ended = self.ended.iter();
        let found = ended.find(|(ended, _)| *ended == session);
        found.map(|(_, refusal)| *refusal)
    }

    /// Closes a session that has no handle any more.
    pub(super) fn release(&mut self, protocol: &mut Protocol, session: SessionKey) {
        self.ended.retain(|(ended, _)| *ended != session);
        if let Some(calls) = self.sessions.get_mut(&session) {
            calls.close(ClientError::TimedOut);
            calls.submit_waiting(session, protocol);
        }
    }

    /// Closes all sessions.
    pub(super) fn release_all(&mut self, protocol: &mut Protocol) {
        for (session, calls) in &mut self.sessions {
            calls.close(ClientError::TimedOut);
            calls.submit_waiting(*session, protocol);
        }
    }

    /// Passes the protocol's completions on to the calls.
    pub(super) fn deliver(&mut self, protocol: &mut Protocol) -> Progress {
        let mut progress = Progress::Idle;
        while self.deliver_one(protocol) == Progress::Made {
            progress = Progress::Made;
        }
        while let Some(session) = protocol.next_changed() {
            if let Some(calls) = self.sessions.get_mut(&session) {
                calls.on_changed(session, protocol);
            }
        }
        for call in self.maps.extract_if(.., |call| call.is_settled(protocol)) {
            call.end(protocol, &self.addresses);
            progress = Progress::Made;
        }
        progress
    }

    fn deliver_one(&mut self, protocol: &mut Protocol) -> Progress {
        let Some(completion) = protocol.next_completion() else {
            return Progress::Idle;
        };
        match completion {
            Completion::Opened { session, id } => {
                if let Some(calls) = self.sessions.get_mut(&session) {
                    calls.on_opened(session, id, protocol);
                }
            }
            Completion::NotOpened { session, refusal } => self.end(session, Some(refusal)),
            Completion::Lost { session, refusal } => {
                self.note_lost(session, refusal);
                self.end(session, Some(refusal));
            }
            Completion::Closed { session } => self.end(session, None),
            Completion::Command {
                session,
                sequence,
                index,
                outcome,
            } => {
                let fate = Fate::of(index, outcome);
                if let Some(calls) = self.sessions.get_mut(&session) {
                    calls.on_decided(sequence, fate, || {
                        !protocol.take_unreceived(session, sequence)
                    });
                    calls.submit_waiting(session, protocol);
                }
            }
            Completion::Pending { session, sequence } => {
                let why = protocol.obstacle(session);
                let why = why.unwrap_or_else(|| "not answered in time".to_owned());
                if let Some(calls) = self.sessions.get_mut(&session) {
                    let refusal = protocol.give_up_for_space(session, sequence);
                    calls.on_pending(sequence, why, refusal);
                }
            }
            Completion::Query {
                query,
                index,
                outcome,
            } => {
                let fate = Fate::of(index, outcome);
                if let Some(call) = self.queries.remove(&query) {
                    call.answer.send(fate);
                }
            }
            Completion::QueryTimedOut { query } => {
                if let Some(call) = self.queries.remove(&query) {
                    let why = timeout_error(protocol, call.group);
                    call.answer.send(Fate::NotSent(why));
                }
            }
            Completion::Event {
                session,
                number,
                index,
                payload,
            } => {
                if let Some(subscribers) = self.subscribers(session) {
                    subscribers.on_event(number, index, payload);
                }
            }
        }
        Progress::Made
    }

    fn end(&mut self, session: SessionKey, refusal: Option<Refusal>) {
        if let Some(calls) = self.sessions.remove(&session) {
            calls.end(refusal);
        }
    }

    /// Remembers the reason, because a handle of the session may ask for it.
    fn note_lost(&mut self, session: SessionKey, refusal: Refusal) {
        if self.ended.len() >= ENDED_SESSIONS_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back((session, refusal));
    }

    /// Ends calls whose deadline has passed and whose request was not sent.
    pub(super) fn on_time(&mut self, protocol: &mut Protocol, now_ns: u64) {
        if self.deadline_ns > now_ns {
            return;
        }
        let mut earliest_ns = u64::MAX;
        for (session, calls) in &mut self.sessions {
            let why = timeout_error(protocol, calls.group());
            earliest_ns = earliest_ns.min(calls.expire(now_ns, &why));
            calls.submit_waiting(*session, protocol);
        }
        for mut call in core::mem::take(&mut self.maps) {
            call.on_time(now_ns);
            if call.due_ns() <= now_ns || call.is_settled(protocol) {
                call.end(protocol, &self.addresses);
            } else {
                earliest_ns = earliest_ns.min(call.due_ns());
                self.maps.push(call);
            }
        }
        self.deadline_ns = earliest_ns;
    }
}

/// Why a request to a group was not sent in time.
fn timeout_error(protocol: &Protocol, group: GroupId) -> ClientError {
    if let Some(refusal) = protocol.stranger() {
        return ClientError::Refused(refusal);
    }
    match protocol.map() {
        // A newer map was requested, and the group may be in it.
        Some(map) if map.group(group).is_none() && !protocol.is_map_wanted() => {
            ClientError::NoGroup(group)
        }
        Some(_) | None => ClientError::TimedOut,
    }
}

/// The error if the program has named a node to read at, and the map shows that it has no replica of the group.
fn missing_replica_error(
    protocol: &mut Protocol,
    group: GroupId,
    read_at: ReadAt,
) -> Option<ClientError> {
    let ReadAt::Node(node) = read_at else {
        return None;
    };
    if protocol.map()?.group(group)?.members.contains(&node) {
        return None;
    }
    // The next call may then find that it has got one.
    protocol.refresh_map();
    Some(no_replica(node, group))
}
