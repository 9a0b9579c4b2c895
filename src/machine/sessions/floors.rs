//! Postpones the expiry of all sessions of a group at once, in constant time.
//!
//! Clients cannot send keep-alives during an election, so a new term must give them more time. But if every term
//! restarted all timeouts, a dead client would keep its locks for as long as the leader keeps changing. So there are
//! two operations:
//!
//! * A *refresh* restarts the timeouts of all sessions.
//! * An *extension* does the same, but with a limit. However many extensions there are, a session's deadline is at most
//!   two timeouts after its last refresh or activity.
//!
//! Each operation only sets a *floor*: a lower bound on the time from which timeouts count. Times are in log time,
//! which is the group's replicated clock.

use crate::sessions::session::Session;
use margay_types::LogTime;
use margay_types::mutant::{self, Mutant};

/// The lower bounds on the times from which the timeouts of a group's sessions count.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TimeoutFloors {
    /// The time of the last refresh of all sessions. No timeout counts from an earlier time.
    pub(crate) refreshed: LogTime,
    /// The time of the last extension. A session's timeout counts from this time, but from no later than one timeout
    /// after the session's last refresh or activity.
    pub(crate) extended: LogTime,
}

impl TimeoutFloors {
    /// Returns the log time from which the timeout of `session` counts.
    pub(crate) fn refreshed(self, session: &Session) -> LogTime {
        let refreshed = session.refreshed.max(self.refreshed);
        if session.is_revoked {
            // An operator has ended this session, so its client needs no time to find the new leader.
            return refreshed;
        }
        if mutant::is(Mutant::TermsExtendForEver) {
            return refreshed.max(self.extended);
        }
        self.extended
            .clamp(refreshed, refreshed.plus_ns(session.timeout_ns))
    }

    /// Returns whether `session` has had no refresh or activity since the last extension.
    pub(crate) fn relies_on_extension(self, session: &Session) -> bool {
        session.refreshed.max(self.refreshed) < self.extended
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

    /// Restarts the timeouts of all sessions at `now`, but each no later than one timeout after its last refresh or
    /// activity.
    pub(crate) fn extend_all(&mut self, now: LogTime) {
        assert!(self.later_floor() <= now, "{self:?} are later than {now}");
        self.extended = now;
    }
}
