//! Scripts in which the network, the leader or the caller's patience fails at a bad moment: what the caller is told,
//! and how the client recovers.

use super::*;
use crate::calls::fate::Fate;
use core::assert_matches;

fn head(index: u64) -> ResponseHead {
    ResponseHead {
        term: Term::new(2),
        index: Index::new(index),
        events: 0,
    }
}

/// The next dialed node accepts the connection, and receives the attach request of the session.
fn attach_elsewhere(world: &mut World) -> (String, Asked) {
    let next = world.dials.last().expect("a dial").clone();
    world.accept(&next);
    let attach = world.only(&next, FrameKind::Attach);
    (next, attach)
}

/// The command was applied at index 101. Its output is large and much waits for this client, so
/// The shard's `exit::postponed` writes `NotReady` instead. Before the client asks again, the network fails for
/// longer than the session lives.
#[test]
fn an_applied_command_whose_output_had_to_wait_is_not_safe_to_do_again() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"pay 100");
    let asked = world.only("n1:1", FrameKind::Command);
    let waits = Refusal::NotReady { retry_after_ms: 20 };
    world.answer("n1:1", |out| {
        write_refusal(out, asked.request, head(101), &waits)
    });
    world.cut("n1:1");
    let (next, attach) = attach_elsewhere(&mut world);
    world.refuse(&next, &attach, Refusal::SessionExpired);
    let Some(Completion::Command { index, outcome, .. }) = world.protocol.next_completion() else {
        panic!("the command ends first");
    };
    let fate = Fate::of(index, outcome);
    assert_matches!(
        fate,
        Fate::Unknown(_),
        "it was applied, and its program is told `{fate:?}`: safe to do again"
    );
}

/// The leader is gone, and the session asks the next one to attach it. The program cancels its command now. Other
/// sessions use the same connection.
#[test]
fn a_command_that_is_given_up_while_its_session_moves_does_not_cost_the_session() {
    let (mut world, key) = World::with_session();
    let sequence = SequenceNumber::new(world.submit(key, b"a"));
    world.asked("n1:1");
    world.cut("n1:1");
    let (next, attach) = attach_elsewhere(&mut world);
    world.protocol.give_up(key, sequence);
    world.attach(&next, &attach, 1);
    let (mut words_of_session, mut answered) = (0, 0);
    for _ in 0..600 {
        world.pass(100);
        world.protocol.ask(QUESTION, |out| out.push(b'q'));
        assert!(
            world.connections.contains_key(&next),
            "the connection is in use"
        );
        for asked in world.asked(&next) {
            if asked.kind == FrameKind::Query {
                answered += 1;
                world.answer(&next, |out| write_done(out, asked.request, head(101), b"x"));
            } else if asked.kind != FrameKind::Map {
                words_of_session += 1;
            }
        }
    }
    // The other nodes of this script are silent, and are given up.
    let used = world.at(&next);
    assert!(std::iter::from_fn(|| world.protocol.next_hangup()).all(|it| it != used));
    assert!(
        words_of_session > 0,
        "in a minute the leader answered {answered} queries on that connection, and heard nothing of the session: it \
         expired long ago; bound: {}",
        world.protocol.is_bound(key)
    );
}

/// The answer to an open request is lost with the network, which returns after the session has expired. The session
/// never had a command, and the caller still has time.
#[test]
fn an_opening_whose_answer_was_lost_for_long_opens_the_next_session() {
    let (mut world, key, _) = World::opening(Options::default());
    world.cut("n1:1");
    let next = world.dials.last().expect("a dial").clone();
    world.accept(&next);
    let open = world.only(&next, FrameKind::Open);
    world.refuse(&next, &open, Refusal::SessionExpired);
    let news = world.news();
    assert_eq!(news, [""; 0], "{key:?}");
    world.pass(1_000);
    let again = world.only(&next, FrameKind::Open);
    assert_eq!(wire::open(&again.body).expect("an open").attempt, 2);
}

/// A keyspace is created while a map is on its way. A call that asks for a map afterwards must not get the old one.
#[test]
fn a_map_that_is_asked_for_now_is_not_the_one_that_was_asked_for_before() {
    let mut world = World::new();
    world.protocol.refresh_map();
    world.accept("e1:1");
    let before = world.only("e1:1", FrameKind::Map);
    // The node has answered, and the answer is on its way. The keyspace is created now, and its creator gets the
    // confirmation.
    world.protocol.refresh_map();
    world.tell_map("e1:1", &before, &map(Some(1)));
    assert!(
        world.protocol.is_map_wanted(),
        "the map was made before it was asked for"
    );
}

/// One of three nodes is down for a minute. A program reads from followers a hundred times per second.
#[test]
fn a_dead_member_does_not_make_every_reader_ask_for_the_map_all_the_time() {
    let mut world = World::with_options(Options {
        read_from: ReadFrom::Followers,
        ..Options::default()
    });
    world.protocol.ask(QUESTION, |out| out.push(b'q'));
    world.accept("e1:1");
    world.give_map("e1:1", Some(1));
    world.accept("n2:1");
    let (mut maps, mut dials) = (0, 0);
    for _ in 0..6_000 {
        world.pass(10);
        if world.now_ns.is_multiple_of(10 * MS) {
            world.protocol.ask(QUESTION, |out| out.push(b'q'));
        }
        world.collect_dials();
        if world.connections.contains_key("n3:1") {
            dials += 1;
            world.refuse_dial("n3:1");
        }
        for address in ["e1:1", "n2:1"] {
            for asked in world.asked(address) {
                if asked.kind == FrameKind::Map {
                    maps += 1;
                    world.tell_map(address, &asked, &map(Some(1)));
                } else if asked.kind == FrameKind::Query {
                    world.answer(address, |out| {
                        write_done(out, asked.request, head(101), b"x")
                    });
                }
            }
        }
        world.news();
    }
    assert!(maps < 60, "{maps} maps and {dials} dials in a minute");
}

/// A program wants its session to end one second after the program dies. The leader's machine loses power. The next
/// leader is elected half a second later, and counts the timeout from then on.
#[test]
fn a_silent_connection_is_given_up_before_the_session_can_end() {
    let (mut world, key, open) = World::opening(Options {
        session_timeout_ms: 1_000,
        ..Options::default()
    });
    world.attach("n1:1", &open, 1);
    // Keep-alives are answered for some time.
    for _ in 0..500 {
        world.pass(10);
        for asked in world.asked("n1:1") {
            world.answer("n1:1", |out| {
                write_detached(out, asked.request, core::iter::empty())
            });
        }
    }
    let dead_ns = world.now_ns;
    while world.protocol.next_hangup().is_none() {
        world.pass(10);
        world.asked_if_there("n1:1");
    }
    let noticed_ms = (world.now_ns - dead_ns) / MS;
    assert!(
        noticed_ms < 1_500,
        "{key:?} looks for the next leader {noticed_ms} ms after the death of the first; it expired at 1,500 ms"
    );
}

/// Shard 0 of a node hangs, and the other shards work. So queries on the connection are answered, but the map request
/// is not. Another node is connected and works.
#[test]
fn a_map_that_does_not_come_is_asked_for_elsewhere() {
    let (mut world, _) = World::with_session();
    for _ in 0..20 {
        // The node that gets the request hangs. The other one works.
        world.protocol.refresh_map();
        let hung = ["e1:1", "n1:1"].into_iter().find(|address| {
            world
                .asked(address)
                .iter()
                .any(|it| it.kind == FrameKind::Map)
        });
        let Some(hung) = hung else { continue };
        let other = if hung == "e1:1" { "n1:1" } else { "e1:1" };
        let mut is_asked_elsewhere = false;
        for _ in 0..600 {
            world.pass(100);
            for address in [hung, other] {
                for asked in world.asked(address) {
                    is_asked_elsewhere |= address == other && asked.kind == FrameKind::Map;
                }
            }
            // Something arrives, but not the map.
            world.answer(hung, |out| {
                write_detached(out, 5 << 61, core::iter::empty())
            });
            world.answer(other, |out| {
                write_detached(out, 5 << 61, core::iter::empty())
            });
        }
        assert!(
            is_asked_elsewhere,
            "for a minute {hung} did not say its map, and {other} was not asked"
        );
        return;
    }
    panic!("nobody was asked for the map");
}

/// The connection breaks each time the session's command arrives: because of a proxy, because the command crashes the
/// node, or because this client cannot read the answer. The leader answers the hello, attaches the session, and the
/// connection breaks again.
#[test]
fn a_connection_that_breaks_each_time_is_not_made_again_sixty_times_a_second() {
    let (mut world, key) = World::with_session();
    world.submit(key, &[7; 1_000]);
    world.asked("n1:1");
    world.cut("n1:1");
    let (mut dials, mut sendings) = (0, 0);
    for _ in 0..10_000 {
        world.pass(1);
        for address in ["n1:1", "n2:1", "n3:1"] {
            if !world.connections.contains_key(address) {
                continue;
            }
            let connection = world.at(address);
            if !world.greeted.contains(&connection) {
                world.greeted.insert(connection);
                dials += i32::from(address == "n1:1");
                world.accept(address);
            }
            for asked in world.asked(address) {
                if asked.kind == FrameKind::Attach && address == "n1:1" {
                    world.attach(address, &asked, 1);
                } else if asked.kind == FrameKind::Attach {
                    let (leader, term) = (Some(node(1)), Term::new(2));
                    world.refuse(address, &asked, Refusal::NotLeader { leader, term });
                } else if asked.kind == FrameKind::Map {
                    world.tell_map(address, &asked, &map(Some(1)));
                }
            }
            if address == "n1:1" && !world.asked(address).is_empty() {
                sendings += 1;
                world.cut(address);
            }
        }
        for asked in world.asked("e1:1") {
            world.tell_map("e1:1", &asked, &map(Some(1)));
        }
    }
    assert!(
        sendings < 200,
        "in ten seconds {dials} connections to the leader, and the command left {sendings} times"
    );
}

impl World {
    /// The number of frames sent to an address; 0 if its connection is gone.
    fn asked_if_there(&mut self, address: &str) -> usize {
        match self.connections.contains_key(address) {
            true => self.asked(address).len(),
            false => 0,
        }
    }
}
