//! Implements the `Clock` trait with the clocks of the operating system.

use margay_engine::shard::{Clock, ThreadTime};
use nix::sys::resource::{UsageWho, getrusage};
use procfs::FromRead;
use procfs::process::Schedstat;
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// A clock whose `now_ns` reads `CLOCK_BOOTTIME`. That time never goes backwards, and keeps running while the process
/// is stopped or the host is suspended.
#[derive(Clone, Copy, Debug, Default)]
pub struct BootClock;

impl Clock for BootClock {
    fn now_ns(&self) -> u64 {
        read_ns(ClockId::Boottime)
    }

    /// Returns the total time that this thread has waited for a processor, in nanoseconds. Returns 0 if the kernel
    /// does not provide it.
    fn waited_ns(&self) -> u64 {
        Schedstat::from_file("/proc/thread-self/schedstat").map_or(0, |it| it.run_delay)
    }

    /// Returns the CPU time of this thread, and the number of times that it has slept. In a virtual machine, the CPU
    /// time excludes the time that the hypervisor reports as stolen.
    fn thread_time(&self) -> Option<ThreadTime> {
        let usage = getrusage(UsageWho::RUSAGE_THREAD).ok()?;
        let sleep_count = u64::try_from(usage.voluntary_context_switches()).ok()?;
        // The CPU times in `usage` are only updated at each tick of the kernel's timer, so read the exact clock.
        Some(ThreadTime::new(thread_cpu_ns(), sleep_count))
    }

    /// Returns the wall-clock time in milliseconds since 1970.
    fn date_ms(&self) -> Option<u64> {
        let time = clock_gettime(ClockId::Realtime);
        Some(u64::try_from(time.tv_sec * 1_000 + time.tv_nsec / 1_000_000).unwrap_or(0))
    }
}

/// Returns the CPU time that the calling thread has used so far.
pub(crate) fn thread_cpu_ns() -> u64 {
    read_ns(ClockId::ThreadCPUTime)
}

#[inline]
fn read_ns(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).expect("the clock started in the past");
    let nanoseconds = u64::try_from(time.tv_nsec).expect("a part of a second");
    seconds * NS_PER_SECOND + nanoseconds
}

pub(crate) const NS_PER_SECOND: u64 = 1_000_000_000;

/// Converts a duration to nanoseconds.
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

    #[test]
    fn sleep_does_not_count_as_lost_time() {
        let before = BootClock.thread_time().unwrap();
        std::thread::sleep(Duration::from_millis(200));
        let after = BootClock.thread_time().unwrap();
        assert_eq!(after.lost_ns(before, 200_000_000), None);
    }

    /// Time spent sleeping does not count as time spent waiting for a processor.
    #[test]
    fn sleep_does_not_count_as_waiting_for_a_processor() {
        let (now_ns, waited_ns) = (BootClock.now_ns(), BootClock.waited_ns());
        std::thread::sleep(Duration::from_millis(200));
        let passed_ns = BootClock.now_ns() - now_ns;
        let waited_ns = BootClock.waited_ns() - waited_ns;
        assert!(waited_ns * 2 < passed_ns, "{waited_ns} of {passed_ns} ns");
    }
}
