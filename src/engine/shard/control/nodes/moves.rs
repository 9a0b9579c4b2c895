//! Helps to distinguish a node from copies of its data directory.
//!
//! An operator moves a node by copying its directory to a new address. An operator may also copy nodes to rehearse a
//! *forced recovery*, which lets a cluster continue after it has lost its quorum. In both cases, two processes can
//! claim to be the same node. The real one is the process at the address in the node table (the cluster's list of its
//! nodes).
//!
//! A rehearsal is dangerous. A forced recovery marks the lost nodes as *given up* in the table, and is recorded in the
//! table's *history*. A real node that adopted such a table would find itself given up, and would exit.
//!
//! This file has three mechanisms:
//!
//! * Each data directory counts its *moves*, and states the count when it connects. After a move, the operator's
//!   command *confirms* the higher count to the nodes. The original directory keeps its lower count, and is refused.
//! * `node_locations` lists the addresses that the network layer *probes*. A probe is a short connection that finds out
//!   which process answers at an address.
//! * `find_copied_node` and `is_suspect` recognise messages from a copy that was recovered by force.
//!
//! An `Incarnation` is the id of a data directory.
//! `NodeTableCopy` is this node's local node table, and has nothing to do with copied directories.

use crate::shard::control::manifest::Manifest;
use crate::shard::control::nodes::NodeTableCopy;
use crate::shard::control::twins::Twins;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::links::address::{NodeLocations, PeerAddress};
use crate::shard::parts::{Environment, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::replica::ShardContext;
use crate::storage::Disk;
use margay_types::{NodeId, ShardId};
use margay_wire::admin::{MoveCounts, MovesConfirm, NodeEnd, NodeRow, NodeTable};
use margay_wire::hello::Counts;
use margay_wire::refusal::Refusal;

/// How long a node counts as recently heard after its connection has ended: ten minutes, which is enough for a reboot.
const RECENTLY_HEARD_TICKS: u64 = 60_000;

/// How long after this node's start `find_copied_node` counts all other nodes as recently heard: two seconds, so that
/// the running nodes have time to connect.
const STARTING_TICKS: u64 = 200;

/// Returns the addresses that the network layer of this shard should probe, the peers that it must disconnect, and this
/// node's own counts of moves and recoveries. `twins` records the processes that this shard has admitted or refused.
pub(crate) fn node_locations<S: Environment>(
    context: &ShardContext<S>,
    twins: &Twins,
) -> NodeLocations {
    let (nodes, own) = (&context.nodes, context.facts.incarnation);

    let given_up = nodes
        .given_up
        .iter()
        .filter(|_| context.facts.shard == ShardId::FIRST);
    // A node is contested if a process that claimed to be that node was recently refused.
    let contested = twins.contested(context).into_iter();
    let contested = contested.filter_map(|node| nodes.row_by_node(node));
    let mut keys = 1..;
    let mut to_probe = |row: &NodeRow| probe_address(keys.next().unwrap_or_default(), row);
    NodeLocations {
        own: nodes
            .row_by_incarnation(own)
            .map(|row| probe_address(0, row)),
        counts: Counts::new(nodes.own_move_count, nodes.recovery_count()),
        is_moved: nodes
            .row_by_incarnation(own)
            .is_some_and(|it| it.move_count > 0),
        given_up: given_up.map(&mut to_probe).collect(),
        contested: contested.map(&mut to_probe).collect(),
        moved_away: twins.to_disconnect(context),
    }
}

/// Returns the address of `row` as the target of a probe, which any shard may answer. `key` is a number that identifies
/// the target. It replaces the node id, because a former node and its successor have the same id.
fn probe_address(key: u16, row: &NodeRow) -> PeerAddress {
    PeerAddress {
        peer: PeerId {
            node: NodeId::new(key),
            shard: ShardId::ANY,
        },
        incarnation: row.incarnation,
        address: row.address.clone(),
    }
}

/// Returns the rows of the former nodes to probe. They may have missed a forced recovery, and could then still form a
/// quorum among themselves.
///
/// Nodes that were given up are included. Replaced and removed nodes are included if there has been a recovery. A row
/// is left out if a current node has taken over its address.
pub(super) fn given_up(table: &NodeTable) -> Vec<NodeRow> {
    let was_recovered = !table.revision.history.recoveries().is_empty();
    let is_excluded = |row: &&NodeRow| match row.end {
        Some(NodeEnd::GivenUp) => true,
        Some(NodeEnd::Replaced | NodeEnd::Removed) => was_recovered,
        Some(_) | None => false,
    };
    let is_address_free = |row: &&NodeRow| table.members().all(|it| it.address != row.address);
    table
        .rows
        .iter()
        .filter(is_excluded)
        .filter(is_address_free)
        .cloned()
        .collect()
}

impl<D: Disk> NodeTableCopy<D> {
    /// Records the move counts that the operator's command confirms, and returns all known counts. Fails with
    /// `NOT_READY` until the counts are durable, so the command repeats the request.
    pub(crate) fn confirm_moves<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        MovesConfirm(moves): MovesConfirm,
    ) -> Result<Option<MoveCounts>, Refusal> {
        let (own, boot_id) = (
            system.context.facts.incarnation,
            system.context.facts.boot_id,
        );
        let mut is_changed = false;
        // The boot id is that of the process that answered at the new address. Accept a count for this node's own
        // directory only if that is this process. Otherwise the original directory would adopt the count of its copy.
        for confirmed in moves
            .iter()
            .filter(|it| it.incarnation != own || it.boot_id == boot_id)
        {
            let is_member = system
                .context
                .nodes
                .row_by_incarnation(confirmed.incarnation)
                .is_some();
            is_changed |= is_member
                && self
                    .stored
                    .moves
                    .raise(confirmed.incarnation, confirmed.count);
        }
        if is_changed {
            self.on_changed(system, manifest, repairs);
        }
        if !self.is_durable() && !moves.is_empty() {
            return Err(NOT_READY);
        }
        if self.is_durable() && self.own_moves < self.stored.moves.of(own) {
            self.own_moves = self.stored.moves.of(own);
            self.update_peers(system, manifest, repairs);
        }
        Ok(Some(self.stored.moves.clone()))
    }

    /// Records the move count that a peer has stated in its handshake. Does nothing except on shard 0.
    pub(crate) fn learn_move<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        node: NodeId,
        count: u32,
    ) {
        if system.context.facts.shard == ShardId::FIRST
            && let Some(row) = system.context.nodes.row_by_node(node)
            && self.stored.moves.raise(row.incarnation, count)
        {
            self.on_changed(system, manifest, repairs);
        }
    }
}

/// Checks whether `table`, which an unverified process has sent, stems from a forced recovery of a copy of a node.
/// Returns the node that was apparently copied. Adopting such a table would make the real nodes exit.
///
/// A recovery continues from the log of one node, its *keeper*. If the real keeper had been recovered and were in
/// contact with this node, this node would already know the recovery. So if the keeper was heard recently, assume that
/// a copy was recovered.
pub(crate) fn find_copied_node<S: Environment>(
    context: &ShardContext<S>,
    table: &NodeTable,
) -> Option<NodeId> {
    let (tick, nodes) = (context.alarms.tick(), &context.nodes);

    let is_heard = |it: &&NodeRow| {
        it.node != context.node && (tick < STARTING_TICKS || was_heard_recently(context, it.node))
    };
    let is_member_in_table =
        |row: &&NodeRow| table.members().any(|it| it.incarnation == row.incarnation);
    // The recoveries in `table` that are new to this node.
    let new_recoveries = table
        .revision
        .history
        .recoveries_since(nodes.revision.history.number())?;
    // Whether `table` no longer lists this node as a member, for whatever reason.
    let is_excluded = !nodes
        .row_by_node(context.node)
        .is_some_and(|it| is_member_in_table(&it));
    let has_moved = |own: &&NodeRow| {
        table
            .row_of(own.incarnation)
            .is_some_and(|it| it.move_count > own.move_count)
    };
    // If `table` drops this node and shows a move that this node has not heard of, assume a copy. The original of the
    // moved node may still run at its old address, however long it has been silent.
    if is_excluded && let Some(moved) = nodes.rows.iter().find(has_moved) {
        return Some(moved.node);
    }
    let keeper = new_recoveries
        .first()
        .and_then(|it| nodes.row_by_node(it.ballot.keeper()));
    let original = match keeper {
        // The recovery names this node as its keeper, yet this node does not know it. Either a copy was recovered, or
        // this node was restarted from an older disk. Assume a copy if this node still hears a node that `table` drops.
        Some(own) if own.node == context.node => nodes
            .rows
            .iter()
            .filter(is_heard)
            .any(|it| !is_member_in_table(&it))
            .then_some(own),
        Some(keeper) => Some(keeper).filter(is_heard),
        // There is no new recovery, or its keeper is not in this node's table. If `table` keeps this node as a member,
        // adopting it is harmless. Otherwise, suspect any member of `table` that was heard recently.
        None if !is_excluded => None,
        None => nodes.rows.iter().filter(is_member_in_table).find(is_heard),
    };
    original.map(|it| it.node)
}

fn was_heard_recently<S: Environment>(context: &ShardContext<S>, node: NodeId) -> bool {
    context.peers.was_connected_since(
        node,
        context.alarms.tick().saturating_sub(RECENTLY_HEARD_TICKS),
    )
}

/// Returns whether a process that connects as `node` may be a copy from a rehearsal. All of these must hold:
///
/// * Its `counts` show more moves or recoveries than this node knows.
/// * `node` was heard recently.
pub(crate) fn is_suspect<S: Environment>(
    context: &ShardContext<S>,
    node: NodeId,
    counts: Counts,
) -> bool {
    let nodes = &context.nodes;
    let moves = nodes
        .row_by_node(node)
        .map_or(0, |it| it.move_count)
        .max(nodes.confirmed_moves(node));
    let is_ahead = counts.moves > moves || counts.recoveries > nodes.recovery_count();
    is_ahead && was_heard_recently(context, node)
}
