//! Scripts about what the client knows when there is no answer, and about unusual values from the application.

use super::*;
use core::assert_matches;

#[test]
fn of_a_lost_session_only_what_was_sent_is_unknown() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    world.submit(key, b"b");
    let sent = world.asked("n1:1");
    world.cut("n1:1");
    world.submit(key, b"never sent");
    world.accept("n2:1");
    let attach = world.only("n2:1", FrameKind::Attach);
    world.refuse("n2:1", &attach, Refusal::SessionExpired);
    assert_eq!(sent.len(), 2);
    let lost = format!("lost: {}", Refusal::SessionExpired);
    let response = ["1 Unknown", "2 Unknown", "3 Refused(SessionExpired)", &lost];
    assert_eq!(world.news(), response);
}

#[test]
fn a_query_that_is_too_large_is_refused_and_the_others_are_asked() {
    let (mut world, key) = World::with_session();
    let question = Question {
        session: Some(key),
        ..QUESTION
    };
    let bytes_max = Options::default().command_bytes_max;
    for bytes in [bytes_max + 1, 5 << 20] {
        world
            .protocol
            .ask(question, |out| out.resize(out.len() + bytes, 7));
    }
    let news = world.news();
    assert_eq!(news.len(), 2);
    assert!(
        news.iter()
            .all(|response| response.contains("CommandTooLarge")),
        "{news:?}"
    );
    world
        .protocol
        .ask(question, |out| out.resize(out.len() + bytes_max, 7));
    assert_eq!(world.asked("n1:1").len(), 1, "the largest that may be");
}

const QUERIES: usize = 4_000;

/// A leader gets thousands of queries with a deadline in `time_ms`. Returns the deadline.
fn with_queries(time_ms: u64) -> (World, u64) {
    let mut world = World::new();
    world.protocol.refresh_map();
    world.accept("e1:1");
    world.give_map("e1:1", Some(1));
    let end_ns = world.now_ns + time_ms * MS;
    let question = Question {
        deadline_ns: end_ns,
        ..QUESTION
    };
    for _ in 0..QUERIES {
        world.protocol.ask(question, |out| out.push(b'q'));
    }
    world.accept("n1:1");
    (world, end_ns)
}

/// Look at how often the driver wakes up: all queries wait for the same thing.
#[test]
fn thousands_of_queries_that_are_refused_for_now_wake_a_driver_a_few_times() {
    let (mut world, end_ns) = with_queries(1_000);
    let mut wakes = 0;
    while world.now_ns < end_ns {
        for asked in world.asked("n1:1") {
            if asked.kind == FrameKind::Query {
                let busy = Refusal::Overloaded { retry_after_ms: 50 };
                world.refuse("n1:1", &asked, busy);
            }
        }
        world.now_ns = world.protocol.due_ns().max(world.now_ns + 1);
        world.protocol.on_time(world.now_ns);
        wakes += 1;
    }
    assert!(wakes < 400, "{wakes} times");
    assert_eq!(world.news().len(), QUERIES, "all are given up in time");
}

/// The same when the connection is lost and no node can be reached.
#[test]
fn thousands_of_queries_without_a_connection_end_in_time() {
    let (mut world, end_ns) = with_queries(5_000);
    let lost = ["n1:1", "e1:1"].map(|address| world.at(address));
    for connection in lost {
        world.protocol.on_closed(connection, world.now_ns, "lost");
    }
    let mut wakes = 0;
    while world.now_ns < end_ns {
        while let Some(dial) = world.protocol.next_dial() {
            let now_ns = world.now_ns;
            world.protocol.on_closed(dial.connection, now_ns, "refused");
        }
        world.now_ns = world.protocol.due_ns().max(world.now_ns + 1);
        world.protocol.on_time(world.now_ns);
        wakes += 1;
    }
    assert!(wakes < 1_000, "{wakes} times");
    assert_eq!(world.news().len(), QUERIES, "all are given up in time");
}

/// The client must accept any value from an application. No number may stop it.
#[test]
fn options_that_make_no_sense_end_no_client() {
    for (least, most) in [(0, 0), (u64::MAX, 0), (0, u64::MAX), (u64::MAX, u64::MAX)] {
        let options = Options {
            session_timeout_ms: u32::try_from(most & 0xffff_ffff).expect("it has 32 bits"),
            connections_per_shard: 0,
            silence_ns: least,
            retry_ns_min: least,
            retry_ns_max: most,
            session_bytes_max: 0,
            command_bytes_max: usize::MAX,
            read_from: ReadFrom::Any,
        };
        let mut world = World::with_options(options);
        let key = world.protocol.open_session(GROUP);
        world.accept("e1:1");
        world.give_map("e1:1", Some(1));
        world.accept("n1:1");
        let open = world.only("n1:1", FrameKind::Open);
        world.attach("n1:1", &open, 1);
        let huge = vec![7; 2 << 20];
        let submitted = world
            .protocol
            .submit(key, ADD, u64::MAX, |out| out.extend_from_slice(&huge));
        assert_matches!(submitted, Err(SubmitError::TooLarge { .. }));
        world
            .protocol
            .ask(QUESTION, |out| out.extend_from_slice(&huge));
        world.submit(key, b"a");
        world.cut("n1:1");
        for _ in 0..20 {
            world.pass(1);
        }
        assert!(world.protocol.due_ns() > world.now_ns, "it rests");
    }
}

/// After a process was stopped, its connections still work, and bytes that arrived meanwhile are unread.
#[test]
fn whoever_did_not_look_for_long_hangs_up_on_nobody() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    let asked = world.asked("n1:1");
    world.pass(60_000);
    assert_eq!(world.protocol.next_hangup(), None);
    world.apply("n1:1", &asked[0]);
    assert_eq!(world.news(), ["1 done a"]);
}

#[test]
fn a_group_with_too_many_sessions_refuses_the_next_one_at_once() {
    let (mut world, key, open) = World::opening(Options::default());
    world.refuse("n1:1", &open, Refusal::TooManySessions);
    let refused = Completion::NotOpened {
        session: key,
        refusal: Refusal::TooManySessions,
    };
    assert_eq!(world.protocol.next_completion(), Some(refused));
}

/// The group keeps answering that it is not ready, and the caller no longer wants the session.
#[test]
fn an_opening_that_was_given_up_on_its_way_is_not_begun_again() {
    let (mut world, key, open) = World::opening(Options::default());
    world.protocol.close_session(key);
    world.refuse("n1:1", &open, Refusal::NotReady { retry_after_ms: 5 });
    world.pass(1_000);
    assert_eq!(world.news(), ["closed"]);
    assert!(
        world
            .asked("n1:1")
            .iter()
            .all(|it| it.kind != FrameKind::Open)
    );
}

#[test]
fn what_keeps_a_session_back_is_told_as_long_as_it_does() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    let asked = world.asked("n1:1");
    let full = Refusal::NoSpace { retry_after_ms: 5 };
    world.refuse("n1:1", &asked[0], full);
    assert_eq!(world.protocol.obstacle(key), Some(full.to_string()));
    world.pass(100);
    let asked = world.asked("n1:1");
    world.apply("n1:1", &asked[0]);
    assert_eq!(world.protocol.obstacle(key), None);
    world.cut("n1:1");
    assert!(world.protocol.obstacle(key).is_some());
    world.accept("n2:1");
    assert_eq!(world.protocol.obstacle(key), None, "it is of yesterday");
}

/// A leader may have a command of which one sending is not answered.
#[test]
fn a_command_is_given_up_for_space_only_if_each_sending_was_refused() {
    let full = Refusal::NoSpace { retry_after_ms: 5 };
    for (is_sent_twice, outcome) in [(false, Some(full)), (true, None)] {
        let (mut world, key) = World::with_session();
        let sequence = SequenceNumber::new(world.submit(key, b"a"));
        if is_sent_twice {
            world.protocol.repeat_in_flight(key);
        }
        let asked = world.asked("n1:1");
        world.refuse("n1:1", asked.last().expect("it was sent"), full);
        assert_eq!(world.protocol.obstacle(key), Some(full.to_string()));
        assert_eq!(world.protocol.give_up_for_space(key, sequence), outcome);
    }
}

/// A process slept for longer than its session lived. Everything that it sent afterwards was refused before it could
/// have an effect.
#[test]
fn what_was_refused_each_time_it_was_sent_was_not_applied() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    world.submit(key, b"b");
    let asked = world.asked("n1:1");
    world.refuse("n1:1", &asked[0], Refusal::UnknownAttachment);
    world.refuse("n1:1", &asked[1], Refusal::UnknownAttachment);
    let attach = world.only("n1:1", FrameKind::Attach);
    world.refuse("n1:1", &attach, Refusal::SessionExpired);
    let expired = Refusal::SessionExpired;
    let news = world.news();
    assert_eq!(
        news[..2],
        [
            format!("1 Refused({expired:?})"),
            format!("2 Refused({expired:?})")
        ]
    );
}
