//! Sends events to the sessions that listen here. That can be at any replica.
//!
//! Events leave right after their entry. If a connection is full they stay in the host, whose bounds then decide.

use crate::shard::parts::{Environment, Outbox, Requester};
use crate::shard::replica::group::events::listeners::EventRoute;
use crate::shard::replica::{Group, ShardContext};
use margay_machine::Host;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, Overflow, SessionId};
use margay_wire::client::{Event, Listen, OUTPUT_BYTES_MAX, Receipt};
use margay_wire::refusal::Refusal;
use std::collections::BTreeSet;

/// Room that an event leaves in its connection, so that answers still fit. A query waits until the largest would.
const SPARE_BYTES: usize = OUTPUT_BYTES_MAX + (64 << 10);

/// Events that a session has not acknowledged. Only this holds events back if another shard has the connection.
const IN_FLIGHT_BYTES_MAX: u64 = 8 << 20;

/// How sending has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SendOutcome {
    Done,
    /// The next event is gone, and the session wants to end rather than lose one.
    FatalGap,
}

fn ends_at_gap(host: &Host, session: SessionId) -> bool {
    host.overflow(session) == Some(Overflow::EndSession)
}

impl Group {
    /// A client says where it listens, and what it has received.
    pub(crate) fn on_listen<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        to: Requester,
        route: EventRoute,
        session: SessionId,
        listen: &Listen,
    ) -> Result<(), Refusal> {
        match route {
            EventRoute::Reader => self.check_readers()?,
            EventRoute::Leader | EventRoute::Elsewhere(_) => self.require_leader().map(drop)?,
        }
        self.listeners.on_listen(to, route, session, listen);
        self.send_events(context, session);
        self.on_received(context, session, listen.received);
        Ok(())
    }

    /// A client says at which node it listens, and what it has received and lost.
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
            self.listeners.forget_before(session, listen.binding);
            return Err(self.routing().not_leader());
        };
        if route != EventRoute::Leader && !self.listeners.has_any_at(receipt.node) {
            state.notified_commit = Index::ZERO;
            self.schedule_apply(context);
        }
        self.listeners.on_listen(to, route, session, listen);
        self.listeners.on_lost(session, receipt.lost);
        self.send_events(context, session);
        self.on_received(context, session, listen.received);
        Ok(())
    }

    /// Ends the bindings of some ways. Their clients are told, and listen elsewhere.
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

    fn end_binding<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
        refusal: &Refusal,
    ) {
        if let Some(listener) = self.listeners.sessions.get(&session)
            && context.attachments.is_open(listener.to.connection)
        {
            context.refuse(listener.to, self.head(), refusal);
        }
        self.listeners.forget(session);
    }

    /// Sends a session the events that it lacks, as far as its connection has room.
    pub(crate) fn send_events<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
    ) {
        if self.try_send_events(context, session) == SendOutcome::FatalGap {
            // Its client attaches again, and says what it really has.
            self.end_binding(context, session, &Refusal::UnknownAttachment);
        }
    }

    /// Whether a session that must not lose events lacks some that are gone. No replica serves it any more, so it
    /// expires, and its client is told that now. The log cannot decide this: it learns of receipts too late.
    pub(crate) fn has_fatal_gap(&self, session: SessionId, received: u64) -> bool {
        let next = self.machine.host.events_after(session, received).next();
        next.is_some_and(|(number, _)| number - 1 > received)
            && ends_at_gap(&self.machine.host, session)
    }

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
        // A host that stopped within an entry has events of that entry, which may never count.
        if !self.machine.state.is_running() || !context.attachments.is_open(listener.to.connection)
        {
            return SendOutcome::Done;
        }
        for (number, event) in self.machine.host.events_after(session, listener.sent) {
            if listener.in_flight_bytes >= IN_FLIGHT_BYTES_MAX {
                break;
            }
            if !context
                .outbox
                .has_capacity(listener.to.connection, event.bytes.len() + SPARE_BYTES)
            {
                self.listeners.blocked.insert(session);
                context.housekeeping.add(group);
                break;
            }
            let lost = number - 1 - listener.sent;
            if lost > 0 && ends_at_gap(&self.machine.host, session) {
                return SendOutcome::FatalGap;
            }
            let lost = match mutant::is(Mutant::LossMiscounted) {
                true => lost.saturating_sub(1),
                false => lost,
            };
            let event = Event {
                attachment: listener.attachment,
                number,
                index: event.index,
                payload: event.bytes,
            };
            context
                .responses
                .send(listener.to.connection, &mut context.outbox, |out| {
                    event.write_after(out, lost)
                });
            if lost > 0 {
                listener.lost = event.index;
            }
            listener.sent = number;
            listener.in_flight_bytes += (size_of_val(&event) + event.payload.len()) as u64;
        }
        SendOutcome::Done
    }

    /// Goes on with the sessions whose connections were full. Their own receipts usually do that sooner.
    pub(crate) fn resume_blocked_events<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        for session in std::mem::take(&mut self.listeners.blocked) {
            self.send_events(context, session);
        }
    }

    /// The host was replaced, and may hold events of entries that were never applied here.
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
