//! Adds voters to groups as nodes join, if the operator did not choose the groups' number of replicas.
//!
//! A keyspace that is created in a cluster of one node gets one replica. Without this module it would keep that single
//! copy in a cluster of any size. Group 0 (the metadata group) stores a *replica target* for such groups, and they grow
//! towards it. `Wanted` holds the members that a group should have now, and `counts.0` is their number of voters.
//!
//! A group grows only to an odd number of voters, or to its target, because an even number survives no more failures
//! than the odd number below it. So a second node adds no replica.
//!
//! This rule also helps to move a cluster of one node to another host, by adding a node and removing the old one. If
//! the groups had grown to two voters meanwhile, they would lack a voter from then on.
//!
//! Growth is recorded as a membership change with the cause [`Cause::Refill`], together with the earlier number of
//! voters. From that record, `margay health` knows that the new replicas are catching up, and does not report them as
//! missing.

use super::automatic::{fill_vacancies, wanted_with};
use super::layout::Layout;
use super::mirror::PlacementMirror;
use margay_raft::configuration::VOTERS_MAX;
use margay_types::GroupId;
use margay_wire::admin::placement::{Edit, Placement, Wanted};
use margay_wire::admin::{Cause, ChangeRefusal, Members};

/// Returns the groups that can grow, each with the members that it should get. Updates `layout` to count the new
/// replicas.
pub(super) fn plan(mirror: &PlacementMirror, layout: &mut Layout) -> Vec<(GroupId, Wanted)> {
    let mut plan = Vec::new();
    for placement in mirror.user_groups() {
        if let Some((count, members)) = next_growth(mirror, layout, placement) {
            layout.shift_members(placement.group, &placement.wanted.members, &members);
            let mut wanted = wanted_with(placement, members, Some(Cause::Refill));
            wanted.counts.0 = count;
            plan.push((placement.group, wanted));
        }
    }
    plan
}

/// Returns the largest number of voters that a group can currently grow to, and the members that it would then have.
/// Returns `None` if the group cannot grow.
pub(super) fn next_growth(
    mirror: &PlacementMirror,
    layout: &Layout,
    placement: &Placement,
) -> Option<(u16, Members)> {
    let (wanted, target) = (&placement.wanted, mirror.replica_target(placement.group)?);
    if target <= wanted.counts.0
        || !mirror.is_confirmed(placement)
        || !layout.has_quorum(&placement.actual.members().voters)
    {
        return None;
    }
    let counts = (wanted.counts.0 + 1..=target).rev();
    let mut counts = counts.filter(|count| *count == target || count % 2 == 1);
    counts.find_map(|count| {
        let members = fill_vacancies(placement, layout, wanted.members.clone(), (count, 0));
        (members.voters.len() == usize::from(count)).then_some((count, members))
    })
}

/// Returns whether an edit raises a group's number of voters above the number in `mirror`.
pub(super) fn raises_count(mirror: &PlacementMirror, group: GroupId, edit: &Edit) -> bool {
    let known = mirror.get(group).map(|it| it.wanted.counts.0);
    matches!(edit, Edit::Want(wanted) if known.is_some_and(|it| it < wanted.counts.0))
}

/// Returns whether the replicas that [`plan`] added to a group are still catching up.
pub(super) fn is_growing(placement: &Placement) -> bool {
    matches!(placement.wanted.undo, Some((Cause::Refill, ..)))
}

/// Returns the edits that raise the replica targets of `groups` to `replicas`. Skips a group that has no target, or
/// whose target is high enough. Fails if `replicas` exceeds `VOTERS_MAX`.
pub(super) fn raise_targets(
    mirror: &PlacementMirror,
    groups: &[GroupId],
    replicas: u16,
) -> Result<Vec<(GroupId, Edit)>, ChangeRefusal> {
    if usize::from(replicas) > VOTERS_MAX {
        let text = format!("a group has at most {VOTERS_MAX} replicas that vote");
        return Err(ChangeRefusal::Invalid(text));
    }
    let is_lower = |group: &&GroupId| {
        mirror
            .replica_target(**group)
            .is_some_and(|it| it < replicas)
    };
    let lower = groups.iter().filter(is_lower);
    Ok(lower
        .map(|group| (*group, Edit::ReplicaTarget(Some(replicas))))
        .collect())
}

/// Returns the edits that end the growth of these groups, because an operator has chosen their number of replicas.
pub(super) fn remove_targets(mirror: &PlacementMirror, groups: &[GroupId]) -> Vec<(GroupId, Edit)> {
    let growing = groups
        .iter()
        .filter(|it| mirror.replica_target(**it).is_some());
    growing
        .map(|group| (*group, Edit::ReplicaTarget(None)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::layout::Liveness;
    use super::super::listing::{changes, lacks_voter};
    use super::super::orders::alter;
    use super::super::samples::{Sample, members, nodes};
    use super::super::step_queue::StepQueue;
    use super::*;
    use margay_wire::admin::NodeState;

    const GROUP: GroupId = GroupId::new(1);

    /// Returns a cluster of `node_count` nodes, with one group that has one replica and the replica target `target`.
    fn cluster_with_target(node_count: u16, target: u16) -> Sample {
        let mut sample = Sample::new(node_count, 1);
        sample.add_group(&nodes(&[1]));
        sample.policies.replica_targets.insert(GROUP, target);
        sample
    }

    fn grow(sample: &mut Sample) -> usize {
        let (mirror, mut layout) = sample.mirror_and_layout();
        sample.apply_plan(plan(&mirror, &mut layout));
        sample.wanted(1).voters.len()
    }

    #[test]
    fn a_group_grows_to_an_odd_number_or_to_its_target() {
        for (target, expected) in [
            (3, [1, 1, 3, 3, 3, 3]),
            (4, [1, 1, 3, 4, 4, 4]),
            (5, [1, 1, 3, 3, 5, 5]),
        ] {
            let counts =
                [1, 2, 3, 4, 5, 6].map(|count| grow(&mut cluster_with_target(count, target)));
            assert_eq!(counts, expected, "target {target}");
        }
    }

    /// If such a node raised the number of voters, its later removal would make a replica appear to be lost.
    #[test]
    fn a_node_that_cannot_take_a_replica_does_not_count() {
        for state in [NodeState::Joining, NodeState::Draining, NodeState::Leaving] {
            let mut sample = cluster_with_target(3, 3);
            sample.set_state(3, state);
            assert_eq!(grow(&mut sample), 1, "{state:?}");
        }
        let mut sample = cluster_with_target(3, 3);
        sample.set_liveness(3, Liveness::Down);
        assert_eq!(grow(&mut sample), 1);
        sample.set_liveness(3, Liveness::Live);
        assert_eq!(grow(&mut sample), 3);
    }

    #[test]
    fn growth_is_listed_before_it_is_planned_and_not_reported_as_a_loss() {
        let mut sample = cluster_with_target(3, 3);
        for _ in 0..2 {
            let (mirror, layout) = sample.mirror_and_layout();
            let listed = changes(&mirror, &layout, &StepQueue::default());
            assert_eq!((listed.len(), &listed[0].cause), (1, &Cause::Refill));
            assert!(!lacks_voter(&mirror, &sample.placements[1]));
            grow(&mut sample);
        }
    }

    /// An operator's change of the replica count replaces a growth in progress. The operator's command waits for its
    /// own change, and it must be able to end a growth that is stuck.
    #[test]
    fn an_operator_change_replaces_a_growth_in_progress() {
        for (replicas, voters) in [(3, &[1, 2, 3][..]), (1, &[1])] {
            let mut sample = cluster_with_target(3, 3);
            grow(&mut sample);
            let (mirror, mut layout) = sample.mirror_and_layout();
            sample.apply_plan(
                alter(&mirror, &mut layout, "jobs", &[GROUP], Some(replicas), None).unwrap(),
            );
            assert_eq!(*sample.wanted(1), members(voters, &[]));
            let undo = sample.placements[1].wanted.undo.as_ref();
            assert_eq!(undo.unwrap().0, Cause::Alter("jobs".to_owned()));
        }
    }

    #[test]
    fn a_target_is_only_raised_and_never_added_to_a_group_without_one() {
        let mut sample = cluster_with_target(3, 5);
        sample.add_group(&nodes(&[1]));
        let (mirror, groups) = (sample.mirror_and_layout().0, [GROUP, GroupId::new(2)]);
        assert_eq!(raise_targets(&mirror, &groups, 4), Ok(Vec::new()));
        let raised = vec![(GROUP, Edit::ReplicaTarget(Some(7)))];
        assert_eq!(raise_targets(&mirror, &groups, 7), Ok(raised));
        assert!(raise_targets(&mirror, &groups, 8).is_err());
    }
}
