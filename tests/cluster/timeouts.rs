//! An operator sets the election timeout and leases, and all shards of all nodes follow.

use crate::harness::{Cluster, eventually};
use serde_json::Value;
use std::thread;
use std::time::Duration;

fn printed(cluster: &Cluster, words: &[&str]) -> String {
    String::from_utf8_lossy(&cluster.operator(words).stdout).into_owned()
}

fn await_status(cluster: &Cluster, line: &str) {
    eventually(line, || {
        let status = printed(cluster, &["status"]);
        let is_there = status.lines().any(|it| it == line);
        is_there.ok_or(status)
    });
}

const LOWERED: &str = "election timeout 300ms, leases off (the setting is off)";

/// The manifest of the first node gets the lower timeout when all its shards have agreed. Only a node that is down can
/// be asked for it.
fn await_lowered_manifest(cluster: &mut Cluster) {
    let data = cluster.directory().join("n1");
    let data = data.to_string_lossy();
    eventually("the manifest", || {
        await_status(cluster, LOWERED);
        thread::sleep(Duration::from_millis(500));
        cluster.nodes[0].kill();
        let manifest = printed(cluster, &["inspect", "manifest", "--data", &data]);
        if manifest.contains(" 30 ticks announced") {
            return Ok(());
        }
        cluster.nodes[0].start();
        Err(manifest)
    });
}

#[test]
fn the_election_timeout_and_leases_are_set_for_all_nodes_and_shown() {
    let mut cluster = Cluster::with_groups_on(2, &[2, 1, 1]);
    for (key, value) in [
        ("election_timeout", "10ms"),
        ("election_timeout", "never"),
        ("election_timeout", "on"),
        ("leases", "1ms"),
    ] {
        let refused = cluster.operator(&["config", "set", key, value]);
        let reason = String::from_utf8_lossy(&refused.stderr);
        assert!(reason.contains(&format!("{key} is ")), "{refused:?}");
        assert!(!refused.status.success());
    }
    cluster.succeeds(&["config", "set", "election_timeout", "800ms"]);
    cluster.succeeds(&["config", "set", "leases", "on"]);
    await_status(&cluster, "election timeout 800ms, leases on");
    let got = printed(&cluster, &["config", "get", "leases", "-o", "json"]);
    let got: Value = serde_json::from_str(&got).expect("JSON");
    assert_eq!(got["settings"][0]["value"], "on");
    cluster.succeeds(&["config", "unset", "election_timeout"]);
    cluster.succeeds(&["config", "set", "leases", "off"]);
    await_lowered_manifest(&mut cluster);
}
