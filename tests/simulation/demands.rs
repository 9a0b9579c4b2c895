//! A run demands no progress where its own faults leave no quorum.

use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_simulation::faults::trials::{Trial, Trials};
use margay_simulation::job::Job;
use margay_simulation::run::RunOptions;
use margay_simulation::setup::make_world;
use margay_simulation::trace::{Trace, Verbosity};
use margay_simulation::world::world::World;
use margay_wire::admin::{KeyspaceCreate, NodeState};
use margay_wire::frame::HEADER_BYTES;
use margay_wire::peer::NodeMessage;

const SECOND_NS: u64 = 1_000_000_000;

fn calm_world(seed: u64, node_count: usize, trials: Trials) -> World {
    let options = RunOptions {
        node_count: Some(node_count),
        has_faults: false,
        trials,
        ..RunOptions::of_seed(seed, 1_000)
    };
    make_world(&options, Trace::new(Verbosity::Quiet))
}

/// A bit that is still to flip when the faults end does so at once.
#[test]
fn no_node_stays_broken_beside_one_whose_bit_flips_at_the_last_moment() {
    let flips = |seed: &u64| {
        let mut world = calm_world(*seed, 3, Trials::default());
        world.run_for(2 * SECOND_NS).unwrap();
        world.plan_flip(0);
        assert_eq!(world.run_degraded(*seed), Ok(()), "seed {seed}");
        let (is_flipped, has_limped) = (world.nodes[0].is_flipped, world.now_ns > 2 * SECOND_NS);
        assert!(!(is_flipped && has_limped), "seed {seed}");
        assert_eq!(world.settle(), Ok(()), "seed {seed}");
        is_flipped
    };
    assert_eq!((1..=40).filter(flips).take(3).count(), 3);
}

/// Whether the first node knows of a second active one.
fn has_grown(world: &World) -> bool {
    world.nodes[0].shards().take(1).any(|shard| {
        let word = shard
            .introduction()
            .get(HEADER_BYTES..)
            .map(NodeMessage::decode);
        matches!(word, Some(Ok(NodeMessage::Table(table)))
            if table.rows.iter().skip(1).any(|row| row.state == NodeState::Active))
    })
}

/// A node that has joined counts for new groups before it votes in group 0. So group 0 keeps its quorum.
#[test]
fn a_keyspace_is_refused_while_the_nodes_that_joined_are_down_and_created_later() {
    let is_refused = |seed: &u64| {
        let mut world = calm_world(*seed, 1, Trials::default().with(Trial::Nodes));
        while !has_grown(&world) && world.now_ns < 3 * SECOND_NS {
            world.step(u64::MAX).unwrap();
        }
        for place in 1..world.nodes.len() {
            world.crash(place, &CrashLoss::All(CrashOutcome::Kept));
        }
        let create = KeyspaceCreate {
            name: "grown".to_owned(),
            machine: "bench".to_owned(),
            machine_version: 1,
            options: Vec::new(),
            groups: 1,
            replicas: 0,
        };
        world
            .operator
            .add(world.now_ns + SECOND_NS, Job::Keyspace(create));
        assert_eq!(world.run_for(2 * SECOND_NS), Ok(()), "seed {seed}");
        assert_eq!(world.settle(), Ok(()), "seed {seed}");
        world.operator.too_few_nodes_count > 0
    };
    assert_eq!((1..=20).filter(is_refused).take(2).count(), 2);
}
