//! A leader raises the versions of its group once the cluster has put newer ones in force.

use crate::shard::group::hosted::Hosted;
use crate::shard::group::means::Means;
use crate::shard::links::seams::Seams;
use crate::shard::node::versions::Versions;
use margay_raft::EntryKind;
use margay_types::GroupId;
use std::rc::Rc;

impl Hosted {
    /// Does this replica have older versions than its group should have, or could a restart lose them? A stopped
    /// replica is never behind, because it could not catch up by itself.
    pub(crate) fn is_behind(&self, versions: &Versions) -> bool {
        if self.stopped.is_some() || self.group() == GroupId::SYSTEM {
            return false;
        }
        let (machine, version) = self.host.machine();
        let wanted = versions.of(machine);
        self.replays_without_versions()
            || wanted.is_some_and(|wanted| self.host.rules() < versions.rules || version < wanted)
    }

    /// Appends the entry that raises the versions of the group, if it is behind.
    pub(crate) fn raise_versions<S: Seams>(&mut self, means: &mut Means<S>) {
        let versions = Rc::clone(&means.versions);
        if self.reign.is_none() || !self.is_behind(&versions) || !self.may_keep_house() {
            return;
        }
        if !means.format.demand(versions.rules) {
            return;
        }
        let wanted = versions.of(self.host.machine().0);
        let settings = wanted.and_then(|it| self.host.raised_settings(versions.rules, it));
        if let Some(settings) = settings {
            self.append_housekeeping(means, EntryKind::Settings, &settings);
        }
    }
}
