//! A node gets back a copy of its disk from when it was the only voter. The copy knows nobody whom it could ask.

use crate::changes::{self, alter, begin_move, order};
use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::forgetting::{SECOND, count, health, standing};
use crate::growing::join;
use crate::nodes::{change, known};
use crate::replacing::{begin, finish};
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::shard::ShardError;
use margay_raft::Standing;
use margay_simulation::disk::VirtualDisk;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::GroupId;
use margay_wire::admin::{NodeChange, NodeEnd, NodeTable};
use margay_wire::client::QueryLevel;

const GROUPS: [GroupId; 2] = [GroupId::SYSTEM, GROUP];

/// A session counts this often. Each number of times has its own client.
fn write(world: &mut World, place: usize, times: u8) {
    world.steps(5);
    let mut client = Client::connect(world, place, 7_000 + world.now_ns);
    let session = *client.open_many(world, times).last().unwrap();
    count(world, &mut client, session, 1..u64::from(times) + 1);
}

fn write_at_leader(world: &mut World, times: u8) {
    let leader = world.until("a leader", |world| leader_of(world, GROUP));
    write(world, leader, times);
}

/// Returns the counter, or `None` if the node refuses the query.
fn read(world: &mut World, place: usize, level: QueryLevel) -> Option<u64> {
    let mut client = Client::connect(world, place, 6_000 + world.now_ns);
    let request = client.query(world, level);
    match client.wait(world, request) {
        Told::Done(total) => Some(postcard::from_bytes(&total).unwrap()),
        Told::Refused(_) => None,
    }
}

fn codes(world: &mut World, place: usize) -> Vec<Code> {
    let reasons = health(world, place).into_iter();
    reasons
        .filter_map(|it| Code::from_number(it.code))
        .collect()
}

fn copy_of_first(world: &mut World) -> VirtualDisk {
    world.steps(2 * SECOND);
    world.nodes[0].disk.fork()
}

/// One node counts to 1, and its disk is copied. These many nodes join, and the cluster counts to 3.
fn grown(joins: usize) -> (World, VirtualDisk) {
    let mut world = formed(1, 1);
    write_at_leader(&mut world, 1);
    let copy = copy_of_first(&mut world);
    for _ in 0..joins {
        join(&mut world);
        changes::finish(&mut world);
    }
    write_at_leader(&mut world, 2);
    world.steps(2 * SECOND);
    (world, copy)
}

/// Starts the first node from `copy`, cut off from the others.
fn put_back(world: &mut World, copy: &VirtualDisk) {
    world.crash(0);
    world.steps(2 * SECOND);
    world.nodes[0].disk = copy.crash(&CrashLoss::All(CrashOutcome::Lost));
    world.nodes[0].listens = true;
    world.isolate(0);
    world.start(0);
}

/// The first node restarts, and waits until it leads.
fn restart_and_lead(world: &mut World) {
    world.crash(0);
    world.start(0);
    world.steps(4 * SECOND);
}

fn demand_others_serve(world: &mut World, total: u64) {
    for place in [1, 2] {
        for group in GROUPS {
            assert_eq!(standing(world, place, group), Some(Standing::Intact));
        }
        assert_eq!(read(world, place, QueryLevel::Linearizable), Some(total));
    }
}

#[test]
fn a_sole_voter_listens_after_a_restart_and_its_sessions_do_not_expire() {
    let mut world = formed(1, 1);
    world.nodes[0].listens = true;
    let mut client = Client::connect(&mut world, 0, 1);
    let request = client.send_open(&mut world, 1_000);
    let session = client.bound(&mut world, request);
    world.crash(0);
    world.start(0);
    world.steps(5 * SECOND / 2);
    assert_eq!(codes(&mut world, 0), [Code::SoleVoterListens]);
    assert_eq!(leader_of(&mut world, GROUP), None);
    assert_eq!(read(&mut world, 0, QueryLevel::Causal), None);
    world.until("it leads", |world| leader_of(world, GROUP));
    world.steps(20);
    assert_eq!(codes(&mut world, 0), []);
    let replica = world.shard(0).replicas().find(|it| it.group == GROUP);
    let session = replica.unwrap().host.session(session.attached.session);
    assert!(session.is_some(), "it has expired");
}

/// Members need up to two seconds to dial again.
#[test]
fn a_copy_that_is_reached_while_it_listens_catches_up() {
    let (mut world, copy) = grown(2);
    put_back(&mut world, &copy);
    world.steps(2 * SECOND);
    for level in [QueryLevel::Causal, QueryLevel::Linearizable] {
        assert_eq!(read(&mut world, 0, level), None);
    }
    world.cuts.clear();
    world.steps(3 * SECOND);
    assert_eq!(codes(&mut world, 0), []);
    assert_eq!(read(&mut world, 0, QueryLevel::Linearizable), Some(3));
    demand_others_serve(&mut world, 3);
}

/// The other voter cannot lead without the copy, so only its pre-votes can show that the copy is old.
#[test]
fn a_copy_whose_group_has_two_voters_catches_up_instead_of_leading() {
    let (mut world, copy) = grown(1);
    order(&mut world, alter(2, 0)).unwrap();
    changes::finish(&mut world);
    write_at_leader(&mut world, 3);
    put_back(&mut world, &copy);
    world.cuts.clear();
    for _ in 0..20 {
        world.steps(SECOND / 4);
        assert_matches!(read(&mut world, 0, QueryLevel::Causal), None | Some(6));
    }
    assert_eq!(read(&mut world, 0, QueryLevel::Linearizable), Some(6));
    assert_eq!(standing(&world, 0, GROUP), Some(Standing::Intact));
}

/// The other voter is elected before the copy turns out to be split. It must step down, or no recovery is possible.
#[test]
fn a_copy_that_has_led_leaves_a_group_of_two_voters_without_a_leader() {
    let (mut world, copy) = grown(1);
    order(&mut world, alter(2, 0)).unwrap();
    changes::finish(&mut world);
    // The group must reach the term that the copy will lead, or the copy does not abstain.
    restart_and_lead(&mut world);
    write_at_leader(&mut world, 3);
    put_back(&mut world, &copy);
    world.crash(1);
    world.steps(4 * SECOND);
    write(&mut world, 0, 1);
    world.steps(2 * SECOND);
    world.cuts.clear();
    world.start(1);
    world.steps(5 * SECOND);
    assert_eq!(standing(&world, 0, GROUP), Some(Standing::Split));
    assert_eq!(leader_of(&mut world, GROUP), None);
}

/// With each restart the copy leads a higher term: a lower one than the group's, the same, and a higher one. Its log is
/// longer than the group's.
#[test]
fn a_copy_that_has_led_is_split_alone_and_can_be_replaced() {
    for restarts in 1..=4 {
        let (mut world, copy) = grown(2);
        put_back(&mut world, &copy);
        (0..restarts).for_each(|_| restart_and_lead(&mut world));
        write(&mut world, 0, 30);
        world.cuts.clear();
        world.steps(3 * SECOND);
        assert_eq!(codes(&mut world, 0), [Code::GroupSplit; 2], "{restarts}");
        assert_eq!(read(&mut world, 0, QueryLevel::Causal), None);
        demand_others_serve(&mut world, 3);
        for group in GROUPS {
            let old = begin(&mut world, group, 0);
            finish(&mut world, group, 0, old);
        }
        world.steps(SECOND);
        assert_eq!(read(&mut world, 0, QueryLevel::Linearizable), Some(3));
    }
}

/// The copy takes the other two for passive members, and sends them its log in a higher term than theirs.
#[test]
fn a_copy_that_has_led_does_not_split_its_former_learners() {
    let mut world = formed(3, 1);
    let alter_to = |world: &mut World, replicas, passive| {
        order(world, alter(replicas, passive)).unwrap();
        changes::finish(world);
    };
    alter_to(&mut world, 1, 2);
    let voter = world.until("a leader", |world| leader_of(world, GROUP));
    world.steps(2 * SECOND);
    let copy = world.nodes[voter].disk.fork();
    alter_to(&mut world, 3, 0);
    write_at_leader(&mut world, 2);
    world.steps(2 * SECOND);
    world.crash(voter);
    world.nodes[voter].disk = copy;
    world.nodes[voter].listens = true;
    world.isolate(voter);
    for _ in 0..6 {
        world.crash(voter);
        world.start(voter);
        world.steps(4 * SECOND);
    }
    write(&mut world, voter, 30);
    world.cuts.clear();
    world.steps(3 * SECOND);
    assert_eq!(standing(&world, voter, GROUP), Some(Standing::Split));
    for other in [1, 2].map(|more| (voter + more) % 3) {
        assert_eq!(read(&mut world, other, QueryLevel::Linearizable), Some(2));
    }
}

#[test]
fn a_copy_whose_group_has_moved_away_is_removed_before_it_leads() {
    let mut world = formed(1, 1);
    let copy = copy_of_first(&mut world);
    let new = join(&mut world);
    changes::finish(&mut world);
    begin_move(&mut world, GROUP, 0, new);
    changes::finish(&mut world);
    put_back(&mut world, &copy);
    world.steps(2 * SECOND + 10);
    world.cuts.clear();
    world.steps(SECOND / 2);
    assert_eq!(standing(&world, 0, GROUP), None);
}

/// The copy admits nodes that never answer, until its table has changed at a later index of group 0 than `table`.
fn overtake(world: &mut World, table: &NodeTable) {
    while known(world, 0).table.revision.index <= table.revision.index {
        restart_and_lead(world);
        let stranger = world.add();
        world.crash(stranger);
        let join = NodeChange::Join {
            incarnation: world.nodes[stranger].incarnation,
            address: world.nodes[stranger].address.clone(),
            shards: 1,
            zone: String::new(),
        };
        change(world, join).unwrap();
    }
}

#[test]
fn the_node_table_of_a_copy_that_has_led_gives_way_to_the_real_one() {
    let (mut world, copy) = grown(2);
    let table = known(&mut world, 1).table;
    put_back(&mut world, &copy);
    [1, 2].into_iter().for_each(|place| world.crash(place));
    overtake(&mut world, &table);
    world.cuts.clear();
    [1, 2].into_iter().for_each(|place| world.start(place));
    for _ in 0..2 {
        world.steps(3 * SECOND);
        assert_eq!(read(&mut world, 0, QueryLevel::Causal), None);
        for place in [0, 1] {
            assert_eq!(known(&mut world, place).table, table);
        }
        demand_others_serve(&mut world, 3);
        // The copy applies its own changes of the table again.
        world.crash(0);
        world.start(0);
    }
    for group in GROUPS {
        let old = begin(&mut world, group, 0);
        finish(&mut world, group, 0, old);
    }
    world.steps(SECOND);
    assert_eq!(read(&mut world, 0, QueryLevel::Linearizable), Some(3));
}

/// `margay run` sends the table to the address of a founder that has left.
#[test]
fn a_copy_of_a_founder_that_has_left_ends_as_gone() {
    for has_changed_its_table in [false, true] {
        let (mut world, copy) = grown(3);
        let founder = world.nodes[0].incarnation;
        change(&mut world, NodeChange::Leave(founder)).unwrap();
        let ended = world.until("it leaves", |world| world.node(0).ended.take());
        assert_matches!(ended, ShardError::Left);
        world.steps(SECOND);
        let (table, introduction) = (known(&mut world, 1).table, world.shard(1).introduction());
        put_back(&mut world, &copy);
        if has_changed_its_table {
            (1..=3).for_each(|place| world.crash(place));
            overtake(&mut world, &table);
        }
        for frame in margay_wire::Splitter::default().split(&introduction) {
            world.shard(0).on_introduction_of_caller(&frame.unwrap());
        }
        let ended = world.until("it ends", |world| world.node(0).ended.take());
        assert_matches!(ended, ShardError::Gone(NodeEnd::Left));
    }
}
