//! Builds and sends the cluster map, from which clients learn the nodes, the keyspaces, and the leader of each group.
//!
//! Group 0 (the metadata group) knows the nodes, the keyspaces and the members of the groups. It does not know the
//! leaders. Those are gathered from all shards of this node, each of which knows the leaders of its own replicas.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::requests::requester::{Freshness, Purpose};
use crate::shard::parts::{Environment, Outbox, Requester};
use crate::shard::replica::{Groups, ShardContext};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::system::{Directory, DirectoryAnswer, DirectoryGroup, SpreadKeyspaces};
use margay_wire::admin::{ClusterMap, LeaderHint, Map, MapFields, MapGroup};
use margay_wire::client::{OUTPUT_BYTES_MAX, ResponseHead, write_done};
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

/// The longest time for which a built map is sent again, in ticks of 10 ms.
/// Test: `a_map_is_reused_briefly_and_only_while_its_inputs_are_unchanged`.
const MAP_REUSE_TICKS: u64 = 10;

/// Starts to answer a request for the map. The answer is sent later.
///
/// The local replica of group 0 first tries to catch up with its leader, which *confirms* that its state is current. If
/// that fails, the map is built from the local state anyway, and is marked as unconfirmed.
///
/// A sole voter that listens after a restart refuses instead. It has not yet applied the end of its log, so its map
/// could lack keyspaces that exist.
pub(crate) fn begin_map_request<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    to: Requester,
    fields: MapFields,
) -> Result<(), Refusal> {
    let purpose = Purpose::Map(fields, Freshness::Unconfirmed);
    let (group, context) = system.advance_and_get()?;
    if group.replica.is_listening() {
        return Err(NOT_READY);
    }
    group.on_map_request(context, Requester { purpose, ..to });
    Ok(())
}

/// The most recently built map, which shard 0 sends again while it is current.
///
/// Building a map takes a query to every shard, and work for every group. A crowd of new clients would keep shard 0
/// busy with that. A map is current as long as group 0 and the leaders known to shard 0 are unchanged, but for at most
/// `MAP_REUSE_TICKS`. So only the leaders that other shards know can be out of date, which costs a client one redirect.
#[derive(Debug, Default)]
pub(crate) struct MapCache(Option<(ClusterMap, MapInputs)>);

/// The inputs of a map that shard 0 can check without asking the other shards.
#[derive(Debug)]
struct MapInputs {
    tick: u64,
    /// The applied revision of group 0.
    version: Index,
    /// The leaders that shard 0 knows for its own groups.
    own_leaders: Vec<(GroupId, LeaderHint)>,
}

impl MapInputs {
    /// Returns whether a map that was built from these inputs may still be sent, given the inputs `now`.
    fn is_current_at(&self, now: &Self) -> bool {
        now.tick < self.tick + MAP_REUSE_TICKS
            && now.version == self.version
            && now.own_leaders == self.own_leaders
    }
}

impl MapCache {
    /// Sends the cached map to the requesters in `to`, if it is current. Returns whether it has done so.
    pub(crate) fn try_send<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        to: &[Requester],
    ) -> bool {
        let version = groups
            .get(&GroupId::SYSTEM)
            .map(|it| it.applied_revision().flat());
        let now = version.map(|version| MapInputs {
            tick: context.alarms.tick(),
            version,
            own_leaders: leader_hints(groups),
        });
        let Some((map, _)) = self
            .0
            .as_mut()
            .filter(|(_, then)| now.is_some_and(|now| then.is_current_at(&now)))
        else {
            return false;
        };
        send_maps(context, to, map);
        true
    }

    /// Builds the map with the `leaders` that all shards have reported, sends it to the requesters in `to`, and caches
    /// it.
    pub(crate) fn build_and_send<S: Environment>(
        &mut self,
        groups: &mut Groups,
        context: &mut ShardContext<S>,
        to: &[Requester],
        mut leaders: BTreeMap<GroupId, LeaderHint>,
    ) -> Result<(), Refusal> {
        // Shard 0 gave its own leaders before the other shards did, so they may have changed since.
        let own_leaders = leader_hints(groups);
        leaders.extend(own_leaders.iter().copied());
        let system = &mut SystemGroup::of(groups, context);
        let mut map = ClusterMap::from(map(system, &leaders)?);
        map.slots = system.ask(&SpreadKeyspaces)?;
        map.history = system.replica().map(|it| it.applied_revision().history);
        send_maps(context, to, &mut map);
        let (tick, version) = (context.alarms.tick(), map.map.version);
        self.0 = Some((
            map,
            MapInputs {
                tick,
                version,
                own_leaders,
            },
        ));
        Ok(())
    }
}

/// Sends `map` to the requesters in `to`. Each gets the fields that it asked for, and the flags that say how far the
/// map can be trusted at this moment.
fn send_maps<S: Environment>(
    context: &mut ShardContext<S>,
    to: &[Requester],
    map: &mut ClusterMap,
) {
    let peers = &context.peers;
    map.misses_nodes = peers
        .addresses()
        .iter()
        .any(|it| peers.link_heard_tick(it.peer).is_none());
    let mut by_variant: BTreeMap<(MapFields, Freshness), Vec<Requester>> = BTreeMap::new();
    for to in to {
        if let Purpose::Map(fields, freshness) = to.purpose {
            by_variant.entry((fields, freshness)).or_default().push(*to);
        }
    }
    for ((fields, freshness), to) in by_variant.into_iter().rev() {
        map.is_unconfirmed = freshness == Freshness::Unconfirmed;
        send_map(context, &to, map, fields);
    }
}

/// Encodes `map` once with the given `fields`, and sends it to the requesters in `to`. A requester gets a refusal
/// instead if the map is too large, or if its connection cannot buffer the map at present.
pub(crate) fn send_map<S: Environment>(
    context: &mut ShardContext<S>,
    to: &[Requester],
    map: &ClusterMap,
    fields: MapFields,
) {
    let (mut output, mut frame, head) = (Vec::new(), Vec::new(), ResponseHead::default());
    let is_encoded = map.encode(&mut output, fields).is_ok();
    let fits = is_encoded && output.len() <= OUTPUT_BYTES_MAX;
    for to in to {
        if !fits {
            context.refuse(*to, head, &Refusal::OutputTooLarge);
        } else if context.outbox.has_capacity(to.connection, output.len()) {
            frame.clear();
            write_done(&mut frame, to.request, head, &output);
            context.send_client(to.connection, &frame);
        } else {
            let retry_after_ms = NOT_READY_RETRY_MS;
            context.refuse(*to, head, &Refusal::NotReady { retry_after_ms });
        }
    }
}

/// Builds the map from the state of the local replica of group 0, and from the given `leaders`.
pub(crate) fn map<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    leaders: &BTreeMap<GroupId, LeaderHint>,
) -> Result<Map, Refusal> {
    let directory: DirectoryAnswer = system.ask(&Directory)?;
    let group = system.advance_and_get()?.0;
    let applied = group.applied_revision();
    let members = group.machine.applied_configuration.1.members();
    let members: BTreeSet<NodeId> = members.map(|member| member.node).collect();
    let group_0 = DirectoryGroup {
        group: GroupId::SYSTEM,
        incarnation: u32::try_from(applied.history.recoveries().len()).unwrap_or(u32::MAX),
        members: members.into_iter().collect(),
    };
    // A node that was taken out of the cluster stays a member of its groups until its replicas are replaced. Omit such
    // a node from the members, because clients cannot reach it.
    let is_listed = |node: &NodeId| {
        let found = directory.nodes.binary_search_by_key(node, |it| it.node);
        found.is_ok()
    };
    let groups = std::iter::once(group_0).chain(directory.groups);
    let groups = groups.map(|entry| MapGroup {
        group: entry.group,
        incarnation: entry.incarnation,
        members: entry.members.into_iter().filter(is_listed).collect(),
        leader: leaders.get(&entry.group).copied(),
    });
    let groups = groups.collect();
    Ok(Map {
        cluster: system.context.cluster,
        version: applied.flat(),
        nodes: directory.nodes,
        keyspaces: directory.keyspaces,
        groups,
    })
}

/// Returns the leader of each group on this shard, as far as the local replica knows it.
pub(crate) fn leader_hints(groups: &Groups) -> Vec<(GroupId, LeaderHint)> {
    let hints = groups.iter().filter_map(|(id, group)| {
        let term = group.replica.term();
        let hint = |node| (id, LeaderHint { node, term });
        group.routing().leader_node().map(hint)
    });
    hints.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Term;

    fn inputs(tick: u64, version: u64, leader: u16) -> MapInputs {
        let hint = LeaderHint {
            node: NodeId::new(leader),
            term: Term::new(1),
        };
        MapInputs {
            tick,
            version: Index::new(version),
            own_leaders: vec![(GroupId::SYSTEM, hint)],
        }
    }

    #[test]
    fn a_map_is_reused_briefly_and_only_while_its_inputs_are_unchanged() {
        let built = inputs(50, 7, 1);
        assert!(built.is_current_at(&inputs(49 + MAP_REUSE_TICKS, 7, 1)));
        for changed in [
            inputs(50 + MAP_REUSE_TICKS, 7, 1),
            inputs(50, 8, 1),
            inputs(50, 7, 2),
        ] {
            assert!(!built.is_current_at(&changed), "{changed:?}");
        }
    }
}
