//! The only place that reads the machine's clock.

use crate::shard::Clock;
use rustix::time::{ClockId, clock_gettime};
use std::fs;
use std::time::Duration;

/// CLOCK_BOOTTIME: never goes back, and goes on while the process is stopped or the machine sleeps.
#[derive(Clone, Copy, Debug, Default)]
pub struct BootClock;

impl Clock for BootClock {
    fn now_ns(&self) -> u64 {
        let time = clock_gettime(ClockId::Boottime);
        let seconds = u64::try_from(time.tv_sec).expect("the machine started in the past");
        let nanoseconds = u64::try_from(time.tv_nsec).expect("a part of a second");
        seconds * NS_PER_SECOND + nanoseconds
    }

    /// A kernel that does not count it says nothing: then it is zero for ever.
    fn waited_ns(&self) -> u64 {
        let told = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
        let mut numbers = told.split_whitespace();
        let waited = numbers.nth(1).and_then(|text| text.parse().ok());
        waited.unwrap_or(0)
    }

    fn date_ms(&self) -> Option<u64> {
        let time = clock_gettime(ClockId::Realtime);
        Some(u64::try_from(time.tv_sec * 1_000 + time.tv_nsec / 1_000_000).unwrap_or(0))
    }
}

/// Nanoseconds in a second.
pub(crate) const NS_PER_SECOND: u64 = 1_000_000_000;

/// A span of time as the clock counts.
pub(crate) fn nanoseconds(duration: Duration) -> u64 {
    duration.as_secs() * NS_PER_SECOND + u64::from(duration.subsec_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_never_goes_back() {
        let first = BootClock.now_ns();
        assert!(BootClock.now_ns() >= first);
    }

    /// It has the processor at once when it wants one again.
    #[test]
    fn a_thread_that_sleeps_waits_for_no_processor() {
        let (now_ns, waited_ns) = (BootClock.now_ns(), BootClock.waited_ns());
        std::thread::sleep(Duration::from_millis(200));
        let passed_ns = BootClock.now_ns() - now_ns;
        let waited_ns = BootClock.waited_ns() - waited_ns;
        assert!(waited_ns * 2 < passed_ns, "{waited_ns} of {passed_ns} ns");
    }
}
