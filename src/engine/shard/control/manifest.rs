//! The node's manifest: its cluster, its number, its peers, and how far it has carried out the creations of group 0.
//!
//! Shard 0 writes it as cold work, one write at a time. A caller that finds a write under way tries again later. The
//! other shards have a copy.

use crate::shard::control::SystemGroup;
use crate::shard::parts::Environment;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::Disk;
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::{self, NodeManifest};
use margay_types::{Index, Rules, Stamp, Ticks};
use margay_wire::admin::Formation;
use margay_wire::genesis::Genesis;

/// The manifest that is durable, and what the next write adds to it.
pub(crate) struct Manifest<D: Disk> {
    current: NodeManifest,
    /// Only shard 0 has them, and not while it writes them.
    files: Option<ManifestFiles<D>>,
    /// The genesis of the cluster that is being formed.
    forming: Option<Genesis>,
    /// Places that the manifest does not have yet, encoded.
    unwritten_replacements: Option<Vec<u8>>,
}

impl<D: Disk> Manifest<D> {
    pub(crate) fn new(current: NodeManifest, files: Option<ManifestFiles<D>>) -> Self {
        Self {
            current,
            files,
            forming: None,
            unwritten_replacements: None,
        }
    }

    /// What is durable.
    pub(crate) fn current(&self) -> &NodeManifest {
        &self.current
    }

    /// Is this node blank, or of which cluster is it a member?
    pub(crate) fn formation(&self) -> Formation {
        let manifest = &self.current;
        if manifest.cluster.is_zero() {
            return Formation::Blank;
        }
        Formation::Member {
            cluster: manifest.cluster,
            name: manifest.cluster_name.clone(),
            node: manifest.node,
        }
    }

    /// The format on the disk. `None` on other shards than the first, and during a write.
    pub(crate) fn format(&self) -> Option<u16> {
        self.files.as_ref().map(ManifestFiles::format)
    }

    /// Is this shard 0, with no write under way?
    pub(crate) fn can_write(&self) -> bool {
        self.files.is_some()
    }

    /// The genesis of the cluster that is being formed.
    pub(crate) fn forming(&self) -> Option<&Genesis> {
        self.forming.as_ref()
    }

    /// The next write of creations makes this node a member of this cluster.
    pub(crate) fn begin_forming(&mut self, genesis: Genesis) {
        self.forming = Some(genesis);
    }

    /// The manifest names the cluster. Returns its genesis, if it was being formed.
    pub(crate) fn end_forming(&mut self) -> Option<Genesis> {
        self.forming.take()
    }

    /// The next write has these places, unless they are too many.
    pub(crate) fn set_replacements(&mut self, encoded: Option<Vec<u8>>) {
        let bytes_max = self.current.replacements_bytes_max();
        self.unwritten_replacements = encoded.filter(|bytes| bytes.len() <= bytes_max);
    }

    /// Begins to write a changed manifest. Returns `false` if another write is under way.
    pub(crate) fn try_write<S: Environment<Disk = D>>(
        &mut self,
        system: &SystemGroup<'_, S>,
        change: impl FnOnce(&mut NodeManifest),
    ) -> bool {
        let Some(mut files) = self.files.take() else {
            return false;
        };
        let mut manifest = self.current.clone();
        change(&mut manifest);
        if files.format() >= node_manifest::format_of(Rules::HEALING)
            && manifest.genesis.is_empty()
            && let Some(genesis) = self.genesis_known(system)
        {
            manifest.genesis = genesis;
        }
        if let Some(replacements) = self.unwritten_replacements.take() {
            manifest.replacements = replacements;
        }
        let inbox = system.context.cold.clone();
        system
            .context
            .log
            .disk()
            .clone()
            .spawn(Box::pin(async move {
                let result = files.replace(manifest.encode()).await;
                inbox.push(ColdResult::ManifestWritten {
                    files,
                    manifest,
                    result,
                });
            }));
        true
    }

    /// The same, in a newer format.
    pub(crate) fn try_write_in_format<S: Environment<Disk = D>>(
        &mut self,
        system: &SystemGroup<'_, S>,
        format: u16,
        change: impl FnOnce(&mut NodeManifest),
    ) -> bool {
        if let Some(files) = &mut self.files {
            files.raise_format(format);
        }
        self.try_write(system, change)
    }

    /// Writes that the creations up to this entry of group 0 are carried out. That of group 0 itself forms the cluster.
    pub(crate) fn write_creations<S: Environment<Disk = D>>(
        &mut self,
        system: &SystemGroup<'_, S>,
        created: Index,
        stamp: Stamp,
    ) {
        let forming = self.forming.clone();
        self.try_write(system, |manifest| {
            if created > manifest.created_up_to {
                manifest.created_up_to = created;
                manifest.created_stamp = stamp;
            }
            if let Some(genesis) = forming
                && let Some(member) = genesis.member(system.context.facts.incarnation)
            {
                manifest.cluster = genesis.cluster_id();
                manifest.cluster_name = genesis.name().to_owned();
                manifest.node = member.node;
                manifest.founders =
                    u16::try_from(genesis.nodes().len()).expect("a genesis names few nodes");
            }
        });
    }

    /// Writes the manifest if it lacks something that the node needs to find its peers without group 0.
    pub(crate) fn persist_peers<S: Environment<Disk = D>>(&mut self, system: &SystemGroup<'_, S>) {
        let lacks_genesis =
            || self.current.genesis.is_empty() && self.genesis_known(system).is_some();
        if system.context.format.knows(Rules::HEALING)
            && (self.unwritten_replacements.is_some() || lacks_genesis())
        {
            self.try_write(system, |_| ());
        }
    }

    /// A write has ended, and the next one may begin.
    pub(crate) fn on_write_ended(&mut self, files: ManifestFiles<D>) {
        self.files = Some(files);
    }

    /// This manifest is durable: a write of this shard has ended, or shard 0 has sent it.
    pub(crate) fn set<S: Environment<Disk = D>>(
        &mut self,
        context: &mut ShardContext<S>,
        manifest: NodeManifest,
    ) {
        (context.cluster, context.node) = (manifest.cluster, manifest.node);
        self.current = manifest;
    }

    /// Shard 0 says that its manifest covers this entry of group 0.
    pub(crate) fn on_covered(&mut self, created: Index) {
        self.current.created_up_to = created.max(self.current.created_up_to);
    }

    /// The election timeout in the manifest. `None` on other shards than the first, and during a write.
    pub(crate) fn durable_timeout(&self) -> Option<Ticks> {
        self.can_write()
            .then_some(self.current.sticky_election_timeout)
    }

    /// The genesis, for the manifest.
    fn genesis_known<S: Environment>(&self, system: &SystemGroup<'_, S>) -> Option<Vec<u8>> {
        let own = system
            .replica()
            .map(|it| it.identity.description().options().to_vec());
        let genesis = own.or_else(|| self.forming.as_ref().map(Genesis::encode));
        genesis.filter(|genesis| genesis.len() <= node_manifest::GENESIS_BYTES_MAX)
    }

    /// The shard acts as the node that the manifest names.
    pub(crate) fn check_invariants<S: Environment>(&self, context: &ShardContext<S>) {
        let NodeManifest { cluster, node, .. } = self.current;
        assert!(
            context.cluster == cluster,
            "the shard serves another cluster than {cluster}, which its manifest names"
        );
        assert!(
            context.node == node,
            "the shard acts as another node than {node}, which its manifest names"
        );
        assert!(
            self.forming.is_none() || cluster.is_zero(),
            "a member of cluster {cluster} forms a cluster"
        );
    }
}
