//! Holds the node's manifest in memory, and writes changes of it to disk.
//!
//! The manifest is the file that says who the node is: its cluster, its node number, and how to find its peers.
//!
//! It also keeps replicas from being created twice. An entry in the log of group 0 (the metadata group) creates groups,
//! and each node then creates its own replicas of them. The manifest records, as `created_up_to`, the last such entry
//! that this node has carried out.
//!
//! Only shard 0 writes the manifest, in a background task, and one write at a time. A caller that finds a write in
//! progress tries again later. The other shards have a copy in memory.

use crate::shard::control::SystemGroup;
use crate::shard::parts::Environment;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::Disk;
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::{self, NodeManifest};
use margay_types::{Index, Stamp, Ticks};
use margay_wire::admin::Formation;
use margay_wire::genesis::Genesis;

/// The durable manifest, and the changes that wait for its next write.
pub(crate) struct Manifest<D: Disk> {
    current: NodeManifest,
    /// The manifest's files. `None` on all shards but shard 0, and while a write is in progress.
    files: Option<ManifestFiles<D>>,
    /// The genesis (initial configuration) of the cluster that this node is forming. It is cleared once the manifest
    /// records the node as a member.
    forming: Option<Genesis>,
    /// The encoded list of nodes whose data directory was replaced, while that list waits to be written. Only older
    /// cluster versions need it; newer ones use the node table (see the module `nodes`).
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

    /// Returns the newest manifest that this shard knows to be on disk.
    pub(crate) fn current(&self) -> &NodeManifest {
        &self.current
    }

    /// Returns the cluster to which this node belongs, or `Blank` if it belongs to none.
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

    /// Returns the format version of the manifest's files. Returns `None` on all shards but shard 0, and during a
    /// write.
    pub(crate) fn format(&self) -> Option<u16> {
        self.files.as_ref().map(ManifestFiles::format)
    }

    /// Returns whether this is shard 0, and no write is in progress.
    pub(crate) fn can_write(&self) -> bool {
        self.files.is_some()
    }

    /// Returns whether this is shard 0 of a node that once had a replica of group 0.
    ///
    /// A founder creates that replica before it becomes a member. A node that joins gets it later, and then copies the
    /// genesis from it into the manifest.
    pub(crate) fn has_had_system_replica(&self) -> bool {
        self.can_write() && !self.current.cluster.is_zero() && !self.current.genesis.is_empty()
    }

    /// Returns the genesis of the cluster that this node is forming, if any.
    pub(crate) fn forming(&self) -> Option<&Genesis> {
        self.forming.as_ref()
    }

    /// Starts to form a cluster. The next write that `write_creations` starts makes this node a member of it.
    pub(crate) fn begin_forming(&mut self, genesis: Genesis) {
        self.forming = Some(genesis);
    }

    /// Ends the formation of a cluster, and returns its genesis if one was being formed. Called once the manifest names
    /// the cluster.
    pub(crate) fn end_forming(&mut self) -> Option<Genesis> {
        self.forming.take()
    }

    /// Sets the encoded list of replaced nodes for the next write. A list that is too large for the manifest is
    /// dropped.
    pub(crate) fn set_replacements(&mut self, encoded: Option<Vec<u8>>) {
        let bytes_max = self.current.replacements_bytes_max();
        self.unwritten_replacements = encoded.filter(|bytes| bytes.len() <= bytes_max);
    }

    /// Starts a background write of the manifest with `change` applied. Returns `false` if another write is in
    /// progress, or if this is not shard 0.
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
        if manifest.genesis.is_empty()
            && let Some(genesis) = self.encoded_genesis(system)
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

    /// Raises the format version of the manifest's files to `format`, and starts a write as `try_write` does.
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

    /// Starts a write of the manifest. If `created` is higher than `created_up_to`, the write records `created` and
    /// `stamp`. `created` is the index of an entry in group 0, and `stamp` identifies the groups which that entry
    /// created.
    ///
    /// If a cluster is being formed, the same write makes the node a member. Does nothing unless `can_write` holds.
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

    /// Starts a write if the manifest lacks the genesis, or the latest list of replaced nodes. The node needs both to
    /// find its peers when group 0 is unavailable.
    pub(crate) fn persist_peers<S: Environment<Disk = D>>(&mut self, system: &SystemGroup<'_, S>) {
        let lacks_genesis =
            || self.current.genesis.is_empty() && self.encoded_genesis(system).is_some();
        if self.unwritten_replacements.is_some() || lacks_genesis() {
            self.try_write(system, |_| ());
        }
    }

    /// Takes the files back from a finished write, so that the next write can start.
    pub(crate) fn on_write_ended(&mut self, files: ManifestFiles<D>) {
        self.files = Some(files);
    }

    /// Adopts a manifest that is already on disk, and copies the node's identity into `context`. Shard 0 calls this
    /// after a write, and the other shards when shard 0 sends them the manifest.
    pub(crate) fn adopt<S: Environment<Disk = D>>(
        &mut self,
        context: &mut ShardContext<S>,
        manifest: NodeManifest,
    ) {
        (context.cluster, context.node) = (manifest.cluster, manifest.node);
        context.facts.incarnation = manifest.incarnation;
        self.current = manifest;
    }

    /// Raises `created_up_to` in the in-memory copy to `created`, after shard 0 has written that value to disk.
    pub(crate) fn on_creations_durable(&mut self, created: Index) {
        self.current.created_up_to = created.max(self.current.created_up_to);
    }

    /// Returns the election timeout that is stored in the manifest. Returns `None` on all shards but shard 0, and
    /// during a write.
    pub(crate) fn durable_timeout(&self) -> Option<Ticks> {
        self.can_write()
            .then_some(self.current.sticky_election_timeout)
    }

    /// Returns the encoded genesis, if it is known and is small enough for the manifest.
    fn encoded_genesis<S: Environment>(&self, system: &SystemGroup<'_, S>) -> Option<Vec<u8>> {
        let from_replica = system
            .replica()
            .map(|it| it.identity.description().options().to_vec());
        let genesis = from_replica.or_else(|| self.forming.as_ref().map(Genesis::encode));
        genesis.filter(|genesis| genesis.len() <= node_manifest::GENESIS_BYTES_MAX)
    }

    /// Asserts that `context` has the same cluster and node number as the manifest. Also asserts that the node is not
    /// forming a cluster while it is a member of one.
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
