//! The address in the table decides who a node is: the moves that data directories have confirmed, and the addresses
//! that a node greets although no peer is there.

use crate::shard::control::manifest::Manifest;
use crate::shard::control::nodes::NodeTableCopy;
use crate::shard::control::twins::Twins;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::parts::links::address::{NodeLocations, PeerAddress};
use crate::shard::parts::{Environment, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::replica::ShardContext;
use crate::storage::Disk;
use margay_types::{NodeId, Rules, ShardId};
use margay_wire::admin::{MoveCounts, MovesConfirm, NodeEnd, NodeRow, NodeTable};
use margay_wire::hello::Counts;
use margay_wire::refusal::Refusal;

/// Long enough for a reboot of the node that was heard: ten minutes.
const HEARD_LATELY_TICKS: u64 = 60_000;

/// Long enough for all nodes that run to connect to one that starts: two seconds.
const STARTING_TICKS: u64 = 200;

/// The places of this shard, with what it knows of twins.
pub(crate) fn node_locations<S: Environment>(
    context: &ShardContext<S>,
    twins: &Twins,
) -> NodeLocations {
    let (nodes, own) = (&context.nodes, context.facts.incarnation);

    let given_up = nodes
        .given_up
        .iter()
        .filter(|_| context.facts.shard == ShardId::FIRST);
    // An older node would take the probe for a peer, and end its connection to this one.
    let contested = twins
        .contested(context)
        .into_iter()
        .filter(|_| context.rules() >= Rules::TRUST);
    let contested = contested.filter_map(|node| nodes.row_numbered(node));
    let mut keys = 1..;
    let mut keyed = |row: &NodeRow| probe_address(keys.next().unwrap_or_default(), row);
    NodeLocations {
        own: nodes.row_of(own).map(|row| probe_address(0, row)),
        counts: Counts::new(nodes.own_moves, nodes.recovery_count()),
        is_moved: nodes.row_of(own).is_some_and(|it| it.move_count > 0),
        has_moves: nodes
            .rows
            .iter()
            .chain(&nodes.given_up)
            .any(|it| it.move_count > 0),
        given_up: given_up.map(&mut keyed).collect(),
        contested: contested.map(&mut keyed).collect(),
        moved_away: twins.displaced(context),
    }
}

/// An address at which any shard may answer, and none becomes a peer. Rows may share a number, so `key` stands in
/// for it.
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

/// The nodes that could form a quorum of an earlier history, unless a member has their address now.
pub(super) fn given_up(table: &NodeTable) -> Vec<NodeRow> {
    let was_recovered = !table.revision.history.recoveries().is_empty();
    let is_given_up = |row: &&NodeRow| match row.end {
        Some(NodeEnd::GivenUp) => true,
        Some(NodeEnd::Replaced | NodeEnd::Removed) => was_recovered,
        Some(_) | None => false,
    };
    let is_vacant = |row: &&NodeRow| table.members().all(|it| it.address != row.address);
    table
        .rows
        .iter()
        .filter(is_given_up)
        .filter(is_vacant)
        .cloned()
        .collect()
}

impl<D: Disk> NodeTableCopy<D> {
    /// Takes the counts of an operator, who repeats the request until they are durable.
    pub(crate) fn confirm_moves<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        MovesConfirm(moves): MovesConfirm,
    ) -> Result<Option<MoveCounts>, Refusal> {
        // An older binary would not send the count, and be refused for good.
        if !system.context.format.knows(Rules::TRUST) {
            return Ok(None);
        }
        let (own, boot_id) = (
            system.context.facts.incarnation,
            system.context.facts.boot_id,
        );
        let mut is_changed = false;
        for confirmed in moves
            .iter()
            .filter(|it| it.incarnation != own || it.life == boot_id)
        {
            let is_member = system.context.nodes.row_of(confirmed.incarnation).is_some();
            is_changed |= is_member
                && self
                    .kept
                    .moves
                    .raise(confirmed.incarnation, confirmed.count);
        }
        if is_changed {
            self.on_changed(system, manifest, repairs);
        }
        if !self.is_durable() && !moves.is_empty() {
            return Err(NOT_READY);
        }
        if self.is_durable() && self.own_moves < self.kept.moves.of(own) {
            self.own_moves = self.kept.moves.of(own);
            self.update_peers(system, manifest, repairs);
        }
        Ok(Some(self.kept.moves.clone()))
    }

    /// Shard 0 takes the count from the hello of a peer.
    pub(crate) fn learn_move<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        node: NodeId,
        count: u32,
    ) {
        if system.context.facts.shard == ShardId::FIRST
            && let Some(row) = system.context.nodes.row_numbered(node)
            && self.kept.moves.raise(row.incarnation, count)
        {
            self.on_changed(system, manifest, repairs);
        }
    }
}

/// The node of which a copy was recovered, if this table comes from that. Such a table would end the real nodes.
///
/// The node that a recovery keeps has the new history, so it would have told this one, if the two were connected.
pub(crate) fn recovered_copy<S: Environment>(
    context: &ShardContext<S>,
    table: &NodeTable,
) -> Option<NodeId> {
    let (tick, nodes) = (context.alarms.tick(), &context.nodes);

    let is_heard = |it: &&NodeRow| {
        it.node != context.node && (tick < STARTING_TICKS || was_heard_lately(context, it.node))
    };
    let is_kept = |row: &&NodeRow| table.members().any(|it| it.incarnation == row.incarnation);
    let unknown = table
        .revision
        .history
        .recoveries_since(nodes.revision.history.number())?;
    let is_given_up = !nodes
        .row_numbered(context.node)
        .is_some_and(|it| is_kept(&it));
    // A node that was moved unknown to this one may still run at its old address, however long it has been silent.
    let has_moved = |own: &&NodeRow| {
        table
            .row_of(own.incarnation)
            .is_some_and(|it| it.move_count > own.move_count)
    };
    if is_given_up && let Some(moved) = nodes.rows.iter().find(has_moved) {
        return Some(moved.node);
    }
    let keeper = unknown
        .first()
        .and_then(|it| nodes.row_numbered(it.ballot.keeper()));
    let original = match keeper {
        // This may be an older disk of the keeper. Then it hears none of the nodes that were given up.
        Some(own) if own.node == context.node => nodes
            .rows
            .iter()
            .filter(is_heard)
            .any(|it| !is_kept(&it))
            .then_some(own),
        Some(keeper) => Some(keeper).filter(is_heard),
        // Any node that is kept may be the keeper. One that is kept itself loses little by believing.
        None if !is_given_up => None,
        None => nodes.rows.iter().filter(is_kept).find(is_heard),
    };
    original.map(|it| it.node)
}

fn was_heard_lately<S: Environment>(context: &ShardContext<S>, node: NodeId) -> bool {
    context.peers.was_connected_since(
        node,
        context.alarms.tick().saturating_sub(HEARD_LATELY_TICKS),
    )
}

/// Does a caller claim a move or a recovery that is unknown here, of a node that was heard lately? It may be a copy
/// from a rehearsal, and what it brings would end the real nodes.
pub(crate) fn is_suspect<S: Environment>(
    context: &ShardContext<S>,
    node: NodeId,
    counts: Counts,
) -> bool {
    let nodes = &context.nodes;
    let moves = nodes
        .row_numbered(node)
        .map_or(0, |it| it.move_count)
        .max(nodes.confirmed_moves(node));
    let is_ahead = counts.moves > moves || counts.recoveries > nodes.recovery_count();
    // Under older rules nobody asks at its address, so the doubt would stay.
    is_ahead && context.rules() >= Rules::TRUST && was_heard_lately(context, node)
}
