//! Finds the replicas that this node should have according to group 0, and has not.

use crate::codes::Code;
use crate::shard::control::SystemGroup;
use crate::shard::parts::Environment;
use crate::shard::parts::reason::reason;
use crate::shard::turn::membership::Membership;
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules, ShardId};
use margay_wire::admin::HealthReason;
use margay_wire::admin::placement::{GroupsOn, PlacementsRead};
use margay_wire::admin::system::{Creation, Creations};
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

impl Membership {
    /// Groups that live on this node according to group 0, but are unknown to their shard. Only the shards in
    /// `answered` are checked.
    pub(crate) fn lost_replicas<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        known: &BTreeMap<GroupId, Option<ReplicaNumber>>,
        answered: &BTreeSet<ShardId>,
    ) -> Vec<HealthReason> {
        // The manifest passes only entries that create a replica here, and a node gets others by invitation.
        let taken_up_to = self.pending.taken_up_to;
        let here = self.created_here(system);
        let mut reasons = Vec::new();
        for (group, created) in here.iter().copied() {
            let owner = system.context.owning_shard(group);
            let is_lost = created <= taken_up_to
                && answered.contains(&owner)
                && !self.pending.has(group)
                && known.get(&group).is_none_or(|tombstone| {
                    tombstone.is_some_and(|greatest| has_later_voter(system, group, greatest))
                });
            if is_lost {
                let text = "its records are lost; keep the other members running".to_owned();
                reasons.push(reason(owner, Code::LostReplica, Some(group), text));
            }
        }
        reasons
    }

    /// The groups that live on this node according to group 0, each with the entry that created it. The result is
    /// cached, because every page of a status needs it and the list of all creations is long. It is read again after
    /// group 0 has applied an entry.
    fn created_here<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
    ) -> Rc<[(GroupId, Index)]> {
        let Ok((group, _)) = system.enter() else {
            return Rc::default();
        };
        let applied = group.machine.host.applied_index();
        if self.created_here.0 != applied {
            let here = groups_on(system, system.context.node);
            let Ok(here) = here else { return Rc::default() };
            self.created_here = (applied, here.into());
        }
        Rc::clone(&self.created_here.1)
    }
}

/// Does group 0 know a voter on this node with a greater number? Then the group has come back since it left.
fn has_later_voter<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    group: GroupId,
    greatest: ReplicaNumber,
) -> bool {
    let list = system.ask(&PlacementsRead::of(vec![group]));
    let placements = list.into_iter().flat_map(|it| it.placements);
    let mut voters = placements.flat_map(|it| it.actual.voters);
    voters.any(|(number, node)| node == system.context.node && number > greatest)
}

/// Under older rules, groups keep their first nodes.
fn groups_on<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    node: NodeId,
) -> Result<Vec<(GroupId, Index)>, Refusal> {
    if system.context.rules() >= Rules::MEMBERS {
        return system.ask(&GroupsOn(node));
    }
    let list = system.ask(&Creations { above: Index::ZERO })?;
    let is_there = |creation: &Creation| creation.members.iter().any(|it| it.node == node);
    let there = list.creations.into_iter().filter(is_there);
    Ok(there.map(|it| (it.group, it.created)).collect())
}
