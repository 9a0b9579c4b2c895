//! Finds the Raft groups that are being restored from a backup, and are not open to clients yet. Such a group may have
//! no leader, but that does not mean that data is lost.

use super::groups::GroupOverview;
use super::polling::retry;
use super::snapshot::ClusterSnapshot;
use crate::terminal::Globals;
use margay_client::operator::{Deadline, PAUSE};
use margay_engine::codes::Code;
use margay_types::{GroupId, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// The timeout for asking the nodes. It is short, so that an unresponsive node does not delay the caller's main task.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the groups that are being restored. The set is empty if the nodes do not answer in time.
pub(crate) fn groups_being_restored(globals: &Globals) -> BTreeSet<GroupId> {
    let deadline = Deadline::after(globals.timeout().min(SNAPSHOT_TIMEOUT));
    let Ok(snapshot) = ClusterSnapshot::of(&globals.addresses(), deadline) else {
        return BTreeSet::new();
    };
    let groups = GroupOverview::all(&snapshot);
    let restoring = groups.iter().filter(|it| awaits_restore(&snapshot, it));
    restoring.map(|it| it.group).collect()
}

/// The groups that have no leader. A caller with requests for many leaders skips them, because each would cost it a
/// whole timeout.
#[derive(Debug, Default)]
pub(crate) struct LeaderlessGroups {
    /// The groups that get a leader only when their restore goes on.
    pub(crate) restoring: BTreeSet<GroupId>,
    pub(crate) others: BTreeSet<GroupId>,
}

impl LeaderlessGroups {
    /// Asks the nodes which of `groups` have no leader. Waits until `deadline` for those that may be electing one.
    /// Finds none if the nodes do not answer.
    pub(crate) fn among(groups: &BTreeSet<GroupId>, globals: &Globals, deadline: Deadline) -> Self {
        let ask = || {
            let timeout = Deadline::after(globals.timeout().min(SNAPSHOT_TIMEOUT));
            let snapshot = ClusterSnapshot::of(&globals.addresses(), timeout).ok()?;
            let mut found = Self::default();
            for group in GroupOverview::all(&snapshot) {
                if group.leader.is_none() && groups.contains(&group.group) {
                    match awaits_restore(&snapshot, &group) {
                        true => found.restoring.insert(group.group),
                        false => found.others.insert(group.group),
                    };
                }
            }
            Some(found)
        };
        let is_electing = |it: &Option<Self>| it.as_ref().is_none_or(|it| !it.others.is_empty());
        retry(deadline, PAUSE, ask, is_electing).unwrap_or_default()
    }
}

/// Returns whether the group is still being restored.
///
/// If the group has a leader, the leader's report decides. Otherwise all voters that answer must report the restore. A
/// follower alone could be wrong, because it may have missed the log entry that ended the restore.
pub(crate) fn awaits_restore(snapshot: &ClusterSnapshot, group: &GroupOverview<'_>) -> bool {
    let reports_restore = |node: NodeId| {
        let mut reasons = snapshot.status(node).into_iter().flat_map(|it| &it.health);
        reasons.any(|it| it.code == Code::BeingRestored.number() && it.group == Some(group.group))
    };
    let deciding_nodes: Vec<NodeId> = match group.leader {
        Some(leader) => vec![leader],
        None => group.voters_present().map(|it| it.node).collect(),
    };
    !deciding_nodes.is_empty() && deciding_nodes.into_iter().all(reports_restore)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples::{NodeAnswer, ONE, TWO, group, snapshot, up};
    use margay_wire::admin::{HealthReason, ReplicaRole};

    fn node(node: NodeId, role: ReplicaRole, reports_restore: bool) -> NodeAnswer {
        let NodeAnswer::Up(mut status) = up(node, vec![group(1, role, 0, 0)]) else {
            unreachable!("it is up")
        };
        status.health.extend(reports_restore.then(|| HealthReason {
            code: Code::BeingRestored.number(),
            since_ms: 0,
            shard: None,
            group: Some(GroupId::new(1)),
            text: String::new(),
        }));
        NodeAnswer::Up(status)
    }

    #[test]
    fn one_stale_follower_does_not_make_its_group_count_as_restoring() {
        for (role, reports_restore, awaits) in [
            (ReplicaRole::Follower, true, true),
            (ReplicaRole::Follower, false, false),
            (ReplicaRole::Leader, true, true),
            (ReplicaRole::Leader, false, false),
        ] {
            let two = node(TWO, ReplicaRole::Follower, true);
            let snapshot = snapshot(&[1], node(ONE, role, reports_restore), two);
            let groups = GroupOverview::all(&snapshot);
            assert_eq!(
                awaits_restore(&snapshot, &groups[0]),
                awaits,
                "{role:?} {reports_restore}"
            );
        }
    }
}
