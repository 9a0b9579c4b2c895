//! The address in the table decides who a node is: the moves that data directories have confirmed, and the addresses
//! that a node greets although no peer is there.

use crate::shard::context::ShardContext;
use crate::shard::control::manifest::Manifest;
use crate::shard::control::nodes::NodeCopy;
use crate::shard::control::{NOT_READY, SystemGroup};
use crate::shard::links::address::{PeerAddress, PeerId, Places};
use crate::shard::links::seams::Seams;
use crate::shard::repair::Repairs;
use crate::storage::Disk;
use margay_types::{NodeId, Rules, ShardId};
use margay_wire::admin::{MoveCounts, MovesConfirm, NodeEnd, NodeRow, NodeTable};
use margay_wire::refusal::Refusal;

/// Long enough for a reboot of the node that was heard: ten minutes.
const HEARD_LATELY_TICKS: u64 = 60_000;

/// The places of this shard, with the peers that it has found to be moved away.
pub(crate) fn places<S: Seams>(context: &ShardContext<S>, moved_away: Vec<PeerId>) -> Places {
    let (nodes, own) = (&context.nodes, context.facts.incarnation);
    let given_up = nodes
        .given_up
        .iter()
        .filter(|_| context.facts.shard == ShardId::FIRST);
    Places {
        own: nodes.row_of(own).map(|row| greeted(0, row)),
        move_count: nodes.own_moves,
        given_up: (1..)
            .zip(given_up)
            .map(|(key, row)| greeted(key, row))
            .collect(),
        moved_away,
    }
}

/// An address at which any shard may answer, and none becomes a peer. Rows may share a number, so `key` stands in
/// for it.
fn greeted(key: u16, row: &NodeRow) -> PeerAddress {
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
    // A moved node may be a copy that was recovered for a rehearsal. The nodes that it gave up are the real cluster.
    if table.rows.iter().any(|it| it.move_count > 0) {
        return Vec::new();
    }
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

impl<D: Disk> NodeCopy<D> {
    /// Takes the counts of an operator, who repeats the request until they are durable.
    pub(crate) fn confirm_moves<S: Seams<Disk = D>>(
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
        let (own, life) = (system.context.facts.incarnation, system.context.facts.life);
        let mut is_news = false;
        for confirmed in moves
            .iter()
            .filter(|it| it.incarnation != own || it.life == life)
        {
            let is_member = system.context.nodes.row_of(confirmed.incarnation).is_some();
            is_news |= is_member
                && self
                    .kept
                    .moves
                    .raise(confirmed.incarnation, confirmed.count);
        }
        if is_news {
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
    pub(crate) fn learn_move<S: Seams<Disk = D>>(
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

/// Does this table end the node, and keep another that the node has heard lately? That one would have said so itself,
/// so the table may come from its copy.
pub(crate) fn is_doubtful_end<S: Seams>(context: &ShardContext<S>, table: &NodeTable) -> bool {
    let since_tick = context.alarms.tick().saturating_sub(HEARD_LATELY_TICKS);
    let is_heard = |kept: &NodeRow| {
        let known = context.nodes.row_of(kept.incarnation);
        known.is_some_and(|it| context.peers.was_connected_since(it.node, since_tick))
    };
    let is_member = table
        .members()
        .any(|it| it.incarnation == context.facts.incarnation);
    !is_member && table.members().any(is_heard)
}
