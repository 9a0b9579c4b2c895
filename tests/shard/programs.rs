//! Programs that use the client library, with connections that break or have no room.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::machine::{CACHES, Count, LENGTHY, Lengthy};
use crate::program::Program;
use crate::world::World;
use core::assert_matches;
use margay_client::{Completion, Outcome, Question, SessionKey};
use margay_types::{OperationId, SequenceNumber};
use margay_wire::client::QueryLevel;
use margay_wire::refusal::Refusal;

impl Program {
    fn pay(&mut self, key: SessionKey) -> SequenceNumber {
        let count = Count {
            answer_bytes: 2_000,
            filler: String::new(),
        };
        let bytes = postcard::to_allocvec(&count).unwrap();
        let taken = self
            .protocol
            .submit(key, OperationId::new(1), u64::MAX, |out| {
                out.extend_from_slice(&bytes)
            });
        taken.unwrap()
    }
}

fn counted(world: &mut World, number: u64) -> u64 {
    let mut asker = Client::connect(world, 0, number);
    let request = asker.query(world, QueryLevel::Linearizable);
    match asker.wait(world, request) {
        Told::Done(output) => postcard::from_bytes(&output).unwrap(),
        Told::Refused(refusal) => panic!("{refusal:?}"),
    }
}

/// The connections of a node have little room. A program pays. The payment is applied, but its receipt of 2 kB finds
/// no room and must be requested again. Then the network is cut for longer than the session lives. If the library
/// reports the payment as safe to repeat, the program pays twice.
#[test]
fn a_program_that_repeats_only_what_was_never_applied_pays_once() {
    let mut world = formed(1, 1);
    leader_of(&mut world, GROUP).unwrap();
    let mut program = Program::new(1_000);
    let key = program.open(&mut world);
    world.node(0).crowd(true);
    program.pay(key);
    while program.protocol.refused_count() == 0 {
        program.step(&mut world);
    }
    program.cut(&mut world);
    world.node(0).crowd(false);
    assert_eq!(counted(&mut world, 77), 1, "it was applied");
    (0..200).for_each(|_| program.step(&mut world));
    let sessions = group(&mut world, 0, GROUP).unwrap().sessions;
    assert_eq!(sessions, 0, "the session has ended");
    program.is_cut = false;
    let mut was_not_applied = None;
    while was_not_applied.is_none() {
        program.step(&mut world);
        while let Some(news) = program.protocol.next_completion() {
            if let Completion::Command { outcome, .. } = news {
                // `Refused` promises that the command was not applied, and never will be.
                was_not_applied = Some(matches!(outcome, Outcome::Refused(_)));
            }
        }
    }
    if was_not_applied == Some(true) {
        let key = program.open(&mut world);
        program.pay(key);
        (0..50).for_each(|_| program.step(&mut world));
    }
    assert_eq!(counted(&mut world, 78), 1, "one payment");
}

/// No quorum has room. A program gives up the command that is refused, and continues. Skipping its number takes only
/// 24 bytes, and releases the requests that wait for it. Meanwhile, sessions are opened and closed.
#[test]
fn a_command_can_be_given_up_while_the_disks_are_full() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut program = Program::new(60_000);
    let key = program.open(&mut world);
    let mut followers = (0..3).filter(|place| *place != leader);
    let (full, away) = (followers.next().unwrap(), followers.next().unwrap());
    world.isolate(away);
    world.nodes[full].disk.set_capacity_bytes(0);
    let mut filler = Client::connect(&mut world, leader, 1);
    let filling = filler.open(&mut world);
    for sequence in 1..=100 {
        let request = filler.count_large(&mut world, filling, sequence, 200 << 10);
        if let Told::Refused(refusal) = filler.wait(&mut world, request) {
            assert_matches!(refusal, Refusal::NoSpace { .. });
            break;
        }
    }
    let sequence = program.pay(key);
    while program.protocol.refused_count() == 0 {
        program.step(&mut world);
    }
    program.protocol.give_up(key, sequence);
    // Other sessions must still be able to open and close.
    let other = program.open(&mut world);
    program.protocol.close_session(other);
    let mut news = Vec::new();
    for _ in 0..1_000 {
        program.step(&mut world);
        while let Some(completion) = program.protocol.next_completion() {
            news.push(format!("{completion:?}"));
        }
    }
    assert!(
        news.iter().any(|told| told.contains("Command")),
        "after ten seconds: {news:?}; {:?}",
        program.protocol.obstacle(key)
    );
}

/// A program requests 200 values of 1 MB each at once, on a connection that carries 100 MB per second. Checks how
/// often the machine computes an answer that is thrown away.
#[test]
fn an_answer_is_made_about_once() {
    const QUERIES: u64 = 200;
    let mut world = formed(1, 1);
    leader_of(&mut world, GROUP).unwrap();
    let mut program = Program::new(60_000);
    program.open(&mut world);
    world.node(0).slow_lines(1 << 20);
    let answer_bytes = 1_000_000;
    let bytes = postcard::to_allocvec(&Lengthy { answer_bytes }).unwrap();
    for _ in 0..QUERIES {
        let question = Question {
            session: None,
            group: GROUP,
            operation: OperationId::new(2),
            level: QueryLevel::Linearizable,
            deadline_ns: u64::MAX,
        };
        program
            .protocol
            .ask(question, |out| out.extend_from_slice(&bytes));
    }
    let (mut answered, mut steps) = (0, 0);
    while answered < QUERIES {
        program.step(&mut world);
        steps += 1;
        while let Some(news) = program.protocol.next_completion() {
            answered += u64::from(matches!(news, Completion::Query { .. }));
        }
    }
    let made = LENGTHY.get();
    assert!(
        made < 2 * QUERIES,
        "{made} answers were made of which {QUERIES} left, in {steps} ticks"
    );
}

/// A program with three sessions ends while outputs of its commands are kept for it. Its sessions have a timeout of
/// one minute, and ten minutes are allowed.
#[test]
fn what_is_kept_for_the_dead_does_not_keep_the_living_from_their_commands() {
    CACHES.set(Some(1 << 20));
    let mut world = formed(1, 1);
    leader_of(&mut world, GROUP).unwrap();
    let mut dying = Client::connect(&mut world, 0, 1);
    for session in dying.open_many(&mut world, 3) {
        for sequence in 1..=8 {
            let request = dying.count(&mut world, session, (sequence, 1), 60_000);
            if let Told::Refused(_) = dying.wait(&mut world, request) {
                break;
            }
        }
    }
    world.shard(0).on_client_closed(dying.connection);
    let mut program = Program::new(5_000);
    let key = program.open(&mut world);
    program.pay(key);
    let begun_ns = world.now_ns;
    loop {
        program.step(&mut world);
        if let Some(Completion::Command { outcome, .. }) = program.protocol.next_completion() {
            assert_matches!(outcome, Outcome::Done(_));
            break;
        }
    }
    let waited_ms = (world.now_ns - begun_ns) / 1_000_000;
    assert!(waited_ms < 5_000, "the living waited for {waited_ms} ms");
}
