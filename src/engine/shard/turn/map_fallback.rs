//! Lets the other shards of a node answer requests for the cluster map and for the node's identity while shard 0 is
//! busy or hangs.
//!
//! The *map* tells clients where the groups are. Only shard 0 can produce it, so a hung shard 0 would keep clients from
//! finding the groups on healthy shards. Shard 0 therefore sends each *sibling* (other shard) a copy of the map.
//!
//! A sibling that receives such a request *holds* it, and sends shard 0 a `Ping`:
//!
//! * If the `Pong` arrives in time, the sibling forwards the request to shard 0.
//! * Otherwise the sibling answers the request itself. It uses its copy of the map, which is marked as unconfirmed.
//!
//! Holding the request ensures that only one shard answers it. The copy names no leaders, because clients can learn
//! them from the members of each group. At most one ping and one copy are in flight for each sibling. A copy is
//! replaced only after the cluster's metadata has changed.

use crate::limits::HOUSEKEEPING_TICKS;
use crate::shard::control::{SystemGroup, cluster_map};
use crate::shard::parts::requests::requester::Purpose;
use crate::shard::parts::{ConnectionId, Environment, Requester, SiblingMessage, SiblingPayload};
use crate::shard::replica::ShardContext;
use crate::shard::turn::input::forwarding::Siblings;
use margay_types::{Index, ShardId};
use margay_wire::admin::system::SpreadKeyspaces;
use margay_wire::admin::{ClusterMap, MapFields};
use margay_wire::client::ResponseHead;
use margay_wire::frame::{Frame, FrameKind};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum total size of the requests that a shard holds. Further requests are forwarded immediately.
/// Test: `held_bytes_are_limited_and_closed_connections_are_dropped`.
const HELD_BYTES_MAX: usize = 32 << 10;

/// The time, in ticks of 10 ms, within which shard 0 must answer a ping.
const PING_TIMEOUT_TICKS: u64 = 20;

/// The minimum time between two copies of the map, in ticks. Building a copy takes work for every group of the cluster.
const MAP_COPY_TICKS: u64 = 5 * HOUSEKEEPING_TICKS;

/// The state of the fallback on one shard. Shard 0 uses `versions`, and the siblings use the other fields.
#[derive(Debug, Default)]
pub(crate) struct MapFallback {
    /// On shard 0: the version of each sibling's copy. A sibling has no entry while a new copy is in flight to it.
    versions: BTreeMap<ShardId, Index>,
    copy: Option<Arc<ClusterMap>>,
    /// The tick at which the unanswered ping was sent, if there is such a ping.
    ping_tick: Option<u64>,
    /// The frames that wait for shard 0 to answer the ping, with their requesters.
    held: Vec<(Requester, Vec<u8>)>,
    /// The total size of the held frames. It still includes the frames that were dropped because their connections
    /// closed.
    held_bytes: usize,
    /// The requesters that will be answered from the copy, grouped by the optional fields of the map that they
    /// requested. The copy is encoded once for each set of fields.
    queued: BTreeMap<MapFields, Vec<Requester>>,
}

impl MapFallback {
    /// Records on shard 0 that a sibling has this version of the map, and is ready for another copy.
    pub(crate) fn on_copy_acknowledged(&mut self, sibling: ShardId, version: Index) {
        self.versions.insert(sibling, version);
    }

    /// Drops the held requests of a closed connection. Forwarding them later would leave state for that connection on
    /// shard 0.
    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.held.retain(|(to, _)| to.connection != connection);
    }

    /// Queues a request for the map, to be answered by `answer_from`. Called when this shard handles a held request
    /// itself, after the request has passed the access checks.
    pub(crate) fn queue_map_request(&mut self, to: Requester, fields: MapFields) {
        self.queued.entry(fields).or_default().push(to);
    }

    fn try_hold(&mut self, to: Requester, bytes: &[u8]) -> bool {
        let has_capacity = self.held_bytes + bytes.len() <= HELD_BYTES_MAX;
        if has_capacity {
            self.held_bytes += bytes.len();
            self.held.push((to, bytes.to_vec()));
        }
        has_capacity
    }

    /// Returns the copy of the map if shard 0 has not answered the ping in time. The caller then handles the held
    /// requests on this shard.
    pub(crate) fn copy_if_overdue(&self, tick: u64) -> Option<Arc<ClusterMap>> {
        let is_overdue = self
            .ping_tick
            .is_some_and(|it| it + PING_TIMEOUT_TICKS <= tick);
        self.copy.clone().filter(|_| is_overdue)
    }

    /// Answers the queued requests for the map from `copy`.
    pub(crate) fn answer_from<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        copy: &ClusterMap,
    ) {
        for (fields, to) in std::mem::take(&mut self.queued) {
            cluster_map::send_map(context, &to, copy, fields);
        }
    }

    pub(crate) fn take_held(&mut self) -> Vec<(Requester, Vec<u8>)> {
        self.held_bytes = 0;
        std::mem::take(&mut self.held)
    }

    /// Holds a request for the map or for the node's identity, and makes sure that a ping to shard 0 is in flight.
    ///
    /// Returns `false` if the caller must forward the frame instead. That is the case for other kinds of frames, if
    /// this shard has no copy of the map, or if `HELD_BYTES_MAX` would be exceeded.
    pub(crate) fn hold_and_ping<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        connection: ConnectionId,
        frame: &Frame<'_>,
        bytes: &[u8],
    ) -> bool {
        let to = Requester {
            connection,
            request: frame.request,
            purpose: Purpose::Output,
        };
        let is_held = matches!(frame.kind, FrameKind::Map | FrameKind::NodeInfo)
            && self.copy.is_some()
            && self.try_hold(to, bytes);
        if is_held && self.ping_tick.is_none() {
            self.ping_tick = Some(context.alarms.tick());
            context.send_sibling(ShardId::FIRST, SiblingMessage(SiblingPayload::Ping));
        }
        is_held
    }

    /// Forwards the held requests to shard 0, which has answered the ping.
    pub(crate) fn on_pong<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        siblings: &mut Siblings,
    ) {
        self.ping_tick = None;
        for (to, bytes) in self.take_held() {
            if let Err(refusal) = siblings.forward_to(context, ShardId::FIRST, to.connection, bytes)
            {
                context.refuse(to, ResponseHead::default(), &refusal);
            }
        }
    }

    /// Stores a copy of the map that shard 0 has sent, and acknowledges it.
    pub(crate) fn on_map_copy<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        copy: Arc<ClusterMap>,
    ) {
        let message = SiblingPayload::MapCopied(copy.map.version);
        self.copy = Some(copy);
        context.send_sibling(ShardId::FIRST, SiblingMessage(message));
    }

    /// Sends a new copy of the map to each sibling whose copy is outdated. Called periodically, and has an effect only
    /// on shard 0.
    pub(crate) fn send_map_copies<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
    ) -> Result<(), Refusal> {
        if !system.context.alarms.tick().is_multiple_of(MAP_COPY_TICKS) {
            return Ok(());
        }
        let Some(group) = system.replica() else {
            return Ok(());
        };
        let version = group.applied_revision().flat();
        if self.versions.values().all(|it| *it >= version) {
            return Ok(());
        }
        let mut copy = ClusterMap::from(cluster_map::map(system, &BTreeMap::new())?);
        (copy.slots, copy.is_unconfirmed) = (system.ask(&SpreadKeyspaces)?, true);
        let copy = Arc::new(copy);
        for (shard, _) in self.versions.extract_if(.., |_, it| *it < version) {
            let message = SiblingPayload::MapCopy(Arc::clone(&copy));
            system.context.send_sibling(shard, SiblingMessage(message));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_bytes_are_limited_and_closed_connections_are_dropped() {
        let [stays, closes] = [1, 2].map(|number| Requester {
            connection: ConnectionId {
                shard: ShardId::new(1),
                number,
            },
            request: number,
            purpose: Purpose::Output,
        });
        let (mut fallback, half) = (MapFallback::default(), vec![0; HELD_BYTES_MAX / 2]);
        assert!(fallback.try_hold(stays, &half) && fallback.try_hold(closes, &half));
        assert!(!fallback.try_hold(stays, &[0]));
        fallback.on_closed(closes.connection);
        assert!(fallback.take_held().iter().map(|it| it.0.request).eq([1]));
        assert!(fallback.try_hold(stays, &half));
    }
}
