//! Two processes with the same data directory.

use crate::client::{Client, formed};
use crate::forgetting::{SECOND, health};
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::shard::PeerId;
use margay_types::{Ballot, BootId, Index, NodeId, ShardId};
use margay_wire::Splitter;
use margay_wire::admin::{
    ConfirmedMove, KnownNodesRequest, MovesConfirm, NodeEnd, NodeInfoRequest,
};
use margay_wire::hello::Counts;
use margay_wire::peer::NodeMessage;

const SECOND_NODE: PeerId = PeerId {
    node: NodeId::new(2),
    shard: ShardId::FIRST,
};
const COPY: BootId = BootId::new(0xc0b1);

fn after_moves(count: u32) -> Counts {
    Counts::new(count, 0)
}

/// Three nodes, of which the first has judged the hello of the second.
fn linked() -> World {
    let mut world = formed(3, 1);
    let boot_id = Client::operate(&mut world, 1, 69)
        .insist(&mut world, &NodeInfoRequest)
        .boot_id;
    assert_eq!(
        world
            .shard(0)
            .admit_peer(SECOND_NODE, boot_id, after_moves(0)),
        Ok(())
    );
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
            world.shard(0).admit_peer(SECOND_NODE, COPY, after_moves(0)),
            Err(margay_wire::Code::TwinConnected)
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
    while world
        .shard(0)
        .admit_peer(SECOND_NODE, COPY, after_moves(0))
        .is_err()
    {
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
    let confirm = |boot_id| MovesConfirm(vec![ConfirmedMove::new(moved.incarnation, boot_id, 1)]);
    for (boot_id, count) in [(COPY, 0), (moved.boot_id, 1)] {
        Client::operate(&mut world, 1, 71 + u64::from(count)).insist(&mut world, &confirm(boot_id));
        assert_eq!(world.shard(1).node_locations().counts.moves, count);
    }
    Client::operate(&mut world, 0, 73).insist(&mut world, &confirm(moved.boot_id));
    assert_eq!(world.shard(0).node_locations().moved_away, [SECOND_NODE]);
    for place in [0, 1] {
        world.crash(place);
    }
    world.start(0);
    assert_eq!(
        world.shard(0).admit_peer(SECOND_NODE, COPY, after_moves(0)),
        Err(margay_wire::Code::MovedAway)
    );
    assert_eq!(
        world.shard(0).admit_peer(SECOND_NODE, COPY, after_moves(1)),
        Ok(())
    );
    world.start(1);
    assert_eq!(world.shard(1).node_locations().counts.moves, 1);
}

/// The table after a recovery with the log of `copied`, as a successor brings it. Of the old nodes only `kept` is left.
fn table_of_recovered(world: &mut World, copied: NodeId, kept: NodeId) -> Vec<u8> {
    let mut table = Client::operate(world, 0, 70)
        .insist(world, &KnownNodesRequest)
        .table;
    table.revision.history = table
        .revision
        .history
        .and(Ballot::new(1).kept_by(copied), Index::new(1))
        .unwrap();
    for row in table.rows.iter_mut().filter(|it| it.node != kept) {
        row.end_as(NodeEnd::GivenUp);
    }
    NodeMessage::Table(table).frame()
}

/// Does the first node believe a caller with this table, and give up itself or its peers?
fn is_believed(world: &mut World, table: &[u8]) -> bool {
    let frames = &mut Splitter::default();
    let shard = world.shard(0);
    shard.on_introduction_of_caller(&frames.split(table).next().unwrap().unwrap());
    shard.known_address().is_none() || shard.introduction() == table
}

#[test]
fn the_successor_of_a_recovered_copy_is_believed_only_by_a_node_that_hears_no_original() {
    for (copied, kept) in [(1, 1), (2, 2), (2, 3)] {
        let mut world = formed(3, 1);
        let table = table_of_recovered(&mut world, NodeId::new(copied), NodeId::new(kept));
        world.steps(2 * SECOND);
        assert!(!is_believed(&mut world, &table) && is_named(&mut world));
        for place in [1, 2] {
            world.crash(place);
        }
        world.steps(SECOND);
        assert!(!is_believed(&mut world, &table), "the others reboot");
        world.crash(0);
        world.start(0);
        assert!(!is_believed(&mut world, &table), "it has only just started");
        world.steps(2 * SECOND);
        assert!(is_believed(&mut world, &table), "it has heard nobody");
    }
}

/// The second node has survived alone, and was replaced later. The others boot, and hear each other.
#[test]
fn a_member_that_missed_a_recovery_does_not_shield_the_nodes_that_were_given_up() {
    for kept in [1, 3] {
        let mut world = formed(3, 1);
        let table = table_of_recovered(&mut world, SECOND_NODE.node, NodeId::new(kept));
        world.crash(1);
        world.crash(0);
        world.start(0);
        world.steps(3 * SECOND);
        assert!(is_believed(&mut world, &table));
    }
}

/// The first node has heard nobody since its start.
#[test]
fn a_recovery_after_a_move_that_the_given_up_node_missed_is_not_believed() {
    let mut world = formed(3, 1);
    let kept = SECOND_NODE.node;
    let frame = table_of_recovered(&mut world, kept, kept);
    let frames = &mut Splitter::default();
    let Ok(NodeMessage::Table(mut table)) =
        NodeMessage::decode(frames.split(&frame).next().unwrap().unwrap().body)
    else {
        panic!("no table")
    };
    table.rows[1].move_count = 1;
    (0..3).for_each(|place| world.crash(place));
    world.start(0);
    world.steps(3 * SECOND);
    assert!(!is_believed(&mut world, &NodeMessage::Table(table).frame()) && is_named(&mut world));
    assert!(is_believed(&mut world, &frame));
}

/// A process dials once as the second node. The first one probes its address, where `answering` answers.
fn contest(world: &mut World, dialing: BootId, answering: BootId) {
    assert!(
        world
            .shard(0)
            .admit_peer(SECOND_NODE, dialing, after_moves(0))
            .is_err()
    );
    let contested = world.shard(0).node_locations().contested;
    assert_eq!(contested[0].address, world.nodes[1].address);
    world
        .shard(0)
        .on_probed(contested[0].incarnation, answering);
}

#[test]
fn a_known_copy_does_not_take_the_place_of_a_node_that_restarts() {
    let mut world = linked();
    let original = Client::operate(&mut world, 1, 70)
        .insist(&mut world, &NodeInfoRequest)
        .boot_id;
    contest(&mut world, COPY, original);
    assert_eq!(world.shard(0).node_locations().moved_away, []);
    world.crash(1);
    world.steps(SECOND);
    assert_eq!(
        world.shard(0).admit_peer(SECOND_NODE, COPY, after_moves(0)),
        Err(margay_wire::Code::TwinConnected)
    );
    assert_eq!(
        world
            .shard(0)
            .admit_peer(SECOND_NODE, BootId::new(7), after_moves(0)),
        Ok(())
    );
    // The copy is moved to the address of the node.
    let incarnation = world.nodes[1].incarnation;
    world.shard(0).on_probed(incarnation, COPY);
    assert_eq!(
        world.shard(0).admit_peer(SECOND_NODE, COPY, after_moves(0)),
        Ok(())
    );
}

#[test]
fn a_process_that_came_first_loses_its_link_to_the_one_at_the_address() {
    let mut world = linked();
    let later = BootId::new(7);
    contest(&mut world, later, later);
    assert_eq!(world.shard(0).node_locations().moved_away, [SECOND_NODE]);
    world.isolate(1);
    assert_eq!(
        world
            .shard(0)
            .admit_peer(SECOND_NODE, later, after_moves(0)),
        Ok(())
    );
}

/// The second node reboots, and meanwhile a copy from a rehearsal dials in its name.
#[test]
fn a_caller_with_an_unknown_move_or_recovery_must_answer_at_the_address_of_its_node() {
    for counts in [Counts::new(1, 0), Counts::new(0, 1)] {
        let mut world = linked();
        world.crash(1);
        world.steps(2 * SECOND);
        assert_eq!(
            world.shard(0).admit_peer(SECOND_NODE, COPY, counts),
            Err(margay_wire::Code::TwinConnected)
        );
        let incarnation = world.shard(0).node_locations().contested[0].incarnation;
        world.shard(0).on_probed(incarnation, COPY);
        assert_eq!(world.shard(0).admit_peer(SECOND_NODE, COPY, counts), Ok(()));
    }
}

#[test]
fn a_given_up_node_that_goes_on_answering_is_named() {
    let mut world = formed(3, 1);
    let first = NodeId::new(1);
    let table = table_of_recovered(&mut world, first, first);
    let frames = &mut Splitter::default();
    world
        .shard(0)
        .on_introduction(&frames.split(&table).next().unwrap().unwrap());
    let incarnation = world.nodes[1].incarnation;
    let mut named = Vec::new();
    for answers in [true, true, false] {
        world.steps(if answers { 2 * SECOND } else { 6 * SECOND });
        if answers {
            world.shard(0).on_probed(incarnation, COPY);
        }
        named.push(
            health(&mut world, 0)
                .iter()
                .any(|it| it.text.contains("still runs")),
        );
    }
    assert_eq!(named, [false, true, false]);
}
