//! Nodes that lost something get it back from the others, while clients write.

use crate::harness::{
    Cluster, Load, Node, Shape, bytes_below, eventually, replica, segments, take_turn_alone,
};
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

/// Commands that fill segments quickly.
const LARGE: Shape = Shape {
    sessions_per_group: 4,
    in_flight: 2,
    command_bytes: 64 << 10,
};

/// The others would keep 200 MiB for the node that is away. They keep some segments of 8 MiB, and it gets the state.
#[test]
fn a_node_that_was_away_for_long_gets_the_state_and_nobody_keeps_its_log() {
    take_turn_alone();
    let mut cluster = Cluster::with_groups(1);
    let group = cluster.groups()[0];
    let away = (cluster.leader(group) + 1) % 3;
    let mut load = Load::start_paced(&cluster, LARGE);
    load.advance(100);
    cluster.nodes[away].kill();
    load.advance(3_200);
    let there = cluster.nodes.iter().filter(|node| node.is_running());
    for node in there {
        let used = bytes_below(node.data()) >> 20;
        assert!(used < 150, "{used} MiB are in use");
    }
    cluster.nodes[away].start();
    load.advance(200);
    load.finish();
    cluster.succeeds(&["health", "--wait"]);
    cluster.demand_agreement(group);
    cluster.finish();
}

/// The newest segment of a node with one log.
fn newest_segment(node: &Node) -> PathBuf {
    let used = segments(node).max_by_key(|path| {
        let bytes = fs::read(path).expect("a segment");
        // The sequence of its first batch is the greatest where the log ends.
        // A spare is empty if the node stopped just after it had created the file.
        let first = bytes.get(4_096 + 24..4_096 + 32);
        first.map(|first| u64::from_le_bytes(first.try_into().expect("8 bytes")))
    });
    used.expect("a log has segments")
}

/// One byte in each stretch of 100 KB is another one when the node starts again.
#[test]
fn a_node_with_damaged_files_is_whole_again_without_an_operator() {
    let mut cluster = Cluster::with_groups(1);
    let group = cluster.groups()[0];
    let place = (cluster.leader(group) + 1) % 3;
    let mut load = Load::start(&cluster, LARGE);
    load.advance(300);
    cluster.nodes[place].stop();
    let path = newest_segment(&cluster.nodes[place]);
    let bytes = fs::read(&path).expect("a segment");
    let end = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .expect("it is used");
    let file = OpenOptions::new().write(true).open(&path).expect("ours");
    for offset in (8_192..end).step_by(100_000) {
        let changed = [bytes[offset] ^ 4];
        file.write_all_at(&changed, offset as u64).expect("ours");
    }
    drop(file);
    cluster.nodes[place].start();
    eventually("its replica is back", || {
        replica(&cluster.nodes[place], group)
    });
    load.advance(200);
    load.finish();
    cluster.succeeds(&["health", "--wait"]);
    cluster.demand_agreement(group);
    cluster.finish();
}
