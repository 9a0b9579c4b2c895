//! All three disks are damaged, each at another place. Everything that was answered must survive.

use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::recovering::{look, recover};
use crate::world::World;
use core::assert_matches;
use margay_engine::storage::Disk;
use margay_simulation::disk::VirtualDisk;
use margay_types::GroupId;
use margay_wire::client::QueryLevel;
use std::path::PathBuf;

const COMMANDS: u64 = 8;

/// Steps in which members repair each other.
const PATIENCE: usize = 1_000;

/// How many of the damages are tried. `MARGAY_FLIP_STEP=1` tries each byte.
const STEP: usize = 61;

/// Every byte of a log that is in use.
fn used_bytes(disk: &VirtualDisk) -> Vec<(PathBuf, u64)> {
    let directory = PathBuf::from("data/log-0");
    let files = disk.run(disk.list(&directory)).unwrap();
    let segments = files.iter().filter(|file| file.ends_with(".segment"));
    let segments = segments.map(|file| directory.join(file));
    let used = segments.flat_map(|path| {
        let bytes = disk.bytes(&path).unwrap();
        let lines = bytes.chunks(32).enumerate();
        let used = lines.filter(|(_, line)| line.iter().any(|byte| *byte != 0));
        let used = used.flat_map(|(at, line)| (0..line.len()).map(move |more| at * 32 + more));
        let used: Vec<_> = used.map(|at| (path.clone(), at as u64)).collect();
        used
    });
    used.collect()
}

fn are_led(world: &mut World) -> bool {
    let groups = [GroupId::SYSTEM, GROUP];
    groups
        .iter()
        .all(|group| leader_of(world, *group).is_some())
}

/// The number of commands that the group has counted.
fn counted(world: &mut World, number: u64) -> u64 {
    let leader = world.until("a leader", |world| leader_of(world, GROUP));
    let mut client = Client::connect(world, leader, number);
    let request = client.query(world, QueryLevel::Linearizable);
    match client.wait(world, request) {
        Told::Done(output) => postcard::from_bytes(&output).unwrap(),
        Told::Refused(refusal) => panic!("not counted: {refusal:?}"),
    }
}

/// The members send each other what they lack. If two of them lost what nobody can send, such as their birth or a vote,
/// an operator keeps the third, or the best of them.
#[test]
fn three_disks_with_one_flipped_bit_each_lose_nothing() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for sequence in 1..=COMMANDS {
        let request = client.count(&mut world, session, (sequence, 1), 0);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.steps(250);
    (0..3).for_each(|place| world.crash(place));
    let disks: Vec<_> = world.nodes.iter().map(|node| node.disk.fork()).collect();
    let used: Vec<_> = disks.iter().map(used_bytes).collect();
    let step = std::env::var("MARGAY_FLIP_STEP").map_or(STEP, |step| step.parse().unwrap());
    let (mut trials, mut decided) = (0, 0);
    for at in (0..used[0].len()).step_by(step) {
        trials += 1;
        for (place, disk) in disks.iter().enumerate() {
            let (disk, used) = (disk.fork(), &used[place]);
            let (path, offset) = &used[(at + place * used.len() / 3) % used.len()];
            let bit = u32::try_from(at % 8).unwrap();
            disk.flip_bit(path, *offset, bit).unwrap();
            world.node(place).disk = disk;
            world.node(place).may_be_damaged();
            world.start(place);
        }
        let is_led = (0..PATIENCE).any(|_| {
            world.step();
            are_led(&mut world)
        });
        if !is_led {
            decided += 1;
            for group in [GroupId::SYSTEM, GROUP] {
                if leader_of(&mut world, group).is_none() {
                    let found = (0..3).map(|place| (look(&mut world, place, group).last, place));
                    let (_, best) = found.max().unwrap();
                    recover(&mut world, group, best);
                }
            }
        }
        let number = 1_000_000 + at as u64;
        assert_eq!(counted(&mut world, number), COMMANDS, "damage {at}");
        (0..3).for_each(|place| world.crash(place));
    }
    println!("{trials} damages, {decided} needed a decision");
    assert!(trials > 100 && decided * 20 < trials);
}
