//! Stores the client sessions of a Raft group: the open ones with their clients, and the reasons why recent ones ended.
//!
//! **Opening.** A client has at most one open session, and numbers its attempts to open one.
//!
//! * Repeating the latest attempt returns the same session, if that is still open.
//! * A lower attempt is refused.
//! * A higher attempt opens a new session, if the group has capacity. The new session replaces the previous one.
//! * An operator can *revoke* a session. The session then stays open until it expires, but its client can neither use
//!   it nor open another.
//!
//! Sessions for idempotency keys follow other rules (see `keyed_sessions.rs`).
//!
//! **Expiry.** A session expires if its client is silent for the session's timeout, measured in log time (the group's
//! replicated clock). Expiry is postponed when a new term begins, when an operator skips a failed callback, and when an
//! operator recovers the group by force (see `floors.rs`).
//!
//! **Ended sessions.** A limited number of ended sessions is remembered, and those that ended first are forgotten
//! first. A late client thus learns how its session ended, and a delayed duplicate of its open request does not open a
//! new session.
//!
//! A clone of the table shares most of its data, so taking a checkpoint (a snapshot) is cheap.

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
    /// The client closed the session.
    Closed = 0,
    /// The session expired, normally because its client was silent for too long.
    Expired = 1,
    /// The client opened another session, which replaced this one.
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

/// A client's most recent session, which may have ended, and the attempt that opened it.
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
    /// A new session is to begin. If the client's previous session was still open, it has been ended, and `replaced` is
    /// its id.
    New { replaced: Option<SessionId> },
    /// This attempt has already opened a session, which is still open.
    Same(SessionId),
    /// No session is opened. The code gives the reason.
    Refused(Code),
}

/// The sessions of one group.
///
/// The fields are laid out in declaration order, so that those which every command needs come first.
#[derive(Clone, Debug, Default)]
#[repr(C)]
pub(crate) struct SessionTable {
    /// The total size of the cached command outputs of all sessions.
    cached_bytes: u64,
    /// The times at which the timeouts of all sessions were last restarted, for example by a new term.
    floors: TimeoutFloors,
    /// The most recently active session and its slot in `open`. This saves a lookup: a command's events usually go to
    /// its own session, and the next command usually comes from that session too.
    last_active: Option<(SessionId, Slot)>,
    open: SessionMap<Session>,
    clients: shared::Map<ClientId, LatestSession>,
    /// The remembered ended sessions, each with its key in `end_order`.
    ended: shared::Map<SessionId, (u64, EndedSession)>,
    /// The ids of the sessions in `ended`, numbered in the order in which they ended.
    end_order: shared::Map<u64, SessionId>,
    /// The next key for `end_order`.
    next_end_key: u64,
    /// The total size of the unacknowledged events of all sessions.
    event_bytes: u64,
    pub(crate) owners: Owners,
}

impl SessionTable {
    /// Returns the ids of the open sessions, in ascending order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = SessionId> {
        self.open.iter().map(|(id, _)| id)
    }

    /// Returns the open sessions, by ascending id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.open.iter().map(|(_, session)| session)
    }

    /// Returns the open sessions with ids from `first` on, in ascending order.
    pub(crate) fn iter_from(&self, first: SessionId) -> impl Iterator<Item = &Session> {
        self.open.values_from(first)
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns the total size of the cached command outputs of all sessions, in bytes.
    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cached_bytes
    }

    /// Finds an open session. The slot stays valid until any session opens or ends.
    #[inline]
    pub(crate) fn find(&self, id: SessionId) -> Option<Slot> {
        match self.last_active {
            Some((last, slot)) if last == id => Some(slot),
            Some(_) | None => self.open.find(id),
        }
    }

    /// Prefetches data of the most recently active session into the CPU cache, for
    /// [`Host::prefetch`](crate::Host::prefetch). The next command probably belongs to that session.
    ///
    /// Each `step` follows one more pointer: the map, its newest chunk, the session, and the session's outputs.
    #[inline]
    pub(crate) fn prefetch(&self, step: u8) {
        let last = || self.last_active.map(|(_, slot)| self.at(slot));
        match step {
            0 => shared::prefetch_ends(&self.open),
            1 => self.open.prefetch_newest(),
            2 => last().map_or((), shared::prefetch_ends),
            _ => last().map_or((), Session::prefetch_outputs),
        }
    }

    /// Finds an open session, unless an operator has revoked it.
    #[inline]
    pub(crate) fn find_unrevoked(&self, id: SessionId) -> Option<Slot> {
        self.find(id).filter(|slot| !self.at(*slot).is_revoked)
    }

    /// Marks a session as revoked by an operator, and restarts its timeout. Its client can no longer keep it alive.
    /// Does nothing if the session is already revoked.
    pub(crate) fn revoke(&mut self, slot: Slot, now: LogTime) {
        let session = self.open.at_mut(slot);
        if !core::mem::replace(&mut session.is_revoked, true) {
            session.on_activity(now);
        }
    }

    /// Returns the id of the session in `slot`, without accessing the session's own memory.
    pub(crate) fn id_at(&self, slot: Slot) -> SessionId {
        self.open.id_at(slot)
    }

    #[inline(always)]
    pub(crate) fn at(&self, slot: Slot) -> &Session {
        self.open.at(slot)
    }

    /// Returns the open session of a client, if it has one.
    pub(crate) fn of_client(&self, client: ClientId) -> Option<SessionId> {
        let latest = self.clients.get(&client)?;
        self.find(latest.session).map(|_| latest.session)
    }

    /// Returns whether the limit on sessions allows `client` to open one. Replacing its own open session is always
    /// allowed.
    pub(crate) fn has_capacity_for(&self, client: ClientId, limits: &Limits) -> bool {
        (self.len() as u64) < u64::from(limits.sessions_max) || self.of_client(client).is_some()
    }

    /// Returns the reason why a client cannot use the session `id`. A revoked session is reported as expired.
    pub(crate) fn why_unusable(&self, id: SessionId) -> Code {
        if self.find(id).is_some_and(|slot| self.at(slot).is_revoked) {
            return Code::SessionExpired;
        }
        self.ended
            .get(&id)
            .map_or(Code::UnknownSession, |(_, ended)| ended.end.code())
    }

    /// Returns the log time from which the timeout of `session` counts.
    pub(crate) fn timeout_start(&self, session: &Session) -> LogTime {
        self.floors.refreshed(session)
    }

    pub(crate) fn floors(&self) -> TimeoutFloors {
        self.floors
    }

    pub(crate) fn floors_mut(&mut self) -> &mut TimeoutFloors {
        &mut self.floors
    }

    /// Handles a log entry that asks to open a session. `id` is the id for a new session, which is the index of the
    /// entry.
    ///
    /// If the result is `New`, the client's previous session has been ended, but the new one has not been added. The
    /// caller must add it with `begin`.
    pub(crate) fn on_open(&mut self, id: SessionId, open: &Open, limits: &Limits) -> OpenResult {
        let latest = self.clients.get(&open.client()).copied();
        let still_open = latest.filter(|latest| self.find(latest.session).is_some());
        assert!(
            latest.is_none_or(|latest| latest.session < id),
            "session {id} is opened behind {latest:?} of the same client"
        );
        if still_open.is_some_and(|still_open| self.find_unrevoked(still_open.session).is_none()) {
            return OpenResult::Refused(Code::SessionExpired);
        }
        if let Some(latest) = latest {
            if open.attempt() < latest.attempt {
                return OpenResult::Refused(Code::AttemptPassed);
            }
            if open.attempt() == latest.attempt {
                return match still_open {
                    Some(same) => OpenResult::Same(same.session),
                    None => OpenResult::Refused(self.why_unusable(latest.session)),
                };
            }
        }
        if !self.has_capacity_for(open.client(), limits) {
            return OpenResult::Refused(Code::SessionsFull);
        }
        let replaced = still_open.map(|still_open| still_open.session);
        if let Some(replaced) = replaced {
            let slot = self.find(replaced).expect("it was found just now");
            self.end(slot, End::Replaced);
        }
        OpenResult::New { replaced }
    }

    /// Adds a new open session to the table.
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
        self.last_active = None;
        self.open.push(id, session);
    }

    /// Ends an open session.
    pub(crate) fn end(&mut self, slot: Slot, end: End) {
        self.last_active = None;
        let session = self.open.remove_at(slot);
        self.owners.on_ended(session.id);
        self.subtract_cached(session.cached_bytes());
        self.event_bytes -= session.event_bytes();
        self.remember_ended(EndedSession {
            session: session.id,
            client: session.client,
            attempt: session.attempt,
            end,
        });
    }

    /// Returns whether the session's timeout has elapsed at `now`.
    pub(crate) fn is_expired(&self, slot: Slot, now: LogTime) -> bool {
        let session = self.at(slot);
        now.since_ns(self.timeout_start(session)) >= session.timeout_ns
    }

    /// Applies a committed keep-alive of the session.
    pub(crate) fn on_keep_alive(&mut self, slot: Slot, refresh: &Refresh, now: LogTime) {
        self.on_activity(
            slot,
            now,
            refresh.acknowledged_below(),
            Some(refresh.events_received()),
        );
        self.open.at_mut(slot).free_empty_queue();
    }

    /// Records activity of the session's client. Restarts the timeout, and drops the outputs and events that the client
    /// has acknowledged.
    #[inline(always)]
    pub(crate) fn on_activity(
        &mut self,
        slot: Slot,
        now: LogTime,
        acknowledged_below: SequenceNumber,
        events_received: Option<u64>,
    ) {
        let session = self.open.at_mut(slot);
        session.on_activity(now);
        self.last_active = Some((session.id, slot));
        if let Some(received) = events_received.filter(|it| *it > session.events_received) {
            self.event_bytes -= session.event_bytes();
            session.on_received(received);
            self.event_bytes += session.event_bytes();
        }
        let freed = session.acknowledge(acknowledged_below);
        self.subtract_cached(freed);
    }

    /// Appends an event to the session's queue, and returns the event's number. The payload is copied unless `shared`
    /// is given.
    #[inline]
    pub(crate) fn publish(&mut self, slot: Slot, event: &Event, shared: Option<&Arc<[u8]>>) -> u64 {
        let session = self.open.at_mut(slot);
        self.event_bytes += session.pending.get_or_insert_default().push(event, shared);
        session.event_counter += 1;
        session.event_counter
    }

    /// Trims the session's unacknowledged events to their limits.
    ///
    /// Returns `false` if the session has overflowed and its policy is `Overflow::EndSession`. It has overflowed if its
    /// events exceeded the limits in this call, or if an event that is still unacknowledged was dropped earlier.
    #[inline]
    pub(crate) fn try_trim_events(&mut self, slot: Slot, now: LogTime) -> bool {
        let session = self.at(slot);
        let Some(pending) = &session.pending else {
            return true;
        };
        let bounds = self.bounds_of(session, now);
        match pending.exceeds(bounds) {
            true => self.try_drop_events(slot, bounds),
            false => !session.has_fatal_gap_after(session.events_received),
        }
    }

    /// Drops the session's oldest events to meet `bounds`. Returns whether its overflow policy lets it stay open.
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

    /// Returns the limits on the session's unacknowledged events. An event is too old after one session timeout. While
    /// the whole group is over its limit on bytes, each session gets at most an equal share of that limit.
    fn bounds_of(&self, session: &Session, now: LogTime) -> Bounds {
        let cutoff = LogTime::new(now.number().saturating_sub(session.timeout_ns));
        Bounds {
            bytes_max: match self.event_bytes > GROUP_EVENT_BYTES_MAX {
                true => PENDING_EVENT_BYTES_MAX.min(GROUP_EVENT_BYTES_MAX / self.len() as u64),
                false => PENDING_EVENT_BYTES_MAX,
            },
            // When the leader changes, acknowledgements that it had not logged yet are lost. So no event counts as too
            // old until one timeout after the timeouts of all sessions were restarted, as a new term does.
            since: if self.floors.later_floor() < cutoff {
                cutoff
            } else {
                LogTime::ZERO
            },
        }
    }

    /// Returns the total size of the unacknowledged events of all sessions, in bytes.
    pub(crate) fn event_bytes(&self) -> u64 {
        self.event_bytes
    }

    fn subtract_cached(&mut self, bytes: u64) {
        assert!(
            bytes <= self.cached_bytes,
            "a session releases {bytes} bytes, and all have {}",
            self.cached_bytes
        );
        self.cached_bytes -= bytes;
    }

    /// Caches the final result of the session's next command, which was either applied or skipped.
    #[inline(always)]
    pub(crate) fn cache_output(&mut self, slot: Slot, output: CachedOutput) {
        self.cached_bytes += self.open.at_mut(slot).cache_output(output);
    }

    /// Adds the sessions to `digest`, a hash with which the states of replicas can be compared.
    pub(crate) fn digest(&self, digest: &mut Digest) {
        digest.number(self.floors.refreshed.number());
        digest.number(self.floors.extended.number());
        digest.number(self.cached_bytes);
        for session in self.iter() {
            digest.number(session.id.number());
            digest.bytes(&session.client.bytes());
            digest.number(session.attempt);
            digest.number(session.timeout_ns);
            digest.number(session.active_at.number());
            digest.number(session.applied().number());
            digest.number(session.acknowledged_below().number());
            for output in session.outputs() {
                digest.number(output.index.number());
                digest.number(u64::from(output.code.number()));
                digest.bytes(output.bytes());
                digest.number(output.cached_bytes());
            }
            digest.number(session.overflow as u64 | u64::from(session.is_revoked) << 32);
            if let Some(owner) = self.owners.owner_of(session.id) {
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

    /// Returns the remembered ended sessions, in the order in which they ended.
    pub(crate) fn ended(&self) -> impl Iterator<Item = &EndedSession> {
        self.end_order.iter().map(|(_, session)| {
            let (_, ended) = self
                .ended
                .get(session)
                .expect("every ending has its session");
            ended
        })
    }

    pub(crate) fn ended_count(&self) -> usize {
        self.end_order.len()
    }

    /// Remembers how a session ended. If there are now more than `ENDED_SESSIONS_MAX`, forgets the one that ended
    /// first.
    fn remember_ended(&mut self, ended: EndedSession) {
        self.end_order.insert(self.next_end_key, ended.session);
        self.ended.insert(ended.session, (self.next_end_key, ended));
        self.next_end_key += 1;
        assert!(
            self.ended.len() == self.end_order.len(),
            "{} sessions ended in {} endings, the last of them {ended:?}",
            self.ended.len(),
            self.end_order.len()
        );
        if self.end_order.len() <= ENDED_SESSIONS_MAX {
            return;
        }
        let (&oldest_key, &session) = self.end_order.first().expect("there are too many");
        let (_, forgotten) = *self
            .ended
            .get(&session)
            .expect("every ending has its session");
        self.end_order.remove(&oldest_key);
        self.ended.remove(&session);
        let latest = self.clients.get(&forgotten.client);
        if latest.is_some_and(|latest| latest.session == session) {
            self.clients.remove(&forgotten.client);
        }
    }
}

/// These methods restore a table from a checkpoint. They must be called in the order in which the sessions were
/// written.
impl SessionTable {
    /// Restores an ended session. Restore all ended sessions before the open ones, so that `clients` ends up with each
    /// client's open session.
    pub(crate) fn restore_ended(&mut self, ended: EndedSession) {
        let latest = LatestSession {
            attempt: ended.attempt,
            session: ended.session,
        };
        let known = self.clients.get(&ended.client);
        if known.is_none_or(|known| known.attempt < latest.attempt) {
            self.clients.insert(ended.client, latest);
        }
        self.remember_ended(ended);
    }

    /// Restores an open session. Sessions must be restored in ascending order of their ids.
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
