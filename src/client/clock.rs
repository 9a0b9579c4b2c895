//! The client's clock, and the rule for how long a client may rely on a session or lease that its group has confirmed.

use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

#[cfg(not(target_vendor = "apple"))]
const CLOCK: ClockId = ClockId::Boottime;
/// The clock must keep running while the computer sleeps. On Apple's systems, the monotonic clock does. On Linux, only
/// the boot-time clock does. Rust's `Instant` is unsuitable on both.
#[cfg(target_vendor = "apple")]
const CLOCK: ClockId = ClockId::Monotonic;

/// Returns the nanoseconds since the computer booted, including the time that it was suspended. The value never
/// decreases.
#[must_use]
pub fn now_ns() -> u64 {
    let now = clock_gettime(CLOCK);
    let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
    let subsec_ns = u64::try_from(now.tv_nsec).unwrap_or_default();
    seconds
        .saturating_mul(1_000_000_000)
        .saturating_add(subsec_ns)
}

/// Returns the time, on the clock of [`now_ns`], until which a client can rely on a session or a lease. `sent_ns` is
/// when the client sent the last request that the session's or lease's Raft group has confirmed. The group expires the
/// session or lease no sooner than `timeout` after that request.
///
/// The client relies on only five sixths of the timeout, because its clock and the leader's clock can run at different
/// rates. A time daemon corrects a clock by changing its rate, and chrony by default changes it by up to a twelfth. If
/// the leader's clock is fast and the client's is slow, the leader counts 13 seconds while the client counts 11.
#[must_use]
pub fn reliable_until_ns(sent_ns: u64, timeout: Duration) -> u64 {
    sent_ns.saturating_add(nanoseconds(timeout) / 6 * 5)
}

pub(crate) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns the time that remains until `until_ns`, or zero if that time has passed.
pub(crate) fn time_left(until_ns: u64) -> Duration {
    Duration::from_nanos(until_ns.saturating_sub(now_ns()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_stops_relying_on_a_timeout_before_two_slewed_clocks_can_end_it() {
        for timeout in [1, 10, 600, 1_000_000].map(Duration::from_secs) {
            let reliable_ns = reliable_until_ns(7, timeout) - 7;
            assert!(reliable_ns < nanoseconds(timeout) / 13 * 11);
        }
        assert_eq!(reliable_until_ns(u64::MAX - 1, Duration::MAX), u64::MAX);
    }
}
