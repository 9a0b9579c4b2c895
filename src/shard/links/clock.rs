//! The interface to the clock: the only time that a shard sees.

/// Time as a shard sees it.
pub trait Clock {
    /// Nanoseconds since an arbitrary start. Never goes back, and continues while the process is stopped or the machine
    /// sleeps (CLOCK_BOOTTIME).
    fn now_ns(&self) -> u64;

    /// How long this thread has waited for a processor that others used, in nanoseconds. Always 0 with a test clock.
    fn waited_ns(&self) -> u64 {
        0
    }

    /// The date, in milliseconds since 1970. It decides nothing. Without one, commands are not audited.
    fn date_ms(&self) -> Option<u64> {
        None
    }
}
