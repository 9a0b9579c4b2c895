//! Provides the deadlines on which a leader must act: when to expire the sessions of silent clients, and when to append
//! an entry so that timers fire.
//!
//! Sessions and timers use *log time*, a replicated clock that advances only with the timestamps of entries. So nothing
//! expires or fires unless the leader appends an entry. A *tick entry* is appended only to advance log time.

use crate::host::host::Host;
use crate::host::keep_alives::KeepAlives;
use alloc::vec::Vec;
use margay_types::{LogTime, SessionId};

/// While a timer is set, a tick entry is due at most this long after the last entry. A new leader resumes log time from
/// the last entry, so the time since that entry can be lost. Regular tick entries limit this loss.
const TICK_INTERVAL_NS_MAX: u64 = 60_000_000_000;

impl Host {
    /// Returns the log time at which the leader must append a tick entry for the timers, unless it appends another
    /// entry first. Returns `None` if no timer is set.
    #[must_use]
    pub fn tick_due(&self) -> Option<LogTime> {
        let next = self.timers.as_ref()?.next_deadline()?;
        Some(next.min(self.log_time.plus_ns(TICK_INTERVAL_NS_MAX)))
    }

    /// Replaces the contents of `due` with at most `count_max` sessions whose expiry the leader should propose now.
    /// Sessions in `heard` are left out, because a keep-alive that has reached the leader counts even before it is
    /// logged.
    ///
    /// If a reported session stays open and its client stays silent, it is reported again after a quarter of its
    /// timeout.
    pub fn due_for_expiry(
        &mut self,
        now: LogTime,
        count_max: usize,
        heard: &KeepAlives,
        due: &mut Vec<SessionId>,
    ) {
        due.clear();
        while due.len() < count_max {
            let Some(session) = self.expiry.next_timed_out(now, &self.sessions) else {
                return;
            };
            if !heard.contains(session) {
                due.push(session);
            }
        }
    }

    /// Returns the log time at which to call [`Host::due_for_expiry`] next. No session is due earlier, unless another
    /// entry is applied.
    #[must_use]
    pub fn next_due(&self) -> Option<LogTime> {
        self.expiry.next_at()
    }
}
