//! What gives all sessions of a group more time at once, without a visit to any of them.
//!
//! No client can be heard during an election, so a new term must give them time. But if each term gave a whole timeout,
//! a dead client would keep its locks for as long as leaders keep changing.

use crate::sessions::session::Session;
use margay_types::LogTime;
use margay_types::mutant::{self, Mutant};

/// Lower limits of the times from which the timeouts of sessions count.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TimeoutFloors {
    /// All sessions count as heard from at this time.
    pub(crate) refreshed: LogTime,
    /// The same, but for each session at most one timeout after its last refresh.
    pub(crate) extended: LogTime,
}

impl TimeoutFloors {
    /// The log time from which the timeout of a session counts.
    pub(crate) fn refreshed(self, session: &Session) -> LogTime {
        let refreshed = session.refreshed.max(self.refreshed);
        if session.is_revoked {
            // Nobody waits for its client to find the new leader.
            return refreshed;
        }
        if mutant::is(Mutant::TermsExtendForEver) {
            return refreshed.max(self.extended);
        }
        self.extended
            .clamp(refreshed, refreshed.plus_ns(session.timeout_ns))
    }

    /// Has the session used some of its extension?
    pub(crate) fn extends(self, session: &Session) -> bool {
        session.refreshed.max(self.refreshed) < self.extended
    }

    /// When either was last raised.
    pub(crate) fn latest(self) -> LogTime {
        self.refreshed.max(self.extended)
    }

    /// All sessions count as heard from.
    pub(crate) fn refresh_all(&mut self, now: LogTime) {
        assert!(self.latest() <= now, "{self:?} are later than {now}");
        if mutant::is(Mutant::NewTermRefreshesNobody) {
            return;
        }
        self.refreshed = now;
    }

    /// The same, as far as the extension of each session reaches.
    pub(crate) fn extend_all(&mut self, now: LogTime) {
        assert!(self.latest() <= now, "{self:?} are later than {now}");
        self.extended = now;
    }
}
