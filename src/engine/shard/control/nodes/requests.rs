//! Handles operators' requests about the node table, which lists the cluster's nodes with their addresses and states.
//!
//! Any node can return its own copy of the table, and can store new addresses for its peers. These two requests need no
//! quorum, so they work even if the nodes cannot reach each other because all addresses have changed. Other changes go
//! to the leader of group 0 (the metadata group), which owns the table.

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
use margay_types::Incarnation;
use margay_wire::admin::system::NodeChangeCheck;
use margay_wire::admin::{
    AddressesSet, KnownNodes, NodeChange, NodeChangeAnswer, NodeChangeRequest, NodeChanged,
    NodeRefusal, NodeTable,
};
use margay_wire::genesis::check_address;
use margay_wire::refusal::Refusal;

/// How long a connected node must be silent before it may be removed or replaced: three seconds, or longer if the
/// election timeout was raised. A node that hangs does not close its connections, so an open connection does not prove
/// that it works.
const DEAD_TICKS: u64 = 300;

impl<D: Disk> NodeTableCopy<D> {
    /// Returns this node's view of the cluster's nodes. It needs neither a quorum nor a replica of group 0.
    pub(crate) fn known_nodes<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        departure: &Departure,
    ) -> KnownNodes {
        let table = self
            .peer_table(system, manifest, repairs)
            .unwrap_or_default();
        let mut known = KnownNodes::new(
            system.context.cluster,
            system.context.facts.incarnation,
            table,
        );
        known.former.clone_from(&self.stored.former);
        known.machines = system.context.machine_offers();
        known.held_count = departure.total_replica_count(system.context);
        known
    }

    /// Stores new addresses of nodes, which override older addresses in the table. Fails with `NOT_READY` until the
    /// addresses are durable, so the requester repeats the request.
    pub(crate) fn set_addresses<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        AddressesSet(addresses): AddressesSet,
    ) -> Result<Result<(), NodeRefusal>, Refusal> {
        let table = self
            .peer_table(system, manifest, repairs)
            .ok_or(Refusal::NotFormed)?;
        if let Some(error) =
            (addresses.iter()).find_map(|it| check_address("address", &it.address).err())
        {
            return Ok(Err(NodeRefusal::Invalid(error.to_string())));
        }
        // Keep only addresses that are newer than those in the table. Addresses of unknown nodes are dropped too, and
        // arrive with a later table.
        let mut newer = addresses;
        newer.retain(|new| table.members().any(|row| new.outranks(row)));
        if newer.is_empty() && self.is_durable() {
            return Ok(Ok(()));
        }
        if !newer.is_empty() {
            let stored = &mut self.stored.addresses;
            for new in newer {
                stored.retain(|old| old.incarnation != new.incarnation);
                stored.push(new);
            }
            self.on_changed(system, manifest, repairs);
        }
        Err(NOT_READY)
    }

    /// Proposes the addresses from `set_addresses` to group 0, if this node is its leader. Called periodically.
    pub(crate) fn commit_addresses<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        changes: &mut Changes,
        manifest: &Manifest<D>,
    ) {
        let addresses = &self.stored.addresses;
        if !addresses.is_empty() {
            let change = NodeChange::Move(addresses.clone());
            // Ignore the result. The call fails on all nodes but the leader, and the next call retries.
            let _ = change_nodes(system, changes, manifest, NodeChangeRequest::Make(change));
        }
    }
}

/// Handles a request to the leader of group 0 to change the node table (`Make`), or only to show the effect of a change
/// (`Plan`).
///
/// If the change of a `Make` is not applied yet, proposes it and fails with `NOT_READY`. The requester repeats the
/// request until it gets the new table.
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
    let is_applied = rows == before.rows;
    let mut replica_moves = Vec::new();
    if let NodeChange::Leave(node) = change
        && let Some(row) = before.row_of(node).filter(|_| !is_applied)
    {
        match changes.plan_leave(system, row.node)? {
            Ok(planned) => replica_moves = planned,
            Err(refusal) => return Ok(Err(NodeRefusal::Groups(refusal))),
        }
    }
    if !is_applied && !is_plan {
        system.propose(None, &change)?;
        changes.on_node_change_proposed(system);
        return Err(NOT_READY);
    }
    let mut changed = NodeChanged::new(NodeTable::new(before.revision, rows));
    changed.moves = replica_moves;
    if is_applied && let NodeChange::Join { incarnation, .. } = change {
        changed.welcome = welcome(manifest, &changed.table, incarnation);
    }
    Ok(Ok(changed))
}

/// Makes the checks that the state machine of group 0 cannot make, such as whether a node is still connected. Refuses
/// `Activate` and `Release`, which operators may not request. Also removes this node's own row from a `Merge`.
fn check_change<S: Environment>(
    context: &ShardContext<S>,
    table: &NodeTable,
    change: &mut NodeChange,
) -> Result<Result<(), NodeRefusal>, Refusal> {
    let own = context.facts.incarnation;
    if let NodeChange::Merge { rows, lost } = change {
        // `Merge` follows a forced recovery of group 0, and adds rows from the tables of other nodes. The operator has
        // chosen to continue from this node's log, so this node's own row must stay as it is.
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

/// Returns whether the data directory `incarnation` belongs to this node, or to a connected peer that was heard
/// recently.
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
