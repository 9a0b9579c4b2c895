//! Nodes join and leave.

use crate::client::{Client, GROUP, formed, group, leader_of};
use crate::nodes::{change, demand_served, known};
use crate::world::World;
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
    assert!(matches!(ended, ShardError::Left), "{ended}");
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
    assert!(matches!(ended, ShardError::Gone(NodeEnd::Left)), "{ended}");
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
