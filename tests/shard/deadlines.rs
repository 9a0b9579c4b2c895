//! Changes of leader put off an expiry or a timer by a bounded time, and end no session whose client lives.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::world::World;
use core::assert_matches;

/// How a leader goes, and after how many ticks. A crash loses the time since the last entry, and a stop does not.
pub(crate) const REIGNS: [(Exit, usize); 2] = [(Exit::Crash, 220), (Exit::Stop, 80)];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Exit {
    Crash,
    Stop,
}

/// Restarts the leader. Returns the next one, once that has applied its first entry.
pub(crate) fn restart_leader(world: &mut World, exit: Exit) -> usize {
    let old = leader_of(world, GROUP).unwrap();
    if exit == Exit::Stop {
        world.shard(old).request_stop();
        world.until("it has handed over", |world| {
            leader_of(world, GROUP).filter(|new| *new != old)
        });
    }
    world.crash(old);
    world.start(old);
    world.until("a leader that serves", |world| {
        let leader = leader_of(world, GROUP)?;
        let status = group(world, leader, GROUP)?;
        (status.applied == status.last).then_some(leader)
    })
}

/// No leader lasts for a timeout.
#[test]
fn a_silent_session_ends_although_leaders_keep_changing() {
    for ((exit, ticks), reigns) in REIGNS.into_iter().zip([3, 8]) {
        let mut world = formed(3, 1);
        let mut leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let request = client.send_open(&mut world, 3_000);
        client.bound(&mut world, request);
        for reign in 0..reigns {
            world.steps(ticks);
            let sessions = group(&mut world, leader, GROUP).unwrap().sessions;
            assert!(sessions == 1 || reign * ticks > 300, "{exit:?}: too early");
            leader = restart_leader(&mut world, exit);
        }
        world.steps(ticks);
        let sessions = group(&mut world, leader, GROUP).unwrap().sessions;
        assert_eq!(sessions, 0, "{exit:?}");
    }
}

/// It has used up its extension, and its client needs a moment to find the leader.
#[test]
fn a_new_leader_expires_nobody_at_once() {
    let mut world = formed(3, 1);
    let mut leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let request = client.send_open(&mut world, 1_000);
    let session = client.bound(&mut world, request).attached.session;
    for _ in 0..8 {
        world.steps(35);
        leader = restart_leader(&mut world, Exit::Stop);
    }
    world.steps(20);
    let mut client = Client::connect(&mut world, leader, 2);
    let request = client.send_attach(&mut world, session);
    assert_matches!(client.wait(&mut world, request), Told::Done(_));
}

/// No leader lasts for a quarter of the timeout, after which keep-alives are usually written down.
#[test]
fn a_new_leader_writes_down_at_once_whom_it_hears() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let request = client.send_open(&mut world, 2_000);
    let session = client.bound(&mut world, request).attached.session;
    for round in 0..16 {
        world.steps(30);
        let leader = restart_leader(&mut world, Exit::Stop);
        client = Client::connect(&mut world, leader, 10 + round);
        let request = client.send_attach(&mut world, session);
        let told = client.wait(&mut world, request);
        assert_matches!(told, Told::Done(_), "round {round}: {told:?}");
    }
}
