//! Seals the groups of a keyspace that is about to be deleted. A sealed group serves no clients, even on nodes that
//! miss the deletion.

use crate::cluster::{ClusterSnapshot, GroupOverview, ask_pooled, attempts, in_parallel};
use margay_client::operator::Deadline;
use margay_types::GroupId;
use margay_wire::admin::{GroupSeal, MapNode};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the groups get to commit their seals. A group whose disks are full may never do so.
const SEAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before a leader is asked again whether its seals are committed.
const POLL_PAUSE: Duration = Duration::from_millis(5);

/// Asks the leaders in `snapshot` to seal `groups`, and returns the groups that are now sealed. A group is left out if
/// it has no leader, if its leader changes, or if the cluster's rules are too old.
pub(super) fn seal(
    snapshot: &ClusterSnapshot,
    groups: &[GroupOverview<'_>],
    deadline: Deadline,
) -> BTreeSet<GroupId> {
    let deadline = deadline.at_most(SEAL_TIMEOUT);
    let nodes: Vec<&MapNode> = snapshot.up().map(|(node, _)| node).collect();
    let sealed = in_parallel(&nodes, |node| {
        let led = groups.iter().filter(|it| it.leader == Some(node.node));
        let led = led.map(|it| it.group).collect();
        seal_at(snapshot.contact_address(node), led, deadline)
    });
    sealed.into_iter().flatten().collect()
}

/// Seals the groups that the node at `address` leads, and returns those whose seals were committed in time.
fn seal_at(address: &str, mut waiting: Vec<GroupId>, deadline: Deadline) -> Vec<GroupId> {
    let mut sealed = Vec::new();
    for () in attempts(deadline, POLL_PAUSE) {
        waiting.retain(|&group| {
            let is_committed = ask_pooled(address, &GroupSeal { group }, deadline).ok();
            sealed.extend((is_committed == Some(true)).then_some(group));
            is_committed == Some(false)
        });
        if waiting.is_empty() {
            break;
        }
    }
    sealed
}
