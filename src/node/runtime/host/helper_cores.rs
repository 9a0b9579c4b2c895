//! Chooses the cores for the threads of a node that are not shards, and moves those threads there.
//!
//! A helper thread that runs on a shard's core delays all groups of that shard. On the core's sibling hardware thread,
//! it still takes caches and execution units from the shard. But the workers of io_uring and the file threads make the
//! fsyncs of all logs. If they had to share one core on a host with 60 shards, that core would limit the whole node.
//!
//! So helpers get the first of these sets that has a hardware thread for every `SHARDS_PER_HELPER_CORE_MAX` shards:
//!
//! 1. The allowed cores that have no shard, and are not a sibling of a shard's core.
//! 2. The allowed cores that have no shard.
//!
//! If even the second set is too small, file I/O is not moved: io_uring's workers stay on the core of their shard, and
//! file threads may use all allowed cores. The other helpers use the second set, or all allowed cores if it is empty.

use super::placement::{ShardPlacement, allowed_cores, cpu_set, physical_core};
use crate::runtime::limits::SHARDS_PER_HELPER_CORE_MAX;
use rustix::process::{Pid, getpid};
use rustix::thread::sched_setaffinity;
use std::fs;
use std::path::Path;

/// The names of the threads that start before the shards' cores are known, as the kernel shortens them: the thread that
/// returns free memory, and the thread that writes the text log.
const EARLY_THREADS: [&str; 2] = ["memory", "tracing-appende"];

/// The cores for the helper threads of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HelperCores {
    /// The chosen cores, in ascending order. Empty if no shard is pinned, or if every allowed core has a shard.
    cores: Vec<usize>,
    /// Whether `cores` has enough cores for the file I/O of all shards.
    has_capacity_for_files: bool,
}

impl HelperCores {
    /// Chooses among the cores of this process, for a node with these shards.
    #[must_use]
    pub fn beside(shards: &[ShardPlacement]) -> Self {
        Self::choose(&allowed_cores(), shards, physical_core)
    }

    /// Applies the rule of this module. `core_of` maps a hardware thread to its physical core.
    fn choose(allowed: &[usize], shards: &[ShardPlacement], core_of: fn(usize) -> usize) -> Self {
        let pinned: Vec<usize> = shards.iter().filter_map(|it| it.core()).collect();
        if pinned.is_empty() {
            return Self {
                cores: Vec::new(),
                has_capacity_for_files: false,
            };
        }
        let busy_cores: Vec<usize> = pinned.iter().copied().map(core_of).collect();
        let mut without_shard = allowed.to_vec();
        without_shard.retain(|it| !pinned.contains(it));
        let mut idle = without_shard.clone();
        idle.retain(|it| !busy_cores.contains(&core_of(*it)));
        let is_enough = |cores: &[usize]| cores.len() * SHARDS_PER_HELPER_CORE_MAX >= shards.len();
        let cores = if is_enough(&idle) {
            idle
        } else {
            without_shard
        };
        Self {
            has_capacity_for_files: is_enough(&cores),
            cores,
        }
    }

    /// Returns the number of cores that helpers are restricted to, or `None` if they are not restricted.
    #[must_use]
    pub fn count(&self) -> Option<usize> {
        Some(self.cores.len()).filter(|it| *it > 0)
    }

    /// Returns the cores for io_uring's workers and the file threads, or `None` if file I/O is not moved.
    pub(crate) fn for_files(&self) -> Option<&[usize]> {
        self.has_capacity_for_files.then_some(&self.cores)
    }

    /// Restricts the calling thread, and the helper threads that are already running. Threads and processes that the
    /// caller starts later inherit the restriction. A node calls this on its main thread, before it starts its shards.
    ///
    /// Threads that the application has started are left where they are.
    pub fn restrict_helpers(&self) {
        self.restrict(None);
        for thread in early_threads() {
            self.restrict(Some(thread));
        }
    }

    /// Restricts `thread`, or the calling thread if it is `None`.
    fn restrict(&self, thread: Option<Pid>) {
        if !self.cores.is_empty() {
            // If the kernel refuses, the thread keeps its affinity, which costs only latency.
            let _ = sched_setaffinity(thread, &cpu_set(&self.cores));
        }
    }
}

/// Restricts the calling thread to the cores for helpers (see [`HelperCores`]). Threads that it starts later inherit
/// the restriction.
pub fn avoid_shard_cores(shards: &[ShardPlacement]) {
    HelperCores::beside(shards).restrict(None);
}

/// Returns the ids of this process's threads that are named in `EARLY_THREADS`.
fn early_threads() -> Vec<Pid> {
    let id_of = |path: &Path| Pid::from_raw(path.file_name()?.to_str()?.parse().ok()?);
    // If `/proc` belongs to another PID namespace, its ids mean other threads here.
    if fs::read_link("/proc/self").ok().and_then(|it| id_of(&it)) != Some(getpid()) {
        return Vec::new();
    }
    let is_early = |task: &Path| {
        fs::read_to_string(task.join("comm")).is_ok_and(|it| EARLY_THREADS.contains(&it.trim_end()))
    };
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten();
    let tasks = tasks.flatten().map(|it| it.path());
    tasks
        .filter(|it| is_early(it))
        .filter_map(|it| id_of(&it))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    /// Chooses on a host whose hardware threads `n` and `n + 32` are siblings.
    fn choose(allowed: Range<usize>, shards: Range<usize>) -> HelperCores {
        let shards = Vec::from_iter(shards.map(ShardPlacement::Core));
        HelperCores::choose(&Vec::from_iter(allowed), &shards, |it| it % 32)
    }

    #[test]
    fn helpers_avoid_the_shards_and_their_siblings() {
        let expected = Vec::from_iter((28..32).chain(60..64));
        assert_eq!(choose(0..64, 0..28).for_files(), Some(&expected[..]));
    }

    #[test]
    fn helpers_also_use_the_siblings_if_few_other_cores_are_left() {
        for shard_count in [31, 32] {
            let expected = Vec::from_iter(shard_count..64);
            let chosen = choose(0..64, 0..shard_count);
            assert_eq!(chosen.for_files(), Some(&expected[..]));
        }
    }

    #[test]
    fn the_file_io_of_many_shards_is_not_moved_to_one_core() {
        assert_eq!(choose(0..9, 1..9).for_files(), Some(&[0][..]));
        let crowded = choose(0..10, 1..10);
        assert_eq!((crowded.for_files(), crowded.count()), (None, Some(1)));
    }

    #[test]
    fn shards_on_isolated_cores_leave_the_allowed_cores_to_helpers() {
        assert_eq!(choose(0..2, 2..16).for_files(), Some(&[0, 1][..]));
    }

    #[test]
    fn nothing_is_restricted_without_a_free_core_or_without_a_pinned_shard() {
        let unpinned = HelperCores::choose(&[0, 1], &[ShardPlacement::Anywhere], |it| it);
        for chosen in [choose(0..4, 0..4), unpinned] {
            assert_eq!((chosen.for_files(), chosen.count()), (None, None));
        }
    }
}
