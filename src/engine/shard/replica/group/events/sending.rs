//! Sends the state machine's events to the sessions that listen at this replica, which may be a leader or a follower.
//!
//! Events are sent right after the entry that published them is applied. If the client's connection is full, they stay
//! pending in the `Host` that runs the machine. The host limits the pending events of each session, and drops the
//! oldest beyond that limit, which leaves a *gap*. Depending on how the session was opened, a gap is either reported to
//! the client or ends the session.
//!
//! A *binding* is a client's choice of the connection and the replica through which its session gets events. A
//! `Listener` is the replica's record of a binding.

use crate::shard::parts::{Environment, Outbox, Requester};
use crate::shard::replica::group::events::listeners::EventRoute;
use crate::shard::replica::{Group, ShardContext};
use margay_machine::Host;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, Overflow, SessionId};
use margay_wire::client::{Event, Listen, OUTPUT_BYTES_MAX, Receipt};
use margay_wire::refusal::Refusal;
use std::collections::BTreeSet;

/// The free space that must remain in a connection's send buffer after an event. A query is answered only if its
/// largest possible output would fit into that buffer, so events must not fill it.
const SPARE_BYTES: usize = OUTPUT_BYTES_MAX + (64 << 10);

/// The limit on the bytes of events that were sent to a session but not acknowledged. It detects a slow client whose
/// connection belongs to another shard, where this shard cannot see the send buffer.
const IN_FLIGHT_BYTES_MAX: u64 = 8 << 20;

/// The result of `try_send_events`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SendOutcome {
    Done,
    /// The next event has been dropped, and the session is configured to end rather than lose an event.
    FatalGap,
}

/// Returns whether `session` was opened with the option to end rather than lose an event.
fn ends_at_gap(host: &Host, session: SessionId) -> bool {
    host.overflow(session) == Some(Overflow::EndSession)
}

impl Group {
    /// Handles a client's request to listen for events at this replica. The request also acknowledges the events that
    /// the client has received.
    pub(crate) fn on_listen<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        route: EventRoute,
        session: SessionId,
        listen: &Listen,
    ) -> Result<(), Refusal> {
        match route {
            EventRoute::Reader => self.require_can_serve_readers()?,
            EventRoute::Leader | EventRoute::Elsewhere(_) => self.require_leader().map(drop)?,
        }
        self.listeners.on_listen(to, route, session, listen);
        self.send_events(context, session);
        self.on_received(context, session, listen.received);
        Ok(())
    }

    /// Handles a *receipt*, which a client sends to the leader. A receipt names the node at which the client listens,
    /// and the events that the client has received or lost. A follower redirects the client.
    pub(crate) fn on_receipt<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        session: SessionId,
        receipt: &Receipt,
    ) -> Result<(), Refusal> {
        let route = match receipt.node == context.node {
            true => EventRoute::Leader,
            false => EventRoute::Elsewhere(receipt.node),
        };
        let listen = &receipt.listen;
        let Some(state) = &mut self.leader else {
            self.listeners.forget_if_superseded(session, listen.binding);
            return Err(self.routing().not_leader());
        };
        // This is the first listener at that node. Have the commit index announced again, so that the replica there can
        // apply entries and send their events without waiting for a heartbeat.
        if route != EventRoute::Leader && !self.listeners.has_listener_on(receipt.node) {
            state.notified_commit = Index::ZERO;
            self.schedule_apply(context);
        }
        self.listeners.on_listen(to, route, session, listen);
        self.listeners.on_lost(session, receipt.lost);
        self.send_events(context, session);
        self.on_received(context, session, listen.received);
        Ok(())
    }

    /// Ends all bindings whose route satisfies `is_selected`. Their clients get `refusal`, and must make new bindings.
    pub(crate) fn evict_listeners<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        refusal: &Refusal,
        is_selected: impl Fn(EventRoute) -> bool,
    ) {
        let listeners = self.listeners.sessions.iter();
        let selected = listeners.filter(|(_, listener)| is_selected(listener.route));
        for session in selected.map(|(it, _)| *it).collect::<Vec<SessionId>>() {
            self.end_binding(context, session, refusal);
        }
    }

    /// Removes the listener of `session`. If the client is still connected, it gets `refusal`.
    fn end_binding<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
        refusal: &Refusal,
    ) {
        if let Some(listener) = self.listeners.sessions.get(&session)
            && context.attachments.is_open(listener.requester.connection)
        {
            context.refuse(listener.requester, self.head(), refusal);
        }
        self.listeners.forget(session);
    }

    /// Sends a session its unsent events, as far as its connection has capacity. Ends the binding at a gap that the
    /// session does not tolerate.
    pub(crate) fn send_events<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
    ) {
        if self.try_send_events(context, session) == SendOutcome::FatalGap {
            // This refusal makes the client attach its session again, and report which events it really has.
            // `has_fatal_gap` then decides whether the session can continue.
            self.end_binding(context, session, &Refusal::UnknownAttachment);
        }
    }

    /// Returns whether the event after the number `received` has been dropped, although the session must not lose
    /// events. Such a session cannot continue, so its client can be told at once, before the session expires.
    ///
    /// Applying an entry cannot detect this. The log learns of acknowledgements with a delay, so the client may already
    /// have an event that the host drops.
    pub(crate) fn has_fatal_gap(&self, session: SessionId, received: u64) -> bool {
        let next = self.machine.host.events_after(session, received).next();
        next.is_some_and(|(number, _)| number - 1 > received)
            && ends_at_gap(&self.machine.host, session)
    }

    /// Sends a session its unsent events, until its connection is full or `IN_FLIGHT_BYTES_MAX` is reached. Returns
    /// `Done` unless it meets a fatal gap, even if some events remain unsent.
    fn try_send_events<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
    ) -> SendOutcome {
        let group = self.id();
        let Some(listener) = self.listeners.sessions.get_mut(&session) else {
            return SendOutcome::Done;
        };
        if matches!(listener.route, EventRoute::Elsewhere(_)) {
            return SendOutcome::Done;
        }
        // Send nothing if the connection is closed or the machine is not running. A machine that stopped in the middle
        // of an entry may have published events that will never become valid.
        if !self.machine.state.is_running()
            || !context.attachments.is_open(listener.requester.connection)
        {
            return SendOutcome::Done;
        }
        for (number, event) in self.machine.host.events_after(session, listener.sent) {
            if listener.in_flight_bytes >= IN_FLIGHT_BYTES_MAX {
                break;
            }
            if !context.outbox.has_capacity(
                listener.requester.connection,
                event.bytes.len() + SPARE_BYTES,
            ) {
                self.listeners.blocked.insert(session);
                context.housekeeping.add_periodic(group);
                break;
            }
            let lost_count = number - 1 - listener.sent;
            if lost_count > 0 && ends_at_gap(&self.machine.host, session) {
                return SendOutcome::FatalGap;
            }
            let lost_count = match mutant::is(Mutant::LossMiscounted) {
                true => lost_count.saturating_sub(1),
                false => lost_count,
            };
            let event = Event {
                attachment: listener.attachment,
                number,
                index: event.index,
                payload: event.bytes,
            };
            context
                .responses
                .send(listener.requester.connection, &mut context.outbox, |out| {
                    event.write_after(out, lost_count)
                });
            if lost_count > 0 {
                listener.lost_index = event.index;
            }
            listener.sent = number;
            listener.in_flight_bytes += (size_of_val(&event) + event.payload.len()) as u64;
        }
        SendOutcome::Done
    }

    /// Retries sending to the sessions whose connections were full. Usually a session's next acknowledgement has
    /// already triggered the retry.
    pub(crate) fn resume_blocked_events<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        for session in std::mem::take(&mut self.listeners.blocked) {
            self.send_events(context, session);
        }
    }

    /// Called after the `Host` was replaced, for example by one restored from a checkpoint. Ends the bindings of
    /// sessions that the new host does not have. Puts the other sessions into `blocked`, so that sending is retried:
    /// the new host may hold events from entries that this replica never applied.
    pub(crate) fn recheck_listeners<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let sessions = self.listeners.sessions.keys().copied();
        let (open, gone): (BTreeSet<SessionId>, _) =
            sessions.partition(|session| self.machine.host.session(*session).is_some());
        self.listeners.blocked = open;
        for session in gone {
            self.end_binding(context, session, &Refusal::UnknownAttachment);
        }
    }
}
