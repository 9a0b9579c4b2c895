//! The leader of group 0 places replicas, and moves them: when an operator says so, and when a node is lost.

use crate::client::{Client, GROUP, Told, formed, formed_by, group, keyspace, leader_of};
use crate::histories::{await_aside, drop_replica, take_over};
use crate::nodes::change;
use crate::recovering::recover;
use crate::replacing::{self, replace_node};
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{GroupId, Index, NodeId, Rules};
use margay_wire::admin::{
    Cause, Change, ChangeListRequest, ChangeRefusal, ChangeRequest, ClusterSetting, Intent,
    KeyspaceCreate, KeyspaceCreated, MapRequest, MemberType, Move, NodeChange, NodeRefusal,
    Obstacle, Order, Request, SettingsRequest, StatusRequest, read_answer,
};

fn node(place: usize) -> NodeId {
    NodeId::new(u16::try_from(place + 1).unwrap())
}

/// Asks whoever leads group 0, until there is an answer.
pub(crate) fn ask<R: Request>(world: &mut World, asked: &R) -> R::Answer {
    for _ in 0..400 {
        let leads = |place: &usize| {
            let node = &world.nodes[*place];
            let mut replicas = node.shard.iter().flat_map(|shard| shard.replicas());
            !node.is_paused
                && replicas.any(|it| it.group == GroupId::SYSTEM && it.replica.is_leader())
        };
        if let Some(leader) = (0..world.nodes.len()).find(leads) {
            let mut operator = Client::operate(world, leader, 8_000);
            world.answers.remove(&(leader, operator.connection));
            let request = operator.send_admin(world, asked);
            if let Told::Done(output) = operator.wait(world, request) {
                return read_answer::<R>(&output).unwrap();
            }
        }
        world.steps(3);
    }
    panic!("nobody answers");
}

pub(crate) fn order(world: &mut World, order: Order) -> Result<Vec<Move>, ChangeRefusal> {
    ask(world, &ChangeRequest::new(order, Intent::Begin))
}

pub(crate) fn begin_move(world: &mut World, group: GroupId, from: usize, to: usize) {
    let (from, to) = (node(from), node(to));
    assert_eq!(
        order(world, Order::Move { group, from, to }),
        Ok(Vec::new())
    );
}

pub(crate) fn alter(replicas: u16, passive: u16) -> Order {
    Order::Alter {
        keyspace: keyspace(1).name,
        replicas: Some(replicas),
        passive: Some(passive),
    }
}

fn listed(world: &mut World) -> Vec<Change> {
    ask(world, &ChangeListRequest::default()).unwrap()
}

/// Waits until the changes under way are as `is_meant` wants them.
fn until_listed(world: &mut World, is_meant: impl Fn(&[Change]) -> bool) {
    for _ in 0..200 {
        if is_meant(&listed(world)) {
            return;
        }
        world.steps(10);
    }
    panic!("under way: {:?}", listed(world));
}

pub(crate) fn finish(world: &mut World) {
    until_listed(world, <[Change]>::is_empty);
}

/// The places of the members of a group, by the map.
pub(crate) fn mapped(world: &mut World, id: GroupId) -> Vec<usize> {
    let map = ask(world, &MapRequest);
    let members = map.group(id).unwrap().members.iter();
    members.map(|it| usize::from(it.number()) - 1).collect()
}

fn until_mapped(world: &mut World, is_meant: impl Fn(&[usize]) -> bool) {
    world.until("the map has the members", |world| {
        is_meant(&mapped(world, GROUP)).then_some(())
    });
}

/// Waits until exactly these running nodes have a replica, all with the same state.
pub(crate) fn demand_on(world: &mut World, id: GroupId, places: &[usize]) {
    assert_eq!(mapped(world, id), places);
    world.until("the replicas are there, and equal", |world| {
        let mut chains = Vec::new();
        for (place, node) in world.nodes.iter().enumerate() {
            let Some(shard) = &node.shard else { continue };
            let replica = shard.replicas().find(|it| it.group == id);
            (replica.is_some() == places.contains(&place)).then_some(())?;
            chains.extend(replica.map(|it| (it.host.applied_index(), it.host.chain())));
        }
        chains.iter().all(|it| *it == chains[0]).then_some(())
    });
}

/// Counts once, and returns the count.
fn count(world: &mut World, sequence: u64) -> u64 {
    let leader = world.until("a leader", |world| leader_of(world, GROUP));
    let mut client = Client::connect(world, leader, 4_000 + sequence);
    let session = client.open(world);
    let request = client.count(world, session, (sequence, sequence), 0);
    let Told::Done(output) = client.wait(world, request) else {
        panic!("it does not count");
    };
    postcard::from_bytes::<(u64, Vec<u8>)>(&output).unwrap().0
}

fn last_of_system(world: &mut World) -> Index {
    let leader = leader_of(world, GroupId::SYSTEM).unwrap();
    group(world, leader, GroupId::SYSTEM).unwrap().last
}

fn health(world: &mut World, place: usize) -> Vec<(u16, String)> {
    let asked = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    let mut operator = Client::operate(world, place, 9_000 + world.now_ns);
    let reasons = operator.admin(world, &asked).health.into_iter();
    reasons.map(|it| (it.code, it.text)).collect()
}

fn set_dead_after(
    world: &mut World,
    value_ms: Option<u64>,
) -> Result<Vec<(String, u64)>, ChangeRefusal> {
    let mut request = SettingsRequest::default();
    request.put = Some((ClusterSetting::DEAD_AFTER.name.to_owned(), value_ms));
    ask(world, &request)
}

#[test]
fn a_keyspace_is_placed_on_nodes_that_live() {
    let mut world = formed(5, 0);
    world.crash(3);
    world.crash(4);
    world.steps(300);
    ask(&mut world, &keyspace(5));
    (1..=5).for_each(|id| demand_on(&mut world, GroupId::new(id), &[0, 1, 2]));
}

#[test]
fn a_node_that_is_down_gets_its_replica_if_no_other_can() {
    let mut world = formed(3, 0);
    world.crash(2);
    let created = ask(&mut world, &keyspace(1));
    assert_matches!(created, KeyspaceCreated::Created(_));
    world.start(2);
    demand_on(&mut world, GROUP, &[0, 1, 2]);
}

#[test]
fn every_replica_of_a_group_moves_and_then_the_cluster_writes_nothing() {
    let mut world = formed(6, 1);
    assert_eq!(mapped(&mut world, GROUP), [1, 2, 3]);
    for (sequence, (from, to)) in (1..).zip([(1, 0), (2, 4), (3, 5), (0, 1)]) {
        assert_eq!(count(&mut world, sequence), sequence);
        begin_move(&mut world, GROUP, from, to);
        finish(&mut world);
    }
    demand_on(&mut world, GROUP, &[1, 4, 5]);
    assert_eq!(count(&mut world, 5), 5);
    let last = last_of_system(&mut world);
    world.steps(600);
    assert_eq!(last_of_system(&mut world), last);
    (0..6).for_each(|place| assert_eq!(health(&mut world, place), []));
}

#[test]
fn the_next_leader_of_group_0_goes_on_with_a_change() {
    for fails_after in [0, 8, 25] {
        let mut world = formed(5, 4);
        assert_eq!(order(&mut world, alter(5, 0)), Ok(Vec::new()));
        world.steps(fails_after);
        let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
        world.crash(leader);
        world.steps(100);
        world.start(leader);
        finish(&mut world);
        (1..=4).for_each(|id| demand_on(&mut world, GroupId::new(id), &[0, 1, 2, 3, 4]));
    }
}

#[test]
fn a_keyspace_gets_passive_members_and_fewer_voters() {
    let mut world = formed(4, 1);
    count(&mut world, 1);
    for (replicas, passive) in [(3, 1), (1, 2), (3, 0)] {
        assert_eq!(order(&mut world, alter(replicas, passive)), Ok(Vec::new()));
        finish(&mut world);
        let places = mapped(&mut world, GROUP);
        demand_on(&mut world, GROUP, &places);
        let members = group(&mut world, places[0], GROUP).unwrap().members;
        let voters = members
            .iter()
            .filter(|it| it.member_type == MemberType::Active);
        let counts = (replicas.into(), (replicas + passive).into());
        assert_eq!((voters.count(), members.len()), counts);
    }
    assert_eq!(count(&mut world, 2), 2);
    assert_eq!(
        order(&mut world, alter(5, 0)),
        Err(ChangeRefusal::NoNode(GROUP))
    );
}

#[test]
fn a_move_that_cannot_go_on_is_named_blocks_no_other_and_is_cancelled() {
    let mut world = formed(5, 1);
    let more = KeyspaceCreate {
        name: "more".to_owned(),
        ..keyspace(1)
    };
    ask(&mut world, &more);
    let other = GroupId::new(2);
    assert_eq!(mapped(&mut world, other), [0, 2, 4]);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let target = if leader == 0 { 4 } else { 0 };
    world.nodes[target].is_paused = true;
    begin_move(&mut world, GROUP, 1, target);
    begin_move(&mut world, other, target, 3);
    let stuck = Some((GROUP, Obstacle::Down(node(target))));
    until_listed(&mut world, |all| all.len() == 1 && all[0].stuck == stuck);
    world.steps(110);
    let text = format!("move-1: group 1: node {} does not answer", node(target));
    assert!(health(&mut world, leader).contains(&(Code::ChangeStuck.number(), text)));
    order(&mut world, Order::Cancel(Cause::Move(GROUP))).unwrap();
    finish(&mut world);
    world.nodes[target].is_paused = false;
    world.steps(200);
    demand_on(&mut world, GROUP, &[1, 2, 3]);
    assert_eq!(group(&mut world, 1, GROUP).unwrap().members.len(), 3);
    assert_eq!(health(&mut world, leader), []);
}

#[test]
fn a_node_that_stays_dead_loses_its_replicas_and_stays_a_member() {
    let mut world = formed(4, 1);
    count(&mut world, 1);
    let refused = set_dead_after(&mut world, Some(10));
    assert_matches!(refused, Err(ChangeRefusal::Invalid(_)));
    set_dead_after(&mut world, Some(5_000)).unwrap();
    world.crash(2);
    world.steps(400);
    assert_eq!(listed(&mut world), []);
    until_listed(&mut world, |all| {
        all.iter().any(|it| it.cause == Cause::Dead(node(2)))
    });
    finish(&mut world);
    world.start(2);
    demand_on(&mut world, GROUP, &[0, 1, 3]);
    demand_on(&mut world, GroupId::SYSTEM, &[0, 1, 2, 3]);
    assert_eq!(count(&mut world, 2), 2);
}

#[test]
fn a_new_data_directory_gets_all_replicas_of_its_node() {
    let mut world = formed(3, 20);
    count(&mut world, 1);
    let place = (leader_of(&mut world, GroupId::SYSTEM).unwrap() + 1) % 3;
    world.crash(place);
    let lost = world.nodes[place].incarnation;
    world.wipe(place);
    world.start(place);
    replace_node(&mut world, place, lost);
    assert_eq!(listed(&mut world)[0].cause, Cause::Replace(node(place)));
    finish(&mut world);
    (0..=20).for_each(|id| demand_on(&mut world, GroupId::new(id), &[0, 1, 2]));
    world.crash((place + 1) % 3);
    assert_eq!(count(&mut world, 2), 2);
}

#[test]
fn a_cluster_from_before_membership_changes_replaces_no_node_by_itself() {
    let mut world = formed_by(Rules::EVENTS, 4, 3);
    finish(&mut world);
    let never = (
        ClusterSetting::DEAD_AFTER.name.to_owned(),
        ClusterSetting::NEVER,
    );
    assert_eq!(
        ask(&mut world, &SettingsRequest::default()),
        Ok(vec![never])
    );
    assert_eq!(set_dead_after(&mut world, None), Ok(Vec::new()));
}

/// The kept log of group 0 lacks a move. It wants the replica where it was, and must not take it back there.
#[test]
fn a_group_0_that_went_back_adopts_the_members_of_its_groups() {
    let mut world = formed(3, 0);
    let single = KeyspaceCreate {
        replicas: 1,
        ..keyspace(1)
    };
    ask(&mut world, &single);
    assert_eq!(mapped(&mut world, GROUP), [1]);
    count(&mut world, 1);
    world.steps(150);
    world.crash(0);
    begin_move(&mut world, GROUP, 1, 2);
    finish(&mut world);
    world.steps(150);
    world.crash(1);
    world.until("it gives up", |world| {
        leader_of(world, GroupId::SYSTEM).is_none().then_some(())
    });
    world.isolate(0);
    world.start(0);
    recover(&mut world, GroupId::SYSTEM, 0);
    world.cuts.clear();
    world.start(1);
    for place in [1, 2] {
        await_aside(&mut world, place);
        drop_replica(&mut world, place, GroupId::SYSTEM);
    }
    finish(&mut world);
    world.steps(300);
    demand_on(&mut world, GROUP, &[2]);
    assert_eq!(count(&mut world, 2), 2);
}

/// Each survivor is recovered while the other is cut off, and group 0 hears both.
#[test]
fn group_0_follows_the_lesser_fork_only_once_the_greater_is_dropped() {
    let mut world = formed(5, 1);
    let (lesser, greater) = (1, 2);
    count(&mut world, 1);
    world.steps(150);
    world.crash(3);
    world.crash(greater);
    take_over(&mut world, lesser, GROUP, 5);
    until_mapped(&mut world, |places| places == [lesser]);
    world.crash(lesser);
    world.start(greater);
    take_over(&mut world, greater, GROUP, 6);
    until_mapped(&mut world, |places| places == [greater]);
    world.start(lesser);
    for _ in 0..8 {
        world.steps(100);
        assert_eq!(mapped(&mut world, GROUP), [greater]);
    }
    drop_replica(&mut world, greater, GROUP);
    world.start(3);
    until_mapped(&mut world, |places| places == [1, 2, 3]);
    finish(&mut world);
    begin_move(&mut world, GROUP, lesser, 0);
    finish(&mut world);
    demand_on(&mut world, GROUP, &[0, 2, 3]);
    assert_eq!(count(&mut world, 2), 2);
}

#[test]
fn a_node_without_the_machine_gets_no_replica() {
    let mut world = formed(4, 0);
    let restart = |world: &mut World, has_counter| {
        world.crash(2);
        world.node(2).has_counter = has_counter;
        world.start(2);
        world.steps(200);
    };
    restart(&mut world, false);
    ask(&mut world, &keyspace(1));
    demand_on(&mut world, GROUP, &[0, 1, 3]);
    let (group, from, to) = (GROUP, node(1), node(2));
    let lacks = ChangeRefusal::LacksMachine(to, "counter".to_owned(), 1);
    assert_eq!(
        order(&mut world, Order::Move { group, from, to }),
        Err(lacks)
    );
    let no_node = ChangeRefusal::NoNode(GROUP);
    assert_eq!(order(&mut world, alter(3, 1)), Err(no_node.clone()));
    let leave = NodeChange::Leave(world.nodes[1].incarnation);
    assert_eq!(change(&mut world, leave), Err(NodeRefusal::Groups(no_node)));
    assert_eq!(listed(&mut world), []);
    restart(&mut world, true);
    begin_move(&mut world, GROUP, 1, 2);
    finish(&mut world);
    demand_on(&mut world, GROUP, &[0, 2, 3]);
}

#[test]
fn a_shard_that_is_full_of_tombstones_is_named_and_passed_over() {
    let mut world = formed(5, 1);
    let more = KeyspaceCreate {
        name: "more".to_owned(),
        ..keyspace(1)
    };
    ask(&mut world, &more);
    let other = GroupId::new(2);
    begin_move(&mut world, other, 4, 3);
    finish(&mut world);
    demand_on(&mut world, other, &[0, 2, 3]);
    world.steps(20);
    world.crash(4);
    world.node(4).fill_slots(other);
    world.start(4);
    world.steps(200);
    begin_move(&mut world, GROUP, 1, 4);
    until_listed(&mut world, |all| {
        let mut texts = all.iter().filter_map(Change::stuck_text);
        texts.any(|it| it.contains("node 5 can hold no more groups"))
    });
    order(&mut world, Order::Cancel(Cause::Move(GROUP))).unwrap();
    finish(&mut world);
    // The driver forgets that, and first takes the node with the fewest replicas.
    world.steps(1_100);
    assert_eq!(order(&mut world, alter(4, 0)), Ok(Vec::new()));
    finish(&mut world);
    demand_on(&mut world, GROUP, &[0, 1, 2, 3]);
}

fn remove(world: &mut World, place: usize) {
    world.crash(place);
    let removal = NodeChange::Remove(world.nodes[place].incarnation);
    change(world, removal).unwrap();
}

#[test]
fn a_passive_replica_gets_the_vote_that_no_other_node_can_take() {
    let mut world = formed(4, 1);
    order(&mut world, alter(3, 1)).unwrap();
    finish(&mut world);
    count(&mut world, 1);
    remove(&mut world, 3);
    // Only the passive replica is missing now.
    until_listed(&mut world, |all| {
        all.iter().all(|it| it.cause == Cause::Refill)
    });
    let planned = ask(&mut world, &ChangeRequest::new(alter(3, 0), Intent::Plan));
    assert_eq!(planned.unwrap()[0].after.voters, [0, 1, 2].map(node));
    world.crash(2);
    assert_eq!(count(&mut world, 2), 2);
}

#[test]
fn health_names_a_group_until_it_has_its_voters_again() {
    let mut world = formed(4, 1);
    remove(&mut world, 3);
    let reasons = |world: &mut World| {
        let leader = leader_of(world, GroupId::SYSTEM).unwrap();
        health(world, leader)
    };
    let text = "group 1 waits for a new voter".to_owned();
    let short = (Code::TooFewReplicas.number(), text);
    world.until("it is named", |world| {
        reasons(world).contains(&short).then_some(())
    });
    finish(&mut world);
    assert_eq!(reasons(&mut world), []);
}

/// Moves a replica, which no node may take for lost meanwhile.
fn move_unmissed(world: &mut World, from: usize, to: usize) {
    begin_move(world, GROUP, from, to);
    world.until("it has moved", |world| {
        assert!(!is_missed(world, from) && !is_missed(world, to));
        let has_left = group(world, from, GROUP).is_none();
        (listed(world).is_empty() && has_left).then_some(())
    });
    world.steps(100);
}

fn is_missed(world: &mut World, place: usize) -> bool {
    let mut reasons = health(world, place).into_iter();
    reasons.any(|(code, _)| code == Code::LostReplica.number())
}

/// A replica moves to a node, which then gets the disk back that it had before.
fn demand_missed_and_replaced(world: &mut World, from: usize, to: usize) {
    let copy = world.nodes[to].disk.fork();
    move_unmissed(world, from, to);
    count(world, 1);
    world.crash(to);
    world.nodes[to].disk = copy.crash(&CrashLoss::All(CrashOutcome::Lost));
    world.start(to);
    world.until("it is missed", |world| is_missed(world, to).then_some(()));
    assert!(group(world, to, GROUP).is_none(), "it could vote twice");
    let old = replacing::begin(world, GROUP, to);
    replacing::finish(world, GROUP, to, old);
    demand_on(world, GROUP, &[to, 2, 3]);
    assert!(!is_missed(world, to));
}

/// Group 0 has created nothing on this node, so its manifest never passes the creation of the group.
#[test]
fn an_older_disk_misses_a_replica_that_came_by_invitation() {
    demand_missed_and_replaced(&mut formed(4, 1), 1, 0);
}

/// The copy has the tombstone of an earlier replica.
#[test]
fn an_older_disk_misses_a_replica_of_a_group_that_left_and_came_back() {
    let mut world = formed(4, 1);
    move_unmissed(&mut world, 1, 0);
    demand_missed_and_replaced(&mut world, 0, 1);
}
