//! Scripts about connections: which address is dialed, for how long, and when a connection is given up.

use super::*;

/// The server accepts everything and never answers. The client drops the connection, and the session moves.
#[test]
fn a_silent_connection_is_given_up() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    let silent = world.at("n1:1");
    for _ in 0..30 {
        world.pass(100);
    }
    assert_eq!(world.protocol.next_hangup(), Some(silent));
    assert!(
        world
            .dials
            .iter()
            .any(|dialed| dialed == "n2:1" || dialed == "n3:1")
    );
    assert!(
        world
            .protocol
            .last_failure()
            .is_some_and(|text| text.contains("no answer"))
    );
}

#[test]
fn endpoints_are_tried_in_turn_with_growing_pauses() {
    let mut world = World::new();
    world.protocol.open_session(GROUP);
    world.refuse_dial("e1:1");
    for _ in 0..6 {
        world.pass(600);
        let last = world.dials.last().expect("somebody was dialed").clone();
        if world.connections.contains_key(&last) {
            world.refuse_dial(&last);
        }
    }
    assert!(world.dials.iter().any(|dialed| dialed == "e2:1"));
    assert!(world.dials.len() <= 8, "no storm: {:?}", world.dials);
}

/// The followers of a dead leader keep naming it for an election timeout. The session asks the members instead of
/// waiting for the dead one.
#[test]
fn a_hint_to_a_dead_leader_is_not_waited_for() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    world.cut("n1:1");
    let stale = Refusal::NotLeader {
        leader: Some(node(1)),
        term: Term::new(2),
    };
    let first = world.dials.last().expect("a dial").clone();
    world.accept(&first);
    let attach = world.only(&first, FrameKind::Attach);
    world.refuse(&first, &attach, stale);
    let second = if first == "n2:1" { "n3:1" } else { "n2:1" };
    for _ in 0..20 {
        world.pass(10);
        if world.connections.contains_key("n1:1") {
            world.refuse_dial("n1:1");
        }
    }
    world.accept(second);
    let attach = world.only(second, FrameKind::Attach);
    world.attach(second, &attach, 1);
    assert_eq!(world.numbers(second), [1]);
}

/// The host drops all packets. The dial is abandoned, even if the driver has not started it yet.
#[test]
fn a_dial_that_never_ends_is_given_up() {
    let mut world = World::new();
    world.protocol.open_session(GROUP);
    let first = world.at("e1:1");
    for _ in 0..25 {
        world.pass(100);
    }
    assert_eq!(world.protocol.next_hangup(), Some(first));
    world.at("e2:1");
}

/// The first node is blank and says so. The map comes from the second one.
#[test]
fn a_node_without_a_map_is_not_asked_for_ever() {
    let mut world = World::new();
    world.protocol.open_session(GROUP);
    world.accept("e1:1");
    let asked = world.only("e1:1", FrameKind::Map);
    world.refuse("e1:1", &asked, Refusal::NotFormed);
    world.pass(500);
    world.accept("e2:1");
    // The client alternates between the two connections.
    for _ in 0..2 {
        for asked in &world.asked("e1:1") {
            world.refuse("e1:1", asked, Refusal::NotFormed);
        }
        world.pass(500);
    }
    world.give_map("e2:1", Some(1));
    world.accept("n1:1");
    world.only("n1:1", FrameKind::Open);
}

/// The first node is cut off from the others and does not know the group. The second one knows it.
#[test]
fn a_node_whose_map_lacks_a_group_is_not_asked_for_ever() {
    let mut world = World::new();
    world.protocol.open_session(GroupId::new(9));
    world.accept("e1:1");
    let ask_in_vain = |world: &mut World| {
        for asked in &world.asked("e1:1") {
            world.tell_map("e1:1", asked, &map(Some(1)));
        }
        world.pass(200);
    };
    (0..20).for_each(|_| ask_in_vain(&mut world));
    world.accept("e2:1");
    let is_asked = (0..20).any(|_| {
        ask_in_vain(&mut world);
        let asked = world.asked("e2:1");
        asked.iter().any(|asked| asked.kind == FrameKind::Map)
    });
    assert!(is_asked, "the second node");
}

#[test]
fn bytes_that_are_no_frames_end_the_connection() {
    let (mut world, _) = World::with_session();
    let connection = world.at("n1:1");
    world.answer("n1:1", |out| out.extend_from_slice(&[0xff; 40]));
    assert_eq!(world.protocol.next_hangup(), Some(connection));
}

/// The node gets two requests, answers the first, and then hangs while its kernel still accepts bytes. Nothing more is
/// written on this connection. The client must still notice that the second answer is missing.
#[test]
fn a_node_that_hangs_after_one_of_two_answers_is_given_up() {
    let mut world = World::new();
    for _ in 0..2 {
        world.protocol.ask(QUESTION, |out| out.push(b'q'));
    }
    world.accept("e1:1");
    world.give_map("e1:1", Some(1));
    world.accept("n1:1");
    let asked = world.asked("n1:1");
    world.pass(100);
    let head = ResponseHead::default();
    world.answer("n1:1", |out| write_done(out, asked[0].request, head, b"x"));
    assert_eq!(world.news(), ["answer x"]);
    (0..50).for_each(|_| world.pass(100));
    assert!(world.protocol.next_hangup().is_some());
}

/// The same while a session is being opened.
#[test]
fn a_node_that_hangs_before_it_opens_a_session_is_given_up() {
    let mut world = World::new();
    for _ in 0..2 {
        world.protocol.open_session(GROUP);
    }
    world.accept("e1:1");
    world.give_map("e1:1", Some(1));
    world.accept("n1:1");
    let asked = world.asked("n1:1");
    world.pass(100);
    world.refuse("n1:1", &asked[0], Refusal::AttemptTooLow);
    (0..50).for_each(|_| world.pass(100));
    assert!(world.protocol.next_hangup().is_some());
}

/// One address belongs to another cluster, and the other one does not answer. The cluster may still be there.
#[test]
fn strangers_speak_for_the_cluster_only_when_they_are_at_every_address() {
    let mut world = World::new();
    world.protocol.open_session(GROUP);
    world.accept_stranger("e1:1");
    world.pass(600);
    world.refuse_dial("e2:1");
    assert_eq!(world.protocol.stranger(), None);
    for _ in 0..10 {
        world.pass(600);
        for address in ["e1:1", "e2:1"] {
            if world.connections.contains_key(address) {
                world.accept_stranger(address);
            }
        }
    }
    assert_eq!(world.protocol.stranger(), Some(Refusal::OtherCluster));
}

/// The cluster was removed, and another one uses its addresses. The sessions are gone.
#[test]
fn a_session_ends_when_another_cluster_stays_at_every_address() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    world.cut("n1:1");
    world.cut("e1:1");
    let timeout_ms = u64::from(Options::default().session_timeout_ms);
    let mut strange_ms = 0;
    while world.protocol.in_flight(key) > 0 {
        assert!(
            strange_ms < 4 * timeout_ms,
            "{:?}",
            world.protocol.obstacle(key)
        );
        let dialed: Vec<String> = world.connections.keys().cloned().collect();
        for address in dialed {
            world.accept_stranger(&address);
        }
        world.pass(100);
        strange_ms += 100;
    }
    assert!(strange_ms > timeout_ms, "after {strange_ms} ms");
    assert_eq!(world.news(), ["1 Unknown", "lost: another cluster"]);
}

/// After a failover, a shard may get more sessions than it has room for. Their commands may still be in flight.
#[test]
fn a_session_that_finds_no_room_to_attach_lives_on() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    world.cut("n1:1");
    let next = world.dials.last().expect("a dial").clone();
    world.accept(&next);
    let attach = world.only(&next, FrameKind::Attach);
    world.refuse(&next, &attach, Refusal::TooManySessions);
    assert_eq!(world.news(), [""; 0]);
    world.pass(600);
    assert!(!world.dials.is_empty());
    assert_eq!(world.news(), [""; 0]);
}

/// Another node took the place of `n2` and leads. The old one still runs and knows no leader, and the others name `n2`.
#[test]
fn a_node_that_was_replaced_is_left() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    let mut newer = map(None);
    newer.version = Index::new(2);
    newer.nodes[1].address = "new:1".to_owned();
    newer.nodes[1].incarnation = Incarnation::new([9; 16]);
    let mut accepted = BTreeSet::from(["n1:1".to_owned(), "e1:1".to_owned()]);
    for _ in 0..100 {
        world.pass(100);
        for address in world.connections.keys().cloned().collect::<Vec<_>>() {
            if accepted.insert(address.clone()) {
                world.accept(&address);
            }
            let (leader, term) = match address.as_str() {
                "n2:1" => (None, Term::new(1)),
                _ => (Some(node(2)), Term::new(3)),
            };
            for asked in world.asked(&address) {
                if asked.kind == FrameKind::Map {
                    world.tell_map(&address, &asked, &newer);
                } else if asked.kind != FrameKind::KeepAlive {
                    world.refuse(&address, &asked, Refusal::NotLeader { leader, term });
                }
            }
        }
        if accepted.contains("new:1") {
            break;
        }
    }
    assert!(accepted.contains("n2:1") && accepted.contains("new:1"));
    let old = world.at("n2:1");
    assert_eq!(world.protocol.next_hangup(), Some(old));
}

/// Lets the dial of `address` succeed with TLS, and never answers. Returns the time until the client hangs up.
fn ms_until_handshake_is_given_up(world: &mut World, address: &str) -> u64 {
    use margay_tls::issue::{Authority, valid_for};
    use std::io::Write;
    let (_, issued) =
        Authority::create("any", valid_for(core::time::Duration::from_hours(1))).expect("it works");
    let mut file = tempfile::NamedTempFile::new().expect("it works");
    write!(file, "{}{}", issued.certificate_pem, issued.key_pem).expect("it works");
    let tls = crate::tls::Tls::new(file.path(), file.path(), file.path()).expect("it works");
    world.protocol.use_tls(&tls);
    let slow = world.at(address);
    world.protocol.on_connected(slow, world.now_ns);
    let mut is_hung_up = || {
        world.pass(100);
        core::iter::from_fn(|| world.protocol.next_hangup()).any(|it| it == slow)
    };
    100 * (1..200).find(|_| is_hung_up()).expect("it is given up")
}

/// A node that a crowd of clients has reached at once takes long to answer each handshake.
#[test]
fn a_slow_handshake_with_a_shard_is_not_started_over() {
    let mut world = World::new();
    world.protocol.open_session(GROUP);
    world.accept("e1:1");
    world.give_map("e1:1", Some(1));
    assert_eq!(ms_until_handshake_is_given_up(&mut world, "n1:1"), 10_000);
}

/// There must be time for another attempt before the session expires.
#[test]
fn an_open_session_waits_for_a_handshake_only_as_its_timeout_allows() {
    for (session_timeout_ms, waited_ms) in [(5_000, 2_000), (15_000, 6_000), (60_000, 10_000)] {
        let options = Options {
            session_timeout_ms,
            ..Options::default()
        };
        let (mut world, _, open) = World::opening(options);
        world.attach("n1:1", &open, 1);
        world.cut("n1:1");
        let next = world.dials.last().expect("a dial").clone();
        assert_eq!(ms_until_handshake_is_given_up(&mut world, &next), waited_ms);
    }
}
