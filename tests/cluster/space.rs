//! Much data in small segments: checkpoints are taken, old segments are used again, and nothing depends on them.

use crate::harness::{Cluster, Load, Shape, bytes_below, eventually, replica, take_turn_alone};
use core::assert_matches;
use margay_client::Options;
use margay_client::blocking::Client;
use margay_client::typed::Session;
use margay_resources::map::{Map, Put};
use margay_types::{GroupId, Index};
use std::time::Duration;

/// Longer than anything takes here.
const PATIENCE: Duration = Duration::from_secs(60);

/// Large commands, so that segments fill quickly.
const LARGE: Shape = Shape {
    sessions_per_group: 4,
    in_flight: 8,
    command_bytes: 64 << 10,
};

/// Bytes of `LARGE` commands in a mebibyte.
const COMMANDS_PER_MEBIBYTE: u64 = 16;

fn checkpoint(cluster: &Cluster, at: usize, group: GroupId) -> Result<Index, String> {
    Ok(replica(&cluster.nodes[at], group)?.checkpoint)
}

/// Look at the disk: 480 MiB were written, and each node keeps what lies behind its last checkpoint, and spares. After
/// each part all members have everything: for one that lags the others keep what it lacks, however much that is.
#[test]
fn a_log_does_not_grow_with_what_was_ever_written_and_restarts_from_its_checkpoint() {
    const WRITTEN_MEBIBYTES: u64 = 480;
    const KEPT_BYTES_MAX: u64 = 160 << 20;
    take_turn_alone();
    let mut cluster = Cluster::with_groups(1);
    let group = cluster.groups()[0];
    for _ in 0..WRITTEN_MEBIBYTES / 20 {
        let mut load = Load::start_paced(&cluster, LARGE);
        load.advance(20 * COMMANDS_PER_MEBIBYTE);
        load.finish();
        cluster.demand_agreement(group);
        for node in &cluster.nodes {
            let bytes = bytes_below(node.data());
            assert!(
                bytes <= KEPT_BYTES_MAX,
                "{bytes} bytes in {}",
                node.data().display()
            );
        }
    }
    let mut load = Load::start(&cluster, LARGE);
    load.advance(COMMANDS_PER_MEBIBYTE);
    for at in 0..cluster.nodes.len() {
        eventually("a checkpoint", || match checkpoint(&cluster, at, group)? {
            Index::ZERO => Err("none yet".to_owned()),
            taken => Ok(taken),
        });
    }
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    load.advance(COMMANDS_PER_MEBIBYTE);
    for at in 0..cluster.nodes.len() {
        let restored = checkpoint(&cluster, at, group).expect("it answers");
        assert!(restored > Index::ZERO, "it began from a checkpoint");
    }
    load.finish();
    cluster.finish();
}

/// Look at the leader: what it sends is no longer in its memory.
#[test]
fn a_node_that_was_away_catches_up_from_the_disks_of_the_others() {
    take_turn_alone();
    let mut cluster = Cluster::with_groups(1);
    let group = cluster.groups()[0];
    let mut load = Load::start(&cluster, LARGE);
    load.advance(COMMANDS_PER_MEBIBYTE);
    let away = (cluster.leader(group) + 1) % cluster.nodes.len();
    cluster.nodes[away].kill();
    load.advance(40 * COMMANDS_PER_MEBIBYTE);
    cluster.nodes[away].start();
    load.advance(COMMANDS_PER_MEBIBYTE);
    load.finish();
    cluster.demand_agreement(group);
    cluster.finish();
}

/// So much is appended before a checkpoint is due.
const CHECKPOINT_MEGABYTES: u8 = 68;

/// Their encoders take turns, and one waits when its node is told to stop.
#[test]
fn a_node_stops_while_it_writes_checkpoints_of_large_states() {
    take_turn_alone();
    let mut node = Cluster::with_groups_on(1, &[1]);
    let mut client = Client::connect(&node.endpoints(), Options::default(), PATIENCE);
    let client = client.as_mut().expect("it answers");
    let sessions = ["left", "right"].map(|keyspace| {
        node.succeeds(&["keyspace", "create", keyspace, "--machine", "map"]);
        Session::<Map>::open(client, keyspace).expect("a session")
    });
    // Both are due at the same time.
    for key in 0..=CHECKPOINT_MEGABYTES {
        for session in &sessions {
            let (key, value) = (&[key][..], &vec![key; 1_000_000][..]);
            let put = session.call(client, &Put { key, value });
            assert_matches!(put, Ok(Ok(_)));
        }
    }
    let ended = node.nodes[0].stop();
    assert!(ended.success(), "it ended {ended}");
}
