//! Nodes join and leave, and a default number of replicas grows with the cluster.

use crate::changes::{alter, ask, demand_on, finish, mapped, order};
use crate::client::{Client, GROUP, formed, group, keyspace, leader_of};
use crate::nodes::{change, demand_served, known};
use crate::world::World;
use core::assert_matches;
use margay_engine::shard::ShardError;
use margay_types::GroupId;
use margay_wire::admin::{
    ChangeRefusal, NodeChange, NodeEnd, NodeRefusal, NodeReplace, NodeReplaced, NodeState,
};

fn state_of(world: &mut World, place: usize) -> NodeState {
    let table = change(world, NodeChange::Move(Vec::new())).unwrap().table;
    table.row_of(world.nodes[place].incarnation).unwrap().state
}

/// Adds a blank node, as an operator does. Returns its place when it is active.
pub(crate) fn join(world: &mut World) -> usize {
    let place = world.add();
    let join = NodeChange::Join {
        incarnation: world.nodes[place].incarnation,
        address: world.nodes[place].address.clone(),
        shards: 1,
        zone: String::new(),
    };
    let welcome = change(world, join).unwrap().welcome.unwrap();
    let joined = Client::operate(world, place, 7).insist(world, &NodeReplace::Join(welcome));
    assert_eq!(joined, NodeReplaced::Joined);
    world.until("it is active", |world| {
        (state_of(world, place) == NodeState::Active).then_some(())
    });
    place
}

fn begin_leave(world: &mut World, place: usize) {
    let node = world.nodes[place].incarnation;
    world.until("it may leave", |world| {
        change(world, NodeChange::Leave(node)).ok()
    });
}

fn await_exit(world: &mut World, place: usize) {
    let ended = world.until("it ends", |world| world.node(place).ended.take());
    assert_matches!(ended, ShardError::Left);
}

#[test]
fn the_only_founder_is_followed_by_another_node() {
    let mut world = formed(1, 2);
    demand_served(&mut world);
    let founder = world.nodes[0].incarnation;
    let refused = change(&mut world, NodeChange::Leave(founder));
    assert_eq!(refused, Err(NodeRefusal::LastNode));
    let new = join(&mut world);
    begin_leave(&mut world, 0);
    await_exit(&mut world, 0);
    world.crash(new);
    world.start(new);
    demand_served(&mut world);
    assert_eq!(leader_of(&mut world, GROUP), Some(new));
    world.start(0);
    let ended = world.until("it ends", |world| world.node(0).ended.take());
    assert_matches!(ended, ShardError::Gone(NodeEnd::Left));
}

#[test]
fn three_nodes_become_six_and_three_others() {
    let mut world = formed(3, 2);
    let founder = world.nodes[0].incarnation;
    let refused = change(&mut world, NodeChange::Leave(founder));
    let is_right = matches!(refused, Err(NodeRefusal::Groups(ChangeRefusal::NoNode(_))));
    assert!(is_right, "{refused:?}");
    let new = [(); 3].map(|()| join(&mut world));
    (0..3).for_each(|place| begin_leave(&mut world, place));
    (0..3).for_each(|place| await_exit(&mut world, place));
    for place in new {
        world.crash(place);
        world.start(place);
    }
    demand_served(&mut world);
    for id in (0..=2).map(GroupId::new) {
        world.until("three members are left", |world| {
            let leader = leader_of(world, id)?;
            (group(world, leader, id)?.members.len() == 3).then_some(())
        });
    }
}

/// The groups have moved away while it could not hear that.
#[test]
fn a_leaving_node_is_not_gone_before_it_has_ended_its_replicas_itself() {
    let mut world = formed(3, 1);
    join(&mut world);
    begin_leave(&mut world, 0);
    world.isolate(0);
    world.steps(600);
    assert!(group(&mut world, 3, GROUP).is_some() && group(&mut world, 0, GROUP).is_some());
    assert_eq!(state_of(&mut world, 0), NodeState::Leaving);
    assert_ne!(known(&mut world, 0).held_count, Some(0));
    world.cuts.clear();
    await_exit(&mut world, 0);
}

/// Adds nodes one by one. Returns how many replicas the first group has after each.
fn replicas_after_joins<const JOINS: usize>(world: &mut World) -> [usize; JOINS] {
    std::array::from_fn(|_| {
        join(world);
        finish(world);
        mapped(world, GROUP).len()
    })
}

#[test]
fn a_default_number_of_replicas_grows_to_three_and_survives_the_founder() {
    let mut world = formed(1, 2);
    world.crash(0);
    world.start(0);
    assert_eq!(replicas_after_joins(&mut world), [1, 3, 3]);
    demand_on(&mut world, GroupId::new(2), &[0, 1, 2]);
    world.crash(0);
    demand_served(&mut world);
}

#[test]
fn a_keyspace_of_two_founders_gets_its_third_replica() {
    assert_eq!(replicas_after_joins(&mut formed(2, 1)), [3]);
}

#[test]
fn a_number_of_replicas_that_was_named_stays() {
    let (mut created, mut asked) = (formed(1, 0), keyspace(1));
    asked.replicas = 1;
    ask(&mut created, &asked);
    assert_eq!(replicas_after_joins(&mut created), [1, 1]);
    let mut altered = formed(1, 1);
    finish(&mut altered);
    assert_eq!(order(&mut altered, alter(1, 0)), Ok(Vec::new()));
    assert_eq!(replicas_after_joins(&mut altered), [1, 1]);
}

#[test]
fn a_keyspace_that_was_altered_to_fewer_replicas_does_not_grow_back() {
    let mut world = formed(3, 1);
    assert_eq!(order(&mut world, alter(1, 0)), Ok(Vec::new()));
    finish(&mut world);
    assert_eq!(replicas_after_joins(&mut world), [1]);
}

/// The end of the drain lets the group grow to all three nodes. A leave that was checked against its single replica
/// could then never end, because no node would be left to take a replica.
#[test]
fn a_leave_that_races_with_a_growth_is_refused_or_ends() {
    for delay_steps in 0..12 {
        let mut world = formed(1, 1);
        let second = join(&mut world);
        let [first, second] = [0, second].map(|place| world.nodes[place].incarnation);
        change(&mut world, NodeChange::Drain(second)).unwrap();
        join(&mut world);
        finish(&mut world);
        world.steps(delay_steps);
        change(&mut world, NodeChange::Undrain(second)).unwrap();
        if change(&mut world, NodeChange::Leave(first)).is_ok() {
            await_exit(&mut world, 0);
        }
    }
}
