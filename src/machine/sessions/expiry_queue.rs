//! Which sessions to look at next, so that a leader finds the dead among 200,000 without a walk.
//!
//! The queue has one reminder per session, at a time not later than its true deadline. A command
//! moves a deadline but not the reminder: when that comes due, it moves to where the deadline is by
//! then. So a session costs one step of a heap per timeout, and a command nothing.
//!
//! This is derived from the session table and not replicated: followers only fill it. Reminders of
//! ended sessions go when they come due, or when they are more than the living.

use crate::sessions::session_table::SessionTable;
use alloc::collections::BinaryHeap;
use core::cmp::Reverse;
use margay_types::{LogTime, SessionId};

/// Old reminders are removed only if there are more than this.
const PRUNE_ABOVE_REMINDERS: usize = 1_024;
/// A session that was reported and still lives is reported again after this part of its timeout:
/// the entry that was to end it may be lost with its leader.
const REPORT_AGAIN_DIVISOR: u64 = 4;

/// Reminders of sessions, the earliest first.
#[derive(Debug, Default)]
pub(crate) struct ExpiryQueue {
    reminders: BinaryHeap<Reverse<(LogTime, SessionId)>>,
}

impl ExpiryQueue {
    /// A session began; it lives until `deadline` if it is not heard from.
    pub(crate) fn on_opened(&mut self, session: SessionId, deadline: LogTime) {
        self.reminders.push(Reverse((deadline, session)));
    }

    /// The time of the next reminder.
    pub(crate) fn next_at(&self) -> Option<LogTime> {
        self.reminders.peek().map(|Reverse((at, _))| *at)
    }

    /// The sessions that it will come back to; some may have ended.
    pub(crate) fn reminded(&self) -> impl Iterator<Item = SessionId> {
        self.reminders.iter().map(|Reverse((_, session))| *session)
    }

    /// The next session whose client has been silent for too long. It is reported again after a quarter of its timeout,
    /// if it still exists then.
    pub(crate) fn next_due(&mut self, now: LogTime, sessions: &SessionTable) -> Option<SessionId> {
        loop {
            let id = self.take_due(now)?;
            let Some(slot) = sessions.find(id) else {
                continue;
            };
            let session = sessions.at(slot);
            let deadline = sessions.refreshed(session).plus_ns(session.timeout_ns);
            if deadline > now {
                self.on_opened(id, deadline);
                continue;
            }
            let again = now.plus_ns(session.timeout_ns / REPORT_AGAIN_DIVISOR + 1);
            self.on_opened(id, again);
            return Some(id);
        }
    }

    fn take_due(&mut self, now: LogTime) -> Option<SessionId> {
        let Reverse((at, session)) = self.reminders.peek().copied()?;
        if at > now {
            return None;
        }
        self.reminders.pop();
        Some(session)
    }

    /// Drops reminders of ended sessions when they are the greater part.
    pub(crate) fn prune(&mut self, sessions: &SessionTable) {
        if self.reminders.len() <= PRUNE_ABOVE_REMINDERS.max(2 * sessions.len()) {
            return;
        }
        self.reminders
            .retain(|Reverse((_, session))| sessions.find(*session).is_some());
        assert!(
            self.reminders.len() == sessions.len(),
            "{} reminders of {} sessions",
            self.reminders.len(),
            sessions.len()
        );
    }

    /// Reminders for all sessions, after a rebuild.
    pub(crate) fn rebuild(&mut self, sessions: &SessionTable) {
        let deadlines = sessions.iter().map(|session| {
            let deadline = sessions.refreshed(session).plus_ns(session.timeout_ns);
            Reverse((deadline, session.id))
        });
        self.reminders = deadlines.collect();
    }
}
