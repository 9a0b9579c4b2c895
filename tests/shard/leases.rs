//! A leader answers bounded linearizable reads by itself while nobody else can be elected, and never later.

use crate::changes::ask;
use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::timeouts::{core, set};
use crate::world::World;
use core::assert_matches;
use margay_types::NodeId;
use margay_wire::admin::{
    ClusterSetting, GroupTransfer, Intent, Leases, RecoverStep, ReplicaRecover, ReplicaRecovered,
    TimingRequest,
};
use margay_wire::client::QueryLevel;

fn set_leases(world: &mut World, word: &str) {
    let setting = ClusterSetting::LEASES;
    set(world, setting, setting.value_of(word)).unwrap();
    world.steps(20);
}

/// Is a read answered in the step in which it arrives? A round takes two more.
fn is_answered_at_once(world: &mut World, client: &mut Client, level: QueryLevel) -> bool {
    let request = client.query(world, level);
    world.step();
    matches!(client.answer(world, request), Some(Told::Done(_)))
}

fn has_lease(world: &mut World, client: &mut Client) -> bool {
    is_answered_at_once(world, client, QueryLevel::BoundedLinearizable)
}

/// Three nodes, and a client of a leader that has a lease.
fn leased() -> (World, Client) {
    let mut world = formed(3, 1);
    set_leases(&mut world, "on");
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    world.until("a lease", |it| has_lease(it, &mut client).then_some(()));
    (world, client)
}

/// Waits until another node leads, and has counted once.
fn count_elsewhere(world: &mut World, old: usize) {
    let new = world.until("another leader", |world| {
        (0..3).find(|place| *place != old && core(world, *place).is_leader())
    });
    world.steps(3);
    let mut writer = Client::connect(world, new, 2);
    let session = writer.open(world);
    let counted = writer.count(world, session, (1, 1), 0);
    assert_matches!(writer.wait(world, counted), Told::Done(_));
}

#[test]
fn heartbeats_renew_a_lease_that_only_bounded_reads_use() {
    let (mut world, mut client) = leased();
    world.steps(60);
    assert!(has_lease(&mut world, &mut client));
    let level = QueryLevel::Linearizable;
    assert!(!is_answered_at_once(&mut world, &mut client, level));
    let mut far = Client::connect(&mut world, (client.place + 1) % 3, 2);
    assert!(!has_lease(&mut world, &mut far));
    assert_eq!(far.wait(&mut world, far.last()), Told::Done(vec![0]));
}

#[test]
fn there_are_no_leases_when_they_are_off_or_on_a_virtual_machine() {
    let (mut world, mut client) = leased();
    for (word, expected) in [("off", Leases::Off), ("auto", Leases::Virtual)] {
        set_leases(&mut world, word);
        assert_eq!(ask(&mut world, &TimingRequest::default()).leases, expected);
        assert!((0..10).all(|_| !has_lease(&mut world, &mut client)));
        assert_eq!(client.wait(&mut world, client.last()), Told::Done(vec![0]));
    }
}

#[test]
fn the_first_read_of_a_resting_group_takes_a_round() {
    let (mut world, mut client) = leased();
    world.steps(200);
    assert!(!has_lease(&mut world, &mut client));
    assert_eq!(client.wait(&mut world, client.last()), Told::Done(vec![0]));
    assert!(has_lease(&mut world, &mut client));
}

#[test]
fn a_lease_ends_before_followers_that_restart_elect_another_leader() {
    let (mut world, mut client) = leased();
    let others = [1, 2].map(|offset| (client.place + offset) % 3);
    let term = core(&mut world, client.place).term();
    world.isolate(client.place);
    for place in others {
        world.crash(place);
        world.start(place);
    }
    let mut answered = 0;
    while has_lease(&mut world, &mut client) {
        answered += 1;
    }
    assert!((15..25).contains(&answered), "for {answered} steps");
    assert!(others.iter().all(|it| core(&mut world, *it).term() == term));
    assert!((0..60).all(|_| !has_lease(&mut world, &mut client)));
}

/// The answers to a round reach the leader when its successor has already counted.
#[test]
fn a_lease_counts_from_the_start_of_its_round() {
    let (mut world, mut client) = leased();
    let leader = client.place;
    client.query(&mut world, QueryLevel::Linearizable);
    world.step();
    world.overheard = Some(Vec::new());
    world.node(leader).is_paused = true;
    world.step();
    let answers = world.overheard.take().unwrap();
    world.isolate(leader);
    count_elsewhere(&mut world, leader);
    for (from, _, bytes) in answers.into_iter().filter(|(_, to, _)| *to == leader) {
        world.tell_as_peer(leader, from, bytes);
    }
    world.node(leader).is_paused = false;
    assert!(!has_lease(&mut world, &mut client));
}

#[test]
fn a_leader_that_has_asked_for_a_successor_has_no_lease() {
    let (mut world, mut client) = leased();
    let (leader, next) = (client.place, (client.place + 1) % 3);
    let to = NodeId::new(u16::try_from(next + 1).unwrap());
    let mut operator = Client::operate(&mut world, leader, 3);
    operator.send_admin(&mut world, &GroupTransfer::new(GROUP, to, Intent::Begin));
    world.step();
    world.node(leader).is_paused = true;
    world.step();
    world.isolate(leader);
    count_elsewhere(&mut world, leader);
    world.node(leader).is_paused = false;
    assert!(!has_lease(&mut world, &mut client));
}

#[test]
fn a_leader_that_is_stopped_within_a_turn_gives_no_stale_answer() {
    let (mut world, mut client) = leased();
    let leader = client.place;
    world.node(leader).is_paused = true;
    world.isolate(leader);
    count_elsewhere(&mut world, leader);
    world.node(leader).is_paused = false;
    world.node(leader).is_stopped_in_turn = true;
    assert!(!has_lease(&mut world, &mut client));
}

/// A follower that has just restarted knows no leader, but the lease of one may rest on it.
#[test]
fn a_recovery_waits_until_no_lease_can_rest_on_the_kept_replica() {
    let (mut world, mut client) = leased();
    let kept = (client.place + 1) % 3;
    world.isolate(client.place);
    world.crash((client.place + 2) % 3);
    world.crash(kept);
    world.start(kept);
    let mut operator = Client::operate(&mut world, kept, 3);
    let asked = |step| ReplicaRecover { group: GROUP, step };
    let found = operator.admin(&mut world, &asked(RecoverStep::Look));
    let ReplicaRecovered::Found(remains) = found else {
        panic!("{found:?}")
    };
    let take_over = asked(RecoverStep::TakeOver {
        last: remains.last,
        greatest: remains.greatest,
    });
    let done = operator.insist(&mut world, &take_over);
    assert_eq!(done, ReplicaRecovered::Done);
    assert!(!has_lease(&mut world, &mut client));
}
