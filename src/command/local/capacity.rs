//! Determines how many shards a node can run, given the free disk space and the limit of open files. A *shard* is a
//! thread with a log of its own. A starting node and `margay check` both use this code.

use super::placement::{PlacementError, placements};
use crate::terminal::counted;
use margay_engine::codes::Code;
use margay_node::config::{Config, Cores};
use margay_node::runtime::host::copy_on_write::log_files;
use margay_node::runtime::resource_limits::{descriptor_shares_reserving, raise_limits};
use margay_node::runtime::{HostCores, ShardPlacement};
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path};

/// The shards that a node will run, within the limits of its host.
pub(crate) struct ShardPlan {
    pub(crate) shards: Vec<ShardPlacement>,
    /// A message for the user if a limit of the host has reduced the number of shards. This happens only with
    /// `shards.cores = auto`.
    pub(crate) reduction_notice: Option<String>,
    /// The error to report if the disk is too small for the logs that the node's first start must create.
    pub(crate) disk_error: Option<PlacementError>,
}

impl ShardPlan {
    /// Plans the shards. If the data directory already has its logs, `fixed_count` is its number of shards. That number
    /// is then kept, even if the disk is full.
    pub(crate) fn new(
        config: &Config,
        host: &HostCores,
        fixed_count: Option<usize>,
    ) -> Result<Self, PlacementError> {
        let mut plan = Self {
            shards: placements(&config.cores, host, fixed_count)?,
            reduction_notice: None,
            disk_error: None,
        };
        if fixed_count.is_some() {
            return Ok(plan);
        }
        let log = config.log.options();
        let available = |count| available_bytes(&config.data, count).unwrap_or(u64::MAX);
        if config.cores == Cores::Auto {
            let (limits, reserved) = (raise_limits(), config.http_descriptors());
            plan.limit_shards("the limit of open files", |count| {
                descriptor_shares_reserving(limits, count, reserved).is_ok()
            });
            // The empty logs may take half of the free space, which leaves the other half for data.
            plan.limit_shards("the free disk space", |count| {
                count as u64 * log.empty_log_bytes() <= available(count) / 2
            });
        }
        let needed_bytes = plan.shards.len() as u64 * log.disk_bytes_min();
        let free_bytes = available(plan.shards.len());
        plan.disk_error = (needed_bytes > free_bytes).then(|| PlacementError {
            code: Code::DiskTooSmall,
            reason: format!(
                "for {}, {} MiB are needed, and only {} MiB are free",
                counted(plan.shards.len(), "shard"),
                needed_bytes >> 20,
                free_bytes >> 20
            ),
            remedy: "name fewer --cores, lower log.segment_bytes, or use a larger disk".to_owned(),
        });
        Ok(plan)
    }

    /// Reduces the number of shards to the highest count for which `fits` is true, but not below one. If that removes
    /// shards, stores a message that names `cause`.
    fn limit_shards(&mut self, cause: &str, fits: impl Fn(usize) -> bool) {
        let count = (1..=self.shards.len()).rfind(|it| fits(*it)).unwrap_or(1);
        if count < self.shards.len() {
            self.shards.truncate(count);
            self.reduction_notice = Some(format!(
                "`auto` takes only {} because of {cause}, and the directory keeps that number; --cores sets another",
                counted(count, "shard")
            ));
        }
    }
}

/// Returns the disk space that is available for new logs, if it is known. Log files left by an interrupted first start
/// count as available, because they are removed before the logs are created.
fn available_bytes(data: &Path, log_count: usize) -> Option<u64> {
    let data = path::absolute(data).ok()?;
    let disk = data
        .ancestors()
        .find_map(|it| rustix::fs::statvfs(it).ok())?;
    let leftover_blocks: u64 = log_files(&data, log_count)
        .flat_map(|it| it.metadata())
        .map(|it| it.blocks())
        .sum();
    // A file system without a size, such as ramfs, reports no blocks at all.
    (disk.f_blocks > 0).then(|| {
        disk.f_bavail
            .saturating_mul(disk.f_frsize)
            .saturating_add(leftover_blocks * 512)
    })
}
