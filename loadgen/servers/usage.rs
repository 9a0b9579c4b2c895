//! Reads the resource usage of processes and cores from `/proc`: processor time, memory and written bytes.

use procfs::process::{Io, Schedstat, Stat, Status};
use procfs::{FromRead, ticks_per_second};
use rustix::thread::{CpuSet, sched_getaffinity};
use std::fs;
use std::time::Duration;

/// Returns the processor time (user and system) of a process, given as a pid or `self`, or of the calling thread, given
/// as `thread-self`. Returns `None` if the time cannot be read, for example because the process no longer exists.
pub(crate) fn cpu_time(process: &str) -> Option<Duration> {
    let stat = Stat::from_file(format!("/proc/{process}/stat")).ok()?;
    Some(Duration::from_millis(
        (stat.utime + stat.stime) * 1_000 / ticks_per_second(),
    ))
}

/// Returns the peak resident memory of a process, in bytes.
pub(crate) fn peak_resident_bytes(process: &str) -> Option<u64> {
    Some(
        Status::from_file(format!("/proc/{process}/status"))
            .ok()?
            .vmhwm?
            * 1_024,
    )
}

/// Returns how many bytes a process has written to disk.
pub(crate) fn written_bytes(process: &str) -> Option<u64> {
    Some(
        Io::from_file(format!("/proc/{process}/io"))
            .ok()?
            .write_bytes,
    )
}

/// Returns the total time for which a thread was runnable, but had to wait for a core. `thread` names its directory in
/// `/proc`, such as `thread-self`.
pub(crate) fn waiting_time(thread: &str) -> Option<Duration> {
    let times = Schedstat::from_file(format!("/proc/{thread}/schedstat")).ok()?;
    Some(Duration::from_nanos(times.run_delay))
}

/// The cumulative times, in ticks, of the cores that the calling thread may run on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CoreTimes {
    busy: u64,
    /// Time in which the hypervisor ran something else.
    stolen: u64,
    total: u64,
}

impl CoreTimes {
    pub(crate) fn now() -> Option<Self> {
        let allowed = sched_getaffinity(None).ok()?;
        let stat = fs::read_to_string("/proc/stat").ok()?;
        Some(Self::parse(&stat, |core| {
            core < CpuSet::MAX_CPU && allowed.is_set(core)
        }))
    }

    /// Returns `(busy, stolen)`, each as a fraction of the cores' total time since `before`. Returns `None` if no tick
    /// has passed.
    pub(crate) fn shares_since(self, before: Self) -> Option<(f64, f64)> {
        let total = self
            .total
            .checked_sub(before.total)
            .filter(|total| *total > 0)?;
        let share = |now: u64, earlier| now.saturating_sub(earlier) as f64 / total as f64;
        Some((
            share(self.busy, before.busy),
            share(self.stolen, before.stolen),
        ))
    }

    /// Sums the per-core lines of `/proc/stat`, for the core numbers that `is_allowed` accepts. `procfs` does not
    /// give these numbers, which have gaps if a core is offline.
    fn parse(stat: &str, is_allowed: impl Fn(usize) -> bool) -> Self {
        let mut cores = Self::default();
        let lines = stat
            .lines()
            .filter_map(|line| line.strip_prefix("cpu")?.split_once(' '));
        for (_, ticks) in lines.filter(|(core, _)| core.parse().is_ok_and(&is_allowed)) {
            let ticks: Vec<u64> = ticks.split(' ').flat_map(str::parse).collect();
            if let [user, nice, system, idle, iowait, irq, softirq, stolen, ..] = ticks[..] {
                let busy = user + nice + system + irq + softirq;
                cores.busy += busy;
                cores.stolen += stolen;
                cores.total += busy + idle + iowait + stolen;
            }
        }
        cores
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cores_that_may_be_used_count() {
        let stat = "cpu  9 9 9 9 9 9 9 9\ncpu0 0 0 0 99 0 0 0 0\ncpu1 30 0 15 20 5 0 5 25 0 0\n";
        let cores = CoreTimes::parse(stat, |core| core == 1);
        assert_eq!(cores.shares_since(CoreTimes::default()), Some((0.5, 0.25)));
        assert_eq!(cores.shares_since(cores), None);
    }

    #[test]
    fn usage_of_this_process_can_be_read() {
        assert!(cpu_time("self").is_some());
        assert!(peak_resident_bytes("self") > Some(0));
        assert!(written_bytes("self").is_some());
        assert_eq!(cpu_time("no such process"), None);
    }
}
