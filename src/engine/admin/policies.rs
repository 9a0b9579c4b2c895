//! Stores the placement policies of groups in the state machine of group 0 (the metadata group). A group can have two
//! policies:
//!
//! * Its *replica target* is the number of voters to which it grows as nodes join.
//! * Its *preferred leader* is the node that should lead it.
//!
//! A group may have a single replica because an operator asked for that, or because the cluster had only one node. It
//! should grow only in the second case. So a new group gets a replica target only if the request to create it names no
//! number of replicas.
//!
//! The leader of group 0 acts on the policies: see `shard::control::changes`.

use super::system::System;
use crate::limits::REPLICAS_DEFAULT;
use margay_machine::{Answer, View, shared};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::Keyspace;
use margay_wire::admin::placement::{Policies, PoliciesRead};
use serde::{Deserialize, Serialize};

/// The first version of the machine that has policies.
pub(super) const VERSION: u32 = 13;

/// The stored form of [`Policies`] in group 0's state. The maps are keyed by group id.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct StoredPolicies {
    /// The index of the last entry that changed a policy.
    changed: Index,
    replica_targets: shared::Map<u32, u16>,
    preferred_leaders: shared::Map<u32, NodeId>,
}

impl StoredPolicies {
    /// Lets the groups of `keyspace` grow to the default number of replicas. Called when the entry at `index` has
    /// created the keyspace from a request that names no number of replicas.
    pub(super) fn set_default_targets(&mut self, keyspace: &Keyspace, index: Index) {
        for group in &keyspace.groups {
            self.set_replica_target(*group, Some(REPLICAS_DEFAULT), index);
        }
    }

    pub(super) fn set_replica_target(&mut self, group: GroupId, target: Option<u16>, index: Index) {
        self.replica_targets.remove(&group.number());
        if let Some(target) = target {
            self.replica_targets.insert(group.number(), target);
        }
        self.changed = index;
    }

    pub(super) fn set_preferred_leader(&mut self, group: GroupId, node: NodeId, index: Index) {
        self.preferred_leaders.insert(group.number(), node);
        self.changed = index;
    }

    /// Removes the policies of a group that the entry at `index` deletes.
    pub(super) fn remove_group(&mut self, group: GroupId, index: Index) {
        let number = group.number();
        // Do not update `changed` if the group has no policy. This code also runs under versions before `VERSION`,
        // whose snapshots cannot store `changed`.
        if self.replica_targets.contains_key(&number)
            || self.preferred_leaders.contains_key(&number)
        {
            self.preferred_leaders.remove(&number);
            self.set_replica_target(group, None, index);
        }
    }
}

impl Answer<PoliciesRead> for System {
    type Output<'a> = Option<Policies>;

    /// Returns the policies, or `None` if the caller already has them: `last_seen` is the `changed` index that it saw
    /// last.
    fn answer(&self, PoliciesRead(last_seen): PoliciesRead, _: &View) -> Option<Policies> {
        let stored = &self.policies;
        (stored.changed != last_seen).then(|| {
            let mut policies = Policies::default();
            policies.changed = stored.changed;
            let targets = stored.replica_targets.iter();
            policies.replica_targets = targets.map(|(id, it)| (GroupId::new(*id), *it)).collect();
            let leaders = stored.preferred_leaders.iter();
            policies.preferred_leaders = leaders.map(|(id, it)| (GroupId::new(*id), *it)).collect();
            policies
        })
    }
}
