//! Which cores the shards run on.

use rustix::io::Errno;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::fs;
use std::io;
use std::thread;

/// The core of a shard's thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardPlacement {
    /// On this core only.
    Core(usize),
    /// Wherever the scheduler puts it: for laptops, tests and shared machines.
    Anywhere,
}

impl ShardPlacement {
    /// Pins the calling thread to the core. The executor could also do that, but it panics if `/sys` has no topology of
    /// the cores, as in some containers.
    ///
    /// # Errors
    /// If this process may not use the core.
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

/// What this process may do with the cores of its host.
#[derive(Clone, Debug)]
pub struct HostCores {
    /// The cores of its affinity that are online, ascending.
    pub allowed: Vec<usize>,
    /// For how many of them its control group has processor time; at least 1.
    pub quota: usize,
    /// The cores between which the kernel moves no thread.
    pub isolated: Vec<usize>,
    /// Can a thread be pinned to this core? It may be outside of the affinity, as isolated cores are.
    pub can_pin: fn(usize) -> bool,
}

impl HostCores {
    /// Why these shards should not keep their cores busy, if there is a reason.
    #[must_use]
    pub fn reason_not_to_poll(&self, shards: &[ShardPlacement]) -> Option<&'static str> {
        if shards.contains(&ShardPlacement::Anywhere) {
            return Some("they are not pinned");
        }
        let is_short = self.quota < self.allowed.len() && self.quota <= shards.len();
        is_short.then_some("they would use up the quota of the control group")
    }

    /// Asks the kernel.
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

/// Cores that this process runs on, ascending. The list in `/proc/self/status` would include those that are offline.
#[must_use]
pub fn allowed_cores() -> Vec<usize> {
    match sched_getaffinity(Some(rustix::process::getpid())) {
        Ok(set) => (0..CpuSet::MAX_CPU)
            .filter(|core| set.is_set(*core))
            .collect(),
        // The host could have more cores than a set has room for.
        Err(_) => read_core_list("online"),
    }
}

/// The physical core of a hardware thread, named by its first thread. Without a topology, each is a core of its own.
#[must_use]
pub fn physical_core(thread: usize) -> usize {
    let siblings = read_core_list(&format!("cpu{thread}/topology/thread_siblings_list"));
    siblings.first().copied().unwrap_or(thread)
}

fn read_core_list(name: &str) -> Vec<usize> {
    let list = fs::read_to_string(format!("/sys/devices/system/cpu/{name}"));
    parse_core_list(list.unwrap_or_default().trim()).unwrap_or_default()
}

/// Reads a list as the kernel and people write it: `0-3,8,10-11`. Nothing when it is not one.
#[must_use]
pub fn parse_core_list(list: &str) -> Option<Vec<usize>> {
    /// More than any machine has; a typing error must not fill the memory.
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

/// Keeps this thread, and those that it starts, on the cores without a shard.
pub fn avoid_shard_cores(shards: &[ShardPlacement]) {
    let mut cores = CpuSet::new();
    for core in allowed_cores() {
        if core < CpuSet::MAX_CPU && !shards.contains(&ShardPlacement::Core(core)) {
            cores.set(core);
        }
    }
    // If there is none, the kernel refuses, and the thread runs anywhere.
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
    fn this_process_may_use_a_core() {
        assert!(!allowed_cores().is_empty());
    }
}
