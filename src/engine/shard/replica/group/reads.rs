//! Queries to a machine that wait, and their answers.

use crate::limits::{
    NOT_READY_RETRY_MS, WAITING_READ_BYTES_MAX, WAITING_READ_MS, WAITING_READS_MAX,
};
use crate::shard::parts::requests::requester::{Freshness, Purpose};
use crate::shard::parts::{Clock, Environment, Notice, Outbox, Requester};
use crate::shard::replica::group::answers;
use crate::shard::replica::{Group, ShardContext, Task};
use margay_machine::{Host, Outcome, QueryError};
use margay_raft::ReadId;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, OperationId, SequenceNumber, SessionId, Term};
use margay_wire::client::{OUTPUT_BYTES_MAX, ResponseHead};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

/// A query and its requester.
#[derive(Debug)]
pub(crate) struct PendingQuery {
    pub(super) to: Requester,
    pub(super) session: Option<SessionId>,
    pub(super) operation: OperationId,
    pub(super) payload: Vec<u8>,
    /// The machine must have applied this index.
    pub(super) index: Index,
    /// Until the deadline, it waits for an entry after this one, too.
    pub(super) after: Option<Index>,
    /// The session's commands must be applied up to this one.
    pub(super) issued: SequenceNumber,
    pub(super) arrived_ns: u64,
    pub(super) deadline_ns: u64,
}

impl PendingQuery {
    /// A question that is not for the machine, and waits for at most `wait_ms`.
    pub(super) fn plain(to: Requester, now_ns: u64, wait_ms: u64) -> Self {
        Self {
            to,
            session: None,
            operation: OperationId::new(0),
            payload: Vec::new(),
            index: Index::ZERO,
            after: None,
            issued: SequenceNumber::new(0),
            arrived_ns: now_ns,
            deadline_ns: now_ns + wait_ms * 1_000_000,
        }
    }

    /// The first index at which it can be answered.
    pub(super) fn first_index(&self) -> Index {
        let later = self.after.map_or(0, |it| it.number().saturating_add(1));
        self.index.max(Index::new(later))
    }

    fn is_due(&self, host: &Host) -> bool {
        if host.applied_index() < self.index {
            return false;
        }
        if mutant::is(Mutant::QueryBeforeItsCommands) {
            return true;
        }
        let Some(session) = self
            .session
            .filter(|_| self.issued > SequenceNumber::new(0))
        else {
            return true;
        };
        host.session(session)
            .is_none_or(|view| view.applied >= self.issued)
    }
}

/// The waiting queries of one group.
///
/// Each apply looks at the first field, which lies beside the tail of the group.
#[derive(Debug, Default)]
#[repr(C)]
pub(crate) struct Reads {
    /// Queries that wait until their index is applied, ordered by that index.
    pub(super) confirmed: BTreeMap<(Index, ReadId), PendingQuery>,
    /// Queries that wait until a round of heartbeats confirms their index.
    pub(super) unconfirmed: BTreeMap<ReadId, PendingQuery>,
    /// Requests for the map that wait for a leader.
    pub(super) leaderless: Vec<PendingQuery>,
    /// Payload bytes of all waiting queries.
    pub(super) bytes: usize,
    last: u64,
    /// The commit index in the last heartbeat, or in a later append that this log did not reach.
    pub(super) leader_commit: Index,
    /// When a query arrived whose index a quorum has confirmed, and that index: the newest such pair. The state at that
    /// index has all that was committed by then, whatever has happened since.
    confirmed_last: Option<(u64, Index)>,
    /// The number of the newest read that the core has confirmed.
    last_ready: u64,
}

impl Reads {
    /// Is no query waiting?
    pub(crate) fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// The number of waiting queries.
    pub(crate) fn count(&self) -> usize {
        self.unconfirmed.len() + self.leaderless.len() + self.confirmed.len()
    }

    /// Is there room for a query with a payload of `bytes`?
    pub(crate) fn has_capacity(&self, bytes: usize) -> bool {
        self.count() < WAITING_READS_MAX && self.bytes + bytes <= WAITING_READ_BYTES_MAX
    }

    pub(super) fn next_id(&mut self) -> ReadId {
        self.last += 1;
        ReadId(self.last)
    }

    /// The core has confirmed an index for a read.
    pub(super) fn on_ready(&mut self, read: ReadId, index: Index) {
        self.last_ready = self.last_ready.max(read.0);
        if let Some(mut pending) = self.unconfirmed.remove(&read) {
            self.confirmed_last = self.confirmed_last.max(Some((pending.arrived_ns, index)));
            pending.index = pending.index.max(index);
            self.confirmed
                .insert((pending.first_index(), read), pending);
        }
    }

    /// An index that has all that was committed at this time, if one is known.
    pub(super) fn index_at(&self, time_ns: u64) -> Option<Index> {
        let (arrived_ns, index) = self.confirmed_last?;
        (arrived_ns >= time_ns).then_some(index)
    }

    /// Answers the queries whose index is applied, while the turn has time. Returns false if the time ran out.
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
        let mut next = (Index::ZERO, ReadId(0));
        while let Some((&key, pending)) = self.confirmed.range(next..end).next() {
            next = (key.0, ReadId(key.1.0 + 1));
            if !pending.is_due(host) {
                continue;
            }
            // Without room for the answer the client would have to ask again, and each time the answer would be
            // computed again. So the query waits instead.
            if !context
                .outbox
                .has_capacity(pending.to.connection, OUTPUT_BYTES_MAX)
            {
                context.deferred.is_blocked = true;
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

    /// Queries that have waited in vain for a later entry become plain ones. Returns whether there were any.
    fn end_waits(&mut self, now_ns: u64, deadline_ns: u64) -> bool {
        let is_over = |it: &PendingQuery| it.after.is_some() && it.deadline_ns <= now_ns;
        let plain = |it: &mut PendingQuery| (it.after, it.deadline_ns) = (None, deadline_ns);
        self.unconfirmed
            .values_mut()
            .filter(|it| is_over(it))
            .for_each(plain);
        let ended: Vec<_> = self.confirmed.extract_if(.., |_, it| is_over(it)).collect();
        let has_any = !ended.is_empty();
        for ((_, read), mut pending) in ended {
            plain(&mut pending);
            self.confirmed.insert((pending.index, read), pending);
        }
        has_any
    }

    /// Refuses the queries that have waited too long.
    fn expire<S: Environment>(&mut self, head: ResponseHead, context: &mut ShardContext<S>) {
        self.refuse_until(context.now_ns, head, context);
    }

    /// Refuses all queries, because the replica ends.
    pub(crate) fn end<S: Environment>(
        &mut self,
        head: ResponseHead,
        context: &mut ShardContext<S>,
    ) {
        let maps = std::mem::take(&mut self.leaderless);
        context
            .deferred
            .maps
            .extend(maps.into_iter().map(|it| it.to));
        self.refuse_until(u64::MAX, head, context);
    }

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
    /// Asks the core for a round that starts after this call.
    pub(crate) fn ask_for_round<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> ReadId {
        let read = self.reads.next_id();
        self.call_core(context, |core, effects| core.read(read, effects));
        read
    }

    /// Has a quorum answered that round, or a later one? It speaks for this replica only if that has led ever since.
    pub(crate) fn is_round_answered(&self, read: ReadId) -> bool {
        self.reads.last_ready >= read.0
    }
}

/// Queries that wait too long are refused, and requests for the map look for a leader again.
impl Task for Reads {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        !group.reads.is_empty()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        let wait_ns = context.timing.wait_ms(WAITING_READ_MS) * 1_000_000;
        if group
            .reads
            .end_waits(context.now_ns, context.now_ns + wait_ns)
        {
            group.mark_ready(context);
        }
        group.reads.expire(group.head(), context);
        group.retry_map_requests(context);
    }
}

/// The queries of all groups whose answers are known, and leave later.
#[derive(Debug, Default)]
pub(crate) struct DeferredReads {
    /// Requests for the map. They are answered together, at the end of the turn.
    pub(super) maps: Vec<Requester>,
    /// Did the group that is being served have a query whose connection has no room for the answer?
    is_blocked: bool,
    /// Groups with such queries. They try again at the next tick.
    blocked: Vec<GroupId>,
}

impl DeferredReads {
    pub(crate) fn take_maps(&mut self) -> Vec<Requester> {
        std::mem::take(&mut self.maps)
    }

    pub(crate) fn take_blocked(&mut self) -> Vec<GroupId> {
        std::mem::take(&mut self.blocked)
    }

    /// This group has answered what it could.
    pub(super) fn note_blocked(&mut self, group: GroupId) {
        if std::mem::take(&mut self.is_blocked) {
            self.blocked.push(group);
        }
    }

    pub(super) fn forget(&mut self, group: GroupId) {
        self.blocked.retain(|blocked| *blocked != group);
    }
}

/// Refuses a request. Requests for the map are not refused: they get the map as it is known here.
fn refuse<S: Environment>(
    context: &mut ShardContext<S>,
    to: Requester,
    head: ResponseHead,
    refusal: &Refusal,
) {
    match to.purpose {
        Purpose::Map(..) => context.deferred.maps.push(to),
        Purpose::Output | Purpose::Open | Purpose::Close | Purpose::Identity => {
            context.refuse(to, head, refusal)
        }
    }
}

fn answer<S: Environment>(
    host: &Host,
    term: Term,
    context: &mut ShardContext<S>,
    pending: &PendingQuery,
) {
    if let Purpose::Map(fields, _) = pending.to.purpose {
        let (purpose, to) = (Purpose::Map(fields, Freshness::Confirmed), pending.to);
        context.deferred.maps.push(Requester { purpose, ..to });
        return;
    }
    if pending.to.purpose == Purpose::Identity {
        let (index, events) = (host.applied_index(), 0);
        let head = ResponseHead {
            term,
            index,
            events,
        };
        return context.answer(pending.to, head, &pending.payload);
    }
    let gone = pending
        .session
        .and_then(|id| ended_session_refusal(host, id));
    if let Some(refusal) = gone {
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
    context.responses.keep_output(output);
}

/// A query is refused once its session has ended. The session was open when it was attached, so a missing one has
/// ended.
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
