//! Describes the *site* at which `loadgen tune` runs its one server node. A site consists of a data directory on the
//! disk to tune for, and of the cores to use. The cores are divided between the node's shards (worker threads) and the
//! load generator.

use crate::failure::{Exit, Failure};
use crate::options::{Run, Tune};
use crate::plan::nodes::Setting;
use crate::servers::processes::Processes;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use serde_json::Value;
use std::fs::{File, TryLockError};
use std::path::Path;

/// The free disk space that is required per shard, for its log.
const SHARD_BYTES_MIN: u64 = 512 << 20;

/// The key of the server setting that assigns cores to shards.
const CORES_KEY: &str = "shards.cores";

pub(super) struct Site {
    /// The user's options for the load, changed to start one node at this site.
    run: Run,
    /// The cores that this process may run on.
    allowed_cores: Vec<usize>,
    /// The cores to which the node's shards are pinned. Empty if `shards.cores` is not a list of cores, for example if
    /// it is `auto`.
    shard_cores: Vec<usize>,
}

impl Site {
    /// Builds the site from the user's options. Chooses the cores for the shards, unless the user has set them. Fails
    /// if the data directory is in use or has too little space, or if the server rejects the user's settings.
    pub(super) fn inspect(options: &Tune) -> Result<Self, Failure> {
        let mut run = options.run.clone();
        (run.spawn, run.nodes.parent) = (Some(1), Some(options.tuning.data.clone()));
        let set =
            sched_getaffinity(None).map_err(|it| Failure::of_io("find the cores", &it.into()))?;
        let allowed_cores = Vec::from_iter((0..CpuSet::MAX_CPU).filter(|it| set.is_set(*it)));
        let shard_cores = match run.nodes.set.iter().rfind(|(key, _)| key == CORES_KEY) {
            Some((_, list)) => parse_core_list(list),
            None => {
                let free = allowed_cores.iter().copied().skip(run.threads.into());
                let cores = Vec::from_iter(free.take(run.groups() as usize));
                let list = Vec::from_iter(cores.iter().map(usize::to_string)).join(",");
                run.nodes
                    .set
                    .extend((!cores.is_empty()).then(|| (CORES_KEY.to_owned(), list)));
                cores
            }
        };
        require_usable_directory(
            &options.tuning.data,
            SHARD_BYTES_MIN * shard_cores.len().max(1) as u64,
        )?;
        let site = Self {
            run,
            allowed_cores,
            shard_cores,
        };
        site.require_accepted(&[])?;
        Ok(site)
    }

    /// Returns the options for a run of the user's load on one node at this site, with `settings` added.
    pub(super) fn run_options(&self, settings: &[Setting]) -> Run {
        let mut run = self.run.clone();
        run.nodes = run.nodes.with_settings(settings);
        run
    }

    /// Fails if the server rejects the user's settings with `settings` added.
    pub(super) fn require_accepted(&self, settings: &[Setting]) -> Result<(), Failure> {
        self.prepare_processes(settings).map(drop)
    }

    pub(super) const fn is_pinned(&self) -> bool {
        !self.shard_cores.is_empty()
    }

    /// Calls `load` with the cores of the shards removed from the current thread's affinity. Threads that `load` spawns
    /// inherit that affinity. The original affinity is restored afterwards, so that a node that is started later does
    /// not inherit the restriction.
    pub(super) fn run_off_shard_cores<T>(&self, load: impl FnOnce() -> T) -> T {
        let exclude_cores = |cores: &[usize]| {
            let mut set = CpuSet::new();
            self.allowed_cores
                .iter()
                .filter(|it| !cores.contains(it))
                .for_each(|it| set.set(*it));
            // The call fails if no core is left. The generator then shares the cores with the shards.
            let _ = sched_setaffinity(None, &set);
        };
        exclude_cores(&self.shard_cores);
        let result = load();
        exclude_cores(&[]);
        result
    }

    /// Measures the disk with `margay check disk`, and returns its writes per second and bytes per second.
    pub(super) fn measure_disk(&self) -> Result<(u64, u64), Failure> {
        let output =
            self.prepare_processes(&[])?
                .run_check(&["disk", "--measure", "-o", "json"])?;
        // The exit code is ignored, because it reflects the command's other checks and not the measurement.
        let message: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let [iops, bandwidth] =
            ["iops", "bandwidth_bytes"].map(|it| message["measured"][it].as_u64());
        iops.zip(bandwidth).ok_or_else(|| {
            Failure::new(Exit::Configuration, "cannot measure the disk")
                .with("server", String::from_utf8_lossy(&output.stderr).trim())
                .remedy("give its limits with --iops and --bandwidth")
        })
    }

    /// Prepares a cluster of 0 nodes. This validates the settings, and creates a temporary directory on the site's
    /// disk.
    fn prepare_processes(&self, settings: &[Setting]) -> Result<Processes, Failure> {
        Processes::prepare(
            0,
            self.run.server.as_deref(),
            &self.run.nodes.with_settings(settings),
        )
    }
}

/// Parses a list of cores such as `0,2-5`. Invalid parts are skipped, because the server validates the list.
fn parse_core_list(list: &str) -> Vec<usize> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.trim().parse().ok()?..=CpuSet::MAX_CPU.min(last.trim().parse().ok()?))
    };
    list.split(',').filter_map(range).flatten().collect()
}

/// Fails if `data` cannot be accessed, is locked by a running node, or has less than `needed_bytes` of free space.
fn require_usable_directory(data: &Path, needed_bytes: u64) -> Result<(), Failure> {
    let disk = rustix::fs::statvfs(data)
        .map_err(|error| Failure::of_path("use the directory of --data", data, &error.into()))?;
    let failure = |title| Failure::new(Exit::Configuration, title).with("path", data.display());
    if let Ok(Err(TryLockError::WouldBlock)) =
        File::open(data.join("lock")).map(|it| it.try_lock_shared())
    {
        return Err(failure("a node uses this directory")
            .with(
                "reason",
                "the trials would take its disk, and it would disturb them",
            )
            .remedy("stop that node, or tune on another machine of the same kind"));
    }
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free_bytes < needed_bytes {
        return Err(failure("the disk has too little space")
            .with("free", format!("{} MiB", free_bytes >> 20))
            .with("needed", format!("{} MiB", needed_bytes >> 20)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_missing_full_or_in_use_is_refused_with_the_cause() {
        let data = tempfile::tempdir().unwrap();
        let message = |name, bytes| {
            require_usable_directory(&data.path().join(name), bytes)
                .unwrap_err()
                .to_string()
        };
        let lock = File::create(data.path().join("lock")).unwrap();
        assert!(message("none", 0).contains("No such file"));
        assert!(message("", u64::MAX).contains("too little space"));
        lock.lock().unwrap();
        assert!(message("", 0).contains("a node uses"));
    }

    #[test]
    fn only_an_explicit_core_list_pins_shards() {
        assert_eq!(
            (parse_core_list("0,2-4"), parse_core_list("anywhere:2")),
            (vec![0, 2, 3, 4], vec![])
        );
    }
}
