use super::*;
use crate::interface::effects::Role;
use crate::interface::recollection::Memory;
use crate::tests::stage::*;
use alloc::vec;
use core::assert_matches;
use margay_types::Term;

/// Replica 1 has entries of these terms, started just now, and asks the others.
fn asking(terms: &[u32]) -> Stage {
    let mut stage = Stage::started(voters(&[1, 2, 3]), terms);
    stage.replica.enable_rollback_checks(&mut stage.effects);
    stage
}

fn recollection(term: u32, promises: MemberPromises) -> Message {
    Message::Recollection(Recollection {
        term: Term::new(term),
        promises,
    })
}

fn committed(at: Position) -> MemberPromises {
    MemberPromises {
        committed: at,
        ..MemberPromises::default()
    }
}

fn matched(at: Position) -> MemberPromises {
    MemberPromises {
        matched: at,
        ..MemberPromises::default()
    }
}

fn answered(term: u32) -> MemberPromises {
    MemberPromises {
        highest_term: Term::new(term),
        ..MemberPromises::default()
    }
}

/// What a replica with entries of these terms concludes when member 2 remembers this.
fn judged(terms: &[u32], promises: MemberPromises) -> Standing {
    let mut stage = asking(terms);
    stage.step(2, recollection(9, promises));
    stage.replica.standing()
}

#[test]
fn each_kind_of_proof_is_recognised() {
    let log = [1, 1, 3];
    assert_eq!(judged(&log, committed(position(1, 2))), Standing::Intact);
    assert_eq!(judged(&log, committed(position(3, 4))), Standing::Fenced);
    assert_eq!(judged(&log, committed(position(2, 3))), Standing::Fenced);
    assert_eq!(judged(&log, matched(position(3, 3))), Standing::Intact);
    assert_eq!(judged(&log, matched(position(3, 4))), Standing::Fenced);
    assert_eq!(judged(&log, answered(3)), Standing::Intact);
    assert_eq!(judged(&log, answered(4)), Standing::Fenced);
    assert_eq!(judged(&log, MemberPromises::default()), Standing::Intact);
}

/// The leader of term 3 may have deleted what was acknowledged to that of term 2.
#[test]
fn a_longer_log_of_an_earlier_term_proves_nothing() {
    assert_eq!(
        judged(&[1, 1, 3], matched(position(2, 90))),
        Standing::Intact
    );
}

#[test]
fn nothing_is_promised_before_all_others_have_answered() {
    let mut stage = asking(&[1]);
    let recall = Message::Recall(Recall { term: Term::new(1) });
    assert_eq!(stage.take_sent(), [(2, recall), (3, recall)]);
    stage.step(2, heartbeat(1, 1));
    stage.step(2, recollection(1, answered(1)));
    stage.step(2, heartbeat(1, 1));
    assert_eq!(stage.take_sent(), []);
    stage.step(3, recollection(1, MemberPromises::default()));
    stage.step(2, heartbeat(1, 1));
    let sent = stage.take_sent();
    assert_matches!(sent.as_slice(), [(2, Message::HeartbeatResponse(_))]);
}

#[test]
fn a_member_that_is_away_is_waited_for_half_of_the_silent_start() {
    let mut stage = asking(&[1]);
    stage.take();
    stage.tick(ELECTION_TICKS / 2 - 1);
    stage.step(2, heartbeat(1, 1));
    let is_answer = |(_, message): &(u16, Message)| message.is_promise();
    assert!(!stage.take_sent().iter().any(is_answer));
    stage.tick(1);
    stage.step(2, heartbeat(1, 1));
    assert!(stage.take_sent().iter().any(is_answer));
}

/// It answered in term 5 in this life, and member 3 may have seen that before it was asked.
#[test]
fn what_was_promised_in_this_life_proves_nothing() {
    let mut stage = asking(&[1]);
    stage.tick(ELECTION_TICKS);
    stage.step(2, heartbeat(5, 1));
    stage.write_all();
    stage.step(3, recollection(5, answered(5)));
    assert_eq!(stage.replica.standing(), Standing::Intact);
}

#[test]
fn a_leader_remembers_what_a_restarted_member_had_acknowledged() {
    let mut stage = Stage::leader(voters(&[1, 2, 3]), &[1, 1]);
    stage.replica.enable_rollback_checks(&mut stage.effects);
    stage.prove(2, 3);
    stage.propose();
    stage.write_all();
    stage.prove(2, 4);
    stage.replica.on_member_restart(number(2));
    stage.take();
    stage.step(2, Message::Recall(Recall { term: Term::new(2) }));
    let promises = MemberPromises {
        committed: position(2, 4),
        matched: position(2, 4),
        highest_term: Term::new(2),
    };
    assert!(stage.take_sent().contains(&(2, recollection(2, promises))));
}

fn take_memories(stage: &mut Stage) -> Vec<Memory> {
    let mut memories = vec![];
    for effect in stage.take() {
        if let Effect::SaveMemory { memory, .. } = effect {
            memories.extend(Memory::decode(&memory));
        }
    }
    memories
}

/// A busy group writes one memory in so many ticks; one that has nothing new writes none.
#[test]
fn memories_are_written_when_they_changed_and_not_too_often() {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3]), &[1]);
    stage.replica.enable_rollback_checks(&mut stage.effects);
    let mut written = 0;
    let interval_ticks = stage.replica.options.memory_write_ticks.number();
    for _ in 0..3 * interval_ticks {
        stage.propose();
        stage.write_all();
        stage.flush();
        let last = stage.replica.last_index().number();
        for member in [2, 3] {
            stage.prove(member, last);
            let RoleState::Leader(leader) = &stage.replica.role else {
                unreachable!("it hears from a quorum")
            };
            let round = leader.round;
            stage.confirm(member, round, last);
        }
        stage.tick(1);
        written += take_memories(&mut stage).len();
    }
    assert!((3..=4).contains(&written), "{written} memories");
    assert!(stage.replica.has_unsaved_memory());
    stage.replica.memory.since_write_ticks = u32::MAX;
    stage.tick(HEARTBEAT_TICKS);
    let last = stage.replica.last_position();
    let memories = take_memories(&mut stage);
    assert_eq!(memories.len(), 1);
    assert_eq!(memories[0].committed, last);
    assert!(
        memories[0]
            .members
            .iter()
            .all(|(_, it)| it.committed == last)
    );
    stage.replica.memory.since_write_ticks = u32::MAX;
    stage.tick(HEARTBEAT_TICKS);
    assert_eq!(take_memories(&mut stage), []);
}

/// What was known to be committed before a restart is known after it, and so are the promises of others.
#[test]
fn a_memory_outlives_the_process() {
    let promises = committed(position(1, 2));
    let memory = Memory {
        committed: position(1, 2),
        members: vec![(number(2), promises)],
        lineage: None,
    };
    let mut stage = Stage::remembering(voters(&[1, 2, 3]), &[1, 1, 1], memory.encode());
    assert_eq!(stage.replica.commit_index(), index(2));
    assert_eq!(stage.replica.role(), Role::Follower);
    stage.step(2, Message::Recall(Recall { term: Term::new(1) }));
    assert!(stage.take_sent().contains(&(2, recollection(1, promises))));
}
