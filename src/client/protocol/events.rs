//! Receives events, acknowledges them, and puts them in order with the answers of their session.
//!
//! ```text
//!   at one index   events of timers │ the answer to the command │ its events │ answers to queries
//! ```
//!
//! Each answer names the last event before it, and waits for that. An event waits for the commands that were in flight
//! when it arrived, until each is completed or known to come after it. But it is acknowledged as soon as it arrives, so
//! a command that waits for its own events gets its answer.

use super::Protocol;
use crate::protocol::completion::{Completion, Outcome};
use crate::protocol::keys::{ConnectionId, SessionKey};
use crate::protocol::number::{Kind, Number};
use crate::protocol::state::inbox::{HeldEvent, copy_in};
use crate::protocol::state::sequencer::Due;
use crate::protocol::state::session::{Binding, Session};
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, Rules, SequenceNumber};
use margay_wire::client::{self, Listen};
use margay_wire::{AnyFrame, Refusal, WireError};

/// Whether more can arrive for a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stream {
    Open,
    /// Nothing waits any more for what is missing.
    Ended,
}

/// What a session passes to its program next.
enum Next {
    Query,
    Command,
    Event,
}

impl Protocol {
    /// Whether a completed command of [`Self::submit_linearizable`] stopped waiting before all sessions had received
    /// its events. Ask once for each such command.
    pub fn take_unreceived(&mut self, key: SessionKey, sequence: SequenceNumber) -> bool {
        self.unreceived.remove(&(key, sequence))
    }

    /// Tells the node of a bound session what it has received. This has no answer, so silence proves nothing.
    pub(super) fn listen(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let Binding::Bound(connection, attachment) = session.binding else {
            return;
        };
        let listen = Listen {
            attachment,
            binding: session.bindings,
            received: session.events_received,
        };
        #[cfg(feature = "mutants")]
        let listen = match mutant::is(Mutant::EventsTwice) {
            true => Listen {
                received: listen.received.saturating_sub(1),
                ..listen
            },
            false => listen,
        };
        let number = Number::of_session(key, session, Kind::Listen, SequenceNumber::new(0));
        let link = self.link_mut(connection);
        let Some(link) = link.filter(|link| link.protocol >= Rules::EVENTS.number()) else {
            return;
        };
        let was_empty = link.out.is_empty();
        listen.write(&mut link.out, number.pack());
        if was_empty {
            self.unsent.push_back(connection);
        }
    }

    /// Acknowledges the events that have arrived together.
    pub(super) fn acknowledge_events(&mut self) {
        self.receivers.sort_unstable();
        self.receivers.dedup();
        while let Some(key) = self.receivers.pop() {
            self.listen(key);
        }
    }

    /// A node refused a session's request to listen, so the session may get no events.
    pub(super) fn on_listen_refused(&mut self, connection: ConnectionId, number: Number) {
        let Some(key) = self.session_of(number) else {
            return;
        };
        let binding = self.sessions.get(key).map(|session| session.binding);
        if matches!(binding, Some(Binding::Bound(bound, _)) if bound == connection) {
            self.rebind_later(key, 0);
        }
    }

    pub(super) fn on_event(
        &mut self,
        connection: ConnectionId,
        frame: &AnyFrame<'_>,
    ) -> Result<(), WireError> {
        let (event, lost) = (client::event(frame.body)?, frame.request);
        let Some(key) = self.session_at(connection, event.attachment) else {
            return Ok(());
        };
        let Some(session) = self.sessions.get_mut(key) else {
            return Ok(());
        };
        // An earlier binding on this connection may still send others.
        let is_next = (event.number.saturating_sub(lost)..=event.number)
            .contains(&(session.events_received + 1));
        #[cfg(feature = "mutants")]
        let is_next = is_next || mutant::is(Mutant::EventsTwice);
        if !is_next || event.number == u64::MAX {
            return Ok(());
        }
        session.events_received = event.number;
        session.seen = session.seen.max(event.index);
        if self.receivers.last() != Some(&key) {
            self.receivers.push(key);
        }
        session.inbox.push(HeldEvent {
            number: event.number,
            index: event.index,
            payload: copy_in(&mut self.spare_payload, event.payload),
            before: session.sequencer.next(),
        });
        self.complete_due(key);
        self.send_held_back(key);
        Ok(())
    }

    /// Passes on the answers and events of a session whose turn has come.
    pub(super) fn deliver(&mut self, key: SessionKey, stream: Stream) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let completions = &mut self.completions;
        while let Some(next) = next_of(session, stream) {
            match next {
                Next::Query => {
                    let answer = session.inbox.answers.pop_front().expect("it is next");
                    if self.queries.get_mut(answer.query).is_some() {
                        completions.push_answer(answer.query, answer.index, &answer.output);
                        self.queries.remove(answer.query);
                    }
                }
                Next::Command => {
                    session.sequencer.take_due(|sequence, due| match due {
                        Due::Done { index, output } => {
                            completions.push_output(key, sequence, index, output)
                        }
                        Due::Refused(refusal) => completions.push(refused(key, sequence, refusal)),
                    });
                }
                Next::Event => {
                    let event = session.inbox.pop().expect("it is next");
                    completions.push_event(key, event.number, event.index, &event.payload);
                    self.spare_payload = event.payload;
                }
            }
        }
    }
}

fn next_of(session: &Session, stream: Stream) -> Option<Next> {
    let (passed, has_ended) = (session.events_passed(), stream == Stream::Ended);
    let answered = session.sequencer.events_before_oldest();
    let query = session
        .inbox
        .answers
        .front()
        .filter(|it| it.events <= passed)
        .filter(|it| it.behind < session.sequencer.acknowledged_below());
    let is_before_query = || query.is_none_or(|it| session.sequencer.index_of_oldest() <= it.index);
    if answered.is_some_and(|events| events <= passed) && is_before_query() {
        return Some(Next::Command);
    }
    if query.is_some() {
        return Some(Next::Query);
    }
    let Some(event) = session.inbox.oldest() else {
        return (has_ended && answered.is_some()).then_some(Next::Command);
    };
    let is_free = answered.is_some() || event.before <= session.sequencer.acknowledged_below();
    #[cfg(feature = "mutants")]
    let is_free = is_free || mutant::is(Mutant::EventBeforeAnswer);
    (is_free || has_ended).then_some(Next::Event)
}

/// The completion of a command that is decided without an output.
fn refused(session: SessionKey, sequence: SequenceNumber, refusal: Refusal) -> Completion<'static> {
    let outcome = if refusal.is_known_not_applied() {
        Outcome::Refused(refusal)
    } else {
        Outcome::NoOutput(refusal)
    };
    Completion::Command {
        session,
        sequence,
        index: Index::ZERO,
        outcome,
    }
}
