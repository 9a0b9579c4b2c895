//! Tells a leader which sessions to end because their clients are silent, and when timers need an entry.

use crate::host::host::Host;
use crate::host::keep_alives::KeepAlives;
use alloc::vec::Vec;
use margay_types::{LogTime, SessionId};

/// While timers wait, log time is written down at least this often, so that a change of leaders loses no more of it.
const TICK_PAUSE_NS_MAX: u64 = 60_000_000_000;

impl Host {
    /// When a leader must append a tick, unless another entry comes first. `None` if no timer is set.
    #[must_use]
    pub fn tick_due(&self) -> Option<LogTime> {
        let next = self.timers.as_ref()?.next_at()?;
        Some(next.min(self.log_time.plus_ns(TICK_PAUSE_NS_MAX)))
    }

    /// Puts the sessions that a leader should propose to expire now into `due`, at most `count_max`. Sessions in
    /// `heard` are left out, because a keep-alive that has arrived counts before the expiry.
    ///
    /// If a reported session does not expire, it is reported again after a quarter of its timeout.
    pub fn due_for_expiry(
        &mut self,
        now: LogTime,
        count_max: usize,
        heard: &KeepAlives,
        due: &mut Vec<SessionId>,
    ) {
        due.clear();
        while due.len() < count_max {
            let Some(session) = self.expiry.next_due(now, &self.sessions) else {
                return;
            };
            if !heard.contains(session) {
                due.push(session);
            }
        }
    }

    /// When to call [`Host::due_for_expiry`] next. Unless an entry is applied, no session is due before that.
    #[must_use]
    pub fn next_due(&self) -> Option<LogTime> {
        self.expiry.next_at()
    }
}
