//! Reads the machine's clock for the drivers, and says how long a client may trust a timeout of its group.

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

/// Returns the time of [`now_ns`] until which a client can rely on a session or a lease. The group ends that session or
/// lease `timeout` after a request that the client sent at `sent_ns`.
///
/// The client and the leader measure the timeout with different clocks, and a time daemon corrects a clock by changing
/// its rate. By default, chrony slews a clock by up to a twelfth, so a timeout of 60 seconds can be over when the
/// client has counted 55. The client therefore relies on only nine tenths of the timeout.
#[must_use]
pub fn reliable_until_ns(sent_ns: u64, timeout: Duration) -> u64 {
    sent_ns.saturating_add(nanoseconds(timeout) / 10 * 9)
}

pub(crate) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// The time from now until then.
pub(crate) fn left(until_ns: u64) -> Duration {
    Duration::from_nanos(until_ns.saturating_sub(now_ns()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_stops_relying_on_a_timeout_before_a_slewed_clock_can_end_it() {
        for timeout in [1, 10, 600, 1_000_000].map(Duration::from_secs) {
            let reliable_ns = reliable_until_ns(7, timeout) - 7;
            let with_fast_leader_ns = nanoseconds(timeout) / 13 * 12;
            let with_slow_client_ns = nanoseconds(timeout) / 12 * 11;
            assert!(reliable_ns < with_fast_leader_ns.min(with_slow_client_ns));
        }
        assert_eq!(reliable_until_ns(u64::MAX - 1, Duration::MAX), u64::MAX);
    }
}
