//! Logs without room, in a cluster whose shards tell each other about their room.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::deletions::delete;
use crate::histories::ask;
use crate::machine::break_at;
use core::assert_matches;
use margay_resources::map::Delete;

use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::limits::{REBALANCE_DELAY_TICKS, RECENTLY_FULL_NS, TICK_NS};
use margay_engine::storage::SpaceLevel;

use margay_wire::admin::{LogsRequest, StatusRequest};
use margay_wire::refusal::Refusal;

const LARGE_BYTES: usize = 200 << 10;

/// Sends large commands until one is refused. Returns the number of the last one that was done.
fn write_until_refused(world: &mut World, client: &mut Client, session: Session) -> u64 {
    for sequence in 1..=100 {
        let request = client.count_large(world, session, sequence, LARGE_BYTES);
        match client.wait(world, request) {
            Told::Done(_) => {}
            Told::Refused(Refusal::NoSpace { .. }) => return sequence - 1,
            Told::Refused(refusal) => panic!("command {sequence}: {refusal:?}"),
        }
    }
    panic!("a hundred commands found room")
}

/// One follower is away, and the other one has no room. The leader could not commit new commands, so it must refuse
/// them, and continue when the first follower is back.
#[test]
fn commands_are_refused_while_no_quorum_has_room() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    let mut followers = (0..3).filter(|place| *place != leader);
    let (full, away) = (followers.next().unwrap(), followers.next().unwrap());
    world.isolate(away);
    world.nodes[full].disk.set_capacity_bytes(0);

    let done = write_until_refused(&mut world, &mut client, session);
    assert_eq!(world.shard(leader).space_level(), SpaceLevel::Free);
    assert!(world.shard(full).space_level() > SpaceLevel::Free);

    world.cuts.clear();
    for sequence in done + 1..=done + 20 {
        world.until("a command is done", |world| {
            let request = client.count_large(world, session, sequence, LARGE_BYTES);
            matches!(client.wait(world, request), Told::Done(_)).then_some(())
        });
    }
}

/// The full log is that of a lone leader, or that of the only follower that is left.
#[test]
fn a_command_that_does_not_grow_the_state_passes_the_soft_mark() {
    for nodes in [1, 3] {
        let mut world = formed(nodes, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let sessions = client.open_many(&mut world, 2);
        let full = (leader + 1) % nodes;
        if nodes > 1 {
            world.isolate((leader + 2) % nodes);
        }
        world.nodes[full].disk.set_capacity_bytes(0);
        write_until_refused(&mut world, &mut client, sessions[0]);
        let requests = [
            client.count(&mut world, sessions[1], (1, 1), 0),
            client.swarm(&mut world, sessions[1], 0),
        ];
        let told = requests.map(|request| client.wait(&mut world, request));
        assert_matches!(
            told,
            [Told::Refused(Refusal::NoSpace { .. }), Told::Done(_)],
            "of {nodes} nodes: {told:?}"
        );
    }
}

/// Deletions pass the soft mark until the only follower that is left stores no more.
#[test]
fn a_leader_that_waits_for_a_full_follower_does_not_call_itself_overloaded() {
    let mut world = formed(3, 0);
    let leader = crate::options::create_map(&mut world);
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    world.isolate((leader + 2) % 3);
    world.nodes[(leader + 1) % 3].disk.set_capacity_bytes(0);
    let payload = postcard::to_allocvec(&Delete {
        key: &vec![9; LARGE_BYTES],
    })
    .unwrap();
    let mut sequence = 0;
    let refusal = loop {
        sequence += 1;
        assert!(sequence < 200, "all were admitted");
        let request = client.command(&mut world, session, (sequence, 1), (2, &payload));
        world.steps(2);
        if let Some(Told::Refused(refusal)) = client.answer(&world, request) {
            break refusal;
        }
    };
    assert_matches!(refusal, Refusal::NoSpace { .. });
}

/// All disks are full. A keyspace must still be deletable, and its space must serve the next one.
#[test]
fn a_keyspace_is_deleted_although_all_logs_are_full() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut hoarder = Client::connect(&mut world, leader, 2);
    let hoard = hoarder.open_many(&mut world, 1)[0];
    for sequence in 1..=60 {
        let kept = hoarder.count(&mut world, hoard, (sequence, 1), 60_000);
        hoarder.wait(&mut world, kept);
    }
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for node in &mut world.nodes {
        node.disk.set_capacity_bytes(0);
    }
    write_until_refused(&mut world, &mut client, session);
    world.steps(300);
    assert!(
        world.shard(leader).space_level() > SpaceLevel::Free,
        "it has room again"
    );

    delete(&mut world);
    world.until("all logs have room again", |world| {
        (0..3)
            .all(|place| world.shard(place).space_level() == SpaceLevel::Free)
            .then_some(())
    });
}

/// The leader's log is full, but those of the others are not. One of them must take over, and the group must stay away
/// from its home node while that node has no room. The state is larger than the room that is left there, so no
/// checkpoint can free any.
#[test]
fn a_leader_without_room_gives_leadership_to_a_member_with_room() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut hoarder = Client::connect(&mut world, leader, 2);
    let hoard = hoarder.open_many(&mut world, 1)[0];
    for sequence in 1..=60 {
        let kept = hoarder.count(&mut world, hoard, (sequence, 1), 60_000);
        hoarder.wait(&mut world, kept);
    }
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    world.nodes[leader].disk.set_capacity_bytes(0);
    for sequence in 1..=40 {
        client.count_large(&mut world, session, sequence, LARGE_BYTES);
    }
    world.until("the log is full", |world| {
        (world.shard(leader).space_level() > SpaceLevel::Free).then_some(())
    });
    let next = world.until("another one leads", |world| {
        leader_of(world, GROUP).filter(|place| *place != leader)
    });
    assert_eq!(world.shard(next).space_level(), SpaceLevel::Free);

    let patience = usize::try_from(REBALANCE_DELAY_TICKS).unwrap();
    for _ in 0..patience + 400 {
        world.steps(1);
        assert!(
            world.shard(leader).space_level() > SpaceLevel::Free,
            "it has room again"
        );
        assert_ne!(leader_of(&mut world, GROUP), Some(leader));
    }
}

/// One of the other nodes has room, but its machine has stopped. So only the third node can lead.
#[test]
fn a_leader_without_room_gives_leadership_to_a_member_that_applies() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let (broken, fit) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    break_at(broken);
    world.nodes[leader].disk.set_capacity_bytes(0);
    for sequence in 1..=40 {
        client.count_large(&mut world, session, sequence, LARGE_BYTES);
    }
    world.until("the log is full", |world| {
        (world.shard(leader).space_level() > SpaceLevel::Free).then_some(())
    });
    world.steps(300);
    for _ in 0..50 {
        world.steps(7);
        assert_eq!(leader_of(&mut world, GROUP), Some(fit));
    }
}

/// What the node at this place reports about little room; `None` if it reports nothing.
fn little_space(world: &mut World, place: usize) -> Option<String> {
    let mut operator = Client::operate(world, place, 9);
    let asked = StatusRequest {
        from_group: GROUP,
        groups_max: 1,
    };
    let health = operator.admin(world, &asked).health;
    let little = Code::LittleSpace.number();
    let reason = health.into_iter().find(|reason| reason.code == little);
    reason.map(|reason| reason.text)
}

/// Writes large commands for almost half a minute.
fn grow(world: &mut World, leader: usize) {
    let mut client = Client::connect(world, leader, 1);
    let session = client.open(world);
    for sequence in 1..=20 {
        let request = client.count_large(world, session, sequence, LARGE_BYTES);
        assert_matches!(client.wait(world, request), Told::Done(_));
        world.steps(130);
    }
}

#[test]
fn while_a_node_is_away_its_leaders_say_how_long_there_is_room() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let away = (leader + 1) % 3;
    world.isolate(away);
    grow(&mut world, leader);
    let told = little_space(&mut world, leader).expect("a reason");
    let node = away + 1;
    assert!(told.contains(&format!("node {node} still needs")), "{told}");
    assert!(told.contains("it is full in"), "{told}");
}

/// On a full disk, the mark is `free` whenever a segment is reused. A single look would often see that.
#[test]
fn a_log_that_has_room_again_counts_as_full_for_a_while() {
    let mut world = formed(1, 1);
    let is_full = |world: &mut World| !ask(world, 0, &LogsRequest).lately_full.is_empty();
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    assert!(!is_full(&mut world));
    world.nodes[0].disk.set_capacity_bytes(0);
    write_until_refused(&mut world, &mut client, session);
    world.steps(20);
    world.nodes[0].disk.set_capacity_bytes(u64::MAX);
    world.until("it has room", |world| {
        (world.shard(0).space_level() == SpaceLevel::Free).then_some(())
    });
    assert!(is_full(&mut world));
    world.steps(usize::try_from(RECENTLY_FULL_NS / TICK_NS).unwrap() + 100);
    assert!(!is_full(&mut world));
}

#[test]
fn a_log_that_fills_again_and_again_says_so_once_and_then_that_it_has_room() {
    let mut world = formed(1, 1);
    let lines = |world: &mut World| {
        let notices = world.shard(0).take_notices().into_iter();
        Vec::from_iter(
            notices
                .filter(|it| it.code == Code::LittleSpace)
                .map(|it| it.text),
        )
    };
    let mut client = Client::connect(&mut world, 0, 1);
    for session in client.open_many(&mut world, 3) {
        world.nodes[0].disk.set_capacity_bytes(0);
        write_until_refused(&mut world, &mut client, session);
        world.steps(60);
        world.nodes[0].disk.set_capacity_bytes(u64::MAX);
        world.until("it has room", |world| {
            (world.shard(0).space_level() == SpaceLevel::Free).then_some(())
        });
        world.steps(60);
    }
    let said = lines(&mut world);
    assert!(said.len() == 1 && said[0].contains("refused"), "{said:?}");
    world.steps(usize::try_from(RECENTLY_FULL_NS / TICK_NS).unwrap() + 100);
    assert_eq!(
        lines(&mut world),
        ["there is enough space again: commands are accepted"]
    );
}
