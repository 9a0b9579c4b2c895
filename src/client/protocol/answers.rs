//! Dispatches the responses of servers, and handles the responses to bind, command, close and keep-alive requests.
//!
//! A server either answers a request or *refuses* it with a reason. This file uses these terms:
//!
//! * A *bind* request opens a session at the leader of its Raft group, or attaches an open session to a new connection.
//!   An *attachment* is the number that identifies the session on that connection.
//! * A *skip* is a no-op that replaces a command which the client gives up. The leader accepts a session's commands
//!   only in the order of their sequence numbers, so the skip must use the command's number.
//! * A session begins a new *epoch* whenever it rebinds or resends. Most refusals are ignored if the request was sent
//!   in an earlier epoch.
//! * A *keyed* session serves a single idempotency key. Several clients may share it.
//! * An *event* is a message that a state machine publishes to a session.
//!
//! The table shows how a session reacts when one of its commands is refused:
//!
//! | refusal | reaction |
//! | --- | --- |
//! | not the leader, leadership lost | bind to the new leader, and resend all unanswered commands |
//! | unknown attachment | bind again |
//! | not ready | wait, then resend from this command on |
//! | overloaded, no space, window full, machine stopped | wait, then resend, with fewer commands in flight |
//! | the next expected number is n | resend from n on |
//! | too large, malformed, denied | send a skip; the command completes with this refusal |
//! | output no longer stored or too large, or a skip took its place | complete it with this refusal, in any epoch |
//! | session unknown, expired, replaced, closed | report the session as lost |
//!
//! The table has these exceptions:
//!
//! * If "no space" persists and later commands are waiting, the session may send a skip, so that they can free space.
//!   `Sequencer::blocks_later` decides that.
//! * A refused skip is never skipped in turn: the session waits and resends it.
//! * A keyed session sends no skip. The client detaches from that session instead.
//!
//! The module `overload` throttles all sessions of a group whose leader is overloaded.

use super::Protocol;
use super::completion::Completion;
use super::endpoint_comparison::SIGHTING_REQUEST;
use super::reaction::Reaction;
use super::request_number::{GENERATION_MASK, RequestKind, RequestNumber, SEQUENCE_MASK};
use crate::protocol::ConnectionId;
use crate::protocol::SessionKey;
use crate::protocol::events::StreamState;
use crate::protocol::state::session::Binding;
use margay_types::SequenceNumber;
use margay_wire::client::{self, Answer, Attachment, Response, ResponseHead};
use margay_wire::{Code, Refusal, WireError};

/// How many times in a row a session may resend immediately after the leader has asked for a different sequence number.
/// Further resends use a backoff delay, until the session makes progress.
const IMMEDIATE_RESENDS_MAX: u32 = 3;

/// The delay before a session rebinds after it has reached a deposed leader. It gives that node time to learn of its
/// successor.
const STALE_LEADER_PAUSE_NS: u64 = 50_000_000;

impl Protocol {
    pub(super) fn on_response(
        &mut self,
        connection: ConnectionId,
        number: u64,
        body: &[u8],
    ) -> Result<(), WireError> {
        let response = client::response(body)?;
        let Some(number) = RequestNumber::unpack(number) else {
            return Err(WireError::BadNumber {
                what: "request number",
                number,
            });
        };
        match number.kind {
            RequestKind::Command => {
                if client::is_unreceived(body) {
                    self.note_unreceived_events(number);
                }
                self.on_command_answer(number, response);
            }
            RequestKind::Listen => self.on_listen_refused(connection, number, response),
            RequestKind::Query => self.on_query_answer(connection, number, response),
            // A nonzero `sequence` marks a variant: a bind to a replica for reading, or a keep-alive that the leader
            // confirms through the log.
            RequestKind::Bind if number.sequence > 0 => {
                self.on_reader_answer(connection, number, response)?
            }
            RequestKind::KeepAlive if number.sequence > 0 => {
                self.on_renewal_answer(connection, number, response)?
            }
            RequestKind::Bind => self.on_bind_answer(connection, number, response)?,
            RequestKind::Close => self.on_close_answer(number, response),
            RequestKind::KeepAlive => self.on_keep_alive_answer(connection, response)?,
            RequestKind::Map if number.is_probe() => {
                self.on_probe_answer(connection, number, response)
            }
            RequestKind::Map if number == SIGHTING_REQUEST => {
                self.on_sighting(connection, response)?
            }
            RequestKind::Map => self.on_map_answer(connection, number, response)?,
        }
        Ok(())
    }

    /// Returns the session that sent the request with this number, if the session still exists.
    pub(super) fn session_of(&self, number: RequestNumber) -> Option<SessionKey> {
        self.sessions
            .key(number.slot, number.generation, GENERATION_MASK)
    }

    /// Records that the leader answered this command before all recipients had received the command's events. The
    /// application learns this from `take_unreceived`.
    fn note_unreceived_events(&mut self, number: RequestNumber) {
        let command = self.session_of(number).and_then(|key| {
            let sequencer = &self.sessions.get(key)?.sequencer;
            Some((
                key,
                sequencer.in_flight_number(number.sequence, SEQUENCE_MASK)?,
            ))
        });
        self.unreceived.extend(command);
    }

    fn on_command_answer(&mut self, number: RequestNumber, mut response: Response<'_>) {
        let Some(key) = self.session_of(number) else {
            return;
        };
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if session.is_keyed() {
            // A keyed session receives no events, so its answer must not wait for any.
            response.head.events = 0;
        }
        let Some(sequence) = session
            .sequencer
            .in_flight_number(number.sequence, SEQUENCE_MASK)
        else {
            return;
        };
        let group = session.group;
        match response.answer {
            Answer::Done(output) => {
                session.on_progress();
                session.congestion.on_answered(session.window);
                self.on_applied(key, sequence, response.head, output);
                self.on_leader_capacity_freed(group);
            }
            Answer::Refused(refusal) => {
                self.refused_count += 1;
                // `is_known_not_applied` includes `NotReady`. For a command, however, `NotReady` can also mean that the
                // command was applied, and that its output is not ready yet.
                let is_rejected =
                    refusal.is_known_not_applied() && refusal.code() != Code::NotReady;
                if is_rejected || refusal.ends_session() {
                    session.sequencer.on_send_refused(sequence);
                }
                // A refusal that decides the command's outcome is final, whatever the epoch. Any other refusal is
                // ignored unless it belongs to the latest transmission of the command.
                let is_decided = Reaction::for_refusal(&refusal) == Reaction::Complete;
                if is_decided {
                    session
                        .sequencer
                        .order_after_events(sequence, response.head.events);
                }
                if is_decided || session.sequencer.sent_in(sequence) == Some(number.epoch) {
                    self.on_command_refused(key, sequence, refusal);
                }
            }
        }
        self.send_held_back(key);
    }

    /// Sends the session's unsent commands, if it has any. The congestion window limits a session's unanswered
    /// commands, so an answer may allow another command to be sent.
    pub(super) fn send_held_back(&mut self, key: SessionKey) {
        let session = self.sessions.get(key);
        if session.is_some_and(|session| session.sequencer.has_unsent()) {
            self.transmit(key);
        }
    }

    /// Handles the output of an applied command. Completes the command at once, unless an earlier command or event must
    /// be delivered first. In that case the output is stored.
    fn on_applied(
        &mut self,
        key: SessionKey,
        sequence: SequenceNumber,
        head: ResponseHead,
        output: &[u8],
    ) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        session.seen = session.seen.max(head.index);
        if !session.sequencer.is_oldest(sequence) || head.events > session.events_delivered() {
            session.sequencer.on_done(sequence, head.index, output);
            session.sequencer.order_after_events(sequence, head.events);
            self.expect_events(key, head.events);
            return self.deliver_due(key);
        }
        session.sequencer.complete_oldest();
        self.completions
            .push_output(key, sequence, head.index, output);
        self.deliver_due(key);
    }

    /// Delivers the session's answers and events whose predecessors have all been delivered. Then sends the close
    /// request if the session is closing and has no commands left.
    pub(super) fn deliver_due(&mut self, key: SessionKey) {
        self.deliver(key, StreamState::Open);
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        if session.is_close_due() {
            self.transmit(key);
        }
    }

    fn on_command_refused(&mut self, key: SessionKey, sequence: SequenceNumber, refusal: Refusal) {
        let min_delay_ns = u64::from(refusal.retry_after_ms().unwrap_or(0)) * 1_000_000;
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        // `last_refusal` is shown to the application as the reason for the delay. Do not overwrite `StoppedMachine`
        // with a later "not the leader" from another node, which explains less.
        let is_stopped = session.last_refusal == Some(Refusal::StoppedMachine);
        if !is_stopped || refusal.leader_hint().is_none() {
            session.last_refusal = Some(refusal);
        }
        let lacks_space = refusal.code() == Code::NoSpace;
        if lacks_space {
            session.shortage.on_refused(self.now_ns);
        }
        let blocks_later = lacks_space
            && session.shortage.is_lasting(self.now_ns)
            && session.sequencer.blocks_later(sequence);
        // A skip cannot itself be skipped. If its refusal calls for a skip (`must_repeat`), the session waits and then
        // resends the skip.
        let is_skip = !session.is_keyed() && session.sequencer.is_skipping(sequence);
        let reaction = Reaction::for_refusal(&refusal);
        let must_repeat = is_skip && reaction == Reaction::Skip;
        match if must_repeat {
            Reaction::Wait
        } else {
            reaction
        } {
            Reaction::Wait if blocks_later && !is_skip => self.skip(key, sequence, refusal),
            Reaction::Wait => {
                session.sequencer.rewind(sequence);
                if refusal.code() != Code::NotReady {
                    session.congestion.on_refused(session.sequencer.on_wire());
                }
                let group = session.group;
                self.pause(key, min_delay_ns);
                if refusal.code() == Code::Overloaded {
                    self.on_overloaded(group);
                }
            }
            Reaction::Repeat(next) => self.on_expected_sequence(key, next),
            Reaction::Skip => self.skip(key, sequence, refusal),
            Reaction::Complete => {
                session.on_progress();
                session.congestion.on_answered(session.window);
                session.sequencer.on_final_refusal(sequence, refusal);
                let group = session.group;
                self.deliver_due(key);
                self.on_leader_capacity_freed(group);
            }
            Reaction::Rebind => self.on_session_refused(key, refusal),
        }
    }

    /// Handles the refusal `NextIs`, by which the leader asks the session to continue at sequence number `next`.
    fn on_expected_sequence(&mut self, key: SessionKey, next: SequenceNumber) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        if next < session.sequencer.acknowledged_below() {
            // The node asks for a command that has already completed. So it must be a deposed leader that still
            // believes it leads.
            self.unbind_and_retry(key, STALE_LEADER_PAUSE_NS);
            return;
        }
        // The leader expects a number that this client has not reached, so the two disagree about the session.
        if next > session.sequencer.next() {
            self.end_session(key, Refusal::UnknownSession);
            return;
        }
        session.sequencer.rewind(next);
        // `redirects` counts both these resends and the rebinds since the session last made progress.
        session.redirects += 1;
        if session.redirects > IMMEDIATE_RESENDS_MAX {
            self.pause(key, 0);
        } else {
            session.begin_epoch();
            self.transmit(key);
        }
    }

    /// Gives up a command with `refusal`, and sends a skip under its sequence number. A keyed session sends no skip.
    /// The client detaches from that session instead.
    pub(super) fn skip(&mut self, key: SessionKey, sequence: SequenceNumber, refusal: Refusal) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(identity) = session.identity else {
            return;
        };
        if session.is_keyed() {
            return self.leave_keyed(key, refusal);
        }
        session.sequencer.skip(identity.session, sequence, refusal);
        // Transmit only if the session is bound. Otherwise a bind request may be in flight, and a new epoch would make
        // its answer stale. The skip is sent anyway once the session is bound.
        if matches!(session.binding, Binding::Bound(..)) {
            session.begin_epoch();
            self.transmit(key);
        }
    }

    /// Handles a refusal that concerns the whole session rather than one request. Ends the session if the refusal says
    /// that it no longer exists. Otherwise the session binds again, possibly after a delay.
    pub(super) fn on_session_refused(&mut self, key: SessionKey, refusal: Refusal) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let (group, connection_used) = (session.group, session.connection());
        let node = connection_used.and_then(|connection| self.node_of(connection));
        if refusal.ends_session() {
            self.end_session(key, refusal);
            return;
        }
        if let Some(hint) = refusal.leader_hint() {
            self.follow_hint(group, hint, node);
            self.unbind_and_retry(key, 0);
            return;
        }
        if refusal.code() == Code::UnknownGroup {
            self.on_group_absent(group, node);
        }
        let min_delay_ns = u64::from(refusal.retry_after_ms().unwrap_or(0)) * 1_000_000;
        self.unbind_and_retry(key, min_delay_ns);
    }

    fn on_bind_answer(
        &mut self,
        connection: ConnectionId,
        number: RequestNumber,
        response: Response<'_>,
    ) -> Result<(), WireError> {
        let Some(key) = self.session_of(number) else {
            return Ok(());
        };
        let node = self.node_of(connection);
        let Some(session) = self.sessions.get_mut(key) else {
            return Ok(());
        };
        if session.epoch != number.epoch || session.binding != Binding::Requested(connection) {
            return Ok(());
        }
        let output = match response.answer {
            Answer::Done(output) => output,
            Answer::Refused(refusal) => {
                self.on_bind_refused(key, refusal);
                return Ok(());
            }
        };
        let attached = client::attached(output)?;
        if attached.next < session.sequencer.acknowledged_below() {
            // The node expects a command that has already completed. So it must be a deposed leader that still believes
            // it leads.
            self.unbind_and_retry(key, STALE_LEADER_PAUSE_NS);
            return Ok(());
        }
        session.window = attached.window.min(u32::from(u16::MAX));
        session.seen = session.seen.max(response.head.index);
        let is_new = session.identity.is_none();
        session.was_used |= is_new && attached.next > session.sequencer.next();
        session.identity = Some(crate::protocol::state::session::Identity {
            session: attached.session,
            incarnation: attached.incarnation,
        });
        let group = session.group;
        let valid_numbers = session.sequencer.acknowledged_below()..=session.sequencer.next();
        let is_keyed = session.is_keyed();
        if is_new {
            self.note_recovery(group, attached.incarnation);
        }
        // The leader must expect a sequence number that this client has in flight or would use next. A keyed session is
        // exempt, because another client may already have sent its command.
        if !valid_numbers.contains(&attached.next) && !is_keyed {
            self.end_session(key, Refusal::UnknownSession);
            return Ok(());
        }
        if let Some(node) = node {
            self.router.on_leader(group, node, response.head.term);
        }
        if is_new {
            self.completions.push(Completion::Opened {
                session: key,
                id: attached.session,
            });
        }
        self.become_bound(key, connection, &attached);
        Ok(())
    }

    /// Handles a refused bind request, by ending the session or retrying.
    ///
    /// `TooManySessions` ends only a session that was never opened. An open session retries, because it may have
    /// commands in flight.
    fn on_bind_refused(&mut self, key: SessionKey, refusal: Refusal) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let is_open = session.identity.is_some();
        if !is_open && refusal.ends_session() && !session.is_keyed() {
            // An earlier bind request did open the session, but the client missed the answer, and the session has ended
            // since. No command was sent in it, so the client can simply open a new session.
            session.attempt += 1;
            self.unbind_and_retry(key, 0);
            return;
        }
        let is_final = matches!(
            refusal.code(),
            Code::AttemptTooLow | Code::BadRequest | Code::NotFound
        ) || refusal == Refusal::DENIED
            || (refusal.code() == Code::TooManySessions && !is_open);
        if is_final {
            if refusal.code() == Code::NotFound {
                self.router.on_deleted(session.group);
            }
            self.end_session(key, refusal);
        } else {
            self.on_session_refused(key, refusal);
        }
    }

    fn on_close_answer(&mut self, number: RequestNumber, response: Response<'_>) {
        let Some(key) = self.session_of(number) else {
            return;
        };
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let group = session.group;
        match response.answer {
            Answer::Done(_) => {
                self.end_session(key, Refusal::SessionClosed);
                self.on_leader_capacity_freed(group);
            }
            Answer::Refused(_) if session.epoch != number.epoch => {}
            Answer::Refused(Refusal::Overloaded { retry_after_ms }) => {
                self.pause(key, u64::from(retry_after_ms) * 1_000_000);
                self.on_overloaded(group);
            }
            Answer::Refused(refusal) => self.on_session_refused(key, refusal),
        }
    }

    /// Handles the answer to a keep-alive, which lists the sessions that the server no longer serves on this
    /// connection. Each entry except `NotReady` is treated as a refusal of that session.
    fn on_keep_alive_answer(
        &mut self,
        connection: ConnectionId,
        response: Response<'_>,
    ) -> Result<(), WireError> {
        let Answer::Done(output) = response.answer else {
            return Ok(());
        };
        for item in client::detached(output) {
            let item = item?;
            let Some(key) = self.session_at(connection, item.attachment) else {
                continue;
            };
            if item.code == Code::NotReady {
                continue;
            }
            let refusal = if matches!(item.code, Code::NotLeader | Code::LeadershipLost) {
                Refusal::NotLeader {
                    leader: item.leader,
                    term: item.term,
                }
            } else {
                Refusal::without_detail(item.code).unwrap_or(Refusal::UnknownAttachment)
            };
            self.on_session_refused(key, refusal);
        }
        Ok(())
    }

    /// Returns the session that `attachment` identifies on this connection, whether it is attached for commands or only
    /// for reading.
    pub(super) fn session_at(
        &self,
        connection: ConnectionId,
        attachment: Attachment,
    ) -> Option<SessionKey> {
        let link = self.link(connection)?;
        let found = link.attachments.get(&attachment.0);
        found.or_else(|| link.readers.get(&attachment.0)).copied()
    }
}
