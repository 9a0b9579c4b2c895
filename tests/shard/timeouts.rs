//! The election timeout is a setting of the cluster. No node breaks a promise while it changes.

use crate::caller::node;
use crate::changes::ask;
use crate::client::{Client, GROUP, formed, leader_of};
use crate::world::World;
use margay_engine::limits::TICK_NS;
use margay_raft::Replica;
use margay_types::{GroupId, Ticks};
use margay_wire::admin::{
    ChangeRefusal, ClusterSetting, GroupTransfer, Intent, SettingsRequest, TimingRequest,
};

const TIMEOUT: ClusterSetting = ClusterSetting::ELECTION_TIMEOUT;

pub(crate) fn set(
    world: &mut World,
    setting: ClusterSetting,
    value: Option<u64>,
) -> Result<(), ChangeRefusal> {
    let mut request = SettingsRequest::default();
    request.put = Some((setting.name.to_owned(), value));
    ask(world, &request).map(drop)
}

/// The replica of the first group on a node. Looking takes no time.
pub(crate) fn core(world: &mut World, place: usize) -> &Replica {
    let mut replicas = world.shard(place).replicas();
    replicas.find(|it| it.group == GROUP).unwrap().replica
}

fn timeout(world: &mut World, place: usize) -> u32 {
    core(world, place).election_timeout().number()
}

/// Waits until the leader is promised this timeout by both followers. Returns the place of one.
fn await_promise(world: &mut World, leader: usize, ticks: u32) -> usize {
    world.until("the promise", |world| {
        let mut members = core(world, leader).progress();
        let promised = members.all(|it| it.sticky_ticks == Some(Ticks::new(ticks)));
        promised.then_some((leader + 1) % 3)
    })
}

/// The timeout with which a node starts after a power cut.
fn restart(world: &mut World, place: usize) -> u32 {
    world.crash(place);
    world.start(place);
    timeout(world, place)
}

#[test]
fn a_timeout_is_durable_before_it_is_promised_and_kept_after_it_is_lowered() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    set(&mut world, TIMEOUT, Some(2_000)).unwrap();
    let follower = await_promise(&mut world, leader, 200);
    assert_eq!(restart(&mut world, follower), 200);
    for _ in 0..250 {
        world.step();
        assert_eq!(timeout(&mut world, follower), 200);
    }
    set(&mut world, TIMEOUT, None).unwrap();
    await_promise(&mut world, leader, 30);
    world.steps(120);
    assert_eq!([0, 1, 2].map(|it| timeout(&mut world, it)), [200; 3]);
    assert_eq!(restart(&mut world, follower), 200);
    world.steps(300);
    assert_eq!([0, 1, 2].map(|it| timeout(&mut world, it)), [30; 3]);
    assert_eq!(restart(&mut world, follower), 30);
}

#[test]
fn a_change_causes_no_election_and_heartbeats_and_failover_follow_it() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let terms = |world: &mut World| {
        let replicas = world.shard(leader).replicas();
        let terms = replicas.map(|it| (it.group, it.replica.term()));
        terms.collect::<Vec<(GroupId, _)>>()
    };
    let before = terms(&mut world);
    for (timeout_ms, heartbeat_ms) in [(50, 10), (3_000, 500), (95, 20), (1_000, 200)] {
        set(&mut world, TIMEOUT, Some(timeout_ms)).unwrap();
        world.steps(380);
        let timing = ask(&mut world, &TimingRequest::default());
        assert_eq!(timing.election_timeout_ms, timeout_ms.next_multiple_of(10));
        assert_eq!(timing.heartbeat_ms, heartbeat_ms);
    }
    assert_eq!(terms(&mut world), before);
    world.crash(leader);
    let crashed_ns = world.now_ns;
    world.until("another leader", |world| leader_of(world, GROUP));
    let took_ms = (world.now_ns - crashed_ns) / 1_000_000;
    assert!((800..2_200).contains(&took_ms), "{took_ms} ms");
}

/// Returns the ticks that it takes.
fn hand_over(world: &mut World, from: usize, to: usize) -> u64 {
    let (asked, begun_ns) = (
        GroupTransfer::new(GROUP, node(to), Intent::Begin),
        world.now_ns,
    );
    Client::operate(world, from, 900).send_admin(world, &asked);
    world.until("the hand-over", |world| {
        (leader_of(world, GROUP) == Some(to)).then_some(())
    });
    (world.now_ns - begun_ns) / TICK_NS
}

#[test]
fn a_silent_start_does_not_begin_again_with_a_longer_timeout_and_ends_at_rest() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    set(&mut world, TIMEOUT, Some(5_000)).unwrap();
    let follower = await_promise(&mut world, leader, 500);
    assert!(hand_over(&mut world, leader, follower) < 20);
    let other = 3 - leader - follower;
    assert_eq!(restart(&mut world, other), 500);
    world.steps(600);
    assert!(hand_over(&mut world, follower, other) < 20);
}

#[test]
fn values_out_of_range_are_refused() {
    let mut world = formed(1, 1);
    let leases = ClusterSetting::LEASES;
    for (setting, value) in [(TIMEOUT, 49), (TIMEOUT, 60_001), (leases, 3)] {
        let refused = set(&mut world, setting, Some(value));
        assert_eq!(refused, Err(setting.out_of_range()));
    }
}
