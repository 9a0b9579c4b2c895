//! The memory that a node keeps free for the timers of its machines.

use super::{Stage, reason, set_percent, state, ticks};
use crate::client::Told;
use crate::machine::RESERVE_BYTES;
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::limits::{RESERVE_TICKS, SHRINK_TICKS};
use margay_wire::refusal::Refusal;

/// A fast writer fills a small node within a second.
#[track_caller]
fn assert_reserve_counts_at_once(world: &mut World, place: usize) {
    set_percent(world, place, 50);
    world.until("there is a machine", |world| state(world, place));
    assert_eq!(reason(world, place, Code::MemoryFull), None);
    RESERVE_BYTES.set(Some(45 << 20));
    world.steps(ticks(RESERVE_TICKS));
    let reason = reason(world, place, Code::MemoryFull).expect("the node is full");
    assert!(reason.contains("free for timers"), "{reason}");
}

fn reserving_stage() -> Stage {
    RESERVE_BYTES.set(Some(0));
    Stage::new()
}

#[test]
fn the_reserve_of_a_new_group_counts_at_once() {
    let mut stage = reserving_stage();
    assert_reserve_counts_at_once(&mut stage.world, stage.leader);
}

#[test]
fn the_reserve_counts_at_once_after_a_restart() {
    let mut stage = reserving_stage();
    stage.world.crash(stage.follower);
    stage.world.start(stage.follower);
    assert_reserve_counts_at_once(&mut stage.world, stage.follower);
}

#[test]
fn the_reserve_of_a_dropped_state_counts_at_once_when_it_returns() {
    let mut stage = reserving_stage();
    stage.unload_follower();
    stage.world.steps(ticks(SHRINK_TICKS));
    assert_reserve_counts_at_once(&mut stage.world, stage.follower);
}

#[test]
fn commands_under_way_cannot_take_the_reserve() {
    for (reserve_mib, is_refused) in [(0, false), (75, true)] {
        let mut stage = reserving_stage();
        RESERVE_BYTES.set(Some(reserve_mib << 20));
        stage.set_all(10);
        stage.world.steps(ticks(SHRINK_TICKS));
        let other = stage.client.open_many(&mut stage.world, 2)[1];
        stage.client.swarm(&mut stage.world, stage.session, 50_000);
        let second = stage.client.swarm(&mut stage.world, other, 2_000);
        let told = stage.client.wait(&mut stage.world, second);
        let is_overloaded = matches!(told, Told::Refused(Refusal::Overloaded { .. }));
        assert_eq!(is_overloaded, is_refused, "{told:?}");
    }
}
