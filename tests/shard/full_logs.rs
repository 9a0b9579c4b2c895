//! Logs without room, in a cluster whose shards tell each other about their room.

use crate::client::{Client, GROUP, Session, Told, formed, formed_by, leader_of};
use crate::deletions::delete;
use crate::histories::ask;
use crate::machine::break_at;
use crate::options::create_map;
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::limits::{HOMING_TICKS, LATELY_FULL_NS, TICK_NS};
use margay_engine::storage::Room;
use margay_resources::map::{Delete, Put};
use margay_types::Rules;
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
    assert_eq!(world.shard(leader).room(), Room::Free);
    assert!(world.shard(full).room() > Room::Free);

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
        assert!(
            matches!(
                told,
                [Told::Refused(Refusal::NoSpace { .. }), Told::Done(_)]
            ),
            "of {nodes} nodes: {told:?}"
        );
    }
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
    assert!(world.shard(leader).room() > Room::Free, "it has room again");

    delete(&mut world);
    world.until("all logs have room again", |world| {
        (0..3)
            .all(|place| world.shard(place).room() == Room::Free)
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
        (world.shard(leader).room() > Room::Free).then_some(())
    });
    let next = world.until("another one leads", |world| {
        leader_of(world, GROUP).filter(|place| *place != leader)
    });
    assert_eq!(world.shard(next).room(), Room::Free);

    let patience = usize::try_from(HOMING_TICKS).unwrap();
    for _ in 0..patience + 400 {
        world.steps(1);
        assert!(world.shard(leader).room() > Room::Free, "it has room again");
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
        (world.shard(leader).room() > Room::Free).then_some(())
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
        assert!(matches!(client.wait(world, request), Told::Done(_)));
        world.steps(130);
    }
}

/// The last rules by which nobody gets the state of the others. Logs then only grow until an operator helps.
const BEFORE_STREAMS: Rules = Rules::new(Rules::HEALING.number() - 1);

/// One machine panics, so its node stores entries that it cannot apply. The other nodes continue.
#[test]
fn a_log_that_only_grows_says_how_long_there_is_room() {
    let mut world = formed_by(BEFORE_STREAMS, 3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let broken = (leader + 1) % 3;
    break_at(broken);
    grow(&mut world, leader);
    let told = little_space(&mut world, broken).expect("a reason");
    assert!(told.contains("group 1 still needs"), "{told}");
    assert!(told.contains("it is full in"), "{told}");
    assert_eq!(little_space(&mut world, leader), None);
}

#[test]
fn while_a_node_is_away_its_leaders_say_how_long_there_is_room() {
    let mut world = formed_by(BEFORE_STREAMS, 3, 1);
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
        (world.shard(0).room() == Room::Free).then_some(())
    });
    assert!(is_full(&mut world));
    world.steps(usize::try_from(LATELY_FULL_NS / TICK_NS).unwrap() + 100);
    assert!(!is_full(&mut world));
}

/// A `map` on one node, with its session and the number of its last command.
struct Store(World, Client, Session, u64);

impl Store {
    /// Puts new keys until the disk is full. Returns their number, and the least room that the log has had.
    fn filled(capacity_mib: u64) -> (Self, u8, Room) {
        let mut world = formed(1, 0);
        create_map(&mut world);
        world.nodes[0].disk.set_capacity_bytes(capacity_mib << 20);
        let mut client = Client::connect(&mut world, 0, 1);
        let session = client.open(&mut world);
        let (mut store, mut count, mut worst) = (Self(world, client, session, 0), 0, Room::Free);
        let mut refusals = 0;
        while refusals < 100 {
            let is_done = store.put(count);
            (count, refusals) = if is_done {
                (count + 1, 0)
            } else {
                (count, refusals + 1)
            };
            store.0.steps(1);
            worst = worst.max(store.0.shard(0).room());
        }
        (store, count, worst)
    }

    fn put(&mut self, key: u8) -> bool {
        self.send(
            1,
            &Put {
                key: &[key],
                value: &[7; LARGE_BYTES],
            },
        )
    }

    fn send(&mut self, operation: u16, command: &impl serde::Serialize) -> bool {
        let Self(world, client, session, last) = self;
        let payload = postcard::to_allocvec(command).unwrap();
        let request = client.command(
            world,
            *session,
            (*last + 1, *last + 1),
            (operation, &payload),
        );
        let is_done = matches!(client.wait(world, request), Told::Done(_));
        *last += u64::from(is_done);
        is_done
    }
}

/// The last checkpoint is larger than all the room that is left, and the next one cannot be finished.
#[test]
fn a_large_state_that_fills_the_disk_leaves_the_reserve_and_can_be_deleted() {
    for capacity_mib in (30..=60).step_by(6) {
        let (mut store, count, worst) = Store::filled(capacity_mib);
        assert_eq!(worst, Room::Soft, "{capacity_mib} MiB");
        for key in 0..count {
            // The checkpoint that frees the disk may need the reserve for a moment.
            let is_done = (0..50).any(|_| {
                store.0.steps(1);
                store.send(2, &Delete { key: &[key] })
            });
            assert!(is_done, "{capacity_mib} MiB, key {key} of {count}");
        }
        store.0.steps(300);
        assert!((0..20).all(|key| store.put(key)), "{capacity_mib} MiB");
    }
}

/// Small values count three times their bytes in the size that a `map` tells.
#[test]
fn a_checkpoint_of_small_values_may_use_the_reserve_that_it_fits_into() {
    let mut world = formed(1, 0);
    create_map(&mut world);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    let mut store = Store(world, client, session, 0);
    for batch in 0..160_u32 {
        let Store(world, client, session, last) = &mut store;
        let (acknowledged, mut request) = (*last + 1, 0);
        for key in batch * 100..(batch + 1) * 100 {
            *last += 1;
            let payload = postcard::to_allocvec(&Put {
                key: &key.to_be_bytes(),
                value: &[7; 80],
            })
            .unwrap();
            request = client.command(world, *session, (*last, acknowledged), (1, &payload));
        }
        assert!(matches!(client.wait(world, request), Told::Done(_)));
    }
    store.0.nodes[0].disk.set_capacity_bytes(0);
    for round in 0..30 {
        let is_done = (0..300).any(|_| {
            store.0.steps(1);
            store.put(0)
        });
        assert!(is_done, "round {round}");
    }
}
