//! Scripts in which more sessions send than their leader can take.

use super::*;
use crate::protocol::state::overload_queue::{FORFEITS_PER_REFUSAL, TOP_UP_COMMANDS};

const FEW: usize = TOP_UP_COMMANDS as usize;

/// Two hundred sessions. The leader has refused a command of the first one, and asked it to stay away for long.
fn overloaded() -> (World, Vec<SessionKey>) {
    let (mut world, first) = World::with_session();
    let keys: Vec<_> = (0..200)
        .map(|_| world.protocol.open_session(GROUP))
        .collect();
    for open in world.asked("n1:1") {
        world.attach("n1:1", &open, 1);
    }
    world.submit(first, b"refused");
    let command = world.only("n1:1", FrameKind::Command);
    let retry_after_ms = 5_000;
    world.refuse("n1:1", &command, Refusal::Overloaded { retry_after_ms });
    (world, keys)
}

/// Each session submits its own place in the list.
fn submit_all(world: &mut World, keys: &[SessionKey]) {
    for (place, key) in (0..).zip(keys) {
        world.submit(*key, &[place]);
    }
}

fn commands(world: &mut World) -> Vec<Asked> {
    let mut asked = world.asked("n1:1");
    asked.retain(|it| it.kind == FrameKind::Command);
    asked
}

fn places(asked: &[Asked]) -> Vec<usize> {
    let place = |it: &Asked| usize::from(it.command().3[0]);
    asked.iter().map(place).collect()
}

/// Answers commands until the one refusal is paid for. Returns the others.
fn pay_for_refusal(world: &mut World) -> Vec<Asked> {
    let mut sent = commands(world);
    assert_eq!(places(&sent), Vec::from_iter(0..FEW));
    for command in sent.drain(..FORFEITS_PER_REFUSAL as usize) {
        world.apply("n1:1", &command);
    }
    sent
}

#[test]
fn a_refusal_costs_the_turns_of_a_few_answers() {
    let (mut world, keys) = overloaded();
    submit_all(&mut world, &keys);
    pay_for_refusal(&mut world);
    assert_eq!(commands(&mut world).len(), 0);
    let obstacle = world.protocol.obstacle(keys[199]).expect("it waits");
    assert!(obstacle.contains("overloaded"), "{obstacle}");
}

#[test]
fn each_answer_lets_the_next_session_of_the_round_send() {
    let (mut world, keys) = overloaded();
    submit_all(&mut world, &keys);
    let sent = pay_for_refusal(&mut world);
    world.apply("n1:1", &sent[0]);
    world.submit(keys[0], &[0]);
    world.apply("n1:1", &sent[1]);
    assert_eq!(places(&commands(&mut world)), [FEW, FEW + 1]);
}

#[test]
fn sessions_close_in_turns_and_a_refused_one_stays_attached() {
    let (mut world, keys) = overloaded();
    for key in &keys[..=FEW] {
        world.protocol.close_session(*key);
    }
    let closes = world.asked("n1:1");
    assert_eq!(closes.len(), FEW);
    world.refuse(
        "n1:1",
        &closes[0],
        Refusal::Overloaded { retry_after_ms: 10 },
    );
    world.pass(200);
    let kinds: Vec<_> = world.asked("n1:1").iter().map(|it| it.kind).collect();
    assert_eq!(kinds, [FrameKind::Close; 2]);
}

#[test]
fn a_refusal_gives_nobody_a_turn() {
    let (mut world, keys) = overloaded();
    submit_all(&mut world, &keys);
    for command in commands(&mut world) {
        world.refuse("n1:1", &command, Refusal::Overloaded { retry_after_ms: 10 });
    }
    assert_eq!(commands(&mut world).len(), 0);
}

#[test]
fn without_answers_a_few_go_on_as_time_passes() {
    let (mut world, keys) = overloaded();
    submit_all(&mut world, &keys);
    let mut sent = commands(&mut world);
    for round in 0..6 {
        world.pass(10);
        if round == 0 {
            world.submit(keys[0], &[0]);
        }
        let more = commands(&mut world);
        assert!(more.len() <= FEW);
        sent.extend(more);
    }
    assert_eq!(places(&sent), Vec::from_iter((0..200).chain([0])));
}

#[test]
fn a_session_with_many_commands_uses_the_turns_of_as_many() {
    let (mut world, keys) = overloaded();
    submit_all(&mut world, &keys);
    for _ in 0..4 {
        world.submit(keys[FEW], &[255]);
    }
    let sent = pay_for_refusal(&mut world);
    let mut after_each = Vec::new();
    for command in &sent[..6] {
        world.apply("n1:1", command);
        after_each.push(commands(&mut world).len());
    }
    assert_eq!(after_each, [5, 0, 0, 0, 0, 1]);
}

#[test]
fn a_second_after_the_last_refusal_nobody_waits() {
    let (mut world, keys) = overloaded();
    world.pass(1_000);
    submit_all(&mut world, &keys);
    assert_eq!(commands(&mut world).len(), 200);
}

/// At the leader it would only take one of the places that the queries of all clients share.
#[test]
fn a_query_waits_for_the_turn_of_the_command_before_it() {
    let (mut world, keys) = overloaded();
    submit_all(&mut world, &keys);
    world.asked("n1:1");
    for level in [QueryLevel::Linearizable, QueryLevel::Causal] {
        let question = Question {
            session: Some(keys[FEW]),
            level,
            ..QUESTION
        };
        world.protocol.ask(question, |_| {});
    }
    let causal = world.only("n1:1", FrameKind::Query);
    let level = wire::query(&causal.body).expect("a query").level;
    assert_eq!(level, QueryLevel::Causal);
    world.pass(10);
    let kinds: Vec<_> = world.asked("n1:1").iter().map(|it| it.kind).collect();
    assert_eq!(kinds[..2], [FrameKind::Command, FrameKind::Query]);
}

#[test]
fn a_session_that_had_its_turn_does_not_blame_the_overload() {
    let (mut world, keys) = overloaded();
    submit_all(&mut world, &keys);
    assert!(world.protocol.obstacle(keys[FEW]).is_some());
    world.pass(10);
    assert_eq!(world.protocol.obstacle(keys[FEW]), None);
}

#[test]
fn a_cancelled_command_of_any_size_leaves_its_idempotency_key_unused() {
    for size in [1, 100 << 10] {
        let (mut world, _) = World::with_session();
        let lifetime = crate::strategy::IdempotencyKey::LIFETIME_MAX;
        let strategy = Strategy {
            key: Some(crate::strategy::IdempotencyKey::new(7, 7, lifetime)),
            ..Strategy::default()
        };
        let key = world.protocol.open_session_as(GROUP, strategy);
        let open = world.only("n1:1", FrameKind::Open);
        world.attach("n1:1", &open, 1);
        let sequence = world.submit(key, &vec![0; size]);
        world.only("n1:1", FrameKind::Command);
        world.protocol.give_up(key, SequenceNumber::new(sequence));
        world.only("n1:1", FrameKind::Close);
    }
}
