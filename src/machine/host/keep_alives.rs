//! Collects the keep-alives that a leader has received from idle sessions and has not logged yet.
//!
//! A keep-alive does not get its own log entry. The leader batches keep-alives into one *refresh entry*. Each
//! keep-alive is due a quarter of its session's timeout after it arrives, and the entry is due with the earliest of
//! them. A keep-alive is left out if a command of its session has made it redundant in the meantime.
//!
//! A new leader does not know the keep-alives that its predecessor had not logged. So the first entry of a term
//! postpones the expiry of sessions, normally by a limited *extension* of their timeouts (see `floors.rs`). A session's
//! first keep-alive after an extension is due immediately, unless other activity of that session has been logged since.
//!
//! All times are in log time, which is the group's replicated clock.

use crate::entries::limits::{GROUP_EVENT_BYTES_MAX, PENDING_EVENT_BYTES_MAX, PENDING_EVENTS_MAX};
use crate::entries::payload::Refresh;
use crate::host::host::Host;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use margay_types::{LogTime, SessionId};

/// The divisor behind two thresholds. A keep-alive is due to be logged after a quarter of its session's timeout. An
/// acknowledgement of events is due immediately at a quarter of a limit on stored events.
const REFRESH_DIVISOR: u64 = 4;

/// The latest keep-alive of a session, and the time of its arrival.
#[derive(Clone, Copy, Debug)]
struct LastKeepAlive {
    refresh: Refresh,
    at: LogTime,
}

/// The keep-alives that a group's leader has received and not logged yet. They are logged together, in one refresh
/// entry.
#[derive(Debug, Default)]
pub struct KeepAlives {
    unlogged: BTreeMap<SessionId, LastKeepAlive>,
    due_at: Option<LogTime>,
}

impl KeepAlives {
    /// Creates an empty collection.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            unlogged: BTreeMap::new(),
            due_at: None,
        }
    }

    /// Records a keep-alive. Ignores it if its session is not open in `host`, or has been revoked by an operator.
    pub fn on_keep_alive(&mut self, host: &Host, refresh: Refresh, now: LogTime) {
        let Some(session) = host.session(refresh.session()) else {
            return;
        };
        self.record(host, refresh, now, session.timeout_ns);
    }

    /// Treats a request that leaves no entry in the log as a keep-alive of `session`. Returns whether this newly added
    /// the session to the next refresh entry.
    pub fn on_heard(&mut self, host: &Host, session: SessionId, now: LogTime) -> bool {
        if let Some(last) = self.unlogged.get_mut(&session) {
            last.at = now;
            return false;
        }
        let Some(view) = host.session(session) else {
            return false;
        };
        let refresh = Refresh::new(session, view.acknowledged_below, view.events_received);
        self.record(host, refresh, now, view.timeout_ns);
        true
    }

    /// Records that the client of `session` has received all events up to the number `received`. Returns whether the
    /// acknowledgement is urgent, which makes the refresh entry due immediately.
    ///
    /// Replicas must store events until their receipt is logged, and that storage is limited. An acknowledgement of
    /// further events is urgent in either of these cases:
    ///
    /// * It exceeds the logged acknowledgement by at least a quarter of the number of events that a session may store.
    /// * The stored events of the session, or of the group, have reached a quarter of their size limit.
    pub fn on_received(
        &mut self,
        host: &Host,
        session: SessionId,
        received: u64,
        now: LogTime,
    ) -> bool {
        let Some(session_state) = host
            .sessions
            .find(session)
            .map(|slot| host.sessions.at(slot))
        else {
            return false;
        };
        let newly_received = received
            .min(session_state.event_counter)
            .saturating_sub(session_state.events_received);
        if newly_received == 0 {
            return false;
        }
        self.record(
            host,
            Refresh::new(session, session_state.acknowledged_below(), received),
            now,
            session_state.timeout_ns,
        );
        let is_urgent = newly_received >= PENDING_EVENTS_MAX as u64 / REFRESH_DIVISOR
            || session_state.event_bytes() >= PENDING_EVENT_BYTES_MAX / REFRESH_DIVISOR
            || host.sessions.event_bytes() >= GROUP_EVENT_BYTES_MAX / REFRESH_DIVISOR;
        if is_urgent {
            self.due_at = Some(now);
        }
        is_urgent
    }

    /// Merges `refresh` with the session's unlogged keep-alive, if any, and updates when the refresh entry is due.
    fn record(&mut self, host: &Host, refresh: Refresh, now: LogTime, timeout_ns: u64) {
        let previous = self
            .unlogged
            .get(&refresh.session())
            .map_or(refresh, |it| it.refresh);
        let refresh = Refresh::new(
            refresh.session(),
            refresh
                .acknowledged_below()
                .max(previous.acknowledged_below()),
            refresh.events_received().max(previous.events_received()),
        );
        let (sessions, slot) = (&host.sessions, host.sessions.find(refresh.session()));
        let due_at =
            match slot.is_some_and(|it| sessions.floors().relies_on_extension(sessions.at(it))) {
                true => now,
                false => now.plus_ns(timeout_ns / REFRESH_DIVISOR),
            };
        self.due_at = Some(self.due_at.map_or(due_at, |earlier| earlier.min(due_at)));
        self.unlogged
            .insert(refresh.session(), LastKeepAlive { refresh, at: now });
    }

    /// Brings the next refresh entry forward to `at`, if it is due later. Does nothing if no refresh entry is pending.
    pub fn hasten(&mut self, at: LogTime) {
        self.due_at = self.due_at.map(|due_at| due_at.min(at));
    }

    /// Returns whether `session` has a keep-alive that is not logged yet.
    #[must_use]
    pub fn contains(&self, session: SessionId) -> bool {
        self.unlogged.contains_key(&session)
    }

    /// Returns the time of the latest keep-alive of `session`, if that keep-alive is not logged yet.
    #[must_use]
    pub fn heard_at(&self, session: SessionId) -> Option<LogTime> {
        self.unlogged.get(&session).map(|last| last.at)
    }

    /// Returns the log time at which the next refresh entry is due, or `None` if none is pending.
    #[must_use]
    pub fn due_at(&self) -> Option<LogTime> {
        self.due_at
    }

    /// Clears `refreshes`. If a refresh entry is due, then moves at most `count_max` keep-alives into `refreshes`,
    /// whose bytes are the payload of that entry. Keep-alives that do not fit remain due. Redundant ones are dropped.
    pub fn take_due(
        &mut self,
        host: &Host,
        now: LogTime,
        count_max: usize,
        refreshes: &mut Vec<Refresh>,
    ) {
        refreshes.clear();
        if self.due_at.is_none_or(|due_at| due_at > now) {
            return;
        }
        while refreshes.len() < count_max {
            let Some((id, last)) = self.unlogged.pop_first() else {
                self.due_at = None;
                return;
            };
            let Some(session) = host.session(id) else {
                continue;
            };
            let has_update = session.refreshed < last.at
                || session.acknowledged_below < last.refresh.acknowledged_below()
                || session.events_received < last.refresh.events_received();
            if has_update {
                refreshes.push(last.refresh);
            }
        }
    }

    /// Discards all keep-alives. A replica that has lost leadership does not need them, because the clients will send
    /// new ones to the next leader.
    pub fn clear(&mut self) {
        self.unlogged.clear();
        self.due_at = None;
    }
}
