//! Receives the events of sessions, acknowledges them, and delivers them in order with the answers to the sessions'
//! commands and queries.
//!
//! An *event* is a message from a state machine to a session. Events and answers can arrive out of order, for example
//! from different replicas. For each log entry, the application must see them in this order:
//!
//! 1. The events that the state machine's timers have published.
//! 2. The answer to the entry's command.
//! 3. The events that the command has published.
//! 4. The answers to queries that ran on the resulting state.
//!
//! Two rules establish that order:
//!
//! * Each answer carries the number of the last event that precedes it. The answer is held until that event is
//!   delivered.
//! * An event is held until the commands that were in flight at its arrival have completed, because one of them may
//!   have published it. It is released earlier if an answer shows that the event comes first.
//!
//! Even a held event is acknowledged as soon as it arrives. Waiting could deadlock: a server can delay the answer to a
//! command until the command's events are acknowledged.
//!
//! A session receives events either from the leader or from another replica, its *read replica* (`reader` in the code).
//! Two frames control the events:
//!
//! * `Listen` subscribes to events, and acknowledges those that have arrived. It carries a subscription number
//!   (`listen_count`), and the subscription with the greatest number gets the events.
//! * `Receipt` is a `Listen` for the leader with two additions: the node that should send the events, and the last log
//!   index whose events may have been lost.

use super::Protocol;
use crate::protocol::completion::{Completion, Outcome};
use crate::protocol::keys::{ConnectionId, SessionKey};
use crate::protocol::request_number::{RequestKind, RequestNumber, SEQUENCE_MASK};
use crate::protocol::state::inbox::{HeldEvent, copy_reusing};
use crate::protocol::state::read_binding::ReadReplica;
use crate::protocol::state::sequencer::FinalOutcome;
use crate::protocol::state::session::{Binding, Session};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, NodeId, SequenceNumber};
use margay_wire::client::{self, Answer, Attachment, Listen, Receipt, Response};
use margay_wire::{Frame, Refusal, WireError};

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
    /// Returns `true` if a command was answered before all recipients had received the events that it published. This
    /// applies to completed commands that were submitted with [`Self::submit_linearizable`].
    ///
    /// Call this once for each such command. The call frees the record, so a second call returns `false`.
    pub fn take_unreceived(&mut self, key: SessionKey, sequence: SequenceNumber) -> bool {
        self.unreceived.remove(&(key, sequence))
    }

    /// Subscribes to a session's events again, under a new subscription number. The new subscription continues after
    /// the last event that has arrived. Does nothing for the session of an idempotency key, which has no events.
    pub(super) fn resubscribe(&mut self, key: SessionKey) {
        if let Some(session) = self.sessions.get_mut(key).filter(|it| !it.is_keyed()) {
            session.listen_count += 1;
            self.listen(key);
        }
    }

    /// Sends the session's current subscription, which also acknowledges the received events. It goes to the leader if
    /// the session is bound, and to the read replica if there is one.
    fn listen(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let (listen, number) = listen_request(key, session);
        let (binding, reader, lost) = (session.binding, session.reader(), session.lost_up_to);
        if let Some(reader) = reader {
            let listen = listen(reader.attachment);
            self.write_one_way(reader.connection, |out| listen.write_as_reader(out, number));
        }
        if let Binding::Bound(connection, attachment) = binding {
            let listen = listen(attachment);
            // The leader needs a `Receipt` instead of a plain `Listen` in two cases. Either a read replica sends the
            // events, or events were lost because the session fell too far behind. A new leader learns of such a loss
            // only from the client.
            let leader_if_loss = || self.node_of(connection).filter(|_| lost > Index::ZERO);
            let node = reader.map(|it| it.node).or_else(leader_if_loss);
            self.write_one_way(connection, |out| match node {
                Some(node) => Receipt::new(listen, lost, node).write(out, number),
                None => listen.write(out, number),
            });
        }
    }

    /// Tells `former`, the session's former read replica, to send no more events. To do so, sends it a `Receipt` that
    /// names node 0, which stands for no node.
    pub(super) fn stop_listening(&mut self, key: SessionKey, former: ReadReplica) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        // Skip this if the replica has become the session's leader. The subscription at the leader has then already
        // replaced the old one.
        if session.connection() != Some(former.connection) {
            let (listen, number) = listen_request(key, session);
            let receipt = Receipt::new(
                listen(former.attachment),
                session.lost_up_to,
                NodeId::new(0),
            );
            self.write_one_way(former.connection, |out| receipt.write(out, number));
        }
    }

    /// Writes a frame that normally gets no response, so no response timeout is started.
    fn write_one_way(&mut self, connection: ConnectionId, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(link) = self.link_mut(connection).filter(|link| link.protocol > 0) else {
            return;
        };
        let before_bytes = link.out.len();
        write(&mut link.out);
        link.add_checksums(before_bytes);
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

    /// Handles a refused subscription, after which the session might get no events. If the read replica refused, the
    /// session stops using it. If the leader refused, the session looks for the leader again.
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
        frame: &Frame<'_>,
    ) -> Result<(), WireError> {
        // An event frame answers no request, so its field `request` carries the count of dropped events instead.
        let (event, lost) = (client::event(frame.body)?, frame.request);
        let Some(key) = self.session_at(connection, event.attachment) else {
            return Ok(());
        };
        let Some(session) = self.sessions.get_mut(key) else {
            return Ok(());
        };
        // Accept only the next expected event. An earlier subscription on this connection may still deliver others. The
        // numbers may jump by up to `lost`, which is the number of events that the server has dropped directly before
        // this one.
        let is_next = (event.number.saturating_sub(lost)..=event.number)
            .contains(&(session.events_received + 1));
        let is_next = is_next || mutant::is(Mutant::EventsTwice);
        if !is_next || event.number == u64::MAX {
            // A number that is too high means that an event went missing on the way. Only a new subscription makes the
            // server resend it. `resubscribed_at` prevents a second subscription for the same gap.
            let received = session.events_received;
            if event.number > received
                && session.resubscribed_at.replace(received) != Some(received)
            {
                self.resubscribe(key);
            }
            return Ok(());
        }
        if event.number > session.events_received + 1 {
            session.lost_up_to = event.index;
        }
        session.events_received = event.number;
        session.seen = session.seen.max(event.index);
        if self.unacknowledged.last() != Some(&key) {
            self.unacknowledged.push(key);
        }
        session.inbox.push(HeldEvent {
            number: event.number,
            index: event.index,
            payload: copy_reusing(&mut self.spare_payload, event.payload),
            next_sequence: session.sequencer.next(),
        });
        self.deliver_due(key);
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
                        completions.push_query_output(answer.query, answer.index, &answer.output);
                        self.queries.remove(answer.query);
                    }
                }
                NextDelivery::Command => {
                    session
                        .sequencer
                        .complete_if_answered(|sequence, due| match due {
                            FinalOutcome::Done { index, output } => {
                                completions.push_output(key, sequence, index, output)
                            }
                            FinalOutcome::Refused(refusal) => {
                                completions.push(refused_completion(key, sequence, refusal))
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

/// Returns a function that builds the session's `Listen` frame, and the request number for that frame. The function
/// takes an *attachment*, the number that identifies the session on one connection. The frame's field `binding` is the
/// subscription number.
fn listen_request(
    key: SessionKey,
    session: &Session,
) -> (impl Fn(Attachment) -> Listen + use<>, u64) {
    let (binding, received) = (session.listen_count, session.events_received);
    let received = received.saturating_sub(mutant::is(Mutant::EventsTwice).into());
    let subscription = SequenceNumber::new(binding.into());
    let number = RequestNumber::of_session(key, session, RequestKind::Listen, subscription).pack();
    let listen = move |attachment| Listen {
        attachment,
        binding,
        received,
    };
    (listen, number)
}

/// Returns which kind of item to deliver next, or `None` if nothing can be delivered yet. The file's header describes
/// the order.
fn next_delivery(session: &Session, stream: StreamState) -> Option<NextDelivery> {
    let (delivered, has_ended) = (session.events_delivered(), stream == StreamState::Ended);
    // `Some` if the oldest command is answered. It holds the number of the last event before that answer.
    let events_before_answer = session.sequencer.events_before_oldest();
    // The oldest answer to a query, if all events and commands that precede it have been delivered.
    let query = session
        .inbox
        .answers
        .front()
        .filter(|it| it.events <= delivered)
        .filter(|it| it.after_command < session.sequencer.acknowledged_below());
    let is_before_query = || query.is_none_or(|it| session.sequencer.index_of_oldest() <= it.index);
    if events_before_answer.is_some_and(|events| events <= delivered) && is_before_query() {
        return Some(NextDelivery::Command);
    }
    if query.is_some() {
        return Some(NextDelivery::Query);
    }
    let Some(event) = session.inbox.oldest() else {
        return (has_ended && events_before_answer.is_some()).then_some(NextDelivery::Command);
    };
    // The event may be delivered if an answer is waiting for it, or if all commands that were in flight at its arrival
    // have completed.
    let is_deliverable = events_before_answer.is_some()
        || event.next_sequence <= session.sequencer.acknowledged_below();
    let is_deliverable = is_deliverable || mutant::is(Mutant::EventBeforeAnswer);
    (is_deliverable || has_ended).then_some(NextDelivery::Event)
}

/// Returns the completion for a command that ended with `refusal`. Some refusals mean that the command was applied, and
/// only its output is missing.
fn refused_completion(
    session: SessionKey,
    sequence: SequenceNumber,
    refusal: Refusal,
) -> Completion<'static> {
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
