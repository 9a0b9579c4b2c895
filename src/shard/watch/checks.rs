//! Which part of the log was read again last, and when the next one has its turn.

/// The checks of a log.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    /// Sequence of the first batch of the segment that was read last.
    pub(crate) last_sequence: u64,
    /// When the next one is read. 0 before the first look.
    pub(crate) next_ns: u64,
    pub(crate) is_under_way: bool,
}
