//! The files of all three nodes are damaged, each at another place. Everything that was answered must survive.

use crate::harness::{
    Cluster, Node, copy_data, eventually, put_copy_back, segments, wait_for_witness,
};
use margay_types::GroupId;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const KEYS: [&str; 3] = ["ada", "grace", "edsger"];

/// `tuning/flips.py` tries each byte instead.
const ROUNDS: usize = 4;

/// Bytes that are in use if one of them is not zero.
const LINE_BYTES: usize = 32;

/// Every byte of its log that is in use: file, offset and value.
fn used_bytes(node: &Node) -> Vec<(PathBuf, u64, u8)> {
    let mut used = Vec::new();
    for path in segments(node) {
        let bytes = fs::read(&path).expect("a segment");
        let lines = (0..).step_by(LINE_BYTES).zip(bytes.chunks(LINE_BYTES));
        for (start, line) in lines.filter(|(_, line)| **line != [0; LINE_BYTES]) {
            used.extend(
                (start..)
                    .zip(line)
                    .map(|(at, byte)| (path.clone(), at, *byte)),
            );
        }
    }
    used
}

/// Members send each other what they lack. Where two of them lost what nobody can send, such as a vote, an operator
/// keeps the log that `recover plan` names.
fn follow_the_plan(cluster: &Cluster) {
    let plan = cluster.operator(&["recover", "plan", "-o", "json"]);
    let plan: serde_json::Value = serde_json::from_slice(&plan.stdout).unwrap_or_default();
    for stuck in plan["groups"].as_array().into_iter().flatten() {
        let [group, best] = ["group", "best"].map(|key| stuck[key].to_string());
        eprintln!("group {group} needs a decision");
        cluster.operator(&["recover", "apply", &group, "--keep", &best, "--yes"]);
    }
}

#[test]
fn three_directories_with_one_flipped_bit_each_lose_nothing() {
    let mut cluster = Cluster::blank(3);
    let nodes = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &nodes]);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    for key in KEYS {
        cluster.succeeds(&["kv", "put", "kv", key, "here"]);
    }
    cluster.succeeds(&["health", "--wait"]);
    for group in [GroupId::SYSTEM, GroupId::new(1)] {
        cluster.demand_agreement(group);
    }
    // Damage in the very last write looks like a torn one.
    cluster.nodes.iter().for_each(wait_for_witness);
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter().for_each(copy_data);
    let used: Vec<_> = cluster.nodes.iter().map(used_bytes).collect();
    let step = used[0].len() / ROUNDS;
    // The three damages are a third of the log apart, so a third of the way covers all of it.
    for at in (0..used[0].len() / 3).step_by(step.div_ceil(3)) {
        for (place, (node, used)) in cluster.nodes.iter_mut().zip(&used).enumerate() {
            put_copy_back(node);
            let (path, offset, byte) = &used[(at + place * used.len() / 3) % used.len()];
            println!(
                "round {at} of {}: {} at {offset}",
                used.len() / 3,
                path.display()
            );
            let file = OpenOptions::new().write(true).open(path).expect("ours");
            file.write_all_at(&[byte ^ (1 << (at % 8))], *offset)
                .expect("ours");
            drop(file);
            node.spawn();
        }
        let listed = eventually("the keys are listed", || {
            let listed = cluster.operator_within(&["kv", "list", "kv"], "8s");
            if listed.status.success() {
                return Ok(String::from_utf8_lossy(&listed.stdout).into_owned());
            }
            follow_the_plan(&cluster);
            Err(listed)
        });
        assert!(KEYS.iter().all(|key| listed.contains(key)), "{listed}");
        cluster.nodes.iter_mut().for_each(Node::kill);
    }
}
