//! The node's manifest: its cluster, its number, its peers, and how far it has carried out the creations of group 0.

use crate::shard::health::News;
use crate::shard::links::message::Word;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::ColdDone;
use crate::shard::shard::Shard;
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::{self, NodeManifest};
use crate::storage::{Disk, StorageError};
use margay_types::{ClusterId, GroupId, NodeId, Rules};
use margay_wire::admin::MapNode;
use margay_wire::admin::system::Directory;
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

    /// Shard 0 reads the nodes of the cluster from group 0. It sends them to the other shards, together with the
    /// identity of this node.
    pub(crate) fn update_peers(&mut self) {
        let mut nodes = match self.ask_system(&Directory) {
            Ok(directory) => directory.nodes,
            Err(_) => match self.genesis_found() {
                Some(genesis) => MapNode::all_of(&genesis),
                None => return,
            },
        };
        for placed in self.known_places() {
            let mut known = nodes.iter_mut();
            if let Some(node) = known.find(|node| node.node == placed.node.node) {
                *node = placed.node;
            }
        }
        let own = nodes
            .iter()
            .find(|node| node.node == self.membership.manifest.node);
        if let Some(text) = own.and_then(|own| self.facts.listens_elsewhere(&own.address)) {
            self.context.news.tell(News::of_other_address(text));
        }
        let manifest = self.membership.manifest.clone();
        self.tell_siblings(|| Word::Membership {
            manifest: Box::new(manifest.clone()),
            nodes: nodes.clone(),
        });
        self.set_nodes(nodes);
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
    pub(crate) fn on_membership(&mut self, manifest: NodeManifest, nodes: Vec<MapNode>) {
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
