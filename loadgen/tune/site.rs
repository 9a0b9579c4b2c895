//! Describes the *site* at which `loadgen tune` runs its one server node. A site consists of a data directory on the
//! disk to tune for, and of the cores to use. The cores are divided between the node's shards (worker threads) and the
//! load generator.

use super::node_config::NodeConfig;
use crate::failure::{Exit, Failure};
use crate::host::cores::HostCores;
use crate::options::{Run, Tune};
use crate::plan::cores::list_text;
use crate::plan::nodes::{CORES_KEY, Setting};
use crate::servers::data_directory;
use crate::servers::processes::Processes;
use serde::Deserialize;
use serde_json::Value;

pub(super) struct Site {
    /// The user's options for the load, changed to start one node at this site.
    run: Run,
    host: HostCores,
}

/// The result of `margay check disk --measure`.
#[derive(Debug, Deserialize)]
pub(super) struct DiskRates {
    /// The durable writes per second.
    pub(super) iops: u64,
    pub(super) bandwidth_bytes: u64,
    /// Whether `iops` has stopped growing with the number of writers. Servers before 0.1.3 do not say so.
    pub(super) iops_is_limit: Option<bool>,
    /// Whether `bandwidth_bytes` has stopped growing with the number of writers.
    pub(super) bandwidth_is_limit: Option<bool>,
}

impl Site {
    /// Builds the site from the user's options and the node's `config`. Chooses the cores for the shards, unless one of
    /// those has set them. Fails if the data directory is in use or has too little space, or if the server rejects the
    /// settings.
    pub(super) fn inspect(options: &Tune, config: &NodeConfig) -> Result<Self, Failure> {
        let data = options.tuning.data.clone().or_else(|| config.data());
        let data = data.ok_or_else(|| {
            Failure::new(Exit::Usage, "--config names no data directory: give --data")
        })?;
        let (mut run, host) = (options.run.clone(), HostCores::detect()?);
        (run.spawn, run.nodes.parent) = (Some(1), Some(data.clone()));
        // With `auto` from the file, the shards would leave the generator too few cores.
        let inherited = config
            .speed_settings()
            .into_iter()
            .filter(|(key, value)| key != CORES_KEY || value != "auto");
        run.nodes.set.splice(..0, inherited);
        if run.nodes.cores_setting().is_none() {
            let cores = default_shard_cores(&host, &run);
            run.nodes
                .set
                .extend((!cores.is_empty()).then(|| (CORES_KEY.to_owned(), list_text(&cores))));
        }
        data_directory::require_usable(&data, run.nodes.shard_cores().len().max(1))?;
        let site = Self { run, host };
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

    /// Returns whether `shards.cores` is a list of cores.
    pub(super) fn is_pinned(&self) -> bool {
        !self.run.nodes.shard_cores().is_empty()
    }

    /// Calls `load` while the current thread, and the threads that `load` spawns, stay off the cores of the shards.
    pub(super) fn run_off_shard_cores<T>(&self, load: impl FnOnce() -> T) -> T {
        self.host.run_beside(&self.run.nodes.shard_cores(), load)
    }

    /// Measures the disk with `margay check disk`.
    pub(super) fn measure_disk(&self) -> Result<DiskRates, Failure> {
        let output =
            self.prepare_processes(&[])?
                .run_check(&["disk", "--measure", "-o", "json"])?;
        // The exit code is ignored, because it reflects the command's other checks and not the measurement.
        let message: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        DiskRates::deserialize(&message["measured"]).map_err(|_| {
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

/// Returns a physical core for each group of the load, as far as the generator's threads leave cores free.
fn default_shard_cores(host: &HostCores, run: &Run) -> Vec<usize> {
    let mut cores = match run.fixed_threads() {
        Some(threads) if host.isolated().is_empty() => {
            host.free(&[]).into_iter().skip(threads as usize).collect()
        }
        Some(_) | None => host.for_shards(1),
    };
    cores.truncate(run.fixed_groups().map_or(usize::MAX, |it| it as usize));
    cores
}
