//! Group 0 was recovered, and may have lost entries that this node has carried out. Their indexes then mean other
//! entries, so the node goes back to the last index that both histories share, durably, before it creates anything.

use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::{GroupId, Stamp};

impl<S: Seams> Shard<S> {
    /// Do the indexes in the manifest belong to the history of this node's replica of group 0? If not, a write of the
    /// manifest begins as soon as it can.
    pub(super) fn follow_system_history(&mut self) -> bool {
        let Some(system) = self.groups.get(&GroupId::SYSTEM) else {
            return true;
        };
        let recorded = self.membership.manifest.created_history;
        if recorded == system.history_number() {
            return true;
        }
        let history = system.applied_revision().history;
        if !system.belongs_to(&history) || !self.membership.pending.is_idle() {
            return false;
        }
        let Some(files) = self.membership.manifest_files.take() else {
            return false;
        };
        // After a fork was dropped, it is not known where the two parted. A replica that is not created is reported and
        // made anew, but one that is created twice could vote twice.
        let last = history.recoveries().last().map(std::slice::from_ref);
        let kept = history
            .recoveries_since(recorded)
            .or(last)
            .unwrap_or_default()
            .iter();
        let kept = kept.map(|recovery| recovery.kept).min().unwrap_or_default();
        let mut manifest = self.membership.manifest.clone();
        manifest.created_history = history.number();
        if kept < manifest.created_up_to {
            manifest.created_up_to = kept;
            manifest.created_stamp = Stamp::new(0);
        }
        self.membership.pending.go_back_to(manifest.created_up_to);
        self.membership.inventory.census = None;
        self.membership.inventory.barred = None;
        self.write_manifest(files, manifest);
        false
    }
}
