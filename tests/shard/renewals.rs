//! A client knows how long its session lives at least, and is told early when it ends.

use crate::caller::{Caller, roles};
use crate::client::{GROUP, formed, group};
use crate::deletions::delete;
use crate::machine::Tell;
use crate::program::Program;
use crate::world::World;
use margay_client::{Overflow, Renewal, Strategy};
use margay_types::Rules;
use margay_wire::Refusal;

fn renewed(world: &mut World, program: Program, pace: Renewal) -> Caller {
    let mut strategy = Strategy::default();
    strategy.renewal = Some(pace);
    Caller::open(world, program, strategy)
}

fn is_suspended(caller: &Caller, now_ns: u64) -> bool {
    let suspension_ns = caller.program.protocol.suspension_ns(caller.key);
    suspension_ns.is_none_or(|it| it <= now_ns)
}

fn has_session(world: &mut World, place: usize) -> bool {
    group(world, place, GROUP).is_some_and(|it| it.sessions > 0)
}

/// The greatest age of the confirmation in milliseconds, and the number of entries, in two timeouts of two seconds.
fn idle(rules: Rules, pace: Renewal) -> (u64, u64) {
    let mut world = formed(3, 1);
    let [leader, ..] = roles(&mut world);
    let mut program = Program::new(2_000);
    program.rules = rules;
    let mut caller = renewed(&mut world, program, pace);
    let applied =
        |world: &mut World| group(world, leader, GROUP).map_or(0, |it| it.applied.number());
    let (before, mut age_ns) = (applied(&mut world), 0);
    for _ in 0..400 {
        caller.steps(&mut world, 1);
        let confirmed_ns = caller.program.protocol.confirmed_ns(caller.key);
        age_ns = age_ns.max(world.now_ns - confirmed_ns.expect("it is open"));
    }
    (age_ns / 1_000_000, applied(&mut world) - before)
}

#[test]
fn an_idle_session_stays_confirmed_by_few_entries() {
    let (age_ms, entries) = idle(Rules::NEWEST, Renewal::Steady);
    assert!(age_ms <= 850 && entries <= 9, "{age_ms} ms, {entries}");
    let (age_ms, entries) = idle(Rules::NEWEST, Renewal::Eager);
    assert!(age_ms <= 300 && entries <= 21, "{age_ms} ms, {entries}");
}

#[test]
fn many_eager_sessions_share_their_entries() {
    let mut world = formed(3, 1);
    let [leader, ..] = roles(&mut world);
    let open = |number| renewed(&mut world, Program::numbered(number, 2_000), Renewal::Eager);
    let mut callers: Vec<Caller> = (1..=8).map(open).collect();
    let before = group(&mut world, leader, GROUP).unwrap().applied.number();
    for _ in 0..200 {
        callers.iter_mut().for_each(|it| it.exchange(&mut world));
        world.step();
    }
    let entries = group(&mut world, leader, GROUP).unwrap().applied.number() - before;
    assert!(entries <= 21, "{entries}");
    assert!(!callers.iter().any(|it| is_suspended(it, world.now_ns)));
}

#[test]
fn a_session_whose_commands_refresh_it_is_confirmed_too() {
    let mut world = formed(3, 1);
    let mut caller = renewed(&mut world, Program::new(1_000), Renewal::Steady);
    for _ in 0..50 {
        caller.count(&mut world);
        assert!(!is_suspended(&caller, world.now_ns));
    }
}

#[test]
fn a_session_that_is_cut_off_is_suspended_before_it_expires() {
    let mut world = formed(3, 1);
    let [leader, ..] = roles(&mut world);
    let mut caller = renewed(&mut world, Program::new(1_000), Renewal::Eager);
    caller.steps(&mut world, 33);
    caller.program.cut(&mut world);
    let mut was_told = false;
    while has_session(&mut world, leader) {
        while caller.program.protocol.next_changed().is_some() {
            was_told = is_suspended(&caller, world.now_ns);
        }
        caller.steps(&mut world, 1);
    }
    assert!(was_told);
    caller.program.is_cut = false;
    caller.until(&mut world, |it| it.lost.is_some());
    assert_eq!(caller.lost, Some(Refusal::SessionExpired));
}

/// It still answers keep-alives, and what it has applied is old.
#[test]
fn a_leader_that_was_deposed_in_a_pause_confirms_nothing() {
    let mut world = formed(3, 1);
    let [leader, follower, other] = roles(&mut world);
    let mut caller = renewed(&mut world, Program::new(1_000), Renewal::Eager);
    caller.steps(&mut world, 20);
    world.node(leader).is_paused = true;
    world.isolate(leader);
    world.until("the next leader expires it", |world| {
        (!has_session(world, follower)).then_some(())
    });
    world.node(leader).is_paused = false;
    caller.program.unheard.extend([follower, other]);
    for _ in 0..40 {
        caller.steps(&mut world, 1);
        assert!(is_suspended(&caller, world.now_ns));
    }
}

#[test]
fn a_session_without_a_quorum_is_suspended_and_then_open_again() {
    let mut world = formed(3, 1);
    let mut caller = renewed(&mut world, Program::new(1_000), Renewal::Steady);
    (0..3).for_each(|place| world.isolate(place));
    caller.steps(&mut world, 300);
    assert!(is_suspended(&caller, world.now_ns));
    world.cuts.clear();
    let now_ns = world.now_ns;
    caller.until(&mut world, |it| !is_suspended(it, now_ns));
    assert_eq!(caller.lost, None);
}

#[test]
fn a_session_ends_as_soon_as_its_keyspace_is_deleted() {
    let mut world = formed(3, 1);
    let mut caller = renewed(&mut world, Program::new(600_000), Renewal::Steady);
    caller.steps(&mut world, 5);
    delete(&mut world);
    assert!(caller.until(&mut world, |it| it.lost.is_some()) <= 20);
    assert_eq!(caller.lost, Some(Refusal::NotFound));
}

#[test]
fn a_session_that_must_not_lose_events_ends_only_when_it_has_lost_one() {
    let mut world = formed(3, 1);
    let mut strategy = Strategy::default();
    strategy.overflow = Overflow::EndSession;
    let mut listener = Caller::open(&mut world, Program::new(5_000), strategy);
    let mut writer = Caller::open(&mut world, Program::numbered(9, 5_000), Strategy::default());
    // More than the bound is sent before any receipt is in the log.
    listener.steps(&mut world, 3);
    (0..3).for_each(|_| writer.submit(3, &Tell(600, None)));
    writer.until(&mut world, |it| it.completed == 3);
    listener.until(&mut world, |it| it.events.len() == 1_800);
    listener.steps(&mut world, 20);
    assert_eq!(listener.lost, None);
    listener.program.cut(&mut world);
    (0..3).for_each(|_| writer.call(&mut world, 3, &Tell(600, None)));
    listener.program.is_cut = false;
    listener.until(&mut world, |it| it.lost.is_some());
    assert_eq!(
        (listener.lost, listener.events.len()),
        (Some(Refusal::SessionExpired), 1_800)
    );
}
