//! Queries to the machine: the index that an answer must reflect, and the queries that wait for it.
//!
//! ```text
//!   Causal         applied >= the index that the client has seen           any replica
//!   Sequential     ... and the session's earlier commands are applied      any replica
//!   Linearizable   ... and an index that a quorum confirmed after arrival  the leader, or a follower that asks it
//! ```
//!
//! A bound on staleness needs an index that a quorum has confirmed within that time. If there is none, the query asks
//! for one like a linearizable one, and the next queries share it.
//!
//! A query may also ask for an entry that does not exist yet. Its answer then leaves with that of the next command, so
//! a client follows a machine without polling and without events.
//!
//! A query is answered from the current state as soon as its index is applied. A query that waits too long is refused,
//! so that the client can try another node.

use crate::limits::{
    LATER_QUERY_MS, MAP_CONFIRMATION_MS, MAP_CONFIRMATION_MS_MAX, OVERLOADED_RETRY_MS,
    WAITING_READ_MS,
};
use crate::shard::parts::requests::requester::Purpose;
use crate::shard::parts::{Clock, Environment, Requester};
use crate::shard::replica::group::reads::PendingQuery;
use crate::shard::replica::{Group, ShardContext};
use margay_raft::{ReadId, Standing};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, SequenceNumber, SessionId};
use margay_wire::client::{Identity, Query, QueryLevel};
use margay_wire::refusal::Refusal;

/// What this node's clock may show for each millisecond of a bound on staleness. The rest allows for a slow clock.
const AGE_NS_PER_MS: u64 = 900_000;

/// What a query wants of the state, besides its level.
#[derive(Clone, Copy, Debug)]
pub(crate) enum QueryOption {
    Plain,
    /// It must have all that was committed so many milliseconds ago.
    MaxAge(u32),
    /// It should have an entry after this one.
    After(Index),
}

impl Group {
    /// A query. If it has a session, that was checked when the session was attached.
    pub(crate) fn on_query<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        session: Option<SessionId>,
        query: &Query<'_>,
        option: QueryOption,
    ) {
        if !self.reads.has_capacity(query.payload.len()) {
            let refusal = Refusal::Overloaded {
                retry_after_ms: OVERLOADED_RETRY_MS,
            };
            context.refuse(to, self.head(), &refusal);
            return;
        }
        if self.replica.standing() != Standing::Intact {
            // What this replica has applied may be older than what was answered here before.
            let refusal = self.routing().not_leader();
            context.refuse(to, self.head(), &refusal);
            return;
        }
        if session.is_some()
            && !self.is_leading()
            && let Err(refusal) = self.check_readers()
        {
            return context.refuse(to, self.head(), &refusal);
        }
        let seen = query.seen;
        let seen = if mutant::is(Mutant::QuerySeesLess) {
            Index::ZERO
        } else {
            seen
        };
        let wait_ms = context.timing.wait_ms(WAITING_READ_MS);
        let (age_ms_max, after, wait_ms) = match option {
            QueryOption::Plain => (None, None, wait_ms),
            QueryOption::MaxAge(age_ms) => (Some(age_ms), None, wait_ms),
            QueryOption::After(index) => (None, Some(index), LATER_QUERY_MS),
        };
        let pending = PendingQuery {
            to,
            session,
            operation: query.operation,
            payload: query.payload.to_vec(),
            index: seen,
            after,
            issued: match query.level {
                QueryLevel::Causal => SequenceNumber::new(0),
                QueryLevel::Sequential
                | QueryLevel::BoundedLinearizable
                | QueryLevel::Linearizable => query.issued,
            },
            arrived_ns: context.now_ns,
            deadline_ns: context.now_ns + wait_ms * 1_000_000,
        };
        self.reads.bytes += pending.payload.len();
        match query.level {
            QueryLevel::Causal | QueryLevel::Sequential => {
                self.answer_locally(context, pending, age_ms_max);
            }
            QueryLevel::BoundedLinearizable => match self.index_by_lease(context) {
                Some(index) => {
                    let index = index.max(pending.index);
                    self.answer_locally(context, PendingQuery { index, ..pending }, None);
                }
                None => self.request_read_index(context, pending),
            },
            QueryLevel::Linearizable => self.request_read_index(context, pending),
        }
    }

    /// Answers without a quorum, if the bound on staleness allows that.
    fn answer_locally<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        mut pending: PendingQuery,
        age_ms_max: Option<u32>,
    ) {
        if let Some(age_ms) = age_ms_max {
            // The turn's time will not do: the process may have been stopped since.
            let now_ns = context.clock.now_ns();
            let since_ns = now_ns.saturating_sub(u64::from(age_ms) * AGE_NS_PER_MS);
            match self.reads.index_at(since_ns) {
                Some(index) => pending.index = pending.index.max(index),
                None => return self.request_read_index(context, pending),
            }
        }
        if pending.session.is_none() && pending.index > self.replica.commit_index() {
            self.fetch_commit(context);
        }
        let read = self.reads.next_id();
        self.reads
            .confirmed
            .insert((pending.first_index(), read), pending);
        self.mark_ready(context);
    }

    /// Asks the leader what is committed. It tells that by itself only to replicas at which sessions listen.
    pub(super) fn fetch_commit<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let read = self.reads.next_id();
        self.call_core(context, |core, effects| core.read(read, effects));
    }

    /// A client asks to which history this replica belongs, and whether that has reached an index.
    pub(crate) fn on_identify<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        index: Index,
    ) -> Result<(), Refusal> {
        let (_, stamp) = self.identity.description().origin();
        let host = &self.machine.host;
        let payload = Identity::new(stamp, self.recovery_number(), host.type_name()).encode();
        self.machine.state.require_running()?;
        if index <= host.applied_index() {
            context.answer(to, self.head(), &payload);
            return Ok(());
        }
        if !self.reads.has_capacity(payload.len()) {
            let retry_after_ms = OVERLOADED_RETRY_MS;
            return Err(Refusal::Overloaded { retry_after_ms });
        }
        self.reads.bytes += payload.len();
        let purpose = Purpose::Identity;
        let to = Requester { purpose, ..to };
        let pending =
            PendingQuery::plain(to, context.now_ns, context.timing.wait_ms(WAITING_READ_MS));
        self.request_read_index(context, PendingQuery { payload, ..pending });
        Ok(())
    }

    /// A client wants the map. This replica of group 0 first catches up with the group. If the group has no leader, or
    /// the leader does not answer, the map is answered from the state here.
    pub(crate) fn confirm_map<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
    ) {
        if !self.reads.has_capacity(0) {
            context.deferred.maps.push(to);
            return;
        }
        let wait_ms = context.timing.wait_ms(MAP_CONFIRMATION_MS);
        let pending = PendingQuery::plain(to, context.now_ns, wait_ms.min(MAP_CONFIRMATION_MS_MAX));
        self.request_read_index(context, pending);
    }

    /// Asks the core for the index that the answer must reflect.
    fn request_read_index<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        pending: PendingQuery,
    ) {
        let read = self.reads.next_id();
        self.reads.unconfirmed.insert(read, pending);
        self.call_core(context, |core, effects| core.read(read, effects));
    }

    /// Asks again for the maps that found no leader. A node that has just started knows no leader yet, and its map may
    /// be old.
    pub(super) fn retry_map_requests<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let waiting = std::mem::take(&mut self.reads.leaderless);
        if waiting.is_empty() {
            return;
        }
        for pending in waiting {
            if pending.deadline_ns <= context.now_ns {
                context.deferred.maps.push(pending.to);
                continue;
            }
            self.request_read_index(context, pending);
        }
        self.mark_ready(context);
    }

    /// Refuses all queries that wait, because the replica or its machine ends.
    pub(crate) fn end_reads<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.reads.end(self.head(), context);
    }

    /// The core cannot confirm a read now.
    pub(super) fn on_read_refused<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        read: ReadId,
    ) {
        if let Some(pending) = self.reads.unconfirmed.remove(&read) {
            if pending.to.purpose.is_map() {
                self.reads.leaderless.push(pending);
                return;
            }
            self.reads.bytes -= pending.payload.len();
            // A leader refuses a read only if too many wait. It must not redirect the client to itself.
            let refusal = match self.leader {
                Some(_) => Refusal::Overloaded {
                    retry_after_ms: OVERLOADED_RETRY_MS,
                },
                None => self.routing().not_leader(),
            };
            context.refuse(pending.to, self.head(), &refusal);
        }
    }
}
