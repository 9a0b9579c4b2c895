//! Tracks the requests of a WebSocket that are in flight, and sorts their answers into the order of the Raft log.

use super::outcome::EncodedOutcome;
use futures_util::future::BoxFuture;
use margay_json::Kind;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::Poll;

/// The id of a request as JSON text, the size of its message, and its outcome.
pub(super) type Answer = (String, usize, EncodedOutcome);

/// The position of an answer in the order of the log. For one log index, the client gets the command's answer first,
/// then the events that the command published, and then the answers to queries.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AnswerPosition {
    /// The log index of the command, or of the state on which the query ran.
    index: u64,
    is_query: bool,
}

#[derive(Default)]
pub(super) struct PendingRequests {
    commands: VecDeque<BoxFuture<'static, Answer>>,
    queries: Vec<BoxFuture<'static, Answer>>,
}

impl AnswerPosition {
    /// Returns the position of an answer. A failed request gets the lowest position.
    fn of((_, _, outcome): &Answer) -> Self {
        outcome.as_ref().map_or(Self::default(), |output| Self {
            index: output.index(),
            is_query: output.kind() == Kind::Query,
        })
    }

    /// Returns whether the events of the log entry at `index` must be sent before this answer.
    pub(super) fn follows_events_at(self, index: u64) -> bool {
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

    /// Waits for at least one answer, and returns the available answers, sorted by position. Commands are answered in
    /// the order in which they were added. To keep that order during the sort, a command gets at least the position of
    /// the command before it in the result. This matters for a failed command, which has no position of its own.
    ///
    /// The futures are polled directly. A stream such as `FuturesUnordered` may return `Pending` for fairness although
    /// an answer is ready, and a later event could then overtake that answer.
    pub(super) async fn next_answers(&mut self) -> Vec<(AnswerPosition, Answer)> {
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
