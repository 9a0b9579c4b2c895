//! Finds *lost* replicas. Group 0, the cluster's metadata group, places such a replica on this node, but no shard of
//! the node has it.
//!
//! A replica is lost, for example, when the folder of a log was deleted. It leaves no trace on its shard, so only a
//! comparison with group 0 can reveal the loss. `margay health` reports the result.

use crate::codes::Code;
use crate::shard::control::SystemGroup;
use crate::shard::parts::Environment;
use crate::shard::parts::reason::reason;
use crate::shard::turn::membership::Membership;
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, ShardId};
use margay_wire::admin::HealthReason;
use margay_wire::admin::placement::{GroupsOn, PlacementsRead};
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

impl Membership {
    /// Returns a problem for `margay health` for each lost replica. Only the shards in `answered` are checked.
    ///
    /// `known` has the groups that those shards reported. A group maps to `None` if its replica is present. If the
    /// replica was removed, the group maps to the replica number in its *tombstone*, the record of the removal.
    pub(crate) fn lost_replicas<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
        known: &BTreeMap<GroupId, Option<ReplicaNumber>>,
        answered: &BTreeSet<ShardId>,
    ) -> Vec<HealthReason> {
        // Check only the groups whose creation entries this node has already processed. Do not use `created_up_to` from
        // the node's manifest file for this limit. That index advances only for groups of which this node is an initial
        // member, so groups that it joined later could be missed.
        let processed_up_to = self.pending.started_up_to;
        let expected = self.expected_groups(system);
        let mut reasons = Vec::new();
        for (group, created) in expected.iter().copied() {
            let owner = system.context.owning_shard(group);
            let is_lost = created <= processed_up_to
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

    /// Returns the groups that have a replica on this node according to group 0, each with the index of the entry that
    /// created the group.
    ///
    /// The list is expensive to build, and each page of the node's status needs it. It is therefore cached until group
    /// 0 applies another entry.
    fn expected_groups<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
    ) -> Rc<[(GroupId, Index)]> {
        let Ok((group, _)) = system.advance_and_get() else {
            return Rc::default();
        };
        let applied = group.machine.host.applied_index();
        if self.expected_groups.0 != applied {
            let expected = groups_on(system, system.context.node);
            let Ok(expected) = expected else {
                return Rc::default();
            };
            self.expected_groups = (applied, expected.into());
        }
        Rc::clone(&self.expected_groups.1)
    }
}

/// Returns whether group 0 lists a voter of `group` on this node whose replica number is above `greatest`, the number
/// in the tombstone. If so, the group has returned to this node since the tombstone was written.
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

/// Returns the groups that have a replica on `node`, each with the index of the entry that created it.
/// Fails while group 0 is below the floor, where it does not know that.
fn groups_on<S: Environment>(
    system: &mut SystemGroup<'_, S>,
    node: NodeId,
) -> Result<Vec<(GroupId, Index)>, Refusal> {
    if system.replica().is_some_and(|it| it.is_below_floor()) {
        return Err(crate::shard::control::NOT_READY);
    }
    system.ask(&GroupsOn(node))
}
