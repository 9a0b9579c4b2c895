//! Receives the events of sessions, acknowledges them, and delivers them in order with the sessions' answers.
//!
//! An *event* is a message from a state machine to a session. Events and answers can arrive out of order, for example
//! from different replicas. For each log index, the application must see them in this order:
//!
//! ```text
//!   events of timers │ the answer to the command │ the command's events │ answers to queries
//! ```
//!
//! Two rules establish that order:
//!
//! * Each answer carries the number of the last event that precedes it, and is held until that event is delivered.
//! * An event may belong after the answer to a command that was in flight when the event arrived. So the event is held
//!   until those commands have completed, or until an answer shows that the event comes first.
//!
//! A held event is nevertheless acknowledged as soon as it arrives. A server can delay the answer to a command until
//! the command's events are acknowledged, so the event and the answer would otherwise wait for each other.
//!
//! A session receives events either from the leader or from another replica, its *read replica*. A `Listen` frame
//! subscribes to events, and also acknowledges those that have arrived. A session numbers its subscriptions
//! (`listen_count`, sent in the field `binding`), and events are sent through the subscription with the greatest
//! number.

use super::Protocol;
use crate::protocol::completion::{Completion, Outcome};
use crate::protocol::keys::{ConnectionId, SessionKey};
use crate::protocol::request_number::{RequestKind, RequestNumber, SEQUENCE_MASK};
use crate::protocol::state::inbox::{HeldEvent, copy_in};
use crate::protocol::state::read_binding::ReadReplica;
use crate::protocol::state::sequencer::DueOutcome;
use crate::protocol::state::session::{Binding, Session};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, NodeId, Rules, SequenceNumber};
use margay_wire::client::{self, Answer, Attachment, Listen, Receipt, Response};
use margay_wire::{AnyFrame, Refusal, WireError};

/// Whether more answers and events can still arrive for a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StreamState {
    Open,
    /// The session has ended, so delivery no longer waits for missing answers or events.
    Ended,
}

/// The kind of item that a session delivers to the application next.
enum NextDelivery {
    Query,
    Command,
    Event,
}

impl Protocol {
    /// Returns `true` if a completed command of [`Self::submit_linearizable`] was answered before all sessions had
    /// received its events. Call this once for each such command, because the call removes the record.
    pub fn take_unreceived(&mut self, key: SessionKey, sequence: SequenceNumber) -> bool {
        self.unreceived.remove(&(key, sequence))
    }

    /// Subscribes to a session's events again, under a new subscription number. The events continue after the last
    /// event that has arrived.
    pub(super) fn listen_anew(&mut self, key: SessionKey) {
        if let Some(session) = self.sessions.get_mut(key).filter(|it| !it.is_keyed()) {
            session.listen_count += 1;
            self.listen(key);
        }
    }

    /// Sends the `Listen` frame, which acknowledges the received events. It goes to the leader, and to the session's
    /// read replica if there is one.
    fn listen(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let (listen, number) = listen_request(key, session);
        let (binding, reader, lost) = (session.binding, session.reader(), session.lost);
        if let Some(reader) = reader {
            let listen = listen(reader.attachment);
            self.write_one_way(reader.connection, |out| listen.write_as_reader(out, number));
        }
        if let Binding::Bound(connection, attachment) = binding {
            let listen = listen(attachment);
            // Servers drop events if a session falls too far behind. A new leader learns of such a loss only from the
            // client, through a `Receipt`.
            let has_loss = lost > Index::ZERO && self.supports(connection, Rules::READERS);
            let own = || self.node_of(connection).filter(|_| has_loss);
            let node = reader.map(|it| it.node).or_else(own);
            self.write_one_way(connection, |out| match node {
                Some(node) => Receipt::new(listen, lost, node).write(out, number),
                None => listen.write(out, number),
            });
        }
    }

    /// Tells a former read replica to send no more events to the session.
    pub(super) fn stop_listening(&mut self, key: SessionKey, left: ReadReplica) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        // If the replica has become the session's leader, the new subscription on that connection has already replaced
        // the old subscription.
        if session.connection() != Some(left.connection) {
            let (listen, number) = listen_request(key, session);
            let receipt = Receipt::new(listen(left.attachment), session.lost, NodeId::new(0));
            self.write_one_way(left.connection, |out| receipt.write(out, number));
        }
    }

    /// Writes a frame that normally gets no response, so the client does not start to wait for one. Writes nothing if
    /// the server is too old to support events.
    fn write_one_way(&mut self, connection: ConnectionId, write: impl FnOnce(&mut Vec<u8>)) {
        let link = self.link_mut(connection);
        let Some(link) = link.filter(|link| link.protocol >= Rules::EVENTS.number()) else {
            return;
        };
        let before_bytes = link.out.len();
        write(&mut link.out);
        link.on_written(before_bytes);
        if before_bytes == 0 {
            self.unsent.push_back(connection);
        }
    }

    /// Acknowledges the events that have arrived since the last call, once for each session.
    pub(super) fn acknowledge_events(&mut self) {
        self.unacknowledged.sort_unstable();
        self.unacknowledged.dedup();
        while let Some(key) = self.unacknowledged.pop() {
            self.listen(key);
        }
    }

    /// Handles a refused `Listen` frame, after which the session might get no events. The session leaves its read
    /// replica or rebinds to the leader, depending on which of them refused.
    pub(super) fn on_listen_refused(
        &mut self,
        connection: ConnectionId,
        number: RequestNumber,
        response: Response<'_>,
    ) {
        let (Some(key), Answer::Refused(refusal)) = (self.session_of(number), response.answer)
        else {
            return;
        };
        let is_current =
            |it: &&Session| u64::from(it.listen_count) & SEQUENCE_MASK == number.sequence;
        let Some(session) = self.sessions.get(key).filter(is_current) else {
            return;
        };
        if session
            .reader()
            .is_some_and(|it| it.connection == connection)
        {
            self.leave_reader(key);
        } else if matches!(session.binding, Binding::Bound(bound, _) if bound == connection) {
            if let Some(hint) = refusal.leader_hint() {
                self.follow_hint(session.group, hint, self.node_of(connection));
            }
            self.unbind_and_retry(key, 0);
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
        // Accept only the next event. `lost` is the number of events directly before this one that the server has
        // dropped, so the numbers may jump by that much. Other events may still come from an earlier subscription on
        // this connection.
        let is_next = (event.number.saturating_sub(lost)..=event.number)
            .contains(&(session.events_received + 1));
        let is_next = is_next || mutant::is(Mutant::EventsTwice);
        if !is_next || event.number == u64::MAX {
            // If there is a gap, the preceding event was dropped in transit. It is sent again only after a new
            // subscription.
            let received = session.events_received;
            if event.number > received && session.gap_at.replace(received) != Some(received) {
                self.listen_anew(key);
            }
            return Ok(());
        }
        if event.number > session.events_received + 1 {
            session.lost = event.index;
        }
        session.events_received = event.number;
        session.seen = session.seen.max(event.index);
        if self.unacknowledged.last() != Some(&key) {
            self.unacknowledged.push(key);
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

    /// Delivers to the application those answers and events of a session that no longer have to wait.
    pub(super) fn deliver(&mut self, key: SessionKey, stream: StreamState) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let completions = &mut self.completions;
        while let Some(next) = next_delivery(session, stream) {
            match next {
                NextDelivery::Query => {
                    let answer = session.inbox.answers.pop_front().expect("it is next");
                    if self.queries.get_mut(answer.query).is_some() {
                        completions.push_answer(answer.query, answer.index, &answer.output);
                        self.queries.remove(answer.query);
                    }
                }
                NextDelivery::Command => {
                    session.sequencer.take_due(|sequence, due| match due {
                        DueOutcome::Done { index, output } => {
                            completions.push_output(key, sequence, index, output)
                        }
                        DueOutcome::Refused(refusal) => {
                            completions.push(refused(key, sequence, refusal))
                        }
                    });
                }
                NextDelivery::Event => {
                    let event = session.inbox.pop().expect("it is next");
                    completions.push_event(key, event.number, event.index, &event.payload);
                    self.spare_payload = event.payload;
                }
            }
        }
    }
}

/// Returns two things: a function that builds the session's `Listen` frame, and the request number for that frame. The
/// function takes an *attachment*, the number that identifies the session on one connection.
fn listen_request(
    key: SessionKey,
    session: &Session,
) -> (impl Fn(Attachment) -> Listen + use<>, u64) {
    let (binding, received) = (session.listen_count, session.events_received);
    let received = received.saturating_sub(mutant::is(Mutant::EventsTwice).into());
    let count = SequenceNumber::new(binding.into());
    let number = RequestNumber::of_session(key, session, RequestKind::Listen, count).pack();
    let listen = move |attachment| Listen {
        attachment,
        binding,
        received,
    };
    (listen, number)
}

/// Returns the kind of item that is next in the order shown in the header, or `None` if nothing can be delivered yet.
fn next_delivery(session: &Session, stream: StreamState) -> Option<NextDelivery> {
    let (passed, has_ended) = (session.events_delivered(), stream == StreamState::Ended);
    let answered = session.sequencer.events_before_oldest();
    let query = session
        .inbox
        .answers
        .front()
        .filter(|it| it.events <= passed)
        .filter(|it| it.behind < session.sequencer.acknowledged_below());
    let is_before_query = || query.is_none_or(|it| session.sequencer.index_of_oldest() <= it.index);
    if answered.is_some_and(|events| events <= passed) && is_before_query() {
        return Some(NextDelivery::Command);
    }
    if query.is_some() {
        return Some(NextDelivery::Query);
    }
    let Some(event) = session.inbox.oldest() else {
        return (has_ended && answered.is_some()).then_some(NextDelivery::Command);
    };
    let is_free = answered.is_some() || event.before <= session.sequencer.acknowledged_below();
    let is_free = is_free || mutant::is(Mutant::EventBeforeAnswer);
    (is_free || has_ended).then_some(NextDelivery::Event)
}

/// Returns the completion of a command whose outcome was decided without an output.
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
