//! The nodes that the shards of this node keep connections to.
//!
//! Under rules 6 the table names them. Before that, group 0 or the genesis does, corrected by the places.

use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::control::nodes::{NodeTableCopy, moves};
use crate::shard::parts::node_states::NodeStates;
use crate::shard::parts::{Environment, Notice, SiblingPayload};
use crate::shard::repair::Repairs;
use crate::shard::replica::ShardContext;
use crate::storage::Disk;
use crate::storage::node_manifest::NodeManifest;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Revision, ShardId};
use margay_wire::admin::system::Directory;
use margay_wire::admin::{MapNode, NodeRow, NodeTable};
use margay_wire::genesis::Genesis;

impl<D: Disk> NodeTableCopy<D> {
    /// Shard 0 finds out who the nodes of the cluster are, and tells the other shards.
    pub(crate) fn update_peers<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
    ) {
        if let Some(table) = self.dialed_table(system, manifest, repairs) {
            self.announce_nodes(system.context, manifest, table);
        }
    }

    /// Tells all shards of this node who it is, and where the others are.
    pub(super) fn announce_nodes<S: Environment<Disk = D>>(
        &self,
        context: &mut ShardContext<S>,
        manifest: &Manifest<D>,
        table: NodeTable,
    ) {
        let nodes = self.node_states(context, table);
        if context.facts.shard != ShardId::FIRST {
            // What its disk says will do until shard 0 has started.
            return set_nodes(context, nodes);
        }
        let own = |nodes: &NodeStates| {
            let mut rows = nodes.rows.iter();
            let own = rows.find(|row| row.incarnation == context.facts.incarnation);
            own.map(|own| own.address.clone())
        };
        let address = own(&nodes).filter(|now| own(&context.nodes).as_ref() != Some(now));
        if let Some(text) = address.and_then(|address| context.facts.listens_elsewhere(&address)) {
            context.notices.push(Notice::of_other_address(text));
        }
        context.notify_siblings(|| SiblingPayload::Membership {
            manifest: Box::new(manifest.current().clone()),
            nodes: nodes.clone(),
        });
        set_nodes(context, nodes);
    }

    /// The table by which this node finds its peers, with the addresses that outrank it. `None` if it knows no nodes.
    pub(super) fn dialed_table<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
    ) -> Option<NodeTable> {
        let mut table = match self.is_in_force() {
            true => self.kept.table.clone(),
            false => self.table_from_replacements(system, manifest, repairs)?,
        };
        for address in &self.kept.addresses {
            address.apply_to(&mut table.rows);
        }
        Some(table)
    }

    /// The table of a cluster whose nodes have not changed under rules 6: from group 0 or the genesis, and the places.
    fn table_from_replacements<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
    ) -> Option<NodeTable> {
        let mut nodes = match system.ask(&Directory) {
            Ok(directory) => directory.nodes,
            Err(_) => MapNode::all_of(&genesis_found(system, manifest, repairs)?),
        };
        for placed in self.known_replacements(system, manifest) {
            let mut known = nodes.iter_mut();
            if let Some(node) = known.find(|node| node.node == placed.node.node) {
                *node = placed.node;
            }
        }
        let rows = nodes.iter().map(NodeRow::from).collect();
        Some(NodeTable::new(Revision::default(), rows))
    }

    /// The nodes to be connected to, this one included. A node that is gone has none.
    fn node_states<S: Environment<Disk = D>>(
        &self,
        context: &ShardContext<S>,
        table: NodeTable,
    ) -> NodeStates {
        let is_member = self.own_end(context).is_none();
        let mut given_up = moves::given_up(&table);
        given_up.retain(|_| is_member);
        let NodeTable {
            revision, mut rows, ..
        } = table;
        match mutant::is(Mutant::GoneNodeAdmitted) {
            true => rows.dedup_by_key(|row| row.node),
            false => rows.retain(|row| is_member && !row.is_gone()),
        }
        NodeStates {
            revision,
            rows,
            given_up,
            moves: self.kept.moves.clone(),
            own_moves: self.own_moves,
        }
    }
}

/// The genesis that group 0 was created with. It still names the nodes when group 0 is damaged or stopped, so the
/// other groups need not wait for its repair.
fn genesis_found<S: Environment>(
    system: &SystemGroup<'_, S>,
    manifest: &Manifest<S::Disk>,
    repairs: &Repairs,
) -> Option<Genesis> {
    let damaged = repairs.find(GroupId::SYSTEM);
    let genesis = match system.replica() {
        Some(stopped) => stopped.identity.description().options(),
        None => {
            let found = damaged.and_then(|damaged| damaged.genesis.as_ref());
            found.unwrap_or(&manifest.current().genesis)
        }
    };
    Genesis::decode(genesis).ok()
}

/// Sets the nodes of the cluster. The shard keeps connections to all others.
fn set_nodes<S: Environment>(context: &mut ShardContext<S>, nodes: NodeStates) {
    let others = nodes.rows.iter().filter(|row| row.node != context.node);
    let others: Vec<MapNode> = others.map(MapNode::from).collect();
    let (shard, count) = (context.facts.shard, context.facts.shard_count);
    context
        .peers
        .set_nodes(&others, shard, count, &mut context.outbox);
    context.nodes = nodes;
}

/// From shard 0: the identity of this node, and the nodes of the cluster.
pub(crate) fn on_membership<S: Environment>(
    context: &mut ShardContext<S>,
    manifest: &mut Manifest<S::Disk>,
    received: NodeManifest,
    nodes: NodeStates,
) {
    manifest.set(context, received);
    set_nodes(context, nodes);
}
