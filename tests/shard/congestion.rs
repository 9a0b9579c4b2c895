//! Which commands a leader admits while its disk is the limit, and how a follower catches up meanwhile.

use crate::client::{Client, GROUP, Session, Told, formed, group, leader_of};
use crate::machine::Swarm;
use crate::world::World;
use margay_types::GroupId;
use margay_wire::refusal::Refusal;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const STEPS_PER_SECOND: u64 = 100;

/// Forms a cluster whose nodes are told that their disks allow `bytes_per_second`.
fn with_budget(nodes: usize, groups: u32, bytes_per_second: u64) -> World {
    let mut world = formed(nodes, groups);
    (0..nodes).for_each(|place| world.crash(place));
    for place in 0..nodes {
        let disk = &mut world.nodes[place].disk;
        disk.set_limits(None, Some(bytes_per_second));
        world.start(place);
    }
    // Leaders move to their preferred nodes within this time.
    world.steps(6_000);
    world
}

/// One session, which has one command in flight at most, and repeats a refused command.
struct Writer {
    session: Session,
    sequence: u64,
    request: Option<u64>,
}

/// Sessions of one group that send commands of one kind.
struct Load {
    client: Client,
    writers: Vec<Writer>,
    /// The size of each command. `None` stands for a small command that does not grow the state, like a renewal.
    bytes: Option<usize>,
    /// The least number of steps between two commands.
    pause_steps: u64,
    done: u64,
    refused: u64,
}

impl Load {
    fn new(world: &mut World, id: GroupId, sessions: u8, bytes: Option<usize>) -> Self {
        let leader = leader_of(world, id).unwrap();
        let number = 2 * u64::from(id.number()) + u64::from(bytes.is_none());
        let mut client = Client::connect(world, leader, number);
        client.group = id;
        let sessions = match bytes {
            Some(_) => client.open_many(world, sessions),
            None => vec![client.open(world)],
        };
        let writer = |session| Writer {
            session,
            sequence: 1,
            request: None,
        };
        Self {
            client,
            writers: sessions.into_iter().map(writer).collect(),
            bytes,
            pause_steps: 1,
            done: 0,
            refused: 0,
        }
    }

    fn every(self, pause_steps: u64) -> Self {
        Self {
            pause_steps,
            ..self
        }
    }

    /// Collects the answers, and lets the first idle session send a command.
    fn step(&mut self, world: &mut World, step: u64) {
        for writer in &mut self.writers {
            match writer.request.and_then(|it| self.client.answer(world, it)) {
                Some(Told::Done(_)) => {
                    (self.done, writer.sequence) = (self.done + 1, writer.sequence + 1)
                }
                Some(Told::Refused(Refusal::Overloaded { .. })) => self.refused += 1,
                Some(other) => panic!("{other:?}"),
                None => continue,
            }
            writer.request = None;
        }
        let idle = self.writers.iter_mut().find(|it| it.request.is_none());
        if let Some(writer) = idle.filter(|_| step.is_multiple_of(self.pause_steps)) {
            let (session, sequence) = (writer.session, writer.sequence);
            let renewal = postcard::to_allocvec(&Swarm(0)).unwrap();
            writer.request = Some(match self.bytes {
                Some(bytes) => self.client.count_large(world, session, sequence, bytes),
                None => (self.client).command(world, session, (sequence, sequence), (4, &renewal)),
            });
        }
    }
}

/// Resets the counts of `loads`, and runs them.
fn run(world: &mut World, loads: &mut [Load], seconds: u64) {
    for load in &mut *loads {
        (load.done, load.refused) = (0, 0);
    }
    for step in 0..seconds * STEPS_PER_SECOND {
        loads.iter_mut().for_each(|it| it.step(world, step));
        world.step();
    }
}

fn lag(world: &mut World, leader: usize, follower: usize) -> u64 {
    let mut last = |place| group(world, place, GROUP).unwrap().last.number();
    last(leader).saturating_sub(last(follower))
}

#[test]
fn the_budget_holds_for_any_number_of_groups() {
    for groups in [1, 24] {
        let mut world = with_budget(1, groups, MIB);
        let load = |id| Load::new(&mut world, GroupId::new(id), 2, Some(32 << 10)).every(2);
        let mut loads = Vec::from_iter((1..=groups).map(load));
        run(&mut world, &mut loads, 1);
        let before = world.nodes[0].disk.written_bytes();
        run(&mut world, &mut loads, 8);
        let written = world.nodes[0].disk.written_bytes() - before;
        assert!(
            (5 * MIB..=8 * MIB).contains(&written),
            "{written} in {groups}"
        );
        assert!(loads.iter().all(|it| it.done >= 3), "a group starves");
    }
}

#[test]
fn a_release_passes_an_import() {
    let mut world = with_budget(3, 1, MIB);
    let mut loads = [
        Load::new(&mut world, GROUP, 8, Some(200 << 10)),
        Load::new(&mut world, GROUP, 1, None).every(10),
    ];
    run(&mut world, &mut loads, 8);
    let [import, renewals] = &loads;
    assert!(import.done > 20 && import.refused > 100, "{}", import.done);
    assert!(
        renewals.done > 25 && renewals.refused == 0,
        "{}",
        renewals.refused
    );
}

#[test]
fn a_light_neighbour_is_not_refused_beside_an_import() {
    let mut world = with_budget(1, 2, MIB);
    let mut loads = [
        Load::new(&mut world, GROUP, 8, Some(64 << 10)),
        Load::new(&mut world, GroupId::new(2), 8, Some(500)).every(3),
    ];
    run(&mut world, &mut loads, 8);
    let [import, neighbour] = &loads;
    assert!(import.done > 50 && import.refused > 100, "{}", import.done);
    assert!(
        neighbour.done > 200 && neighbour.refused == 0,
        "{}",
        neighbour.refused
    );
}

#[test]
fn a_disk_that_becomes_ten_times_slower_causes_no_election_and_refuses_no_renewal() {
    let mut world = formed(3, 1);
    let set_speed = |world: &World, bytes_per_second| {
        for node in &world.nodes {
            node.disk.set_speed(Some(bytes_per_second), Duration::ZERO);
        }
    };
    set_speed(&world, 10 * MIB);
    let mut loads = [
        Load::new(&mut world, GROUP, 9, Some(90 << 10)),
        Load::new(&mut world, GROUP, 1, None).every(10),
    ];
    run(&mut world, &mut loads, 1);
    let term = group(&mut world, 0, GROUP).unwrap().term;
    set_speed(&world, MIB);
    run(&mut world, &mut loads, 10);
    let [import, renewals] = &loads;
    assert!(import.refused > 0, "the disk is not the limit");
    assert!(
        renewals.done >= 8 && renewals.refused == 0,
        "{}",
        renewals.refused
    );
    assert_eq!(group(&mut world, 0, GROUP).unwrap().term, term);
}

/// Returns a cluster whose clients use about three quarters of the budget, with its leader and one follower.
fn nearly_saturated() -> (World, [Load; 1], usize, usize) {
    let mut world = with_budget(3, 1, MIB);
    let load = Load::new(&mut world, GROUP, 8, Some(28 << 10)).every(5);
    let leader = load.client.place;
    let mut loads = [load];
    // At first the logs fill new segments, which takes the rest of the budget.
    run(&mut world, &mut loads, 12);
    (world, loads, leader, (leader + 1) % 3)
}

#[test]
fn clients_yield_until_a_follower_has_caught_up() {
    let (mut world, mut loads, leader, follower) = nearly_saturated();
    world.isolate(follower);
    run(&mut world, &mut loads, 2);
    assert_eq!(loads[0].refused, 0, "a follower that is down slows nobody");
    world.cuts.clear();
    run(&mut world, &mut loads, 12);
    assert!(loads[0].refused > 0 && loads[0].done > 40);
    assert!(lag(&mut world, leader, follower) < 5);
    let notices = world.shard(leader).take_notices().into_iter();
    let slowed = notices.filter(|it| it.text.starts_with("clients are slowed until node"));
    assert_eq!(slowed.count(), 1);
    run(&mut world, &mut loads, 3);
    run(&mut world, &mut loads, 2);
    assert_eq!(loads[0].refused, 0, "the clients no longer yield");
}

#[test]
fn a_follower_that_is_slow_by_itself_slows_no_client() {
    let (mut world, mut loads, leader, follower) = nearly_saturated();
    let disk = &world.nodes[follower].disk;
    disk.set_speed(Some(MIB / 10), Duration::ZERO);
    run(&mut world, &mut loads, 10);
    assert!(lag(&mut world, leader, follower) > 50);
    assert_eq!(loads[0].refused, 0);
}
