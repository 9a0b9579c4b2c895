//! Tracks how long a session's commands have been refused for lack of disk space.
//!
//! If a shortage lasts, the client may give up a refused command, so that the session's later commands can proceed and
//! perhaps free space.

/// A shortage counts as lasting only after this time. A server's log can be full for a moment while the server recycles
/// a log file, and no command should be given up for that.
const GRACE_NS: u64 = 1_000_000_000;
/// A refusal that comes this long after the previous refusal begins a new shortage.
const RESET_AFTER_NS: u64 = 5_000_000_000;

/// The times of the first and the last refusal of the current shortage.
///
/// A successful command does not end the shortage. It may have been a deletion, which a group accepts even without
/// space.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SpaceShortage(Option<(u64, u64)>);

impl SpaceShortage {
    pub(crate) fn on_refused(&mut self, now_ns: u64) {
        self.0 = Some((self.began_ns(now_ns).unwrap_or(now_ns), now_ns));
    }

    /// Returns whether the shortage has lasted so long that a refused command should be given up in favour of later
    /// commands.
    pub(crate) fn is_lasting(self, now_ns: u64) -> bool {
        self.began_ns(now_ns)
            .is_some_and(|since_ns| now_ns - since_ns >= GRACE_NS)
    }

    /// Returns when the current shortage began, or `None` if there was no recent refusal.
    fn began_ns(self, now_ns: u64) -> Option<u64> {
        self.0
            .filter(|(_, last_ns)| now_ns - last_ns < RESET_AFTER_NS)
            .map(|(since_ns, _)| since_ns)
    }
}
