//! Group 0 was recovered, and may have lost entries that this node has carried out. Their indexes then mean other
//! entries, so the node goes back to the last index that both histories share, durably, before it creates anything.

use crate::shard::control::SystemGroup;
use crate::shard::control::manifest::Manifest;
use crate::shard::parts::Environment;
use crate::storage::node_manifest::NodeManifest;
use margay_types::{Ballot, Index, Stamp};

/// Whether the manifest matches the history of this node's replica of group 0.
pub(crate) enum SystemHistory {
    /// Its indexes belong to that history.
    Followed,
    /// Its indexes belong to another history, and the manifest cannot be written yet.
    Waiting,
    /// A write has begun that takes it back to this entry. What the node has learned from later ones is void.
    GoingBack(Index),
}

impl SystemHistory {
    /// Compares both, and begins the write if it is needed and no creation waits for the manifest.
    pub(crate) fn follow<S: Environment>(
        system: &SystemGroup<'_, S>,
        manifest: &mut Manifest<S::Disk>,
        is_creating: bool,
    ) -> Self {
        let recorded = manifest.current().created_history;
        let Some(group) = system
            .replica()
            .filter(|it| it.history_number() != recorded)
        else {
            return Self::Followed;
        };
        let history = group.applied_revision().history;
        if !group.belongs_to(&history) || is_creating || !manifest.can_write() {
            return Self::Waiting;
        }
        // After a fork was dropped, it is not known where the two parted. A replica that is not created is reported and
        // made anew, but one that is created twice could vote twice.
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
        // A node that has only just joined is not told the history of its entry. All recoveries came before that entry.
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
        Self::GoingBack(shared)
    }
}
