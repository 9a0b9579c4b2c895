//! The entries that a queue keeps, far below its checkpoint: a new member gets them, and a damaged one is repaired.

use crate::harness::{Cluster, Node, Queue, eventually, replica, segments, take_turn_alone};
use margay_types::GroupId;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// The group of the keyspace `queues`.
pub(crate) const GROUP: GroupId = GroupId::new(1);

/// Items that fill a segment of 8 MiB.
const SEGMENT_ITEMS: u64 = 128;

pub(crate) fn with_queues() -> Cluster {
    let cluster = Cluster::blank(3);
    let nodes = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &nodes]);
    Queue::create_keyspace(&cluster);
    cluster
}

/// Lets items pass through another queue, until a checkpoint of each member covers all that was pushed before.
pub(crate) fn age(cluster: &Cluster) {
    let pushed = replica(&cluster.nodes[cluster.leader(GROUP)], GROUP).expect("it answers");
    let mut passing = Queue::open(cluster, "passing");
    eventually("checkpoints", || {
        passing.push(1_000_000..1_000_000 + SEGMENT_ITEMS);
        passing.drain(1_000_000);
        cluster.nodes.iter().try_for_each(|node| {
            let found = replica(node, GROUP)?;
            let is_covered = found.checkpoint > pushed.applied;
            is_covered.ok_or(format!("{found:?}"))
        })
    });
}

/// Lets a node lead, and takes all items from it.
fn demand_items_of(cluster: &Cluster, place: usize, count: u64) {
    cluster.demand_agreement(GROUP);
    let number = cluster.nodes[place].number().to_string();
    eventually("its lead", || {
        let moved = cluster.operator(&["group", "transfer", "1", "--to", &number]);
        moved.status.success().ok_or(moved)
    });
    assert_eq!(Queue::open(cluster, "jobs").drain(0), 0..count);
    cluster.demand_agreement(GROUP);
}

/// Waits until a node has begun so many segments. A spare one has only zeros behind its header.
fn wait_for_segments(node: &Node, count: usize) {
    let is_begun = |path: &PathBuf| {
        let mut batch = [0; 32];
        let read = File::open(path).and_then(|it| it.read_exact_at(&mut batch, 4_096));
        read.is_ok() && batch != [0; 32]
    };
    eventually("segments that arrive", || {
        let begun = segments(node).filter(is_begun).count();
        (begun >= count).ok_or(begun)
    });
}

#[test]
fn a_wiped_member_gets_all_items_through_kills_of_sender_and_receiver() {
    take_turn_alone();
    let mut cluster = with_queues();
    Queue::open(&cluster, "jobs").push(0..6 * SEGMENT_ITEMS);
    age(&cluster);
    let sender = cluster.leader(GROUP);
    let wiped = (sender + 1) % 3;
    let node = &mut cluster.nodes[wiped];
    let (number, address) = (node.number().to_string(), node.address());
    node.wipe();
    node.start();
    let replace = ["node", "replace", &number, &address, "--no-wait"];
    cluster.succeeds(&replace);
    for (victim, begun) in [(sender, 2), (wiped, 4)] {
        wait_for_segments(&cluster.nodes[wiped], begun);
        cluster.nodes[victim].kill();
        cluster.nodes[victim].start();
    }
    cluster.succeeds(&replace[..4]);
    demand_items_of(&cluster, wiped, 6 * SEGMENT_ITEMS);
}

/// Where the log of a node has the whole of an item. A running node may remove a segment meanwhile.
fn places_of(node: &Node, item: &[u8]) -> Vec<(PathBuf, u64)> {
    let mut places = Vec::new();
    for path in segments(node) {
        let bytes = fs::read(&path).unwrap_or_default();
        // An item repeats its first sixteen bytes, so a look at each of its halves finds it.
        for near in (0..bytes.len()).step_by(item.len() / 2) {
            let from = |at: usize| bytes.get(at..).unwrap_or_default();
            let inside = (near..near + 16).find(|at| from(*at).starts_with(&item[..16]));
            let starts = inside.map(|at| (0..=at).rev().step_by(16).take(item.len() / 32));
            let start = starts.and_then(|mut it| it.find(|at| from(*at).starts_with(item)));
            places.extend(start.map(|at| (path.clone(), at as u64)));
        }
    }
    places
}

#[test]
fn a_flipped_bit_in_an_old_item_is_repaired() {
    let mut cluster = with_queues();
    Queue::open(&cluster, "jobs").push(0..40);
    age(&cluster);
    let place = (cluster.leader(GROUP) + 1) % 3;
    let (node, item) = (&mut cluster.nodes[place], Queue::item(20));
    assert!(node.stop().success());
    let places = places_of(node, &item);
    assert!(!places.is_empty(), "the log has the item");
    for (path, offset) in places {
        let file = OpenOptions::new().write(true).open(path).expect("ours");
        file.write_all_at(&[item[999] ^ 4], offset + 999)
            .expect("ours");
        file.sync_all().expect("ours");
    }
    node.start();
    eventually("a whole copy", || {
        places_of(node, &item).pop().ok_or("none")
    });
    demand_items_of(&cluster, place, 40);
}
