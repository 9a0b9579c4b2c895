//! Builds and sends the cluster map, from which clients learn the nodes, the keyspaces, and the leader of each group.
//!
//! Group 0 (the metadata group) knows the nodes, the keyspaces and the members of the groups. It does not know the
//! leaders. Those are gathered from all shards of this node, each of which knows the leaders of its own replicas.

use crate::limits::NOT_READY_RETRY_MS;
use crate::shard::control::SystemGroup;
use crate::shard::parts::requests::requester::{Freshness, Purpose};
use crate::shard::parts::{Environment, Outbox, Requester};
use crate::shard::replica::{Groups, ShardContext};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::system::{Directory, DirectoryAnswer, DirectoryGroup, SpreadKeyspaces};
use margay_wire::admin::{ClusterMap, LeaderHint, Map, MapFields, MapGroup};
use margay_wire::client::{OUTPUT_BYTES_MAX, ResponseHead, write_done};
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

/// Starts to answer a request for the map. The answer is sent later.
///
/// The local replica of group 0 first tries to catch up with its leader, which *confirms* that its state is current. If
/// that fails, the map is built from the local state anyway, and is marked as unconfirmed.
pub(crate) fn begin_map_request<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    to: Requester,
    fields: MapFields,
) -> Result<(), Refusal> {
    let purpose = Purpose::Map(fields, Freshness::Unconfirmed);
    let (group, context) = system.advance_and_get()?;
    group.on_map_request(context, Requester { purpose, ..to });
    Ok(())
}

/// Completes `map` with further facts from group 0 and from this shard, and sends it to the requesters in `to`. Each
/// gets the fields that it asked for.
pub(crate) fn send_maps<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    to: &[Requester],
    map: Map,
) -> Result<(), Refusal> {
    let mut map = ClusterMap::from(map);
    map.slots = system.ask(&SpreadKeyspaces)?;
    map.history = system.replica().map(|it| it.applied_revision().history);
    let peers = &system.context.peers;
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
        send_map(system.context, &to, &map, fields);
    }
    Ok(())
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
