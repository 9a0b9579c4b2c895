//! A node gets back an older copy of its disk. Its replicas learn from the others what they forgot.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_raft::Standing;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::GroupId;
use margay_wire::admin::{HealthReason, StatusRequest};
use margay_wire::client::QueryLevel;

/// In this time memories are written down.
pub(crate) const SECOND: usize = 100;

pub(crate) fn standing(world: &World, place: usize, group: GroupId) -> Option<Standing> {
    let shard = world.nodes[place].shard.as_ref()?;
    let mut replicas = shard.replicas();
    let found = replicas.find(|view| view.group == group)?;
    Some(found.replica.standing())
}

pub(crate) fn count(
    world: &mut World,
    client: &mut Client,
    session: Session,
    numbers: std::ops::Range<u64>,
) {
    for number in numbers {
        let request = client.count(world, session, (number, 1), 0);
        assert_matches!(client.wait(world, request), Told::Done(_));
    }
}

pub(crate) fn health(world: &mut World, place: usize) -> Vec<HealthReason> {
    let asked = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    let mut operator = Client::operate(world, place, 9_000 + world.now_ns);
    operator.insist(world, &asked).health
}

/// Three nodes. The last place is down while commands are answered that another follower acknowledges; then that
/// follower's disk goes back to where it was before.
pub(crate) struct Scene {
    pub(crate) world: World,
    pub(crate) leader: usize,
    pub(crate) forgetful: usize,
    away: usize,
}

impl Scene {
    pub(crate) fn play() -> Self {
        Self::play_with(|_| ())
    }

    /// `meanwhile` happens after the copy is made, while all nodes run.
    pub(crate) fn play_with(meanwhile: impl FnOnce(&mut World)) -> Self {
        Self::play_in(formed(3, 1), meanwhile)
    }

    pub(crate) fn play_in(mut world: World, meanwhile: impl FnOnce(&mut World)) -> Self {
        let leader = world.until("a leader", |world| leader_of(world, GROUP));
        let [forgetful, away] = [1, 2].map(|more| (leader + more) % 3);
        world.steps(2 * SECOND);
        let copy = world.nodes[forgetful].disk.fork();
        meanwhile(&mut world);
        world.crash(away);
        let mut client = Client::connect(&mut world, leader, 1);
        let session = client.open(&mut world);
        count(&mut world, &mut client, session, 1..6);
        world.steps(2 * SECOND);
        world.crash(forgetful);
        world.nodes[forgetful].disk = copy.crash(&CrashLoss::All(CrashOutcome::Lost));
        Self {
            world,
            leader,
            forgetful,
            away,
        }
    }
}

/// Node by node: the one that went back cannot help the one that was away to lead, so nothing is lost.
#[test]
fn a_node_that_gets_an_older_disk_back_elects_nobody_without_what_it_forgot() {
    let Scene {
        mut world,
        leader,
        forgetful,
        away,
    } = Scene::play();
    world.start(forgetful);
    world.until("it is fenced", |world| {
        (standing(world, forgetful, GROUP) == Some(Standing::Fenced)).then_some(())
    });
    let reasons = health(&mut world, forgetful);
    let is_named =
        |it: &HealthReason| it.code == Code::ReplicaForgot.number() && it.group == Some(GROUP);
    assert!(reasons.iter().any(is_named), "{reasons:?}");

    world.crash(leader);
    world.start(away);
    world.steps(5 * SECOND);
    assert_eq!(leader_of(&mut world, GROUP), None);

    world.start(leader);
    world.until("it is whole again", |world| {
        let is_whole = standing(world, forgetful, GROUP) == Some(Standing::Intact);
        (is_whole && leader_of(world, GROUP).is_some()).then_some(())
    });
    let leads = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leads, 2);
    let request = client.query(&mut world, QueryLevel::Linearizable);
    let Told::Done(total) = client.wait(&mut world, request) else {
        panic!("the total is not told");
    };
    assert_eq!(postcard::from_bytes::<u64>(&total).unwrap(), 5);
    let reasons = health(&mut world, forgetful);
    assert!(!reasons.iter().any(is_named), "{reasons:?}");
}

/// Who remembers is away when the disk goes back. When it returns, both histories stay, and the group stops.
#[test]
fn a_group_with_two_histories_stops_and_says_so() {
    let Scene {
        mut world,
        leader,
        forgetful,
        away,
    } = Scene::play();
    world.crash(leader);
    world.start(forgetful);
    world.start(away);
    world.until("the others lead", |world| leader_of(world, GROUP));
    world.steps(SECOND);
    world.start(leader);
    world.until("it keeps what is committed", |world| {
        (standing(world, leader, GROUP) == Some(Standing::Split)).then_some(())
    });
    world.steps(5 * SECOND);
    assert_eq!(leader_of(&mut world, GROUP), None);
    let reasons = health(&mut world, leader);
    let is_named =
        |it: &HealthReason| it.code == Code::GroupSplit.number() && it.group == Some(GROUP);
    assert!(reasons.iter().any(is_named), "{reasons:?}");
}
