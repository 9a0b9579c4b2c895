//! Detects which CPU cores this process may use, and pins threads to them.
//!
//! A node's work is divided into *shards*, each with its own thread. These threads can be pinned. The module
//! `helper_cores` keeps other threads off their cores.

use rustix::io::Errno;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::fs;
use std::io;
use std::sync::OnceLock;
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
    /// Returns the core that the thread is pinned to, if any.
    pub(crate) const fn core(self) -> Option<usize> {
        match self {
            Self::Core(core) => Some(core),
            Self::Anywhere => None,
        }
    }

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
        Ok(sched_setaffinity(None, &cpu_set(&[core]))?)
    }
}

/// The CPU cores and the CPU time that are available to this process.
#[derive(Clone, Debug)]
pub struct HostCores {
    /// The online cores in the affinity mask of the process, in ascending order.
    pub allowed: Vec<usize>,
    /// The CPU quota of the control group, as a number of whole cores. It is at least 1. Without a quota, it is the
    /// number of cores that a thread can be pinned to, which exceeds the number of allowed cores under `isolcpus`.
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
        let pinned = shards.iter().filter_map(|it| it.core());
        let used_count =
            self.allowed.len() + pinned.filter(|it| !self.allowed.contains(it)).count();
        let is_quota_tight = self.quota < used_count && self.quota <= shards.len();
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
        let usable = self.quota.min(self.allowed.len());
        usable.saturating_sub(taken.count())
    }

    /// Reads the cores and the quota of this process from the kernel.
    pub fn detect() -> Self {
        let allowed = allowed_cores();
        Self {
            quota: read_quota().unwrap_or(allowed.len()),
            allowed,
            isolated: read_core_list("isolated"),
            can_pin: |core| {
                let trial = thread::Builder::new()
                    .spawn(move || ShardPlacement::Core(core).pin_this_thread());
                // If no thread can be started, the core is not to blame. The node then reports the limit of threads.
                trial.map_or(true, |trial| matches!(trial.join(), Ok(Ok(()))))
            },
        }
    }
}

/// Returns the CPU quota in whole cores, or the number of cores in the cpuset if that is lower.
///
/// `available_parallelism` also limits its result by the affinity of the calling thread. Under `isolcpus`, that would
/// hide a quota that is larger than the affinity but too small for the shards. So a temporary thread first widens its
/// own affinity as far as the kernel allows.
fn read_quota() -> Option<usize> {
    let reader = thread::Builder::new().spawn(|| {
        let _ = sched_setaffinity(None, &cpu_set(&Vec::from_iter(0..CpuSet::MAX_CPU)));
        thread::available_parallelism()
    });
    let quota = reader.ok().and_then(|it| it.join().ok());
    let quota = quota.unwrap_or_else(thread::available_parallelism);
    quota.ok().map(usize::from)
}

/// Returns the cores that this process was started on, in ascending order. Uses `sched_getaffinity`, because the list
/// in `/proc/self/status` includes offline cores.
///
/// The first result is kept, because a node later restricts its main thread to the cores for helper threads.
#[must_use]
pub fn allowed_cores() -> Vec<usize> {
    static CORES: OnceLock<Vec<usize>> = OnceLock::new();
    let read = || match sched_getaffinity(Some(rustix::process::getpid())) {
        Ok(set) => (0..CpuSet::MAX_CPU)
            .filter(|core| set.is_set(*core))
            .collect(),
        // The call fails if the host has more cores than a `CpuSet` can hold.
        Err(_) => read_core_list("online"),
    };
    CORES.get_or_init(read).clone()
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

/// Converts a list of cores to an affinity mask. Leaves out the cores that a mask cannot hold.
pub(crate) fn cpu_set(cores: &[usize]) -> CpuSet {
    let mut set = CpuSet::new();
    for core in cores.iter().filter(|it| **it < CpuSet::MAX_CPU) {
        set.set(*core);
    }
    set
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
    fn shards_on_isolated_cores_do_not_poll_under_a_tight_quota() {
        let shards = Vec::from_iter((2..8).map(ShardPlacement::Core));
        for (quota, may_poll) in [(2, false), (4, false), (6, false), (7, true), (8, true)] {
            let host = HostCores {
                allowed: vec![0, 1],
                quota,
                isolated: (2..8).collect(),
                can_pin: |_| true,
            };
            assert_eq!(
                host.reason_not_to_poll(&shards).is_none(),
                may_poll,
                "{quota}"
            );
        }
    }

    #[test]
    fn the_quota_does_not_depend_on_the_affinity_of_the_caller() {
        let host = HostCores::detect();
        let first = ShardPlacement::Core(host.allowed[0]);
        let pinned = thread::spawn(move || first.pin_this_thread().map(|()| HostCores::detect()));
        assert_eq!(pinned.join().unwrap().unwrap().quota, host.quota);
    }

    #[test]
    fn this_process_may_use_a_core() {
        assert!(!allowed_cores().is_empty());
    }
}
