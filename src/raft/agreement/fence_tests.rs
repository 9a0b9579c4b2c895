use super::*;
use crate::agreement::membership::{ChangeError, TargetMembers};
use crate::interface::effects::Role;
use crate::interface::message::{Recollection, RequestVoteResponse};
use crate::tests::stage::*;
use alloc::vec;
use margay_types::Term;

/// Replica 1 has entries of these terms, and a vote that it forgot in term `answered`.
fn fenced(terms: &[u32], answered: u32) -> Stage {
    let mut stage = Stage::started(voters(&[1, 2, 3]), terms);
    stage.replica.enable_rollback_checks(&mut stage.effects);
    stage.step(2, recollection(answered, answered));
    assert_eq!(stage.replica.standing(), Standing::Fenced);
    stage.replica.age_ticks = u32::MAX;
    stage.replica.since_leader_ticks = u32::MAX;
    stage
}

fn recollection(term: u32, answered: u32) -> Message {
    Message::Recollection(Recollection {
        term: Term::new(term),
        promises: MemberPromises {
            highest_term: Term::new(answered),
            ..MemberPromises::default()
        },
    })
}

fn readmission(term: u32, up_to: u64) -> Message {
    Message::Readmission(Readmission {
        term: Term::new(term),
        index: index(up_to),
    })
}

#[test]
fn the_fence_is_durable_before_anything_is_answered() {
    let mut stage = fenced(&[1], 4);
    stage.take();
    stage.step(3, request_vote(5, position(9, 9)));
    assert_eq!(stage.take_sent(), []);
    stage.write_all();
    let refused = RequestVoteResponse {
        term: Term::new(5),
        granted: false,
    };
    assert!(
        stage
            .take_sent()
            .contains(&(3, Message::RequestVoteResponse(refused)))
    );
}

#[test]
fn it_abstains_only_for_a_candidate_with_its_committed_entries() {
    for (last, abstains) in [(position(1, 1), false), (position(1, 2), true)] {
        let mut stage = fenced(&[1, 1, 1], 4);
        stage.replica.commit_index = index(2);
        stage.step(3, request_vote(5, last));
        stage.write_all();
        let is_abstention = |it: &(u16, Message)| matches!(it.1, Message::HeartbeatResponse(_));
        assert_eq!(stage.take_sent().iter().any(is_abstention), abstains);
    }
}

#[test]
fn an_abstention_elects_only_one_of_two_voters() {
    for (numbers, role) in [(&[1, 2][..], Role::Leader), (&[1, 2, 3], Role::Candidate)] {
        let mut stage = Stage::candidate(voters(numbers), &[1]);
        stage.write_all();
        let term = stage.replica.term();
        stage
            .replica
            .on_abstention(number(2), Term::new(1), &mut stage.effects);
        assert_eq!(stage.replica.role(), Role::Candidate, "an earlier term");
        stage
            .replica
            .on_abstention(number(2), term, &mut stage.effects);
        assert_eq!(stage.replica.role(), role);
    }
}

#[test]
fn a_fenced_replica_does_not_campaign() {
    let mut stage = fenced(&[1], 4);
    stage.write_all();
    stage.tick(10 * ELECTION_TICKS);
    assert_eq!(stage.replica.role(), Role::Follower);
}

/// Member 3 may be the candidate that has its forgotten vote.
#[test]
fn it_promises_nothing_before_it_heard_the_terms_of_all_voters() {
    let mut stage = fenced(&[1], 4);
    stage.write_all();
    stage.step(2, heartbeat(4, 1));
    stage.on_append(2, append(4, position(1, 1), 1, 1), &[]);
    stage.step(2, readmission(4, 1));
    assert_eq!(stage.replica.standing(), Standing::Fenced);
    stage.step(3, recollection(3, 0));
    stage.step(2, readmission(4, 1));
    assert_eq!(stage.replica.standing(), Standing::Intact);
}

#[test]
fn it_is_not_whole_before_it_holds_what_is_committed() {
    let mut stage = fenced(&[1], 4);
    stage.step(3, recollection(3, 0));
    stage.on_append(2, append(4, position(1, 1), 2, 2), &[command(4, 2)]);
    stage.step(2, readmission(4, 2));
    assert_eq!(
        stage.replica.standing(),
        Standing::Fenced,
        "not durable yet"
    );
    stage.write_all();
    stage.step(2, readmission(4, 3));
    assert_eq!(stage.replica.standing(), Standing::Fenced, "3 is missing");
    stage.step(2, readmission(4, 2));
    assert_eq!(stage.replica.standing(), Standing::Intact);
}

/// Nothing counts that a fenced member says, but it is sent what it lacks.
#[test]
fn a_fenced_acknowledgement_commits_nothing() {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3]), &[1]);
    stage.replica.enable_rollback_checks(&mut stage.effects);
    stage.propose();
    stage.write_all();
    let before = stage.replica.commit_index();
    if let RoleState::Leader(leader) = &mut stage.replica.role {
        leader.elected_by.clear();
    }
    stage
        .replica
        .update_member_standing(number(2), true, &mut stage.effects);
    if let RoleState::Leader(leader) = &mut stage.replica.role {
        let progress = leader.progress_mut(number(2));
        progress.unwrap().on_accepted(before.next());
    }
    stage.replica.on_progress(&mut stage.effects);
    assert_eq!(stage.replica.commit_index(), before);
    stage.prove(3, before.next().number());
    assert_eq!(stage.replica.commit_index(), before.next());
}

/// Under steady writes, a member that forgot is always a little behind the newest entry.
#[test]
fn a_fenced_member_is_readmitted_while_the_log_grows() {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3]), &[1]);
    stage.replica.enable_rollback_checks(&mut stage.effects);
    if let RoleState::Leader(leader) = &mut stage.replica.role {
        leader.elected_by.clear();
    }
    let mut offered = vec![];
    for _ in 0..3 {
        stage.propose();
        stage.write_all();
        stage.flush();
        let last = stage.replica.last_index().number();
        stage.prove(3, last);
        assert_eq!(stage.replica.commit_index(), index(last));
        stage.take();
        stage.prove_fenced(2, last - 1);
        for (to, message) in stage.take_sent() {
            if let (2, Message::Readmission(it)) = (to, message) {
                offered.push(it.index);
            }
        }
    }
    assert_eq!(offered, [index(3), index(3)]);
}

/// Such a group could not commit even its own change.
#[test]
fn no_group_is_left_to_voters_that_forgot() {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3]), &[1]);
    if let RoleState::Leader(leader) = &mut stage.replica.role {
        leader.elected_by.clear();
    }
    stage
        .replica
        .update_member_standing(number(2), true, &mut stage.effects);
    let mut change = |numbers: &[u16]| {
        let target = TargetMembers {
            voters: members(numbers),
            learners: Vec::new(),
            ..TargetMembers::default()
        };
        let effects = &mut stage.effects;
        stage.replica.change_members(Index::ZERO, target, effects)
    };
    assert_eq!(change(&[1, 2]), Err(ChangeError::Fenced));
    assert!(change(&[1, 3]).is_ok());
}

#[test]
fn a_leader_that_was_elected_by_a_member_that_forgot_stands_again() {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3]), &[1]);
    let term = stage.replica.term();
    stage
        .replica
        .update_member_standing(number(2), true, &mut stage.effects);
    assert_eq!(stage.replica.role(), Role::Candidate);
    assert_eq!(stage.replica.term(), term.next());
}

#[test]
fn a_committed_entry_is_not_deleted_and_both_sides_stop() {
    let mut stage = Stage::follower(voters(&[1, 2, 3]), &[1, 1]);
    stage.replica.enable_rollback_checks(&mut stage.effects);
    stage.on_append(2, append(1, position(1, 2), 2, 2), &[]);
    stage.take();
    stage.on_append(3, append(2, position(1, 1), 2, 1), &[command(2, 2)]);
    assert_eq!(stage.replica.standing(), Standing::Split);
    assert_eq!(stage.replica.last_position(), position(1, 2));
    stage.write_all();
    let contradiction = Contradiction {
        term: Term::new(2),
        committed: position(1, 2),
    };
    let contradiction = Message::Contradiction(contradiction);
    assert!(stage.take_sent().contains(&(3, contradiction)));

    let mut leader = Stage::settled_leader(voters(&[1, 2, 3]), &[1]);
    leader.replica.enable_rollback_checks(&mut leader.effects);
    assert_eq!(leader.replica.term(), Term::new(2));
    leader.step(2, contradiction);
    assert_eq!(leader.replica.standing(), Standing::Split);
    assert_eq!(leader.replica.role(), Role::Follower);
    assert_eq!(leader.replica.evidence().unwrap().by, number(2));
}
