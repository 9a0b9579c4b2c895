//! What operators ask about the table of nodes: a node's copy, new addresses, and changes of the table in group 0.

use super::applied_table;
use super::replacement::welcome;
use crate::shard::control::changes::Changes;
use crate::shard::control::manifest::Manifest;
use crate::shard::control::nodes::{Departure, NodeTableCopy};
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::Environment;
use crate::shard::repair::Repairs;
use crate::shard::replica::ShardContext;
use crate::storage::Disk;
use margay_types::{Incarnation, Rules};
use margay_wire::admin::system::NodeChangeCheck;
use margay_wire::admin::{
    AddressesSet, KnownNodes, NodeChange, NodeChangeAnswer, NodeChangeRequest, NodeChanged,
    NodeRefusal, NodeTable,
};
use margay_wire::genesis::check_address;
use margay_wire::refusal::Refusal;

/// A node that has been silent for so long may be removed or replaced. The connections of one that hangs never end.
const DEAD_TICKS: u64 = 300;

impl<D: Disk> NodeTableCopy<D> {
    /// What this node knows of the nodes. It needs neither a quorum nor a replica of group 0.
    pub(crate) fn known_nodes<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        leaving: &Departure,
    ) -> KnownNodes {
        let table = self
            .dialed_table(system, manifest, repairs)
            .unwrap_or_default();
        let mut known = KnownNodes::new(
            system.context.cluster,
            system.context.facts.incarnation,
            table,
        );
        known.former.clone_from(&self.kept.former);
        known.machines = system.context.machine_offers();
        known.held_count = leaving.held_count(system.context);
        known
    }

    /// Takes addresses that outrank the table. Who asks repeats the request until they are durable.
    pub(crate) fn set_addresses<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        AddressesSet(addresses): AddressesSet,
    ) -> Result<Result<(), NodeRefusal>, Refusal> {
        let table = self
            .dialed_table(system, manifest, repairs)
            .ok_or(Refusal::NotFormed)?;
        if system.context.rules() < Rules::MEMBERS && !system.context.format.knows(Rules::MEMBERS) {
            return Ok(Err(NodeRefusal::RulesNeeded));
        }
        if let Some(error) =
            (addresses.iter()).find_map(|it| check_address("address", &it.address).err())
        {
            return Ok(Err(NodeRefusal::Invalid(error.to_string())));
        }
        // A node that this one has not heard of yet comes with a later table.
        let mut newer = addresses;
        newer.retain(|new| table.members().any(|row| new.outranks(row)));
        if newer.is_empty() && self.is_durable() {
            return Ok(Ok(()));
        }
        if !newer.is_empty() {
            let kept = &mut self.kept.addresses;
            for new in newer {
                kept.retain(|old| old.incarnation != new.incarnation);
                kept.push(new);
            }
            self.on_changed(system, manifest, repairs);
        }
        Err(NOT_READY)
    }

    /// Periodic: the leader of group 0 commits the addresses that an operator gave it.
    pub(crate) fn commit_addresses<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        changes: &mut Changes,
        manifest: &Manifest<D>,
    ) {
        let addresses = &self.kept.addresses;
        if !addresses.is_empty() {
            let change = NodeChange::Move(addresses.clone());
            // Any other node is refused, and a later call repeats it.
            let _ = change_nodes(system, changes, manifest, NodeChangeRequest::Make(change));
        }
    }
}

/// Changes the table, as the leader of group 0. Who asks repeats the request until it is in force.
pub(crate) fn change_nodes<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    changes: &mut Changes,
    manifest: &Manifest<S::Disk>,
    request: NodeChangeRequest,
) -> Result<NodeChangeAnswer, Refusal> {
    let is_plan = matches!(request, NodeChangeRequest::Plan(_));
    let (NodeChangeRequest::Plan(mut change) | NodeChangeRequest::Make(mut change)) = request
    else {
        return Err(Refusal::BadRequest);
    };
    system.require_leader()?;
    let Some(before) = applied_table(system) else {
        return Ok(Err(NodeRefusal::RulesNeeded));
    };
    if let Err(refusal) = check_change(system.context, &before, &mut change)? {
        return Ok(Err(refusal));
    }
    let rows = match system.ask(&NodeChangeCheck(change.clone()))? {
        Ok(rows) => rows,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let is_in_force = rows == before.rows;
    let mut moves = Vec::new();
    if let NodeChange::Leave(node) = change
        && let Some(row) = before.row_of(node).filter(|_| !is_in_force)
    {
        match changes.plan_leave(system, row.node)? {
            Ok(planned) => moves = planned,
            Err(refusal) => return Ok(Err(NodeRefusal::Groups(refusal))),
        }
    }
    if !is_in_force && !is_plan {
        system.propose(None, &change)?;
        changes.on_node_change_proposed(system);
        return Err(NOT_READY);
    }
    let mut changed = NodeChanged::new(NodeTable::new(before.revision, rows));
    changed.moves = moves;
    if is_in_force && let NodeChange::Join { incarnation, .. } = change {
        changed.welcome = welcome(manifest, &changed.table, incarnation);
    }
    Ok(Ok(changed))
}

/// The checks that need more than the state of group 0.
fn check_change<S: Environment>(
    context: &ShardContext<S>,
    table: &NodeTable,
    change: &mut NodeChange,
) -> Result<Result<(), NodeRefusal>, Refusal> {
    let own = context.facts.incarnation;
    if let NodeChange::Merge { rows, lost } = change {
        // The operator has chosen the log of this node, whatever a lost entry said about it.
        rows.retain(|row| row.incarnation != own);
        if lost.contains(&own) {
            return Ok(Err(NodeRefusal::Connected));
        }
    }
    if let NodeChange::Remove(node) = change
        && is_connected(context, table, *node)
    {
        return Ok(Err(NodeRefusal::Connected));
    }
    if matches!(change, NodeChange::Activate(_) | NodeChange::Release(_)) {
        return Err(Refusal::BadRequest);
    }
    Ok(Ok(()))
}

/// Does a data directory belong to this node, or to one of its peers that is connected and beats?
pub(super) fn is_connected<S: Environment>(
    context: &ShardContext<S>,
    table: &NodeTable,
    incarnation: Incarnation,
) -> bool {
    let row = table.members().find(|row| row.incarnation == incarnation);
    row.is_some_and(|row| {
        let heard_tick = context.peers.node_heard_tick(row.node);
        let dead_ticks = DEAD_TICKS + context.timing.extra_ticks();
        row.node == context.node
            || heard_tick.is_some_and(|it| context.alarms.tick() < it + dead_ticks)
    })
}
