//! Accepts queries to the state machine, and determines which log index each answer must reflect.
//!
//! Queries do not go through the log, so a replica could answer from a state that is too old. Each query therefore
//! waits until the machine has applied enough for its consistency level. Each level also has the requirements of the
//! levels above it:
//!
//! ```text
//!   level          what the machine must have applied
//!   Causal         the highest index that the client has seen
//!   Sequential     the session's earlier commands
//!   Linearizable   a commit index that a quorum confirmed after the query arrived
//! ```
//!
//! The confirmed commit index is the *read index*. Followers can answer at these levels too, and get a read index from
//! the leader. `BoundedLinearizable` works like `Linearizable`, except that a leader with a valid lease need not
//! contact a quorum.
//!
//! A query may have one of two options:
//!
//! * It may bound the staleness of its answer. It then needs a read index that is recent enough. If the replica has
//!   none, it requests one, which later queries can reuse.
//! * It may wait for an entry that does not exist yet. So a client can follow a machine's changes by long polling.
//!
//! The module `reads` holds the waiting queries, and answers them. A query that waits too long for its consistency
//! level is refused, so that the client can try another node.

use crate::limits::{
    LONG_POLL_MS, MAP_CONFIRMATION_MS, MAP_CONFIRMATION_MS_MAX, OVERLOADED_RETRY_MS,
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

/// The factor that converts a staleness bound from milliseconds to nanoseconds. It is deliberately below 1,000,000,
/// by the same margin as a lease, in case this node's clock runs slow.
const DISCOUNTED_NS_PER_MS: u64 = crate::limits::LEASE_PERCENT * 10_000;

/// An additional requirement of a query, besides its consistency level.
#[derive(Clone, Copy, Debug)]
pub(crate) enum QueryOption {
    Plain,
    /// The state may be stale by at most this many milliseconds.
    MaxAge(u32),
    /// The query waits until an entry after this index is applied. If none is within `LONG_POLL_MS`, it continues as a
    /// plain query.
    After(Index),
}

impl Group {
    /// Handles a query from a client. `session` needs no validation here, because it was checked when it was attached
    /// to the connection. `lacks_admin` says whether the client lacks the role `admin` in this keyspace.
    pub(crate) fn on_query<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        (session, lacks_admin): (Option<SessionId>, bool),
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
        if self.replica.standing() != Standing::Intact || self.replica.is_listening() {
            // A replica that is not `Intact` may have lost data, or diverged from its group. A listening sole voter may
            // run on an old copy of its disk. Either might answer from an older state than it did before.
            let refusal = self.routing().not_leader();
            context.refuse(to, self.head(), &refusal);
            return;
        }
        if session.is_some()
            && !self.is_leading()
            && let Err(refusal) = self.require_can_serve_readers()
        {
            return context.refuse(to, self.head(), &refusal);
        }
        let seen = query.seen;
        let seen = if mutant::is(Mutant::QuerySeesLess) {
            Index::ZERO
        } else {
            seen
        };
        let wait_ms = context.timing.extended_ms(WAITING_READ_MS);
        let (age_ms_max, after, wait_ms) = match option {
            QueryOption::Plain => (None, None, wait_ms),
            QueryOption::MaxAge(age_ms) => (Some(age_ms), None, wait_ms),
            QueryOption::After(index) => (None, Some(index), LONG_POLL_MS),
        };
        let pending = PendingQuery {
            to,
            session,
            lacks_admin,
            operation: query.operation,
            payload: query.payload.to_vec(),
            index: seen,
            after,
            last_command: match query.level {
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
                self.queue_local_query(context, pending, age_ms_max);
            }
            QueryLevel::BoundedLinearizable => match self.lease_read_index(context) {
                Some(index) => {
                    let index = index.max(pending.index);
                    self.queue_local_query(context, PendingQuery { index, ..pending }, None);
                }
                None => self.request_read_index(context, pending),
            },
            QueryLevel::Linearizable => self.request_read_index(context, pending),
        }
    }

    /// Queues a query to be answered without contacting a quorum. Requests a read index instead if the query has the
    /// staleness bound `age_ms_max`, and no known read index is recent enough.
    fn queue_local_query<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        mut pending: PendingQuery,
        age_ms_max: Option<u32>,
    ) {
        if let Some(age_ms) = age_ms_max {
            // Read the clock instead of using the cached `context.now_ns`, because the process may have been suspended
            // since that was set.
            let now_ns = context.clock.now_ns();
            let oldest_allowed_ns = now_ns.saturating_sub(u64::from(age_ms) * DISCOUNTED_NS_PER_MS);
            match self.reads.index_covering(oldest_allowed_ns) {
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
            .insert((pending.min_applied_index(), read), pending);
        self.mark_ready(context);
    }

    /// Asks the leader for its commit index, by requesting a read index for which no query waits. Otherwise a follower
    /// may learn of a commit only with the next append or heartbeat.
    pub(super) fn fetch_commit<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let read = self.reads.next_id();
        self.step_and_mark_ready(context, |core, effects| core.read(read, effects));
    }

    /// Handles a client's request for the group's `Identity`. The client also wants to know whether the group's log has
    /// reached `index`, which it sees from the applied index in the response. If `index` is not applied here yet, the
    /// replica first catches up with the leader, as for a linearizable query.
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
        let purpose = Purpose::History;
        let to = Requester { purpose, ..to };
        let pending = PendingQuery::plain(
            to,
            context.now_ns,
            context.timing.extended_ms(WAITING_READ_MS),
        );
        self.request_read_index(context, PendingQuery { payload, ..pending });
        Ok(())
    }

    /// Handles a client's request for the *cluster map*, which says where the groups are. This replica belongs to the
    /// system group, which stores the map.
    ///
    /// The replica first catches up with its leader. The client gets the local, unconfirmed map if that does not
    /// succeed in time, or if too many queries are waiting.
    pub(crate) fn on_map_request<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
    ) {
        if !self.reads.has_capacity(0) {
            context.deferred_reads.map_requests.push(to);
            return;
        }
        let wait_ms = context.timing.extended_ms(MAP_CONFIRMATION_MS);
        let pending = PendingQuery::plain(to, context.now_ns, wait_ms.min(MAP_CONFIRMATION_MS_MAX));
        self.request_read_index(context, pending);
    }

    /// Asks the Raft core for a read index: a commit index that a quorum confirms after this call. The query waits for
    /// the result.
    fn request_read_index<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        pending: PendingQuery,
    ) {
        let read = self.reads.next_id();
        self.reads.unconfirmed.insert(read, pending);
        self.step_and_mark_ready(context, |core, effects| core.read(read, effects));
    }

    /// Asks again for a read index for the map requests that were refused one, usually for lack of a leader. A request
    /// that has reached its deadline gets the local map instead.
    ///
    /// The local map is the last resort, because it may be outdated, for example on a node that has just started.
    pub(super) fn retry_map_requests<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let waiting = std::mem::take(&mut self.reads.map_retries);
        if waiting.is_empty() {
            return;
        }
        for pending in waiting {
            if pending.deadline_ns <= context.now_ns {
                context.deferred_reads.map_requests.push(pending.to);
                continue;
            }
            self.request_read_index(context, pending);
        }
        self.mark_ready(context);
    }

    /// Refuses all waiting queries. Called when the replica is shut down or quarantined. Also called before its machine
    /// is dropped from memory, or reset to an earlier state.
    pub(crate) fn refuse_all_reads<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.reads.refuse_all(self.head(), context);
    }

    /// Called when the Raft core cannot provide a read index. A query is refused. A request for the cluster map is kept
    /// and retried later.
    pub(super) fn on_read_refused<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        read: ReadId,
    ) {
        if let Some(pending) = self.reads.unconfirmed.remove(&read) {
            if pending.to.purpose.is_map() {
                self.reads.map_retries.push(pending);
                return;
            }
            self.reads.bytes -= pending.payload.len();
            // A leader must not redirect the client to itself. It reports overload, because its core usually refuses a
            // read index only when too many reads are waiting.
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
