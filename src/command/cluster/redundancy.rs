//! Warns of Raft groups that have too few voters to survive the loss of one node, although the cluster has nodes for
//! more voters. Each warning covers one keyspace (a named set of groups), or group 0 (the metadata group).
//!
//! Such a group serves normally, so no node reports a problem. The check counts the current voters of each group.
//! Typical causes of a shortage are:
//!
//! * The keyspace was created with `--replicas 1`.
//! * New replicas are still catching up.
//! * The keyspace was created before cluster version 13, the first in which the default number of replicas grows with
//!   the cluster.

use super::groups::GroupOverview;
use super::snapshot::ClusterSnapshot;
use crate::terminal::counted;
use margay_engine::codes::program;
use margay_engine::limits::REPLICAS_DEFAULT;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{MemberType, NodeState};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of warnings. If more keyspaces are affected, the last warning says how many more. Test:
/// `many_keyspaces_are_counted_and_not_all_named`.
const KEYSPACES_NAMED_MAX: usize = 16;

/// A keyspace whose groups have too few voters.
struct Shortage {
    /// The voters of the keyspace's weakest group, as `smallest_voter_set` returns them.
    voters: BTreeSet<NodeId>,
    /// Whether each affected group already has a pending change that gives it enough voters.
    is_catching_up: bool,
    /// The value to which the option `--passive` must be lowered to free nodes for new voters. `None` if the passive
    /// (non-voting) replicas leave enough nodes.
    passive_limit: Option<usize>,
}

/// Returns the warnings about keyspaces with too few voters. Each text is paired with a node whose loss would stop a
/// group of that keyspace.
pub(super) fn shortages(
    snapshot: &ClusterSnapshot,
    groups: &[GroupOverview<'_>],
) -> Vec<(NodeId, String)> {
    let node_count = snapshot.map.nodes.len();
    let needed = node_count.min(REPLICAS_DEFAULT.into());
    let wanted = snapshot.quorums.values().flat_map(|it| &it.wanted);
    let growing: BTreeMap<GroupId, &[NodeId]> = wanted
        .filter(|it| it.1.len() >= needed)
        .map(|it| (it.0, &it.1[..]))
        .collect();
    let mut keyspaces: BTreeMap<&str, Shortage> = BTreeMap::new();
    for group in groups {
        let voters = smallest_voter_set(snapshot, group);
        // A group that is being created or deleted may be reported without its keyspace.
        let is_known = group.group == GroupId::SYSTEM || !group.keyspace.is_empty();
        if is_known && (1..needed).contains(&voters.len()) {
            let shortage = keyspaces.entry(group.keyspace).or_insert_with(|| Shortage {
                voters: voters.clone(),
                is_catching_up: true,
                passive_limit: None,
            });
            let future_voters = growing.get(&group.group).copied();
            shortage.is_catching_up &= future_voters.is_some();
            let limit = passive_limit(snapshot, group, future_voters.unwrap_or_default(), needed);
            shortage.passive_limit = shortage.passive_limit.into_iter().chain(limit).min();
            if voters.len() < shortage.voters.len() {
                shortage.voters = voters;
            }
        }
    }
    let named = keyspaces.iter().take(KEYSPACES_NAMED_MAX);
    let named =
        named.filter_map(|(name, it)| Some((*it.voters.first()?, it.text(name, node_count))));
    let mut warnings: Vec<(NodeId, String)> = named.collect();
    let more = keyspaces.len() - warnings.len();
    if let Some((_, text)) = warnings.last_mut().filter(|_| more > 0) {
        *text += &format!("; the same holds for {}", counted(more, "more keyspace"));
    }
    warnings
}

/// Returns how many passive replicas the group can keep if it is to have `needed` voters. Returns `None` if it can keep
/// all its passive replicas.
///
/// Each replica of a group needs a node of its own. If passive replicas occupy too many nodes,
/// `keyspace alter --replicas` is refused unless `--passive` is lowered too.
fn passive_limit(
    snapshot: &ClusterSnapshot,
    group: &GroupOverview<'_>,
    future_voters: &[NodeId],
    needed: usize,
) -> Option<usize> {
    // A future voter is reported as passive while it catches up.
    let passive = group
        .members
        .iter()
        .filter(|it| it.member_type == MemberType::Passive && !future_voters.contains(&it.node));
    let is_usable = |node: &NodeId| {
        let is_inactive = snapshot
            .member_rows()
            .any(|it| it.node == *node && it.state != NodeState::Active);
        group.members.iter().any(|it| it.node == *node)
            || (snapshot.status(*node).is_some() && !is_inactive)
    };
    let nodes = &snapshot.map.nodes;
    let usable_count = nodes.iter().map(|it| it.node).filter(is_usable).count();
    // If fewer than `needed` nodes are usable, the command that the warning suggests cannot work until other nodes
    // return. In that case, compute the limit from all nodes.
    let limit = usable_count
        .checked_sub(needed)
        .unwrap_or(nodes.len() - needed);
    (passive.count() > limit).then_some(limit)
}

/// Returns the group's voters. If any answering voter is in a joint configuration, returns the smallest of the old, the
/// new and the current set.
///
/// A joint configuration needs a majority of both the old and the new set. For example, a group that grows from one
/// voter to three depends on the original voter until the joint configuration has ended.
fn smallest_voter_set(snapshot: &ClusterSnapshot, group: &GroupOverview<'_>) -> BTreeSet<NodeId> {
    let reports = group
        .voters_present()
        .filter_map(|it| snapshot.quorums.get(&it.node));
    let joint = reports
        .flat_map(|it| &it.joint)
        .filter(|it| it.group == group.group);
    let halves = joint
        .flat_map(|it| &it.halves)
        .map(|half| half.iter().copied().collect());
    let current_voters: BTreeSet<NodeId> = group.voters().map(|it| it.node).collect();
    halves
        .chain([current_voters])
        .min_by_key(BTreeSet::len)
        .unwrap_or_default()
}

impl Shortage {
    /// Returns the text of the warning. `keyspace` is empty for group 0.
    fn text(&self, keyspace: &str, node_count: usize) -> String {
        let voter_count = format!(
            "has {} in a cluster of {node_count} nodes",
            counted(self.voters.len(), "voting replica")
        );
        let needed = node_count.min(REPLICAS_DEFAULT.into());
        let passive = self
            .passive_limit
            .map(|it| format!(" --passive {it}"))
            .unwrap_or_default();
        let alter = format!("`margay keyspace alter {keyspace} --replicas {needed}{passive}`");
        program::rename_commands(&if keyspace.is_empty() {
            format!(
                "group 0 {voter_count}; other nodes vote once they are active and have caught up: `margay change list`"
            )
        } else if self.is_catching_up {
            format!(
                "keyspace {keyspace} {voter_count}; more are catching up: \
                 `margay change list` shows them, and {alter} waits for them"
            )
        } else if self.passive_limit.is_some() {
            format!(
                "keyspace {keyspace} {voter_count}; passive replicas occupy the nodes for more; \
                 to let them vote: {alter}"
            )
        } else if needed < REPLICAS_DEFAULT.into() {
            format!(
                "keyspace {keyspace} {voter_count}; a default number grows with a third node, \
                 or add a replica now: {alter}"
            )
        } else {
            format!("keyspace {keyspace} {voter_count}; to add replicas: {alter}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::samples::{ONE, TWO, group, keyspace, snapshot, up};
    use super::*;
    use margay_wire::admin::{JointVoters, MemberType, QuorumsReport, ReplicaRole};

    /// Returns a cluster of two nodes with group 0 and one keyspace for each further group.
    fn cluster(group_count: u32, second: MemberType) -> ClusterSnapshot {
        let ids: Vec<u32> = (0..group_count).collect();
        let replicas = |role| {
            let mut all: Vec<_> = ids.iter().map(|id| group(*id, role, 5, 5)).collect();
            all.iter_mut()
                .for_each(|it| it.members[1].member_type = second);
            all
        };
        let (leaders, followers) = (
            replicas(ReplicaRole::Leader),
            replicas(ReplicaRole::Follower),
        );
        let mut snapshot = snapshot(&ids, up(ONE, leaders), up(TWO, followers));
        snapshot.map.keyspaces = ids[1..]
            .iter()
            .map(|id| keyspace(&format!("k{id}"), &[*id]))
            .collect();
        snapshot
    }

    fn texts(snapshot: &ClusterSnapshot) -> Vec<String> {
        let all = shortages(snapshot, &GroupOverview::all(snapshot));
        all.into_iter().map(|(_, text)| text).collect()
    }

    #[test]
    fn only_voters_count_and_group_0_counts_too() {
        assert_eq!(texts(&cluster(2, MemberType::Active)), [""; 0]);
        let texts = texts(&cluster(2, MemberType::Passive));
        assert!(
            texts[0].starts_with("group 0 has 1 voting replica"),
            "{texts:?}"
        );
        assert!(
            texts[1].ends_with("keyspace alter k1 --replicas 2 --passive 0`"),
            "{texts:?}"
        );
    }

    #[test]
    fn a_shortage_lasts_until_the_joint_configuration_ends() {
        let (mut snapshot, id) = (cluster(2, MemberType::Active), GroupId::new(1));
        let mut report = QuorumsReport::default();
        report
            .joint
            .push(JointVoters::new(id, [vec![ONE], vec![ONE, TWO]]));
        report.wanted.push((id, vec![ONE, TWO]));
        snapshot.quorums.insert(TWO, report);
        let texts = texts(&snapshot);
        assert!(
            texts.len() == 1 && texts[0].contains("catching up"),
            "{texts:?}"
        );
    }

    #[test]
    fn many_keyspaces_are_counted_and_not_all_named() {
        let texts = texts(&cluster(20, MemberType::Passive));
        assert_eq!(texts.len(), KEYSPACES_NAMED_MAX);
        assert!(texts[KEYSPACES_NAMED_MAX - 1].ends_with("4 more keyspaces"));
    }
}
