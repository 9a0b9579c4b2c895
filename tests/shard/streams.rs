//! A member that needs entries which the others have released receives the state instead, and then the log from there.

use crate::client::{Client, GROUP, Session, Told, formed, group, leader_of};
use crate::lineages::acknowledge;
use crate::machine::break_at;
use crate::reasons::found;
use crate::replacing::{begin, finish};
use crate::stranger::{Mended, Mistake, mend};
use crate::world::{Node, World};
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::{LAG_SEGMENTS_MIN, STREAM_TIMEOUT_NS, TICK_NS};
use margay_engine::storage::SpaceLevel;
use margay_simulation::disk_fault::{Fault, FaultPlan};
use margay_types::{GroupId, Index};
use std::time::Duration;

const LARGE_BYTES: usize = 200 << 10;

/// With commands of this number, the log grows far beyond what is kept for a member that is away.
const MANY: u64 = 30 * LAG_SEGMENTS_MIN as u64;

struct Stage {
    world: World,
    client: Client,
    session: Session,
    sequence: u64,
    away: usize,
}

/// The last entry that the machine of this node has applied, and its effect chain.
fn state(world: &mut World, place: usize) -> (Index, [u8; 16]) {
    let mut replicas = world.shard(place).replicas();
    let replica = replicas.find(|it| it.group == GROUP).unwrap();
    (replica.host.applied_index(), replica.host.chain())
}

fn last(world: &mut World, place: usize) -> Index {
    let mut replicas = world.shard(place).replicas();
    let replica = replicas.find(|it| it.group == GROUP).unwrap();
    replica.replica.last_index()
}

fn refills(world: &mut World, place: usize) -> u64 {
    let mut replicas = world.shard(place).replicas();
    replicas
        .find(|it| it.group == GROUP)
        .unwrap()
        .received_checkpoints
}

fn awaits_witness(world: &mut World, place: usize) -> bool {
    world
        .shard(place)
        .replicas()
        .any(|it| it.group == GROUP && it.awaits_witness)
}

fn floor(world: &mut World, place: usize) -> Index {
    let mut replicas = world.shard(place).replicas();
    let replica = replicas.find(|it| it.group == GROUP).unwrap();
    replica.replica.log_floor().index
}

impl Stage {
    /// Three nodes. One of them is cut off.
    fn new() -> Self {
        Self::of(formed(3, 1))
    }

    fn of(mut world: World) -> Self {
        let leader = world.until("it is led", |world| leader_of(world, GROUP));
        let away = (leader + 1) % 3;
        let mut client = Client::connect(&mut world, leader, 1);
        let session = client.open(&mut world);
        world.isolate(away);
        Self {
            world,
            client,
            session,
            sequence: 0,
            away,
        }
    }

    fn leader(&self) -> usize {
        self.client.place
    }

    fn write(&mut self, count: u64) {
        for _ in 0..count {
            self.sequence += 1;
            let (world, client) = (&mut self.world, &mut self.client);
            let request = client.count_large(world, self.session, self.sequence, LARGE_BYTES);
            let answer = client.wait(world, request);
            assert_matches!(answer, Told::Done(_));
        }
    }

    /// Another session keeps outputs of this many bytes, so that the state has many chunks.
    fn hoard(&mut self, outputs: u64) {
        let leader = self.leader();
        let mut hoarder = Client::connect(&mut self.world, leader, 2);
        let hoard = hoarder.open_many(&mut self.world, 1)[0];
        for sequence in 1..=outputs {
            let kept = hoarder.count(&mut self.world, hoard, (sequence, 1), 60_000);
            hoarder.wait(&mut self.world, kept);
        }
    }

    /// Writes until the others have released what the one that is away needs.
    fn leave_behind(&mut self) {
        let (away, leader) = (self.away, self.leader());
        for _ in 0..10 {
            self.write(MANY / 2);
            self.world.steps(50);
            if floor(&mut self.world, leader) > last(&mut self.world, away) {
                return;
            }
        }
        panic!("nothing was released");
    }

    /// Bytes of the entries that follow the state. How many there are depends on where segments of the log end.
    fn tail_bytes(&mut self) -> usize {
        let leader = self.leader();
        let (floor, last) = (
            floor(&mut self.world, leader),
            last(&mut self.world, leader),
        );
        usize::try_from(last.since(floor)).unwrap() * (LARGE_BYTES + 1_000)
    }

    /// Waits until the member has the state of the others. Returns the time that it took.
    fn until_whole(&mut self) -> u64 {
        let begun_ns = self.world.now_ns;
        let away = self.away;
        self.world.until("it has what the others have", |world| {
            let others = (0..3).find(|place| *place != away && world.nodes[*place].shard.is_some());
            let own = world.nodes[away]
                .shard
                .is_some()
                .then(|| state(world, away));
            (own == others.map(|place| state(world, place))).then_some(())
        });
        self.world.now_ns - begun_ns
    }
}

#[test]
fn a_member_that_was_away_for_long_gets_the_state() {
    let mut stage = Stage::new();
    stage.leave_behind();
    stage.world.carried_bytes.clear();
    stage.world.cuts.clear();
    stage.until_whole();
    let carried = stage.world.carried_bytes[&(stage.leader(), stage.away)];
    let lacking = usize::try_from(MANY).unwrap() * LARGE_BYTES;
    assert!(
        carried < lacking / 2,
        "{carried} bytes instead of {lacking}"
    );
    // It counts again, and a restart finds what it got.
    let other = 3 - stage.away - stage.leader();
    stage.world.crash(other);
    stage.write(3);
    stage.world.crash(stage.away);
    stage.world.start(stage.away);
    stage.write(3);
    stage.until_whole();
}

#[test]
fn a_state_of_many_chunks_arrives_whole() {
    let mut stage = Stage::new();
    stage.hoard(40);
    stage.leave_behind();
    stage.world.cuts.clear();
    stage.until_whole();
    stage.world.crash(stage.away);
    stage.world.start(stage.away);
    stage.until_whole();
}

/// Nothing that has arrived is sent again after a lost connection.
#[test]
fn a_stream_goes_on_where_it_was_cut() {
    let mut stage = Stage::new();
    stage.hoard(40);
    stage.leave_behind();
    let tail_bytes = stage.tail_bytes();
    stage.world.carried_bytes.clear();
    for _ in 0..10 {
        stage.world.cuts.clear();
        stage.world.steps(15);
        stage.world.isolate(stage.away);
        stage.world.steps(3);
    }
    stage.world.cuts.clear();
    stage.until_whole();
    let carried = stage.world.carried_bytes[&(stage.leader(), stage.away)];
    assert!(
        carried < 4_000_000 + tail_bytes,
        "{carried} bytes for a state of 2.4 MB"
    );
}

/// All replicas write the same bytes, so the next leader goes on with the chunks that are missing.
#[test]
fn a_stream_goes_on_with_another_leader() {
    let mut stage = Stage::new();
    stage.hoard(40);
    stage.leave_behind();
    let tail_bytes = stage.tail_bytes();
    stage.world.carried_bytes.clear();
    stage.world.cuts.clear();
    let (sender, away) = (stage.leader(), stage.away);
    let sent = |world: &World, from| world.carried_bytes.get(&(from, away)).copied();
    stage.world.until("half of it is there", |world| {
        sent(world, sender).filter(|bytes| *bytes > 1_200_000)
    });
    stage.world.crash(sender);
    let other = 3 - away - sender;
    stage.world.until("it has the state", |world| {
        (state(world, away) == state(world, other)).then_some(())
    });
    let carried = sent(&stage.world, other).unwrap();
    assert!(
        carried < 1_600_000 + tail_bytes,
        "{carried} bytes were sent again"
    );
}

#[test]
fn a_stream_survives_its_sender_and_its_receiver() {
    let mut stage = Stage::new();
    stage.hoard(40);
    stage.leave_behind();
    stage.world.cuts.clear();
    stage.world.steps(20);
    stage.world.crash(stage.away);
    stage.world.start(stage.away);
    stage.world.steps(60);
    let sender = stage.leader();
    stage.world.crash(sender);
    stage.world.steps(100);
    stage.world.start(sender);
    stage.until_whole();
}

/// Each end of a stream is killed after one step of it, after two, and so on until the state is installed.
#[test]
fn a_stream_survives_a_kill_at_each_step() {
    let mut stage = Stage::new();
    stage.hoard(12);
    stage.leave_behind();
    (0..3).for_each(|place| stage.world.crash(place));
    stage.world.cuts.clear();
    let disks: Vec<_> = stage.world.nodes.iter().map(|it| it.disk.fork()).collect();
    let away = stage.away;
    for kills_sender in [false, true] {
        for steps in 0.. {
            let world = &mut stage.world;
            for (place, disk) in disks.iter().enumerate() {
                world.node(place).disk = disk.fork();
                world.start(place);
            }
            let sender = until_chunks_flow(world, away);
            world.steps(steps);
            let is_installed = refills(world, away) > 0;
            let victim = if kills_sender { sender } else { away };
            world.crash(victim);
            world.start(victim);
            world.until("it has a state", |world| {
                (refills(world, away) > 0).then_some(())
            });
            stage.until_whole();
            (0..3).for_each(|place| stage.world.crash(place));
            if is_installed {
                assert!(steps > 2, "the stream took only {steps} steps");
                break;
            }
        }
    }
}

/// Waits until the first chunk has left for a member. Returns the place of its sender.
fn until_chunks_flow(world: &mut World, to: usize) -> usize {
    world.carried_bytes.clear();
    world.until("a chunk is sent", |world| {
        let mut carried = world.carried_bytes.iter();
        let chunk = carried.find(|((_, receiver), bytes)| *receiver == to && **bytes > 100_000);
        chunk.map(|((sender, _), _)| *sender)
    })
}

/// The disk of the receiver hangs while the chunks arrive. The stream waits for it, and is not sent again.
#[test]
fn a_state_is_installed_only_when_its_chunks_are_durable() {
    let mut stage = Stage::new();
    stage.hoard(8);
    stage.leave_behind();
    let (world, away) = (&mut stage.world, stage.away);
    world.cuts.clear();
    until_chunks_flow(world, away);
    let disk = &world.nodes[away].disk;
    let hang = Fault::Slow(Duration::from_nanos(100 * TICK_NS));
    disk.set_plan(FaultPlan::none().with(disk.operation_count(), hang));
    world.steps(90);
    assert_eq!(refills(world, away), 0, "its chunks are not durable");
    world.steps(90);
    assert_eq!(refills(world, away), 1);
    stage.until_whole();
}

/// The chunks leave the reserve alone. When there is room again, the stream goes on.
#[test]
fn a_full_disk_delays_a_stream_and_keeps_its_reserve() {
    let mut stage = Stage::new();
    stage.hoard(40);
    stage.leave_behind();
    let away = stage.away;
    stage.world.nodes[away].disk.set_capacity_bytes(0);
    stage.world.cuts.clear();
    stage.world.steps(300);
    let room = stage.world.shard(away).space_level();
    assert!(room < SpaceLevel::Reserve, "{room:?}");
    let other = (away + 1) % 3;
    assert_ne!(
        state(&mut stage.world, away),
        state(&mut stage.world, other)
    );
    stage.world.nodes[away].disk.set_capacity_bytes(u64::MAX);
    stage.until_whole();
}

/// It never has room for all chunks. With the larger state it also keeps asking for checkpoints that cannot reach it.
#[test]
fn a_member_with_a_full_disk_does_not_fill_the_disk_of_its_leader() {
    for outputs in [30, 40] {
        let mut stage = Stage::new();
        stage.hoard(outputs);
        stage.leave_behind();
        let (away, leader) = (stage.away, stage.leader());
        stage.world.nodes[away].disk.set_capacity_bytes(0);
        stage.world.cuts.clear();
        for second in 0..40 {
            stage.write(2);
            stage.world.steps(100);
            let segments = stage.world.nodes[leader].segments();
            assert!(segments < 22, "{segments} of 24 segments after {second} s");
        }
        stage.world.nodes[away].disk.set_capacity_bytes(u64::MAX);
        stage.world.steps(500);
        stage.until_whole();
    }
}

/// The machine of one node panics where the others do not. Their state is behind the entry that it cannot apply.
#[test]
fn a_machine_that_stopped_alone_gets_the_state_of_the_others() {
    let mut stage = Stage::new();
    stage.world.cuts.clear();
    break_at(stage.away);
    stage.write(1);
    let away = stage.away;
    stage.world.until("it stops", |world| {
        let mut replicas = world.shard(away).replicas();
        let replica = replicas.find(|it| it.group == GROUP)?;
        replica.host.stopped().map(|_| ())
    });
    break_at(usize::MAX);
    stage.until_whole();
    stage.write(1);
    stage.until_whole();
    acknowledge(&mut stage.world, away, Code::StateReplaced);
}

/// A member whose machine has stopped receives the state. If it is also far behind, it receives old entries at the same
/// time. Both transfers wait for the allowance here, and each step of the world asserts that neither is queued twice.
#[test]
fn a_member_waits_for_old_entries_and_for_the_state_at_once() {
    let mut stage = Stage::new();
    let (away, leader) = (stage.away, stage.leader());
    stage.world.cuts.clear();
    stage.hoard(55);
    stage.write(MANY);
    stage.until_whole();
    stage.world.node(leader).disk.set_background_cap(50_000);
    break_at(away);
    stage.write(1);
    stage.world.until("it stops", |world| {
        let mut replicas = world.shard(away).replicas();
        let replica = replicas.find(|it| it.group == GROUP)?;
        replica.host.stopped().map(|_| ())
    });
    break_at(usize::MAX);
    // The stream begins now, and keeps the leader from discarding the following entries.
    stage.world.steps(50);
    stage.world.isolate(away);
    stage.write(4);
    stage.world.cuts.clear();

    stage.world.steps(150);
    let world = &mut stage.world;
    assert!(floor(world, leader) <= last(world, away));
    assert!(last(world, away) < last(world, leader));
    assert_eq!(refills(world, away), 0);

    world.node(leader).disk.set_background_cap(u64::MAX);
    stage.until_whole();
    assert_eq!(refills(&mut stage.world, away), 1);
}

/// Recovery ranks checkpoints by the number of refills before them.
#[test]
fn a_refilled_member_starts_from_its_own_later_checkpoints() {
    let mut stage = Stage::new();
    stage.leave_behind();
    stage.world.cuts.clear();
    stage.until_whole();
    stage.write(MANY);
    stage.world.steps(100);
    let away = stage.away;
    assert!(floor(&mut stage.world, away) > Index::new(MANY));
    stage.world.crash(away);
    stage.world.start(away);
    stage.until_whole();
    assert_eq!(refills(&mut stage.world, away), 1);
}

/// Without the entries that were written during the stream, the member would need another one, and so on.
#[test]
fn the_log_behind_a_state_stays_until_the_member_has_it() {
    let mut stage = Stage::new();
    stage.hoard(20);
    stage.leave_behind();
    stage.world.carried_bytes.clear();
    stage.world.cuts.clear();
    let pair = (stage.leader(), stage.away);
    stage.world.until("a part of it is there", |world| {
        let carried = world.carried_bytes.get(&pair).copied();
        carried.filter(|bytes| *bytes > 300_000)
    });
    stage.world.isolate(stage.away);
    stage.write(40);
    stage.world.steps(100);
    stage.world.cuts.clear();
    stage.until_whole();
    let away = stage.away;
    assert_eq!(refills(&mut stage.world, away), 1);
}

/// The others no longer have the first entries.
#[test]
fn a_new_replica_gets_the_state() {
    let mut stage = Stage::new();
    stage.leave_behind();
    stage.world.cuts.clear();
    stage.until_whole();
    let (away, leader) = (stage.away, stage.leader());
    let old = begin(&mut stage.world, GROUP, away);
    finish(&mut stage.world, GROUP, away, old);
    stage.write(3);
    stage.until_whole();
    stage.world.crash(3 - away - leader);
    stage.write(3);
}

/// The leader has restarted from a checkpoint, which does not tell how the group began. The new replica waits for the
/// state.
#[test]
fn a_new_replica_gets_the_state_from_a_leader_that_forgot_the_birth() {
    let mut stage = Stage::new();
    stage.leave_behind();
    stage.world.cuts.clear();
    stage.until_whole();
    for place in 0..3 {
        stage.write(25);
        stage.world.steps(50);
        stage.world.crash(place);
        stage.world.start(place);
        let leader = stage
            .world
            .until("a leader", |world| leader_of(world, GROUP));
        let number = u64::try_from(3 + place).unwrap();
        stage.client = Client::connect(&mut stage.world, leader, number);
        let session = stage.session.attached.session;
        let request = stage.client.send_attach(&mut stage.world, session);
        stage.session = stage.client.bound(&mut stage.world, request);
    }
    let place = (stage.leader() + 1) % 3;
    let old = begin(&mut stage.world, GROUP, place);
    finish(&mut stage.world, GROUP, place, old);
    stage.away = place;
    stage.write(1);
    stage.until_whole();
}

#[test]
fn nobody_keeps_a_checkpoint_for_a_member_that_is_gone_again() {
    let mut stage = Stage::new();
    stage.hoard(20);
    stage.leave_behind();
    stage.world.cuts.clear();
    stage.world.steps(15);
    stage.world.isolate(stage.away);
    let patience = usize::try_from(STREAM_TIMEOUT_NS / TICK_NS).unwrap();
    stage.world.steps(patience);
    let leader = stage.leader();
    let before = floor(&mut stage.world, leader);
    stage.write(MANY);
    stage.world.until("the log is released again", |world| {
        (floor(world, leader) > before).then_some(())
    });
}

/// Each batch takes a block of the disk, however small its commands are. So the log grows much faster than any group.
/// And segments with the start of a process wait for all older ones.
#[test]
fn groups_that_write_little_keep_no_log_for_a_member_that_is_away() {
    let mut world = formed(3, 4);
    let away = (leader_of(&mut world, GROUP).unwrap() + 1) % 3;
    world.crash(away);
    let mut most = 0;
    for round in 0..12 {
        let mut clients = Vec::new();
        for number in 1..=4 {
            let group = GroupId::new(number);
            let place = world.until("a leader", |world| leader_of(world, group));
            let connection = 10 + round * 10 + u64::from(number);
            let mut client = Client::connect(&mut world, place, connection);
            client.group = group;
            let session = client.open(&mut world);
            clients.push((client, session));
        }
        for step in 1..=600 {
            let sequence = round * 600 + step;
            for (client, session) in &mut clients {
                client.count(&mut world, *session, (sequence, sequence), 0);
            }
            world.step();
            if sequence % 100 == 0 {
                let there = world.nodes.iter().filter(|node| node.shard.is_some());
                most = most.max(there.map(Node::segments).max().unwrap());
            }
        }
        let restarted = (away + 1 + usize::try_from(round % 2).unwrap()) % 3;
        world.crash(restarted);
        world.start(restarted);
    }
    assert!(most < 14, "{most} segments");
}

/// Beside these other shards a chunk has its turn every 1.6 s. The leader's log is never at rest.
#[test]
fn a_stream_waits_for_other_shards_unless_the_quorum_waits_for_it() {
    let refilled = [false, true].map(|is_third_lost| {
        let mut stage = Stage::new();
        stage.hoard(55);
        stage.leave_behind();
        let (away, leader) = (stage.away, stage.leader());
        let (world, client) = (&mut stage.world, &mut stage.client);
        world.node(leader).disk.set_background_cap(160_000);
        for more in 1..=80 {
            client.count(
                world,
                stage.session,
                (stage.sequence + more, stage.sequence),
                0,
            );
            world.steps(5);
            if more == 1 {
                world.cuts.clear();
                is_third_lost.then(|| world.isolate(3 - away - leader));
            }
        }
        refills(world, away)
    });
    assert_eq!(refilled, [0, 1]);
}

/// One voter is far behind, and the other goes away before it has compared its results with the leader's. Returns the
/// latter, once the former has the leader's state.
fn copy_without_witness(stage: &mut Stage, is_leader_wrong: bool) -> usize {
    let (leader, away) = (stage.leader(), stage.away);
    let witness = 3 - leader - away;
    if is_leader_wrong {
        mend(Mended::AllBut(leader));
    }
    stage.write(1);
    mend(Mended::Everywhere);
    stage.write(2 * MANY);
    let world = &mut stage.world;
    assert!(floor(world, leader) > last(world, away));
    world.cuts.clear();
    world.isolate(witness);
    world.until("it has the state", |world| {
        (refills(world, away) == 1 && state(world, away) == state(world, leader)).then_some(())
    });
    assert!(awaits_witness(world, leader));
    witness
}

fn stage_of_strangers() -> Stage {
    let mut world = formed(3, 0);
    mend(Mended::Everywhere);
    found(&mut world, Mistake::Differ);
    Stage::of(world)
}

#[test]
fn a_wrong_state_and_its_copy_do_not_outvote_the_replica_that_is_right() {
    let mut stage = stage_of_strangers();
    let witness = copy_without_witness(&mut stage, true);
    let world = &mut stage.world;
    world.cuts.clear();
    world.steps(1_500);
    assert_eq!(refills(world, witness), 0, "its state was replaced");
    for place in 0..3 {
        let reason = group(world, place, GROUP).unwrap().stopped.unwrap();
        assert!(reason.contains("none has a majority"), "{reason}");
    }
    mend(Mended::Nowhere);
}

fn restart(world: &mut World, place: usize) {
    world.crash(place);
    world.start(place);
    world.steps(300);
}

#[test]
fn a_restart_gives_the_sender_of_a_wrong_state_no_vote() {
    let mut stage = stage_of_strangers();
    let (leader, witness) = (stage.leader(), copy_without_witness(&mut stage, true));
    let world = &mut stage.world;
    world.crash(leader);
    world.cuts.clear();
    world.start(leader);
    world.steps(1_800);
    assert_eq!(refills(world, witness), 0, "its state was replaced");
    for place in 0..3 {
        let reason = group(world, place, GROUP).unwrap().stopped.unwrap();
        assert!(reason.contains("none has a majority"), "{reason}");
    }
    mend(Mended::Nowhere);
}

#[test]
fn a_state_is_confirmed_after_a_restart_and_for_good() {
    let mut stage = stage_of_strangers();
    let (leader, witness) = (stage.leader(), copy_without_witness(&mut stage, false));
    let world = &mut stage.world;
    restart(world, leader);
    assert!(awaits_witness(world, leader));
    world.cuts.clear();
    world.until("it is confirmed", |world| {
        (!awaits_witness(world, leader)).then_some(())
    });
    world.steps(100);
    world.isolate(witness);
    restart(world, leader);
    assert!(!awaits_witness(world, leader));
    mend(Mended::Nowhere);
}

#[test]
fn a_replica_whose_state_is_confirmed_late_has_its_vote_again() {
    let mut stage = stage_of_strangers();
    let (leader, witness) = (stage.leader(), copy_without_witness(&mut stage, false));
    let world = &mut stage.world;
    world.steps(200);
    world.cuts.clear();
    world.until("it is confirmed", |world| {
        (!awaits_witness(world, leader)).then_some(())
    });
    assert_eq!(state(world, witness), state(world, leader));
    assert!((0..3).all(|place| group(world, place, GROUP).unwrap().stopped.is_none()));
    mend(Mended::Nowhere);
}
