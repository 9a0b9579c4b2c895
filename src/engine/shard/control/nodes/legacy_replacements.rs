//! Tracks replaced nodes in clusters older than cluster version 6, which have no node table (the replicated list of the
//! cluster's nodes).
//!
//! A *replacement* (the type `NodeReplacement`) records that a node has a new data directory. Group 0, the Raft group
//! with the cluster's metadata, stores the replacements, and the query `Places` returns them. `NodeReplacement::since`
//! is the index of the log entry that made the replacement.
//!
//! A node learns of replacements from its replica of group 0, and from peers that are further ahead. It stores those
//! from group 0 in its *manifest* (the file with the node's identity), so that it finds its peers after a restart.

use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::control::nodes::NodeTableCopy;
use crate::shard::parts::{Environment, Outbox, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::replica::ShardContext;
use crate::storage::Disk;
use margay_types::{Index, Rules, ShardId};
use margay_wire::admin::system::{NodeReplacement, Places};
use margay_wire::peer;

impl<D: Disk> NodeTableCopy<D> {
    /// Adopts the replacements that the local replica of group 0 has applied. Called after that replica has applied
    /// entries.
    ///
    /// Does nothing in these cases:
    ///
    /// * This node has a node table.
    /// * The replica's version is below 4 (`Rules::HEALING`).
    /// * The replica is still replaying old entries. The manifest's `created_up_to` is the index up to which this node
    ///   has already acted on the log of group 0.
    pub(crate) fn learn_replacements<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &mut Manifest<D>,
        repairs: &Repairs,
    ) {
        let group = system.replica();
        let applied = group.map_or(Index::ZERO, |group| group.machine.host.applied_index());
        if group.is_none_or(|it| it.machine.host.rules() < Rules::HEALING)
            || applied < manifest.current().created_up_to
            || self.has_table()
        {
            return;
        }
        let Ok(replacements) = system.ask(&Places) else {
            return;
        };
        let stored = stored_replacements(manifest);
        if stored != replacements
            && stored
                .iter()
                .all(|replacement| replacement.since <= applied)
        {
            manifest.set_replacements(postcard::to_allocvec(&replacements).ok());
        }
        self.merge_replacements(system, manifest, repairs, replacements);
    }

    /// Returns all known replacements, oldest first: those in memory, and those in the manifest that the local replica
    /// of group 0 has not applied yet.
    pub(super) fn known_replacements<S: Environment<Disk = D>>(
        &self,
        system: &SystemGroup<'_, S>,
        manifest: &Manifest<D>,
    ) -> Vec<NodeReplacement> {
        let group = system.replica();
        let serving = group.filter(|group| group.machine.state.is_running());
        let applied = serving.map_or(Index::ZERO, |group| group.machine.host.applied_index());
        let mut replacements = stored_replacements(manifest);
        replacements.retain(|replacement| replacement.since > applied);
        replacements.extend_from_slice(&self.replacements);
        replacements.sort_by_key(|replacement| replacement.since);
        replacements
    }

    /// Adopts the replacements that a peer has sent, if this is shard 0. The peer may be ahead of the local replica of
    /// group 0.
    pub(crate) fn on_peer_replacements<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        body: &[u8],
    ) {
        if let Ok(replacements) = peer::places(body)
            && system.context.facts.shard == ShardId::FIRST
        {
            self.merge_replacements(system, manifest, repairs, replacements);
        }
    }

    /// Sends the replacements in memory to the peer `to`, which has just connected.
    pub(crate) fn send_replacements<S: Environment<Disk = D>>(
        &self,
        context: &mut ShardContext<S>,
        to: PeerId,
    ) {
        let mut frame = Vec::new();
        if !self.replacements.is_empty()
            && peer::write_places(&mut frame, &self.replacements).is_ok()
        {
            context.outbox.send_peer(to, &frame);
        }
    }

    /// Keeps the newest replacement of each node. If that changes anything, updates the list of peers to connect to.
    fn merge_replacements<S: Environment<Disk = D>>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        manifest: &Manifest<D>,
        repairs: &Repairs,
        replacements: Vec<NodeReplacement>,
    ) {
        let mut is_changed = false;
        for replacement in replacements {
            let number = replacement.node.node;
            let mut known = self.replacements.iter();
            let known = known.find(|known| known.node.node == number);
            if known.map(|known| known.since) < Some(replacement.since) {
                self.replacements.retain(|known| known.node.node != number);
                self.replacements.push(replacement);
                is_changed = true;
            }
        }
        if is_changed {
            self.update_peers(system, manifest, repairs);
            // After a restart, the node finds its peers from the entries of group 0 up to the saved commit index.
            // `save_memory_soon` makes the replica save its current commit index.
            if let Some(group) = system.replica_mut() {
                group.replica.save_memory_soon();
            }
        }
    }
}

/// Returns the replacements that are stored in the manifest.
fn stored_replacements<D: Disk>(manifest: &Manifest<D>) -> Vec<NodeReplacement> {
    postcard::from_bytes(&manifest.current().replacements).unwrap_or_default()
}
