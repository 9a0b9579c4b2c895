//! The queries that are not answered yet. They change nothing, so they can be sent again to any node until their
//! deadline.

use crate::protocol::keys::{ConnectionId, QueryKey, SessionKey};
use crate::protocol::state::backoff::Backoff;
use crate::protocol::state::buffers::Buffers;
use crate::strategy::ReadAt;
use margay_types::{GroupId, Index, NodeId, OperationId, SequenceNumber};
use margay_wire::client::QueryLevel;
use std::collections::BTreeSet;

/// Pauses end at multiples of this.
const RETRY_STEP_NS: u64 = 5_000_000;

/// A query for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    /// The session that asks. Its queries never see an older state than it has already seen.
    pub session: Option<SessionKey>,
    /// The group that answers.
    pub group: GroupId,
    /// The query's id in the group's machine.
    pub operation: OperationId,
    /// How fresh the answer must be.
    pub level: QueryLevel,
    /// When to abandon the query; `u64::MAX` for never.
    pub deadline_ns: u64,
}

impl Question {
    /// A question without a session, of the default level.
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

/// The frame that is sent. All may be repeated, so all are kept as queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueryKind {
    Query,
    /// A query with a bound on staleness, in milliseconds.
    Recent(u32),
    /// A query that waits briefly for an entry after this index.
    Later(Index),
    /// A command of level `None`.
    Loose,
    /// The question to which history the group belongs, and whether it has reached this index.
    Identify(Index),
}

/// A query that has no answer yet.
#[derive(Debug)]
pub(crate) struct PendingQuery {
    pub(crate) session: Option<SessionKey>,
    pub(crate) group: GroupId,
    pub(crate) level: QueryLevel,
    pub(crate) kind: QueryKind,
    /// Where it is answered, if it has no session.
    pub(crate) read_at: ReadAt,
    pub(crate) operation: OperationId,
    pub(crate) payload: Vec<u8>,
    pub(crate) deadline_ns: u64,
    /// The number of this query in the client. It determines which member is asked first.
    pub(crate) turn: usize,
    /// The connection on which it was sent; `None` while it waits.
    pub(crate) sent_on: Option<ConnectionId>,
    /// The last command of its session whose answer must come before this one. It is fixed when the program asks.
    pub(crate) behind: SequenceNumber,
    /// The last node that could not answer. Other nodes are asked first.
    pub(crate) passed_over: Option<NodeId>,
    pub(crate) backoff: Backoff,
    /// The query is not sent again before this time.
    pub(crate) retry_at_ns: u64,
}

/// The queries of a client, by slot.
#[derive(Debug)]
pub(crate) struct Queries {
    slots: Vec<(u32, Option<PendingQuery>)>,
    free: Vec<u32>,
    buffers: Buffers,
    /// The queries of sessions, by session.
    of_sessions: BTreeSet<(SessionKey, QueryKey)>,
    /// The queries without a session that wait for a connection or a map.
    pub(crate) waiting: Vec<QueryKey>,
    /// The queries that pause after a refusal, by the end of the pause. Ends are rounded, so that a thousand queries do
    /// not wake the driver a thousand times.
    paused: BTreeSet<(u64, QueryKey)>,
    /// While the map lacks a group that a query needs, no newer map is requested before this time.
    pub(crate) map_again_at_ns: u64,
}

impl Queries {
    pub(crate) const fn new() -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
            buffers: Buffers::new(),
            of_sessions: BTreeSet::new(),
            waiting: Vec::new(),
            paused: BTreeSet::new(),
            map_again_at_ns: 0,
        }
    }

    /// An empty buffer for a payload.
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
        self.of_sessions
            .extend(session.map(|session| (session, key)));
        key
    }

    /// The queries of a session.
    pub(crate) fn of_session(&self, session: SessionKey) -> Vec<QueryKey> {
        let first = QueryKey {
            slot: 0,
            generation: 0,
        };
        let behind = self.of_sessions.range((session, first)..);
        let own = behind.take_while(|(owner, _)| *owner == session);
        own.map(|(_, key)| *key).collect()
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
                self.of_sessions.remove(&(session, key));
            }
            self.buffers.put(query.payload);
        }
    }

    /// Pauses a query until about this time.
    pub(crate) fn pause(&mut self, key: QueryKey, until_ns: u64) {
        let until_ns = until_ns.next_multiple_of(RETRY_STEP_NS);
        if let Some(query) = self.get_mut(key) {
            query.retry_at_ns = until_ns;
            self.paused.insert((until_ns, key));
        }
    }

    /// Whether the query pauses.
    pub(crate) fn is_paused(&self, key: QueryKey) -> bool {
        let known = self.slots.get(key.slot as usize);
        let query = known.and_then(|(_, query)| query.as_ref());
        // The slot may already have a new query. If that one pauses, it does so under its own key.
        query.is_some_and(|query| self.paused.contains(&(query.retry_at_ns, key)))
    }

    /// When the next pause ends; `u64::MAX` for never.
    pub(crate) fn next_retry_ns(&self) -> u64 {
        self.paused
            .first()
            .map_or(u64::MAX, |(until_ns, _)| *until_ns)
    }

    /// The next query whose pause is over.
    pub(crate) fn take_due_retry(&mut self, now_ns: u64) -> Option<QueryKey> {
        let (until_ns, key) = self.paused.first().copied()?;
        if until_ns > now_ns {
            return None;
        }
        self.paused.remove(&(until_ns, key));
        Some(key)
    }

    /// Whether any query waits for an answer on this connection.
    pub(crate) fn are_sent_on(&self, connection: ConnectionId) -> bool {
        let mut queries = self.slots.iter().filter_map(|(_, query)| query.as_ref());
        queries.any(|query| query.sent_on == Some(connection))
    }

    /// The group of each query, and the connection on which it was sent.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (GroupId, Option<ConnectionId>)> {
        let queries = self.slots.iter().filter_map(|(_, query)| query.as_ref());
        queries.map(|query| (query.group, query.sent_on))
    }

    /// All keys, in order of their slots.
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
