//! Limits the entries that a leader appends on its own while it refuses commands for lack of disk space or memory.
//!
//! Two kinds of entries can end such a shortage:
//!
//! * A *cleanup* is a command that the state machine supplies to free space.
//! * A *tick entry* fires the machine's timers. Machines use timers to finish large deletions.
//!
//! These entries take space in the log themselves, and timers could keep firing forever. So cleanups are spaced out,
//! and tick entries are taken from a budget.
//!
//! Variables named `tick` have nothing to do with tick entries. They are points in time, in units of 10 ms.

use crate::limits::{CLEANUP_DELAY_TICKS, CLEANUP_TICKS, HOUSEKEEPING_TICKS};

/// The space that a tick entry takes in the log if it is written to disk alone.
const TICK_BYTES_MAX: u64 = 4096;

/// A leader's budget for tick entries and cleanups during a shortage of disk space or memory.
#[derive(Debug, Default)]
pub(crate) struct CleanupBudget {
    /// The number of tick entries that may still be appended for timers. `None` until a deletion or a cleanup grants a
    /// budget.
    tick_entries_left: Option<u64>,
    /// The times of the first and the last of the consecutive checks that found a shortage.
    shortage_ticks: Option<(u64, u64)>,
    /// The earliest time of the next cleanup.
    next_cleanup_tick: u64,
}

impl CleanupBudget {
    /// Called when a command that needs no space, such as a deletion, is let through despite the shortage. Grants as
    /// many tick entries as fit into a quarter of a log segment. An earlier grant is not topped up, because clients can
    /// send any number of deletions.
    pub(crate) fn on_deletion(&mut self, segment_bytes: u64) {
        self.tick_entries_left
            .get_or_insert(segment_bytes / 4 / TICK_BYTES_MAX);
    }

    /// Called after a cleanup was appended. Delays the next cleanup, and refills the budget of tick entries. Unlike
    /// deletions, cleanups may refill it repeatedly, because the machine itself stops supplying them when it is done.
    pub(crate) fn on_cleanup(&mut self, tick: u64, segment_bytes: u64) {
        self.next_cleanup_tick = tick + CLEANUP_TICKS;
        self.tick_entries_left = None;
        self.on_deletion(segment_bytes);
    }

    /// Returns whether a tick entry may be appended for a timer that is due. During a shortage, the entry is taken from
    /// the budget. If there is space, the entry is allowed and the budget is discarded.
    pub(crate) fn take_tick_entry(&mut self, has_space: bool) -> bool {
        let is_allowed = has_space || self.tick_entries_left > Some(0);
        self.tick_entries_left = self
            .tick_entries_left
            .filter(|_| !has_space)
            .map(|it| it.saturating_sub(1));
        is_allowed
    }

    /// Called when a periodic check finds a shortage. Returns whether a cleanup is due.
    pub(crate) fn on_shortage(&mut self, tick: u64, is_urgent: bool) -> bool {
        let before = self
            .shortage_ticks
            .filter(|(_, last)| tick - last <= HOUSEKEEPING_TICKS);
        if before.is_none() {
            // A new shortage begins. If an earlier one used up the budget, allow a new grant.
            self.tick_entries_left.take_if(|it| *it == 0);
        }
        let first = before.map_or(tick, |(first, _)| first);
        self.shortage_ticks = Some((first, tick));
        // A log is full for a moment whenever it reuses a segment. The delay keeps the machine from discarding data
        // because of such a moment.
        (is_urgent || tick - first >= CLEANUP_DELAY_TICKS) && tick >= self.next_cleanup_tick
    }
}
