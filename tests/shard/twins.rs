//! Two processes with the same data directory.

use crate::client::{Client, formed, formed_by};
use crate::forgetting::{SECOND, health};
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::shard::PeerId;
use margay_types::{Ballot, Index, NodeId, ProcessLife, Rules, ShardId};
use margay_wire::AnyCode;
use margay_wire::Splitter;
use margay_wire::admin::{
    ConfirmedMove, KnownNodesRequest, MovesConfirm, NodeEnd, NodeInfoRequest,
};
use margay_wire::peer::NodeWord;

const SECOND_NODE: PeerId = PeerId {
    node: NodeId::new(2),
    shard: ShardId::FIRST,
};
const COPY: ProcessLife = ProcessLife::new(0xc0b1);

/// Three nodes, of which the first has judged the hello of the second.
fn linked() -> World {
    let mut world = formed(3, 1);
    let life = Client::operate(&mut world, 1, 69)
        .insist(&mut world, &NodeInfoRequest)
        .life;
    assert_eq!(world.shard(0).admit_peer(SECOND_NODE, life, 0), Ok(()));
    world
}

fn is_named(world: &mut World) -> bool {
    health(world, 0)
        .iter()
        .any(|it| it.code == Code::TwinRefused.number())
}

#[test]
fn a_twin_is_refused_while_the_original_answers() {
    let mut world = linked();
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
    let mut world = linked();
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
    let mut world = linked();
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

/// A copy of the second node was recovered for a rehearsal, and one of its successors dials the first node.
#[test]
fn a_caller_does_not_end_a_node_in_the_name_of_one_that_it_hears() {
    let mut world = formed(3, 1);
    let mut table = Client::operate(&mut world, 0, 70)
        .insist(&mut world, &KnownNodesRequest)
        .table;
    table.revision.history = table
        .revision
        .history
        .and(Ballot::new(1), Index::new(1))
        .unwrap();
    for row in table
        .rows
        .iter_mut()
        .filter(|it| it.node != SECOND_NODE.node)
    {
        row.end_as(NodeEnd::GivenUp);
    }
    let bytes = NodeWord::Table(table).frame();
    let is_ended = |world: &mut World| {
        let frame = &mut Splitter::default();
        world
            .shard(0)
            .on_introduction_of_caller(&frame.split_any(&bytes).next().unwrap().unwrap());
        world.shard(0).known_address().is_none()
    };
    assert!(!is_ended(&mut world));
    world.crash(1);
    world.steps(SECOND);
    assert!(!is_ended(&mut world), "the second node reboots");
    world.crash(0);
    world.start(0);
    assert!(is_ended(&mut world), "a node that starts has heard nobody");
}
