//! The sessions of a group that listen at this replica, and the commands that wait for their receipts.
//!
//! Nothing here is replicated: after a restart or a change of leader, clients say again what they have received, and
//! repeat the commands that wait.

use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{Group, ShardContext, Task};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, LogTime, NodeId, SequenceNumber, SessionId};
use margay_wire::client::{Attachment, Listen};
use std::collections::{BTreeMap, BTreeSet};

/// Where a session gets its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EventRoute {
    /// Here, as long as this replica leads.
    Leader,
    /// Here, as long as this replica keeps up.
    Reader,
    /// At this other node. This replica leads, and only gets the receipts.
    Elsewhere(NodeId),
}

/// How the events of one session leave, and what has arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listener {
    /// The request that began the binding. It is refused when the binding ends.
    pub(super) to: Requester,
    pub(super) route: EventRoute,
    pub(super) attachment: Attachment,
    binding: u32,
    /// The last event that was sent this way, or need not be.
    pub(super) sent: u64,
    /// The last event that the client has acknowledged.
    pub(super) received: u64,
    /// About the size of the events between these two.
    pub(super) in_flight_bytes: u64,
    /// The client was told of lost events that may be of entries up to this one. It acknowledges them like others.
    pub(super) lost: Index,
}

/// A command of level `Linearizable` that is applied. It waits for one receiver after the other.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceiptWait {
    pub(super) to: Requester,
    pub(super) command: (SessionId, SequenceNumber),
    /// The number of its receivers that it is done with.
    pub(super) passed: usize,
    /// Whether one of these did not receive its events in time.
    pub(super) is_unreceived: bool,
}

/// The listeners of one replica. There is at most one for each open session.
///
/// Each apply looks at the last field, which lies beside the tail of the group.
#[derive(Debug, Default)]
#[repr(C)]
pub(crate) struct Listeners {
    pub(super) sessions: BTreeMap<SessionId, Listener>,
    /// Sessions whose connections had no room for their next event.
    pub(super) blocked: BTreeSet<SessionId>,
    /// By the receiver and the event that they wait for, and a count; each with the time at which it gives that up.
    waits: BTreeMap<(SessionId, u64, u64), (ReceiptWait, LogTime)>,
    wait_count: u64,
    /// The number of sessions for each way but the usual one, at the leader.
    readers: BTreeMap<EventRoute, usize>,
}

impl Listeners {
    /// A client says where it listens, and what it has received. The later of two bindings wins.
    pub(crate) fn on_listen(
        &mut self,
        to: Requester,
        route: EventRoute,
        session: SessionId,
        listen: &Listen,
    ) {
        let new = Listener {
            to,
            route,
            attachment: listen.attachment,
            binding: listen.binding,
            sent: listen.received,
            received: listen.received,
            in_flight_bytes: 0,
            lost: self.lost_by(session),
        };
        let known = self.sessions.get(&session);
        if known.is_none_or(|known| new.binding > known.binding) {
            let new = match known.filter(|_| mutant::is(Mutant::EventsLostAtReconnect)) {
                Some(known) => Listener {
                    sent: known.sent,
                    ..new
                },
                None => new,
            };
            self.forget(session);
            if route != EventRoute::Leader {
                *self.readers.entry(route).or_default() += 1;
            }
            self.sessions.insert(session, new);
        }
        let known = self.sessions.get_mut(&session).expect("it is there now");
        let before = known.sent.saturating_sub(known.received);
        known.received = known.received.max(listen.received);
        let left = known.sent.saturating_sub(known.received);
        known.in_flight_bytes = known.in_flight_bytes.saturating_mul(left) / before.max(1);
    }

    /// The session has ended, or listens here no more.
    pub(crate) fn forget(&mut self, session: SessionId) {
        if let Some(Listener { route, .. }) = self.sessions.remove(&session)
            && let Some(count) = self.readers.remove(&route)
            && count > 1
        {
            self.readers.insert(route, count - 1);
        }
    }

    /// Forgets a session whose client has begun a later binding elsewhere.
    pub(super) fn forget_before(&mut self, session: SessionId, binding: u32) {
        let known = self.sessions.get(&session);
        if known.is_some_and(|known| known.binding < binding) {
            self.forget(session);
        }
    }

    /// A client says that it has lost events of entries up to this one.
    pub(super) fn on_lost(&mut self, session: SessionId, lost: Index) {
        if let Some(known) = self.sessions.get_mut(&session) {
            known.lost = known.lost.max(lost);
        }
    }

    /// Does any session listen at a replica because its client chose that one?
    pub(crate) fn has_readers(&self) -> bool {
        !self.readers.is_empty()
    }

    /// Does any session listen at this other node?
    pub(crate) fn has_any_at(&self, node: NodeId) -> bool {
        self.readers.contains_key(&EventRoute::Elsewhere(node))
    }

    /// The last event that a session has acknowledged here.
    pub(crate) fn received_by(&self, session: SessionId) -> u64 {
        if mutant::is(Mutant::SentCountsAsReceived) {
            return self.sessions.get(&session).map_or(0, |it| it.sent);
        }
        self.sessions.get(&session).map_or(0, |it| it.received)
    }

    /// The last entry of which a session may have lost events here.
    pub(crate) fn lost_by(&self, session: SessionId) -> Index {
        self.sessions
            .get(&session)
            .map_or(Index::ZERO, |it| it.lost)
    }

    /// The number of commands that wait.
    pub(crate) fn waiting_count(&self) -> usize {
        self.waits.len()
    }

    /// Lets a command wait until a session has received an event.
    pub(crate) fn wait(
        &mut self,
        (session, number): (SessionId, u64),
        wait: ReceiptWait,
        until: LogTime,
    ) {
        self.wait_count += 1;
        self.waits
            .insert((session, number, self.wait_count), (wait, until));
    }

    /// Takes the commands that wait for events of a session up to this one.
    pub(crate) fn take_waits_for(&mut self, session: SessionId, number: u64) -> Vec<ReceiptWait> {
        let range = (session, 0, 0)..=(session, number, u64::MAX);
        let over = self.waits.extract_if(range, |_, _| true);
        over.map(|(_, (wait, _))| wait).collect()
    }

    /// Takes the commands that have waited long enough for their present receiver.
    pub(crate) fn take_late_waits(&mut self, now: LogTime) -> Vec<ReceiptWait> {
        let late = self.waits.extract_if(.., |_, (_, until)| *until <= now);
        late.map(|(_, (wait, _))| wait).collect()
    }
}

/// Events go on where a connection was full, and commands give up the receivers that take too long.
impl Task for Listeners {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group.listeners.waiting_count() > 0 || !group.listeners.blocked.is_empty()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        group.resume_blocked_events(context);
        if let Some(mut leader) = group.as_leader() {
            leader.end_late_waits(context);
        }
    }
}
