//! Rolls back the node's manifest after a forced recovery of group 0 (the metadata group).
//!
//! The manifest file records up to which index of group 0 the node has created its replicas of new groups. A forced
//! recovery starts a new *history* of group 0. It may lose entries that the node has already carried out, and their
//! indexes are then reused. For example, if the manifest says 100 and the recovery kept only 90 entries, the node would
//! skip a group that the new entry 95 creates.
//!
//! So before it creates any further replica, the node durably lowers the recorded index to the last index that both
//! histories share.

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
        // The recorded history may not be an ancestor of the current one. It is then unknown where the two diverged, so
        // use only the last recovery. That may roll back too little, which is safe: a replica that is not created is
        // reported and replaced, whereas a replica that is created twice could vote twice.
        let last = history.recoveries().last().map(std::slice::from_ref);
        let since = history
            .recoveries_since(recorded)
            .or(last)
            .unwrap_or_default();
        let kept = since
            .iter()
            .map(|recovery| recovery.kept)
            .min()
            .unwrap_or_default();
        // A node that has just joined has recorded the index of the entry that admitted it, but no history yet. All
        // recoveries came before that entry, so the node must not roll back past it.
        let own = system
            .context
            .nodes
            .row_of(system.context.facts.incarnation);
        let NodeManifest {
            created_up_to,
            promised_ballot,
            ..
        } = *manifest.current();
        let is_new = recorded == 0
            && promised_ballot == Ballot::default()
            && own.is_some_and(|it| it.since == created_up_to);
        let kept = if is_new {
            kept.max(created_up_to)
        } else {
            kept
        };
        let shared = kept.min(manifest.current().created_up_to);
        manifest.try_write(system, |manifest| {
            manifest.created_history = history.number();
            if kept < manifest.created_up_to {
                manifest.created_up_to = kept;
                manifest.created_stamp = Stamp::new(0);
            }
        });
        Self::RollingBack(shared)
    }
}
