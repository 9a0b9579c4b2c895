//! Tracks the sessions that listen for events at this replica, and the commands that wait until their events are
//! received.
//!
//! A state machine can publish events to sessions. A client chooses the connection and the replica through which its
//! session gets them. This choice is a *binding*. The client numbers its bindings, and a higher number supersedes a
//! lower number.
//!
//! The client acknowledges events with *receipts*. If a command has the consistency level `Linearizable`, its response
//! is held back until the command's events are acknowledged, or until a timeout.
//!
//! None of this state is replicated. After a restart or a change of leader, clients report again what they have
//! received, and retry the commands that were waiting.

use crate::shard::parts::{Environment, Requester};
use crate::shard::replica::{Group, ShardContext, Task};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, LogTime, NodeId, SequenceNumber, SessionId};
use margay_wire::client::{Attachment, Listen};
use std::collections::{BTreeMap, BTreeSet};

/// The replica from which a session gets its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EventRoute {
    /// This replica sends the events, as long as it is the leader.
    Leader,
    /// The client has chosen this replica. It sends the events even as a follower, as long as it keeps up with the
    /// leader.
    Reader,
    /// The replica on the given node sends the events. This replica is the leader, and only gets the receipts.
    Elsewhere(NodeId),
}

/// The current binding of one session, and how far its events have been sent and acknowledged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listener {
    /// The request that created the binding. If this replica ends the binding, it notifies the client by refusing this
    /// request.
    pub(super) requester: Requester,
    pub(super) route: EventRoute,
    pub(super) attachment: Attachment,
    /// The number that the client gave this binding.
    binding: u32,
    /// The number of the last event that was sent through this binding. It starts at the last event that the client
    /// already had.
    pub(super) sent: u64,
    /// The number of the last event that the client has acknowledged.
    pub(super) received: u64,
    /// The approximate size of the events that were sent but not acknowledged.
    pub(super) in_flight_bytes: u64,
    /// The highest log index whose events the client may have lost. It is needed because `received` also advances past
    /// lost events, and so does not prove delivery.
    pub(super) lost_index: Index,
}

/// An applied `Linearizable` command whose response waits for receipts. The sessions to which the command published
/// events are its *receivers*. The command waits for one receiver at a time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceiptWait {
    pub(super) requester: Requester,
    pub(super) command: (SessionId, SequenceNumber),
    /// The number of receivers that the command no longer waits for.
    pub(super) receivers_done: usize,
    /// Whether a receiver may have lost its events, or did not acknowledge them in time.
    pub(super) has_missed_events: bool,
}

/// The listeners of one replica, at most one for each open session, and the commands that wait for receipts.
///
/// The order of the fields is the memory layout. `route_counts` comes last, next to `Group::tail`, because applying
/// entries reads both.
#[derive(Debug, Default)]
#[repr(C)]
pub(crate) struct Listeners {
    pub(super) sessions: BTreeMap<SessionId, Listener>,
    /// The sessions for which sending must be retried, usually because their connection's send buffer was full.
    pub(super) blocked: BTreeSet<SessionId>,
    /// The waiting commands, each with its deadline. The key is `(receiver, number of the awaited event, serial)`. The
    /// serial is taken from `waits_added`, and makes the key unique.
    waits: BTreeMap<(SessionId, u64, u64), (ReceiptWait, LogTime)>,
    /// The number of waits that were ever registered.
    waits_added: u64,
    /// The number of sessions on each route other than `EventRoute::Leader`. Routes without sessions have no entry.
    route_counts: BTreeMap<EventRoute, usize>,
}

impl Listeners {
    /// Records a client's binding and the last event that it has received. The binding replaces the known binding only
    /// if its number is higher.
    pub(crate) fn on_listen(
        &mut self,
        requester: Requester,
        route: EventRoute,
        session: SessionId,
        listen: &Listen,
    ) {
        let new = Listener {
            requester,
            route,
            attachment: listen.attachment,
            binding: listen.binding,
            sent: listen.received,
            received: listen.received,
            in_flight_bytes: 0,
            lost_index: self.lost_index_of(session),
        };
        let existing = self.sessions.get(&session);
        if existing.is_none_or(|existing| new.binding > existing.binding) {
            let new = match existing.filter(|_| mutant::is(Mutant::EventsLostAtReconnect)) {
                Some(existing) => Listener {
                    sent: existing.sent,
                    ..new
                },
                None => new,
            };
            self.forget(session);
            if route != EventRoute::Leader {
                *self.route_counts.entry(route).or_default() += 1;
            }
            self.sessions.insert(session, new);
        }
        let existing = self.sessions.get_mut(&session).expect("it is there now");
        // The sizes of single events are not recorded, so reduce `in_flight_bytes` in proportion to the number of
        // events that this call acknowledges.
        let unacked_before = existing.sent.saturating_sub(existing.received);
        existing.received = existing.received.max(listen.received);
        let unacked_after = existing.sent.saturating_sub(existing.received);
        existing.in_flight_bytes =
            existing.in_flight_bytes.saturating_mul(unacked_after) / unacked_before.max(1);
    }

    /// Removes the listener of a session that has ended, or that no longer listens here.
    pub(crate) fn forget(&mut self, session: SessionId) {
        if let Some(Listener { route, .. }) = self.sessions.remove(&session)
            && let Some(count) = self.route_counts.remove(&route)
            && count > 1
        {
            self.route_counts.insert(route, count - 1);
        }
    }

    /// Removes the listener of a session if its binding number is below `binding`. The client has then made a newer
    /// binding elsewhere.
    pub(super) fn forget_if_superseded(&mut self, session: SessionId, binding: u32) {
        let existing = self.sessions.get(&session);
        if existing.is_some_and(|existing| existing.binding < binding) {
            self.forget(session);
        }
    }

    /// Records a client's report that it may have lost events of entries up to the index `lost_index`.
    pub(super) fn on_lost(&mut self, session: SessionId, lost_index: Index) {
        if let Some(existing) = self.sessions.get_mut(&session) {
            existing.lost_index = existing.lost_index.max(lost_index);
        }
    }

    /// Returns whether any session has the route `Reader` or `Elsewhere`.
    pub(crate) fn has_non_leader_routes(&self) -> bool {
        !self.route_counts.is_empty()
    }

    /// Returns whether any session has the route `Elsewhere(node)`.
    pub(crate) fn has_listener_on(&self, node: NodeId) -> bool {
        self.route_counts.contains_key(&EventRoute::Elsewhere(node))
    }

    /// Returns the number of the last event that `session` has acknowledged to this replica, or 0 if it has no listener
    /// here.
    pub(crate) fn received_by(&self, session: SessionId) -> u64 {
        if mutant::is(Mutant::SentCountsAsReceived) {
            return self.sessions.get(&session).map_or(0, |it| it.sent);
        }
        self.sessions.get(&session).map_or(0, |it| it.received)
    }

    /// Returns the highest log index whose events `session` may have lost, as far as this replica knows.
    pub(crate) fn lost_index_of(&self, session: SessionId) -> Index {
        self.sessions
            .get(&session)
            .map_or(Index::ZERO, |it| it.lost_index)
    }

    /// Returns the number of commands that wait for receipts.
    pub(crate) fn waiting_count(&self) -> usize {
        self.waits.len()
    }

    /// Registers a command that waits until `session` has acknowledged the event `number`, or until the deadline
    /// `deadline`.
    pub(crate) fn add_wait(
        &mut self,
        (session, number): (SessionId, u64),
        wait: ReceiptWait,
        deadline: LogTime,
    ) {
        self.waits_added += 1;
        self.waits
            .insert((session, number, self.waits_added), (wait, deadline));
    }

    /// Removes and returns the commands that wait for an event of `session` with a number up to `number`.
    pub(crate) fn take_waits_for(&mut self, session: SessionId, number: u64) -> Vec<ReceiptWait> {
        let range = (session, 0, 0)..=(session, number, u64::MAX);
        let ended = self.waits.extract_if(range, |_, _| true);
        ended.map(|(_, (wait, _))| wait).collect()
    }

    /// Removes and returns the commands whose deadline for their current receiver has passed.
    pub(crate) fn take_expired_waits(&mut self, now: LogTime) -> Vec<ReceiptWait> {
        let late = self
            .waits
            .extract_if(.., |_, (_, deadline)| *deadline <= now);
        late.map(|(_, (wait, _))| wait).collect()
    }
}

/// Periodically resumes sending to connections that were full, and ends waits for receipts that have timed out.
impl Task for Listeners {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group.listeners.waiting_count() > 0 || !group.listeners.blocked.is_empty()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        group.resume_blocked_events(context);
        if let Some(mut leader) = group.as_leader() {
            leader.end_expired_waits(context);
        }
    }
}
