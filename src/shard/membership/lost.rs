//! Finds the replicas that this node should have according to group 0, and has not.

use crate::codes::Code;
use crate::shard::health::reason;
use crate::shard::links::seams::Seams;
use crate::shard::shard::Shard;
use margay_types::{GroupId, Index, ShardId};
use margay_wire::admin::HealthReason;
use margay_wire::admin::system::{Creation, Creations};
use std::collections::BTreeSet;
use std::rc::Rc;

impl<S: Seams> Shard<S> {
    /// Groups that live on this node according to group 0, but are unknown to their shard. Only the shards in
    /// `answered` are checked.
    pub(crate) fn lost_replicas(
        &mut self,
        known: &BTreeSet<GroupId>,
        answered: &BTreeSet<ShardId>,
    ) -> Vec<HealthReason> {
        let created_up_to = self.membership.manifest.created_up_to;
        let here = self.created_here();
        let missing = here.iter().filter(|(group, created)| {
            *created <= created_up_to
                && answered.contains(&self.home_of(*group))
                && !known.contains(group)
                && !self.membership.pending.has(*group)
        });
        missing
            .map(|(group, _)| {
                let text = "its records are lost; keep the other members running".to_owned();
                reason(self.home_of(*group), Code::LostReplica, Some(*group), text)
            })
            .collect()
    }

    /// The groups that live on this node according to group 0, each with the entry that created it. The result is
    /// cached, because every page of a status needs it and the list of all creations is long. It is read again after
    /// group 0 has applied an entry.
    fn created_here(&mut self) -> Rc<[(GroupId, Index)]> {
        let Ok((group, _)) = self.enter_system() else {
            return Rc::default();
        };
        let applied = group.machine.host.applied_index();
        if self.membership.created_here.0 != applied {
            let node = self.context.node;
            let list = self.ask_system(&Creations { above: Index::ZERO });
            let Ok(list) = list else { return Rc::default() };
            let is_here = |creation: &Creation| creation.members.iter().any(|it| it.node == node);
            let here = list.creations.into_iter().filter(is_here);
            let here = here.map(|creation| (creation.group, creation.created));
            self.membership.created_here = (applied, here.collect());
        }
        Rc::clone(&self.membership.created_here.1)
    }
}
