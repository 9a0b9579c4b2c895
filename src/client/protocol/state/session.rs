//! Holds the client's state of each session: its identity in the group, its binding, and its commands.
//!
//! A session numbers its commands so that each is applied once. It outlives connections, and can send commands only
//! while it is *bound* to a connection to its group's leader. To bind, it sends a *bind request*, which opens a new
//! session or attaches an existing one. The session becomes unbound, for example, if the connection is lost or the node
//! is not the leader. It ends when it is closed, or when the group reports that it no longer exists.
//!
//! When a leader steps down, it may refuse hundreds of commands in flight, and the session must react only to the first
//! refusal. So each bind request and each resend begins a new *epoch*, which the requests carry. The session ignores
//! the refusal of a transmission from an earlier epoch, unless that refusal is the command's final outcome.
//!
//! *Events* are numbered messages from the state machine to the session. An *idempotency key* lets any client retry one
//! command without applying it twice. Such a key is implemented as a *keyed* session, which those clients share.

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

/// The state of a session's binding to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binding {
    /// Not bound. The session tries again when its timer fires, or when a map of the cluster arrives.
    Unbound,
    /// The session waits for a connection to become ready.
    Waiting,
    /// A bind request was sent on this connection.
    Requested(ConnectionId),
    /// Bound to this connection. The `Attachment` is the session's number on the connection.
    Bound(ConnectionId, Attachment),
}

/// Whether the session is closing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CloseStage {
    NotClosing,
    /// The session is to be closed once all its commands have completed.
    Wanted,
    /// The close request was sent in this epoch.
    Requested,
}

/// The identity of an open session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The id of the session in its group.
    pub(crate) session: SessionId,
    /// The group's recovery number. It changes whenever an operator forces the group to continue without its quorum.
    pub(crate) incarnation: u32,
}

/// The client's state of one session.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) group: GroupId,
    pub(crate) client: ClientId,
    pub(crate) timeout_ms: u32,
    /// The identity, or `None` until the client learns that the session is open.
    pub(crate) identity: Option<Identity>,
    /// The number of this attempt to open the session. The client begins a new attempt if the session ended before the
    /// answer to its open request arrived. In a keyed session, this holds a hash of the command instead.
    pub(crate) attempt: u64,
    /// Whether the session's first command had been applied before this client opened the session. That can happen in a
    /// keyed session.
    pub(crate) was_used: bool,
    /// When the session was bound.
    pub(crate) bound_ns: u64,
    pub(crate) binding: Binding,
    pub(crate) closing: CloseStage,
    pub(crate) sequencer: Sequencer,
    /// Limits the number of commands that have been sent and have not completed.
    pub(crate) congestion: CongestionWindow,
    pub(crate) epoch: u8,
    /// The session sends no commands before this time. A session timer that was set for another time is outdated.
    pub(crate) paused_until_ns: Option<u64>,
    pub(crate) backoff: Backoff,
    /// The last refusal of a command since the session last made progress. `StoppedMachine` is not overwritten by a
    /// later redirect to another leader, because it is more informative.
    pub(crate) last_refusal: Option<Refusal>,
    /// How long commands have been refused for lack of disk space.
    pub(crate) shortage: SpaceShortage,
    /// How often the session has had to bind again, or was asked for another sequence number, since it last made
    /// progress.
    pub(crate) redirects: u32,
    /// Selects one of the parallel connections (*lanes*) to the leader's shard. It grows each time that the session
    /// moves to the next lane.
    pub(crate) lane_offset: u32,
    /// The number of commands in flight that the group allows this session.
    pub(crate) window: u32,
    /// The highest log index that the session has seen.
    pub(crate) seen: Index,
    /// The highest log index that an answer to a query has reflected. A later answer with a lower index is discarded.
    /// That can occur because two replicas, for example an old and a new leader, can answer in any order.
    pub(crate) last_answer_index: Index,
    /// The number of the last event that was received. All earlier events were received too, or were reported as lost.
    pub(crate) events_received: u64,
    /// The number of the last event whose acknowledgement was attached to a command. That is how an acknowledgement
    /// gets into the group's log.
    pub(crate) events_logged: u64,
    /// The number of times that the session has subscribed to its events. Events are sent through the newest
    /// subscription.
    pub(crate) listen_count: u32,
    /// What the group does if the session cannot keep up with its events.
    pub(crate) overflow: Overflow,
    pub(crate) inbox: Inbox,
    /// The index of the last log entry whose events may have been lost before they reached the client.
    pub(crate) lost_up_to: Index,
    /// The value of `events_received` when the session last subscribed again because events were missing. This prevents
    /// a second subscription for the same gap.
    pub(crate) resubscribed_at: Option<u64>,
    /// The binding to a replica for reading. It is `None` if the session is meant to read from the leader.
    pub(crate) read_binding: Option<Box<ReadBinding>>,
    /// Tracks when the group last confirmed that the session is open. It is `None` if the session uses no renewals.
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
            closing: CloseStage::NotClosing,
            sequencer: Sequencer::new(),
            congestion: CongestionWindow::new(),
            epoch: 0,
            paused_until_ns: None,
            backoff: Backoff::default(),
            last_refusal: None,
            shortage: SpaceShortage::default(),
            redirects: 0,
            lane_offset: 0,
            window: 1,
            seen: Index::ZERO,
            last_answer_index: Index::ZERO,
            events_received: 0,
            events_logged: 0,
            listen_count: 0,
            overflow: Overflow::default(),
            inbox: Inbox::default(),
            lost_up_to: Index::ZERO,
            resubscribed_at: None,
            read_binding: None,
            renewals: None,
        }
    }

    /// Returns the request that opens the session.
    pub(crate) const fn open_request(&self) -> Open {
        Open {
            client: self.client,
            attempt: self.attempt,
            group: self.group,
            timeout_ms: self.timeout_ms,
        }
    }

    /// Returns whether the session implements an idempotency key.
    pub(crate) const fn is_keyed(&self) -> bool {
        margay_machine::Open::is_keyed(self.attempt)
    }

    /// Returns the sequence number below which the group may discard outputs. A keyed session never allows that,
    /// because the next client with the same key needs the output.
    pub(crate) const fn discardable_below(&self) -> SequenceNumber {
        match self.is_keyed() {
            true => SequenceNumber::new(1),
            false => self.sequencer.acknowledged_below(),
        }
    }

    /// Returns the replica that answers the session's queries and sends its events, or `None` if the leader does that.
    pub(crate) fn reader(&self) -> Option<ReadReplica> {
        match self.read_binding.as_ref()?.stage {
            Stage::Bound(reader) => Some(reader),
            Stage::AtLeader | Stage::Attaching(_) => None,
        }
    }

    /// Returns the connection to the replica that the session reads from, even if that replica has not accepted the
    /// session yet.
    pub(crate) fn reader_connection(&self) -> Option<ConnectionId> {
        self.read_binding.as_ref()?.connection()
    }

    /// Begins a new epoch, so that refusals of earlier transmissions are ignored. If a close request is in flight, its
    /// refusal would be ignored too, so it must be sent again.
    pub(crate) const fn begin_epoch(&mut self) {
        self.epoch = self.epoch.wrapping_add(1);
        if matches!(self.closing, CloseStage::Requested) {
            self.closing = CloseStage::Wanted;
        }
    }

    /// Resets the state of retries, for example after a command has got its outcome.
    pub(crate) const fn on_progress(&mut self) {
        self.backoff.reset();
        self.last_refusal = None;
        self.redirects = 0;
    }

    /// Returns the connection to which the session is bound, or on which its bind request is in flight.
    pub(crate) const fn connection(&self) -> Option<ConnectionId> {
        match self.binding {
            Binding::Unbound | Binding::Waiting => None,
            Binding::Requested(connection) | Binding::Bound(connection, _) => Some(connection),
        }
    }

    /// Returns the event number up to which all events have been delivered to the application, or are lost.
    pub(crate) fn events_delivered(&self) -> u64 {
        self.inbox
            .oldest()
            .map_or(self.events_received, |it| it.number - 1)
    }

    pub(crate) fn is_paused(&self, now_ns: u64) -> bool {
        self.paused_until_ns.is_some_and(|due_ns| due_ns > now_ns)
    }

    /// Returns whether the session is bound, is not paused, and may send a command or its close request. It may still
    /// have to wait for its turn at an overloaded leader.
    pub(crate) fn can_send(&self, now_ns: u64) -> bool {
        let has_command =
            self.sequencer.has_unsent() && self.congestion.has_capacity(self.sequencer.on_wire());
        matches!(self.binding, Binding::Bound(..))
            && !self.is_paused(now_ns)
            && (has_command || self.is_close_due())
    }

    /// Returns whether the close request is due: the session is to be closed, and has no commands left.
    pub(crate) fn is_close_due(&self) -> bool {
        self.closing == CloseStage::Wanted && self.sequencer.len() == 0
    }

    /// Returns whether another command may be submitted.
    pub(crate) fn has_capacity(&self, bytes_max: usize) -> bool {
        self.sequencer.len() < self.window as usize && self.sequencer.bytes() < bytes_max
    }
}

/// The sessions of a client, by slot.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// For each slot, its generation (the number of times that it was freed), and its session.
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

    /// Returns the key of the session in `slot`, if the low bits of its generation (selected by `mask`) equal
    /// `low_bits`.
    pub(crate) fn key(&self, slot: u32, low_bits: u32, mask: u32) -> Option<SessionKey> {
        let (generation, session) = self.slots.get(slot as usize)?;
        let matches = session.is_some() && generation & mask == low_bits;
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

    /// Returns the keys of all sessions, in the order of their slots.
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
