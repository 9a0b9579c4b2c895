//! Sessions read and listen at followers, and go on elsewhere when those fail them. Tokens and bounds on staleness.

use crate::caller::{Caller, node, reading_at, roles};
use crate::client::{Client, GROUP, formed};
use crate::machine::{Tell, break_at};
use crate::program::Program;
use crate::timeouts::core;
use crate::world::World;
use margay_client::QueryLevel::{BoundedLinearizable, Causal, Linearizable, Sequential};
use margay_client::{ReadAt, Strategy};
use margay_engine::limits::READER_LAG_ENTRIES_MAX;
use margay_machine::Encode;
use margay_raft::message::{Heartbeat, Message};
use margay_raft::{AppendEntries, Position};
use margay_types::{Index, OperationId};
use margay_wire::admin::{GroupTransfer, Intent};
use margay_wire::client::Identity;
use margay_wire::peer::{AppendHead, Envelope, MessagesWriter, messages};
use margay_wire::{FrameKind, Splitter};
use std::time::Duration;

const TELL: u16 = 3;

/// The number of frames of a kind that a node has sent to clients.
fn sent(world: &World, place: usize, kind: FrameKind) -> usize {
    let count = |bytes: &Vec<u8>| {
        let mut splitter = Splitter::default();
        splitter
            .split(bytes)
            .flatten()
            .filter(|it| it.kind == kind)
            .count()
    };
    let own = world.answers.iter().filter(|((at, _), _)| *at == place);
    own.map(|(_, bytes)| count(bytes)).sum()
}

fn overheard_heartbeat(world: &mut World, place: usize) -> Option<(Envelope, Heartbeat)> {
    let mut found = None;
    for (_, _, bytes) in world.overheard.take()?.iter().filter(|it| it.1 == place) {
        let mut splitter = Splitter::default();
        let frames = splitter.split(bytes).flatten();
        for frame in frames.filter(|it| it.kind == FrameKind::PeerMessages) {
            for (envelope, message) in messages(frame.body).flatten() {
                if let (GROUP, Message::Heartbeat(heartbeat)) = (envelope.group, message) {
                    found = Some((envelope, heartbeat));
                }
            }
        }
    }
    found
}

fn writer(world: &mut World) -> Caller {
    Caller::open(world, Program::numbered(9, 60_000), Strategy::default())
}

#[test]
fn a_follower_answers_and_sends_events_without_waiting_for_a_heartbeat() {
    let mut world = formed(3, 1);
    let [leader, ..] = roles(&mut world);
    let mut caller = Caller::open(
        &mut world,
        Program::new(5_000),
        reading_at(ReadAt::Follower),
    );
    let first = caller.ask(Sequential);
    assert_eq!(caller.counted(&mut world, first), 0);
    let place = usize::from(
        caller
            .reads_at()
            .expect("the first query has waited")
            .number(),
    ) - 1;
    assert_ne!(place, leader);
    // Heartbeats come each six ticks, and this goes through all their phases.
    for round in 1..=7 {
        caller.count(&mut world);
        let (answers, query) = (
            sent(&world, place, FrameKind::Response),
            caller.ask(Sequential),
        );
        assert!(caller.until(&mut world, |it| it.has_answer(query)) <= 1);
        assert_eq!(caller.counted(&mut world, query), round);
        assert!(sent(&world, place, FrameKind::Response) > answers);
        caller.call(&mut world, TELL, &Tell(1, None));
        assert!(caller.until(&mut world, |it| it.events.last() == Some(&round)) <= 1);
    }
    assert_eq!(sent(&world, place, FrameKind::Event), 7);
    assert_eq!(sent(&world, leader, FrameKind::Event), 0);
}

#[test]
fn a_linearizable_read_at_a_follower_sees_what_another_session_has_completed() {
    let mut world = formed(3, 1);
    let [leader, follower, _] = roles(&mut world);
    let (mut reader, mut writer) = (Caller::at(&mut world, 1, follower), writer(&mut world));
    world.node(follower).is_paused = true;
    writer.count(&mut world);
    world.lose_words(follower);
    world.node(follower).is_paused = false;
    reader.program.unheard.insert(leader);
    let query = reader.ask(Linearizable);
    assert_eq!(reader.counted(&mut world, query), 1);
    assert_eq!(reader.reads_at(), Some(node(follower)));
}

#[test]
fn a_follower_that_is_cut_off_sends_its_readers_away_and_gets_them_back() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let mut caller = Caller::at(&mut world, 1, follower);
    world.isolate(follower);
    let ticks = caller.until(&mut world, |it| it.reads_at().is_none());
    // Its first election timeout is the longest.
    assert!(ticks <= 150, "{ticks}");
    caller.call(&mut world, TELL, &Tell(2, None));
    caller.until(&mut world, |it| it.events == [1, 2]);
    world.cuts.clear();
    caller.until(&mut world, |it| it.reads_at() == Some(node(follower)));
    caller.call(&mut world, TELL, &Tell(1, None));
    caller.until(&mut world, |it| it.events == [1, 2, 3]);
}

#[test]
fn a_follower_whose_machine_stops_sends_its_readers_away() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let mut caller = Caller::at(&mut world, 1, follower);
    break_at(follower);
    caller.count(&mut world);
    let query = caller.ask(Sequential);
    assert!(caller.until(&mut world, |it| it.has_answer(query)) <= 3);
    assert_eq!(caller.counted(&mut world, query), 1);
    assert_eq!(caller.reads_at(), None);
}

#[test]
fn a_follower_that_falls_far_behind_sends_its_readers_away() {
    learns_that_it_is_far_behind(|bytes, envelope, heartbeat| {
        let mut writer = MessagesWriter::new();
        writer.push(bytes, envelope, &Message::Heartbeat(heartbeat));
        writer.close(bytes);
    });
}

/// Under load, appends take the place of most heartbeats.
#[test]
fn an_append_tells_a_follower_that_it_is_too_far_behind_for_readers() {
    learns_that_it_is_far_behind(|bytes, envelope, heartbeat| {
        let append = AppendEntries {
            term: heartbeat.term,
            previous: Position::ZERO,
            last: Index::ZERO,
            may_shorten: false,
            commit_index: heartbeat.commit_index,
            stable_index: heartbeat.stable_index,
            round: heartbeat.round,
        };
        AppendHead::new(envelope, &append).write(bytes, 0);
    });
}

fn learns_that_it_is_far_behind(write: impl Fn(&mut Vec<u8>, Envelope, Heartbeat)) {
    let mut world = formed(3, 1);
    let [leader, follower, _] = roles(&mut world);
    let mut caller = Caller::at(&mut world, 1, follower);
    world.overheard = Some(Vec::new());
    caller.steps(&mut world, 7);
    let (envelope, mut heartbeat) = overheard_heartbeat(&mut world, follower).unwrap();
    heartbeat.commit_index =
        Index::new(heartbeat.commit_index.number() + READER_LAG_ENTRIES_MAX + 9);
    let mut bytes = Vec::new();
    write(&mut bytes, envelope, heartbeat);
    world.tell_as_peer(follower, leader, bytes);
    assert!(caller.until(&mut world, |it| it.reads_at().is_none()) <= 1);
}

/// The node says nothing at all. The answers of the leader name events that do not come.
#[test]
fn a_session_leaves_a_follower_that_is_paused() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let mut caller = Caller::at(&mut world, 1, follower);
    world.node(follower).is_paused = true;
    caller.call(&mut world, TELL, &Tell(2, None));
    caller.submit(TELL, &Tell(1, None));
    assert!(caller.until(&mut world, |it| it.events == [1, 2, 3]) <= 60);
    // It would send them all a second time, if it had not been told.
    world.node(follower).is_paused = false;
    caller.steps(&mut world, 5);
    let before = sent(&world, follower, FrameKind::Event);
    caller.call(&mut world, TELL, &Tell(1, None));
    caller.steps(&mut world, 10);
    assert_eq!(sent(&world, follower, FrameKind::Event), before);
    assert_eq!(caller.events, [1, 2, 3, 4]);
}

#[test]
fn a_session_that_changes_its_replica_never_reads_an_older_state() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let (mut reader, mut writer) = (Caller::at(&mut world, 1, follower), writer(&mut world));
    world.isolate(follower);
    writer.count(&mut world);
    // Both are under way at once: the follower's answer is older, and comes later.
    reader.program.unheard.insert(follower);
    let at_leader = reader.ask(BoundedLinearizable);
    let overtaken = reader.ask(Sequential);
    assert_eq!(reader.counted(&mut world, at_leader), 1);
    reader.program.unheard.clear();
    let later = reader.ask(Sequential);
    assert_eq!(reader.reads_at(), Some(node(follower)));
    assert_eq!(reader.counted(&mut world, overtaken), 1);
    assert_eq!(reader.counted(&mut world, later), 1);
}

#[test]
fn a_linearizable_command_waits_for_a_receipt_from_a_follower() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let (mut reader, mut writer) = (Caller::at(&mut world, 1, follower), writer(&mut world));
    let (key, operation) = (writer.key, OperationId::new(TELL));
    let encode = |out: &mut Vec<u8>| Tell(1, None).encode(out);
    let protocol = &mut writer.program.protocol;
    let sequence = protocol
        .submit_linearizable(key, operation, u64::MAX, encode)
        .unwrap();
    writer.steps(&mut world, 20);
    assert_eq!(writer.completed, 0);
    reader.steps(&mut world, 2);
    assert!(writer.until(&mut world, |it| it.completed == 1) <= 1);
    assert!(!writer.program.protocol.take_unreceived(key, sequence));
    assert_eq!(
        (&reader.events[..], reader.reads_at()),
        (&[1][..], Some(node(follower)))
    );
}

#[test]
fn a_new_leader_learns_from_the_client_that_an_event_was_lost() {
    let mut world = formed(3, 1);
    let [leader, next, _] = roles(&mut world);
    let mut listener = Caller::open(&mut world, Program::new(60_000), Strategy::default());
    let mut writer = writer(&mut world);
    listener.program.cut(&mut world);
    let (key, operation) = (writer.key, OperationId::new(TELL));
    let encode = |out: &mut Vec<u8>| Tell(1, None).encode(out);
    let protocol = &mut writer.program.protocol;
    let sequence = protocol
        .submit_linearizable(key, operation, u64::MAX, encode)
        .unwrap();
    (0..2).for_each(|_| writer.submit(TELL, &Tell(600, None)));
    writer.steps(&mut world, 10);
    listener.program.is_cut = false;
    listener.until(&mut world, |it| it.events.last() == Some(&1_201));
    assert!(listener.events[0] > 1);
    // The receipt never arrives there.
    world.node(leader).is_paused = true;
    world.isolate(leader);
    for caller in [&mut listener, &mut writer] {
        caller.program.cut(&mut world);
        caller.program.is_cut = false;
        caller.program.unheard.insert(leader);
    }
    world.until("another leader", |world| {
        [next, 3 - leader - next]
            .into_iter()
            .find(|it| core(world, *it).is_leader())
    });
    listener.until(&mut world, |it| it.program.protocol.is_bound(it.key));
    listener.steps(&mut world, 3);
    writer.until(&mut world, |it| it.completed == 3);
    assert!(writer.program.protocol.take_unreceived(key, sequence));
}

#[test]
fn a_leader_that_hands_over_sends_its_listeners_along() {
    let mut world = formed(3, 1);
    let [leader, next, other] = roles(&mut world);
    let mut listener = Caller::open(&mut world, Program::new(60_000), Strategy::default());
    let mut reader = Caller::at(&mut world, 1, next);
    let asked = GroupTransfer::new(GROUP, node(next), Intent::Begin);
    Client::operate(&mut world, leader, 900).send_admin(&mut world, &asked);
    // That is long before its next keep-alive.
    listener.steps(&mut world, 20);
    assert_eq!(roles(&mut world)[0], next);
    reader.call(&mut world, TELL, &Tell(1, None));
    assert!(listener.until(&mut world, |it| it.events == [1]) <= 2);
    reader.until(&mut world, |it| it.events == [1]);
    assert_eq!(reader.reads_at(), None, "its node leads now");
    let events = [leader, next, other].map(|place| sent(&world, place, FrameKind::Event));
    assert_eq!(events, [0, 2, 0]);
}

#[test]
fn a_read_with_a_token_waits_for_its_index() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let (mut reader, mut writer) = (Caller::at(&mut world, 1, follower), writer(&mut world));
    world.isolate(follower);
    writer.count(&mut world);
    let there = reading_at(ReadAt::Node(node(follower)));
    let stale = reader.ask_as(None, Causal, there);
    assert_eq!(reader.counted(&mut world, stale), 0);
    let (recovery, index) = writer.program.protocol.positions()[&GROUP];
    reader.program.protocol.at_least(GROUP, recovery, index);
    for query in [reader.ask(Causal), reader.ask_as(None, Causal, there)] {
        assert_eq!(reader.counted(&mut world, query), 1);
    }
}

#[test]
fn a_follower_says_that_an_index_is_not_reached_only_after_it_has_asked_its_leader() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let mut caller = writer(&mut world);
    let there = ReadAt::Node(node(follower));
    for ahead in [0, 1_000] {
        caller.count(&mut world);
        let seen = caller.program.protocol.positions()[&GROUP].1;
        let place = (GROUP, Index::new(seen.number() + ahead));
        let query = caller.program.protocol.identify(place, there, u64::MAX);
        let (index, output) = caller.answer(&mut world, query);
        assert_eq!(index, seen);
        assert_eq!(Identity::decode(&output.unwrap()).unwrap().recovery, 0);
    }
}

#[test]
fn a_replica_answers_within_a_bound_on_staleness_only_as_long_as_it_knows_that() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let (mut reader, mut writer) = (Caller::at(&mut world, 1, follower), writer(&mut world));
    let mut recent = Strategy::default();
    recent.staleness_max = Some(Duration::from_millis(200));
    let read = |reader: &mut Caller, world: &mut World| {
        let query = reader.ask_as(Some(reader.key), Sequential, recent);
        reader.counted(world, query)
    };
    assert_eq!(read(&mut reader, &mut world), 0);
    world.isolate(follower);
    writer.count(&mut world);
    assert_eq!(read(&mut reader, &mut world), 0, "it has asked nobody");
    reader.steps(&mut world, 15);
    assert_eq!(reader.reads_at(), Some(node(follower)));
    assert_eq!(read(&mut reader, &mut world), 1);
}

#[test]
fn a_query_can_wait_for_the_next_entry() {
    let mut world = formed(3, 1);
    let [_, follower, _] = roles(&mut world);
    let mut writer = writer(&mut world);
    let readers = [
        Caller::open(
            &mut world,
            Program::numbered(1, 50_000),
            Strategy::default(),
        ),
        Caller::at(&mut world, 2, follower),
    ];
    let mut count = 0;
    for mut reader in readers {
        for level in [Sequential, Linearizable] {
            let query = reader.ask(Linearizable);
            let mut later = Strategy::default();
            later.after = Some(reader.answer(&mut world, query).0);
            let query = reader.ask_as(Some(reader.key), level, later);
            reader.steps(&mut world, 4);
            assert!(!reader.has_answer(query));
            writer.count(&mut world);
            count += 1;
            assert!(reader.until(&mut world, |it| it.has_answer(query)) <= 1);
            assert_eq!(reader.counted(&mut world, query), count);

            later.after = Some(Index::new(u64::MAX));
            let query = reader.ask_as(Some(reader.key), level, later);
            let ticks = reader.until(&mut world, |it| it.has_answer(query));
            assert!((10..=23).contains(&ticks), "{ticks}");
            assert_eq!(reader.counted(&mut world, query), count);
        }
    }
}
