//! Tracks the open calls of a client, and answers each call when its result is known.
//!
//! `Protocol`, the client's I/O-free state machine, reports results as *completions* and does not know who waits for
//! them. The table passes each call to the protocol, keeps the channel to the caller, and sends the matching completion
//! there. A call waits for the cluster map (the list of nodes, keyspaces and Raft groups), for a session to open or
//! close, or for the outcome of a command or a query.

use super::limits::{ENDED_SESSIONS_MAX, MAP_CALLS_MAX, QUERIES_MAX, SESSIONS_MAX};
use super::map_call::MapCall;
use super::request::{Command, ReleaseHook, Result, SessionGuard};
use super::session_calls::SessionCalls;
use crate::calls::answer::{AnswerSender, Ticket};
use crate::calls::event_subscribers::EventSubscribers;
use crate::calls::fate::Fate;
use crate::calls::mailbox::EventReader;
use crate::error::{ClientError, SubmitError};
use crate::protocol::QueryKey;
use crate::protocol::SessionKey;
use crate::protocol::{Completion, Protocol, Question};
use crate::strategy::{ReadAt, Strategy};
use margay_types::{GroupId, Index};
use margay_wire::Refusal;
use margay_wire::admin::{Map, SlotMap};
use std::collections::{BTreeMap, VecDeque};

/// Whether an iteration of the driver's event loop changed anything. The *driver* is the thread or task that does the
/// client's I/O. After an `Idle` iteration, it sleeps until a request, a socket or a deadline wakes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Idle,
    Made,
}

impl Progress {
    /// Returns `Made` if either value is `Made`.
    pub(crate) fn or(self, other: Self) -> Self {
        if self == Self::Made { self } else { other }
    }
}

/// A call that waits for the result of a query. It is also used for two other requests that the protocol treats like
/// queries: a command without a session, and a request for a group's `Identity`.
struct QueryCall {
    /// Whether the request is a command without a session. Unlike a query, such a command may change the state.
    is_sessionless_command: bool,
    group: GroupId,
    answer: AnswerSender<Fate>,
}

/// The open calls of one client.
pub(super) struct CallTable {
    /// The node addresses that the user gave, for error messages.
    addresses: String,
    /// The calls that wait for a cluster map.
    map_calls: Vec<MapCall>,
    sessions: BTreeMap<SessionKey, SessionCalls>,
    queries: BTreeMap<QueryKey, QueryCall>,
    /// The sessions that were lost (ended without being closed by this client), each with the reason, oldest first. A
    /// session is removed when its last handle is dropped, or when the list is full.
    ended: VecDeque<(SessionKey, Refusal)>,
    /// A lower bound on the deadlines that `on_time` enforces. The deadlines of queries and of commands in flight are
    /// not included, because the protocol enforces them.
    deadline_ns: u64,
}

impl Drop for CallTable {
    /// Reports an unknown outcome for each unanswered command without a session. If its channel were simply dropped,
    /// the caller would conclude that the command was never sent.
    fn drop(&mut self) {
        let calls = core::mem::take(&mut self.queries).into_values();
        for call in calls.filter(|it| it.is_sessionless_command) {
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
            map_calls: Vec::new(),
            sessions: BTreeMap::new(),
            queries: BTreeMap::new(),
            ended: VecDeque::new(),
            deadline_ns: u64::MAX,
        }
    }

    /// Returns the time by which [`Self::on_time`] must be called again.
    pub(super) const fn due_ns(&self) -> u64 {
        self.deadline_ns
    }

    /// Returns whether all sessions have ended, and no caller still waits for a call in `queries`.
    pub(super) fn is_drained(&self) -> bool {
        let is_awaited = |call: &QueryCall| !call.answer.is_closed();
        self.sessions.is_empty() && !self.queries.values().any(is_awaited)
    }

    /// Handles a call for the cluster map. Answers at once if the current map contains `keyspace`. Otherwise, or if
    /// `keyspace` is `None`, requests a newer map and answers later. Fails the call if `MAP_CALLS_MAX` calls are
    /// already waiting.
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
        if self.map_calls.len() >= MAP_CALLS_MAX {
            answer.send(Err(SubmitError::QueueFull.into()));
            return;
        }
        let call = MapCall::begin(protocol, deadline_ns, answer);
        self.deadline_ns = self.deadline_ns.min(call.due_ns());
        self.map_calls.push(call);
    }

    /// Starts to open a session. Fails the call if the client has too many sessions, or if `strategy` directs reads to
    /// a node that has no replica of the group.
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

    /// Sends a query. Fails the call in these cases:
    ///
    /// * The query's session is gone.
    /// * The query is too large.
    /// * Too many queries are unanswered.
    /// * The query has no session, and is addressed to a node that has no replica of the group.
    pub(super) fn ask(
        &mut self,
        protocol: &mut Protocol,
        question: Question,
        strategy: Strategy,
        bytes: &[u8],
        answer: AnswerSender<Fate>,
    ) {
        let bytes_max = protocol.command_bytes_max();
        let missing_session = question
            .session
            .filter(|session| !self.sessions.contains_key(session));
        let error = if let Some(session) = missing_session {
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
            subscribers.stop_buffering();
        }
        let group = question.group;
        let key = protocol.ask_as(question, strategy, |out| out.extend_from_slice(bytes));
        self.queries.insert(
            key,
            QueryCall {
                is_sessionless_command: false,
                group,
                answer,
            },
        );
    }

    /// Asks a group for its `Identity`, and whether its log has reached `index`. The identity distinguishes the group
    /// from other groups that had the same id.
    pub(super) fn ask_identity(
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
                is_sessionless_command: false,
                group,
                answer,
            },
        );
    }

    /// Submits a command in a session. Fails the call if the command is too large or the session is gone.
    pub(super) fn submit(
        &mut self,
        protocol: &mut Protocol,
        session: SessionKey,
        command: Command,
    ) {
        let Some(calls) = self.sessions.get_mut(&session) else {
            // If the group was deleted, report that. For any other reason, report `NotOpen`, which tells the caller
            // that a new session could still run the command.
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

    /// Submits a command without a session (consistency level `None`). Such a command may be applied more than once.
    pub(super) fn submit_sessionless(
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
                is_sessionless_command: true,
                group,
                answer,
            },
        );
    }

    /// Returns a new reader of a session's events, or `NotOpen` if the session has not opened or is gone.
    pub(super) fn events(&mut self, session: SessionKey) -> Result<EventReader> {
        self.subscribers(session)
            .map(EventSubscribers::subscribe)
            .ok_or(SubmitError::NotOpen.into())
    }

    fn subscribers(&mut self, session: SessionKey) -> Option<&mut EventSubscribers> {
        self.sessions.get_mut(&session)?.subscribers.as_mut()
    }

    /// Cancels a command whose outcome is not known yet.
    pub(super) fn cancel(
        &mut self,
        protocol: &mut Protocol,
        session: SessionKey,
        call: &Ticket<Fate>,
    ) {
        if let Some(calls) = self.sessions.get_mut(&session) {
            calls.cancel(session, protocol, call);
            calls.submit_waiting(session, protocol);
        }
    }

    /// Closes a session, and answers when the session has ended. Succeeds at once if the session is already gone.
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
        calls.add_close_waiter(deadline_ns, answer);
        calls.close(ClientError::TimedOut);
        calls.submit_waiting(session, protocol);
    }

    /// Returns why a session was lost, or `None` if no loss is recorded for it.
    pub(super) fn ended(&self, session: SessionKey) -> Option<Refusal> {
        let mut ended = self.ended.iter();
        let found = ended.find(|(ended, _)| *ended == session);
        found.map(|(_, refusal)| *refusal)
    }

    /// Called when the last handle of a session was dropped. Closes the session, and discards any recorded reason for
    /// its loss.
    pub(super) fn release(&mut self, protocol: &mut Protocol, session: SessionKey) {
        self.ended.retain(|(ended, _)| *ended != session);
        if let Some(calls) = self.sessions.get_mut(&session) {
            calls.close(ClientError::TimedOut);
            calls.submit_waiting(session, protocol);
        }
    }

    /// Closes all sessions.
    pub(super) fn close_all(&mut self, protocol: &mut Protocol) {
        for (session, calls) in &mut self.sessions {
            calls.close(ClientError::TimedOut);
            calls.submit_waiting(*session, protocol);
        }
    }

    /// Answers the calls for which the protocol has a result. Also updates the status of each session that its group
    /// has just confirmed as alive, or that was suspended for lack of such confirmations.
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
        for call in self
            .map_calls
            .extract_if(.., |call| call.can_be_answered(protocol))
        {
            call.send_answer(protocol, &self.addresses);
            progress = Progress::Made;
        }
        progress
    }

    /// Handles the protocol's next completion. Returns `Idle` if there is none.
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
                self.record_loss(session, refusal);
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
                    calls.on_completed(sequence, fate, || {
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
                    calls.on_overdue(sequence, why, refusal);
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

    /// Removes a session that has ended, and answers its remaining calls. `refusal` is `None` after a requested close.
    fn end(&mut self, session: SessionKey, refusal: Option<Refusal>) {
        if let Some(calls) = self.sessions.remove(&session) {
            calls.end(refusal);
        }
    }

    /// Records why a session was lost, because a handle of the session may ask for the reason later.
    fn record_loss(&mut self, session: SessionKey, refusal: Refusal) {
        if self.ended.len() >= ENDED_SESSIONS_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back((session, refusal));
    }

    /// Fails the overdue calls among those that wait in this table: for a map, for a session to open or close, or for a
    /// command to be sent.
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
        for mut call in core::mem::take(&mut self.map_calls) {
            call.on_time(now_ns);
            if call.due_ns() <= now_ns || call.can_be_answered(protocol) {
                call.send_answer(protocol, &self.addresses);
            } else {
                earliest_ns = earliest_ns.min(call.due_ns());
                self.map_calls.push(call);
            }
        }
        self.deadline_ns = earliest_ns;
    }
}

/// Returns the most specific error for a request to `group` that has timed out. If the nodes at all known addresses
/// refuse this client (see `Protocol::stranger`), the error is that refusal.
fn timeout_error(protocol: &Protocol, group: GroupId) -> ClientError {
    if let Some(refusal) = protocol.stranger() {
        return ClientError::Refused(refusal);
    }
    match protocol.map() {
        // While a newer map has been requested, the group may still turn out to exist.
        Some(map) if map.group(group).is_none() && !protocol.is_map_wanted() => {
            ClientError::NoGroup(group)
        }
        Some(_) | None => ClientError::TimedOut,
    }
}

/// Returns an error if `read_at` names a node which, according to the cluster map, has no replica of `group`.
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
    // The map may be out of date. Refresh it, so that a later call succeeds if the node has gained a replica.
    protocol.refresh_map();
    Some(ClientError::NoReplica { node, group })
}
