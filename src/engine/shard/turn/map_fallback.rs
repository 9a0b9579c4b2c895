//! While shard 0 is busy or hangs, its siblings tell clients the map and the name of the cluster.
//!
//! ```text
//!   request ──> held ── Knock ──> shard 0 ── Present ──> the request hops, and gets a confirmed map
//!                └── no word in time ──> answered here, from a copy that is marked as unconfirmed
//! ```
//!
//! A request is held before it hops, so that only one shard answers it. The copy names no leaders: members tell them.
//! At most one knock and one copy are under way for each sibling, and nothing is sent while nothing changes.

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
use margay_wire::frame::{AnyFrame, AnyKind};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bytes of the requests that a shard holds. Further ones hop at once.
/// Test: `so_many_bytes_are_held_and_none_of_a_closed_connection`.
const HELD_BYTES_MAX: usize = 32 << 10;

/// How long shard 0 may take to answer a knock.
const PING_TIMEOUT_TICKS: u64 = 20;

/// The least time between two copies. Each takes work for every group of the cluster.
const MAP_COPY_TICKS: u64 = 5 * HOUSEKEEPING_TICKS;

/// What a shard needs to answer in place of shard 0.
#[derive(Debug, Default)]
pub(crate) struct MapFallback {
    /// On shard 0: the version of each sibling's copy, unless another copy is on its way there.
    versions: BTreeMap<ShardId, Index>,
    copy: Option<Arc<ClusterMap>>,
    /// The tick of the knock that shard 0 has not answered.
    ping_tick: Option<u64>,
    held: Vec<(Requester, Vec<u8>)>,
    /// Includes the frames of connections that have closed since.
    held_bytes: usize,
    /// Those who get the copy, which is encoded once for each form.
    due: BTreeMap<MapFields, Vec<Requester>>,
}

impl MapFallback {
    /// A sibling has this version of the map, and can take another.
    pub(crate) fn on_copied(&mut self, sibling: ShardId, version: Index) {
        self.versions.insert(sibling, version);
    }

    /// A request that hopped after its connection had closed would leave state behind on shard 0.
    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.held.retain(|(to, _)| to.connection != connection);
    }

    /// A held request for the map has passed all checks.
    pub(crate) fn on_map(&mut self, to: Requester, fields: MapFields) {
        self.due.entry(fields).or_default().push(to);
    }

    fn try_hold(&mut self, to: Requester, bytes: &[u8]) -> bool {
        let has_capacity = self.held_bytes + bytes.len() <= HELD_BYTES_MAX;
        if has_capacity {
            self.held_bytes += bytes.len();
            self.held.push((to, bytes.to_vec()));
        }
        has_capacity
    }

    /// The copy, if shard 0 has not answered the knock in time. The shard then handles the held requests itself.
    pub(crate) fn copy_if_overdue(&self, tick: u64) -> Option<Arc<ClusterMap>> {
        let is_overdue = self
            .ping_tick
            .is_some_and(|it| it + PING_TIMEOUT_TICKS <= tick);
        self.copy.clone().filter(|_| is_overdue)
    }

    /// Answers the requests for the map that have passed all checks.
    pub(crate) fn answer_from<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        copy: &ClusterMap,
    ) {
        for (fields, to) in std::mem::take(&mut self.due) {
            cluster_map::send_map(context, &to, copy, fields);
        }
    }

    pub(crate) fn take_held(&mut self) -> Vec<(Requester, Vec<u8>)> {
        self.held_bytes = 0;
        std::mem::take(&mut self.held)
    }

    /// Holds a frame that is about to hop, if this shard could answer it. Returns whether it does.
    pub(crate) fn hold_for_first<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        connection: ConnectionId,
        frame: &AnyFrame<'_>,
        bytes: &[u8],
    ) -> bool {
        let to = Requester {
            connection,
            request: frame.request,
            purpose: Purpose::Output,
        };
        let is_held = matches!(frame.kind, AnyKind::Map | AnyKind::NodeInfo)
            && self.copy.is_some()
            && self.try_hold(to, bytes);
        if is_held && self.ping_tick.is_none() {
            self.ping_tick = Some(context.alarms.tick());
            context.send_sibling(ShardId::FIRST, SiblingMessage(SiblingPayload::Ping));
        }
        is_held
    }

    /// Shard 0 has answered the knock.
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

    pub(crate) fn on_map_copy<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        copy: Arc<ClusterMap>,
    ) {
        let message = SiblingPayload::MapCopied(copy.map.version);
        self.copy = Some(copy);
        context.send_sibling(ShardId::FIRST, SiblingMessage(message));
    }

    /// Periodic: shard 0 renews the copies of its siblings.
    pub(crate) fn copy_map<S: Environment>(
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
    fn so_many_bytes_are_held_and_none_of_a_closed_connection() {
        let [stays, closes] = [1, 2].map(|number| Requester {
            connection: ConnectionId {
                shard: ShardId::new(1),
                number,
            },
            request: number,
            purpose: Purpose::Output,
        });
        let (mut stand_in, half) = (MapFallback::default(), vec![0; HELD_BYTES_MAX / 2]);
        assert!(stand_in.try_hold(stays, &half) && stand_in.try_hold(closes, &half));
        assert!(!stand_in.try_hold(stays, &[0]));
        stand_in.on_closed(closes.connection);
        assert!(stand_in.take_held().iter().map(|it| it.0.request).eq([1]));
        assert!(stand_in.try_hold(stays, &half));
    }
}
