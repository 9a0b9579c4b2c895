//! A log that one hot group fills is cleaned although the others in it are led where there is room.

use margay_simulation::run::RunOptions;
use margay_simulation::setup::make_world;
use margay_simulation::trace::{Trace, Verbosity};
use margay_types::{GroupId, Index};

const BUSY_NS: u64 = 6_000_000_000;

/// Nodes of this seed have one, three and one shard, and much is written to one group. Group 0 is led on the node where
/// it has a log of its own, which is never short of room; its followers share theirs with the hot group.
#[test]
fn an_idle_group_that_is_led_elsewhere_lets_go_of_the_log_of_a_hot_one() {
    let options = RunOptions {
        has_faults: false,
        ..RunOptions::of_seed(1339, BUSY_NS / 1_000_000)
    };
    let mut world = make_world(&options, Trace::new(Verbosity::Quiet));
    let shards: Vec<u16> = world.nodes.iter().map(|node| node.shard_count).collect();
    assert_eq!(shards, [1, 3, 1], "the seed tells another story");
    while world.now_ns < BUSY_NS {
        world.step(BUSY_NS).unwrap();
    }
    for node in [&world.nodes[0], &world.nodes[2]] {
        let mut replicas = node.replicas();
        let system = replicas.find(|view| view.group == GroupId::SYSTEM).unwrap();
        let floor = system.replica.log_floor().index;
        assert!(
            floor > Index::ZERO,
            "node {} keeps group 0 whole",
            node.slot
        );
    }
    assert_eq!(world.settle(), Ok(()));
}

/// The rest of this seed ends while a large checkpoint is written.
#[test]
fn a_log_at_rest_gives_back_the_room_that_a_checkpoint_took() {
    crate::seeds::demand_kept(&[], 5_000, [3_102_258]);
}

/// In this seed, nine unused segments wait behind the checkpoints of backups that nobody finished.
#[test]
fn a_log_at_rest_gives_back_the_room_that_abandoned_backups_took() {
    crate::seeds::demand_kept(&[], 20_000, [2_383_376_298]);
}
