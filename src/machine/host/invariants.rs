//! Checks the invariants of a `Host` (the runner of a state machine) and its sessions. They hold whenever no entry is
//! partly applied. The check visits every session, so it is meant for tests and simulators.

use crate::entries::limits::ENDED_SESSIONS_MAX;
use crate::host::host::Host;
use crate::sessions::session::Session;
use crate::sessions::session_table::SessionTable;
use alloc::collections::BTreeSet;

impl Host {
    /// Checks the invariants of this host. A stopped or paused host is not checked, because it may be in the middle of
    /// an entry.
    ///
    /// # Panics
    /// Panics if an invariant is broken, which is a bug.
    pub fn check(&self) {
        if self.stopped.is_some() || self.is_paused() {
            return;
        }
        self.sessions.check();
        assert!(
            self.sessions.len() as u64 <= u64::from(self.limits.sessions_max),
            "{} sessions, and {} may be",
            self.sessions.len(),
            self.limits.sessions_max
        );
        assert!(
            self.sessions.floors().later_floor() <= self.log_time,
            "all were heard from at {}, behind {}",
            self.sessions.floors().later_floor(),
            self.log_time
        );
        for session in self.sessions.iter() {
            self.check_session(session);
        }
        let in_expiry_queue: BTreeSet<_> = self.expiry.session_ids().collect();
        let unscheduled = self.sessions.ids().find(|id| !in_expiry_queue.contains(id));
        assert!(
            unscheduled.is_none(),
            "nobody will look whether session {unscheduled:?} has expired"
        );
    }

    /// Checks that `session` refers to no index or time later than the last applied entry.
    fn check_session(&self, session: &Session) {
        assert!(
            session.id.number() <= self.applied_index.number(),
            "session {} was opened by an entry behind {}",
            session.id,
            self.applied_index
        );
        assert!(
            session.active_at <= self.log_time,
            "session {} was heard from at {}, behind {}",
            session.id,
            session.active_at,
            self.log_time
        );
        let newest = session.outputs().last();
        assert!(
            newest.is_none_or(|output| output.index <= self.applied_index),
            "an output of session {} comes from an entry behind {}",
            session.id,
            self.applied_index
        );
    }
}

impl SessionTable {
    /// Checks each session, the order of the sessions, the lookup by client, the byte totals and the ended sessions.
    fn check(&self) {
        assert!(
            self.ids().is_sorted_by(|a, b| a < b),
            "sessions do not ascend"
        );
        let event_bytes: u64 = self.iter().map(Session::event_bytes).sum();
        assert_eq!(
            event_bytes,
            self.event_bytes(),
            "bytes of all pending events"
        );
        for session in self.iter() {
            session.check();
            assert!(
                self.of_client(session.client) == Some(session.id),
                "session {} is open, and its client has another",
                session.id
            );
        }
        let cached_bytes: u64 = self.iter().map(Session::cached_bytes).sum();
        assert!(
            cached_bytes == self.cached_bytes(),
            "the sessions keep {cached_bytes} bytes, and {} are counted",
            self.cached_bytes()
        );
        assert!(
            self.ended_count() <= ENDED_SESSIONS_MAX,
            "{} ended sessions are remembered",
            self.ended_count()
        );
        let reopened = self
            .ended()
            .find(|ended| self.find(ended.session).is_some());
        assert!(
            reopened.is_none(),
            "a session is open that has ended: {reopened:?}"
        );
    }
}

impl Session {
    /// Checks that the session's counters and cached outputs are consistent.
    fn check(&self) {
        assert!(
            self.acknowledged_below().number() > 0,
            "sequence numbers of session {} start at 1",
            self.id
        );
        assert!(
            self.outputs().is_sorted_by_key(|output| output.index),
            "outputs of session {} do not ascend",
            self.id
        );
        let cached_bytes: u64 = self.outputs().map(|output| output.cached_bytes()).sum();
        assert!(
            cached_bytes == self.cached_bytes(),
            "session {} keeps {cached_bytes} bytes, and {} are counted",
            self.id,
            self.cached_bytes()
        );
        assert!(
            self.events_received <= self.event_counter,
            "session {} received {} of {} events",
            self.id,
            self.events_received,
            self.event_counter
        );
    }
}
