//! Limits the cleanups and timer entries that a leader appends during a *shortage*, when it refuses commands for lack
//! of disk space or memory.
//!
//! Both kinds of entries can end a shortage:
//!
//! * A *cleanup* is a command that the state machine supplies to free space.
//! * A *timer entry* is an empty entry (a "tick entry" in other modules) that is appended to fire a due timer of the
//!   machine. Machines use timers to finish large deletions.
//!
//! These entries take space in the log themselves, and timers could keep firing forever. So cleanups are spaced out,
//! and timer entries are taken from a budget.
//!
//! Times are in ticks of 10 ms.

use crate::limits::{CLEANUP_DELAY_TICKS, CLEANUP_TICKS, HOUSEKEEPING_TICKS};

/// The space that a timer entry takes in the log if it is written to disk alone.
const TIMER_ENTRY_BYTES_MAX: u64 = 4096;

/// A leader's budget for timer entries and cleanups during a shortage.
#[derive(Debug, Default)]
pub(crate) struct CleanupBudget {
    /// The number of timer entries that may still be appended. `None` until a deletion or a cleanup grants a budget.
    timer_entries_left: Option<u64>,
    /// The times of the first and the last of the consecutive checks that found a shortage.
    shortage_span: Option<(u64, u64)>,
    /// The earliest time of the next cleanup.
    next_cleanup_tick: u64,
}

impl CleanupBudget {
    /// Called when a command that needs no space, such as a deletion, is accepted despite the shortage. Grants as many
    /// timer entries as fit into a quarter of a log segment. An earlier grant is not topped up: clients can send any
    /// number of deletions, so the budget would be unlimited.
    pub(crate) fn on_deletion(&mut self, segment_bytes: u64) {
        self.timer_entries_left
            .get_or_insert(segment_bytes / 4 / TIMER_ENTRY_BYTES_MAX);
    }

    /// Called after a cleanup was appended. Delays the next cleanup, and refills the budget of timer entries. A refill
    /// is safe here, because the machine stops supplying cleanups when it has nothing more to free.
    pub(crate) fn on_cleanup(&mut self, tick: u64, segment_bytes: u64) {
        self.next_cleanup_tick = tick + CLEANUP_TICKS;
        self.timer_entries_left = None;
        self.on_deletion(segment_bytes);
    }

    /// Returns whether a timer entry may be appended. During a shortage, the entry is taken from the budget. Without a
    /// shortage (`has_space`), the entry is allowed and the budget is discarded.
    pub(crate) fn take_timer_entry(&mut self, has_space: bool) -> bool {
        let is_allowed = has_space || self.timer_entries_left > Some(0);
        self.timer_entries_left = self
            .timer_entries_left
            .filter(|_| !has_space)
            .map(|it| it.saturating_sub(1));
        is_allowed
    }

    /// Called when a periodic check finds a shortage. Returns whether a cleanup is due. Unless `is_urgent` is set, the
    /// shortage must have lasted for `CLEANUP_DELAY_TICKS`.
    pub(crate) fn on_shortage(&mut self, tick: u64, is_urgent: bool) -> bool {
        let ongoing = self
            .shortage_span
            .filter(|(_, last)| tick - last <= HOUSEKEEPING_TICKS);
        if ongoing.is_none() {
            // A new shortage begins. If an earlier one used up the budget, allow a new grant.
            self.timer_entries_left.take_if(|it| *it == 0);
        }
        let first = ongoing.map_or(tick, |(first, _)| first);
        self.shortage_span = Some((first, tick));
        // A log can be full for a moment while it recycles a segment. The delay keeps such a brief shortage from making
        // the machine discard data.
        (is_urgent || tick - first >= CLEANUP_DELAY_TICKS) && tick >= self.next_cleanup_tick
    }
}
