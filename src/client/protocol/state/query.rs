//! Stores the queries that have not completed. A query changes nothing, so it can be resent until its deadline. A few
//! other requests that may be repeated are stored here too (see `QueryKind`).

use crate::protocol::keys::{ConnectionId, QueryKey, SessionKey};
use crate::protocol::state::backoff::Backoff;
use crate::protocol::state::buffers::Buffers;
use crate::strategy::ReadAt;
use margay_types::{GroupId, Index, NodeId, OperationId, SequenceNumber};
use margay_wire::client::QueryLevel;
use std::collections::BTreeSet;

/// The end of a query's backoff is rounded up to a multiple of this time.
const RETRY_STEP_NS: u64 = 5_000_000;

/// The parameters of a query, without its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    /// The session of the query, if any. A query of a session never sees an older state than the session has already
    /// seen.
    pub session: Option<SessionKey>,
    /// The group that answers.
    pub group: GroupId,
    /// The id of the query's operation in the group's state machine.
    pub operation: OperationId,
    /// How fresh the answer must be.
    pub level: QueryLevel,
    /// The time at which the query is abandoned, or `u64::MAX` for never.
    pub deadline_ns: u64,
}

impl Question {
    /// Returns a question without a session, and with the default consistency level.
    pub(crate) fn sessionless(group: GroupId, operation: OperationId, deadline_ns: u64) -> Self {
        Self {
            session: None,
            group,
            operation,
            level: QueryLevel::default(),
            deadline_ns,
        }
    }
}

/// The kind of request to send. Requests of all these kinds may be repeated, so all are stored as queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueryKind {
    Query,
    /// A query with a bound on staleness, in milliseconds.
    Recent(u32),
    /// A long poll: the replica waits briefly for an entry after this index to be applied, and then answers.
    Later(Index),
    /// A command without a session (consistency level `None`).
    Loose,
    /// A request for the group's `Identity`. The answer also shows whether the group has reached this index.
    Identify(Index),
}

/// A query that has not completed. It has no answer yet, or its answer is held in its session's `Inbox`.
#[derive(Debug)]
pub(crate) struct PendingQuery {
    pub(crate) session: Option<SessionKey>,
    pub(crate) group: GroupId,
    pub(crate) level: QueryLevel,
    pub(crate) kind: QueryKind,
    /// The replica that should answer, if the query has no session.
    pub(crate) read_at: ReadAt,
    pub(crate) operation: OperationId,
    pub(crate) payload: Vec<u8>,
    pub(crate) deadline_ns: u64,
    /// An arbitrary number that selects which member is asked first, to spread the load.
    pub(crate) rotation: usize,
    /// The connection on which the query was sent, or `None` while it waits to be sent.
    pub(crate) sent_on: Option<ConnectionId>,
    /// The last command of the session that must complete before this query, or 0. It is fixed when the query is
    /// submitted.
    pub(crate) after_command: SequenceNumber,
    /// The last node that refused the query. If the query may go to any of several members, the others are asked first.
    pub(crate) refused_by: Option<NodeId>,
    pub(crate) backoff: Backoff,
    /// The query is not sent again before this time.
    pub(crate) retry_at_ns: u64,
}

/// The queries of a client, by slot.
#[derive(Debug)]
pub(crate) struct Queries {
    /// For each slot, its generation (the number of times that it was freed), and its query.
    slots: Vec<(u32, Option<PendingQuery>)>,
    /// The slots that hold no query.
    free: Vec<u32>,
    buffers: Buffers,
    /// The queries of sessions, by session.
    by_session: BTreeSet<(SessionKey, QueryKey)>,
    /// The queries without a session that wait for a connection, or for a newer map of the cluster.
    pub(crate) waiting: Vec<QueryKey>,
    /// The queries that are backing off, ordered by the end of their pause. The end times are rounded, so that many
    /// queries share one wake-up.
    paused: BTreeSet<(u64, QueryKey)>,
    /// Before this time, a query does not cause another map request, even if the map lacks its group.
    pub(crate) next_map_request_ns: u64,
}

impl Queries {
    pub(crate) const fn new() -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
            buffers: Buffers::new(),
            by_session: BTreeSet::new(),
            waiting: Vec::new(),
            paused: BTreeSet::new(),
            next_map_request_ns: 0,
        }
    }

    /// Returns an empty buffer for a payload.
    pub(crate) fn buffer(&mut self) -> Vec<u8> {
        self.buffers.take()
    }

    pub(crate) fn insert(&mut self, query: PendingQuery) -> QueryKey {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push((0, None));
            u32::try_from(self.slots.len() - 1).expect("a client has fewer queries than 2^22")
        });
        let (generation, entry) = &mut self.slots[slot as usize];
        let session = query.session;
        *entry = Some(query);
        let key = QueryKey {
            slot,
            generation: *generation,
        };
        self.by_session
            .extend(session.map(|session| (session, key)));
        key
    }

    /// Returns the keys of a session's queries.
    pub(crate) fn of_session(&self, session: SessionKey) -> Vec<QueryKey> {
        let first = QueryKey {
            slot: 0,
            generation: 0,
        };
        // This range starts at the session's first query. Despite its name, it has nothing to do with commands.
        let after_command = self.by_session.range((session, first)..);
        let owned = after_command.take_while(|(owner, _)| *owner == session);
        owned.map(|(_, key)| *key).collect()
    }

    pub(crate) fn get_mut(&mut self, key: QueryKey) -> Option<&mut PendingQuery> {
        let (generation, query) = self.slots.get_mut(key.slot as usize)?;
        query.as_mut().filter(|_| *generation == key.generation)
    }

    pub(crate) fn remove(&mut self, key: QueryKey) {
        if self.get_mut(key).is_none() {
            return;
        }
        let (generation, query) = &mut self.slots[key.slot as usize];
        *generation += 1;
        self.free.push(key.slot);
        if let Some(query) = query.take() {
            self.paused.remove(&(query.retry_at_ns, key));
            if let Some(session) = query.session {
                self.by_session.remove(&(session, key));
            }
            self.buffers.put(query.payload);
        }
    }

    /// Pauses a query until `until_ns`, rounded up to a multiple of `RETRY_STEP_NS`.
    pub(crate) fn pause(&mut self, key: QueryKey, until_ns: u64) {
        let until_ns = until_ns.next_multiple_of(RETRY_STEP_NS);
        if let Some(query) = self.get_mut(key) {
            query.retry_at_ns = until_ns;
            self.paused.insert((until_ns, key));
        }
    }

    /// Returns whether the query is paused.
    pub(crate) fn is_paused(&self, key: QueryKey) -> bool {
        let entry_of_slot = self.slots.get(key.slot as usize);
        let query = entry_of_slot.and_then(|(_, query)| query.as_ref());
        // No check of the generation is needed: a newer query in the same slot has a different key in `paused`.
        query.is_some_and(|query| self.paused.contains(&(query.retry_at_ns, key)))
    }

    /// Returns when the next pause ends, or `u64::MAX` if no query is paused.
    pub(crate) fn next_retry_ns(&self) -> u64 {
        self.paused
            .first()
            .map_or(u64::MAX, |(until_ns, _)| *until_ns)
    }

    /// Unpauses and returns the next query whose pause has ended.
    pub(crate) fn take_due_retry(&mut self, now_ns: u64) -> Option<QueryKey> {
        let (until_ns, key) = self.paused.first().copied()?;
        if until_ns > now_ns {
            return None;
        }
        self.paused.remove(&(until_ns, key));
        Some(key)
    }

    /// Returns whether any query is in flight on this connection. A query whose answer has arrived but is still held
    /// counts too.
    pub(crate) fn has_any_sent_on(&self, connection: ConnectionId) -> bool {
        let mut queries = self.slots.iter().filter_map(|(_, query)| query.as_ref());
        queries.any(|query| query.sent_on == Some(connection))
    }

    /// Returns the group of each query, and the connection on which the query was sent.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (GroupId, Option<ConnectionId>)> {
        let queries = self.slots.iter().filter_map(|(_, query)| query.as_ref());
        queries.map(|query| (query.group, query.sent_on))
    }

    /// Returns the keys of all queries, in the order of their slots.
    pub(crate) fn keys(&self) -> Vec<QueryKey> {
        (0_u32..)
            .zip(&self.slots)
            .filter_map(|(slot, (generation, query))| {
                query.as_ref().map(|_| QueryKey {
                    slot,
                    generation: *generation,
                })
            })
            .collect()
    }
}
