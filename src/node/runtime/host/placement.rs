//! Detects which CPU cores this process may use, and pins threads to them.
//!
//! A node's work is divided into *shards*, each with its own thread. These threads can be pinned, and other threads can
//! be kept off their cores.

use rustix::io::Errno;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::fs;
use std::io;
use std::thread;

/// Where the thread of a shard runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardPlacement {
    /// The thread is pinned to the core with this number.
    Core(usize),
    /// The thread is not pinned, and the kernel's scheduler places it. This suits laptops, tests and shared hosts.
    Anywhere,
}

impl ShardPlacement {
    /// Pins the calling thread to its core. Does nothing for `Anywhere`.
    ///
    /// The async executor (glommio) could pin the thread too, but it panics if `/sys` has no CPU topology, as in some
    /// containers.
    ///
    /// # Errors
    /// Fails if this process may not use the core.
    pub(crate) fn pin_this_thread(self) -> io::Result<()> {
        let Self::Core(core) = self else {
            return Ok(());
        };
        if core >= CpuSet::MAX_CPU {
            return Err(Errno::INVAL.into());
        }
        let mut cores = CpuSet::new();
        cores.set(core);
        Ok(sched_setaffinity(None, &cores)?)
    }
}

/// The CPU cores and the CPU time that are available to this process.
#[derive(Clone, Debug)]
pub struct HostCores {
    /// The online cores in the affinity mask of the process, in ascending order.
    pub allowed: Vec<usize>,
    /// The CPU quota of the control group, as a number of whole cores. It is at least 1, and at most the number of
    /// allowed cores. Without a quota, it is the number of allowed cores.
    pub quota: usize,
    /// The isolated cores (`isolcpus`), between which the kernel's scheduler does not move threads.
    pub isolated: Vec<usize>,
    /// A function that tests whether a thread can be pinned to a core. Pinning can succeed even for a core that is not
    /// in `allowed`, such as an isolated core.
    pub can_pin: fn(usize) -> bool,
}

impl HostCores {
    /// Returns the reason why shards with these placements should not busy-poll, or `None` if they may.
    #[must_use]
    pub fn reason_not_to_poll(&self, shards: &[ShardPlacement]) -> Option<&'static str> {
        if shards.contains(&ShardPlacement::Anywhere) {
            return Some("they are not pinned");
        }
        let is_quota_tight = self.quota < self.allowed.len() && self.quota <= shards.len();
        is_quota_tight.then_some("they would use up the quota of the control group")
    }

    /// Returns how many cores the shards leave to other threads. A shard on a core outside of `allowed`, such as an
    /// isolated core, takes none of them.
    #[must_use]
    pub fn count_without_shard(&self, shards: &[ShardPlacement]) -> usize {
        let taken = shards.iter().filter(|shard| match shard {
            ShardPlacement::Core(core) => self.allowed.contains(core),
            ShardPlacement::Anywhere => true,
        });
        self.quota.saturating_sub(taken.count())
    }

    /// Reads the cores and the quota of this process from the kernel.
    pub fn detect() -> Self {
        let allowed = allowed_cores();
        Self {
            quota: thread::available_parallelism().map_or(allowed.len(), usize::from),
            allowed,
            isolated: read_core_list("isolated"),
            can_pin: |core| {
                let trial = thread::Builder::new()
                    .spawn(move || ShardPlacement::Core(core).pin_this_thread());
                trial.is_ok_and(|trial| matches!(trial.join(), Ok(Ok(()))))
            },
        }
    }
}

/// Returns the cores that this process may run on, in ascending order. Uses `sched_getaffinity`, because the list in
/// `/proc/self/status` includes offline cores.
#[must_use]
pub fn allowed_cores() -> Vec<usize> {
    match sched_getaffinity(Some(rustix::process::getpid())) {
        Ok(set) => (0..CpuSet::MAX_CPU)
            .filter(|core| set.is_set(*core))
            .collect(),
        // The call fails if the host has more cores than a `CpuSet` can hold.
        Err(_) => read_core_list("online"),
    }
}

/// Returns the physical core that the hardware thread (logical CPU) `thread` belongs to. The result is the lowest
/// number among that core's hardware threads. If the kernel shows no topology, returns `thread` itself.
#[must_use]
pub fn physical_core(thread: usize) -> usize {
    let siblings = read_core_list(&format!("cpu{thread}/topology/thread_siblings_list"));
    siblings.first().copied().unwrap_or(thread)
}

/// Reads a list of cores from the file `name` below `/sys/devices/system/cpu`. Returns an empty list on failure.
fn read_core_list(name: &str) -> Vec<usize> {
    let list = fs::read_to_string(format!("/sys/devices/system/cpu/{name}"));
    parse_core_list(list.unwrap_or_default().trim()).unwrap_or_default()
}

/// Parses a list of cores in the kernel's notation, such as `0-3,8,10-11`. Returns the cores in ascending order without
/// duplicates, or `None` if the list is invalid.
#[must_use]
pub fn parse_core_list(list: &str) -> Option<Vec<usize>> {
    /// The limit on core numbers. It keeps a mistyped range from exhausting memory.
    const CORES_MAX: usize = 4_096;
    let mut cores = Vec::new();
    for range in list.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let first: usize = first.trim().parse().ok()?;
        let last: usize = last.trim().parse().ok()?;
        if first > last || last >= CORES_MAX {
            return None;
        }
        cores.extend(first..=last);
    }
    cores.sort_unstable();
    cores.dedup();
    Some(cores)
}

/// Restricts the calling thread to the allowed cores that no shard is pinned to. Threads that it starts later inherit
/// the restriction.
pub fn avoid_shard_cores(shards: &[ShardPlacement]) {
    let mut cores = CpuSet::new();
    for core in allowed_cores() {
        if core < CpuSet::MAX_CPU && !shards.contains(&ShardPlacement::Core(core)) {
            cores.set(core);
        }
    }
    // If every core has a shard, the kernel rejects the empty set, and the thread keeps its affinity.
    let _ = sched_setaffinity(None, &cores);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_list_is_read_as_the_kernel_writes_it() {
        assert_eq!(parse_core_list("0-2,5"), Some(vec![0, 1, 2, 5]));
        assert_eq!(parse_core_list("3"), Some(vec![3]));
        for wrong in ["", "a", "3-1", "0-99999999"] {
            assert_eq!(parse_core_list(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn the_cores_without_a_shard_are_counted_within_the_quota() {
        use ShardPlacement::{Anywhere, Core};
        let host = |quota| HostCores {
            allowed: (0..8).collect(),
            quota,
            isolated: vec![8],
            can_pin: |_| true,
        };
        assert_eq!(host(8).count_without_shard(&[Core(1), Core(2), Core(8)]), 6);
        assert_eq!(host(4).count_without_shard(&[Anywhere; 3]), 1);
        assert_eq!(host(4).count_without_shard(&[Anywhere; 9]), 0);
    }

    #[test]
    fn this_process_may_use_a_core() {
        assert!(!allowed_cores().is_empty());
    }
}
