use super::super::listing::changes;
use super::super::samples::{Sample, members, nodes, numbered};
use super::*;
use margay_types::Index;
use margay_wire::admin::{NodeEnd, Obstacle};

/// The changes, each with the obstacle that it names.
fn listed(sample: &Sample) -> Vec<(String, Option<Obstacle>)> {
    let (mirror, layout) = sample.mirror_and_layout();
    let all = changes(&mirror, &layout, &StepQueue::default()).into_iter();
    all.map(|it| (it.cause.to_string(), it.stuck.map(|(_, why)| why)))
        .collect()
}

#[test]
fn a_cluster_in_order_needs_nothing_whoever_is_down() {
    let mut sample = Sample::new(7, 2);
    sample.create_groups(20, 3).unwrap();
    sample.set_liveness(1, Liveness::Away);
    sample.set_state(2, NodeState::Draining);
    assert_eq!((sample.plan(), listed(&sample)), (0, Vec::new()));
}

#[test]
fn a_leaving_node_gives_up_its_vote_in_group_0_last() {
    let mut sample = Sample::new(6, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_state(3, NodeState::Leaving);
    assert_eq!(listed(&sample), [("leave-3".to_owned(), None)]);
    assert_eq!((sample.plan(), sample.plan()), (1, 0));
    assert!(!sample.wanted(1).has(NodeId::new(3)));
    sample.finish_changes();
    assert_eq!(sample.plan(), 1);
    assert_eq!(*sample.wanted(0), members(&[1, 2, 4, 5, 6], &[3]));
}

#[test]
fn the_replica_of_a_gone_node_stays_wanted_until_a_node_can_take_it() {
    let mut sample = Sample::new(4, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_state(3, NodeState::Gone);
    sample.set_state(4, NodeState::Joining);
    sample.plan();
    assert_eq!(*sample.wanted(1), members(&[1, 2, 3], &[]));
    assert!(listed(&sample).contains(&("remove-3".to_owned(), Some(Obstacle::NoNode))));
    sample.set_state(4, NodeState::Active);
    sample.plan();
    assert_eq!(*sample.wanted(1), members(&[1, 2, 4], &[]));
}

#[test]
fn a_leaving_node_stays_until_its_group_is_whole_without_it() {
    let mut sample = Sample::new(4, 1);
    sample.add_group(&nodes(&[1]));
    sample.placements[1].wanted.counts = (3, 0);
    sample.set_state(1, NodeState::Leaving);
    (2..=4).for_each(|node| sample.set_state(node, NodeState::Joining));
    for (node, voters) in [(2, &[1, 2][..]), (3, &[1, 2, 3]), (4, &[2, 3, 4])] {
        sample.set_state(node, NodeState::Active);
        sample.plan();
        assert_eq!(*sample.wanted(1), members(voters, &[]));
        sample.finish_changes();
    }
}

/// The plan that wants the replica and the order to leave may enter the log together.
#[test]
fn a_leaving_node_is_not_awaited_for_a_replica_that_it_never_got() {
    let mut sample = Sample::new(3, 1);
    sample.add_group(&nodes(&[1, 2]));
    sample.placements[1].wanted.counts = (3, 0);
    for (state, voters) in [
        (NodeState::Active, &[1, 2, 3][..]),
        (NodeState::Leaving, &[1, 2]),
        (NodeState::Active, &[1, 2, 3]),
    ] {
        sample.set_state(3, state);
        sample.plan();
        assert_eq!(*sample.wanted(1), members(voters, &[]));
    }
}

#[test]
fn a_leaving_node_is_wanted_again_if_another_voter_or_its_heir_is_removed() {
    for (gone, voters) in [(2, [1, 3, 4]), (4, [1, 2, 3])] {
        let mut sample = Sample::new(4, 1);
        sample.add_group(&nodes(&[1, 2, 3]));
        sample.set_state(1, NodeState::Leaving);
        sample.plan();
        sample.set_state(gone, NodeState::Gone);
        sample.plan();
        sample.finish_changes();
        assert_eq!(*sample.wanted(1), members(&voters, &[]));
        assert!(listed(&sample).contains(&("leave-1".to_owned(), Some(Obstacle::NoNode))));
    }
}

#[test]
fn a_dead_node_loses_only_the_replicas_of_groups_with_a_quorum() {
    let mut sample = Sample::new(6, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.add_group(&nodes(&[1, 4, 5]));
    sample.set_liveness(1, Liveness::Dead);
    sample.set_liveness(2, Liveness::Down);
    assert_eq!(sample.plan(), 2);
    assert_eq!(*sample.wanted(0), members(&[2, 3, 4, 5, 6], &[1]));
    assert_eq!(*sample.wanted(1), members(&[1, 2, 3], &[]));
    assert_eq!(*sample.wanted(2), members(&[4, 5, 6], &[]));
}

#[test]
fn a_target_that_stays_away_is_given_up() {
    let mut sample = Sample::new(5, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_state(3, NodeState::Leaving);
    sample.plan();
    assert_eq!(*sample.wanted(1), members(&[1, 2, 4], &[]));
    sample.set_liveness(4, Liveness::Down);
    assert_eq!(sample.plan(), 0);
    let down = Obstacle::Down(NodeId::new(4));
    assert_eq!(listed(&sample), [("leave-3".to_owned(), Some(down))]);
    sample.set_liveness(4, Liveness::Away);
    sample.plan();
    assert_eq!(*sample.wanted(1), members(&[1, 2, 5], &[]));
}

#[test]
fn a_leave_names_a_target_without_room_and_is_undone_with_an_undrain() {
    let mut sample = Sample::new(4, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_state(3, NodeState::Leaving);
    sample.plan();
    sample.set_liveness(4, Liveness::Full);
    let full = Obstacle::Held("node 4 has no room".to_owned());
    assert_eq!(listed(&sample), [("leave-3".to_owned(), Some(full))]);
    sample.set_state(3, NodeState::Active);
    assert_eq!((sample.plan(), sample.plan()), (1, 0));
    assert_eq!(*sample.wanted(1), members(&[1, 2, 3], &[]));
    assert_eq!(listed(&sample), [("refill".to_owned(), None)]);
}

#[test]
fn a_lost_replica_that_is_wanted_again_is_renewed() {
    let mut sample = Sample::new(4, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    let placement = &mut sample.placements[1];
    placement.wanted.renew = nodes(&[3]);
    for (third, renewed) in [(4, nodes(&[])), (3, nodes(&[3]))] {
        placement.wanted = wanted_with(placement, members(&[1, 2, third], &[]), None);
        assert_eq!(placement.wanted.renewed().collect::<Vec<_>>(), renewed);
    }
}

#[test]
fn a_new_node_is_passive_in_group_0_before_it_votes() {
    let mut sample = Sample::new(4, 1);
    sample.placements[0].wanted.members = members(&[1, 2, 3], &[]);
    sample.finish_changes();
    sample.set_state(4, NodeState::Joining);
    sample.plan();
    sample.finish_changes();
    assert_eq!(
        (sample.plan(), sample.wanted(0)),
        (0, &members(&[1, 2, 3], &[4]))
    );
    sample.set_state(4, NodeState::Active);
    sample.plan();
    assert_eq!(*sample.wanted(0), members(&[1, 2, 3, 4], &[]));
}

#[test]
fn the_voters_of_group_0_spread_over_the_zones_and_then_stay() {
    let mut sample = Sample::new(7, 1);
    for (row, zone) in sample.rows.iter_mut().zip("aaaaabc".chars()) {
        row.zone = zone.to_string();
    }
    assert_eq!((sample.plan(), sample.plan()), (1, 0));
    // With five, the first zone would have three.
    assert_eq!(*sample.wanted(0), members(&[1, 6, 7], &[2, 3, 4, 5]));
}

/// The reported voters lag behind the wanted ones. A choice that followed the report would undo each step, for ever.
#[test]
fn the_choice_of_voters_for_group_0_comes_to_rest_whichever_voters_are_reported() {
    let all = [1, 2, 3, 4, 5];
    let subset = |bits: u16| all.into_iter().filter(move |it| bits >> (it - 1) & 1 == 1);
    let choices: Vec<_> = (1..32)
        .map(|bits| members(&subset(bits).collect::<Vec<_>>(), &all))
        .collect();
    for (zoning, down) in (0..81).flat_map(|it| [(it, None), (it, Some(4))]) {
        let mut sample = Sample::new(5, 1);
        for (row, digit) in sample.rows.iter_mut().zip(0..) {
            row.zone = (zoning / 3_u32.pow(digit) % 3).to_string();
        }
        if let Some(node) = down {
            sample.set_liveness(node, Liveness::Down);
        }
        let (layout, mut system) = (sample.mirror_and_layout().1, sample.placements[0].clone());
        let mut next = |wanted: &Members, reported: &Members| {
            system.wanted.members = wanted.clone();
            system.actual.voters = numbered(&reported.voters);
            system.actual.passive = numbered(&reported.passive);
            system_members(&system, &layout, &BTreeSet::new())
        };
        let mut resting = Vec::new();
        for first in &choices {
            let last = (0..3).fold(first.clone(), |it, _| next(&it, &it));
            if !resting.contains(&last) {
                resting.push(last);
            }
        }
        for wanted in &resting {
            for reported in &choices {
                let after = next(wanted, reported);
                assert_eq!(after, *wanted, "zoning {zoning}, {down:?}, {reported:?}");
            }
        }
    }
}

#[test]
fn group_0_does_not_wait_for_a_full_node_to_relieve_a_voter_of_its_zone() {
    let mut sample = Sample::new(4, 1);
    sample.assign_zones(3);
    sample.plan();
    sample.finish_changes();
    for (node, liveness, voters) in [
        (1, Liveness::Down, [2, 3, 4]),
        (1, Liveness::Live, [2, 3, 4]),
        (4, Liveness::Full, [1, 2, 3]),
    ] {
        sample.set_liveness(node, liveness);
        sample.plan();
        assert_eq!(sample.wanted(0).voters, nodes(&voters));
    }
}

#[test]
fn nothing_moves_for_a_group_0_that_went_back() {
    let mut sample = Sample::new(5, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_state(3, NodeState::Leaving);
    sample.history = sample.history.and(Ballot::new(7), Index::new(5)).unwrap();
    assert_eq!(sample.plan(), 0);
    assert!(listed(&sample).contains(&("survey".to_owned(), None)));
}

#[test]
fn reported_members_are_adopted_and_only_filled_up() {
    let mut sample = Sample::new(6, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.add_group(&nodes(&[4]));
    sample.add_group(&nodes(&[2, 3, 4, 5, 6]));
    let known = sample.placements[1].wanted.clone();
    let adopt = |actual| adopt_actual(&known, actual, Ballot::default(), |it| it != NodeId::new(5));
    let mut fewer = sample.placements[2].actual.clone();
    fewer.learners = nodes(&[5, 6]);
    let (fewer, more) = (adopt(&fewer), adopt(&sample.placements[3].actual));
    assert_eq!(
        (&fewer.members, fewer.counts),
        (&members(&[4, 6], &[]), (3, 0))
    );
    assert_eq!((more.members.voters.len(), more.counts), (5, (5, 0)));
}

#[test]
fn group_0_gets_no_voter_with_which_one_zone_could_stop_it() {
    for (count, voters) in [(4, 3), (5, 5)] {
        let mut sample = Sample::new(count, 1);
        sample.assign_zones(3);
        sample.plan();
        sample.finish_changes();
        assert_eq!((sample.wanted(0).voters.len(), sample.plan()), (voters, 0));
    }
}

#[test]
fn a_leave_is_stuck_as_a_whole_when_only_group_0_could_go_on() {
    let mut sample = Sample::new(3, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_state(3, NodeState::Leaving);
    let (mirror, layout) = sample.mirror_and_layout();
    let leave = &changes(&mirror, &layout, &StepQueue::default())[0];
    assert_eq!((leave.left_count, leave.stuck_count), (2, 2));
}

#[test]
fn a_replacement_is_stuck_as_a_whole_while_its_successor_cannot_get_group_0() {
    let mut sample = Sample::new(3, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    let mut lost = sample.rows[2].clone();
    lost.end_as(NodeEnd::Replaced);
    sample.rows.insert(2, lost);
    sample.rows[3].state = NodeState::Joining;
    sample
        .placements
        .iter_mut()
        .for_each(|it| it.wanted.renew = nodes(&[3]));
    let (mirror, layout) = sample.mirror_and_layout();
    let steps = StepQueue::with_stuck_group(GroupId::SYSTEM, Obstacle::NoQuorum);
    let replace = &changes(&mirror, &layout, &steps)[0];
    assert_eq!((replace.left_count, replace.stuck_count), (2, 2));
}

#[test]
fn a_removed_successor_is_waited_for_by_no_change() {
    let mut sample = Sample::new(3, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.rows[2].end_as(NodeEnd::Removed);
    sample.placements.last_mut().unwrap().wanted.renew = nodes(&[3]);
    let (mirror, layout) = sample.mirror_and_layout();
    let changes = changes(&mirror, &layout, &StepQueue::default());
    let found: Vec<_> = changes
        .into_iter()
        .map(|it| (it.cause, it.stuck.map(|it| it.1)))
        .collect();
    assert_eq!(
        found,
        [(Cause::Remove(NodeId::new(3)), Some(Obstacle::NoNode))]
    );
}
