//! Two processes with the same data directory.

use crate::client::{Client, formed, formed_by};
use crate::forgetting::{SECOND, health};
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::shard::PeerId;
use margay_types::{NodeId, ProcessLife, Rules, ShardId};
use margay_wire::AnyCode;
use margay_wire::admin::{ConfirmedMove, MovesConfirm, NodeInfoRequest};

const SECOND_NODE: PeerId = PeerId {
    node: NodeId::new(2),
    shard: ShardId::FIRST,
};
const COPY: ProcessLife = ProcessLife::new(0xc0b1);

fn is_named(world: &mut World) -> bool {
    health(world, 0)
        .iter()
        .any(|it| it.code == Code::TwinRefused.number())
}

#[test]
fn a_twin_is_refused_while_the_original_answers() {
    let mut world = formed(3, 1);
    for must_be_named in [false, true] {
        world.steps(SECOND);
        assert_eq!(
            world.shard(0).admit_peer(SECOND_NODE, COPY, 0),
            Err(AnyCode::TwinConnected)
        );
        // One hello may be that of the node itself, after a restart.
        assert_eq!(is_named(&mut world), must_be_named);
    }
    world.steps(6 * SECOND);
    assert!(!is_named(&mut world));
}

#[test]
fn a_node_whose_earlier_life_left_its_link_open_is_let_in_after_an_election_timeout() {
    let mut world = formed(3, 1);
    world.nodes[1].is_paused = true;
    let mut refused = 0;
    while world.shard(0).admit_peer(SECOND_NODE, COPY, 0).is_err() {
        world.step();
        refused += 1;
        assert!(refused <= 62);
    }
    assert!(refused > 30 && !is_named(&mut world));
}

#[test]
fn a_directory_that_lacks_a_confirmed_move_is_refused_for_good() {
    let mut world = formed(3, 1);
    let moved = Client::operate(&mut world, 1, 70).insist(&mut world, &NodeInfoRequest);
    let confirm = |life| MovesConfirm(vec![ConfirmedMove::new(moved.incarnation, life, 1)]);
    for (life, count) in [(COPY, 0), (moved.life, 1)] {
        Client::operate(&mut world, 1, 71 + u64::from(count)).insist(&mut world, &confirm(life));
        assert_eq!(world.shard(1).places().move_count, count);
    }
    Client::operate(&mut world, 0, 73).insist(&mut world, &confirm(moved.life));
    assert_eq!(world.shard(0).places().moved_away, [SECOND_NODE]);
    for place in [0, 1] {
        world.crash(place);
    }
    world.start(0);
    assert_eq!(
        world.shard(0).admit_peer(SECOND_NODE, COPY, 0),
        Err(AnyCode::MovedAway)
    );
    assert_eq!(world.shard(0).admit_peer(SECOND_NODE, COPY, 1), Ok(()));
    world.start(1);
    assert_eq!(world.shard(1).places().move_count, 1);
}

/// A node could go back to a binary that sends no count, and would be refused for good.
#[test]
fn moves_are_not_counted_under_older_rules() {
    let mut world = formed_by(Rules::ACCESS, 3, 1);
    let counts = Client::operate(&mut world, 0, 70).insist(&mut world, &MovesConfirm(Vec::new()));
    assert_eq!(counts, None);
}
