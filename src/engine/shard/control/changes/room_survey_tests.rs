//! Tests of placing replicas by the room of the nodes, and of withdrawing them.

use super::super::layout::Liveness;
use super::super::samples::{Sample, members, nodes};
use super::super::step_queue::StepQueue;
use super::super::{automatic, growth, listing, orders};
use super::*;
use margay_wire::peer::Footprint;

const GROUP: GroupId = GroupId::new(1);

fn mib(count: u64) -> Footprint {
    Footprint {
        memory_bytes: count << 20,
        disk_bytes: count << 20,
    }
}

/// Makes a survey at `tick`, in which node `n` has `free_mib[n - 1]`, and node 1 has all groups, of 100 MiB each.
fn ask(survey: &mut RoomSurvey, sample: &Sample, free_mib: &[u64], tick: u64) {
    let mirror = sample.mirror_and_layout().0;
    assert!(!survey.require_recent(tick));
    for (node, free) in (survey
        .begin_if_due(&mirror, sample.rows.iter(), tick)
        .into_iter())
    .zip(free_mib)
    {
        let held = mirror.user_groups().filter(|_| node.number() == 1);
        let report = RoomReport {
            free: mib(*free),
            offered: mib(*free),
            replicas: held.map(|it| (it.group, mib(100))).collect(),
            ..RoomReport::default()
        };
        assert!(!survey.end_if_due(tick));
        survey.on_report(node, report);
    }
    assert!(survey.end_if_due(tick) && survey.require_recent(tick));
}

/// Plans as the driver does, and returns the text of the first stuck change before that.
fn plan(survey: &mut RoomSurvey, sample: &mut Sample) -> Option<String> {
    let (mirror, layout) = sample.mirror_and_layout();
    let (mut layout, steps) = (layout.with_room(survey.room(&mirror)), StepQueue::default());
    let changes = listing::changes(&mirror, &layout, &steps);
    let mut plan = automatic::plan_all(&mirror, &mut layout, &steps);
    plan.extend(growth::plan(&mirror, &mut layout));
    sample.apply_plan(plan);
    changes.iter().find_map(|it| it.stuck_text())
}

fn growing(group_count: u32) -> Sample {
    let mut sample = Sample::new(3, 1);
    for group in 1..=group_count {
        sample.add_group(&nodes(&[1]));
        sample
            .policies
            .replica_targets
            .insert(GroupId::new(group), 3);
    }
    sample
}

#[test]
fn only_as_many_groups_grow_as_fit_together_and_the_others_say_why() {
    let (mut sample, mut survey) = (growing(3), RoomSurvey::default());
    ask(&mut survey, &sample, &[0, 999, 250], 0);
    plan(&mut survey, &mut sample);
    let stuck = plan(&mut survey, &mut sample).unwrap();
    assert_eq!(
        [1, 2, 3].map(|it| sample.wanted(it).voters.len()),
        [3, 3, 1]
    );
    assert!(stuck.starts_with("group 3: node 3 has no room"), "{stuck}");
    ask(&mut survey, &sample, &[0, 999, 300], RECENT_TICKS);
    plan(&mut survey, &mut sample);
    assert_eq!(sample.wanted(3).voters.len(), 3);
}

#[test]
fn a_dead_node_is_replaced_by_one_that_has_room_or_not_at_all() {
    for (free_mib, voters) in [
        ([99, 100], [1, 2, 5]),
        ([100, 99], [1, 2, 4]),
        ([99, 99], [1, 2, 3]),
    ] {
        let (mut sample, mut survey) = (Sample::new(5, 1), RoomSurvey::default());
        sample.add_group(&nodes(&[1, 2, 3]));
        ask(
            &mut survey,
            &sample,
            &[0, 0, 0, free_mib[0], free_mib[1]],
            0,
        );
        sample.set_liveness(3, Liveness::Dead);
        let stuck = plan(&mut survey, &mut sample);
        assert_eq!(*sample.wanted(1), members(&voters, &[]));
        assert_eq!(
            stuck.is_some_and(|it| it.contains("no room")),
            voters[2] == 3
        );
    }
}

#[test]
fn a_rebalance_moves_only_what_fits() {
    let (mut sample, mut survey) = (Sample::new(2, 1), RoomSurvey::default());
    (0..10).for_each(|_| sample.add_group(&nodes(&[1])));
    ask(&mut survey, &sample, &[0, 250], 0);
    let (mirror, layout) = sample.mirror_and_layout();
    let mut layout = layout.with_room(survey.room(&mirror));
    assert_eq!(orders::rebalance(&mirror, &mut layout).len(), 2);
}

#[test]
fn a_growth_that_fills_a_node_is_undone_and_waits_for_much_more_room() {
    let (mut sample, mut survey) = (growing(1), RoomSurvey::default());
    ask(&mut survey, &sample, &[0, 999, 150], 0);
    plan(&mut survey, &mut sample);
    sample.placements[1].actual.learners = nodes(&[2, 3]);
    ask(&mut survey, &sample, &[0, 999, 1], RECENT_TICKS);
    assert!(
        survey
            .withdraw(sample.placements[1..].iter(), RECENT_TICKS)
            .is_empty()
    );
    ask(&mut survey, &sample, &[0, 999, 0], 2 * RECENT_TICKS);
    let withdrawn = survey.withdraw(sample.placements[1..].iter(), 2 * RECENT_TICKS);
    sample.apply_plan(withdrawn.into_iter().map(|(_, it)| (GROUP, it)).collect());
    assert_eq!(
        (sample.wanted(1), sample.placements[1].wanted.counts),
        (&members(&[1], &[]), (1, 0))
    );
    sample.finish_changes();
    for (round, free_mib, count) in [(3, 399, 1), (4, 400, 3)] {
        ask(
            &mut survey,
            &sample,
            &[0, 999, free_mib],
            round * RECENT_TICKS,
        );
        plan(&mut survey, &mut sample);
        assert_eq!(sample.wanted(1).voters.len(), count);
    }
}

#[test]
fn a_withdrawn_substitute_gives_its_place_back_to_the_dead_voter() {
    let mut sample = Sample::new(4, 1);
    sample.add_group(&nodes(&[1, 2, 3]));
    sample.set_liveness(3, Liveness::Dead);
    sample.plan();
    let wanted = without_new_replica(&sample.placements[1], NodeId::new(4));
    assert_eq!(wanted.members, members(&[1, 2, 3], &[]));
}

#[test]
fn a_replica_that_has_only_begun_to_replay_still_needs_the_rest_of_its_room() {
    let (source, new, other) = (NodeId::new(1), NodeId::new(2), GroupId::new(2));
    let report = |replicas| RoomReport {
        free: mib(150),
        offered: mib(150),
        replicas,
        ..RoomReport::default()
    };
    let reports = [
        report(vec![(GROUP, mib(100)), (other, mib(100))]),
        report(vec![(GROUP, mib(10))]),
    ];
    let mut room = Room::new([source, new].into_iter().zip(&reports), BTreeMap::new());
    room.reserve(GROUP, new);
    assert_eq!(
        room.shortage(other, new),
        Some((Resource::Memory, 100 << 20, 60 << 20))
    );
}
