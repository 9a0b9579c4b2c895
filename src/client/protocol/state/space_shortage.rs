//! How long a session has been refused for lack of space.

/// A log that reuses a segment is full for a moment. No command is given up for that.
const GRACE_NS: u64 = 1_000_000_000;
/// A refusal after this long begins a new shortage.
const RESET_AFTER_NS: u64 = 5_000_000_000;

/// The first and the last refusal of the present shortage. A command that gets through does not end it: that may be a
/// deletion.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SpaceShortage(Option<(u64, u64)>);

impl SpaceShortage {
    pub(crate) fn on_refused(&mut self, now_ns: u64) {
        self.0 = Some((self.began_ns(now_ns).unwrap_or(now_ns), now_ns));
    }

    /// Has it lasted so long that a refused command should make way for those behind it?
    pub(crate) fn is_lasting(self, now_ns: u64) -> bool {
        self.began_ns(now_ns)
            .is_some_and(|since_ns| now_ns - since_ns >= GRACE_NS)
    }

    fn began_ns(self, now_ns: u64) -> Option<u64> {
        self.0
            .filter(|(_, last_ns)| now_ns - last_ns < RESET_AFTER_NS)
            .map(|(since_ns, _)| since_ns)
    }
}
