//! Sends each query to a node that can answer it: over the connection of its session, to the leader of its group, or to
//! any member.

use super::Protocol;
use super::Timer;
use super::completion::{Completion, Outcome};
use super::number::Number;
use crate::options::ReadFrom;
use crate::protocol::ConnectionId;
use crate::protocol::QueryKey;
use crate::protocol::SessionKey;
use crate::protocol::events::Stream;
use crate::protocol::state::inbox::HeldAnswer;
use crate::protocol::state::session::Binding;
use margay_types::Rules;
use margay_types::{GroupId, Index, NodeId, SequenceNumber};
use margay_wire::client::LooseCommand;
use margay_wire::client::{Answer, Attachment, Query, QueryLevel, Response};
use margay_wire::{Code, Refusal};

/// The present destination of a query.
enum Route {
    On(ConnectionId, Attachment, Index),
    Wait,
    /// The map does not contain this group.
    NoGroup,
    Gone,
}

impl Route {
    /// The route of a query without a session.
    const fn alone(connection: ConnectionId) -> Self {
        Self::On(connection, Attachment::NONE, Index::ZERO)
    }
}

impl Protocol {
    /// Sends a query, or queues it until what is missing is there.
    pub(super) fn send_query(&mut self, key: QueryKey) {
        let Some(query) = self.queries.get_mut(key) else {
            return;
        };
        if query.sent_on.is_some() {
            return;
        }
        let (session, group) = (query.session, query.group);
        let (passed_over, turn) = (query.passed_over, query.turn);
        let tried = query.backoff.failures() as usize;
        let (is_command, issued) = (query.is_command, query.behind);
        let read_from = if is_command {
            ReadFrom::Leader
        } else {
            self.options.read_from
        };
        let route = match (session, read_from) {
            (Some(session), _) => self.route_in_session(session, issued),
            (None, ReadFrom::Leader) => self.route_alone(group, key.slot),
            (None, ReadFrom::Followers | ReadFrom::Any) => {
                self.route_to_member(group, passed_over, (turn, key.slot, tried))
            }
        };
        match route {
            Route::On(connection, ..) if is_command => self.send_loose(key, connection),
            Route::On(connection, attachment, seen) => {
                let Some(query) = self.queries.get_mut(key) else {
                    return;
                };
                query.sent_on = Some(connection);
                let number = Number::of_query(key.slot, key.generation);
                let payload = core::mem::take(&mut query.payload);
                let (operation, level) = (query.operation, query.level);
                let asked = Query {
                    attachment,
                    group,
                    operation,
                    level,
                    seen,
                    issued,
                    payload: &payload,
                };
                self.write(connection, |out| asked.write(out, number.pack()));
                if let Some(query) = self.queries.get_mut(key) {
                    query.payload = payload;
                }
            }
            // The queries of a session are sent when it is bound, and in its turn.
            Route::Wait if session.is_some() => {}
            Route::Wait => self.queries.waiting.push(key),
            Route::NoGroup if self.router.is_deleted(group) => {
                self.finish_query_refused(key, Refusal::NotFound);
            }
            Route::NoGroup => self.await_group(key),
            Route::Gone => self.finish_query_refused(key, Refusal::UnknownSession),
        }
    }

    /// Sends a command of level `None`. A server that does not know the frame would close the connection.
    fn send_loose(&mut self, key: QueryKey, connection: ConnectionId) {
        if self
            .link(connection)
            .is_some_and(|link| link.protocol < Rules::EVENTS.number())
        {
            return self.finish_query_refused(key, Refusal::VersionRefused);
        }
        let Some(command) = self.queries.get_mut(key) else {
            return;
        };
        command.sent_on = Some(connection);
        let (group, payload) = (command.group, &command.payload.clone());
        let number = Number::of_query(key.slot, key.generation).pack();
        self.write(connection, |out| {
            LooseCommand { group, payload }.write(out, number)
        });
    }

    /// The last command that a query must see, if it is asked now; 0 for none.
    pub(super) fn issued_before(
        &self,
        session: Option<SessionKey>,
        level: QueryLevel,
    ) -> SequenceNumber {
        let session = session.filter(|_| level != QueryLevel::Causal);
        let session = session.and_then(|key| self.sessions.get(key));
        SequenceNumber::new(session.map_or(0, |it| it.sequencer.next().number() - 1))
    }

    fn route_in_session(&self, key: SessionKey, issued: SequenceNumber) -> Route {
        let Some(session) = self.sessions.get(key) else {
            return Route::Gone;
        };
        match session.binding {
            // At the leader it would wait, too, in a place that the queries of other clients need.
            Binding::Bound(..) if session.sequencer.is_unsent(issued) && self.awaits_turn(key) => {
                Route::Wait
            }
            Binding::Bound(connection, attachment) => {
                Route::On(connection, attachment, session.seen)
            }
            Binding::Unbound | Binding::Waiting | Binding::Asked(_) => Route::Wait,
        }
    }

    fn route_alone(&mut self, group: GroupId, slot: u32) -> Route {
        let Some(node) = self.router.target(group) else {
            return Route::NoGroup;
        };
        self.connected_to(node, group, slot)
            .map_or(Route::Wait, Route::alone)
    }

    /// A newer map may have the group. The client asks for one at intervals, and not again as soon as one has arrived.
    /// Otherwise a request would always be open, and callers could never tell that the map is up to date.
    fn await_group(&mut self, key: QueryKey) {
        self.queries.waiting.push(key);
        if self.queries.map_again_at_ns > self.now_ns {
            return;
        }
        let due_ns = self.now_ns + self.options.retry_ns_max;
        self.queries.map_again_at_ns = due_ns;
        self.timers.insert((due_ns, Timer::Queries));
        self.want_newer_map();
    }

    /// Finds a member with a ready connection: the one whose turn it is, or the next one. The member that could not
    /// answer comes last. Members without a connection are dialed and passed over.
    fn route_to_member(
        &mut self,
        group: GroupId,
        passed_over: Option<NodeId>,
        (turn, slot, tried): (usize, u32, usize),
    ) -> Route {
        if self.router.members(group).is_empty() {
            return Route::NoGroup;
        }
        let spared = self.spared_leader(group, tried);
        let last = [passed_over, spared];
        let is_other = |node: &&NodeId| !last.contains(&Some(**node));
        let others = self.router.members(group).iter().filter(is_other).count();
        // Only the last node that refused is passed over. Without this shift, two nodes could refuse in turns.
        let turn = turn.wrapping_add(tried / others.max(1));
        for at in 0..others {
            let place = turn.wrapping_add(at) % others;
            let mut nodes = self.router.members(group).iter().filter(is_other);
            let node = nodes.nth(place).copied();
            if let Some(connection) = node.and_then(|node| self.connected_to(node, group, slot)) {
                return Route::alone(connection);
            }
        }
        passed_over
            .and_then(|node| self.connected_to(node, group, slot))
            .map_or(Route::Wait, Route::alone)
    }

    /// The leader, if it should not answer. `None` when all other members refused or cannot be reached.
    fn spared_leader(&self, group: GroupId, tried: usize) -> Option<NodeId> {
        let leader = match self.options.read_from {
            ReadFrom::Followers => self.router.leader(group)?,
            ReadFrom::Leader | ReadFrom::Any => return None,
        };
        let members = self.router.members(group);
        let mut others = members.iter().filter(|node| **node != leader);
        let is_left = others.any(|node| !self.has_failed(*node, group));
        (is_left && tried + 1 < members.len()).then_some(leader)
    }

    /// The connection to the group's shard on this node. Dials it if it is not ready.
    fn connected_to(&mut self, node: NodeId, group: GroupId, slot: u32) -> Option<ConnectionId> {
        let shard = self.router.shard(node, group);
        let link = self.shard_link(node, shard, slot);
        let connection = self.ready(link);
        if connection.is_none() {
            self.want_link(link);
        }
        connection
    }

    /// Sends the queries of a session that is now bound, or has had its turn.
    pub(super) fn send_queries_of(&mut self, session: SessionKey) {
        for key in self.queries.of_session(session) {
            if !self.queries.is_resting(key) {
                self.send_query(key);
            }
        }
    }

    /// Tries to send the queries without a session that wait for a connection or a map.
    pub(super) fn send_waiting_queries(&mut self) {
        if self.queries.waiting.is_empty() {
            return;
        }
        for key in core::mem::take(&mut self.queries.waiting) {
            self.send_query(key);
        }
    }

    pub(super) fn on_query_answer(&mut self, number: Number, response: Response<'_>) {
        let key = QueryKey {
            slot: number.slot,
            generation: number.query_generation(),
        };
        if self.queries.get_mut(key).is_none() {
            return;
        }
        match response.answer {
            Answer::Done(output) => {
                let query = self.queries.get_mut(key);
                if let Some((owner, behind)) = query.and_then(|it| Some((it.session?, it.behind)))
                    && let Some(session) = self.sessions.get_mut(owner)
                {
                    session.seen = session.seen.max(response.head.index);
                    let (index, events) = (response.head.index, response.head.events);
                    let is_early = events > session.events_passed()
                        || behind >= session.sequencer.acknowledged_below();
                    if is_early || !session.inbox.answers.is_empty() {
                        let output = output.to_vec();
                        session.inbox.answers.push_back(HeldAnswer {
                            query: key,
                            index,
                            events,
                            behind,
                            output,
                        });
                        return self.deliver(owner, Stream::Open);
                    }
                }
                self.completions
                    .push_answer(key, response.head.index, output);
                self.queries.remove(key);
            }
            Answer::Refused(refusal) => self.on_query_refused(key, refusal),
        }
    }

    fn on_query_refused(&mut self, key: QueryKey, refusal: Refusal) {
        // A command may be what has stopped the machine. Each copy of it would need a skip.
        let is_transient = match refusal.code() == Code::StoppedMachine {
            true => self.queries.get_mut(key).is_some_and(|it| !it.is_command),
            false => refusal.is_transient(),
        };
        if !is_transient {
            if refusal.code() == Code::NotFound
                && let Some(query) = self.queries.get_mut(key)
            {
                self.router.on_deleted(query.group);
            }
            self.finish_query_refused(key, refusal);
            return;
        }
        let Some(query) = self.queries.get_mut(key) else {
            return;
        };
        let Some(connection) = query.sent_on.take() else {
            return;
        };
        let (session, group) = (query.session, query.group);
        let node = self.node_of(connection);
        if let Some(query) = self.queries.get_mut(key) {
            query.passed_over = node;
        }
        if let Some(hint) = refusal.leader_hint() {
            self.follow_hint(group, hint, node);
        } else if refusal.code() == Code::UnknownGroup {
            self.on_group_absent(group, node);
        }
        let moves = refusal.leader_hint().is_some()
            || matches!(refusal.code(), Code::UnknownAttachment | Code::UnknownGroup);
        if let Some(session) = session.filter(|_| moves) {
            let is_bound_there = self
                .sessions
                .get(session)
                .is_some_and(|session| session.connection() == Some(connection));
            if is_bound_there {
                self.rebind_later(session, 0);
            }
        }
        let least_ns = u64::from(refusal.retry_after_ms().unwrap_or(0)) * 1_000_000;
        self.repeat_query_later(key, least_ns);
    }

    fn repeat_query_later(&mut self, key: QueryKey, least_ns: u64) {
        let bounds = self.retry_bounds();
        let Some(query) = self.queries.get_mut(key) else {
            return;
        };
        query.sent_on = None;
        let is_first = query.backoff.failures() == 0;
        let delay_ns = query.backoff.delay_ns(&mut self.random, bounds, least_ns);
        if is_first && least_ns == 0 {
            self.send_query(key);
            return;
        }
        self.queries.rest(key, self.now_ns + delay_ns);
    }

    /// Sends the queries whose pause is over.
    pub(super) fn send_rested_queries(&mut self) {
        while let Some(key) = self.queries.take_rested(self.now_ns) {
            self.send_query(key);
        }
    }

    pub(super) fn finish_query_refused(&mut self, key: QueryKey, refusal: Refusal) {
        let outcome = Outcome::Refused(refusal);
        self.completions.push(Completion::Query {
            query: key,
            index: Index::ZERO,
            outcome,
        });
        self.queries.remove(key);
    }

    /// A connection is gone. Its unanswered queries are sent elsewhere.
    pub(super) fn on_query_link_lost(&mut self, connection: ConnectionId) {
        for key in self.queries.keys() {
            let was_there = self
                .queries
                .get_mut(key)
                .is_some_and(|query| query.sent_on == Some(connection));
            if was_there {
                self.repeat_query_later(key, 0);
            }
        }
        self.send_waiting_queries();
    }

    /// A session is lost. Its queries are refused for the same reason.
    pub(super) fn fail_queries_of(&mut self, session: SessionKey, refusal: Refusal) {
        for key in self.queries.of_session(session) {
            self.finish_query_refused(key, refusal);
        }
    }

    /// Abandons the queries whose deadline has passed. Returns the earliest deadline of the others.
    pub(super) fn expire_queries(&mut self) -> u64 {
        let mut earliest_ns = u64::MAX;
        for key in self.queries.keys() {
            let Some(query) = self.queries.get_mut(key) else {
                continue;
            };
            if query.deadline_ns > self.now_ns {
                earliest_ns = earliest_ns.min(query.deadline_ns);
                continue;
            }
            let owner = query.session;
            self.completions
                .push(Completion::QueryTimedOut { query: key });
            self.queries.remove(key);
            if let Some(owner) = owner
                && let Some(session) = self.sessions.get_mut(owner)
            {
                session.inbox.answers.retain(|held| held.query != key);
                // Other answers may have waited only for this one.
                self.deliver(owner, Stream::Open);
            }
        }
        earliest_ns
    }
}
