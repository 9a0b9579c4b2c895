//! The requests of a WebSocket that are under way, and the order in which their answers leave.

use super::outcome::EncodedOutcome;
use futures_util::future::BoxFuture;
use margay_json::Kind;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::Poll;

/// The id of a request as JSON, the size of its message, and what became of it.
pub(super) type Answer = (String, usize, EncodedOutcome);

/// Where an answer stands in the log. At one index, the command comes first, then its events, and then queries.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AnswerPosition {
    index: u64,
    is_query: bool,
}

#[derive(Default)]
pub(super) struct PendingRequests {
    commands: VecDeque<BoxFuture<'static, Answer>>,
    queries: Vec<BoxFuture<'static, Answer>>,
}

impl AnswerPosition {
    /// A request that has failed stands before all.
    fn of((_, _, outcome): &Answer) -> Self {
        outcome.as_ref().map_or(Self::default(), |done| Self {
            index: done.index(),
            is_query: done.kind() == Kind::Query,
        })
    }

    /// Whether the events of the entry with this index come before it.
    pub(super) fn reflects(self, index: u64) -> bool {
        index < self.index + u64::from(self.is_query)
    }
}

impl PendingRequests {
    pub(super) fn len(&self) -> usize {
        self.commands.len() + self.queries.len()
    }

    pub(super) fn has_commands(&self) -> bool {
        !self.commands.is_empty()
    }

    pub(super) fn has_queries(&self) -> bool {
        !self.queries.is_empty()
    }

    pub(super) fn add_command(&mut self, command: BoxFuture<'static, Answer>) {
        self.commands.push_back(command);
    }

    pub(super) fn add_query(&mut self, query: BoxFuture<'static, Answer>) {
        self.queries.push(query);
    }

    /// All answers that are there, in their order. Unlike a stream of futures, it never says `Pending` only to be
    /// fair, which would let a later event overtake an answer.
    pub(super) async fn ready(&mut self) -> Vec<(AnswerPosition, Answer)> {
        poll_fn(|context| {
            let (mut answers, mut position) = (Vec::new(), AnswerPosition::default());
            while let Some(Poll::Ready(answer)) =
                (self.commands.front_mut()).map(|it| it.as_mut().poll(context))
            {
                position = position.max(AnswerPosition::of(&answer));
                answers.push((position, answer));
                self.commands.pop_front();
            }
            self.queries
                .retain_mut(|query| match query.as_mut().poll(context) {
                    Poll::Ready(answer) => {
                        answers.push((AnswerPosition::of(&answer), answer));
                        false
                    }
                    Poll::Pending => true,
                });
            answers.sort_by_key(|(position, _)| *position);
            match answers.is_empty() {
                true => Poll::Pending,
                false => Poll::Ready(answers),
            }
        })
        .await
    }
}
