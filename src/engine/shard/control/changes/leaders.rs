//! Evens out the preferred leaders of groups, as the last part of a rebalancing that an operator has requested. A
//! group's *preferred leader* is the member that should lead it whenever possible.
//!
//! By default the preferred leader is the voter at a fixed position in the list of voters, which is ordered by replica
//! number. When a group is created, the list is arranged so that the leaders are spread evenly. But a moved replica
//! gets the highest number, which reorders the list. After many moves, some nodes would lead several times as many
//! groups as others.
//!
//! This module therefore names a node as the preferred leader where the default is not good enough. It also names one
//! for a group with a planned move, because the default after the move is not known yet. Group 0 (the metadata group)
//! stores these choices. `replica::leader_balance` then transfers the leadership, which copies no data.

use super::layout::Layout;
use super::mirror::PlacementMirror;
use super::orders::is_stable;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::placement::Wanted;
use std::collections::BTreeMap;

/// The maximum number of passes over all groups in one rebalancing request. If that is not enough, the operator's next
/// request continues the work.
const PASSES_MAX: usize = 6;

/// One group whose preferred leader may change.
struct LeaderChoice<'a> {
    group: GroupId,
    /// The voters after the planned moves.
    voters: &'a [NodeId],
    leader: NodeId,
    /// The node that would be the preferred leader after the moves if this module changed nothing. `None` if that is
    /// unknown.
    default_leader: Option<NodeId>,
}

/// Returns the groups that need a new preferred leader once the replica `moves` are done, each with the chosen node.
pub(super) fn even_out(
    mirror: &PlacementMirror,
    layout: &mut Layout,
    moves: &[(GroupId, Wanted)],
) -> Vec<(GroupId, NodeId)> {
    let moves: BTreeMap<GroupId, &Wanted> = moves.iter().map(|(id, it)| (*id, it)).collect();
    let mut choices = Vec::new();
    for placement in mirror.user_groups() {
        let (group, moved) = (placement.group, moves.get(&placement.group).copied());
        let Some(leader) = layout.preferred_leader_of(mirror, placement) else {
            continue;
        };
        if is_stable(mirror, layout, placement) {
            choices.push(LeaderChoice {
                group,
                voters: &moved.unwrap_or(&placement.wanted).members.voters,
                leader,
                // A move reorders the voters. So for a moved group, the preferred leader is known only if it was chosen
                // explicitly.
                default_leader: moved.map_or(Some(leader), |_| mirror.preferred_leader(group)),
            });
        }
    }
    for _ in 0..PASSES_MAX {
        let mut is_even = true;
        for choice in &mut choices {
            if let Some(node) = choice.better_leader(layout) {
                layout.shift_leader(choice.group, choice.leader, node);
                (choice.leader, is_even) = (node, false);
            }
        }
        if is_even {
            break;
        }
    }
    choices.retain(|it| it.default_leader != Some(it.leader));
    choices.iter().map(|it| (it.group, it.leader)).collect()
}

impl LeaderChoice<'_> {
    /// Returns the voter that should replace the current leader, if any. The candidate is the least loaded voter,
    /// preferring those that are fit to lead. It replaces the leader in two cases:
    ///
    /// * The leader is no longer a voter.
    /// * The candidate is fit, and would have a lower load than the leader has now. Each such change makes the cluster
    ///   more even, so the changes cannot go on forever.
    fn better_leader(&self, layout: &Layout) -> Option<NodeId> {
        let loads = self.voters.iter().map(|node| {
            let is_unfit = !layout.can_lead(*node, self.group);
            (is_unfit, layout.leader_load(*node, self.group, 1), *node)
        });
        let (is_unfit, load, node) = loads.min()?;
        let is_better = !is_unfit && load < layout.leader_load(self.leader, self.group, 0);
        (is_better || !self.voters.contains(&self.leader)).then_some(node)
    }
}

#[cfg(test)]
mod tests {
    use super::super::orders::rebalance;
    use super::super::samples::Sample;
    use super::*;
    use margay_wire::admin::NodeState;

    /// Rebalances as often as an operator's repeated request would. Returns the number of rounds that changed anything.
    fn rebalance_fully(sample: &mut Sample) -> usize {
        for round in 0..10 {
            let (mirror, mut layout) = sample.mirror_and_layout();
            let moves = rebalance(&mirror, &mut layout);
            let leaders = even_out(&mirror, &mut layout, &moves);
            if moves.is_empty() && leaders.is_empty() {
                return round;
            }
            sample.policies.preferred_leaders.extend(leaders);
            sample.apply_plan(moves);
            sample.finish_changes();
        }
        panic!("the rebalancing does not end");
    }

    /// Returns a cluster whose groups were created before all but three of its nodes joined.
    fn grown_cluster(node_count: u16, shards: u16, groups: u32) -> Sample {
        let mut sample = Sample::new(node_count, shards);
        (4..=node_count).for_each(|number| sample.set_state(number, NodeState::Joining));
        sample.create_groups(groups, 3).unwrap();
        (4..=node_count).for_each(|number| sample.set_state(number, NodeState::Active));
        sample
    }

    fn spread_of_leaders(sample: &Sample) -> usize {
        let loads = sample.mirror_and_layout().1.loads();
        let leads = || loads.iter().map(|(_, leads)| *leads);
        leads().max().unwrap() - leads().min().unwrap()
    }

    #[test]
    fn leaders_are_even_after_nodes_have_joined() {
        for (node_count, shards, groups) in [(4, 1, 24), (6, 1, 24), (6, 4, 240), (9, 2, 1_000)] {
            let mut sample = grown_cluster(node_count, shards, groups);
            assert!(rebalance_fully(&mut sample) <= 2);
            let spread = spread_of_leaders(&sample);
            assert!(spread <= 2, "{node_count} nodes, {groups} groups: {spread}");
        }
    }

    #[test]
    fn leaders_are_evened_out_although_no_replica_can_move() {
        let mut sample = grown_cluster(3, 4, 24);
        let all_on_one = (1..=24).map(|id| (GroupId::new(id), NodeId::new(2)));
        sample.policies.preferred_leaders.extend(all_on_one);
        assert_eq!(rebalance_fully(&mut sample), 1);
        assert!(spread_of_leaders(&sample) <= 1);
    }

    #[test]
    fn an_even_cluster_keeps_its_leaders_and_a_draining_node_gets_none() {
        assert_eq!(rebalance_fully(&mut grown_cluster(3, 1, 11)), 0);
        let mut sample = grown_cluster(3, 1, 12);
        let all_on_one = (1..=12).map(|id| (GroupId::new(id), NodeId::new(2)));
        sample.policies.preferred_leaders.extend(all_on_one);
        sample.set_state(3, NodeState::Draining);
        rebalance_fully(&mut sample);
        assert!(
            sample
                .policies
                .preferred_leaders
                .values()
                .all(|it| it.number() != 3)
        );
    }
}
