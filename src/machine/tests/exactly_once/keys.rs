//! Sessions that stand for idempotency keys.

use super::{Group, SECOND_NS, note};
use margay_machine::{Code, Input, Limits, Open, Rules, SessionNumber, Settings};

const LOW: u64 = Open::keyed_attempt(1 << 8);
const HIGH: u64 = Open::keyed_attempt(2 << 8);

fn raised(rules: Rules, limits: Limits) -> Group {
    let mut group = Group::with(limits);
    let settings = group.host.raised_settings(rules, 1).unwrap();
    group.apply(Input::Raise(Settings::decode(&settings).unwrap()));
    group
}

#[test]
fn a_key_serves_one_request_until_it_expires_also_through_checkpoints() {
    let mut group = raised(Rules::TRUST, Limits::default());
    for (own, other) in [(HIGH, LOW), (LOW, HIGH), (LOW, HIGH)] {
        let session = group.open(1, own).1.unwrap();
        let first = group.note(session, 1, 1);
        group.rebuild();
        assert_eq!(group.open(1, other), (Code::AttemptPassed, None));
        // The repetition comes between the proposal to expire and its entry.
        let expire = [SessionNumber::new(session)];
        group.now = group.now.plus_ns(5 * SECOND_NS);
        assert_eq!(group.open(1, own), (Code::Output, Some(session)));
        group.apply(Input::Expire(&expire));
        assert_eq!(group.note(session, 1, 1), first);
        group.now = group.now.plus_ns(5 * SECOND_NS);
        group.apply(Input::Expire(&expire));
        group.rebuild();
        group.host.check();
    }
    assert_eq!(group.notes(), b"+n!+n!+n!");
}

#[test]
fn by_older_rules_the_attempt_of_a_key_is_like_any_other() {
    let mut group = raised(Rules::ACCESS, Limits::default());
    let session = group.open(1, LOW).1.unwrap();
    assert!(!group.host.is_keyed(session));
    assert!(group.open(1, HIGH).1.unwrap() > session);
}

#[test]
fn keys_leave_half_of_the_sessions_and_of_the_cache_to_others() {
    let few_sessions = Limits {
        sessions_max: 4,
        ..Limits::default()
    };
    let small_cache = Limits {
        output_bytes_max: 1_000,
        session_cache_bytes_max: 5_000,
        group_cache_bytes_max: 5_000,
        ..Limits::default()
    };
    for limits in [few_sessions, small_cache] {
        let mut group = raised(Rules::TRUST, limits);
        for key in [1, 2] {
            let session = group.open(key, LOW).1.unwrap();
            group.apply_payload(&note(session, 1, 1, b'n', 900));
        }
        assert_eq!(group.open(3, LOW), (Code::SessionsFull, None));
        assert_eq!(group.open(2, LOW).0, Code::Output);
        for client in [4, 5] {
            let session = group.open(client, 1).1.unwrap();
            assert_eq!(group.note(session, 1, 1).0, Code::Output);
        }
    }
}
