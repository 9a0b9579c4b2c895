//! How sessions are opened, again or in the place of another.

use super::*;

#[test]
fn the_same_attempt_opens_the_same_session() {
    let mut group = Group::new();
    let session = opened(&mut group);
    assert_eq!(group.open(1, 1), (Code::Output, Some(session)));
    assert_eq!(group.host.session_of(ClientId::new([1; 16])), Some(session));
    assert_eq!(group.notes(), b"+");
}

#[test]
fn a_lower_attempt_is_refused_and_a_higher_one_replaces() {
    let mut group = Group::new();
    let (_, first) = group.open(1, 5);
    assert_eq!(group.open(1, 4), (Code::AttemptPassed, None));
    let (code, second) = group.open(1, 6);
    assert_eq!(code, Code::Output);
    assert_ne!(first, second);
    assert_eq!(group.notes(), b"+!+");
    assert_eq!(group.note(first.unwrap(), 1, 1).0, Code::SessionReplaced);
    group.rebuild();
    assert_eq!(group.open(1, 5), (Code::AttemptPassed, None));
    assert_eq!(group.note(first.unwrap(), 1, 1).0, Code::SessionReplaced);
}

#[test]
fn a_late_opening_of_an_ended_session_opens_nothing() {
    let mut group = Group::new();
    let session = opened(&mut group);
    group.apply(Input::Close(session));
    group.rebuild();
    assert_eq!(group.open(1, 1), (Code::SessionClosed, None));
    assert_eq!(group.notes(), b"+-");
}

#[test]
fn the_longest_ended_session_is_forgotten_first() {
    let mut group = Group::new();
    let mut ended = Vec::new();
    for number in 0..=ENDED_SESSIONS_MAX as u64 {
        let open = Open::new(ClientId::new(u128::from(number).to_le_bytes()), 1, 5_000);
        group.apply(Input::Open(&open));
        let session = SessionId::new(group.host.applied_index().number());
        group.apply(Input::Close(session));
        ended.push(session);
    }
    group.rebuild();
    assert_eq!(group.note(ended[0], 1, 1).0, Code::UnknownSession);
    assert_eq!(group.note(ended[1], 1, 1).0, Code::SessionClosed);
    assert_eq!(
        group.open(0, 1).0,
        Code::Output,
        "nothing is known of its client any more"
    );
}

#[test]
fn a_full_group_opens_no_more_sessions_but_lets_one_be_replaced() {
    let mut group = Group::with(Limits {
        sessions_max: 1,
        ..Limits::default()
    });
    opened(&mut group);
    assert_eq!(group.open(2, 1), (Code::SessionsFull, None));
    assert_eq!(group.open(1, 2).0, Code::Output);
}
