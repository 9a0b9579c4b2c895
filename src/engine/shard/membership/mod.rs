//! Which nodes and replicas there are: how a node becomes part of a cluster, and how replicas come and go.
//!
//! ```text
//!   node      bootstrap ─┬──> manifest <── node_replacement <── node_changes ──> node_table ──> leaving
//!                        v
//!   replica   group 0 ──> creation, sibling_creation ──────┐
//!             leader: reconfiguration ──> invitations ─────┼──> it runs ──> census: it is deleted, or set aside
//!             an earlier life of the process: restart ─────┘                tombstones: it has left its group
//!                                                               stamps: do the peers mean the same group?
//!   recovery  promises ──> histories: which replicas end, which are set aside; system_history; lost_groups
//! ```
//!
//! A leader changes its members when group 0 wants others (`steps`), or when one must be replaced
//! (`replica_replacement`). `next_step` decides how.

mod bootstrap;
mod census;
mod creation;
mod histories;
mod identity;
mod invitations;
mod leaving;
mod lost;
mod lost_groups;
mod manifest;
mod next_step;
mod node_changes;
mod node_replacement;
mod node_table;
mod pending;
mod promises;
mod reconfiguration;
mod replica_replacement;
mod restart;
mod sibling_creation;
mod stamps;
mod steps;
mod system_history;
mod tombstones;

use crate::shard::disk::recovery::RecoveredReplica;
use crate::shard::health::News;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use crate::storage::manifest::ManifestFiles;
use crate::storage::node_manifest::NodeManifest;
use crate::storage::{Disk, Sequence};
use bootstrap::Reservation;
use census::Inventory;
use histories::OtherHistories;
use margay_types::{Ballot, ClusterId, GroupId, Index};
use margay_wire::admin::Formation;
use margay_wire::admin::system::Placed;
use margay_wire::genesis::Genesis;
use margay_wire::refusal::Refusal;
use pending::PendingReplicas;
use std::rc::Rc;
use tombstones::Tombstones;

pub(crate) use histories::whole_history;
pub(crate) use identity::{Description, Identity, NewReplica, is_tombstone};
pub use node_table::NodeCopy;
pub(crate) use node_table::NodeStates;
pub(crate) use reconfiguration::Reconfiguration;
pub use restart::trial_of;
pub(crate) use stamps::PeerStamps;
pub(crate) use steps::Steps;

/// What a shard knows about its node, and about the replicas that it should have.
pub(crate) struct Membership<D: Disk> {
    manifest: NodeManifest,
    /// Only shard 0 has them, and not while it writes them.
    manifest_files: Option<ManifestFiles<D>>,
    /// The table of nodes. Only shard 0 keeps it up to date.
    nodes: NodeCopy<D>,
    pending: PendingReplicas,
    tombstones: Tombstones,
    inventory: Inventory,
    other_histories: OtherHistories,
    /// The greatest ballot of a recovery that this shard has learned of.
    promised: Ballot,
    /// The genesis of the cluster that is being formed.
    forming: Option<Genesis>,
    /// The attempt to form a cluster that this blank node is reserved for.
    claimed: Option<Reservation>,
    /// The groups of this node according to group 0, with the index of that state.
    created_here: (Index, Rc<[(GroupId, Index)]>),
    /// The nodes with another data directory than at first, from group 0 and from peers that know more of it.
    places: Vec<Placed>,
    /// Places that the manifest does not have yet, encoded.
    places_to_keep: Option<Vec<u8>>,
}

impl<D: Disk> Membership<D> {
    pub(crate) fn new(
        manifest: NodeManifest,
        manifest_files: Option<ManifestFiles<D>>,
        nodes: NodeCopy<D>,
    ) -> Self {
        Self {
            pending: PendingReplicas::after(manifest.created_up_to),
            promised: manifest.promised,
            other_histories: OtherHistories::default(),
            manifest,
            manifest_files,
            nodes,
            inventory: Inventory::default(),
            tombstones: Tombstones::default(),
            forming: None,
            claimed: None,
            created_here: Default::default(),
            places: Vec::new(),
            places_to_keep: None,
        }
    }

    /// The cluster of this node. Zero while the node is blank.
    pub(crate) fn cluster(&self) -> ClusterId {
        self.manifest.cluster
    }

    /// Is this node blank, or of which cluster is it a member?
    pub(crate) fn formation(&self) -> Formation {
        let manifest = &self.manifest;
        if manifest.cluster.is_zero() {
            return Formation::Blank;
        }
        Formation::Member {
            cluster: manifest.cluster,
            name: manifest.cluster_name.clone(),
            node: manifest.node,
        }
    }

    /// The format of the manifest on the disk. `None` on other shards than the first, and during a write.
    pub(crate) fn manifest_format(&self) -> Option<u16> {
        self.manifest_files.as_ref().map(ManifestFiles::format)
    }

    /// The answer to requests for a group that has no replica here.
    pub(crate) fn refusal_of(&self, group: GroupId) -> Refusal {
        self.inventory.refusal_of(group)
    }
}

impl<S: Seams> Shard<S> {
    /// Starts the replicas that recovery found, and says so if that of group 0 is not among them.
    pub(crate) fn restart_replicas(&mut self, found: Vec<RecoveredReplica>) {
        for replica in found {
            self.add_recovered(replica);
        }
        let has_system =
            self.groups.contains_key(&GroupId::SYSTEM) || self.is_damaged(GroupId::SYSTEM);
        if self.membership.manifest_files.is_some() && self.membership().is_some() && !has_system {
            self.context.news.tell(News::of_lost_system());
        }
    }

    /// Group 0 applied entries, which may have created or deleted groups, or replaced nodes.
    pub(crate) fn follow_system(&mut self) {
        let is_followed = self.follow_system_history();
        if is_followed {
            self.learn_census();
        }
        self.learn_table();
        self.learn_places();
        if is_followed {
            self.carry_out_creations();
        }
    }

    /// Everything up to this batch is durable, so creations and removals may take their next step.
    pub(crate) fn on_records_durable(&mut self, durable: Sequence) {
        self.membership.pending.on_durable(durable);
        self.membership.inventory.on_durable(durable);
        self.record_creations();
    }

    /// Periodic: removes the deleted replicas for whose removal the log had no space.
    pub(crate) fn retry_removals(&mut self) {
        if self.membership.inventory.is_behind {
            self.compare_all();
        }
    }

    /// Periodic: creates the replicas for which the log had no space.
    pub(crate) fn retry_creations(&mut self) {
        if !self.follow_system_history() {
            return;
        }
        if !self.membership.pending.waiting.is_empty() {
            self.create_waiting();
        } else if self.membership.pending.is_stalled {
            self.carry_out_creations();
        }
    }

    /// Where the history of this node differs from that of group 0 or of its peers, for `health`.
    pub(crate) fn history_problems(&self) -> impl Iterator<Item = News> {
        let barred = self.membership.inventory.barred.clone();
        let others = self.groups.iter().flat_map(|(id, group)| {
            let stamps = &group.stamps;
            let aside = stamps.is_aside().then(|| News::of_aside(id));
            let others = stamps.others();
            aside
                .into_iter()
                .chain(others.map(move |other| News::of_other_group(id, stamps.stamp(), *other)))
        });
        let barred = barred.map(News::of_other_history).into_iter();
        barred.chain(others).chain(self.other_histories())
    }
}
