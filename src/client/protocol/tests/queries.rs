//! Scripts about queries: which node is asked, what the request contains, and when a query is abandoned.

use super::*;

/// A client that has the map, with the first node as leader, and asks a query without a session.
fn asking(read_from: ReadFrom) -> World {
    let mut world = World::with_options(Options {
        read_from,
        ..Options::default()
    });
    world.protocol.ask(QUESTION, |out| out.push(b'q'));
    world.accept("e1:1");
    world.give_map("e1:1", Some(1));
    world
}

#[test]
fn a_query_carries_what_its_session_has_seen_and_is_asked_again_elsewhere() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    let asked = world.asked("n1:1");
    world.apply("n1:1", &asked[0]);
    let question = Question {
        session: Some(key),
        group: GROUP,
        operation: ADD,
        level: QueryLevel::Linearizable,
        deadline_ns: u64::MAX,
    };
    world.protocol.ask(question, |out| out.push(b'q'));
    let query = world.only("n1:1", FrameKind::Query);
    let read = wire::query(&query.body).expect("a query");
    assert_eq!(
        (read.seen, read.issued),
        (Index::new(101), SequenceNumber::new(1))
    );
    let hint = Refusal::NotLeader {
        leader: Some(node(2)),
        term: Term::new(3),
    };
    world.refuse("n1:1", &query, hint);
    world.accept("n2:1");
    let attach = world.only("n2:1", FrameKind::Attach);
    world.attach("n2:1", &attach, 2);
    let query = world.only("n2:1", FrameKind::Query);
    let head = ResponseHead {
        term: Term::new(3),
        index: Index::new(140),
        events: 0,
    };
    world.answer("n2:1", |out| write_done(out, query.request, head, b"x"));
    assert_eq!(world.news(), ["1 done a", "answer x"]);
    assert_eq!(world.protocol.seen(key), Some(Index::new(140)));
}

/// The server answers the query at once, while the command waits for the receivers of its events.
#[test]
fn a_query_completes_after_an_earlier_linearizable_command() {
    let (mut world, key) = World::with_session();
    let submitted = world
        .protocol
        .submit_linearizable(key, ADD, u64::MAX, |out| out.push(b'a'));
    submitted.expect("there is room");
    let command = world.only("n1:1", FrameKind::Command);
    let question = Question {
        session: Some(key),
        level: QueryLevel::Sequential,
        ..QUESTION
    };
    world.protocol.ask(question, |out| out.push(b'q'));
    let query = world.only("n1:1", FrameKind::Query);
    let head = ResponseHead {
        term: Term::new(1),
        index: Index::new(101),
        events: 0,
    };
    world.answer("n1:1", |out| write_done(out, query.request, head, b"x"));
    assert!(world.news().is_empty());
    world.apply("n1:1", &command);
    assert_eq!(world.news(), ["1 done a", "answer x"]);
}

#[test]
fn an_answer_is_handed_over_when_the_one_before_it_times_out() {
    let (mut world, key) = World::with_session();
    let submitted = world
        .protocol
        .submit_linearizable(key, ADD, u64::MAX, |out| out.push(b'a'));
    submitted.expect("there is room");
    world.only("n1:1", FrameKind::Command);
    let soon_ns = world.now_ns + 10 * MS;
    for (level, deadline_ns) in [
        (QueryLevel::Sequential, soon_ns),
        (QueryLevel::Causal, u64::MAX),
    ] {
        let question = Question {
            session: Some(key),
            level,
            deadline_ns,
            ..QUESTION
        };
        world.protocol.ask(question, |out| out.push(b'q'));
        let request = world.only("n1:1", FrameKind::Query).request;
        let head = ResponseHead::default();
        world.answer("n1:1", |out| write_done(out, request, head, b"x"));
    }
    assert!(world.news().is_empty());
    world.pass(10);
    assert_eq!(world.news()[1..], ["answer x"]);
}

/// Members that cannot be reached or cannot answer are skipped.
#[test]
fn queries_outside_of_a_session_are_asked_of_followers_in_turn() {
    let mut world = asking(ReadFrom::Followers);
    world.collect_dials();
    assert!(!world.dials.contains(&"n1:1".to_owned()), "it leads");
    world.accept("n3:1");
    let query = world.only("n3:1", FrameKind::Query);
    let read = wire::query(&query.body).expect("a query");
    assert_eq!(read.attachment, Attachment::NONE);
    let not_ready = Refusal::NotReady { retry_after_ms: 20 };
    world.refuse("n3:1", &query, not_ready);
    world.accept("n2:1");
    world.pass(100);
    let query = world.only("n2:1", FrameKind::Query);
    world.answer("n2:1", |out| {
        write_done(out, query.request, ResponseHead::default(), b"x")
    });
    assert_eq!(world.news(), ["answer x"]);
}

/// The machine of one follower has stopped, and the other follower cannot be reached.
#[test]
fn the_leader_answers_where_no_follower_can() {
    let mut world = asking(ReadFrom::Followers);
    world.accept("n3:1");
    world.refuse_dial("n2:1");
    let query = world.only("n3:1", FrameKind::Query);
    world.refuse("n3:1", &query, Refusal::StoppedMachine);
    while !world.connections.contains_key("n1:1") {
        world.pass(5);
        if world.connections.contains_key("n2:1") {
            world.refuse_dial("n2:1");
        }
        for query in world.asked("n3:1") {
            world.refuse("n3:1", &query, Refusal::StoppedMachine);
        }
    }
    world.accept("n1:1");
    world.pass(200);
    let query = world.only("n1:1", FrameKind::Query);
    let head = ResponseHead::default();
    world.answer("n1:1", |out| write_done(out, query.request, head, b"x"));
    assert_eq!(world.news(), ["answer x"]);
}

/// Both followers always answer that they are not ready.
#[test]
fn the_leader_has_its_turn_when_all_followers_refuse() {
    let mut world = asking(ReadFrom::Followers);
    let (mut refused, followers) = (0, ["n2:1", "n3:1"]);
    followers.iter().for_each(|node| world.accept(node));
    while !world.connections.contains_key("n1:1") {
        world.pass(10);
        for node in followers {
            for query in world.asked(node) {
                let not_ready = Refusal::NotReady { retry_after_ms: 1 };
                world.refuse(node, &query, not_ready);
                refused += 1;
            }
        }
        assert!(refused < 10, "they are asked again and again");
    }
}

/// A program asks one query after the other, and waits for each answer.
#[test]
fn each_member_has_its_turn_to_answer() {
    let nodes = ["n1:1", "n2:1", "n3:1"];
    for (read_from, answering) in [
        (ReadFrom::Any, &nodes[..]),
        (ReadFrom::Followers, &nodes[1..]),
    ] {
        let mut world = asking(read_from);
        answering.iter().for_each(|node| world.accept(node));
        let mut answered = std::collections::BTreeMap::new();
        for turn in 0..=12 {
            for node in answering {
                for query in world.asked(node) {
                    *answered.entry(node).or_insert(0) += i32::from(turn > 0);
                    let head = ResponseHead::default();
                    world.answer(node, |out| write_done(out, query.request, head, b"x"));
                }
            }
            assert_eq!(world.news(), ["answer x"]);
            world.protocol.ask(QUESTION, |_| {});
        }
        let each = 12 / i32::try_from(answering.len()).expect("few");
        assert!(
            answered.values().all(|count| *count == each),
            "{answered:?}"
        );
    }
}

#[test]
fn a_query_whose_deadline_passes_is_given_up() {
    let (mut world, _) = World::with_session();
    let question = Question {
        session: None,
        group: GROUP,
        operation: ADD,
        level: QueryLevel::Linearizable,
        deadline_ns: world.now_ns + 50 * MS,
    };
    let key = world.protocol.ask(question, |_| {});
    let query = world.only("n1:1", FrameKind::Query);
    world.pass(50);
    assert_eq!(
        world.protocol.next_completion(),
        Some(Completion::QueryTimedOut { query: key })
    );
    world.answer("n1:1", |out| {
        write_done(out, query.request, ResponseHead::default(), b"x")
    });
    assert_eq!(world.news(), [""; 0]);
}

/// An abandoned query is answered after its slot was reused by hundreds of others. None of them may take that answer
/// for its own.
#[test]
fn a_late_answer_is_nobody_elses_however_many_queries_came_since() {
    let (mut world, _) = World::with_session();
    let ask = |world: &mut World, deadline_ns| {
        let question = Question {
            session: None,
            group: GROUP,
            operation: ADD,
            level: QueryLevel::Linearizable,
            deadline_ns,
        };
        world.protocol.ask(question, |_| {});
        world.only("n1:1", FrameKind::Query)
    };
    let done = |world: &mut World, query: &Asked, output: &[u8]| {
        let head = ResponseHead::default();
        world.answer("n1:1", |out| write_done(out, query.request, head, output));
    };
    let deadline_ns = world.now_ns + 50 * MS;
    let late = ask(&mut world, deadline_ns);
    world.pass(50);
    assert_eq!(world.news().len(), 1, "it is given up");
    for _ in 0..600 {
        let query = ask(&mut world, u64::MAX);
        done(&mut world, &late, b"late");
        assert_eq!(world.news(), [""; 0]);
        done(&mut world, &query, b"own");
        assert_eq!(world.news(), ["answer own"]);
    }
}

/// The map does not contain the group. The client asks for a newer map at intervals, each time at another node,
/// including addresses without a connection. Meanwhile callers that want a map get the present one.
#[test]
fn a_query_to_an_unknown_group_asks_for_a_map_now_and_then() {
    let (mut world, _) = World::with_session();
    let question = Question {
        group: GroupId::new(9),
        ..QUESTION
    };
    world.protocol.ask(question, |_| {});
    for (address, dialed) in [
        ("e1:1", Some("e2:1")),
        ("n1:1", None),
        ("e2:1", None),
        ("e1:1", None),
    ] {
        world.give_map(address, Some(1));
        assert!(!world.protocol.is_map_wanted());
        let asked = ["e1:1", "n1:1"].map(|address| world.asked(address).len());
        assert_eq!(asked, [0, 0], "after {address} has answered");
        world.pass(150);
        if let Some(dialed) = dialed {
            world.accept(dialed);
        }
    }
}

/// Otherwise it could never be answered in a session that keeps its window full.
#[test]
fn a_repeated_query_does_not_wait_for_commands_that_came_after_it() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"before");
    world.asked("n1:1");
    let question = Question {
        session: Some(key),
        ..QUESTION
    };
    world.protocol.ask(question, |_| {});
    let query = world.only("n1:1", FrameKind::Query);
    world.refuse("n1:1", &query, Refusal::NotReady { retry_after_ms: 10 });
    world.submit(key, b"after");
    world.asked("n1:1");
    world.pass(100);
    let again = world.only("n1:1", FrameKind::Query);
    let issued = wire::query(&again.body).expect("a query").issued;
    assert_eq!(issued, SequenceNumber::new(1));
}

#[test]
fn a_token_covers_what_a_query_without_a_session_has_seen() {
    let mut world = asking(ReadFrom::Leader);
    world.accept("n1:1");
    let request = world.only("n1:1", FrameKind::Query).request;
    let head = ResponseHead {
        index: Index::new(140),
        ..ResponseHead::default()
    };
    world.answer("n1:1", |out| write_done(out, request, head, b"x"));
    assert_eq!(world.protocol.positions()[&GROUP], (0, head.index));
}

#[test]
fn a_later_recovery_replaces_a_position_even_if_its_number_is_lower() {
    let mut world = asking(ReadFrom::Leader);
    let (first, second) = (0x9000_0000, 0x8000_0001);
    world.protocol.at_least(GROUP, first, Index::new(900));
    world.protocol.at_least(GROUP, second, Index::new(20));
    world.protocol.at_least(GROUP, first, Index::new(950));
    assert_eq!(world.protocol.positions()[&GROUP], (second, Index::new(20)));
    assert_eq!(
        world.protocol.token_floor(GROUP, Some(second)),
        Index::new(20)
    );
}

#[test]
fn a_late_answer_of_the_last_leader_does_not_take_a_session_back() {
    let (mut world, key) = World::with_session();
    let question = Question {
        session: Some(key),
        level: QueryLevel::Sequential,
        ..QUESTION
    };
    let [late, refused] = [(); 2].map(|()| {
        world.protocol.ask(question, |out| out.push(b'q'));
        world.only("n1:1", FrameKind::Query)
    });
    let (leader, term) = (Some(node(2)), Term::new(3));
    world.refuse("n1:1", &refused, Refusal::NotLeader { leader, term });
    world.accept("n2:1");
    let attach = world.only("n2:1", FrameKind::Attach);
    world.attach("n2:1", &attach, 1);
    let repeated = world.only("n2:1", FrameKind::Query);
    for (address, asked, index) in [("n2:1", repeated, 140), ("n1:1", late, 120)] {
        let head = ResponseHead {
            index: Index::new(index),
            ..ResponseHead::default()
        };
        world.answer(address, |out| write_done(out, asked.request, head, b"x"));
    }
    assert_eq!(world.news(), ["answer x"]);
    let again = world.only("n2:1", FrameKind::Query);
    let again = wire::query(&again.body).expect("a query");
    assert_eq!(again.seen, Index::new(140));
}
