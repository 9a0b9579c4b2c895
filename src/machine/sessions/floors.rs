//! Postpones the expiry of all sessions of a group at once, in constant time.
//!
//! Clients cannot send keep-alives during an election, so a new term must give them more time. But if every term
//! restarted all timeouts, a dead client would keep its locks for as long as the leader keeps changing. So there are
//! two operations:
//!
//! * A *refresh* restarts the timeouts of all sessions.
//! * An *extension* also restarts them, but postpones a deadline by at most one timeout in total. That allowance is
//!   renewed by a refresh, or by activity of the session's client.
//!
//! Neither operation visits the sessions. Each only records its time as a *floor*, from which the start of a session's
//! timeout is computed on demand. Times are in log time, which is the group's replicated clock.

use crate::sessions::session::Session;
use margay_types::LogTime;
use margay_types::mutant::{self, Mutant};

/// The times of the last refresh and the last extension of a group's sessions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TimeoutFloors {
    /// The time of the last refresh of all sessions. No timeout counts from an earlier time.
    pub(crate) refreshed: LogTime,
    /// The time of the last extension.
    pub(crate) extended: LogTime,
}

impl TimeoutFloors {
    /// Returns the log time at which the current timeout of `session` started. That is the time of its last activity,
    /// of the last refresh or of the last extension, whichever is latest. An extension moves the start by at most one
    /// timeout, and does not apply to a revoked session.
    pub(crate) fn refreshed(self, session: &Session) -> LogTime {
        let refreshed = session.active_at.max(self.refreshed);
        if session.is_revoked {
            // An operator has revoked this session, so its client needs no time to find the new leader.
            return refreshed;
        }
        // A mutant is a deliberate bug that tests switch on. In production, `mutant::is` returns false.
        if mutant::is(Mutant::TermsExtendForEver) {
            return refreshed.max(self.extended);
        }
        self.extended
            .clamp(refreshed, refreshed.plus_ns(session.timeout_ns))
    }

    /// Returns whether `session` has had no refresh or activity since the last extension.
    pub(crate) fn relies_on_extension(self, session: &Session) -> bool {
        session.active_at.max(self.refreshed) < self.extended
    }

    /// Returns the later of the two floors.
    pub(crate) fn later_floor(self) -> LogTime {
        self.refreshed.max(self.extended)
    }

    /// Restarts the timeouts of all sessions at `now`.
    pub(crate) fn refresh_all(&mut self, now: LogTime) {
        assert!(self.later_floor() <= now, "{self:?} are later than {now}");
        if mutant::is(Mutant::NewTermRefreshesNobody) {
            return;
        }
        self.refreshed = now;
    }

    /// Records an extension at `now`. Its limit is applied later, when the start of a session's timeout is computed.
    pub(crate) fn extend_all(&mut self, now: LogTime) {
        assert!(self.later_floor() <= now, "{self:?} are later than {now}");
        self.extended = now;
    }
}
