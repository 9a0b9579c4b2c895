//! The sessions of a group: the open ones with their clients, and the reasons why recent ones ended.
//!
//! ```text
//!              open, higher attempt            close, expire
//!     no session ───────────────> open ──────────────────────────> ended ───> forgotten
//!                                  │ open, higher attempt            ^      (limit reached)
//!                                  └──────── replaced ───────────────┘
//! ```
//!
//! * A client has at most one open session. The same attempt opens the same session, a lower one is
//!   refused, a higher one replaces the session before.
//! * The first entry of a term extends all sessions, each by at most one timeout beyond its last refresh. A skip or a
//!   recovery refreshes all. Either changes a single number: see `floors.rs`.
//! * Ended sessions are remembered, so that a late client is told how its session ended and a late
//!   repetition of its opening opens nothing. The longest ended are forgotten first.
//! * The table is copied in (nearly) constant time, so a checkpoint can freeze it.

use crate::encoding::digest::Digest;
use crate::entries::limits::{
    ENDED_SESSIONS_MAX, GROUP_EVENT_BYTES_MAX, Limits, PENDING_EVENT_BYTES_MAX,
};
use crate::entries::payload::{Open, Refresh};
use crate::results::code::Code;
use crate::results::event::Event;
use crate::sessions::floors::TimeoutFloors;
use crate::sessions::owners::Owners;
use crate::sessions::pending_events::Bounds;
use crate::sessions::session::{CachedOutput, Session};
use crate::shared;
use crate::shared::session_map::{SessionMap, Slot};
use alloc::sync::Arc;
use margay_types::Overflow;
use margay_types::{ClientId, LogTime, SequenceNumber, SessionId};

/// How a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum End {
    /// Its client closed it.
    Closed = 0,
    /// Its client was not heard from.
    Expired = 1,
    /// Its client opened another one.
    Replaced = 2,
}

impl End {
    pub(crate) fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Closed),
            1 => Some(Self::Expired),
            2 => Some(Self::Replaced),
            _ => None,
        }
    }

    pub(crate) fn code(self) -> Code {
        match self {
            Self::Closed => Code::SessionClosed,
            Self::Expired => Code::SessionExpired,
            Self::Replaced => Code::SessionReplaced,
        }
    }
}

/// The latest session of a client.
#[derive(Clone, Copy, Debug)]
struct LatestSession {
    attempt: u64,
    session: SessionId,
}

/// A session that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndedSession {
    pub(crate) session: SessionId,
    pub(crate) client: ClientId,
    pub(crate) attempt: u64,
    pub(crate) end: End,
}

/// The result of opening a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenResult {
    /// A session begins; one of the same client may have ended by it.
    New { replaced: Option<SessionId> },
    /// The client has it already.
    Same(SessionId),
    /// No session, for this reason.
    Refused(Code),
}

/// The sessions of one group.
///
/// The order of the fields is the order in memory: those that every command needs come first.
#[derive(Clone, Debug, Default)]
#[repr(C)]
pub(crate) struct SessionTable {
    cached_bytes: u64,
    floors: TimeoutFloors,
    /// The session that was heard last. Its events and its next command usually look for it again.
    last_heard: Option<(SessionId, Slot)>,
    open: SessionMap<Session>,
    clients: shared::Map<ClientId, LatestSession>,
    ended: shared::Map<SessionId, (u64, EndedSession)>,
    endings: shared::Map<u64, SessionId>,
    endings_count: u64,
    /// Size of all pending events.
    event_bytes: u64,
    pub(crate) owners: Owners,
}

impl SessionTable {
    /// Ids of the open sessions, ascending.
    pub(crate) fn ids(&self) -> impl Iterator<Item = SessionId> {
        self.open.iter().map(|(id, _)| id)
    }

    /// The open sessions, by ascending id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.open.iter().map(|(_, session)| session)
    }

    /// The same from this id on.
    pub(crate) fn iter_from(&self, first: SessionId) -> impl Iterator<Item = &Session> {
        self.open.values_from(first)
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Size of all kept outputs in bytes.
    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cached_bytes
    }

    /// Finds an open session. The slot holds until a session opens or ends.
    #[inline]
    pub(crate) fn find(&self, id: SessionId) -> Option<Slot> {
        match self.last_heard {
            Some((last, slot)) if last == id => Some(slot),
            Some(_) | None => self.open.find(id),
        }
    }

    /// One step of [`Host::prefetch`](crate::Host::prefetch). The next command is taken to be of the same session as
    /// the last one.
    #[inline]
    pub(crate) fn prefetch(&self, step: u8) {
        let last = || self.last_heard.map(|(_, slot)| self.at(slot));
        match step {
            0 => shared::prefetch_ends(&self.open),
            1 => self.open.prefetch_newest(),
            2 => last().map_or((), shared::prefetch_ends),
            _ => last().map_or((), Session::prefetch_outputs),
        }
    }

    /// Finds a session that its client can use.
    #[inline]
    pub(crate) fn find_unrevoked(&self, id: SessionId) -> Option<Slot> {
        self.find(id).filter(|slot| !self.at(*slot).is_revoked)
    }

    /// The timeout of a session begins for the last time.
    pub(crate) fn revoke(&mut self, slot: Slot, now: LogTime) {
        let session = self.open.at_mut(slot);
        if !core::mem::replace(&mut session.is_revoked, true) {
            session.on_heard(now);
        }
    }

    /// The id of the session there, without a look at the session.
    pub(crate) fn id_at(&self, slot: Slot) -> SessionId {
        self.open.id_at(slot)
    }

    #[inline(always)]
    pub(crate) fn at(&self, slot: Slot) -> &Session {
        self.open.at(slot)
    }

    /// The open session of a client.
    pub(crate) fn of_client(&self, client: ClientId) -> Option<SessionId> {
        let latest = self.clients.get(&client)?;
        self.find(latest.session).map(|_| latest.session)
    }

    /// Is there a place for a session of this client, its own included?
    pub(crate) fn has_capacity_for(&self, client: ClientId, limits: &Limits) -> bool {
        (self.len() as u64) < u64::from(limits.sessions_max) || self.of_client(client).is_some()
    }

    /// The reason why a session is not open for its client.
    pub(crate) fn why_missing(&self, id: SessionId) -> Code {
        if self.find(id).is_some_and(|slot| self.at(slot).is_revoked) {
            return Code::SessionExpired;
        }
        self.ended
            .get(&id)
            .map_or(Code::UnknownSession, |(_, ended)| ended.end.code())
    }

    /// The log time from which the timeout of a session counts.
    pub(crate) fn refreshed(&self, session: &Session) -> LogTime {
        self.floors.refreshed(session)
    }

    pub(crate) fn floors(&self) -> TimeoutFloors {
        self.floors
    }

    pub(crate) fn floors_mut(&mut self) -> &mut TimeoutFloors {
        &mut self.floors
    }

    /// Opens a session for a client. `id` is the index of the entry. `begin` starts a new session, after the client's
    /// earlier one has ended.
    pub(crate) fn on_open(&mut self, id: SessionId, open: &Open, limits: &Limits) -> OpenResult {
        let latest = self.clients.get(&open.client()).copied();
        let before = latest.filter(|latest| self.find(latest.session).is_some());
        assert!(
            latest.is_none_or(|latest| latest.session < id),
            "session {id} is opened behind {latest:?} of the same client"
        );
        if before.is_some_and(|before| self.find_unrevoked(before.session).is_none()) {
            return OpenResult::Refused(Code::SessionExpired);
        }
        if let Some(latest) = latest {
            if open.attempt() < latest.attempt {
                return OpenResult::Refused(Code::AttemptPassed);
            }
            if open.attempt() == latest.attempt {
                return match before {
                    Some(same) => OpenResult::Same(same.session),
                    None => OpenResult::Refused(self.why_missing(latest.session)),
                };
            }
        }
        if !self.has_capacity_for(open.client(), limits) {
            return OpenResult::Refused(Code::SessionsFull);
        }
        let replaced = before.map(|before| before.session);
        if let Some(replaced) = replaced {
            let slot = self.find(replaced).expect("it was found just now");
            self.end(slot, End::Replaced);
        }
        OpenResult::New { replaced }
    }

    /// A session begins: it is listed from here on.
    pub(crate) fn begin(&mut self, id: SessionId, open: &Open, now: LogTime) {
        self.clients.insert(
            open.client(),
            LatestSession {
                attempt: open.attempt(),
                session: id,
            },
        );
        let mut session = Session::new(id, open.client(), open.attempt(), open.timeout_ns(), now);
        session.overflow = open.overflow();
        self.last_heard = None;
        self.open.push(id, session);
    }

    /// Ends an open session.
    pub(crate) fn end(&mut self, slot: Slot, end: End) {
        self.last_heard = None;
        let session = self.open.remove_at(slot);
        self.owners.on_ended(session.id);
        self.free(session.cached_bytes());
        self.event_bytes -= session.event_bytes();
        self.remember(EndedSession {
            session: session.id,
            client: session.client,
            attempt: session.attempt,
            end,
        });
    }

    /// Is it time to end this session?
    pub(crate) fn is_expired(&self, slot: Slot, now: LogTime) -> bool {
        let session = self.at(slot);
        now.since_ns(self.refreshed(session)) >= session.timeout_ns
    }

    /// A keep-alive of this session was committed.
    pub(crate) fn on_refresh(&mut self, slot: Slot, refresh: &Refresh, now: LogTime) {
        self.on_heard(
            slot,
            now,
            refresh.acknowledged_below(),
            Some(refresh.events_received()),
        );
        self.open.at_mut(slot).free_empty_queue();
    }

    /// The client of this session was heard from.
    #[inline(always)]
    pub(crate) fn on_heard(
        &mut self,
        slot: Slot,
        now: LogTime,
        acknowledged_below: SequenceNumber,
        events_received: Option<u64>,
    ) {
        let session = self.open.at_mut(slot);
        session.on_heard(now);
        self.last_heard = Some((session.id, slot));
        if let Some(received) = events_received.filter(|it| *it > session.events_received) {
            self.event_bytes -= session.event_bytes();
            session.on_received(received);
            self.event_bytes += session.event_bytes();
        }
        let freed = session.acknowledge(acknowledged_below);
        self.free(freed);
    }

    /// Gives a session its next event, and returns the event's number. Its bytes are copied unless they are shared.
    #[inline]
    pub(crate) fn publish(&mut self, slot: Slot, event: &Event, shared: Option<&Arc<[u8]>>) -> u64 {
        let session = self.open.at_mut(slot);
        self.event_bytes += session.pending.get_or_insert_default().push(event, shared);
        session.event_counter += 1;
        session.event_counter
    }

    /// Brings the pending events of a session within their bounds. Returns `false` if that goes against its policy.
    #[inline]
    pub(crate) fn try_bound_events(&mut self, slot: Slot, now: LogTime) -> bool {
        let session = self.at(slot);
        let Some(pending) = &session.pending else {
            return true;
        };
        let bounds = self.bounds_of(session, now);
        match pending.exceeds(bounds) {
            true => self.try_drop_events(slot, bounds),
            false => !session.is_cut_off_at(session.events_received),
        }
    }

    #[cold]
    fn try_drop_events(&mut self, slot: Slot, bounds: Bounds) -> bool {
        let session = self.open.at_mut(slot);
        let pending = session
            .pending
            .as_mut()
            .expect("they are beyond their bounds");
        self.event_bytes -= pending.bytes();
        pending.drop_oldest(bounds);
        self.event_bytes += pending.bytes();
        session.overflow == Overflow::LoseOldest
    }

    fn bounds_of(&self, session: &Session, now: LogTime) -> Bounds {
        let since = LogTime::new(now.number().saturating_sub(session.timeout_ns));
        Bounds {
            bytes_max: match self.event_bytes > GROUP_EVENT_BYTES_MAX {
                true => PENDING_EVENT_BYTES_MAX.min(GROUP_EVENT_BYTES_MAX / self.len() as u64),
                false => PENDING_EVENT_BYTES_MAX,
            },
            // Receipts that are not logged are lost with their leader, so a new term resets the age of events.
            since: if self.floors.latest() < since {
                since
            } else {
                LogTime::ZERO
            },
        }
    }

    /// Size of all pending events in bytes.
    pub(crate) fn event_bytes(&self) -> u64 {
        self.event_bytes
    }

    fn free(&mut self, bytes: u64) {
        assert!(
            bytes <= self.cached_bytes,
            "a session lets go of {bytes} bytes, and all have {}",
            self.cached_bytes
        );
        self.cached_bytes -= bytes;
    }

    /// The next command of this session was applied, or decided otherwise for ever.
    #[inline(always)]
    pub(crate) fn cache_output(&mut self, slot: Slot, output: CachedOutput) {
        self.cached_bytes += self.open.at_mut(slot).cache_output(output);
    }

    /// Adds what all of this says to a digest.
    pub(crate) fn digest(&self, digest: &mut Digest) {
        digest.number(self.floors.refreshed.number());
        digest.number(self.floors.extended.number());
        digest.number(self.cached_bytes);
        for session in self.iter() {
            digest.number(session.id.number());
            digest.bytes(&session.client.bytes());
            digest.number(session.attempt);
            digest.number(session.timeout_ns);
            digest.number(session.refreshed.number());
            digest.number(session.applied().number());
            digest.number(session.acknowledged_below().number());
            for output in session.outputs() {
                digest.number(output.index.number());
                digest.number(u64::from(output.code.number()));
                digest.bytes(output.bytes());
                digest.number(output.cached_bytes());
            }
            digest.number(session.overflow as u64 | u64::from(session.is_revoked) << 32);
            if let Some(owner) = self.owners.of(session.id) {
                digest.number(owner.number());
            }
            for (number, event) in session.events_after(0) {
                digest.number(number);
                digest.number(event.time.number());
                digest.bytes(event.bytes);
            }
        }
        for ended in self.ended() {
            digest.number(ended.session.number());
            digest.number(u64::from(ended.end as u8));
        }
    }

    /// The ended sessions that are remembered, the longest ended first.
    pub(crate) fn ended(&self) -> impl Iterator<Item = &EndedSession> {
        self.endings.iter().map(|(_, session)| {
            let (_, ended) = self
                .ended
                .get(session)
                .expect("every ending has its session");
            ended
        })
    }

    pub(crate) fn ended_count(&self) -> usize {
        self.endings.len()
    }

    /// Remembers how a session ended, and forgets the one that ended first when there are too many.
    fn remember(&mut self, ended: EndedSession) {
        self.endings.insert(self.endings_count, ended.session);
        self.ended
            .insert(ended.session, (self.endings_count, ended));
        self.endings_count += 1;
        assert!(
            self.ended.len() == self.endings.len(),
            "{} sessions ended in {} endings, the last of them {ended:?}",
            self.ended.len(),
            self.endings.len()
        );
        if self.endings.len() <= ENDED_SESSIONS_MAX {
            return;
        }
        let (&count, &session) = self.endings.first().expect("there are too many");
        let (_, forgotten) = *self
            .ended
            .get(&session)
            .expect("every ending has its session");
        self.endings.remove(&count);
        self.ended.remove(&session);
        let latest = self.clients.get(&forgotten.client);
        if latest.is_some_and(|latest| latest.session == session) {
            self.clients.remove(&forgotten.client);
        }
    }
}

/// Restores a table from a checkpoint, in the order in which it was written.
impl SessionTable {
    /// Puts an ended session back; before the open ones, since those are their clients' latest.
    pub(crate) fn restore_ended(&mut self, ended: EndedSession) {
        let latest = LatestSession {
            attempt: ended.attempt,
            session: ended.session,
        };
        let known = self.clients.get(&ended.client);
        if known.is_none_or(|known| known.attempt < latest.attempt) {
            self.clients.insert(ended.client, latest);
        }
        self.remember(ended);
    }

    /// Restores an open session. Sessions come in ascending order of ids.
    pub(crate) fn restore_open(&mut self, session: Session) {
        let latest = LatestSession {
            attempt: session.attempt,
            session: session.id,
        };
        self.clients.insert(session.client, latest);
        self.cached_bytes += session.cached_bytes();
        self.event_bytes += session.event_bytes();
        self.open.push(session.id, session);
    }
}
