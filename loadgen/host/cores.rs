//! Finds the cores that the generator may use, divides them between shards and generator, and pins threads.
//!
//! Linux numbers hardware threads, and two of them may be *siblings*, which share one physical core. A generator thread
//! on the sibling of a shard would slow the shard down. So this module plans with physical cores, and names each by its
//! first hardware thread.

use crate::failure::{Exit, Failure};
use crate::plan::cores::{list_text, parse_list};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::fs;
use std::thread;

/// The cores of this host, and which of them the calling thread may use.
#[derive(Clone, Debug)]
pub(crate) struct HostCores {
    /// For each physical core, its hardware threads, including those that this process may not use.
    siblings: Vec<Vec<usize>>,
    /// The hardware threads that this process may use, in ascending order.
    allowed: Vec<usize>,
    /// The hardware threads in `isolcpus` that are not allowed, but to which a thread can be pinned.
    isolated: Vec<usize>,
    /// The number of cores that the CPU quota of the control group can keep busy.
    quota: usize,
}

impl HostCores {
    pub(crate) fn detect() -> Result<Self, Failure> {
        let set =
            sched_getaffinity(None).map_err(|it| Failure::of_io("find the cores", &it.into()))?;
        let allowed = Vec::from_iter((0..CpuSet::MAX_CPU).filter(|it| set.is_set(*it)));
        let mut siblings: Vec<Vec<usize>> = Vec::new();
        for core in allowed
            .iter()
            .copied()
            .chain(read_list("online").unwrap_or_default())
        {
            if !siblings.iter().any(|known| known.contains(&core)) {
                let threads = read_list(&format!("cpu{core}/topology/thread_siblings_list"));
                siblings.push(threads.unwrap_or_else(|| vec![core]));
            }
        }
        let mut isolated = read_list("isolated").unwrap_or_default();
        isolated.retain(|core| !allowed.contains(core) && require_pinnable(&[*core]).is_ok());
        let quota = thread::available_parallelism().map_or(allowed.len(), usize::from);
        Ok(Self {
            siblings,
            allowed,
            isolated,
            quota,
        })
    }

    /// Returns the isolated physical cores.
    pub(crate) fn isolated(&self) -> Vec<usize> {
        let first_isolated = |threads: &Vec<usize>| {
            threads
                .iter()
                .copied()
                .find(|it| self.isolated.contains(it))
        };
        self.siblings.iter().filter_map(first_isolated).collect()
    }

    /// Returns the physical cores that have none of the hardware threads in `taken`, in ascending order. Under a CPU
    /// quota, returns only as many as the quota leaves beside `taken`.
    pub(crate) fn free(&self, taken: &[usize]) -> Vec<usize> {
        let is_free = |threads: &&Vec<usize>| !threads.iter().any(|it| taken.contains(it));
        let first_allowed =
            |threads: &Vec<usize>| threads.iter().copied().find(|it| self.allowed.contains(it));
        let count_max = match self.quota < self.allowed.len() {
            true => self.quota.saturating_sub(taken.len()),
            false => usize::MAX,
        };
        self.siblings
            .iter()
            .filter(is_free)
            .filter_map(first_allowed)
            .take(count_max)
            .collect()
    }

    /// Divides the physical cores, and returns those for the shards of started nodes. If cores are isolated, the shards
    /// get those.
    ///
    /// Otherwise the generator keeps two of every `3 * nodes + 2` cores, because it needs about two thirds of the
    /// processor time that one node needs. It keeps the lowest cores, since core 0 usually has the most interrupts.
    pub(crate) fn for_shards(&self, nodes: usize) -> Vec<usize> {
        if !self.isolated.is_empty() {
            return self.isolated();
        }
        let mut cores = self.free(&[]);
        let shard_count = cores.len() * 3 / (3 * nodes + 2) * nodes;
        cores.split_off(cores.len() - shard_count)
    }

    /// Returns the number of physical cores from which `for_shards` gives each of the `nodes` this many `shards`.
    pub(crate) const fn count_needed(nodes: usize, shards: usize) -> usize {
        (shards * (3 * nodes + 2)).div_ceil(3)
    }

    /// Returns whether no two of `cores` are equal or siblings.
    pub(crate) fn are_separate(&self, cores: &[usize]) -> bool {
        self.siblings
            .iter()
            .all(|threads| cores.iter().filter(|it| threads.contains(it)).count() <= 1)
    }

    /// Returns all hardware threads that this process may use, in ascending order.
    pub(crate) fn allowed(&self) -> &[usize] {
        &self.allowed
    }

    /// Calls `load` while the calling thread stays off the physical cores of `taken`, if that leaves a core. Threads
    /// that `load` spawns inherit this restriction. It is lifted afterwards, so that later nodes do not inherit it.
    pub(crate) fn run_beside<T>(&self, taken: &[usize], load: impl FnOnce() -> T) -> T {
        let free = self
            .siblings
            .iter()
            .filter(|threads| !threads.iter().any(|it| taken.contains(it)));
        let free = Vec::from_iter(
            free.flatten()
                .copied()
                .filter(|it| self.allowed.contains(it)),
        );
        // The call fails if no core is left. The generator then shares the cores with the shards.
        let _ = restrict_this_thread(&free);
        let result = load();
        let _ = restrict_this_thread(&self.allowed);
        result
    }
}

/// Reads a list of cores from the file `name` below `/sys/devices/system/cpu`. An empty list yields `None`.
fn read_list(name: &str) -> Option<Vec<usize>> {
    parse_list(&fs::read_to_string(format!("/sys/devices/system/cpu/{name}")).ok()?)
}

/// Lets the calling thread run only on `cores`.
pub(crate) fn restrict_this_thread(cores: &[usize]) -> Result<(), Failure> {
    let mut set = CpuSet::new();
    cores.iter().for_each(|it| set.set(*it));
    sched_setaffinity(None, &set).map_err(|_| {
        Failure::new(
            Exit::Usage,
            format!("this process may not use core {}", list_text(cores)),
        )
        .remedy("lscpu -e   shows the cores that are online; a cpuset may restrict them")
    })
}

/// Fails unless a thread can be pinned to each of `cores`. That can succeed outside of the allowed cores, for example
/// on an isolated core.
pub(crate) fn require_pinnable(cores: &[usize]) -> Result<(), Failure> {
    let try_each = || cores.iter().try_for_each(|it| restrict_this_thread(&[*it]));
    thread::scope(|scope| {
        let trial = thread::Builder::new().spawn_scoped(scope, try_each);
        let trial = trial.map_err(|error| Failure::of_io("start a thread", &error))?;
        trial.join().expect("pinning does not panic")
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a host whose hardware threads `n` and `n + cores` are siblings.
    pub(crate) fn host(cores: usize, quota: usize) -> HostCores {
        HostCores {
            siblings: (0..cores).map(|it| vec![it, it + cores]).collect(),
            allowed: (0..2 * cores).collect(),
            isolated: Vec::new(),
            quota,
        }
    }

    #[test]
    fn shards_get_the_isolated_cores() {
        let host = HostCores {
            allowed: vec![0, 4],
            isolated: vec![1, 2, 3, 5, 6, 7],
            ..host(4, 2)
        };
        assert_eq!(
            (host.for_shards(1), host.free(&[1, 2, 3])),
            (vec![1, 2, 3], vec![0])
        );
        assert!(
            host.are_separate(&[1, 2])
                && !host.are_separate(&[1, 5])
                && !host.are_separate(&[1, 1])
        );
    }

    #[test]
    fn a_core_is_taken_together_with_its_sibling() {
        assert_eq!(host(4, 8).free(&[1, 6]), [0, 3]);
        assert_eq!(host(4, 3).free(&[1]), [0, 2], "the quota leaves two");
    }

    #[test]
    fn the_generator_keeps_the_lowest_cores() {
        assert_eq!(host(2, 4).for_shards(1), [1]);
        assert_eq!(host(64, 128).for_shards(1), Vec::from_iter(26..64));
        assert_eq!(host(64, 128).for_shards(3).len(), 3 * 17);
        assert_eq!(host(1, 2).for_shards(1), [0; 0]);
    }

    #[test]
    fn a_core_that_does_not_exist_is_named() {
        let own = HostCores::detect().unwrap().free(&[]);
        assert_eq!(require_pinnable(&own), Ok(()));
        let failure = require_pinnable(&[own[0], 1_023]).unwrap_err();
        assert!(failure.title().ends_with("core 1023"), "{failure}");
    }
}
