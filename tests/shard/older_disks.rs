//! A disk is older as a whole: proof for one replica fences the others of its node.

use crate::client::{Client, GROUP, keyspace, leader_of};
use crate::forgetting::{SECOND, Scene, health, standing};
use margay_raft::Standing;
use margay_types::GroupId;
use margay_wire::admin::KeyspaceCreate;

/// Nothing was written to group 0 since the copy, so nobody can prove anything there.
#[test]
fn proof_in_one_group_fences_the_replicas_of_all_groups_once() {
    let Scene {
        mut world,
        forgetful,
        leader,
        ..
    } = Scene::play();
    world.start(forgetful);
    world.steps(SECOND);
    for group in [GROUP, GroupId::SYSTEM] {
        assert_eq!(standing(&world, forgetful, group), Some(Standing::Fenced));
    }
    world.start(3 - forgetful - leader);
    world.until("all are whole", |world| {
        health(world, forgetful).is_empty().then_some(())
    });
    for _ in 0..2 * SECOND {
        world.step();
        assert_eq!(
            standing(&world, forgetful, GroupId::SYSTEM),
            Some(Standing::Intact)
        );
    }
}

/// The copy is from before the keyspace, whose first replica may have voted and acknowledged since.
#[test]
fn a_first_replica_that_is_created_again_is_fenced_before_it_acts() {
    let Scene {
        mut world,
        forgetful,
        leader,
        ..
    } = Scene::play_with(|world| {
        let place = world.until("a leader", |world| leader_of(world, GroupId::SYSTEM));
        let name = "later".to_owned();
        Client::operate(world, place, 77).insist(
            world,
            &KeyspaceCreate {
                name,
                ..keyspace(1)
            },
        );
        world.steps(SECOND);
    });
    world.start(3 - forgetful - leader);
    world.steps(SECOND);
    world.start(forgetful);
    let first = world.until("the replica", |world| {
        standing(world, forgetful, GroupId::new(2))
    });
    assert_eq!(first, Standing::Fenced);
    world.until("all are whole", |world| {
        health(world, forgetful).is_empty().then_some(())
    });
}
