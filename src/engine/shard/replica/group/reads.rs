//! Holds the queries that cannot be answered yet, and answers them when the state machine has applied enough entries.
//!
//! The module `queries` accepts each query and decides what it must wait for. There are two stages:
//!
//! 1. A query that needs a Raft read index, such as a linearizable query, waits in `unconfirmed` until a quorum has
//!    confirmed that index. Other queries skip this stage.
//! 2. The query waits in `confirmed` until its index is applied.
//!
//! A query that passes its deadline is refused, unless it is a *long poll* (see `PendingQuery::after`).
//!
//! Two other requests wait in the same way, but are not passed to the machine. One asks for the group's identity. The
//! other asks for the cluster *map*, which says where the groups are.

use crate::limits::{
    NOT_READY_RETRY_MS, WAITING_READ_BYTES_MAX, WAITING_READ_MS, WAITING_READS_MAX,
};
use crate::shard::parts::requests::requester::{Freshness, Purpose};
use crate::shard::parts::{Clock, Environment, Notice, Outbox, Requester};
use crate::shard::replica::group::answers;
use crate::shard::replica::{Group, ShardContext, Task, owners};
use margay_machine::{EncodedOperation, Host, Outcome, QueryError};
use margay_raft::ReadId;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, OperationId, SequenceNumber, SessionId, Term};
use margay_wire::client::{OUTPUT_BYTES_MAX, ResponseHead};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

/// A waiting query, with its requester and the conditions for answering it.
#[derive(Debug)]
pub(crate) struct PendingQuery {
    pub(super) to: Requester,
    pub(super) session: Option<SessionId>,
    /// Whether the client lacks the role `admin`, for which the machine may reserve the query.
    pub(super) lacks_admin: bool,
    pub(super) operation: OperationId,
    pub(super) payload: Vec<u8>,
    /// The index that the machine must have applied.
    pub(super) index: Index,
    /// If set, the query is a long poll: it also waits until an entry after this index is applied. At its deadline, it
    /// becomes an ordinary query.
    pub(super) after: Option<Index>,
    /// The sequence number up to which the session's commands must be applied.
    pub(super) last_command: SequenceNumber,
    pub(super) arrived_ns: u64,
    pub(super) deadline_ns: u64,
}

impl PendingQuery {
    /// Creates a pending request with no query for the machine, to ask for the map or the identity. Its deadline is
    /// `wait_ms` after `now_ns`.
    pub(super) fn plain(to: Requester, now_ns: u64, wait_ms: u64) -> Self {
        Self {
            to,
            session: None,
            lacks_admin: false,
            operation: OperationId::new(0),
            payload: Vec::new(),
            index: Index::ZERO,
            after: None,
            last_command: SequenceNumber::new(0),
            arrived_ns: now_ns,
            deadline_ns: now_ns + wait_ms * 1_000_000,
        }
    }

    /// Returns the lowest applied index at which the query can be answered.
    pub(super) fn min_applied_index(&self) -> Index {
        let after_next = self.after.map_or(0, |it| it.number().saturating_add(1));
        self.index.max(Index::new(after_next))
    }

    /// Returns whether the machine has applied `index`, and the session's commands up to `last_command`. The second
    /// condition is waived if the session has ended. The deadline is not considered.
    fn is_due(&self, host: &Host) -> bool {
        if host.applied_index() < self.index {
            return false;
        }
        if mutant::is(Mutant::QueryBeforeItsCommands) {
            return true;
        }
        let Some(session) = self
            .session
            .filter(|_| self.last_command > SequenceNumber::new(0))
        else {
            return true;
        };
        host.session(session)
            .is_none_or(|view| view.applied >= self.last_command)
    }
}

/// The waiting queries of one group.
///
/// The order of the fields is the memory layout. `confirmed` comes first, next to `Group::tail`, because applying
/// entries reads both.
#[derive(Debug, Default)]
#[repr(C)]
pub(crate) struct Reads {
    /// The queries that need no further confirmation by a quorum, ordered by the index that must be applied.
    pub(super) confirmed: BTreeMap<(Index, ReadId), PendingQuery>,
    /// The queries that wait for the Raft core to provide a read index.
    pub(super) unconfirmed: BTreeMap<ReadId, PendingQuery>,
    /// The requests for the map for which the Raft core refused a read index, usually for lack of a leader. They are
    /// retried periodically.
    pub(super) map_retries: Vec<PendingQuery>,
    /// The total size of the payloads of all waiting queries.
    pub(super) bytes: usize,
    /// The number of the last `ReadId` that was handed out.
    last_id: u64,
    /// The leader's commit index as last reported to this replica. A heartbeat always updates it. An append updates it
    /// only if its commit index is beyond the local commit index.
    pub(super) leader_commit: Index,
    /// The arrival time and the read index of the newest query that a quorum has confirmed. The state at that index
    /// includes everything that was committed by that time. So later queries that accept some staleness can reuse the
    /// index.
    newest_confirmed: Option<(u64, Index)>,
    /// The highest `ReadId` that the Raft core has confirmed.
    last_confirmed_id: u64,
}

impl Reads {
    /// Returns whether no query is waiting.
    pub(crate) fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// Returns the number of waiting queries.
    pub(crate) fn count(&self) -> usize {
        self.unconfirmed.len() + self.map_retries.len() + self.confirmed.len()
    }

    /// Returns whether one more query with a payload of `bytes` may wait.
    pub(crate) fn has_capacity(&self, bytes: usize) -> bool {
        self.count() < WAITING_READS_MAX && self.bytes + bytes <= WAITING_READ_BYTES_MAX
    }

    pub(super) fn next_id(&mut self) -> ReadId {
        self.last_id += 1;
        ReadId(self.last_id)
    }

    /// Called when the Raft core has confirmed `index` as the read index for `read`.
    pub(super) fn on_ready(&mut self, read: ReadId, index: Index) {
        self.last_confirmed_id = self.last_confirmed_id.max(read.0);
        if let Some(mut pending) = self.unconfirmed.remove(&read) {
            self.newest_confirmed = self.newest_confirmed.max(Some((pending.arrived_ns, index)));
            pending.index = pending.index.max(index);
            self.confirmed
                .insert((pending.min_applied_index(), read), pending);
        }
    }

    /// Returns an index that covers everything that was committed at `time_ns`, if such an index is known.
    pub(super) fn index_covering(&self, time_ns: u64) -> Option<Index> {
        let (arrived_ns, index) = self.newest_confirmed?;
        (arrived_ns >= time_ns).then_some(index)
    }

    /// Answers the queries whose conditions are met. Answers none while the machine is paused inside an entry, or is
    /// being rebuilt. Returns `false` if the shard's time budget ran out, so that the caller must call again.
    pub(super) fn answer_ready<S: Environment>(
        &mut self,
        host: &Host,
        term: Term,
        context: &mut ShardContext<S>,
    ) -> bool {
        if self.confirmed.is_empty() || host.is_paused() || host.next_to_reinstate().is_some() {
            return true;
        }
        let end = (host.applied_index().next(), ReadId(0));
        let mut since_ns = context.clock.now_ns();
        let mut cursor = (Index::ZERO, ReadId(0));
        while let Some((&key, pending)) = self.confirmed.range(cursor..end).next() {
            // Continue after this key, because a skipped query stays in the map.
            cursor = (key.0, ReadId(key.1.0 + 1));
            if !pending.is_due(host) {
                continue;
            }
            // Wait until the connection's send buffer has space for the largest possible output. Otherwise the client
            // would have to retry, and each retry would compute the answer again.
            if !context
                .outbox
                .has_capacity(pending.to.connection, OUTPUT_BYTES_MAX)
            {
                context.deferred_reads.is_blocked = true;
                continue;
            }
            let Some(pending) = self.confirmed.remove(&key) else {
                continue;
            };
            self.bytes -= pending.payload.len();
            answer(host, term, context, &pending);
            let now_ns = context.clock.now_ns();
            let took_ns = now_ns.saturating_sub(since_ns);
            since_ns = now_ns;
            context.budget.ns_left = context.budget.ns_left.saturating_sub(took_ns);
            if context.budget.ns_left == 0 {
                return false;
            }
        }
        true
    }

    /// Turns the long polls whose deadline has passed at `now_ns` into ordinary queries, with the new deadline
    /// `deadline_ns`. Returns whether one of them is in `confirmed`, and so may be ready to be answered.
    fn end_long_polls(&mut self, now_ns: u64, deadline_ns: u64) -> bool {
        let is_expired_poll = |it: &PendingQuery| it.after.is_some() && it.deadline_ns <= now_ns;
        let plain = |it: &mut PendingQuery| (it.after, it.deadline_ns) = (None, deadline_ns);
        self.unconfirmed
            .values_mut()
            .filter(|it| is_expired_poll(it))
            .for_each(plain);
        let ended: Vec<_> = self
            .confirmed
            .extract_if(.., |_, it| is_expired_poll(it))
            .collect();
        let has_any = !ended.is_empty();
        for ((_, read), mut pending) in ended {
            plain(&mut pending);
            self.confirmed.insert((pending.index, read), pending);
        }
        has_any
    }

    /// Refuses the queries that have passed their deadline.
    fn expire<S: Environment>(&mut self, head: ResponseHead, context: &mut ShardContext<S>) {
        self.refuse_until(context.now_ns, head, context);
    }

    /// Refuses all waiting queries. Requests for the map are answered from the local state instead.
    pub(crate) fn refuse_all<S: Environment>(
        &mut self,
        head: ResponseHead,
        context: &mut ShardContext<S>,
    ) {
        let map_requests = std::mem::take(&mut self.map_retries);
        context
            .deferred_reads
            .map_requests
            .extend(map_requests.into_iter().map(|it| it.to));
        self.refuse_until(u64::MAX, head, context);
    }

    /// Refuses the queries whose deadline is at or before `until_ns`. Such requests for the map are answered from the
    /// local state instead.
    fn refuse_until<S: Environment>(
        &mut self,
        until_ns: u64,
        head: ResponseHead,
        context: &mut ShardContext<S>,
    ) {
        let refusal = Refusal::NotReady {
            retry_after_ms: NOT_READY_RETRY_MS,
        };
        let is_late = |pending: &PendingQuery| pending.deadline_ns <= until_ns;
        for (_, late) in self
            .unconfirmed
            .extract_if(.., |_, pending| is_late(pending))
        {
            self.bytes -= late.payload.len();
            refuse(context, late.to, head, &refusal);
        }
        for (_, late) in self.confirmed.extract_if(.., |_, pending| is_late(pending)) {
            self.bytes -= late.payload.len();
            refuse(context, late.to, head, &refusal);
        }
    }
}

impl Group {
    /// Asks the Raft core to confirm this replica's leadership, with a round of heartbeats that starts after this call.
    /// Returns the id to pass to `is_round_answered`.
    pub(crate) fn ask_for_round<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> ReadId {
        let read = self.reads.next_id();
        self.step_and_mark_ready(context, |core, effects| core.read(read, effects));
        read
    }

    /// Returns whether a quorum has responded to the round with the id `read`, or to a later round. That proves
    /// leadership only if this replica has been the leader ever since it called `ask_for_round`.
    pub(crate) fn is_round_answered(&self, read: ReadId) -> bool {
        self.reads.last_confirmed_id >= read.0
    }
}

/// Periodically handles the queries that have reached their deadline, and retries the requests for the map that found
/// no leader.
impl Task for Reads {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        !group.reads.is_empty()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        let wait_ns = context.timing.extended_ms(WAITING_READ_MS) * 1_000_000;
        if group
            .reads
            .end_long_polls(context.now_ns, context.now_ns + wait_ns)
        {
            group.mark_ready(context);
        }
        group.reads.expire(group.head(), context);
        group.retry_map_requests(context);
    }
}

/// The postponed responses to reads, for all groups of a shard.
#[derive(Debug, Default)]
pub(crate) struct DeferredReads {
    /// The requests for the map that need not wait in a group any longer. `gather_for_maps` takes them, and collects
    /// the data for all of them at once.
    pub(super) map_requests: Vec<Requester>,
    /// Whether the current group has skipped a query because the connection's send buffer was full. `note_blocked`
    /// resets it.
    is_blocked: bool,
    /// The groups that have skipped a query because of a full send buffer. They try again at the shard's next tick.
    blocked: Vec<GroupId>,
}

impl DeferredReads {
    pub(crate) fn take_map_requests(&mut self) -> Vec<Requester> {
        std::mem::take(&mut self.map_requests)
    }

    pub(crate) fn take_blocked(&mut self) -> Vec<GroupId> {
        std::mem::take(&mut self.blocked)
    }

    /// Called after `group` has answered its queries. Schedules a retry if the group had to skip a query.
    pub(super) fn note_blocked(&mut self, group: GroupId) {
        if std::mem::take(&mut self.is_blocked) {
            self.blocked.push(group);
        }
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        self.blocked.retain(|blocked| *blocked != group);
    }
}

/// Refuses a request, unless it asks for the map. A request for the map gets the map from the local state.
fn refuse<S: Environment>(
    context: &mut ShardContext<S>,
    to: Requester,
    head: ResponseHead,
    refusal: &Refusal,
) {
    match to.purpose {
        Purpose::Map(..) => context.deferred_reads.map_requests.push(to),
        Purpose::Output | Purpose::Open | Purpose::Close | Purpose::History => {
            context.refuse(to, head, refusal)
        }
    }
}

/// Responds to a request whose conditions are met. A query is run on the machine, unless its session has ended.
fn answer<S: Environment>(
    host: &Host,
    term: Term,
    context: &mut ShardContext<S>,
    pending: &PendingQuery,
) {
    if let Purpose::Map(fields, _) = pending.to.purpose {
        let (purpose, to) = (Purpose::Map(fields, Freshness::Confirmed), pending.to);
        context
            .deferred_reads
            .map_requests
            .push(Requester { purpose, ..to });
        return;
    }
    if pending.to.purpose == Purpose::History {
        let (index, events) = (host.applied_index(), 0);
        let head = ResponseHead {
            term,
            index,
            events,
        };
        return context.answer(pending.to, head, &pending.payload);
    }
    let session_refusal = pending
        .session
        .and_then(|id| ended_session_refusal(host, id));
    if let Some(refusal) = session_refusal {
        let head = ResponseHead {
            term,
            index: host.applied_index(),
            events: 0,
        };
        context.refuse(pending.to, head, &refusal);
        return;
    }
    let events = pending
        .session
        .and_then(|id| host.session(id))
        .map_or(0, |it| it.event_counter);
    let head = ResponseHead {
        term,
        index: host.applied_index(),
        events,
    };
    // Check this in the state that answers. When the query arrived, the replica may have been far behind.
    let (connection, query) = (
        pending.to.connection,
        EncodedOperation::Query(pending.operation, &pending.payload),
    );
    if pending.lacks_admin
        && let Err(refusal) = owners::refuse_reserved(host, context, connection, query)
    {
        return context.refuse(pending.to, head, &refusal);
    }
    let mut output = context.responses.take_output();
    match host.answer(
        pending.operation,
        &pending.payload,
        pending.session,
        &mut output,
    ) {
        Ok(()) if output.len() > OUTPUT_BYTES_MAX => {
            context.refuse(pending.to, head, &Refusal::OutputTooLarge);
        }
        Ok(()) => context.answer(pending.to, head, &output),
        Err(error) => {
            if let QueryError::Panicked { message } = &error {
                let notice = Notice::of_query_panic(host.machine().0, pending.operation, message);
                context.notices.push_transient(notice, context.now_ns);
            }
            context.refuse(pending.to, head, &refusal_of(&error));
        }
    }
    context.responses.recycle_output(output);
}

/// Returns the refusal for a query whose session has ended, or `None` if the session is open. The session was open when
/// it was attached, so a missing session must have ended.
fn ended_session_refusal(host: &Host, session: SessionId) -> Option<Refusal> {
    match host.outcome(session, SequenceNumber::new(0)) {
        Outcome::NoSession(code) => answers::refusal_of(code, &[]),
        Outcome::Decided { .. } | Outcome::Gone | Outcome::NotYet => None,
    }
}

fn refusal_of(error: &QueryError) -> Refusal {
    match error {
        QueryError::UnknownOperation(_)
        | QueryError::Undecodable(_)
        | QueryError::Panicked { .. } => Refusal::BadOperation,
        QueryError::Stopped(_) => Refusal::StoppedMachine,
    }
}
