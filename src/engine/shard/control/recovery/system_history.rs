//! Rolls back the node's manifest file after an operator has recovered group 0 (the metadata group) by force.
//!
//! Entries of group 0 make the node create replicas of new groups. The manifest records the index up to which the node
//! has done so (`created_up_to`). A forced recovery may lose entries that the node has already carried out, and their
//! indexes are then reused. For example, if the manifest says 100 and the recovery kept only 90 entries, the node would
//! skip a group that the new entry 95 creates.
//!
//! So the manifest also records the *history* of group 0, which is its list of forced recoveries, as a number. If the
//! history changes, the node first lowers the recorded index to the last entry that the new recoveries kept.

use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::Environment;
use crate::storage::node_manifest::NodeManifest;
use margay_types::{Ballot, Index, Stamp};

/// Whether the manifest matches the history of this node's replica of group 0.
pub(crate) enum SystemHistory {
    /// The manifest needs no rollback.
    Current,
    /// The manifest belongs to another history, and cannot be rewritten yet.
    Waiting,
    /// A write has started that rolls the manifest back to this index. Anything that the node has learned from later
    /// entries is invalid.
    RollingBack(Index),
}

impl SystemHistory {
    /// Compares the history in the manifest with that of the local replica of group 0, and starts the rollback if they
    /// differ. The rollback waits while `is_creating` is set, which means that replicas are still being created.
    pub(crate) fn reconcile<S: Environment>(
        system: &SystemGroup<'_, S>,
        manifest: &mut Manifest<S::Disk>,
        is_creating: bool,
    ) -> Self {
        let recorded = manifest.current().created_history;
        let Some(group) = system
            .replica()
            .filter(|it| it.history_number() != recorded)
        else {
            return Self::Current;
        };
        let history = group.applied_revision().history;
        if !group.belongs_to(&history) || is_creating || !manifest.can_write() {
            return Self::Waiting;
        }
        // Find the recoveries that followed the recorded history. If that history is not a prefix of the current one,
        // use only the last recovery. This may roll back too little, which is the safe direction. A missing replica is
        // reported and replaced, whereas a replica that is created twice could vote twice.
        let last = history.recoveries().last().map(std::slice::from_ref);
        let new_recoveries = history
            .recoveries_since(recorded)
            .or(last)
            .unwrap_or_default();
        let last_kept = new_recoveries
            .iter()
            .map(|recovery| recovery.kept)
            .min()
            .unwrap_or_default();
        // A node that has just joined has recorded the index of the entry that admitted it, but no history yet. The
        // recoveries happened before it joined, so keep its index.
        let own_row = system
            .context
            .nodes
            .row_by_incarnation(system.context.facts.incarnation);
        let NodeManifest {
            created_up_to,
            promised_ballot,
            ..
        } = *manifest.current();
        let has_just_joined = recorded == 0
            && promised_ballot == Ballot::default()
            && own_row.is_some_and(|it| it.since == created_up_to);
        let last_kept = if has_just_joined {
            last_kept.max(created_up_to)
        } else {
            last_kept
        };
        let rollback_index = last_kept.min(manifest.current().created_up_to);
        manifest.try_write(system, |manifest| {
            manifest.created_history = history.number();
            if last_kept < manifest.created_up_to {
                manifest.created_up_to = last_kept;
                manifest.created_stamp = Stamp::new(0);
            }
        });
        Self::RollingBack(rollback_index)
    }
}
