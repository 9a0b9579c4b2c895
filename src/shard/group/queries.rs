//! Queries to the machine: the index that an answer must reflect, and the queries that wait for it.
//!
//! ```text
//!   Causal         applied >= the index that the client has seen           any replica
//!   Sequential     ... and the session's earlier commands are applied      any replica
//!   Linearizable   ... and an index that a quorum confirmed after arrival  the leader, or a follower that asks it
//! ```
//!
//! A query is answered from the current state as soon as its index is applied. A query that waits too long is refused,
//! so that the client can try another node.

use crate::limits::{MAP_CONFIRMATION_MS, OVERLOADED_RETRY_MS, WAITING_READ_MS};
use crate::shard::context::ShardContext;
use crate::shard::group::Group;
use crate::shard::group::reads::Question;
use crate::shard::links::seams::Seams;
use crate::shard::requests::requester::Requester;
use margay_raft::{ReadId, Standing};
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, OperationId, SequenceNumber, SessionId};
use margay_wire::client::{Query, QueryLevel};
use margay_wire::refusal::Refusal;

impl Group {
    /// A query. If it has a session, that was checked when the session was attached.
    pub(crate) fn on_query<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        session: Option<SessionId>,
        query: &Query<'_>,
    ) {
        if !self.reads.has_room(query.payload.len()) {
            let refusal = Refusal::Overloaded {
                retry_after_ms: OVERLOADED_RETRY_MS,
            };
            context.refuse(to, self.head(), &refusal);
            return;
        }
        if self.replica.standing() != Standing::Whole {
            // What this replica has applied may be older than what was answered here before.
            let refusal = self.routing().not_leader();
            context.refuse(to, self.head(), &refusal);
            return;
        }
        let seen = query.seen;
        #[cfg(feature = "mutants")]
        let seen = if mutant::is(Mutant::QuerySeesLess) {
            Index::ZERO
        } else {
            seen
        };
        let question = Question {
            to,
            session,
            operation: query.operation,
            payload: query.payload.to_vec(),
            index: seen,
            issued: match query.level {
                QueryLevel::Causal => SequenceNumber::new(0),
                QueryLevel::Sequential
                | QueryLevel::BoundedLinearizable
                | QueryLevel::Linearizable => query.issued,
            },
            deadline_ns: context.now_ns + WAITING_READ_MS * 1_000_000,
        };
        self.reads.bytes += question.payload.len();
        match query.level {
            QueryLevel::Causal | QueryLevel::Sequential => {
                let read = self.reads.next_id();
                self.reads
                    .confirmed
                    .insert((question.index, read), question);
                self.touch(context);
            }
            QueryLevel::BoundedLinearizable | QueryLevel::Linearizable => {
                self.ask_index(context, question);
            }
        }
    }

    /// A client wants the map. This replica of group 0 first catches up with the group. If the group has no leader, or
    /// the leader does not answer, the map is answered from the state here.
    pub(crate) fn confirm_map<S: Seams>(&mut self, context: &mut ShardContext<S>, to: Requester) {
        if !self.reads.has_room(0) {
            context.deferred.maps.push(to);
            return;
        }
        let question = Question {
            to,
            session: None,
            operation: OperationId::new(0),
            payload: Vec::new(),
            index: Index::ZERO,
            issued: SequenceNumber::new(0),
            deadline_ns: context.now_ns + MAP_CONFIRMATION_MS * 1_000_000,
        };
        self.ask_index(context, question);
    }

    /// Asks the core for the index that the answer must reflect.
    fn ask_index<S: Seams>(&mut self, context: &mut ShardContext<S>, question: Question) {
        let read = self.reads.next_id();
        self.reads.unconfirmed.insert(read, question);
        self.ask_core(context, |core, effects| core.read(read, effects));
    }

    /// Asks again for the maps that found no leader. A node that has just started knows no leader yet, and its map may
    /// be old.
    pub(super) fn ask_for_maps<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        let waiting = std::mem::take(&mut self.reads.leaderless);
        if waiting.is_empty() {
            return;
        }
        for question in waiting {
            if question.deadline_ns <= context.now_ns {
                context.deferred.maps.push(question.to);
                continue;
            }
            self.ask_index(context, question);
        }
        self.touch(context);
    }

    /// Refuses all queries that wait, because the replica or its machine ends.
    pub(crate) fn end_reads<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        self.reads.end(self.head(), context);
    }

    /// The core cannot confirm a read now.
    pub(super) fn on_read_refused<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        read: ReadId,
    ) {
        if let Some(question) = self.reads.unconfirmed.remove(&read) {
            if question.to.purpose.is_map() {
                self.reads.leaderless.push(question);
                return;
            }
            self.reads.bytes -= question.payload.len();
            // A leader refuses a read only if too many wait. It must not redirect the client to itself.
            let refusal = match self.leader {
                Some(_) => Refusal::Overloaded {
                    retry_after_ms: OVERLOADED_RETRY_MS,
                },
                None => self.routing().not_leader(),
            };
            context.refuse(question.to, self.head(), &refusal);
        }
    }
}
