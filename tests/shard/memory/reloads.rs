//! Tests that only a failed attempt to load a state delays the next attempt.

use super::{Stage, set_percent, state};
use crate::client::GROUP;
use crate::world::World;

fn received_states(world: &mut World, place: usize) -> u64 {
    let mut replicas = world.shard(place).replicas();
    let replica = replicas.find(|it| it.group == GROUP).unwrap();
    replica.received_checkpoints
}

/// The follower is cut off as soon as it has installed a state, so it never catches up. It then drops that state, loads
/// it again, and needs the next one. If a load that has succeeded counted as a failure, its pause would double in each
/// round, and would soon exceed the ten seconds that `until` waits.
#[test]
fn a_member_that_never_catches_up_is_not_delayed_by_loads_that_have_succeeded() {
    let mut stage = Stage::new();
    let hoard = stage.hoard();
    let follower = stage.follower;
    set_percent(&mut stage.world, follower, 50);
    stage.world.isolate(follower);
    for _ in 0..5 {
        // The others release the entries that the follower lacks. Their small disks may refuse a command until then.
        for _ in 0..200 {
            stage.try_to_write(200 << 10);
            stage.client.keep_alive(&mut stage.world, hoard);
            stage.world.steps(2);
        }
        let before = received_states(&mut stage.world, follower);
        stage.world.cuts.clear();
        stage
            .world
            .until("the leader's state is installed", |world| {
                state(world, follower).filter(|_| received_states(world, follower) > before)
            });
        stage.world.isolate(follower);

        stage.unload_follower();
        set_percent(&mut stage.world, follower, 50);
        stage.world.until("the own checkpoint is loaded", |world| {
            stage.client.keep_alive(world, stage.session);
            stage.client.keep_alive(world, hoard);
            state(world, follower)
        });
    }
}
