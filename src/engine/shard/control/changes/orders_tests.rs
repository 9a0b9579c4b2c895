use super::super::listing::changes;
use super::super::samples::{Sample, members, nodes};
use super::super::step_queue::{STEPS_PER_NODE_MAX, StepQueue};
use super::*;
use core::assert_matches;

const GROUP: GroupId = GroupId::new(1);

fn node(number: u16) -> NodeId {
    NodeId::new(number)
}

fn moved(sample: &Sample, from: u16, to: u16) -> Plan {
    let (mirror, layout) = sample.mirror_and_layout();
    move_replica(&mirror, &layout, GROUP, node(from), node(to))
}

fn altered(sample: &Sample, replicas: u16, passive: u16) -> Plan {
    let (mirror, mut layout) = sample.mirror_and_layout();
    let (replicas, passive) = (Some(replicas), Some(passive));
    alter(&mirror, &mut layout, "jobs", &[GROUP], replicas, passive)
}

fn left(sample: &Sample, number: u16) -> Plan {
    let (mirror, mut layout) = sample.mirror_and_layout();
    leave(&mirror, &mut layout, node(number))
}

fn rebalanced(sample: &mut Sample) -> usize {
    let (mirror, mut layout) = sample.mirror_and_layout();
    let count = sample.apply_plan(rebalance(&mirror, &mut layout));
    sample.finish_changes();
    count
}

#[test]
fn a_move_that_cannot_be_is_refused_with_its_cause() {
    let mut sample = Sample::new(7, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_liveness(5, Liveness::Down);
    sample.set_liveness(7, Liveness::Full);
    sample.set_state(6, NodeState::Draining);
    for (from, to, refusal) in [
        (4, 5, ChangeRefusal::NoReplica(GROUP, node(4))),
        (1, 2, ChangeRefusal::HasReplica(GROUP, node(2))),
        (1, 5, ChangeRefusal::Down(node(5))),
        (1, 6, ChangeRefusal::NotActive(node(6))),
        (1, 7, ChangeRefusal::Full(node(7))),
        (1, 8, ChangeRefusal::NoSuchNode(node(8))),
    ] {
        assert_eq!(moved(&sample, from, to), Err(refusal));
    }
    sample.set_liveness(1, Liveness::Down);
    sample.set_liveness(2, Liveness::Down);
    assert_eq!(moved(&sample, 1, 4), Err(ChangeRefusal::NoQuorum(GROUP)));
}

#[test]
fn a_move_can_be_repeated_and_cancelled_and_keeps_other_orders_out() {
    let mut sample = Sample::new(5, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.apply_plan(moved(&sample, 1, 4).unwrap());
    assert_eq!(moved(&sample, 1, 4), Ok(Vec::new()));
    let busy = Err(ChangeRefusal::Busy(Cause::Move(GROUP)));
    assert_eq!(
        (moved(&sample, 2, 5), altered(&sample, 1, 0)),
        (busy.clone(), busy)
    );
    sample.apply_plan(cancel(&sample.mirror_and_layout().0, &Cause::Move(GROUP)).unwrap());
    assert_eq!(*sample.wanted(1), members(&[1, 2, 3], &[]));
    assert!(
        sample.placements[1].wanted.is_open,
        "the group may have begun"
    );
}

#[test]
fn an_alteration_changes_roles_before_it_copies_and_drops_the_worst_first() {
    let mut sample = Sample::new(6, 1);
    sample.add_group(&nodes(&[1, 2, 3, 4, 5]));
    sample.set_state(2, NodeState::Gone);
    sample.apply_plan(altered(&sample, 3, 1).unwrap());
    assert_eq!(*sample.wanted(1), members(&[1, 3, 4], &[5]));
    sample.finish_changes();
    sample.apply_plan(altered(&sample, 5, 0).unwrap());
    assert_eq!(*sample.wanted(1), members(&[1, 3, 4, 5, 6], &[]));
}

#[test]
fn an_alteration_keeps_no_replica_on_a_full_disk_in_the_place_of_a_well_one() {
    for full in 1..=3 {
        let mut sample = Sample::new(3, 1);
        sample.add_group(&nodes(&[1, 2, 3]));
        sample.set_liveness(full, Liveness::Full);
        sample.apply_plan(altered(&sample, 2, 0).unwrap());
        assert!(!sample.wanted(1).has(node(full)));
    }
}

#[test]
fn an_alteration_that_cannot_be_is_refused() {
    let mut sample = Sample::new(4, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    assert_eq!(altered(&sample, 3, 2), Err(ChangeRefusal::NoNode(GROUP)));
    for (replicas, passive) in [(0, 0), (8, 0), (1, 8)] {
        let refused = altered(&sample, replicas, passive);
        assert_matches!(refused, Err(ChangeRefusal::Invalid(_)));
    }
}

#[test]
fn a_leave_costs_no_replica_and_no_quorum() {
    assert_eq!(left(&Sample::new(1, 1), 1), Err(ChangeRefusal::LastNode));
    let mut sample = Sample::new(4, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    assert_eq!(left(&sample, 1).unwrap().len(), 2);
    sample.set_state(2, NodeState::Leaving);
    assert_eq!(left(&sample, 1), Err(ChangeRefusal::NoNode(GROUP)));
    let mut sample = Sample::new(3, 1);
    sample.set_liveness(2, Liveness::Down);
    assert_eq!(
        left(&sample, 1),
        Err(ChangeRefusal::NoQuorum(GroupId::SYSTEM))
    );
    assert_eq!(left(&sample, 2), Err(ChangeRefusal::Down(node(2))));
}

#[test]
fn a_leave_costs_no_replica_that_is_being_filled() {
    let mut sample = Sample::new(3, 1);
    sample.add_group(&nodes(&[1, 2]));
    sample.placements[1].wanted.counts = (3, 0);
    sample.plan();
    assert_eq!(left(&sample, 3), Err(ChangeRefusal::NoNode(GROUP)));
}

#[test]
fn a_leave_needs_room_elsewhere() {
    let mut sample = Sample::new(4, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_liveness(4, Liveness::Full);
    assert_eq!(left(&sample, 1), Err(ChangeRefusal::NoNode(GROUP)));
    sample.set_liveness(4, Liveness::Live);
    sample.add_group(&nodes(&[4]));
    sample.shard_groups_max = 2;
    assert_eq!(left(&sample, 1), Err(ChangeRefusal::NoNode(GROUP)));
    sample.shard_groups_max = 3;
    assert!(left(&sample, 1).is_ok());
}

#[test]
fn a_rebalancing_fills_new_nodes_with_few_moves_and_mends_zones() {
    let mut sample = Sample::new(6, 4);
    (4..=6).for_each(|number| sample.set_state(number, NodeState::Joining));
    sample.create_groups(240, 3).unwrap();
    (4..=6).for_each(|number| sample.set_state(number, NodeState::Active));
    assert!(rebalanced(&mut sample) <= 240);
    assert_eq!(
        (sample.load_range(), rebalanced(&mut sample)),
        ((30, 31), 0)
    );
    sample.assign_zones(3);
    rebalanced(&mut sample);
    assert!(!sample.shares_zone());
}

/// Each of these would take minutes if it looked at all groups for each group.
#[test]
fn ten_thousand_groups_on_64_nodes_are_placed_and_moved_evenly() {
    let mut sample = Sample::new(64, 4);
    sample.assign_zones(4);
    sample.create_groups(10_000, 3).unwrap();
    let (least, most) = sample.load_range();
    assert!(most - least <= 2, "{least} to {most}");
    let planned = left(&sample, 64).unwrap().len();
    sample.set_state(64, NodeState::Leaving);
    assert_eq!(sample.plan(), planned - 1, "group 0 comes last");
    let (mirror, layout) = sample.mirror_and_layout();
    let listed = changes(&mirror, &layout, &StepQueue::default());
    assert_eq!((listed.len(), listed[0].left_count as usize), (1, planned));
    sample.finish_changes();
    let (least, most) = sample.load_range();
    assert!(
        most - least <= 10 && !sample.shares_zone(),
        "{least} to {most}"
    );
}

#[test]
fn each_node_has_a_bounded_number_of_steps() {
    let mut sample = Sample::new(8, 1);
    (0..300).for_each(|_| sample.add_group(&nodes(&[1, 2, 3])));
    sample.set_state(3, NodeState::Leaving);
    sample.plan();
    let ((mirror, layout), mut steps) = (sample.mirror_and_layout(), StepQueue::default());
    steps.rebuild_queues(&mirror, &layout);
    let mut stepped = BTreeSet::new();
    let mut visit = |steps: &mut StepQueue, tick| {
        steps.start(&mirror, tick);
        let due = steps.take_due(&mirror, tick).into_iter();
        stepped.extend(due.map(|(_, step)| step.group));
        stepped.len()
    };
    let counts: Vec<usize> = (1..=6).map(|tick| visit(&mut steps, tick)).collect();
    assert_eq!(counts, [16, 32, 48, 64, 64, STEPS_PER_NODE_MAX]);
    steps.end_stale_steps(&mirror, 1_000);
    assert_eq!(visit(&mut steps, 1_000), 80, "stuck groups make way");
    assert!(steps.obstacle(GROUP).is_some());
}
