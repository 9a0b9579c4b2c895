//! Determines the *peers* of this node: the nodes to which its shards keep connections. Shard 0 distributes that list
//! to the other shards.
//!
//! From cluster version 6 on, the list comes from this node's stored copy of the *node table*. The table has a row for
//! each data directory in the cluster. A data directory is identified by its *incarnation*.
//!
//! A node without a stored table takes the list from group 0 (the metadata group), or else from the *genesis* (the
//! cluster's initial configuration). It then corrects the entries of nodes whose data directory was replaced: see
//! `legacy_replacements`.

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
    /// Determines the current nodes of the cluster, and updates the peers of this shard. On shard 0, it also notifies
    /// the other shards.
    pub(crate) fn update_peers<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
    ) {
        if let Some(table) = self.peer_table(system, manifest, repairs) {
            self.announce_nodes(system.context, manifest, table);
        }
    }

    /// Makes the nodes in `table` the peers of this shard. Shard 0 also sends them to the other shards, together with
    /// the manifest (the file with this node's identity).
    pub(super) fn announce_nodes<S: Environment<Disk = D>>(
        &self,
        context: &mut ShardContext<S>,
        manifest: &Manifest<D>,
        table: NodeTable,
    ) {
        let nodes = self.node_states(context, table);
        if context.facts.shard != ShardId::FIRST {
            // A shard other than shard 0 notifies no one. Until shard 0 sends its list, it uses the nodes that it has
            // read from disk.
            return set_nodes(context, nodes);
        }
        let own = |nodes: &NodeStates| {
            let mut rows = nodes.rows.iter();
            let own = rows.find(|row| row.incarnation == context.facts.incarnation);
            own.map(|own| own.address.clone())
        };
        let address =
            own(&nodes).filter(|address_now| own(&context.nodes).as_ref() != Some(address_now));
        if let Some(text) = address.and_then(|address| context.facts.address_warning(&address)) {
            context.notices.push(Notice::of_address_mismatch(text));
        }
        context.notify_siblings(|| SiblingPayload::Membership {
            manifest: Box::new(manifest.current().clone()),
            nodes: nodes.clone(),
        });
        set_nodes(context, nodes);
    }

    /// Returns the node table that this node uses to find its peers, or `None` if no nodes are known. Addresses that an
    /// operator has stored on this node override older addresses in the table.
    pub(super) fn peer_table<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
    ) -> Option<NodeTable> {
        let mut table = match self.has_table() {
            true => self.stored.table.clone(),
            false => self.legacy_table(system, manifest, repairs)?,
        };
        for address in &self.stored.addresses {
            address.apply_to(&mut table.rows);
        }
        Some(table)
    }

    /// Builds a node table for a node that has not stored one yet. The nodes come from group 0 or else from the
    /// genesis, and the known replacements are applied.
    fn legacy_table<S: Environment<Disk = D>>(
        &self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
    ) -> Option<NodeTable> {
        let mut nodes = match system.ask(&Directory) {
            Ok(directory) => directory.nodes,
            Err(_) => MapNode::all_of(&find_genesis(system, manifest, repairs)?),
        };
        for replacement in self.known_replacements(system, manifest) {
            let mut known = nodes.iter_mut();
            if let Some(node) = known.find(|node| node.node == replacement.node.node) {
                *node = replacement.node;
            }
        }
        let rows = nodes.iter().map(NodeRow::from).collect();
        Some(NodeTable::new(Revision::default(), rows))
    }

    /// Converts `table` into the shard's view of the cluster, which holds:
    ///
    /// * `rows`: the current nodes, including this one.
    /// * `given_up`: former nodes that may have missed a forced recovery, and could still form a quorum among
    ///   themselves.
    /// * `moves` and `own_move_count`: how often data directories have been moved (see the module `moves`).
    ///
    /// `rows` and `given_up` are empty if this node is no longer in the cluster.
    fn node_states<S: Environment<Disk = D>>(
        &self,
        context: &ShardContext<S>,
        table: NodeTable,
    ) -> NodeStates {
        let is_member = self.gone_reason(context).is_none();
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
            moves: self.stored.moves.clone(),
            own_move_count: self.own_moves,
        }
    }
}

/// Returns the genesis with which group 0 was created. It is read from the local replica of group 0, even a stopped or
/// damaged one, or else from the manifest. This lets the other groups find their peers while group 0 is unavailable.
fn find_genesis<S: Environment>(
    system: &SystemGroup<'_, S>,
    manifest: &Manifest<S::Disk>,
    repairs: &Repairs,
) -> Option<Genesis> {
    let damaged = repairs.find(GroupId::SYSTEM);
    let genesis = match system.replica() {
        Some(replica) => replica.identity.description().options(),
        None => {
            let found = damaged.and_then(|damaged| damaged.genesis.as_ref());
            found.unwrap_or(&manifest.current().genesis)
        }
    };
    Genesis::decode(genesis).ok()
}

/// Stores the nodes of the cluster, and makes the shard keep connections to all of them except this node.
fn set_nodes<S: Environment>(context: &mut ShardContext<S>, nodes: NodeStates) {
    let others = nodes.rows.iter().filter(|row| row.node != context.node);
    let others: Vec<MapNode> = others.map(MapNode::from).collect();
    let (shard, count) = (context.facts.shard, context.facts.shard_count);
    context
        .peers
        .set_nodes(&others, shard, count, &mut context.outbox);
    context.nodes = nodes;
}

/// Handles the message from shard 0 with this node's manifest and the nodes of the cluster.
pub(crate) fn on_membership<S: Environment>(
    context: &mut ShardContext<S>,
    manifest: &mut Manifest<S::Disk>,
    received: NodeManifest,
    nodes: NodeStates,
) {
    manifest.adopt(context, received);
    set_nodes(context, nodes);
}
