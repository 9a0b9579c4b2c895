//! Accepts queries from the application. Two other kinds of request enter here too, because they are retried and
//! completed like queries: commands without a session, and requests for a group's identity.

use super::Protocol;
use crate::protocol::keys::QueryKey;
use crate::protocol::state::backoff::Backoff;
use crate::protocol::state::query::{PendingQuery, QueryKind, Question};
use crate::strategy::{ReadAt, Strategy};
use margay_machine::CommandHeader;
use margay_types::{GroupId, Index, OperationId};
use margay_wire::Refusal;
use std::time::Duration;

impl Protocol {
    /// Submits a query. `encode` appends the query's bytes. A query that is too large completes as refused.
    pub fn ask(&mut self, question: Question, encode: impl FnOnce(&mut Vec<u8>)) -> QueryKey {
        self.ask_as(question, Strategy::default(), encode)
    }

    /// Submits a query, like `ask`, with the options in `strategy`.
    ///
    /// The strategy can bound the staleness of the answer, or else let the query wait for a newer log entry. For a
    /// query without a session, the strategy also chooses the replica that should answer.
    pub fn ask_as(
        &mut self,
        question: Question,
        strategy: Strategy,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> QueryKey {
        let age_ms = |age: Duration| u32::try_from(age.as_millis()).unwrap_or(u32::MAX);
        let kind = strategy.staleness_max.map(age_ms);
        let kind = kind
            .map(QueryKind::Recent)
            .or(strategy.after.map(QueryKind::Later))
            .unwrap_or(QueryKind::Query);
        self.submit_request(question, kind, strategy.read_at, encode)
    }

    /// Asks a replica for its group's [`Identity`](margay_wire::client::Identity). The request completes like a query.
    ///
    /// The request also checks whether the group's log has reached `index`. If the answer carries a lower index, the
    /// log has not.
    pub fn identify(
        &mut self,
        (group, index): (GroupId, Index),
        read_at: ReadAt,
        deadline_ns: u64,
    ) -> QueryKey {
        let question = Question::sessionless(group, OperationId::new(0), deadline_ns);
        self.submit_request(question, QueryKind::Identify(index), read_at, |_| {})
    }

    /// Submits a *loose* command, which is a command without a session (consistency level `None`). It completes like a
    /// query.
    ///
    /// The command is not ordered with other commands. It is resent until it is answered or its deadline passes, so it
    /// may be applied more than once.
    pub fn submit_loose(
        &mut self,
        group: GroupId,
        operation: OperationId,
        deadline_ns: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> QueryKey {
        let question = Question::sessionless(group, operation, deadline_ns);
        self.submit_request(question, QueryKind::Loose, ReadAt::Leader, |out| {
            out.extend_from_slice(CommandHeader::without_session(operation).bytes());
            encode(out);
        })
    }

    /// Stores a request of any kind and tries to send it. A request that is too large completes as refused.
    fn submit_request(
        &mut self,
        question: Question,
        kind: QueryKind,
        read_at: ReadAt,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> QueryKey {
        let mut payload = self.queries.buffer();
        encode(&mut payload);
        let bytes = payload.len();
        self.spread_counter = self.spread_counter.wrapping_add(1);
        let key = self.queries.insert(PendingQuery {
            session: question.session,
            group: question.group,
            level: question.level,
            kind,
            read_at,
            operation: question.operation,
            payload,
            deadline_ns: question.deadline_ns,
            rotation: self.spread_counter,
            sent_on: None,
            after_command: self.last_command_to_reflect(question.session, question.level),
            refused_by: None,
            backoff: Backoff::default(),
            retry_at_ns: 0,
        });
        if bytes > self.options.command_bytes_max {
            let bytes_max = u32::try_from(self.options.command_bytes_max).unwrap_or(u32::MAX);
            self.finish_query_refused(key, Refusal::CommandTooLarge { bytes_max });
            return key;
        }
        self.deadline_ns = self.deadline_ns.min(question.deadline_ns);
        self.send_query(key);
        key
    }
}
