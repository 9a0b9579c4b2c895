//! The sessions of a group that listen at this replica, and the commands that wait for their receipts.
//!
//! Nothing here is replicated: after a restart or a change of leader, clients say again what they have received, and
//! repeat the commands that wait.

use crate::shard::context::ShardContext;
use crate::shard::group::Group;
use crate::shard::links::address::ConnectionId;
use crate::shard::links::seams::Seams;
use crate::shard::requests::requester::Requester;
use crate::shard::upkeep::Task;
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, LogTime, SequenceNumber, SessionId};
use margay_wire::client::{Attachment, Listen};
use std::collections::{BTreeMap, BTreeSet};

/// The way by which the events of one session leave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listener {
    pub(super) connection: ConnectionId,
    pub(super) attachment: Attachment,
    binding: u32,
    /// The last event that was sent this way, or need not be.
    pub(super) sent: u64,
    /// The last event that the client has acknowledged.
    pub(super) received: u64,
    /// About the size of the events between these two.
    pub(super) under_way_bytes: u64,
    /// The client was told of lost events that may be of entries up to this one. It acknowledges them like others.
    pub(super) lost: Index,
}

/// A command of level `Linearizable` that is applied. It waits for one receiver after the other.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait {
    pub(super) to: Requester,
    pub(super) command: (SessionId, SequenceNumber),
    /// The number of its receivers that it is done with.
    pub(super) passed: usize,
    /// Whether one of these did not receive its events in time.
    pub(super) is_unreceived: bool,
}

/// The listeners of one replica. There is at most one for each open session.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    pub(super) sessions: BTreeMap<SessionId, Listener>,
    /// Sessions whose connections had no room for their next event.
    pub(super) behind: BTreeSet<SessionId>,
    /// By the receiver and the event that they wait for, and a count; each with the time at which it gives that up.
    waits: BTreeMap<(SessionId, u64, u64), (Wait, LogTime)>,
    wait_count: u64,
}

impl Listeners {
    /// A client says where it listens, and what it has received. The later of two bindings wins.
    pub(crate) fn on_listen(
        &mut self,
        connection: ConnectionId,
        session: SessionId,
        listen: &Listen,
    ) {
        let new = Listener {
            connection,
            attachment: listen.attachment,
            binding: listen.binding,
            sent: listen.received,
            received: listen.received,
            under_way_bytes: 0,
            lost: self.lost_by(session),
        };
        let known = self.sessions.entry(session).or_insert(new);
        if new.binding > known.binding {
            #[cfg(feature = "mutants")]
            let new = match mutant::is(Mutant::EventsLostAtReconnect) {
                true => Listener {
                    sent: known.sent,
                    ..new
                },
                false => new,
            };
            *known = new;
        }
        let before = known.sent.saturating_sub(known.received);
        known.received = known.received.max(listen.received);
        let left = known.sent.saturating_sub(known.received);
        known.under_way_bytes = known.under_way_bytes.saturating_mul(left) / before.max(1);
    }

    /// The session has ended.
    pub(crate) fn forget(&mut self, session: SessionId) {
        self.sessions.remove(&session);
    }

    /// The last event that a session has acknowledged here.
    pub(crate) fn received_by(&self, session: SessionId) -> u64 {
        #[cfg(feature = "mutants")]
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
    pub(crate) fn wait(&mut self, (session, number): (SessionId, u64), wait: Wait, until: LogTime) {
        self.wait_count += 1;
        self.waits
            .insert((session, number, self.wait_count), (wait, until));
    }

    /// Takes the commands that wait for events of a session up to this one.
    pub(crate) fn take_waits_for(&mut self, session: SessionId, number: u64) -> Vec<Wait> {
        let range = (session, 0, 0)..=(session, number, u64::MAX);
        let over = self.waits.extract_if(range, |_, _| true);
        over.map(|(_, (wait, _))| wait).collect()
    }

    /// Takes the commands that have waited long enough for their present receiver.
    pub(crate) fn take_late_waits(&mut self, now: LogTime) -> Vec<Wait> {
        let late = self.waits.extract_if(.., |_, (_, until)| *until <= now);
        late.map(|(_, (wait, _))| wait).collect()
    }
}

/// Events go on where a connection was full, and commands give up the receivers that take too long.
impl Task for Listeners {
    fn is_due<S: Seams>(group: &Group, _: &ShardContext<S>) -> bool {
        group.listeners.waiting_count() > 0 || !group.listeners.behind.is_empty()
    }

    fn run<S: Seams>(group: &mut Group, context: &mut ShardContext<S>) {
        group.send_events_behind(context);
        if let Some(mut leader) = group.as_leader() {
            leader.end_late_waits(context);
        }
    }
}
