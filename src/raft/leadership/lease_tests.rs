use super::*;
use crate::agreement::membership::TargetMembers;
use crate::interface::effects::Role;
use crate::interface::message::{Heartbeat, Message};
use crate::interface::options::Options;
use crate::tests::stage::*;
use alloc::sync::Arc;
use margay_types::{Index, Term};

/// Round `r` starts at time `100 r`, and a tick takes 1.
fn end(stage: &Stage) -> u64 {
    let promise_end =
        |round: Round, sticky_ticks: Ticks| 100 * round.0 + u64::from(sticky_ticks.number());
    stage.replica.lease_end(promise_end)
}

/// Starts a round, which these members confirm.
fn round(stage: &mut Stage, members: &[u16]) {
    let round = stage.replica.next_round().unwrap();
    stage.tick(HEARTBEAT_TICKS);
    for member in members {
        stage.confirm(*member, round, 0);
    }
}

fn leased() -> Stage {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3]), &[1]);
    round(&mut stage, &[2, 3]);
    assert_eq!(end(&stage), 110);
    stage
}

/// The round and the election timeout in the answer to a heartbeat of round 7.
fn answer_to_heartbeat(stage: &mut Stage, term: u32) -> (Round, u32) {
    let heartbeat = Heartbeat {
        term: Term::new(term),
        commit_index: Index::ZERO,
        stable_index: Index::ZERO,
        round: Round(7),
    };
    stage.step(2, Message::Heartbeat(heartbeat));
    match stage.take_sent().pop() {
        Some((2, Message::HeartbeatResponse(it))) => (it.round, it.sticky_ticks.number()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lease_ends_with_the_promises_of_a_quorum() {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3, 4, 5]), &[1]);
    round(&mut stage, &[2]);
    assert_eq!(end(&stage), 0);
    round(&mut stage, &[3]);
    assert_eq!(end(&stage), 110);
    round(&mut stage, &[4]);
    assert_eq!(end(&stage), 210);
}

#[test]
fn there_is_no_lease_before_an_entry_of_the_term_is_committed() {
    let mut stage = Stage::leader(voters(&[1, 2, 3]), &[1]);
    round(&mut stage, &[2, 3]);
    assert_eq!(end(&stage), 0);
    stage.prove(2, 2);
    assert_eq!(end(&stage), 110);
}

#[test]
fn a_transfer_that_was_given_up_leaves_no_lease_for_the_term() {
    let mut stage = leased();
    let asked = stage.replica.transfer(number(2), &mut stage.effects);
    assert_eq!((asked, end(&stage)), (Ok(()), 0));
    while stage.replica.is_transferring() {
        round(&mut stage, &[2, 3]);
    }
    round(&mut stage, &[2, 3]);
    assert_eq!((stage.replica.role(), end(&stage)), (Role::Leader, 0));
}

#[test]
fn waking_from_rest_renews_no_lease() {
    let mut stage = leased();
    stage.replica.on_quiescence_ended();
    round(&mut stage, &[]);
    assert_eq!(end(&stage), 110);
}

#[test]
fn members_that_forgot_back_no_lease() {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3]), &[1]);
    round(&mut stage, &[2]);
    stage.prove_fenced(2, 0);
    assert_eq!(end(&stage), 0);
}

#[test]
fn there_is_no_lease_while_the_members_change() {
    let mut stage = leased();
    let target = TargetMembers {
        voters: members(&[1, 2]),
        ..TargetMembers::default()
    };
    let effects = &mut stage.effects;
    let changed = stage.replica.change_members(Index::ZERO, target, effects);
    assert!(changed.is_ok());
    for _ in ["joint", "new"] {
        assert_eq!(end(&stage), 0);
        stage.write_all();
        stage.flush();
        stage.prove(2, stage.replica.last_index().number());
    }
    assert_eq!(end(&stage), 110);
}

#[test]
fn a_request_of_an_earlier_term_confirms_no_round() {
    let mut stage = Stage::follower(voters(&[1, 2, 3]), &[1, 2]);
    assert_eq!(answer_to_heartbeat(&mut stage, 1).0, Round(0));
    assert!(!stage.replica.may_support_lease());
    assert_eq!(answer_to_heartbeat(&mut stage, 2).0, Round(7));
    assert!(stage.replica.may_support_lease());
}

#[test]
fn a_follower_keeps_a_longer_timeout_at_once_and_promises_what_its_host_allows() {
    let mut stage = Stage::follower(voters(&[1, 2, 3]), &[1]);
    for promised in [ELECTION_TICKS, 100] {
        stage.replica.set_options(Arc::new(Options {
            election_ticks_min: Ticks::new(100),
            election_ticks_max: Ticks::new(200),
            sticky_ticks_max: Ticks::new(promised),
            ..*stage.replica.options
        }));
        assert_eq!(answer_to_heartbeat(&mut stage, 1).1, promised);
        stage.tick(99);
        assert_eq!(stage.replica.role(), Role::Follower);
        assert!(stage.replica.may_support_lease());
    }
}
