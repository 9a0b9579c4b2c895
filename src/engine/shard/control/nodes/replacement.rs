//! Lets a *blank* node, which belongs to no cluster, join a cluster or replace a node whose data directory is lost.
//!
//! The id of a data directory is its *incarnation*. Group 0 (the metadata group) records the incarnation of each node
//! number. Each node stores its own identity in a file, its *manifest*. For a replacement, the operator's command sends
//! two requests, and repeats each until it has taken effect:
//!
//! 1. `Replace` goes to the leader of group 0, which commits the new incarnation for the node number. The nodes then
//!    admit the new directory, and refuse the lost one. The answer contains a `Welcome`, which describes the cluster.
//! 2. `Join` takes the `Welcome` to the blank node. The node writes its manifest: the cluster, its node number, and the
//!    index of the entry of group 0 that admitted it.
//!
//! The new node creates replicas by itself only for groups that are created after that entry. The replicas of the lost
//! node are replaced like any other lost replica: see `replica::members`. The replica of group 0 is replaced first,
//! because the node learns about the cluster from it.
//!
//! If the new node restarts before it has that replica, it may no longer know its peers. They send it the node table
//! (the list of the cluster's nodes) when they connect.

use super::applied_table;
use super::requests::{change_nodes, is_connected};
use crate::shard::control::bootstrap::BootstrapState;
use crate::shard::control::changes::Changes;
use crate::shard::control::manifest::Manifest;
use crate::shard::control::nodes::NodeTableCopy;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::Environment;
use crate::storage::Disk;
use margay_types::{Incarnation, Index, Revision};
use margay_wire::admin::system::PlaceChange;
use margay_wire::admin::{
    CLUSTER_NODES_MAX, Formation, MapNode, NodeAddress, NodeChange, NodeChangeRequest,
    NodeReplaced, NodeRow, NodeTable, Welcome,
};
use margay_wire::refusal::Refusal;

/// The result of `NodeTableCopy::join`.
pub(crate) enum JoinOutcome {
    /// The request is finished, with this answer.
    Answered(NodeReplaced),
    /// The write of the manifest has started. The index is that of the entry of group 0 that admitted the node.
    WriteStarted(Index),
    /// The request must be repeated, because another write of the manifest is in progress.
    Waiting,
}

impl<D: Disk> NodeTableCopy<D> {
    /// Makes this blank node join the cluster that `welcome` describes. The requester repeats the request until the
    /// manifest is durable, and is then answered with `Joined`.
    pub(crate) fn join<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &mut Manifest<D>,
        founding: &mut BootstrapState,
        welcome: Welcome,
    ) -> JoinOutcome {
        if let Formation::Member {
            cluster,
            name,
            node,
        } = manifest.formation()
        {
            if (cluster, node) != (welcome.cluster, welcome.node) {
                return JoinOutcome::Answered(NodeReplaced::OtherCluster { cluster, name });
            }
            if system.replica().is_none() && !self.has_table() {
                // The node has just joined, or has restarted since, and has no other source for the addresses of its
                // peers. Take them from the request.
                let rows = welcome.nodes.iter().map(NodeRow::from).collect();
                self.announce_nodes(
                    system.context,
                    manifest,
                    NodeTable::new(Revision::default(), rows),
                );
            }
            return JoinOutcome::Answered(NodeReplaced::Joined);
        }
        let mut nodes = welcome.nodes.iter();
        let own = (welcome.node, system.context.facts.incarnation);
        if !nodes.any(|node| (node.node, node.incarnation) == own) {
            return JoinOutcome::Answered(NodeReplaced::NoSuchNode);
        }
        if let Some((cluster, name)) =
            founding.conflicting_cluster(system.context, manifest, welcome.cluster)
        {
            return JoinOutcome::Answered(NodeReplaced::OtherCluster { cluster, name });
        }
        founding.reserve_for_joining(welcome.cluster, welcome.name.clone());
        let has_started = manifest.try_write(system, |it| {
            it.cluster = welcome.cluster;
            it.cluster_name = welcome.name;
            it.node = welcome.node;
            it.founders = welcome.founders;
            it.created_up_to = welcome.since;
        });
        match has_started {
            true => JoinOutcome::WriteStarted(welcome.since),
            false => JoinOutcome::Waiting,
        }
    }
}

/// Handles a request to replace the data directory `lost` by that of `new`, under the same node number. Runs on the
/// leader of group 0.
///
/// If the change is valid but not applied yet, proposes it and fails with `NOT_READY`, so that the requester repeats
/// the request. Once the change is applied, returns `InForce`.
///
/// If the new directory already has a row, the request is a repetition, which may correct the address. The answer is
/// `OtherCluster` if that row cannot stem from this request: it has another node number, is marked as gone, or belongs
/// to a founding node (`since` is zero).
pub(crate) fn replace_directory<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    changes: &mut Changes,
    manifest: &Manifest<S::Disk>,
    lost: Incarnation,
    new: MapNode,
) -> Result<NodeReplaced, Refusal> {
    system.require_leader()?;
    let table = &applied_table(system).ok_or(NOT_READY)?;
    let change = PlaceChange { lost, new };
    let new = &change.new;
    if let Some(row) = table.row_of(new.incarnation) {
        if row.node != new.node || row.is_gone() || row.since == Index::ZERO {
            return Ok(NodeReplaced::OtherCluster {
                cluster: manifest.current().cluster,
                name: manifest.current().cluster_name.clone(),
            });
        }
        if row.address != new.address {
            let moved = NodeChange::Move(vec![NodeAddress::next(row, new.address.clone())]);
            if change_nodes(system, changes, manifest, NodeChangeRequest::Make(moved))?.is_err() {
                return Ok(NodeReplaced::NoSuchNode);
            }
        }
        let welcome = welcome(manifest, table, new.incarnation);
        return Ok(welcome.map_or(NodeReplaced::NoSuchNode, NodeReplaced::InForce));
    }
    let old = table.node(new.node);
    let old = old.filter(|old| old.incarnation == change.lost && old.has_number());
    if old.is_none_or(|old| old.is_gone() && table.members().count() >= CLUSTER_NODES_MAX) {
        return Ok(NodeReplaced::NoSuchNode);
    }
    if is_connected(system.context, table, change.lost) {
        return Ok(NodeReplaced::Connected);
    }
    system.propose(None, &change)?;
    Err(NOT_READY)
}

/// Builds the `Welcome` with which the data directory `node` can join the cluster. Returns `None` if `table` has no row
/// for it.
pub(super) fn welcome<D: Disk>(
    manifest: &Manifest<D>,
    table: &NodeTable,
    node: Incarnation,
) -> Option<Welcome> {
    let (manifest, row) = (manifest.current(), table.row_of(node)?);
    Some(Welcome {
        cluster: manifest.cluster,
        name: manifest.cluster_name.clone(),
        founders: manifest.founders,
        node: row.node,
        since: row.since,
        nodes: table.members().map(MapNode::from).collect(),
    })
}
