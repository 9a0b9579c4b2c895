//! Sends the queries of one simulated client, and checks that no answer comes from too old a state.
//!
//! Clients pass *tokens* to each other through the shared `History`. A token is a position in a group's log, and a
//! client that takes it must not read an older state.
//!
//! Each answer names the log index of the state that the query saw. These are the lower bounds for that index:
//!
//! * Every query must reach the tokens that its client had taken.
//! * A query in a session must reach the highest index that the session had seen when the query was sent. It must also
//!   reach the index of the session's previously answered query.
//! * A query in a session must reach the session's earlier commands, unless its level is `Causal`.
//! * A linearizable query must reach the highest index in any client's answers when the query was sent.
//! * A query that allows a staleness of `d` must reach the highest index in any client's answers `d` earlier.

use crate::users::deliveries::Delivery;
use crate::users::history::{AnsweredQuery, ClientQuery, History};
use crate::users::workload::{ClientSession, WorkloadOptions, draw_query};
use margay_client::protocol::Question as Asking;
use margay_client::{Protocol, QueryKey, ReadAt, SessionKey, Strategy};
use margay_types::{GroupId, Index, Random, SequenceNumber, SessionId};
use margay_wire::client::QueryLevel;
use std::collections::BTreeMap;

/// A query that has no answer yet.
#[derive(Debug)]
struct PendingQuery {
    session: Option<(SessionKey, SessionId)>,
    group: GroupId,
    /// The query, or `None` for a request that asks whether the group has reached the index of a token.
    kind: Option<ClientQuery>,
    level: QueryLevel,
    /// The lowest index that the query may see, and the reason for that bound.
    at_least: (Index, &'static str),
    /// The sequence number of the session's newest unanswered command when the query was sent, or 0 if there was none.
    /// A query in the session must see that command, unless its level is `Causal`.
    issued: SequenceNumber,
    /// Whether the query counts as sent to a follower, for the statistics. That is so if its session was reading at a
    /// follower, and its level is not `BoundedLinearizable`.
    is_at_follower: bool,
}

/// The unanswered queries of a client, and the tokens that the client has taken.
#[derive(Debug)]
pub(crate) struct QueryTracker {
    random: Random,
    options: WorkloadOptions,
    pending: BTreeMap<QueryKey, PendingQuery>,
    /// The highest index in the tokens that the client has taken, for each group.
    taken_tokens: BTreeMap<GroupId, Index>,
}

impl QueryTracker {
    pub(crate) const fn new(random: Random, options: WorkloadOptions) -> Self {
        Self {
            random,
            options,
            pending: BTreeMap::new(),
            taken_tokens: BTreeMap::new(),
        }
    }

    /// Takes the token that was last published for a group, if there is one. Sometimes also sends an `identify`
    /// request, whose answer must show that the group has reached the token's index.
    pub(crate) fn take_token(
        &mut self,
        protocol: &mut Protocol,
        group: GroupId,
        read_at: ReadAt,
        history: &mut History,
    ) {
        let Some((recovery, index)) = history.tokens.get(&group).copied() else {
            return;
        };
        history.read_counters.tokens += 1;
        protocol.at_least(group, recovery, index);
        let taken_tokens = self.taken_tokens.entry(group).or_default();
        *taken_tokens = index.max(*taken_tokens);
        if self.random.chance(1, 8) {
            let query = PendingQuery {
                session: None,
                group,
                kind: None,
                level: QueryLevel::Causal,
                at_least: (index, "a token"),
                issued: SequenceNumber::new(0),
                is_at_follower: false,
            };
            let key = protocol.identify((group, index), read_at, u64::MAX);
            self.pending.insert(key, query);
        }
    }

    /// Sends a random query to the group of `session`, either in that session or without a session.
    pub(crate) fn send_query(
        &mut self,
        protocol: &mut Protocol,
        session: &ClientSession,
        strategy: Strategy,
        now_ns: u64,
        history: &History,
    ) {
        let (Some(id), group) = (session.id, session.group) else {
            return;
        };
        let (operation, bytes, kind, level) =
            draw_query(&mut self.random, session.machine, &self.options);
        let has_session = kind == ClientQuery::Mine || self.random.chance(2, 3);
        if has_session && session.is_closing {
            return;
        }
        let staleness_ns = match level {
            QueryLevel::Linearizable | QueryLevel::BoundedLinearizable => 0,
            QueryLevel::Causal | QueryLevel::Sequential => strategy
                .staleness_max
                .and_then(|it| it.as_nanos().try_into().ok())
                .unwrap_or(u64::MAX),
        };
        let cutoff_ns = now_ns.saturating_sub(staleness_ns);
        let taken_tokens = self.taken_tokens.get(&group).copied().unwrap_or_default();
        let seen = if has_session {
            session.seen
        } else {
            Index::ZERO
        };
        let at_least = (history.floor_at(group, cutoff_ns), "the answers to all")
            .max((taken_tokens, "a token"))
            .max((seen, "its session"));
        let asking = Asking {
            session: has_session.then_some(session.key),
            group,
            operation,
            level,
            deadline_ns: u64::MAX,
        };
        let newest = session.submitted.back();
        let query = PendingQuery {
            session: has_session.then_some((session.key, id)),
            group,
            kind: Some(kind),
            level,
            at_least,
            issued: newest.map_or(SequenceNumber::new(0), |it| it.sequence),
            is_at_follower: session.reads_at.is_some() && level != QueryLevel::BoundedLinearizable,
        };
        let key = protocol.ask_as(asking, strategy, |out| out.extend_from_slice(&bytes));
        self.pending.insert(key, query);
    }

    /// Checks the answer to a query against its lower bounds, and records it. A refused query is not checked.
    pub(crate) fn on_answer(
        &mut self,
        key: QueryKey,
        index: Index,
        outcome: Result<Vec<u8>, String>,
        protocol: &Protocol,
        sessions: &mut [ClientSession],
        history: &mut History,
    ) -> Result<(), String> {
        let query = self.pending.remove(&key);
        let query = query.ok_or("a query completes that was not asked")?;
        let Ok(output) = outcome else { return Ok(()) };
        if index < query.at_least.0 {
            return Err(format!(
                "a {:?} query saw index {index}, but had to see {} because of {}: {query:?}",
                query.level, query.at_least.0, query.at_least.1
            ));
        }
        if let Some((key, id)) = query.session
            && let Some(session) = sessions.iter_mut().find(|it| it.key == key)
        {
            if index < session.last_query {
                return Err(format!(
                    "the reads of a session go back from {} to {index}: {query:?}",
                    session.last_query
                ));
            }
            (session.last_query, session.seen) = (index, session.seen.max(index));
            session.note_delivery(history, Delivery::QueryAnswer(index));
            if query.level != QueryLevel::Causal {
                session.query_bounds.push((query.issued, index));
                history.require_own_writes(query.group, id, query.issued, index)?;
            }
            if query.is_at_follower && session.reads_at.is_some() {
                history.read_counters.follower_reads += 1;
                history.read_counters.linearizable_follower_reads +=
                    u64::from(query.level == QueryLevel::Linearizable);
            }
        }
        if let Some(kind) = query.kind {
            if query.session.is_none() {
                publish_token(protocol, query.group, index, history)?;
            }
            let answered = AnsweredQuery {
                index,
                session: query.session.map(|(_, id)| id),
                query: kind,
                output,
            };
            history.on_query(query.group, answered);
        }
        Ok(())
    }

    pub(crate) fn on_timed_out(&mut self, key: QueryKey) {
        self.pending.remove(&key);
    }

    /// Returns the group and a description of each unanswered query.
    pub(crate) fn unanswered(&self) -> impl Iterator<Item = (GroupId, String)> {
        let pending = self.pending.values();
        pending.map(|query| (query.group, format!("{query:?} is unanswered")))
    }
}

/// Publishes the client's position in a group as a token that any client can take. `seen` is an index that this client
/// has seen.
///
/// # Errors
/// Fails if the protocol has no position for the group, or if that position is below `seen`.
pub(crate) fn publish_token(
    protocol: &Protocol,
    group: GroupId,
    seen: Index,
    history: &mut History,
) -> Result<(), String> {
    match protocol.positions().get(&group) {
        Some(position) if position.1 >= seen => {
            history.tokens.insert(group, *position);
            Ok(())
        }
        other => Err(format!(
            "a token names {other:?} for group {group}, but its client has seen {seen}"
        )),
    }
}
