//! The state of a node at one moment, as its HTTP thread knows it. Health probes and metrics are computed from a
//! snapshot.
//!
//! The HTTP thread regularly polls each shard (a core of the node) for a *sample*, a copy of its counters. For metrics,
//! it also requests an *inventory*, which has totals over the shard's replicas.

use crate::runtime::host::usage::Usage;
use margay_engine::limits::monitor::{METRICS_KEYSPACES_MAX, SHARD_POLLS_MISSED_MAX};
use margay_engine::shard::{Counts, Inventory, KeyspaceInventory, ShardSample};

/// The HTTP thread's view of one shard.
#[derive(Clone, Debug, Default)]
pub(super) struct ShardView {
    /// The shard's latest sample. `None` until the shard has recovered its log and answered a poll.
    pub(super) sample: Option<ShardSample>,
    /// The number of poll intervals without an answer since the latest sample. Before the first sample, the count
    /// starts when the shard has recovered its log. So a shard that hangs before its first answer is noticed too.
    ///
    /// Intervals are counted instead of measuring the time, so that no shard appears to hang after the whole process
    /// was suspended.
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

/// The state of a node at one moment, from which its health probes and metrics are computed.
#[derive(Debug, Default)]
pub struct Snapshot {
    pub(super) shards: Vec<ShardView>,
    /// The counters, summed over all shards. A shard that hangs contributes its latest values, so that no counter
    /// decreases.
    pub(super) counts: Counts,
    /// The inventory, summed over the shards that answered in time. It is empty unless the snapshot was taken for
    /// metrics.
    pub(super) inventory: Inventory,
    /// The number of groups that each shard leads, for the shards that are included in `inventory`.
    pub(super) leaders_by_shard: Vec<(margay_types::ShardId, u64)>,
    /// The disk space, and the processor time and memory of the process.
    pub(super) usage: Usage,
    pub(super) up_seconds: f64,
    /// The maximum number of client connections per shard.
    pub(super) clients_max: usize,
    /// The number of connections that failed because of TLS, summed over all shards.
    pub(super) tls_refusals: u64,
    /// The number of connections that were closed because of a damaged or invalid frame, summed over all shards.
    pub(super) broken_frames: u64,
}

impl Snapshot {
    pub(super) fn samples(&self) -> impl Iterator<Item = &ShardSample> {
        self.shards.iter().filter_map(|shard| shard.sample.as_ref())
    }

    /// Returns the sample of shard 0. Some fields, such as the list of other nodes, are filled in only by that shard.
    pub(super) fn shard_0_sample(&self) -> Option<&ShardSample> {
        self.shards.first()?.sample.as_ref()
    }

    /// Returns the keyspaces (named sets of groups) that get their own series in the metrics. These are the
    /// `METRICS_KEYSPACES_MAX` keyspaces that are closest to one of their limits.
    pub(super) fn keyspaces(&self) -> Vec<(&String, &KeyspaceInventory)> {
        let mut keyspaces: Vec<_> = self.inventory.keyspaces.iter().collect();
        let ratio = |keyspace: &KeyspaceInventory| keyspace.ratio.unwrap_or_default();
        keyspaces.sort_by(|(_, one), (_, other)| ratio(other).total_cmp(&ratio(one)));
        keyspaces.truncate(METRICS_KEYSPACES_MAX);
        keyspaces
    }
}
