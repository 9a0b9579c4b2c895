//! What a leader has heard from idle sessions and not logged yet.
//!
//! A keep-alive is not an entry: the leader gathers them and writes one refresh entry per quarter
//! of the shortest timeout among those that said something. A session whose commands were committed
//! meanwhile needs no place in it. A new leader starts with nothing. Its first entry extends
//! sessions only so far, so it writes down at once what it hears of them first.

use crate::entries::limits::{GROUP_EVENT_BYTES_MAX, PENDING_EVENT_BYTES_MAX, PENDING_EVENTS_MAX};
use crate::entries::payload::Refresh;
use crate::host::host::Host;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use margay_types::{LogTime, SessionId};

/// A refresh entry is due after this part of the shortest timeout.
const REFRESH_DIVISOR: u64 = 4;

/// The latest keep-alive of a session, and its time.
#[derive(Clone, Copy, Debug)]
struct LastKeepAlive {
    refresh: Refresh,
    at: LogTime,
}

/// Keep-alives of one group that wait for the next refresh entry.
#[derive(Debug, Default)]
pub struct KeepAlives {
    waiting: BTreeMap<SessionId, LastKeepAlive>,
    due_at: Option<LogTime>,
}

impl KeepAlives {
    /// A leader that has heard nothing yet.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            due_at: None,
        }
    }

    /// A keep-alive came in. One of a session that `host` does not know changes nothing.
    pub fn on_keep_alive(&mut self, host: &Host, refresh: Refresh, now: LogTime) {
        let Some(session) = host.session(refresh.session()) else {
            return;
        };
        self.record(host, refresh, now, session.timeout_ns);
    }

    /// The client of a session said something else that leaves no entry. Says whether it was the first word since the
    /// last refresh entry.
    pub fn on_heard(&mut self, host: &Host, session: SessionId, now: LogTime) -> bool {
        if let Some(last) = self.waiting.get_mut(&session) {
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

    /// The client of a session has received its events up to this one. Returns whether the refresh entry is due at
    /// once, because the log lags by a quarter of a bound.
    pub fn on_received(
        &mut self,
        host: &Host,
        session: SessionId,
        received: u64,
        now: LogTime,
    ) -> bool {
        let Some(known) = host
            .sessions
            .find(session)
            .map(|slot| host.sessions.at(slot))
        else {
            return false;
        };
        let ahead = received
            .min(known.event_counter)
            .saturating_sub(known.events_received);
        if ahead == 0 {
            return false;
        }
        self.record(
            host,
            Refresh::new(session, known.acknowledged_below(), received),
            now,
            known.timeout_ns,
        );
        let is_urgent = ahead >= PENDING_EVENTS_MAX as u64 / REFRESH_DIVISOR
            || known.event_bytes() >= PENDING_EVENT_BYTES_MAX / REFRESH_DIVISOR
            || host.sessions.event_bytes() >= GROUP_EVENT_BYTES_MAX / REFRESH_DIVISOR;
        if is_urgent {
            self.due_at = Some(now);
        }
        is_urgent
    }

    fn record(&mut self, host: &Host, refresh: Refresh, now: LogTime, timeout_ns: u64) {
        let before = self
            .waiting
            .get(&refresh.session())
            .map_or(refresh, |it| it.refresh);
        let refresh = Refresh::new(
            refresh.session(),
            refresh
                .acknowledged_below()
                .max(before.acknowledged_below()),
            refresh.events_received().max(before.events_received()),
        );
        let (sessions, slot) = (&host.sessions, host.sessions.find(refresh.session()));
        let due_at = match slot.is_some_and(|it| sessions.floors().extends(sessions.at(it))) {
            true => now,
            false => now.plus_ns(timeout_ns / REFRESH_DIVISOR),
        };
        self.due_at = Some(self.due_at.map_or(due_at, |earlier| earlier.min(due_at)));
        self.waiting
            .insert(refresh.session(), LastKeepAlive { refresh, at: now });
    }

    /// Makes the next refresh entry due at this time at the latest.
    pub fn hasten(&mut self, at: LogTime) {
        self.due_at = self.due_at.map(|due_at| due_at.min(at));
    }

    /// Was this session heard from since the last refresh entry?
    #[must_use]
    pub fn contains(&self, session: SessionId) -> bool {
        self.waiting.contains_key(&session)
    }

    /// When a session was last heard from, if that is not in the log yet.
    #[must_use]
    pub fn heard_at(&self, session: SessionId) -> Option<LogTime> {
        self.waiting.get(&session).map(|last| last.at)
    }

    /// When the next refresh entry is due, in log time.
    #[must_use]
    pub fn due_at(&self) -> Option<LogTime> {
        self.due_at
    }

    /// The next refresh entry's list, if it is due: at most `count_max` into `refreshes`, whose
    /// bytes one after the other are the payload. What does not fit stays due.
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
            let Some((id, last)) = self.waiting.pop_first() else {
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

    /// Leadership is lost: the next leader hears for itself.
    pub fn clear(&mut self) {
        self.waiting.clear();
        self.due_at = None;
    }
}
