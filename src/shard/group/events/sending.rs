//! Sends events to the sessions that listen here. Listening needs no leader.
//!
//! Events leave right after their entry. If a connection is full they stay in the host, whose bounds then decide.

use crate::shard::context::ShardContext;
use crate::shard::group::Group;
use crate::shard::links::address::ConnectionId;
use crate::shard::links::outbox::Outbox;
use crate::shard::links::seams::Seams;
use margay_types::SessionId;
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_wire::client::{Event, Listen};

/// Room that an event leaves in its connection, so that answers still fit.
const SPARE_BYTES: usize = 64 << 10;

/// Events that a session has not acknowledged. Only this holds events back if another shard has the connection.
const UNDER_WAY_BYTES: u64 = 8 << 20;

impl Group {
    /// A client says where it listens, and what it has received.
    pub(crate) fn on_listen<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        connection: ConnectionId,
        session: SessionId,
        listen: &Listen,
    ) {
        self.listeners.on_listen(connection, session, listen);
        self.send_events(context, session);
        self.on_received(context, session, listen.received);
    }

    /// Sends a session the events that it lacks, as far as its connection has room.
    pub(crate) fn send_events<S: Seams>(
        &mut self,
        context: &mut ShardContext<S>,
        session: SessionId,
    ) {
        let group = self.id();
        let Some(listener) = self.listeners.sessions.get_mut(&session) else {
            return;
        };
        // A host that stopped within an entry has events of that entry, which may never count.
        if self.machine.stopped.is_some() || !context.attachments.is_open(listener.connection) {
            return;
        }
        for (number, event) in self.machine.host.events_after(session, listener.sent) {
            if listener.under_way_bytes >= UNDER_WAY_BYTES {
                return;
            }
            if !context
                .outbox
                .has_room(listener.connection, event.bytes.len() + SPARE_BYTES)
            {
                self.listeners.behind.insert(session);
                return context.upkeep.add(group);
            }
            let lost = number - 1 - listener.sent;
            #[cfg(feature = "mutants")]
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
                .send(listener.connection, &mut context.outbox, |out| {
                    event.write_after(out, lost)
                });
            if lost > 0 {
                listener.lost = event.index;
            }
            listener.sent = number;
            listener.under_way_bytes += (size_of_val(&event) + event.payload.len()) as u64;
        }
    }

    /// Goes on with the sessions whose connections were full. Their own receipts usually do that sooner.
    pub(crate) fn send_events_behind<S: Seams>(&mut self, context: &mut ShardContext<S>) {
        for session in std::mem::take(&mut self.listeners.behind) {
            self.send_events(context, session);
        }
    }

    /// The host was replaced, and may hold events of entries that were never applied here.
    pub(crate) fn look_at_listeners(&mut self) {
        let sessions = &mut self.listeners.sessions;
        sessions.retain(|session, _| self.machine.host.session(*session).is_some());
        self.listeners.behind = sessions.keys().copied().collect();
    }
}
