use super::*;
use crate::interface::effects::Role;
use crate::interface::message::{AppendOutcome, Message};
use crate::tests::stage::*;
use margay_types::Term;

fn install(stage: &mut Stage, at: Position) -> (RefillMode, WriteId) {
    let configuration = (index(at.index.number().min(80)), voters(&[1, 2, 3]));
    let installed = stage.replica.install(at, configuration, &mut stage.effects);
    stage.replica.check();
    installed
}

/// A follower of term 5 with two entries.
fn follower() -> Stage {
    let mut stage = Stage::follower(voters(&[1, 2]), &[1, 1]);
    stage.step(2, heartbeat(5, 0));
    stage.write_all();
    stage.take();
    stage
}

#[test]
fn a_state_that_reaches_further_replaces_the_log() {
    let mut stage = follower();
    let at = position(4, 90);
    assert_eq!(install(&mut stage, at).0, RefillMode::ReplacesLog);
    let replica = &stage.replica;
    assert_eq!(replica.last_index(), index(90));
    assert_eq!(replica.commit_index(), index(90));
    assert_eq!(replica.log_floor(), at);
    assert_eq!(replica.configuration_index(), index(80));
    assert_eq!(replica.configuration(), &voters(&[1, 2, 3]));
    assert_eq!(replica.leader(), Some(number(2)));
}

/// The state is one record of the log. Until it is durable, a restart finds the log of before.
#[test]
fn nothing_behind_a_state_is_acknowledged_before_it_is_durable() {
    let mut stage = follower();
    let (_, write) = install(&mut stage, position(4, 90));
    stage.on_append(2, append(5, position(4, 90), 90, 90), &[]);
    let next = append(5, position(4, 90), 91, 90);
    stage.on_append(2, next, &[command(5, 91)]);
    assert_eq!(
        stage.take_sent(),
        [],
        "neither the entry nor what it follows"
    );
    stage.written(write);
    let sent = stage.take_sent();
    let proven = |sent: &[(u16, Message)]| match sent {
        [(2, Message::AppendResponse(answer))] => Some(answer.outcome),
        _ => None,
    };
    let accepted = |last| {
        Some(AppendOutcome::Accepted {
            proven: index(last),
        })
    };
    assert_eq!(proven(&sent), accepted(90));
    stage.write_all();
    assert_eq!(proven(&stage.take_sent()), accepted(91));
}

#[test]
fn a_log_that_has_the_entry_of_the_state_keeps_what_follows() {
    let mut stage = Stage::follower(voters(&[1, 2]), &[1, 1, 2, 2, 2]);
    assert_eq!(install(&mut stage, position(2, 4)).0, RefillMode::KeepsLog);
    assert_eq!(stage.replica.last_index(), index(5));
    assert_eq!(stage.replica.commit_index(), index(4));
    assert_eq!(stage.replica.log_floor(), position(2, 4));
    assert_eq!(stage.replica.configuration(), &voters(&[1, 2]));
}

#[test]
fn entries_of_a_lost_leader_do_not_survive_the_state() {
    let mut stage = Stage::follower(voters(&[1, 2]), &[1, 1, 2, 2, 2]);
    stage.step(2, heartbeat(5, 0));
    assert_eq!(
        install(&mut stage, position(4, 4)).0,
        RefillMode::ReplacesLog
    );
    assert_eq!(stage.replica.last_index(), index(4));
    stage.write_all();
}

#[test]
fn a_state_that_cannot_be_used_is_named_before_it_is_installed() {
    let mut stage = follower();
    assert_eq!(
        stage.replica.refill_mode_at(position(6, 90)),
        None,
        "a term to come"
    );
    install(&mut stage, position(4, 90));
    assert_eq!(
        stage.replica.refill_mode_at(position(4, 89)),
        None,
        "too old"
    );
    assert_eq!(
        stage.replica.refill_mode_at(position(3, 90)),
        None,
        "another one"
    );
    let leader = Stage::settled_leader(voters(&[1, 2]), &[1]);
    assert_eq!(leader.replica.role(), Role::Leader);
    assert_eq!(leader.replica.refill_mode_at(position(1, 1)), None);
}

/// Its log is what an operator needs to decide which side is kept.
#[test]
fn no_state_replaces_the_log_of_a_split_group() {
    let mut stage = Stage::follower(voters(&[1, 2, 3]), &[1, 1]);
    stage.replica.enable_rollback_checks(&mut stage.effects);
    stage.on_append(2, append(1, position(1, 2), 2, 2), &[]);
    assert!(stage.replica.refill_mode_at(position(1, 90)).is_some());
    stage.on_append(3, append(2, position(1, 1), 2, 1), &[command(2, 2)]);
    assert_eq!(stage.replica.standing(), Standing::Split);
    assert_eq!(stage.replica.refill_mode_at(position(1, 90)), None);
}

/// A member that needs entries which its leader has released waits for a state, and gets entries again behind it.
#[test]
fn a_leader_sends_entries_again_behind_the_state() {
    let mut stage = Stage::settled_leader(voters(&[1, 2, 3]), &[1, 1, 1, 1, 1, 1]);
    stage.replica.on_log_floor(position(1, 5));
    stage.replica.on_member_restart(number(3));
    stage.flush();
    let refused = AppendOutcome::Refused {
        previous: stage.replica.last_index(),
        hint: position(1, 2),
    };
    stage.answer(3, refused);
    stage.flush();
    let way = |stage: &Stage| {
        let mut members = stage.replica.progress();
        members.find(|it| it.number == number(3)).map(|it| it.mode)
    };
    assert_eq!(way(&stage), Some(crate::ReplicationMode::Stream));
    stage.take();
    let round = crate::Round(0);
    stage.confirm(3, round, 4);
    assert_eq!(
        way(&stage),
        Some(crate::ReplicationMode::Stream),
        "still below the floor"
    );
    stage.confirm(3, round, 5);
    stage.flush();
    let appends = stage.take_appends();
    let previous = appends.iter().map(|(to, append)| (*to, append.previous));
    assert!(previous.eq([(3, position(1, 5))]), "{appends:?}");
    assert_eq!(stage.replica.term(), Term::new(2));
}

#[test]
fn a_follower_tells_its_leader_that_it_has_the_entry_of_an_offered_state() {
    for (at, agreed) in [
        (position(1, 2), 2),
        (position(4, 2), 0),
        (position(1, 3), 0),
    ] {
        let mut stage = follower();
        stage.replica.on_snapshot_offered(at);
        stage.step(2, heartbeat(5, 0));
        let [(2, Message::HeartbeatResponse(answer))] = stage.take_sent()[..] else {
            panic!("a heartbeat has one answer");
        };
        assert_eq!(answer.proven, index(agreed), "{at:?}");
    }
}

/// Returns a voter that has adopted the term of its group's first snapshot, and the position of that snapshot.
fn awaiting_first_snapshot() -> (Stage, Position) {
    let (mut stage, at) = (Stage::follower(voters(&[1, 2, 3]), &[]), position(4, 90));
    stage.replica.begin_with_snapshot();
    stage.replica.adopt_snapshot_term(at, &mut stage.effects);
    stage.write_all();
    (stage, at)
}

#[test]
fn a_replica_campaigns_early_once_it_has_installed_the_first_snapshot() {
    let (mut stage, at) = awaiting_first_snapshot();
    stage.tick(3 * ELECTION_TICKS);
    assert_eq!(stage.replica.role(), Role::Follower);
    install(&mut stage, at);
    stage.write_all();
    stage.tick(ELECTION_TICKS - 1);
    assert_ne!(stage.replica.role(), Role::Follower);
}

/// A short timeout would expire between two heartbeats of the leader.
#[test]
fn the_short_election_timeout_ends_with_the_term_of_the_first_snapshot() {
    let (mut stage, at) = awaiting_first_snapshot();
    install(&mut stage, at);
    stage.step(2, heartbeat(5, 0));
    stage.write_all();
    stage.tick(ELECTION_TICKS - 1);
    assert_eq!(stage.replica.role(), Role::Follower);
    assert_eq!(stage.replica.leader(), Some(number(2)));
}
