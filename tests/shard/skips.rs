//! An operator skips a command that stops the machine on all nodes.

use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::machine::break_at;
use crate::world::World;
use core::assert_matches;
use margay_types::Index;
use margay_wire::Refusal;
use margay_wire::admin::{GroupSkip, Intent, SkipState};

/// Skips what has stopped the leader, twice. Returns the number of nodes that were not known to have stopped.
pub(crate) fn skip(world: &mut World, up: &[usize]) -> usize {
    world.steps(300);
    // The status of a stopped replica does not say that it leads.
    let leader = world.until("a leader", |world| {
        up.iter().copied().find(|place| {
            let mut replicas = world.shard(*place).replicas();
            replicas.any(|it| it.group == GROUP && it.replica.progress().next().is_some())
        })
    });
    let mut operator = Client::operate(world, leader, world.now_ns);
    let look = GroupSkip {
        group: GROUP,
        callback: (Index::ZERO, 0),
        intent: Intent::Plan,
    };
    let SkipState::Panicked {
        callback, unsure, ..
    } = operator.insist(world, &look)
    else {
        panic!("the leader has not panicked")
    };
    for _ in 0..2 {
        operator.insist(
            world,
            &GroupSkip {
                callback,
                intent: Intent::Begin,
                ..look
            },
        );
    }
    unsure.len()
}

fn demand_equal(world: &mut World) {
    world.steps(200);
    world.until("all machines run, and are equal", |world| {
        let states = [0, 1, 2].map(|place| {
            let replica = world.shard(place).replicas().find(|it| it.group == GROUP)?;
            let is_done = replica.stopped.is_none()
                && replica.host.applied_index() == replica.replica.last_index();
            is_done.then(|| replica.host.digest())
        });
        states[0].filter(|_| states == [states[0]; 3])
    });
}

/// From the birth of the group, and from a checkpoint. A restart finds the panics again, and their skips.
#[test]
fn a_group_goes_on_behind_skipped_commands_and_so_does_their_session() {
    for written in [1, 40] {
        let mut world = formed(3, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let session = client.open(&mut world);
        for sequence in 1..=written {
            let request = client.count_large(&mut world, session, sequence, 200 << 10);
            client.wait(&mut world, request);
        }
        client.panic(&mut world, session, written + 1);
        client.panic(&mut world, session, written + 2);
        client.count(&mut world, session, (written + 3, 1), 0);
        assert_eq!(skip(&mut world, &[0, 1, 2]), 0);
        // The operator takes longer than the timeout of the session.
        let since_ns = world.now_ns;
        while world.now_ns < since_ns + 70_000_000_000 {
            world.steps(100);
        }
        assert_eq!(skip(&mut world, &[0, 1, 2]), 0);
        for number in [2, 3] {
            demand_equal(&mut world);
            let leader = world.until("a leader", |world| leader_of(world, GROUP));
            let mut client = Client::connect(&mut world, leader, number);
            let request = client.send_attach(&mut world, session.attached.session);
            let session = client.bound(&mut world, request);
            let request = client.panic(&mut world, session, written + 1);
            assert_matches!(
                client.wait(&mut world, request),
                Told::Refused(Refusal::Skipped)
            );
            let request = client.count(&mut world, session, (written + 2 + number, 1), 0);
            let Told::Done(output) = client.wait(&mut world, request) else {
                panic!("it is refused")
            };
            assert_eq!(u64::from(output[0]), written + number);
            (0..3).for_each(|place| world.crash(place));
            (0..3).for_each(|place| world.start(place));
        }
    }
}

/// Two nodes panic one after the other, and the command is skipped. The third was away, and has no such mistake.
#[test]
fn a_replica_that_has_applied_a_skipped_command_goes_back() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let [other, away] = [1, 2].map(|more| (leader + more) % 3);
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    world.crash(away);
    break_at(leader);
    let request = client.count(&mut world, session, (1, 1), 0);
    client.wait(&mut world, request);
    world.crash(other);
    break_at(other);
    world.start(other);
    assert_eq!(skip(&mut world, &[leader, other]), 1);
    world.steps(100);
    world.start(away);
    demand_equal(&mut world);
}
