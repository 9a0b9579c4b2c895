//! Scripts about commands that no group accepts, and about their sequence numbers.

use super::*;
use core::assert_matches;

/// A refusal uses up no number. So the number of a command that no group accepts is skipped, and later commands can be
/// appended. The command still completes in its place.
#[test]
fn a_command_that_is_refused_for_good_is_skipped_under_its_number() {
    let (mut world, key) = World::with_session();
    for bytes in [b"a", b"b"] {
        world.submit(key, bytes);
    }
    let asked = world.asked("n1:1");
    world.refuse("n1:1", &asked[0], Refusal::BadOperation);
    world.refuse(
        "n1:1",
        &asked[1],
        Refusal::NextIs {
            sequence: SequenceNumber::new(1),
        },
    );
    let again = world.asked("n1:1");
    assert_eq!(again[0].command().2, SKIP);
    assert_eq!(again[1].body, asked[1].body);
    world.refuse("n1:1", &again[0], Refusal::Skipped);
    world.apply("n1:1", &again[1]);
    assert_eq!(world.news(), ["1 Refused(BadOperation)", "2 done b"]);
}

/// A command of another operation may be the deletion that frees the space.
#[test]
fn a_command_that_is_refused_for_space_for_long_makes_way_for_the_next() {
    let (mut world, key) = World::with_session();
    let full = Refusal::NoSpace {
        retry_after_ms: 500,
    };
    world.submit(key, b"a");
    let refuse = |world: &mut World| {
        let asked = world.asked("n1:1");
        let first = asked
            .iter()
            .find(|it| it.kind == FrameKind::Command)
            .expect("it is sent again");
        assert_ne!(first.command().2, SKIP);
        world.refuse("n1:1", first, full);
    };
    world.submit(key, b"b");
    for _ in 0..4 {
        refuse(&mut world);
        world.pass(600);
    }
    let other = OperationId::new(7);
    world
        .protocol
        .submit(key, other, u64::MAX, |_| {})
        .expect("it is taken");
    refuse(&mut world);
    let mut again = world.asked("n1:1");
    again.retain(|it| it.kind == FrameKind::Command);
    assert_eq!(again[0].command().2, SKIP);
    world.refuse("n1:1", &again[0], Refusal::Skipped);
    assert_eq!(world.news(), ["1 Refused(NoSpace { retry_after_ms: 500 })"]);
}

/// A log may be too full even for a skip, and a role may be gone for a moment.
#[test]
fn a_skip_that_is_refused_is_sent_again() {
    let full = Refusal::NoSpace {
        retry_after_ms: 500,
    };
    for refusal in [full, Refusal::DENIED] {
        let (mut world, key) = World::with_session();
        world.submit(key, b"a");
        let other = OperationId::new(7);
        world.protocol.submit(key, other, u64::MAX, |_| {}).unwrap();
        let first = |world: &mut World| {
            let mut asked = world.asked("n1:1").into_iter();
            asked
                .find(|it| it.kind == FrameKind::Command)
                .expect("it is sent again")
        };
        let mut asked = first(&mut world);
        while asked.command().2 != SKIP {
            world.refuse("n1:1", &asked, refusal);
            world.pass(600);
            asked = first(&mut world);
        }
        world.refuse("n1:1", &asked, refusal);
        world.pass(900);
        let skip = first(&mut world);
        assert_eq!(skip.command().2, SKIP);
        world.refuse("n1:1", &skip, Refusal::Skipped);
        assert_eq!(world.news(), [format!("1 Refused({refusal:?})")]);
    }
}

#[test]
fn large_commands_are_given_up_without_sending_each_many_times() {
    let (mut world, key) = World::with_session();
    let all: Vec<u64> = (0..3).map(|_| world.submit(key, &[7; 40_000])).collect();
    let asked = world.asked("n1:1");
    all.into_iter()
        .take(2)
        .for_each(|it| world.protocol.give_up(key, SequenceNumber::new(it)));
    assert!(world.asked("n1:1").is_empty());
    world.apply("n1:1", &asked[0]);
    assert!(world.news()[0].starts_with("1 done"));
    world.protocol.repeat_in_flight(key);
    let again = world.asked("n1:1");
    assert_eq!(again[0].command().2, SKIP);
}

/// A leader was replaced, and its machine has an older version. It refuses for good a command that the new leader has
/// applied. A skip has no output, so an output under this number belongs to the command, which was applied after all.
#[test]
fn a_command_whose_skip_came_too_late_was_applied() {
    let (mut world, key) = World::with_session();
    for bytes in [b"a", b"b", b"c"] {
        world.submit(key, bytes);
    }
    let mut skips = Vec::new();
    let mut asked = world.asked("n1:1");
    for place in [0, 1, 1] {
        world.refuse("n1:1", &asked[place], Refusal::BadOperation);
        asked = world.asked("n1:1");
        skips.push(asked[0].clone());
    }
    let head = ResponseHead::default();
    world.refuse("n1:1", &skips[2], Refusal::OutputGone);
    for (skip, output) in [(&skips[1], b"of b"), (&skips[0], b"of a")] {
        world.answer("n1:1", |out| write_done(out, skip.request, head, output));
    }
    let applied = ["1 done of a", "2 done of b", "3 NoOutput(OutputGone)"];
    assert_eq!(world.news(), applied);
}

/// While the skip of one number is on its way, another number starts a new epoch. The answer to the skip still counts.
#[test]
fn what_is_decided_counts_in_whatever_epoch_it_was_asked() {
    let (mut world, key) = World::with_session();
    world.submit(key, b"a");
    let asked = world.asked("n1:1");
    world.refuse("n1:1", &asked[0], Refusal::BadOperation);
    let skip = world.asked("n1:1");
    world.submit(key, b"b");
    let behind = world.asked("n1:1");
    world.refuse("n1:1", &behind[0], Refusal::BadOperation);
    let second_skip = world.asked("n1:1");
    world.refuse("n1:1", &skip[0], Refusal::Skipped);
    world.refuse("n1:1", &second_skip[0], Refusal::Skipped);
    let refused = ["1 Refused(BadOperation)", "2 Refused(BadOperation)"];
    assert_eq!(world.news(), refused);
}

#[test]
fn a_command_above_the_limit_is_not_taken_and_uses_no_number() {
    let (mut world, key) = World::with_session();
    let result = world
        .protocol
        .submit(key, ADD, u64::MAX, |out| out.resize(2 << 20, 0));
    assert_matches!(result, Err(SubmitError::TooLarge { .. }));
    assert_eq!(world.submit(key, b"a"), 1);
}
