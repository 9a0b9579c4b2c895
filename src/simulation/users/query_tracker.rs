//! The queries of one client, and the oldest state that each may see.
//!
//! ```text
//!   any query           the tokens that the client was given
//!   in a session        what that session had seen when it asked, and every answer to a query before this one's
//!   with a bound        what any client had seen that long before
//!   the strong levels   what any client had seen when it asked
//! ```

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
    /// `None` if it asks whether the group has reached the index of a token.
    kind: Option<ClientQuery>,
    level: QueryLevel,
    /// The oldest state that it may see, and why.
    at_least: (Index, &'static str),
    /// The newest command of the session. The query must see its effect.
    issued: SequenceNumber,
    /// Whether its session read at a follower when it asked.
    is_at_follower: bool,
}

/// What a client has asked, and the tokens that it has taken.
#[derive(Debug)]
pub(crate) struct QueryTracker {
    random: Random,
    options: WorkloadOptions,
    pending: BTreeMap<QueryKey, PendingQuery>,
    given: BTreeMap<GroupId, Index>,
}

impl QueryTracker {
    pub(crate) const fn new(random: Random, options: WorkloadOptions) -> Self {
        Self {
            random,
            options,
            pending: BTreeMap::new(),
            given: BTreeMap::new(),
        }
    }

    /// Takes the newest token of a group, if there is one. Sometimes a replica is asked whether its index exists.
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
        history.readings.tokens += 1;
        protocol.at_least(group, recovery, index);
        let given = self.given.entry(group).or_default();
        *given = index.max(*given);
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

    /// Asks the group of a session something, in that session or without one.
    pub(crate) fn ask(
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
        let then_ns = now_ns.saturating_sub(staleness_ns);
        let given = self.given.get(&group).copied().unwrap_or_default();
        let seen = if has_session {
            session.seen
        } else {
            Index::ZERO
        };
        let at_least = (history.floor_at(group, then_ns), "the answers to all")
            .max((given, "a token"))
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

    /// Checks an answer. A refusal promises nothing.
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
                session.promised.push((query.issued, index));
                history.require_seen(query.group, id, query.issued, index)?;
            }
            if query.is_at_follower && session.reads_at.is_some() {
                history.readings.follower_reads += 1;
                history.readings.linearizable_follower_reads +=
                    u64::from(query.level == QueryLevel::Linearizable);
            }
        }
        if let Some(kind) = query.kind {
            if query.session.is_none() {
                give_token(protocol, query.group, index, history)?;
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

    /// The queries without an answer, in words, each with its group.
    pub(crate) fn unanswered(&self) -> impl Iterator<Item = (GroupId, String)> {
        let pending = self.pending.values();
        pending.map(|query| (query.group, format!("{query:?} is unanswered")))
    }
}

/// Leaves a client's position in a group for the others.
///
/// # Errors
/// The position is behind an index that the client has seen.
pub(crate) fn give_token(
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
