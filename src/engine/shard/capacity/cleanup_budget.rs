//! How many ticks and cleanups a leader may append while it refuses commands for lack of room.

use crate::limits::{CLEANUP_DELAY_TICKS, CLEANUP_TICKS, HOUSEKEEPING_TICKS};

/// A tick that is alone in its batch takes this much of the log.
const TICK_BYTES_MAX: u64 = 4096;

/// What a leader knows of the present lack of room.
#[derive(Debug, Default)]
pub(crate) struct CleanupBudget {
    /// The ticks that timers may still have. `None` until they are earned.
    spare_ticks: Option<u64>,
    /// The ticks of the first and the last of the looks in a row that have found no room.
    shortage_ticks: Option<(u64, u64)>,
    /// No cleanup comes before this tick.
    cleanup_tick: u64,
}

impl CleanupBudget {
    /// Earns ticks that fit into a quarter of a segment, once in a shortage: clients can send any number of deletions.
    pub(crate) fn on_deletion(&mut self, segment_bytes: u64) {
        self.spare_ticks
            .get_or_insert(segment_bytes / 4 / TICK_BYTES_MAX);
    }

    /// The machine itself says when it needs no more ticks.
    pub(crate) fn on_cleanup(&mut self, tick: u64, segment_bytes: u64) {
        self.cleanup_tick = tick + CLEANUP_TICKS;
        self.spare_ticks = None;
        self.on_deletion(segment_bytes);
    }

    /// Returns whether a timer gets its tick.
    pub(crate) fn take_tick(&mut self, has_space: bool) -> bool {
        let is_allowed = has_space || self.spare_ticks > Some(0);
        self.spare_ticks = self
            .spare_ticks
            .filter(|_| !has_space)
            .map(|it| it.saturating_sub(1));
        is_allowed
    }

    /// A look has found no room. Returns whether it is time for a cleanup.
    pub(crate) fn on_full(&mut self, tick: u64, is_urgent: bool) -> bool {
        let before = self
            .shortage_ticks
            .filter(|(_, last)| tick - last <= HOUSEKEEPING_TICKS);
        if before.is_none() {
            // The last shortage may have used them up.
            self.spare_ticks.take_if(|it| *it == 0);
        }
        let first = before.map_or(tick, |(first, _)| first);
        self.shortage_ticks = Some((first, tick));
        // A log is full for a moment whenever it reuses a segment. Nothing is given up for that.
        (is_urgent || tick - first >= CLEANUP_DELAY_TICKS) && tick >= self.cleanup_tick
    }
}
