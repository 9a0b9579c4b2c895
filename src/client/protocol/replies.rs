//! Handles the responses to queries, and the deadlines of queries.
//!
//! An answer completes its query. In a session, the answer is held until the session's earlier commands and events
//! (messages from the state machine) have been delivered. After a temporary refusal or a lost connection, the query is
//! retried, possibly at another node.

use super::Protocol;
use super::completion::{Completion, Outcome};
use super::request_number::RequestNumber;
use crate::protocol::events::StreamState;
use crate::protocol::keys::{ConnectionId, QueryKey, SessionKey};
use crate::protocol::state::inbox::HeldAnswer;
use crate::protocol::state::query::QueryKind;
use crate::strategy::ReadAt;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, SequenceNumber};
use margay_wire::client::{Answer, Response, ResponseHead};
use margay_wire::{Code, Refusal};

impl Protocol {
    pub(super) fn on_query_answer(
        &mut self,
        connection: ConnectionId,
        number: RequestNumber,
        response: Response<'_>,
    ) {
        let key = QueryKey {
            slot: number.slot,
            generation: number.query_generation(),
        };
        // Ignore the response if the query has completed, or no longer waits for this connection.
        let query = self.queries.get_mut(key);
        let Some(query) = query.filter(|it| it.sent_on == Some(connection)) else {
            return;
        };
        match (response.answer, query.session) {
            (Answer::Done(output), Some(owner)) => {
                let after_command = query.after_command;
                self.on_session_answer(key, owner, after_command, response.head, output);
            }
            (Answer::Done(output), None) => {
                let (group, kind, read_at) = (query.group, query.kind, query.read_at);
                if !matches!(kind, QueryKind::Identify(_)) {
                    self.record_answer_index(group, response.head.index);
                }
                // To send later queries to a follower, the client must know which member is the leader. The answer has
                // only the term, so the client may have to request the cluster's map.
                if read_at == ReadAt::Follower
                    && self.router.claim_leader_lookup(group, response.head.term)
                {
                    self.want_map();
                }
                self.finish_query(key, response.head.index, output);
            }
            (Answer::Refused(refusal), _) => self.on_query_refused(key, refusal),
        }
    }

    /// Handles the answer to a query of the session `owner`. Retries the query if the answer reflects an older state
    /// than the previous answer did.
    ///
    /// Otherwise delivers the answer, or holds it until these have been delivered:
    ///
    /// * the session's commands up to the number `after_command`,
    /// * its events up to the number `events`, and
    /// * the answers that are already held.
    fn on_session_answer(
        &mut self,
        key: QueryKey,
        owner: SessionKey,
        after_command: SequenceNumber,
        ResponseHead { index, events, .. }: ResponseHead,
        output: &[u8],
    ) {
        let Some(session) = self.sessions.get_mut(owner) else {
            return;
        };
        let is_stale = index < session.last_answer_index;
        let is_stale = is_stale && !mutant::is(Mutant::ReadGoesBack);
        if is_stale {
            return self.retry_query(key, 0);
        }
        session.last_answer_index = index;
        session.seen = session.seen.max(index);
        let must_wait = events > session.events_delivered()
            || after_command >= session.sequencer.acknowledged_below();
        if !must_wait && session.inbox.answers.is_empty() {
            return self.finish_query(key, index, output);
        }
        session.inbox.answers.push_back(HeldAnswer {
            query: key,
            index,
            events,
            after_command,
            output: output.to_vec(),
        });
        self.expect_events(owner, events);
        self.deliver(owner, StreamState::Open);
    }

    fn finish_query(&mut self, key: QueryKey, index: Index, output: &[u8]) {
        self.completions.push_query_output(key, index, output);
        self.queries.remove(key);
    }

    fn on_query_refused(&mut self, key: QueryKey, refusal: Refusal) {
        if let Some(session) = self.session_if_at_reader(key)
            && (refusal.is_transient() || refusal.code() == Code::StoppedMachine)
        {
            return self.leave_reader(session);
        }
        // If the state machine has stopped, a query is retried, but a command without a session (`Loose`) is not. That
        // command may itself have stopped the machine, and a retry could add another copy of it to the log.
        let is_transient = match refusal.code() == Code::StoppedMachine {
            true => self
                .queries
                .get_mut(key)
                .is_some_and(|it| it.kind != QueryKind::Loose),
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
            query.refused_by = node;
        }
        if let Some(hint) = refusal.leader_hint() {
            self.follow_hint(group, hint, node);
        } else if refusal.code() == Code::UnknownGroup {
            self.on_group_absent(group, node);
        }
        // The replica may be waiting for a minimum log index that the application has required (`token_floors`). That
        // wait may never end if an operator has forced the group to recover, and the entry was discarded. A newer map
        // of the cluster would show such a recovery.
        if refusal.code() == Code::NotReady && self.token_floors.contains_key(&group) {
            self.want_map();
        }
        let must_rebind = refusal.leader_hint().is_some()
            || matches!(refusal.code(), Code::UnknownAttachment | Code::UnknownGroup);
        if let Some(session) = session.filter(|_| must_rebind) {
            let is_bound_there = self
                .sessions
                .get(session)
                .is_some_and(|session| session.connection() == Some(connection));
            if is_bound_there {
                self.unbind_and_retry(session, 0);
            }
        }
        let delay_ns_min = u64::from(refusal.retry_after_ms().unwrap_or(0)) * 1_000_000;
        self.retry_query(key, delay_ns_min);
    }

    /// Returns the session of a query, if the query was sent to that session's read replica. A read replica answers the
    /// session's queries in place of the leader.
    fn session_if_at_reader(&mut self, key: QueryKey) -> Option<SessionKey> {
        let query = self.queries.get_mut(key)?;
        let (session, sent_on) = (query.session?, query.sent_on?);
        (self.sessions.get(session)?.reader()?.connection == sent_on).then_some(session)
    }

    /// Resends a query after a backoff of at least `delay_ns_min`. The first retry is immediate if `delay_ns_min` is 0.
    fn retry_query(&mut self, key: QueryKey, delay_ns_min: u64) {
        let bounds = self.retry_bounds();
        let Some(query) = self.queries.get_mut(key) else {
            return;
        };
        query.sent_on = None;
        let is_first_retry = query.backoff.failures() == 0;
        let delay_ns = query
            .backoff
            .next_delay_ns(&mut self.random, bounds, delay_ns_min);
        if is_first_retry && delay_ns_min == 0 {
            self.send_query(key);
            return;
        }
        self.queries.pause(key, self.now_ns + delay_ns);
    }

    /// Resends the queries whose backoff has ended.
    pub(super) fn send_due_retries(&mut self) {
        while let Some(key) = self.queries.take_due_retry(self.now_ns) {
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

    /// Retries the unanswered queries of a connection that has ended.
    pub(super) fn on_query_link_lost(&mut self, connection: ConnectionId) {
        for key in self.queries.keys() {
            let was_sent_there = self
                .queries
                .get_mut(key)
                .is_some_and(|query| query.sent_on == Some(connection));
            if was_sent_there {
                self.retry_query(key, 0);
            }
        }
        self.send_waiting_queries();
    }

    /// Completes all queries of an ended session with the refusal that ended the session.
    pub(super) fn fail_queries_of(&mut self, session: SessionKey, refusal: Refusal) {
        for key in self.queries.of_session(session) {
            self.finish_query_refused(key, refusal);
        }
    }

    /// Abandons the queries whose deadline has passed. Returns the earliest deadline of the others, or `u64::MAX`.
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
                self.deliver(owner, StreamState::Open);
            }
        }
        earliest_ns
    }
}
