//! The only place where a driver reads the machine's clock.

use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

#[cfg(not(target_vendor = "apple"))]
const CLOCK: ClockId = ClockId::Boottime;
/// Apple's monotonic clock goes on while the machine sleeps, unlike that of Linux, and unlike Rust's `Instant`.
#[cfg(target_vendor = "apple")]
const CLOCK: ClockId = ClockId::Monotonic;

/// Nanoseconds since the machine started, including time in suspension. Never goes back.
#[must_use]
pub fn now_ns() -> u64 {
    let now = clock_gettime(CLOCK);
    let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
    let rest = u64::try_from(now.tv_nsec).unwrap_or_default();
    seconds.saturating_mul(1_000_000_000).saturating_add(rest)
}

pub(crate) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// The time from now until then.
pub(crate) fn left(until_ns: u64) -> Duration {
    Duration::from_nanos(until_ns.saturating_sub(now_ns()))
}
