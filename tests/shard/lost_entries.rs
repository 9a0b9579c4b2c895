//! What operators see of kept entries, and how they give up those that no member has.

use crate::client::GROUP;
use crate::histories::{ask, reasons, run, survivor};
use crate::shelf::{LARGE_BYTES, Shelves, view};
use crate::world::World;
use margay_engine::codes::Code;
use margay_types::Index;
use margay_wire::admin::{
    KeptReport, KeptRequest, LogsRequest, RecoverStep, RecoveryAction, RecoveryAnswer,
    RecoveryStep, ReplicaRecovered,
};

const DONE: RecoveryAnswer = RecoveryAnswer::Step(ReplicaRecovered::Done);

fn report(world: &mut World, place: usize, sought: &[Index]) -> KeptReport {
    ask(world, place, &KeptRequest::new(GROUP, sought.to_vec()))
}

/// Tells a replica to take over, or to stand aside for the one at `kept`.
fn tell(world: &mut World, place: usize, kept: usize, lost: Index) -> RecoveryAnswer {
    let seen = survivor(world, kept, GROUP, 0);
    let (last, greatest) = (seen.remains.last, seen.remains.greatest);
    let step = match place == kept {
        true => RecoverStep::TakeOver { last, greatest },
        false => RecoverStep::StandAside {
            kept: seen.remains.replica.unwrap(),
        },
    };
    let action = RecoveryAction::StepWithout(lost, step);
    let asked = RecoveryStep::new(run(world, 1), (GROUP, seen.stamp.unwrap()), action);
    ask(world, place, &asked)
}

/// The entry of key 0 is damaged everywhere. Far behind it comes that of key 9, which is returned, too.
fn damaged(nodes: usize) -> (Shelves, [Index; 2]) {
    let mut shelves = Shelves::new(nodes, 1);
    let lost = shelves.put(0, 1_000);
    (1..9).for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    let later = shelves.put(9, 1_000);
    shelves.churn(6);
    shelves.world.steps(50);
    (0..nodes).for_each(|place| shelves.damage(place, lost));
    (shelves, [lost, later])
}

fn await_stop(world: &mut World, place: usize) {
    world.until("it stops", |world| view(world, place).stopped.map(drop));
}

#[test]
fn a_group_goes_on_without_an_entry_that_nobody_has() {
    for (nodes, after_leader) in [(1, 0), (3, 0), (3, 1)] {
        let (mut shelves, [lost, later]) = damaged(nodes);
        // Each of these nodes must get the later entry from the third before that is replaced.
        (1..nodes).for_each(|place| shelves.damage(place, later));
        shelves.restart();
        let world = &mut shelves.world;
        (0..nodes).for_each(|place| await_stop(world, place));
        let leader = world.until("a stopped one leads", |world| {
            (0..nodes).find(|place| view(world, *place).replica.is_leader())
        });
        world.steps(20);
        let kept = (leader + after_leader) % nodes;
        for place in 0..nodes {
            let told = report(world, place, &[lost, later]);
            assert_eq!((told.lost, told.held), (vec![lost], vec![later]));
            assert!(reasons(world, place).contains(&Code::KeptEntriesLost.number()));
        }
        assert_eq!(tell(world, kept, kept, later), RecoveryAnswer::NotLost);
        let others = (1..=nodes).map(|more| (leader + more) % nodes);
        for other in others.filter(|it| *it != kept) {
            assert_eq!(tell(world, other, kept, lost), DONE);
        }
        world.until("it takes over", |world| {
            (tell(world, kept, kept, lost) == DONE).then_some(())
        });
        world.crash(kept);
        world.start(kept);
        world.until("all vote again", |world| {
            let voters = survivor(world, kept, GROUP, 0).remains.voters;
            (voters.len() == nodes).then_some(())
        });
        shelves.expected.remove(&0);
        shelves.put(10, 1_000);
        shelves.demand_whole();
    }
}

#[test]
fn no_entry_is_given_up_while_a_machine_runs_on_it() {
    let (mut shelves, [lost, _]) = damaged(3);
    let leader = shelves.leader();
    let (world, restarted) = (&mut shelves.world, (leader + 1) % 3);
    world.crash(restarted);
    world.start(restarted);
    world.steps(20);
    let rebuilding = report(world, restarted, &[]);
    assert_eq!(
        (rebuilding.rebuilding_at, rebuilding.is_stopped),
        (Some(lost), false)
    );
    assert_eq!(reasons(world, restarted), [Code::MemberBehind.number()]);
    await_stop(world, restarted);
    assert_eq!(report(world, leader, &[lost]).held, [lost]);
    assert_eq!(
        tell(world, leader, restarted, lost),
        RecoveryAnswer::NotLost
    );
    assert_eq!(tell(world, leader, leader, lost), RecoveryAnswer::NotLost);
    let led = RecoveryAnswer::Step(ReplicaRecovered::Led);
    assert_eq!(tell(world, restarted, restarted, lost), led);
}

#[test]
fn a_node_tells_its_live_entries_and_the_version_that_they_need() {
    let mut shelves = Shelves::new(1, 1);
    let [_, oldest, _] = [0, 1, 2].map(|key| shelves.put(key, 1_000));
    shelves.remove(0, 1);
    let told = report(&mut shelves.world, 0, &[]);
    let live = told.live.unwrap()[0];
    assert_eq!((live.operation, live.count, live.oldest), (1, 2, oldest));
    assert!(live.bytes > 2_000 && told.written_bytes > live.bytes);
    let logs = ask(&mut shelves.world, 0, &LogsRequest);
    assert_eq!(logs.keeping_machines, ["shelf"]);
    assert_eq!(logs.oldest_versions, [("shelf".to_owned(), 1, GROUP)]);
}

/// Otherwise an operator would give up an entry that a member still has.
#[test]
fn members_are_asked_for_all_entries_however_many_are_lost() {
    let mut shelves = Shelves::new(2, 1);
    let many = u32::try_from(margay_engine::limits::KEPT_IDS_MAX).unwrap() + 50;
    shelves.put_at_once(0..many, 10);
    let last = shelves.put(many, 10);
    shelves.churn(6);
    shelves.world.steps(50);
    shelves.damage_range(0, Index::ZERO..=last);
    shelves.damage_range(1, Index::ZERO..=last.previous());
    shelves.restart();
    await_stop(&mut shelves.world, 0);
    let absent = shelves.world.shard(0).absent_kept_entries(GROUP);
    assert!(absent.len() == many as usize && !absent.contains(&last));
}
