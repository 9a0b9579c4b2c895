//! The node's manifest: its cluster, its number, its peers, and how far it has carried out the creations of group 0.

use super::node_table::NodeStates;
use crate::shard::health::News;
use crate::shard::links::message::Word;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::ColdDone;
use crate::shard::shard::Shard;
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::{self, NodeManifest};
use crate::storage::{Disk, StorageError};
use margay_types::{ClusterId, GroupId, NodeId, Revision, Rules, ShardId, Ticks};
use margay_wire::admin::system::Directory;
use margay_wire::admin::{MapNode, NodeRow, NodeTable};
use margay_wire::genesis::Genesis;

impl<S: Seams> Shard<S> {
    /// Writes the manifest as cold work.
    pub(super) fn write_manifest(
        &mut self,
        mut files: ManifestFiles<S::Disk>,
        mut manifest: NodeManifest,
    ) {
        if files.format() >= node_manifest::format_of(Rules::HEALING)
            && manifest.genesis.is_empty()
            && let Some(genesis) = self.genesis_known()
        {
            manifest.genesis = genesis;
        }
        if let Some(places) = self.membership.places_to_keep.take() {
            manifest.places = places;
        }
        let inbox = self.context.cold.clone();
        self.context.log.disk().clone().spawn(Box::pin(async move {
            let result = files.replace(manifest.encode()).await;
            inbox.push(ColdDone::Recorded {
                files,
                manifest,
                result,
            });
        }));
    }

    /// A write of the manifest has ended.
    pub(crate) fn on_manifest_written(
        &mut self,
        files: ManifestFiles<S::Disk>,
        manifest: NodeManifest,
        result: Result<(), StorageError>,
    ) {
        self.membership.manifest_files = Some(files);
        match result {
            Ok(()) => {
                self.follow_format();
                self.on_creations_recorded(manifest);
            }
            Err(error) => self.fail(error.into()),
        }
    }

    /// Writes the manifest if it lacks something that the node needs to find its peers without group 0.
    pub(crate) fn persist_peers(&mut self) {
        let lacks_genesis =
            || self.membership.manifest.genesis.is_empty() && self.genesis_known().is_some();
        if self.context.format.knows(Rules::HEALING)
            && (self.membership.places_to_keep.is_some() || lacks_genesis())
            && let Some(files) = self.membership.manifest_files.take()
        {
            self.write_manifest(files, self.membership.manifest.clone());
        }
    }

    /// The election timeout in the manifest. `None` on other shards than the first, and during a write.
    pub(crate) fn kept_timeout(&self) -> Option<Ticks> {
        let files = self.membership.manifest_files.as_ref();
        files.map(|_| self.membership.manifest.honoured_election)
    }

    /// Begins to write another election timeout into the manifest, unless a write is under way.
    pub(crate) fn write_timeout(&mut self, timeout: Ticks) {
        if let Some(files) = self.membership.manifest_files.take() {
            let mut manifest = self.membership.manifest.clone();
            manifest.honoured_election = timeout;
            self.write_manifest(files, manifest);
        }
    }

    /// The genesis that group 0 was created with. It still names the nodes when group 0 is damaged or stopped, so the
    /// other groups need not wait for its repair.
    fn genesis_found(&self) -> Option<Genesis> {
        let damaged = self.repairs.find(GroupId::SYSTEM);
        let genesis = match self.groups.get(&GroupId::SYSTEM) {
            Some(stopped) => &stopped.identity.description.options,
            None => {
                let found = damaged.and_then(|damaged| damaged.genesis.as_ref());
                found.unwrap_or(&self.membership.manifest.genesis)
            }
        };
        Genesis::decode(genesis).ok()
    }

    /// The genesis, for the manifest.
    fn genesis_known(&self) -> Option<Vec<u8>> {
        let system = self.groups.get(&GroupId::SYSTEM);
        let own = system.map(|system| system.identity.description.options.clone());
        let genesis = own.or_else(|| self.membership.forming.as_ref().map(Genesis::encode));
        genesis.filter(|genesis| genesis.len() <= node_manifest::GENESIS_BYTES_MAX)
    }

    /// The table of a cluster whose nodes have not changed under rules 6: from group 0 or the genesis, and the places.
    fn table_of_places(&mut self) -> Option<NodeTable> {
        let mut nodes = match self.ask_system(&Directory) {
            Ok(directory) => directory.nodes,
            Err(_) => MapNode::all_of(&self.genesis_found()?),
        };
        for placed in self.known_places() {
            let mut known = nodes.iter_mut();
            if let Some(node) = known.find(|node| node.node == placed.node.node) {
                *node = placed.node;
            }
        }
        let rows = nodes.iter().map(NodeRow::from).collect();
        Some(NodeTable::new(Revision::default(), rows))
    }

    /// The table by which this node finds its peers, with the addresses that outrank it. `None` if it knows no nodes.
    pub(super) fn dialed_table(&mut self) -> Option<NodeTable> {
        let mut table = match self.membership.nodes.is_in_force() {
            true => self.membership.nodes.kept.table.clone(),
            false => self.table_of_places()?,
        };
        for address in &self.membership.nodes.kept.addresses {
            address.apply_to(&mut table.rows);
        }
        Some(table)
    }

    /// Shard 0 finds out who the nodes of the cluster are, and tells the other shards.
    pub(crate) fn update_peers(&mut self) {
        if let Some(table) = self.dialed_table() {
            self.announce_nodes(table);
        }
    }

    /// Tells all shards of this node who it is, and where the others are.
    pub(super) fn announce_nodes(&mut self, table: NodeTable) {
        let nodes = self.node_states(table);
        if self.facts.shard != ShardId::FIRST {
            // What its disk says will do until shard 0 has started.
            return self.set_nodes(nodes);
        }
        let own = |nodes: &NodeStates| {
            let mut rows = nodes.rows.iter();
            let own = rows.find(|row| row.incarnation == self.facts.incarnation);
            own.map(|own| own.address.clone())
        };
        let address = own(&nodes).filter(|now| own(&self.context.nodes).as_ref() != Some(now));
        if let Some(text) = address.and_then(|address| self.facts.listens_elsewhere(&address)) {
            self.context.news.tell(News::of_other_address(text));
        }
        let manifest = self.membership.manifest.clone();
        self.tell_siblings(|| Word::Membership {
            manifest: Box::new(manifest.clone()),
            nodes: nodes.clone(),
        });
        self.set_nodes(nodes);
    }

    /// Sets the nodes of the cluster. The shard keeps connections to all others.
    fn set_nodes(&mut self, nodes: NodeStates) {
        let context = &mut self.context;
        let others = nodes.rows.iter().filter(|row| row.node != context.node);
        let others: Vec<MapNode> = others.map(MapNode::from).collect();
        let own = (self.facts.shard, self.facts.shard_count);
        context.peers.set_nodes(&others, own, &mut context.outbox);
        context.nodes = nodes;
    }

    /// The cluster of this node and its number there, as sent in hellos.
    pub fn membership(&self) -> Option<(ClusterId, NodeId)> {
        (!self.membership.manifest.cluster.is_zero()).then_some((
            self.membership.manifest.cluster,
            self.membership.manifest.node,
        ))
    }
}

impl<S: Seams> Shard<S> {
    /// From shard 0: the identity of this node, and the nodes of the cluster.
    pub(crate) fn on_membership(&mut self, manifest: NodeManifest, nodes: NodeStates) {
        self.context.node = manifest.node;
        self.membership.manifest = manifest;
        self.set_nodes(nodes);
    }

    /// Begins to write the manifest in a newer format. Returns `false` if another change of it is under way.
    pub(crate) fn try_raise_format(&mut self, format: u16) -> bool {
        let Some(mut files) = self.membership.manifest_files.take() else {
            return false;
        };
        files.raise_format(format);
        self.write_manifest(files, self.membership.manifest.clone());
        true
    }
}
