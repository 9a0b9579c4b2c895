//! How sessions expire, and how they are revoked.

use super::*;

#[test]
fn expiry_takes_effect_only_when_the_session_was_not_heard_from() {
    let mut group = Group::new();
    let session = opened(&mut group);
    let expire = [SessionNumber::new(session)];
    group.now = group.now.plus_ns(4 * SECOND_NS);
    group.note(session, 1, 1);
    group.now = group.now.plus_ns(4 * SECOND_NS);
    group.apply(Input::Expire(&expire));
    assert!(group.host.session(session).is_some());
    group.now = group.now.plus_ns(SECOND_NS);
    group.apply(Input::Expire(&expire));
    assert_eq!(group.note(session, 2, 1).0, Code::SessionExpired);
    assert_eq!(group.notes(), b"+n!");
}

#[test]
fn the_first_entry_of_a_term_refreshes_all() {
    let mut group = Group::new();
    let session = opened(&mut group);
    group.now = group.now.plus_ns(6 * SECOND_NS);
    group.term = Term::new(2);
    group.apply(Input::NoOp);
    group.rebuild();
    group.apply(Input::Expire(&[SessionNumber::new(session)]));
    assert!(group.host.session(session).is_some());
}

/// A group with these rules, whose only session has one command and was revoked four seconds later.
fn revoked_under(rules: Rules) -> (Group, SessionId) {
    let mut group = Group::new();
    let settings = group.host.raised_settings(rules, 1).unwrap();
    group.apply(Input::Raise(Settings::decode(&settings).unwrap()));
    let session = opened(&mut group);
    group.note(session, 1, 1);
    group.now = group.now.plus_ns(4 * SECOND_NS);
    group.apply(Input::Expire(&SessionNumber::revocation(session)));
    (group, session)
}

#[test]
fn a_revoked_session_ends_one_timeout_later_whatever_its_client_does() {
    let (mut group, session) = revoked_under(Rules::RESTORING);
    group.now = group.now.plus_ns(5 * SECOND_NS - 1);
    for is_rebuilt in [false, true] {
        if is_rebuilt {
            group.rebuild();
        }
        assert_eq!(group.host.session(session), None);
        assert_eq!(group.note(session, 1, 1).0, Code::SessionExpired);
        assert_eq!(group.note(session, 2, 1).0, Code::SessionExpired);
        assert_eq!(group.open(1, 1), (Code::SessionExpired, None));
        assert_eq!(group.open(1, 2), (Code::SessionExpired, None));
        assert_eq!(group.apply(Input::Close(session)).0, Code::SessionExpired);
        group.apply(Input::Refresh(&[Refresh::new(
            session,
            SequenceNumber::new(1),
            0,
        )]));
        group.apply(Input::Expire(&SessionNumber::revocation(session)));
        group.term = Term::new(group.term.number() + 1);
        group.apply(Input::NoOp);
        group.apply(Input::Expire(&[SessionNumber::new(session)]));
        group.host.check();
        assert_eq!(group.notes(), b"+n");
    }
    group.now = group.now.plus_ns(1);
    let mut due = Vec::new();
    group
        .host
        .due_for_expiry(group.now, 10, &KeepAlives::new(), &mut due);
    assert_eq!(due, [session]);
    group.apply(Input::Expire(&[SessionNumber::new(session)]));
    assert_eq!(group.notes(), b"+n!");
    assert_eq!(group.open(1, 2).0, Code::Output);
}

#[test]
fn a_leap_of_log_time_brings_the_end_of_a_revoked_session_no_nearer() {
    let (mut group, session) = revoked_under(Rules::RESTORING);
    group.now = group.now.plus_ns(6 * SECOND_NS);
    group.term = Term::new(2);
    group.apply(Input::NoOp);
    group.apply(Input::Expire(&[SessionNumber::new(session)]));
    assert_eq!(group.notes(), b"+n");
}

#[test]
fn older_rules_know_no_revocation() {
    let (mut group, session) = revoked_under(Rules::KEEPING);
    assert_eq!(group.note(session, 2, 1).0, Code::Output);
}

#[test]
fn a_leader_finds_the_silent_and_spares_the_heard() {
    let mut group = Group::new();
    let (silent, spared) = (opened(&mut group), group.open(2, 1).1.unwrap());
    let mut due = Vec::new();
    let mut heard = KeepAlives::new();
    group.now = group.now.plus_ns(5 * SECOND_NS);
    let refresh = Refresh::new(spared, SequenceNumber::new(1), 0);
    heard.on_keep_alive(&group.host, refresh, group.now);
    group.host.due_for_expiry(group.now, 10, &heard, &mut due);
    assert_eq!(due, [silent]);
    group.host.due_for_expiry(group.now, 10, &heard, &mut due);
    assert!(due.is_empty(), "it was reported just now");
    let later = group.now.plus_ns(2 * SECOND_NS);
    group.host.due_for_expiry(later, 10, &heard, &mut due);
    assert_eq!(due, [silent], "the entry that was to end it may be lost");
}

#[test]
fn one_refresh_entry_is_due_per_quarter_and_leaves_out_the_busy() {
    let mut group = Group::new();
    let (idle, busy) = (opened(&mut group), group.open(2, 1).1.unwrap());
    let mut heard = KeepAlives::new();
    group.now = group.now.plus_ns(SECOND_NS);
    for session in [idle, busy] {
        let refresh = Refresh::new(session, SequenceNumber::new(1), 0);
        heard.on_keep_alive(&group.host, refresh, group.now);
    }
    let mut refreshes = Vec::new();
    heard.take_due(
        &group.host,
        group.now.plus_ns(SECOND_NS),
        100,
        &mut refreshes,
    );
    assert!(refreshes.is_empty());
    group.now = group.now.plus_ns(SECOND_NS * 5 / 4);
    group.note(busy, 1, 1);
    heard.take_due(&group.host, group.now, 100, &mut refreshes);
    assert_eq!(
        refreshes.iter().map(Refresh::session).collect::<Vec<_>>(),
        [idle]
    );
    assert_eq!(heard.due_at(), None);
}
