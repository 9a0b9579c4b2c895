//! The state of a node at one moment, as its HTTP thread knows it. Health probes and metrics are computed from a
//! snapshot.
//!
//! The HTTP thread regularly polls each shard (one of the node's per-core threads) for a *sample*, a copy of the
//! shard's counters. For metrics, it also requests an *inventory*, which has totals over the shard's replicas.

use crate::runtime::host::usage::Usage;
use margay_engine::limits::monitor::{METRICS_KEYSPACES_MAX, SHARD_POLLS_MISSED_MAX};
use margay_engine::shard::{Counts, Inventory, KeyspaceInventory, ShardSample};

/// The HTTP thread's view of one shard.
#[derive(Clone, Debug, Default)]
pub(super) struct ShardView {
    /// The shard's latest sample. `None` until the shard has recovered its log and answered a poll.
    pub(super) sample: Option<ShardSample>,
    /// The number of poll intervals without an answer since the latest sample. If there is no sample yet, counting
    /// starts when the shard has recovered its log.
    ///
    /// This is a count and not a duration, so that suspending the whole process does not make the shards appear to
    /// hang.
    pub(super) missed_polls: u32,
}

impl ShardView {
    /// Returns whether the shard is still starting: it has not answered yet, but does not count as hanging.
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
    /// The number of Raft groups that each shard leads, for the shards that are included in `inventory`.
    pub(super) leaders_by_shard: Vec<(margay_types::ShardId, u64)>,
    /// The disk space, and the CPU time and memory of the process. Empty if the latest measurement is too old.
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

    /// Returns the keyspaces (named sets of Raft groups) that get their own series in the metrics. The fullest
    /// keyspaces are chosen, at most `METRICS_KEYSPACES_MAX` of them. A keyspace's `ratio` says how close it is to its
    /// limit.
    pub(super) fn keyspaces(&self) -> Vec<(&String, &KeyspaceInventory)> {
        let mut keyspaces: Vec<_> = self.inventory.keyspaces.iter().collect();
        let ratio = |keyspace: &KeyspaceInventory| keyspace.ratio.unwrap_or_default();
        keyspaces.sort_by(|(_, one), (_, other)| ratio(other).total_cmp(&ratio(one)));
        keyspaces.truncate(METRICS_KEYSPACES_MAX);
        keyspaces
    }
}
