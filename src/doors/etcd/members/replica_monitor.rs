//! Polls a node to find out whether its replica is healthy and keeps up with the leader. The replica belongs to the
//! Raft group that holds the etcd proxy's data. The proxy reports the result as the health of an etcd member.

use super::door_list::ReplicaLocation;
use margay_client::clock::now_ns;
use margay_client::operator::{Deadline, Line};
use margay_types::{GroupId, Index, NodeId};
use margay_wire::admin::{Formation, GroupStatus, HealthReason, ReplicaRole, StatusRequest};
use std::time::Duration;

/// A replica is behind if it takes longer than this to reach an index that its leader has applied. Lag is measured in
/// time, because a busy replica nearly always lacks some entries.
const LAG_NS_MAX: u64 = 3_000_000_000;
const STATUS_TIMEOUT: Duration = Duration::from_nanos(LAG_NS_MAX);

/// The codes of the problems in a node's health report that make its replica unhealthy:
///
/// * 204: the replica has lost data that it acknowledged.
/// * 205: its log has diverged from that of another replica.
/// * 210: it is damaged.
/// * 217: it is behind, for example while its state machine is being rebuilt.
/// * 235: it was removed from its group.
const UNHEALTHY_CODES: [u16; 5] = [204, 205, 210, 217, 235];
/// The code with which a node reports that it is stopping. Its replica then counts as unhealthy too.
const NODE_STOPPING: u16 = 218;

/// The result of one poll of a replica.
#[derive(Clone)]
pub(in crate::etcd) struct ReplicaView {
    pub(in crate::etcd) status: Option<GroupStatus>,
    /// How often the monitor has seen a new leader, including the first leader.
    pub(in crate::etcd) leader_changes: u64,
    /// Why the replica is unhealthy, or `None` if it is healthy.
    pub(super) problem: Option<String>,
}

impl Default for ReplicaView {
    fn default() -> Self {
        Self {
            status: None,
            leader_changes: 0,
            problem: Some("its node has not answered yet".to_owned()),
        }
    }
}

/// Polls one node, and keeps the state that is needed between polls.
#[derive(Default)]
pub(super) struct ReplicaMonitor {
    /// The connection to the node.
    connection: Option<Line>,
    group: Option<GroupId>,
    progress: Progress,
    leader: Option<NodeId>,
    leader_changes: u64,
}

impl ReplicaMonitor {
    /// Asks the node at `location` for the status of its replica of `group`, and decides whether the replica is
    /// healthy. `location` is `None` if the node is not in the cluster. `leader_index` is an index that the group's
    /// leader has recently applied.
    pub(super) fn poll(
        &mut self,
        location: Option<ReplicaLocation>,
        (group, leader_index): (GroupId, Option<Index>),
    ) -> ReplicaView {
        let asked = self.fetch_status(location, group);
        let status = asked.as_ref().ok().cloned().flatten();
        if status.is_none() || self.group.replace(group) != Some(group) {
            self.progress = Progress::default();
        }
        let lag_problem = status.as_ref().and_then(|replica| {
            let reached = replica.applied.min(replica.durable);
            let keeps_up = self.progress.update(reached, leader_index, now_ns());
            (!keeps_up).then(|| "the replica of its node is behind".to_owned())
        });
        if let Some(leader) = status.as_ref().and_then(|it| it.leader) {
            self.leader_changes += u64::from(self.leader.replace(leader) != Some(leader));
        }
        ReplicaView {
            status,
            leader_changes: self.leader_changes,
            problem: asked.err().or(lag_problem),
        }
    }

    /// Returns the status of the replica, or `None` if the node has no replica and is not supposed to have one. Fails
    /// with the reason if the node or the replica is unhealthy. Lag behind the leader is checked in `poll`.
    fn fetch_status(
        &mut self,
        location: Option<ReplicaLocation>,
        group: GroupId,
    ) -> Result<Option<GroupStatus>, String> {
        let location = location.ok_or("its node is not in the cluster")?;
        self.connection
            .take_if(|it| it.address() != location.address);
        let connection = self
            .connection
            .get_or_insert_with(|| Line::to(location.address));
        let asked = StatusRequest {
            from_group: group,
            groups_max: 1,
        };
        let status = connection.ask(&asked, Deadline::after(STATUS_TIMEOUT));
        let status = status.map_err(|error| format!("its node does not answer: {error}"))?;
        if !matches!(status.formation, Formation::Member { node, .. } if node == location.node) {
            return Err("another node has the address of its own".to_owned());
        }
        let is_unhealthy = |it: &&HealthReason| {
            it.code == NODE_STOPPING
                || (it.group == Some(group) && UNHEALTHY_CODES.contains(&it.code))
        };
        if let Some(reason) = status.health.iter().find(is_unhealthy) {
            return Err(format!(
                "its node reports M{}: {}",
                reason.code, reason.text
            ));
        }
        match status.groups.into_iter().find(|it| it.group == group) {
            Some(replica) if replica.role == ReplicaRole::Inactive || replica.stopped.is_some() => {
                Err("the replica of its node does not run".to_owned())
            }
            None if location.is_assigned => Err("its node lacks its replica".to_owned()),
            replica => Ok(replica),
        }
    }
}

/// Tracks whether a replica keeps up with its leader.
#[derive(Default)]
struct Progress {
    /// An index that the leader has applied and that the replica must reach next, with the time in nanoseconds at which
    /// this target was set.
    target: Option<(Index, u64)>,
    keeps_up: bool,
}

impl Progress {
    /// Records that the replica has reached the index `reached`, and returns whether the replica keeps up.
    ///
    /// A replica starts to keep up when it reaches a target within `LAG_NS_MAX`. It stops keeping up when a target
    /// takes longer.
    fn update(&mut self, reached: Index, leader_index: Option<Index>, now_ns: u64) -> bool {
        self.target = self.target.or(leader_index.map(|it| (it, now_ns)));
        if let Some((index, since_ns)) = self.target {
            let is_reached = self.target.take_if(|_| reached >= index).is_some();
            self.keeps_up = now_ns - since_ns <= LAG_NS_MAX && (self.keeps_up || is_reached);
        }
        self.keeps_up
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_keeps_up_while_it_reaches_each_target_in_time() {
        let mut progress = Progress::default();
        assert!(!progress.update(Index::new(9), None, 0));
        let mut keeps_up_at = |second: u64, reached, leader_applied| {
            progress.update(
                Index::new(reached),
                Some(Index::new(leader_applied)),
                second * 1_000_000_000,
            )
        };
        // The replica needs 9 seconds for its first target, and the leader advances meanwhile.
        assert_eq!(
            [
                keeps_up_at(0, 1, 100),
                keeps_up_at(9, 100, 200),
                keeps_up_at(10, 150, 210)
            ],
            [false; 3]
        );
        // Under load, the replica always lacks some entries, but no target is overdue.
        assert_eq!(
            [
                keeps_up_at(11, 210, 220),
                keeps_up_at(12, 220, 230),
                keeps_up_at(15, 225, 260)
            ],
            [true; 3]
        );
        assert!(!keeps_up_at(16, 225, 270));
    }
}
