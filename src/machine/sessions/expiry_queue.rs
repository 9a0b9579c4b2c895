//! Finds the client sessions whose timeouts have elapsed, so that a leader does not have to scan all sessions. By
//! default, a group can have 200,000.
//!
//! A heap holds one *reminder* for each session: the time at which to check that session. Initially this is the
//! session's deadline. A command postpones the deadline, but leaves the reminder alone. When the reminder comes due, it
//! is moved to the current deadline. So an active session costs about one update of the heap per timeout, and a command
//! costs none.
//!
//! The queue is derived from the session table, and is not replicated. Followers fill it too, but only a leader
//! processes the due reminders. The reminder of an ended session stays until it comes due or `prune` removes it.

use crate::sessions::session_table::SessionTable;
use alloc::collections::BinaryHeap;
use core::cmp::Reverse;
use margay_types::{LogTime, SessionId};

/// `prune` does nothing unless the queue has more reminders than this.
const PRUNE_ABOVE_REMINDERS: usize = 1_024;
/// A session that has timed out but stays open is returned again after `timeout / REPORT_AGAIN_DIVISOR`. The log entry
/// that should have expired the session may have been lost in a change of leader.
const REPORT_AGAIN_DIVISOR: u64 = 4;

/// A min-heap of the times at which sessions must be checked for expiry.
#[derive(Debug, Default)]
pub(crate) struct ExpiryQueue {
    reminders: BinaryHeap<Reverse<(LogTime, SessionId)>>,
}

impl ExpiryQueue {
    /// Adds a reminder to check `session` at `deadline`.
    pub(crate) fn add_reminder(&mut self, session: SessionId, deadline: LogTime) {
        self.reminders.push(Reverse((deadline, session)));
    }

    /// Returns the time of the earliest reminder.
    pub(crate) fn next_at(&self) -> Option<LogTime> {
        self.reminders.peek().map(|Reverse((at, _))| *at)
    }

    /// Returns the sessions that have a reminder. Some of them may have ended.
    pub(crate) fn session_ids(&self) -> impl Iterator<Item = SessionId> {
        self.reminders.iter().map(|Reverse((_, session))| *session)
    }

    /// Returns the next session whose timeout has elapsed. If the session is still open a quarter of its timeout later,
    /// and its client is still silent, it is returned again.
    pub(crate) fn next_timed_out(
        &mut self,
        now: LogTime,
        sessions: &SessionTable,
    ) -> Option<SessionId> {
        loop {
            let id = self.pop_due_reminder(now)?;
            let Some(slot) = sessions.find(id) else {
                continue;
            };
            let session = sessions.at(slot);
            let deadline = sessions.timeout_start(session).plus_ns(session.timeout_ns);
            if deadline > now {
                self.add_reminder(id, deadline);
                continue;
            }
            let retry_at = now.plus_ns(session.timeout_ns / REPORT_AGAIN_DIVISOR + 1);
            self.add_reminder(id, retry_at);
            return Some(id);
        }
    }

    /// Removes the earliest reminder if it is due, and returns its session.
    fn pop_due_reminder(&mut self, now: LogTime) -> Option<SessionId> {
        let Reverse((at, session)) = self.reminders.peek().copied()?;
        if at > now {
            return None;
        }
        self.reminders.pop();
        Some(session)
    }

    /// Removes the reminders of ended sessions, if they are the majority of a large queue.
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

    /// Replaces all reminders with one for each open session. Called after a restore from a checkpoint.
    pub(crate) fn rebuild(&mut self, sessions: &SessionTable) {
        let deadlines = sessions.iter().map(|session| {
            let deadline = sessions.timeout_start(session).plus_ns(session.timeout_ns);
            Reverse((deadline, session.id))
        });
        self.reminders = deadlines.collect();
    }
}
