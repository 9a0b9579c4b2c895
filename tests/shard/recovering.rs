//! An operator lets a group continue whose quorum is lost.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::histories::{await_aside, drop_replica};
use crate::world::World;
use core::assert_matches;
use margay_raft::Standing;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{GroupId, Index};
use margay_wire::admin::{
    RecoverStep, ReplicaCondition, ReplicaRecover, ReplicaRecovered, ReplicaState,
};
use margay_wire::refusal::Refusal;

pub(crate) fn tell(
    world: &mut World,
    place: usize,
    group: GroupId,
    step: RecoverStep,
) -> ReplicaRecovered {
    let mut operator = Client::operate(world, place, 7_000 + world.now_ns);
    operator.insist(world, &ReplicaRecover { group, step })
}

pub(crate) fn look(world: &mut World, place: usize, group: GroupId) -> ReplicaState {
    let told = tell(world, place, group, RecoverStep::Look);
    let ReplicaRecovered::Found(remains) = told else {
        panic!("nothing was found: {told:?}")
    };
    remains
}

/// What the command line does: all others that run stand aside, then the chosen one takes over.
pub(crate) fn recover(world: &mut World, group: GroupId, kept: usize) {
    let remains = look(world, kept, group);
    let others = (0..3).filter(|place| *place != kept && world.nodes[*place].shard.is_some());
    for other in others.collect::<Vec<_>>() {
        let kept = remains.replica.unwrap_or_default();
        // For a while it believes in the leader of before.
        world.until("it stands aside", |world| {
            let told = tell(world, other, group, RecoverStep::StandAside { kept });
            (told == ReplicaRecovered::Done).then_some(())
        });
    }
    let (last, greatest) = (remains.last, remains.greatest);
    let told = tell(world, kept, group, RecoverStep::TakeOver { last, greatest });
    assert_eq!(told, ReplicaRecovered::Done);
    world.until("it leads", |world| {
        (leader_of(world, group) == Some(kept)).then_some(())
    });
}

pub(crate) fn count(
    world: &mut World,
    client: &mut Client,
    session: Session,
    sequences: std::ops::RangeInclusive<u64>,
) {
    for sequence in sequences {
        let request = client.count(world, session, (sequence, 1), 0);
        let answer = client.wait(world, request);
        assert_matches!(answer, Told::Done(_));
    }
}

pub(crate) fn applied(world: &mut World, place: usize) -> Option<(Index, [u8; 16])> {
    let mut replicas = world.shard(place).replicas();
    let replica = replicas.find(|it| it.group == GROUP)?;
    Some((replica.host.applied_index(), replica.host.chain()))
}

/// Two of three nodes are gone for good. Their places are taken by new replicas when blank nodes are there; here, the
/// old nodes return after all, and must not go on with the old log.
#[test]
fn a_group_goes_on_alone_and_whoever_returns_gets_a_new_replica() {
    let mut world = formed(3, 1);
    let kept = leader_of(&mut world, GROUP).unwrap();
    let others = [(kept + 1) % 3, (kept + 2) % 3];
    let mut client = Client::connect(&mut world, kept, 1);
    let session = client.open(&mut world);
    count(&mut world, &mut client, session, 1..=5);
    world.steps(150);
    others.iter().for_each(|place| world.crash(*place));
    world.until("it gives up", |world| {
        leader_of(world, GROUP).is_none().then_some(())
    });
    recover(&mut world, GROUP, kept);
    let mut client = Client::connect(&mut world, kept, 2);
    let session = client.open(&mut world);
    count(&mut world, &mut client, session, 1..=4);
    others.iter().for_each(|place| world.start(*place));
    world.until("all have the same", |world| {
        let own = applied(world, kept)?;
        others
            .iter()
            .all(|place| applied(world, *place) == Some(own))
            .then_some(())
    });
    world.until("all three vote", |world| {
        (look(world, kept, GROUP).voters.len() == 3).then_some(())
    });
    world.crash(others[0]);
    count(&mut world, &mut client, session, 5..=7);
}

/// Only the others had the last commands, which were answered. A session that went on would wait for them for ever.
#[test]
fn sessions_end_where_answered_commands_may_be_lost() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let [kept, other] = [1, 2].map(|more| (leader + more) % 3);
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    count(&mut world, &mut client, session, 1..=5);
    world.steps(150);
    world.isolate(kept);
    count(&mut world, &mut client, session, 6..=8);
    world.crash(leader);
    world.crash(other);
    world.cuts.clear();
    world.until("it gives up", |world| {
        look(world, kept, GROUP).leader.is_none().then_some(())
    });
    recover(&mut world, GROUP, kept);
    // The group stays another one, also after a restart.
    for _ in 0..2 {
        world.until("it leads", |world| leader_of(world, GROUP));
        world.steps(20);
        let number = 50 + world.now_ns;
        let mut client = Client::connect(&mut world, kept, number);
        let request = client.send_attach(&mut world, session.attached.session);
        let told = client.wait(&mut world, request);
        assert_eq!(told, Told::Refused(Refusal::UnknownSession));
        world.steps(50);
        world.crash(kept);
        world.start(kept);
    }
}

/// Both histories were committed: an older copy of a disk was put back while the only other witness was down.
#[test]
fn a_split_group_continues_with_the_history_that_the_operator_keeps() {
    let mut world = formed(3, 1);
    let first = leader_of(&mut world, GROUP).unwrap();
    let [forgetful, away] = [1, 2].map(|more| (first + more) % 3);
    world.steps(200);
    let copy = world.nodes[forgetful].disk.fork();
    world.crash(away);
    let mut client = Client::connect(&mut world, first, 1);
    let session = client.open(&mut world);
    count(&mut world, &mut client, session, 1..=5);
    world.steps(200);
    world.crash(forgetful);
    world.crash(first);
    world.nodes[forgetful].disk = copy.crash(&CrashLoss::All(CrashOutcome::Lost));
    world.start(forgetful);
    world.start(away);
    let second = world.until("the others go on", |world| leader_of(world, GROUP));
    let mut client = Client::connect(&mut world, second, 2);
    let session = client.open(&mut world);
    count(&mut world, &mut client, session, 1..=2);
    world.steps(200);
    world.start(first);
    world.until("the group stops", |world| {
        (look(world, first, GROUP).state == ReplicaCondition::Split
            && leader_of(world, GROUP).is_none())
        .then_some(())
    });
    let kept = look(&mut world, first, GROUP);
    recover(&mut world, GROUP, first);
    for place in [forgetful, away] {
        await_aside(&mut world, place);
        drop_replica(&mut world, place, GROUP);
    }
    world.until("all have the kept history", |world| {
        let own = applied(world, first)?;
        let same = [forgetful, away]
            .iter()
            .all(|place| applied(world, *place) == Some(own));
        (same && own.0 > kept.last.index).then_some(())
    });
    let standings: Vec<Standing> = (0..3)
        .filter_map(|place| {
            let shard = world.nodes[place].shard.as_ref()?;
            let found = shard.replicas().find(|it| it.group == GROUP)?;
            Some(found.replica.standing())
        })
        .collect();
    assert_eq!(standings, [Standing::Intact; 3]);
}

#[test]
fn a_group_with_a_leader_is_left_alone() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    world.steps(50);
    let remains = look(&mut world, (leader + 1) % 3, GROUP);
    assert!(remains.leader.is_some());
    let (last, greatest) = (remains.last, remains.greatest);
    let kept = remains.replica.unwrap();
    for step in [
        RecoverStep::TakeOver { last, greatest },
        RecoverStep::StandAside { kept },
    ] {
        for place in 0..3 {
            assert_eq!(tell(&mut world, place, GROUP, step), ReplicaRecovered::Led);
        }
    }
}

/// Its birth is the only thing that two of them lost. The third may have lost a vote.
#[test]
fn a_damaged_replica_can_be_kept() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for sequence in 1..=9 {
        let request = client.count_large(&mut world, session, sequence, 1_000);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.steps(50);
    let before = applied(&mut world, leader).unwrap();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    (0..3).for_each(|place| world.crash(place));
    // Nobody else can send the entry that is missing here.
    world.node(leader).damage_before(GROUP, 2);
    world.start(leader);
    assert_eq!(applied(&mut world, leader), None, "it takes no part");
    world.steps(400);
    let remains = look(&mut world, leader, GROUP);
    assert_eq!(remains.state, ReplicaCondition::Damaged);
    let (last, greatest) = (remains.last, remains.greatest);
    let told = tell(
        &mut world,
        leader,
        GROUP,
        RecoverStep::TakeOver { last, greatest },
    );
    assert_eq!(told, ReplicaRecovered::Done);
    world.node(leader).is_mended();
    let now = world.until("it leads", |world| {
        (leader_of(world, GROUP) == Some(leader)).then(|| applied(world, leader))?
    });
    assert!(now.0 > last.index && last.index < before.0);
    for place in others {
        world.start(place);
        await_aside(&mut world, place);
        drop_replica(&mut world, place, GROUP);
    }
    world.until("all have the same", |world| {
        let own = applied(world, leader)?;
        others
            .iter()
            .all(|place| applied(world, *place) == Some(own))
            .then_some(())
    });
    world.crash(leader);
    world.start(leader);
}

/// It gets its missing entry from the others, and must not help them to go on with the old log.
#[test]
fn a_damaged_replica_that_stood_aside_does_not_vote_when_it_is_repaired() {
    let mut world = formed(3, 1);
    let kept = leader_of(&mut world, GROUP).unwrap();
    let [damaged, away] = [1, 2].map(|more| (kept + more) % 3);
    let mut client = Client::connect(&mut world, kept, 1);
    let session = client.open(&mut world);
    for sequence in 1..=6 {
        let request = client.count_large(&mut world, session, sequence, 1_000);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.steps(50);
    (0..3).for_each(|place| world.crash(place));
    world.node(damaged).damage_before(GROUP, 1);
    world.start(damaged);
    let remains = look(&mut world, damaged, GROUP);
    assert_eq!(remains.voters.len(), 3, "it knows who votes");
    let number = remains.replica.unwrap();
    let aside = RecoverStep::StandAside { kept: number };
    assert_eq!(
        tell(&mut world, damaged, GROUP, aside),
        ReplicaRecovered::Done
    );
    world.crash(damaged);
    world.start(damaged);
    world.node(damaged).is_mended();
    world.start(away);
    world.steps(600);
    assert_eq!(
        look(&mut world, damaged, GROUP).state,
        ReplicaCondition::Split
    );
    assert_eq!(leader_of(&mut world, GROUP), None);
}

/// The kept replica takes over right after this answer.
#[test]
fn a_replica_says_that_it_stands_aside_only_when_that_is_durable() {
    let mut world = formed(3, 1);
    (1..3).for_each(|place| world.crash(place));
    let remains = world.until("it gives up", |world| {
        Some(look(world, 0, GROUP)).filter(|it| it.leader.is_none())
    });
    let step = RecoverStep::StandAside {
        kept: remains.voters[1].0,
    };
    world.node(0).holds_writes = true;
    let mut operator = Client::operate(&mut world, 0, 1);
    let request = operator.send_admin(&mut world, &ReplicaRecover { group: GROUP, step });
    let told = operator.wait(&mut world, request);
    assert_matches!(told, Told::Refused(Refusal::NotReady { .. }));
    world.node(0).holds_writes = false;
    assert_eq!(tell(&mut world, 0, GROUP, step), ReplicaRecovered::Done);
}

/// Otherwise the plan prefers its log to one of a later term, with commands that were answered.
#[test]
fn a_damaged_replica_does_not_call_its_whole_log_committed() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    // That is long after the leader's second tick, and before its third.
    world.steps(360);
    let committed = look(&mut world, leader, GROUP).committed;
    world.isolate(leader);
    for sequence in 1..=4 {
        client.count_large(&mut world, session, sequence, 1_000);
    }
    world.steps(20);
    world.crash(leader);
    world.node(leader).damage(GROUP);
    world.start(leader);
    let remains = look(&mut world, leader, GROUP);
    assert!(remains.last.index > committed);
    assert_eq!(remains.committed, committed);
}
