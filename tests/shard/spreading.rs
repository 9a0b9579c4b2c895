//! The leaders of many groups are spread evenly over the nodes: from the first election on, after a node
//! returns, and after a rebalancing.

use crate::changes::{finish, order};
use crate::client::{formed, formed_by, group, leader_of};
use crate::growing::join;
use crate::world::World;
use margay_engine::limits::{REBALANCE_DELAY_TICKS, REBALANCE_PAUSE_TICKS};
use margay_types::{GroupId, Rules};
use margay_wire::admin::Order;

/// Together with group 0, this is a multiple of the number of nodes.
const GROUPS: u32 = 11;
/// How many of these groups each node should lead. The first node is also the home of group 0.
const EVEN: [usize; 3] = [3, 4, 4];

/// How many groups each node leads; `None` while a group has no leader.
fn leads(world: &mut World) -> Option<Vec<usize>> {
    let mut leads = vec![0; world.nodes.len()];
    for id in 1..=GROUPS {
        leads[leader_of(world, GroupId::new(id))?] += 1;
    }
    Some(leads)
}

fn terms(world: &mut World) -> Vec<u32> {
    let term = |id| {
        let seen = (0..world.nodes.len()).filter_map(|place| group(world, place, GroupId::new(id)));
        seen.map(|status| status.term.number()).max().unwrap()
    };
    (1..=GROUPS).map(term).collect()
}

#[test]
fn first_leaders_are_even_over_the_nodes() {
    let mut world = formed(3, GROUPS);
    assert_eq!(leads(&mut world), Some(EVEN.to_vec()));
    assert_eq!(terms(&mut world), vec![1; 11], "nobody else campaigned");
}

/// The terms are checked too. Only one election, and one move back home, may raise them.
#[test]
fn leadership_goes_home_a_while_after_a_node_came_back() {
    let mut world = formed(3, GROUPS);
    let before = terms(&mut world);
    world.crash(1);
    world.steps(100);
    world.start(1);
    world.steps(100);
    let led = world.until("every group is led", leads);
    assert_eq!(led[1], 0, "not at once");
    let patience = usize::try_from(REBALANCE_DELAY_TICKS).unwrap();
    world.steps(patience - 200);
    assert_eq!(leads(&mut world).unwrap()[1], 0, "not before half a minute");
    world.steps(400 + 4 * usize::try_from(REBALANCE_PAUSE_TICKS).unwrap());
    assert_eq!(leads(&mut world), Some(EVEN.to_vec()));
    for (id, (before, after)) in (1..).zip(before.iter().zip(terms(&mut world))) {
        assert!(after <= before + 3, "group {id}: {before} -> {after}");
    }
}

#[test]
fn leadership_does_not_go_to_a_home_that_is_cut_off() {
    let mut world = formed(3, GROUPS);
    world.isolate(1);
    let patience = usize::try_from(REBALANCE_DELAY_TICKS).unwrap();
    world.steps(patience + 500);
    let after = terms(&mut world);
    world.steps(500);
    assert_eq!(terms(&mut world), after, "nobody was asked");
}

/// A node that stops hands over its groups, and must not take any back.
#[test]
fn a_node_that_stops_sends_no_group_home() {
    let mut world = formed(3, GROUPS);
    world.crash(1);
    world.steps(100);
    world.start(1);
    let patience = usize::try_from(REBALANCE_DELAY_TICKS).unwrap();
    world.steps(patience - 100);
    for place in [0, 2] {
        world.shard(place).request_stop();
    }
    world.steps(49);
    let led = leads(&mut world).unwrap();
    assert_eq!(led[1], 11, "what a stopping node led is led elsewhere");
}

/// Returns a cluster that has grown from three nodes to six, and was rebalanced.
fn rebalanced(rules: Rules) -> World {
    let mut world = formed_by(rules, 3, GROUPS);
    for _ in 0..3 {
        join(&mut world);
    }
    finish(&mut world);
    assert_eq!(order(&mut world, Order::Rebalance), Ok(Vec::new()));
    finish(&mut world);
    world
}

fn await_handovers(world: &mut World) {
    let ticks = 2 * REBALANCE_DELAY_TICKS + u64::from(GROUPS) * REBALANCE_PAUSE_TICKS;
    world.steps(usize::try_from(ticks).unwrap());
}

#[test]
fn a_rebalancing_evens_out_the_leaders_and_that_outlasts_a_restart() {
    let mut world = rebalanced(Rules::NEWEST);
    await_handovers(&mut world);
    let even = leads(&mut world).unwrap();
    assert_eq!(
        even,
        [1, 2, 2, 2, 2, 2],
        "the first node also leads group 0"
    );
    (0..6).for_each(|place| world.crash(place));
    (0..6).for_each(|place| world.start(place));
    await_handovers(&mut world);
    assert_eq!(leads(&mut world), Some(even));
}
