//! Room in the log and in memory. It must be freed when it is no longer needed. A node without room must report that
//! and continue.

use crate::client::{Client, GROUP, Session, Told, formed, group, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::limits::HOUSEKEEPING_TICKS;
use margay_engine::storage::SpaceLevel;
use margay_types::{GroupId, Index};
use margay_wire::refusal::Refusal;

/// A group wrote only once, long ago, and its checkpoint is in the oldest segment. It must write another checkpoint,
/// although it has applied nothing since.
#[test]
fn an_idle_group_does_not_hold_the_oldest_segment_for_ever() {
    let mut world = formed(1, 2);
    let mut client = Client::connect(&mut world, 0, 1);
    client.group = GroupId::new(2);
    let session = client.open(&mut world);
    for sequence in 1..=130 {
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        let answer = client.wait(&mut world, request);
        assert_matches!(answer, Told::Done(_), "command {sequence}: {answer:?}");
    }
}

/// A busy group fills the logs of some followers of other groups, but not those of their leaders. Such a follower asks
/// with each heartbeat until it has applied the entry of the checkpoint.
#[test]
fn a_follower_that_asks_for_room_causes_one_checkpoint() {
    let mut world = formed(5, 5);
    world.steps(500);
    let leaders = [1, 2, 3, 4, 5].map(GroupId::new);
    let leaders = leaders.map(|id| (id, leader_of(&mut world, id).unwrap()));
    let is_apart = |(_, leader): &_| group(&mut world, *leader, GROUP).is_none();
    let (quiet, leader) = leaders.into_iter().find(is_apart).unwrap();
    let mut client = Client::connect(&mut world, leaders[0].1, 1);
    let session = client.open(&mut world);
    let mut checkpoints = Vec::new();
    for sequence in 1..=16 {
        client.count_large(&mut world, session, sequence, 200 << 10);
        for _ in 0..30 {
            world.step();
            checkpoints.push(group(&mut world, leader, quiet).unwrap().checkpoint);
        }
    }
    checkpoints.dedup();
    assert_eq!(checkpoints.len(), 2, "{checkpoints:?}");
}

/// Look at the group with the timers: it holds the segments that the other one has filled.
#[test]
fn a_checkpoint_for_room_waits_a_while_for_a_backlog_of_timers() {
    let mut world = formed(3, 2);
    let leaders = [GROUP, GroupId::new(2)].map(|id| leader_of(&mut world, id).unwrap());
    let mut timed = Client::connect(&mut world, leaders[0], 1);
    let session = timed.open(&mut world);
    world.steps(50);
    let before = group(&mut world, 0, GROUP).unwrap().checkpoint;
    let request = timed.swarm(&mut world, session, 40_000);
    assert_matches!(timed.wait(&mut world, request), Told::Done(_));
    let mut other = Client::connect(&mut world, leaders[1], 2);
    other.group = GroupId::new(2);
    let session = other.open(&mut world);
    for sequence in 1..=30 {
        let request = other.count_large(&mut world, session, sequence, 200 << 10);
        assert_matches!(other.wait(&mut world, request), Told::Done(_));
    }
    world.steps(300);
    assert_eq!(group(&mut world, 0, GROUP).unwrap().checkpoint, before);
    world.until("a checkpoint", |world| {
        (group(world, 0, GROUP)?.checkpoint > before).then_some(())
    });
    let host = world.shard(0).replicas().find(|it| it.group == GROUP);
    assert!(host.unwrap().host.tick_due().is_some(), "it waited for all");
}

/// The disk of a follower hangs. The leaders of several groups send it more than fits into its memory. It must drop
/// the entries without room, and catch up when the disk continues.
#[test]
fn a_follower_without_memory_refuses_entries_and_goes_on() {
    let groups = 12;
    let mut world = formed(3, groups);
    let mut led = [Vec::new(), Vec::new(), Vec::new()];
    for id in (1..=groups).map(GroupId::new) {
        led[leader_of(&mut world, id).unwrap()].push(id);
    }
    let slow = (0..3).min_by_key(|place| led[*place].len()).unwrap();
    led[slow].clear();
    world.node(slow).holds_writes = true;
    let led = || {
        led.iter()
            .enumerate()
            .flat_map(|(place, ids)| ids.iter().map(move |id| (place, *id)))
    };
    assert!(led().count() >= 8, "enough to fill the memory");
    for (leader, id) in led() {
        let mut client = Client::connect(&mut world, leader, 10 + u64::from(id.number()));
        client.group = id;
        let session = client.open(&mut world);
        for sequence in 1..=5 {
            let request = client.count_large(&mut world, session, sequence, 200 << 10);
            let answer = client.wait(&mut world, request);
            assert_matches!(answer, Told::Done(_), "command {sequence}: {answer:?}");
        }
    }
    world.node(slow).holds_writes = false;
    for (_, id) in led() {
        world.until("the slow node has caught up", |world| {
            let leader = leader_of(world, id)?;
            let last = group(world, leader, id)?.last;
            (group(world, slow, id)?.durable == last).then_some(())
        });
    }
}

/// The disk hangs, and a client sends requests to close its session without end. Requests without room must be refused
/// at once.
#[test]
fn closing_without_end_does_not_bring_a_shard_down() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    world.node(0).holds_writes = true;
    client.close_again_and_again(&mut world, session, 200_000);
    world.steps(10);
    world.node(0).holds_writes = false;
    let request = client.send_open(&mut world, 60_000);
    client.wait(&mut world, request);
}

/// One follower is away, and the other one has no room. When it has room again, its message about that is lost. The
/// leader must still learn it, or it would refuse commands for ever.
#[test]
fn a_word_about_room_that_was_lost_is_said_again() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    let (full, away) = ((leader + 1) % 3, (leader + 2) % 3);
    world.isolate(away);
    world.nodes[full].disk.set_capacity_bytes(0);
    let mut sequence = 0;
    loop {
        sequence += 1;
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        if let Told::Refused(refusal) = client.wait(&mut world, request) {
            assert_matches!(refusal, Refusal::NoSpace { .. });
            break;
        }
    }
    world.nodes[full].disk.set_capacity_bytes(1 << 30);
    while world.shard(full).space_level() != SpaceLevel::Free {
        world.step();
        world.lose_words(leader);
    }
    for _ in 0..2 * HOUSEKEEPING_TICKS {
        world.step();
        world.lose_words(leader);
    }
    world.until("a command is taken", |world| {
        let leader = leader_of(world, GROUP)?;
        if client.place != leader {
            client = Client::connect(world, leader, 2);
            client.send_attach(world, session.attached.session);
        }
        let request = client.count(world, session, (sequence, 1), 0);
        matches!(client.wait(world, request), Told::Done(_)).then_some(())
    });
}

/// A cluster, a client with a session at the leader of its first group, and the two followers.
fn led() -> (World, Client, Session, [usize; 2]) {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    client.ignores_soft_mark = true;
    let session = client.open(&mut world);
    let others: Vec<usize> = (0..3).filter(|place| *place != leader).collect();
    (world, client, session, others.try_into().unwrap())
}

/// A follower whose disk is so full that it accepts no more entries.
struct Stuck {
    world: World,
    client: Client,
    session: Session,
    /// The newest command, which is not committed, and its request.
    sequence: u64,
    request: u64,
    /// The place of the full node, its last entry, and the place of the other follower.
    full: usize,
    held: Index,
    away: usize,
}

impl Stuck {
    /// So many commands arrive at once that the follower has no time
    /// to free any. With a `full_count` of 2, the other follower has no room either.
    fn by_a_burst(full_count: usize) -> Self {
        let (mut world, mut client, session, [full, away]) = led();
        let fulls = [full, away].into_iter().take(full_count);
        for place in fulls.clone() {
            world.nodes[place].disk.set_capacity_bytes(0);
        }
        for sequence in 1..=23 {
            let request = client.count_large(&mut world, session, sequence, 200 << 10);
            let answer = client.wait(&mut world, request);
            assert_matches!(answer, Told::Done(_));
        }
        world.until("room", |world| {
            let mut fulls = fulls.clone();
            fulls
                .all(|place| world.shard(place).space_level() == SpaceLevel::Free)
                .then_some(())
        });
        let last = 23 + 8 * full_count as u64;
        for sequence in 24..=last {
            client.count_large(&mut world, session, sequence, 200 << 10);
        }
        world.until("no room", |world| {
            let mut fulls = fulls.clone();
            fulls
                .all(|place| world.shard(place).space_level() == SpaceLevel::Hard)
                .then_some(())
        });
        Self {
            held: group(&mut world, full, GROUP).unwrap().last,
            world,
            session,
            sequence: last,
            request: client.last(),
            client,
            full,
            away,
        }
    }

    /// Restarts the full node. Its disk still has no room.
    fn restart(&mut self) {
        self.world.crash(self.full);
        self.world.nodes[self.full].disk.set_capacity_bytes(0);
        self.world.start(self.full);
    }

    /// Heals the network. The cluster must continue, and so must the full node.
    fn demand_room(mut self) {
        self.world.cuts.clear();
        let answer = self.client.wait(&mut self.world, self.request);
        assert_matches!(answer, Told::Done(_));
        let caught_up = self.demand_progress();
        assert!(caught_up > self.held, "{caught_up} after {}", self.held);
    }

    /// Sends more commands. They must be done, and the full node must store them all. Returns its last entry.
    fn demand_progress(&mut self) -> Index {
        for _ in 0..20 {
            self.sequence += 1;
            let world = &mut self.world;
            let request = (self.client).count_large(world, self.session, self.sequence, 200 << 10);
            let answer = self.client.wait(world, request);
            assert_matches!(answer, Told::Done(_));
        }
        let (leader, full) = (self.client.place, self.full);
        self.world.until("the full node goes on", |world| {
            let last = group(world, leader, GROUP)?.last;
            let durable = group(world, full, GROUP)?.durable;
            (durable == last).then_some(durable)
        })
    }
}

/// The full follower must write a checkpoint by itself, because it cannot store the entry
/// that would request one.
#[test]
fn a_follower_on_a_full_disk_makes_room_once_nobody_needs_what_it_holds() {
    Stuck::by_a_burst(1).demand_room();
}

/// A node without room that hears no other node knows only the commit index that it has saved. It must not use up its
/// reserve on checkpoints that free nothing.
#[test]
fn a_follower_that_starts_alone_on_a_full_disk_makes_room() {
    let mut stuck = Stuck::by_a_burst(1);
    let full = stuck.full;
    stuck.world.isolate(full);
    stuck.restart();
    stuck.world.steps(3_000);
    stuck.demand_room();
}

/// Both followers have no room, and all nodes lose their power. The node with room leads, but no follower can store
/// the first entry of its term. All members must still learn what was committed before, and so what can be freed.
#[test]
fn a_cluster_whose_majority_starts_on_full_disks_makes_room() {
    let mut stuck = Stuck::by_a_burst(2);
    let (leader, fulls) = (stuck.client.place, [stuck.full, stuck.away]);
    let world = &mut stuck.world;
    for full in fulls {
        world.crash(full);
        world.nodes[full].disk.set_capacity_bytes(0);
    }
    // An entry that only the leader has.
    Client::connect(world, leader, 3).send_open(world, 60_000);
    world.steps(3);
    world.crash(leader);
    world.start(leader);
    world.start(stuck.full);
    let led = world.until("a leader", |world| leader_of(world, GROUP));
    assert_eq!(led, leader, "the others lack entries");
    world.start(stuck.away);
    stuck.client = Client::connect(world, leader, 2);
    stuck.client.ignores_soft_mark = true;
    stuck.session = stuck.client.open(world);
    stuck.sequence = stuck.session.attached.next.number() - 1;
    stuck.demand_progress();
}

/// The disk is full, and the log reuses the segments that it has. A small checkpoint of an idle group must not stop
/// that.
#[test]
fn a_log_on_a_full_disk_goes_on_in_what_it_has() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    world.nodes[0].disk.set_capacity_bytes(0);
    for sequence in 1..=40 {
        world.until("a command is done", |world| {
            let request = client.count_large(world, session, sequence, 200 << 10);
            matches!(client.wait(world, request), Told::Done(_)).then_some(())
        });
    }
}

/// The machine of one group has stopped, and writes no more checkpoints. The other groups must still be asked for
/// theirs.
#[test]
fn a_stopped_machine_keeps_no_other_group_from_making_room() {
    let mut world = formed(1, 2);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    for sequence in 1..=7 {
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    client.panic(&mut world, session, 8);
    world.steps(50);
    let mut client = Client::connect(&mut world, 0, 2);
    client.group = GroupId::new(2);
    let session = client.open(&mut world);
    for sequence in 1..=130 {
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        let answer = client.wait(&mut world, request);
        assert_matches!(answer, Told::Done(_), "command {sequence}: {answer:?}");
    }
}
