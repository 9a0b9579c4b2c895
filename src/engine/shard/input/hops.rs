//! Client frames that hopped to another shard of the node, and the answers that came back.

use crate::limits::HOP_BYTES_MAX;
use crate::shard::links::address::ConnectionId;
use crate::shard::links::crossing::Crossing;
use crate::shard::links::message::Taken;
use margay_types::ShardId;
use std::collections::{BTreeMap, BTreeSet};

/// What a shard knows about its siblings.
#[derive(Debug)]
pub(crate) struct Siblings {
    /// The siblings that serve.
    pub(super) ready: BTreeSet<ShardId>,
    /// The shards to which frames of each connection have hopped. They are informed when it closes.
    pub(super) hopped: BTreeMap<ConnectionId, BTreeSet<ShardId>>,
    /// Bytes of frames that hopped to a shard and were not taken there yet.
    pub(super) requests: Crossing,
    /// Bytes that were taken here but not reported yet, by the shard that sent them.
    pub(super) taken: BTreeMap<ShardId, Taken>,
    /// The number of requests that arrived through another shard.
    pub(super) hopped_requests: u64,
}

impl Default for Siblings {
    fn default() -> Self {
        Self {
            ready: BTreeSet::new(),
            hopped: BTreeMap::new(),
            requests: Crossing::new(HOP_BYTES_MAX),
            taken: BTreeMap::new(),
            hopped_requests: 0,
        }
    }
}

impl Siblings {
    /// The number of requests that arrived through another shard.
    pub(crate) fn hopped_requests(&self) -> u64 {
        self.hopped_requests
    }
}
