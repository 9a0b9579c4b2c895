//! Finalizes upgrades, by raising the *rules* (the cluster version) and the versions of the state machines. Group 0,
//! the metadata group, stores these versions, and this file passes them on to all shards.
//!
//! Before a shard writes a log record of a newer version, the format of the node's manifest file must be raised too.
//! From then on, older binaries refuse the data directory. `replica::versions` describes the whole procedure, and
//! upgrades the other groups.

use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::versions::Versions;
use crate::shard::parts::{Environment, Requester, SiblingMessage, SiblingPayload};
use crate::shard::replica::versions::adopt;
use crate::shard::replica::{Groups, ShardContext, shapes};
use margay_raft::EntryKind;
use margay_types::{GroupId, NodeId, Rules, ShardId};
use margay_wire::admin::system::{Directory, MachineVersions, MachinesRaise};
use margay_wire::admin::{Raise, Upgrade, UpgradeRequest};
use margay_wire::refusal::Refusal;

/// Adopts the versions that are in force in the local replica of group 0, and sends them to the other shards. Called
/// after that replica has applied entries.
pub(crate) fn learn_versions<S: Environment>(groups: &mut Groups, context: &mut ShardContext<S>) {
    let Some(system) = groups.get(&GroupId::SYSTEM) else {
        return;
    };
    let rules = system.machine.host.rules();
    let machines = SystemGroup::of(groups, context)
        .ask(&MachineVersions)
        .unwrap_or_default();
    let versions = Versions::new(rules, machines);
    // Ignore older versions. A new replica of group 0 starts with the versions with which the group was created.
    if *context.versions != versions && !versions.is_older_than(&context.versions) {
        context.notify_siblings(|| SiblingPayload::Versions(versions.clone()));
        adopt(groups, context, versions);
    }
}

/// Starts to write the manifest in a newer format, if one has been requested. Only shard 0 writes the manifest. Other
/// shards forward the request to it, and are notified when the write is durable.
pub(crate) fn raise_format<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    manifest: &mut Manifest<S::Disk>,
) {
    let Some(wanted) = system.context.format.take_wanted() else {
        return;
    };
    if system.context.facts.shard != ShardId::FIRST {
        let message = SiblingMessage(SiblingPayload::RaiseFormat(wanted));
        system.context.send_sibling(ShardId::FIRST, message);
        return;
    }
    if !manifest.try_write_in_format(system, wanted, |_| ()) {
        // Another write is in progress, so keep the request for a later call.
        system.context.format.want(wanted);
    }
}

/// Handles another shard's request for the manifest format `wanted`. If the manifest already has that format, the other
/// shards are notified at once.
pub(crate) fn on_format_wanted<S: Environment>(context: &mut ShardContext<S>, wanted: u16) {
    let written = context.format.written();
    if written >= wanted {
        context.notify_siblings(|| SiblingPayload::FormatRaised(written));
    }
    context.format.want(wanted);
}

/// Returns the number of replicas on this shard whose versions are older than those in force in the cluster.
pub(crate) fn count_behind<S: Environment>(groups: &Groups, context: &ShardContext<S>) -> u32 {
    let behind = groups.values();
    let behind = behind.filter(|group| group.has_outdated_versions(context));
    u32::try_from(behind.count()).unwrap_or(u32::MAX)
}

/// Answers an operator with the versions that this node supports, and the rules that are in force. `blocking_nodes`
/// lists the nodes that prevent an upgrade.
pub(crate) fn answer<S: Environment>(
    context: &mut ShardContext<S>,
    to: Requester,
    groups_behind: u32,
    blocking_nodes: Vec<NodeId>,
) -> Result<(), Refusal> {
    if context.cluster.is_zero() {
        return Err(Refusal::NotFormed);
    }
    let answer = Upgrade {
        node: context.node,
        binary: context.facts.version.clone(),
        rules_newest: Rules::NEWEST,
        rules_in_force: context.rules(),
        machines: context.machine_offers(),
        groups_behind,
        lacking: blocking_nodes,
    };
    context.send_answer::<UpgradeRequest>(to, &answer)
}

/// Takes one step of an upgrade on the leader of group 0. The first step raises the rules. A repeated request then
/// raises the versions of the machines.
///
/// Returns the nodes that prevent the upgrade, because they do not support the rules or are not connected. Nodes that
/// the request lists in `without` are ignored.
///
/// Fails with `BadRequest` if this binary cannot upgrade a machine to the requested version. In place of a machine's
/// name, the request may give the fingerprint of its *shape* (its serialised types).
pub(crate) fn raise<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    raise: &Raise,
) -> Result<Vec<NodeId>, Refusal> {
    system.require_leader()?;
    let nodes = system.ask(&Directory)?.nodes;
    let own = system.context.node;
    let blocking_nodes = nodes.iter().map(|node| node.node).filter(|node| {
        *node != own
            && !raise.without.contains(node)
            && system.context.peers.newest_rules_of(*node) < Some(raise.rules)
    });
    let blocking_nodes: Vec<NodeId> = blocking_nodes.collect();
    if !blocking_nodes.is_empty() || raise.rules > Rules::NEWEST {
        return Ok(blocking_nodes);
    }
    let is_supported = |(name, version): &(String, u32)| {
        let (context, registry) = (&*system.context, &system.context.registry);
        let is_fingerprint = || {
            registry
                .names()
                .any(|it| shapes::fingerprint(registry, it).as_ref() == Some(name))
        };
        let is_offered = registry
            .versions(name)
            .is_ok_and(|(_, newest)| *version <= newest);
        (is_offered && shapes::upgrade_obstacles(context, name, *version).is_empty())
            || is_fingerprint()
    };
    if !raise.machines.iter().all(is_supported) {
        return Err(Refusal::BadRequest);
    }
    let (group, context) = system.advance_and_get()?;
    // Group 0 has a state machine too. Its version is the same number as the cluster version.
    let version = u32::from(raise.rules.number());
    if let Some(settings) = group.machine.host.raised_settings(raise.rules, version) {
        if context.format.request(raise.rules)
            && let Some(mut leader) = group.as_leader()
            && !leader.has_pending_housekeeping()
        {
            leader.append_housekeeping(context, EntryKind::Settings, &settings);
        }
        return Ok(Vec::new());
    }
    let is_in_force =
        |(name, version): &(String, u32)| context.versions.version_of(name) >= Some(*version);
    if !raise.machines.iter().all(is_in_force) {
        let machines = raise.machines.clone();
        system.propose(None, &MachinesRaise { machines })?;
    }
    Ok(Vec::new())
}
