//! The table of nodes: who is let in, who ends, and where the nodes find each other.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::growing::join;
use crate::recovering::recover;
use crate::replacing::{begin, finish, replace_node};
use crate::world::World;
use core::assert_matches;
use margay_engine::shard::ShardError;
use margay_simulation::disk_fault::{CrashLoss, FaultPlan};
use margay_types::GroupId;
use margay_wire::admin::{
    AddressesSet, KnownNodes, KnownNodesRequest, NodeAddress, NodeChange, NodeChangeAnswer,
    NodeChangeRequest, NodeEnd, NodeRefusal, NodeState, read_answer,
};

/// Asks whoever leads group 0, until there is an answer.
pub(crate) fn change(world: &mut World, change: NodeChange) -> NodeChangeAnswer {
    let asked = NodeChangeRequest::Make(change);
    world.until("the change is answered", |world| {
        let leader = leader_of(world, GroupId::SYSTEM)?;
        let mut operator = Client::operate(world, leader, 8_000 + world.now_ns);
        let request = operator.send_admin(world, &asked);
        world.steps(2);
        let Told::Done(output) = operator.answer(world, request)? else {
            return None;
        };
        Some(read_answer::<NodeChangeRequest>(&output).unwrap())
    })
}

pub(crate) fn known(world: &mut World, place: usize) -> KnownNodes {
    Client::operate(world, place, 8_000 + world.now_ns).admin(world, &KnownNodesRequest)
}

/// A new session commits a command.
pub(crate) fn demand_served(world: &mut World) {
    world.steps(100);
    let leader = world.until("a leader", |world| leader_of(world, GROUP));
    let mut client = Client::connect(world, leader, 8_000 + world.now_ns);
    let request = client.send_open(world, 60_000);
    assert_matches!(client.wait(world, request), Told::Done(_));
}

fn end_of(world: &mut World, place: usize) -> NodeEnd {
    let ended = world.until("the process ends", |world| world.node(place).ended.take());
    let ShardError::Gone(end) = ended else {
        panic!("{ended}");
    };
    end
}

#[test]
fn a_removed_node_is_not_let_in_and_ends_at_each_start() {
    let mut world = formed(3, 1);
    let node = world.nodes[2].incarnation;
    let refused = change(&mut world, NodeChange::Remove(node));
    assert_eq!(refused, Err(NodeRefusal::Connected));
    world.crash(2);
    change(&mut world, NodeChange::Remove(node)).unwrap();
    world.steps(5);
    world.carried_bytes.clear();
    world.start(2);
    assert_eq!(end_of(&mut world, 2), NodeEnd::Removed);
    assert!(world.carried_bytes.keys().all(|(from, _)| *from != 2));
    world.isolate(2);
    world.start(2);
    assert_eq!(end_of(&mut world, 2), NodeEnd::Removed);
    demand_served(&mut world);
}

#[test]
fn a_node_that_hangs_can_be_removed_though_its_connections_stand() {
    let mut world = formed(3, 1);
    let place = (leader_of(&mut world, GroupId::SYSTEM).unwrap() + 1) % 3;
    let remove = NodeChange::Remove(world.nodes[place].incarnation);
    world.node(place).is_paused = true;
    world.steps(200);
    let refused = change(&mut world, remove.clone());
    assert_eq!(refused, Err(NodeRefusal::Connected));
    world.steps(120);
    change(&mut world, remove).unwrap();
    world.node(place).is_paused = false;
    assert_eq!(end_of(&mut world, place), NodeEnd::Removed);
}

/// The node that was away knows neither of the two that it needs for a quorum.
#[test]
fn a_node_that_was_away_finds_the_nodes_that_came_meanwhile() {
    let mut world = formed(5, 0);
    world.crash(0);
    for place in [3, 4] {
        world.crash(place);
        let lost = world.nodes[place].incarnation;
        world.wipe(place);
        world.start(place);
        replace_node(&mut world, place, lost);
        world.steps(100);
        let old = begin(&mut world, GroupId::SYSTEM, place);
        finish(&mut world, GroupId::SYSTEM, place, old);
    }
    world.steps(200);
    (1..5).for_each(|place| world.crash(place));
    [0, 3, 4].into_iter().for_each(|place| world.start(place));
    world.until("a leader", |world| leader_of(world, GroupId::SYSTEM));
}

/// Nobody repeats the command.
#[test]
fn a_new_node_that_restarts_before_it_has_group_0_is_found() {
    let mut world = formed(3, 1);
    world.crash(0);
    let lost = world.nodes[0].incarnation;
    world.wipe(0);
    world.start(0);
    world.isolate(0);
    replace_node(&mut world, 0, lost);
    world.crash(0);
    world.cuts.clear();
    world.start(0);
    world.until("it knows its peers", |world| {
        let has_table = known(world, 0).table.members().count() == 3;
        has_table.then_some(())
    });
}

/// They have a quorum of the old history, and end all the same when they meet the survivor.
#[test]
fn nodes_that_were_given_up_end_and_their_number_can_be_taken() {
    let mut world = formed(3, 1);
    world.crash(1);
    world.crash(2);
    world.steps(100);
    recover(&mut world, GroupId::SYSTEM, 0);
    let lost = vec![world.nodes[1].incarnation, world.nodes[2].incarnation];
    let (rows, first) = (Vec::new(), lost[0]);
    change(&mut world, NodeChange::Merge { rows, lost }).unwrap();
    world.isolate(0);
    world.start(1);
    world.start(2);
    world.steps(200);
    world.cuts.clear();
    assert_eq!(end_of(&mut world, 1), NodeEnd::GivenUp);
    assert_eq!(end_of(&mut world, 2), NodeEnd::GivenUp);
    world.wipe(1);
    world.start(1);
    replace_node(&mut world, 1, first);
    assert_eq!(known(&mut world, 0).table.members().count(), 2);
}

#[test]
fn a_node_whose_join_the_survivor_has_missed_ends_at_each_start() {
    let mut world = formed(3, 1);
    world.crash(0);
    let joined = join(&mut world);
    (1..=joined).for_each(|place| world.crash(place));
    world.start(0);
    world.steps(100);
    recover(&mut world, GroupId::SYSTEM, 0);
    world.start(joined);
    world.steps(50);
    assert!(world.nodes[joined].ended.is_none(), "it may yet be merged");
    let lost = vec![world.nodes[1].incarnation, world.nodes[2].incarnation];
    let rows = Vec::new();
    change(&mut world, NodeChange::Merge { rows, lost }).unwrap();
    assert_eq!(end_of(&mut world, joined), NodeEnd::Forgotten);
    world.isolate(joined);
    world.start(joined);
    assert_eq!(end_of(&mut world, joined), NodeEnd::Forgotten);
}

#[test]
fn nodes_find_each_other_after_all_got_new_addresses() {
    let mut world = formed(3, 1);
    let rows = known(&mut world, 0).table.rows;
    let new = |place: usize| NodeAddress::next(&rows[place], format!("new-{place}:7400"));
    let set = AddressesSet((0..3).map(new).collect());
    (0..3).for_each(|place| world.crash(place));
    for (place, moved) in set.0.iter().enumerate() {
        world.node(place).address = moved.address.clone();
        world.start(place);
    }
    world.steps(200);
    assert_eq!(leader_of(&mut world, GROUP), None);
    for place in 0..3 {
        world.isolate(place);
        let told = Client::operate(&mut world, place, 7).insist(&mut world, &set);
        assert_eq!(told, Ok(()));
        world.crash(place);
        world.start(place);
    }
    world.cuts.clear();
    demand_served(&mut world);
    world.until("group 0 has the addresses", |world| {
        let table = change(world, NodeChange::Move(Vec::new())).unwrap().table;
        let mut rows = table.members();
        rows.all(|row| row.address.starts_with("new-"))
            .then_some(())
    });
}

/// The power fails at each step of a write of the copy. The node starts alone, and has the old table or the new one.
#[test]
fn the_copy_of_the_table_survives_a_power_cut_at_any_time() {
    for operations in 0..16 {
        let mut world = formed(3, 0);
        let node = world.nodes[2].incarnation;
        change(&mut world, NodeChange::Zone(node, "a".to_owned())).unwrap();
        world.steps(20);
        let row = known(&mut world, 2).table.rows[2].clone();
        world.isolate(2);
        let set = AddressesSet(vec![NodeAddress::next(&row, "new:1".to_owned())]);
        let disk = &world.nodes[2].disk;
        disk.set_plan(FaultPlan::crash_at(disk.operation_count() + operations));
        Client::operate(&mut world, 2, 7).send_admin(&mut world, &set);
        world.steps(10);
        world.node(2).disk = world.nodes[2].disk.crash(&CrashLoss::Drawn(operations));
        world.crash(2);
        world.start(2);
        let found = known(&mut world, 2).table.rows[2].clone();
        assert_eq!(found.zone, "a", "after {operations}");
        assert!([row.address.as_str(), "new:1"].contains(&found.address.as_str()));
    }
}

#[test]
fn a_draining_node_hands_over_and_gets_nothing_back_until_it_is_undrained() {
    let mut world = formed(3, 3);
    let led = |world: &mut World| {
        let groups = (0..=3).map(GroupId::new);
        groups.filter(|id| leader_of(world, *id) == Some(0)).count()
    };
    assert!(led(&mut world) > 0);
    let node = world.nodes[0].incarnation;
    let drained = change(&mut world, NodeChange::Drain(node)).unwrap();
    assert_eq!(drained.table.rows[0].state, NodeState::Draining);
    world.steps(100);
    assert_eq!(led(&mut world), 0);
    let term =
        |world: &mut World| [1, 2, 3].map(|id| group(world, 0, GroupId::new(id)).unwrap().term);
    let before = term(&mut world);
    let homing_steps = usize::try_from(margay_engine::limits::REBALANCE_DELAY_TICKS).unwrap() + 300;
    world.steps(homing_steps);
    assert_eq!(term(&mut world), before);
    change(&mut world, NodeChange::Undrain(node)).unwrap();
    world.steps(homing_steps);
    assert!(led(&mut world) > 0);
}

#[test]
fn a_draining_node_wins_only_an_election_that_no_other_can() {
    let mut world = formed(3, 12);
    let node = world.nodes[0].incarnation;
    change(&mut world, NodeChange::Drain(node)).unwrap();
    world.steps(100);
    let leads = |world: &mut World| world.shard(0).replicas().any(|it| it.replica.is_leader());
    for place in [1, 2] {
        world.crash(place);
        for _ in 0..250 {
            world.step();
            assert!(!leads(&mut world));
        }
        world.start(place);
        world.steps(200);
    }
    // Only the draining node has the last entry of the leader that fails.
    world.crash(2);
    demand_served(&mut world);
    world.crash(1);
    world.start(2);
    world.until("it leads", |world| leads(world).then_some(()));
    demand_served(&mut world);
}

/// The others reach only the draining node, so the lead always returns to it.
#[test]
fn a_draining_node_that_no_other_can_follow_hands_over_ever_more_rarely() {
    let mut world = formed(5, 0);
    world.steps(100);
    let hub = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    for place in (0..5).filter(|it| *it != hub) {
        world.isolate(place);
    }
    world.cuts.retain(|(a, b)| *a != hub && *b != hub);
    world.steps(300);
    assert_eq!(leader_of(&mut world, GroupId::SYSTEM), Some(hub));
    let term = |world: &mut World| group(world, hub, GroupId::SYSTEM).unwrap().term.number();
    let (before, node) = (term(&mut world), world.nodes[hub].incarnation);
    change(&mut world, NodeChange::Drain(node)).unwrap();
    world.steps(1_500);
    let terms = term(&mut world) - before;
    assert!((1..=10).contains(&terms), "{terms} terms in 15 s");
}

/// Three nodes, and a keyspace that would take them all. Whichever comes second must see the first.
#[test]
fn a_leave_and_a_creation_at_once_put_no_group_on_the_leaving_node() {
    for is_leave_first in [false, true] {
        let mut world = formed(3, 0);
        world.steps(100);
        let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
        let leaving = (leader + 1) % 3;
        let leave = NodeChange::Leave(world.nodes[leaving].incarnation);
        let mut operator = Client::operate(&mut world, leader, 1);
        for is_leave in [is_leave_first, !is_leave_first] {
            match is_leave {
                true => operator.send_admin(&mut world, &NodeChangeRequest::Make(leave.clone())),
                false => operator.send_create(&mut world, 1),
            };
        }
        world.steps(10);
        let rows = known(&mut world, leader).table.rows;
        let is_active = rows.iter().all(|it| it.state == NodeState::Active);
        assert_eq!(is_active, !is_leave_first);
        assert_eq!(group(&mut world, leader, GROUP).is_some(), is_active);
    }
}
