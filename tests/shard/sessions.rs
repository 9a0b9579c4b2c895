//! A session ends when its client is silent for its timeout: not before, and on time even without other traffic. The
//! cluster's own group has no sessions.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::machine::SESSIONS_MAX;
use core::assert_matches;
use margay_types::GroupId;
use margay_wire::client::QueryLevel;
use margay_wire::refusal::Refusal;

/// The only activity in the group is that of its leader.
#[test]
fn a_lone_session_ends_on_time_when_its_client_is_silent() {
    for nodes in [1, 3] {
        let mut world = formed(nodes, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let request = client.send_open(&mut world, 2_000);
        client.bound(&mut world, request);
        world.steps(190);
        let sessions = |world: &mut _| group(world, leader, GROUP).unwrap().sessions;
        assert_eq!(sessions(&mut world), 1, "of {nodes} nodes");
        world.steps(30);
        assert_eq!(sessions(&mut world), 0, "of {nodes} nodes");
    }
}

/// The client sends a keep-alive every half second, but the leader changes often.
#[test]
fn a_session_that_is_heard_from_outlives_its_leaders() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let request = client.send_open(&mut world, 2_000);
    let mut session = client.bound(&mut world, request);
    for round in 0..12 {
        for _ in 0..5 {
            client.keep_alive(&mut world, session);
            world.steps(50);
        }
        let old = client.place;
        world.crash(old);
        world.start(old);
        let new = world.until("a leader", |world| leader_of(world, GROUP));
        world.steps(20);
        client = Client::connect(&mut world, new, 10 + round);
        let request = client.send_attach(&mut world, session.attached.session);
        session = client.bound(&mut world, request);
    }
}

/// A client moves to another leader and closes its session there. The connection to the first leader is still open,
/// and must not keep the session attached. Every turn checks that all attached sessions are open.
#[test]
fn a_session_that_ends_elsewhere_leaves_no_place_behind() {
    let mut world = formed(3, 1);
    let old = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, old, 1);
    let opened = client.open(&mut world);
    world.isolate(old);
    world.steps(150);
    let new = world.until("a successor", |world| leader_of(world, GROUP));
    world.cuts.clear();
    let mut client = Client::connect(&mut world, new, 2);
    let request = client.send_attach(&mut world, opened.attached.session);
    let session = client.bound(&mut world, request);
    client.close_again_and_again(&mut world, session, 1);
    world.until("its end is known everywhere", |world| {
        let open = |place| group(world, place, GROUP).unwrap().sessions;
        (0..3).map(open).all(|open| open == 0).then_some(())
    });
}

const YEAR_NS: u64 = 365 * 24 * 3_600 * 1_000_000_000;

/// The clock of one node jumps by a year between two turns, as after a sleep of its machine. This must not count as
/// log time, and must not cause an election. Later time must count as before.
#[test]
fn a_clock_that_jumps_by_a_year_ends_no_session_and_no_reign() {
    for is_leaders in [true, false] {
        let mut world = formed(3, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let request = client.send_open(&mut world, 2_000);
        client.bound(&mut world, request);
        let term = group(&mut world, leader, GROUP).unwrap().term;
        let jumps = if is_leaders { leader } else { (leader + 1) % 3 };
        world.node(jumps).ahead_ns = YEAR_NS;
        world.steps(150);
        let found = group(&mut world, leader, GROUP).unwrap();
        assert_eq!((found.sessions, found.term), (1, term));
        assert_eq!(leader_of(&mut world, GROUP), Some(leader));
        world.steps(70);
        let left = group(&mut world, leader, GROUP).unwrap().sessions;
        assert_eq!(left, 0, "it is silent for two seconds of log time");
    }
}

/// The data that the cluster keeps about itself is read and changed by other requests.
#[test]
fn a_client_gets_nothing_in_the_clusters_own_group() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    client.group = GroupId::SYSTEM;
    let asked = [
        client.send_open(&mut world, 2_000),
        client.query(&mut world, QueryLevel::Linearizable),
        client.query(&mut world, QueryLevel::Sequential),
    ];
    for request in asked {
        let told = client.wait(&mut world, request);
        assert_matches!(told, Told::Refused(Refusal::BadRequest));
    }
    world.steps(20);
    assert_eq!(group(&mut world, 0, GroupId::SYSTEM).unwrap().sessions, 0);
}

/// The only request that the client sends, less than two seconds apart.
#[derive(Clone, Copy, Debug)]
enum Word {
    Attaches,
    OpensAgain,
    Asks,
    RepeatsCommand,
}

#[test]
fn a_session_lives_as_long_as_its_client_says_anything() {
    use Word::{Asks, Attaches, OpensAgain, RepeatsCommand};
    for word in [Attaches, OpensAgain, Asks, RepeatsCommand] {
        let mut world = formed(3, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let request = client.send_open(&mut world, 2_000);
        let session = client.bound(&mut world, request);
        let request = client.count(&mut world, session, (1, 1), 0);
        client.wait(&mut world, request);
        for _ in 0..4 {
            world.steps(180);
            let request = match word {
                Attaches => client.send_attach(&mut world, session.attached.session),
                OpensAgain => client.send_open(&mut world, 2_000),
                Asks => {
                    let attachment = session.attached.attachment;
                    client.query_of(&mut world, QueryLevel::Causal, attachment)
                }
                RepeatsCommand => client.count(&mut world, session, (1, 1), 0),
            };
            let told = client.wait(&mut world, request);
            assert_matches!(told, Told::Done(_), "{word:?}: {told:?}");
        }
        // The last sign of life is written to the log a quarter of the timeout later.
        world.steps(300);
        let left = group(&mut world, leader, GROUP).unwrap().sessions;
        assert_eq!(left, 0, "{word:?}: the client is silent now");
    }
}

/// A full group must refuse new sessions without writing to its log. Otherwise each refusal would cost all members an
/// entry.
#[test]
fn a_full_group_refuses_sessions_without_an_entry() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    client.fill(&mut world, SESSIONS_MAX);
    let last = |world: &mut _| group(world, 0, GROUP).unwrap().last;
    let before = last(&mut world);
    for _ in 0..100 {
        let request = client.send_open(&mut world, 60_000);
        let told = client.wait(&mut world, request);
        assert_eq!(told, Told::Refused(Refusal::TooManySessions));
    }
    let written = last(&mut world).number() - before.number();
    assert!(
        written < 10,
        "{written} entries, and not only the leader's own"
    );
}

/// No client can attach while the new leader applies its log, and that takes longer than their timeout.
#[test]
fn a_session_outlives_a_long_replay_of_its_leader() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let request = client.send_open(&mut world, 1_000);
    let session = client.bound(&mut world, request);
    for first in (1..600).step_by(30) {
        let sent = (first..first + 30).map(|it| client.count(&mut world, session, (it, first), 0));
        let last = sent.max().unwrap();
        assert_matches!(client.wait(&mut world, last), Told::Done(_));
    }
    (0..3).for_each(|place| world.crash(place));
    crate::machine::slow_down(10_000_000);
    (0..3).for_each(|place| world.start(place));
    let leader = world.until("a leader", |world| leader_of(world, GROUP));
    world.until("it has applied its log", |world| {
        let status = group(world, leader, GROUP)?;
        (status.applied.number() > 600 && status.applied == status.commit).then_some(())
    });
    crate::machine::slow_down(0);
    world.steps(20);
    let sessions = |world: &mut _| group(world, leader, GROUP).unwrap().sessions;
    assert_eq!(sessions(&mut world), 1);
    world.steps(130);
    assert_eq!(sessions(&mut world), 0, "its client never came back");
}
