//! All that is known of a node at one moment. Probes and metrics are functions of it.

use crate::runtime::host::usage::Usage;
use margay_engine::limits::monitor::{METRICS_KEYSPACES_MAX, SHARD_POLLS_MISSED_MAX};
use margay_engine::shard::{Counts, Inventory, KeyspaceInventory, ShardSample};

/// What is known of one shard.
#[derive(Clone, Debug, Default)]
pub(super) struct ShardView {
    /// Its last answer. `None` until it has read its log.
    pub(super) sample: Option<ShardSample>,
    /// The pauses since then, or since it has read its log: it may hang before its first answer. They are counted and
    /// not timed, so that a process that was suspended blames no shard.
    pub(super) missed_polls: u32,
}

impl ShardView {
    pub(super) fn is_recovering(&self) -> bool {
        self.sample.is_none() && !self.is_hanging()
    }

    pub(super) fn is_hanging(&self) -> bool {
        self.missed_polls >= SHARD_POLLS_MISSED_MAX
    }

    pub(super) fn is_serving(&self) -> bool {
        !self.is_recovering() && !self.is_hanging()
    }
}

/// The state of a node.
#[derive(Debug, Default)]
pub struct Snapshot {
    pub(super) shards: Vec<ShardView>,
    /// Of all shards. One that hangs is in it with its last numbers, so that no counter goes back.
    pub(super) counts: Counts,
    /// Of the shards that have answered. Empty except for metrics.
    pub(super) inventory: Inventory,
    /// Of the shards that are in the inventory.
    pub(super) leaders_by_shard: Vec<(margay_types::ShardId, u64)>,
    pub(super) usage: Usage,
    pub(super) up_seconds: f64,
    /// Of each shard.
    pub(super) clients_max: usize,
    pub(super) tls_refusals: u64,
    pub(super) broken_frames: u64,
}

impl Snapshot {
    pub(super) fn samples(&self) -> impl Iterator<Item = &ShardSample> {
        self.shards.iter().filter_map(|shard| shard.sample.as_ref())
    }

    /// The pulse of the first shard, which knows most about the cluster.
    pub(super) fn first_sample(&self) -> Option<&ShardSample> {
        self.shards.first()?.sample.as_ref()
    }

    /// The keyspaces that have series of their own.
    pub(super) fn keyspaces(&self) -> Vec<(&String, &KeyspaceInventory)> {
        let mut keyspaces: Vec<_> = self.inventory.keyspaces.iter().collect();
        let ratio = |keyspace: &KeyspaceInventory| keyspace.ratio.unwrap_or_default();
        keyspaces.sort_by(|(_, one), (_, other)| ratio(other).total_cmp(&ratio(one)));
        keyspaces.truncate(METRICS_KEYSPACES_MAX);
        keyspaces
    }
}
