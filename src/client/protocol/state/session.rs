//! One session: its identity in the group, its binding, and its commands.
//!
//! ```text
//!            map, link ready             answer
//!   Unbound ────────────────> Asked ────────────> Bound ──commands──>
//!      ▲ │                      │                   │
//!      │ └─ Waiting for a link  │                   │
//!      └── not the leader, connection lost ─────────┘       expired, replaced, unknown ──> lost
//! ```
//!
//! Each bind request and each repetition begins a new *epoch*. A refusal counts only if it answers the last sending of
//! its request, and only if that is not going to be resent anyway. When a leader steps down, it refuses hundreds of
//! commands in flight, and the first refusal is enough.

use super::space_shortage::SpaceShortage;
use crate::protocol::keys::{ConnectionId, SessionKey};
use crate::protocol::state::backoff::Backoff;
use crate::protocol::state::congestion_window::CongestionWindow;
use crate::protocol::state::inbox::Inbox;
use crate::protocol::state::read_binding::{ReadBinding, ReadReplica, Stage};
use crate::protocol::state::renewals::Renewals;
use crate::protocol::state::sequencer::Sequencer;
use margay_types::Overflow;
use margay_types::{ClientId, GroupId, Index, SequenceNumber, SessionId};
use margay_wire::Refusal;
use margay_wire::client::{Attachment, Open};

/// The binding of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binding {
    /// Not bound. A timer or a map will continue.
    Unbound,
    /// Waits for a link to become ready.
    Waiting,
    /// An open or attach request was sent on this connection.
    Asked(ConnectionId),
    /// Bound to this connection.
    Bound(ConnectionId, Attachment),
}

/// Whether the session is closing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CloseStage {
    No,
    /// The session should close after everything in flight.
    Wanted,
    /// The close request was sent in this epoch.
    Asked,
}

/// The identity of the session in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) session: SessionId,
    pub(crate) incarnation: u32,
}

/// One session: its identity in the group, its binding, and its commands.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) group: GroupId,
    pub(crate) client: ClientId,
    pub(crate) timeout_ms: u32,
    pub(crate) identity: Option<Identity>,
    /// Number of this attempt to open the session. It grows when the session of the last attempt ended before the
    /// client saw it.
    pub(crate) attempt: u64,
    /// Whether its first command was applied before this client opened it, as under an idempotency key.
    pub(crate) was_used: bool,
    /// When the session was bound.
    pub(crate) bound_ns: u64,
    pub(crate) binding: Binding,
    pub(crate) closing: CloseStage,
    pub(crate) sequencer: Sequencer,
    /// Limits the commands on the wire.
    pub(crate) congestion: CongestionWindow,
    pub(crate) epoch: u8,
    /// Nothing is sent before this time. It also identifies the valid timer.
    pub(crate) paused_until_ns: Option<u64>,
    pub(crate) backoff: Backoff,
    /// The last refusal of a command since the last progress.
    pub(crate) obstacle: Option<Refusal>,
    pub(crate) shortage: SpaceShortage,
    /// Redirects and repetitions since the last progress.
    pub(crate) redirects: u32,
    /// How often the session moved to the next connection to its shard.
    pub(crate) lane_offset: u32,
    pub(crate) window: u32,
    /// Highest index that the session has seen.
    pub(crate) seen: Index,
    /// The greatest index of an answer to a query. Two replicas answer in any order, also an old leader and a new one.
    pub(crate) answered: Index,
    /// Number of events received, without gaps.
    pub(crate) events_received: u64,
    /// The last event whose receipt a command has carried into the log.
    pub(crate) events_logged: u64,
    /// How often the session has begun to listen.
    pub(crate) bindings: u32,
    pub(crate) overflow: Overflow,
    pub(crate) inbox: Inbox,
    /// The last entry of which events were lost on their way here.
    pub(crate) lost: Index,
    /// The value of `events_received` when an event came too early, and the session began to listen anew.
    pub(crate) gap_at: Option<u64>,
    /// Only if it is not to read at the leader.
    pub(crate) reading: Option<Box<ReadBinding>>,
    pub(crate) renewals: Option<Box<Renewals>>,
}

impl Session {
    pub(crate) fn new(group: GroupId, client: ClientId, timeout_ms: u32) -> Self {
        Self {
            group,
            client,
            timeout_ms,
            identity: None,
            attempt: 1,
            was_used: false,
            bound_ns: 0,
            binding: Binding::Unbound,
            closing: CloseStage::No,
            sequencer: Sequencer::new(),
            congestion: CongestionWindow::new(),
            epoch: 0,
            paused_until_ns: None,
            backoff: Backoff::default(),
            obstacle: None,
            shortage: SpaceShortage::default(),
            redirects: 0,
            lane_offset: 0,
            window: 1,
            seen: Index::ZERO,
            answered: Index::ZERO,
            events_received: 0,
            events_logged: 0,
            bindings: 0,
            overflow: Overflow::default(),
            inbox: Inbox::default(),
            lost: Index::ZERO,
            gap_at: None,
            reading: None,
            renewals: None,
        }
    }

    /// The request that opens it.
    pub(crate) const fn open(&self) -> Open {
        Open {
            client: self.client,
            attempt: self.attempt,
            group: self.group,
            timeout_ms: self.timeout_ms,
        }
    }

    /// Whether it stands for an idempotency key.
    pub(crate) const fn is_keyed(&self) -> bool {
        margay_machine::Open::is_keyed(self.attempt)
    }

    /// The group may drop the outputs below this number. That of a key stays for the next client.
    pub(crate) const fn releases_below(&self) -> SequenceNumber {
        match self.is_keyed() {
            true => SequenceNumber::new(1),
            false => self.sequencer.acknowledged_below(),
        }
    }

    /// The replica that answers its queries and sends its events, unless that is the leader.
    pub(crate) fn reader(&self) -> Option<ReadReplica> {
        match self.reading.as_ref()?.stage {
            Stage::Bound(reader) => Some(reader),
            Stage::AtLeader | Stage::Asked(_) => None,
        }
    }

    /// The connection to that replica, even if it has not answered yet.
    pub(crate) fn reading_on(&self) -> Option<ConnectionId> {
        self.reading.as_ref()?.connection()
    }

    /// Refusals of earlier sendings are ignored from here on. That includes a refusal of the close request, so this
    /// must be sent again.
    pub(crate) const fn begin_epoch(&mut self) {
        self.epoch = self.epoch.wrapping_add(1);
        if matches!(self.closing, CloseStage::Asked) {
            self.closing = CloseStage::Wanted;
        }
    }

    /// Resets the retries after a success.
    pub(crate) const fn on_progress(&mut self) {
        self.backoff.reset();
        self.obstacle = None;
        self.redirects = 0;
    }

    /// The connection on which the session is bound or asked to be.
    pub(crate) const fn connection(&self) -> Option<ConnectionId> {
        match self.binding {
            Binding::Unbound | Binding::Waiting => None,
            Binding::Asked(connection) | Binding::Bound(connection, _) => Some(connection),
        }
    }

    /// The program has got all events up to this one, or will never get them.
    pub(crate) fn events_passed(&self) -> u64 {
        self.inbox
            .oldest()
            .map_or(self.events_received, |it| it.number - 1)
    }

    pub(crate) fn is_paused(&self, now_ns: u64) -> bool {
        self.paused_until_ns.is_some_and(|due_ns| due_ns > now_ns)
    }

    /// Whether it has a command or its close request to send, and nothing of its own holds that back.
    pub(crate) fn can_send(&self, now_ns: u64) -> bool {
        let has_command =
            self.sequencer.has_unsent() && self.congestion.has_capacity(self.sequencer.on_wire());
        matches!(self.binding, Binding::Bound(..))
            && !self.is_paused(now_ns)
            && (has_command || self.can_close())
    }

    /// Whether it should close, and has no commands left.
    pub(crate) fn can_close(&self) -> bool {
        self.closing == CloseStage::Wanted && self.sequencer.len() == 0
    }

    /// Whether another command may be submitted.
    pub(crate) fn has_capacity(&self, bytes_max: usize) -> bool {
        self.sequencer.len() < self.window as usize && self.sequencer.bytes() < bytes_max
    }
}

/// The sessions of a client, by slot.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    slots: Vec<(u32, Option<Session>)>,
    free: Vec<u32>,
}

impl Sessions {
    pub(crate) fn insert(&mut self, session: Session) -> SessionKey {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push((0, None));
            u32::try_from(self.slots.len() - 1).expect("a client has fewer sessions than 2^22")
        });
        let (generation, entry) = &mut self.slots[slot as usize];
        *entry = Some(session);
        SessionKey {
            slot,
            generation: *generation,
        }
    }

    pub(crate) fn get_mut(&mut self, key: SessionKey) -> Option<&mut Session> {
        let (generation, session) = self.slots.get_mut(key.slot as usize)?;
        session.as_mut().filter(|_| *generation == key.generation)
    }

    pub(crate) fn get(&self, key: SessionKey) -> Option<&Session> {
        let (generation, session) = self.slots.get(key.slot as usize)?;
        session.as_ref().filter(|_| *generation == key.generation)
    }

    /// The session in a slot, if the low bits of its generation match.
    pub(crate) fn key(&self, slot: u32, low: u32, mask: u32) -> Option<SessionKey> {
        let (generation, session) = self.slots.get(slot as usize)?;
        let matches = session.is_some() && generation & mask == low;
        matches.then_some(SessionKey {
            slot,
            generation: *generation,
        })
    }

    pub(crate) fn remove(&mut self, key: SessionKey) -> Option<Session> {
        self.get(key)?;
        let (generation, session) = &mut self.slots[key.slot as usize];
        *generation += 1;
        self.free.push(key.slot);
        session.take()
    }

    /// All keys, in order of their slots.
    pub(crate) fn keys(&self) -> impl Iterator<Item = SessionKey> + '_ {
        (0_u32..)
            .zip(&self.slots)
            .filter_map(|(slot, (generation, session))| {
                session.as_ref().map(|_| SessionKey {
                    slot,
                    generation: *generation,
                })
            })
    }
}
