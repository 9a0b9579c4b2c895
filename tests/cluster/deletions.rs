//! A keyspace is deleted while a node is away.

use crate::harness::{Cluster, Verb};
use margay_types::GroupId;

/// Look at the numbers of replicas: each group lives on another shard of each node, and all shards must follow.
#[test]
fn a_deleted_keyspace_is_gone_on_every_shard_whoever_was_away() {
    let mut cluster = Cluster::with_groups_on(5, &[2, 3, 2]);
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[1].kill();
    let deleted = cluster.succeeds(&["keyspace", "delete", "bench", "--yes"]);
    let pending = format!("({}) has not removed", cluster.nodes[1].address());
    assert!(deleted.contains(&pending), "{deleted}");
    cluster.nodes[1].start();
    let alone = "HEALTHY  3 nodes, 1 group";
    let healthy = cluster.succeeds(&["health", "--wait"]);
    assert_eq!(healthy.trim_end(), alone);
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    let healthy = cluster.succeeds(&["health", "--wait"]);
    assert_eq!(healthy.trim_end(), alone);
    let nodes = cluster.succeeds(&["node", "list", "-o", "json"]);
    let nodes: serde_json::Value = serde_json::from_str(&nodes).expect("JSON");
    for node in nodes["nodes"].as_array().expect("a list") {
        assert_eq!(node["replicas"], 1, "{node}");
    }
    let create = ["keyspace", "create", "bench", "--machine", "bench"];
    cluster.succeeds(&create);
    cluster.succeeds(&["health", "--wait"]);
    assert_eq!(cluster.groups()[0].number(), 6);
    cluster.finish();
}

/// Both commands find the keyspace, and then wait for the paused node. One of them is then told that the keyspace is
/// gone, like a command that repeats its request after a lost answer. It must not report that nothing was deleted.
#[test]
fn a_keyspace_that_goes_during_the_command_is_reported_as_deleted() {
    let cluster = Cluster::with_groups(1);
    cluster.succeeds(&["health", "--wait"]);
    let follower = (cluster.leader(GroupId::SYSTEM) + 1) % 3;
    cluster.nodes[follower].pause();
    let delete = ["keyspace", "delete", "bench", "--yes", "-o", "json"];
    for mut verb in [(); 2].map(|()| Verb::start(&cluster, &delete)) {
        verb.demand_exit(0);
        let report: serde_json::Value = serde_json::from_str(&verb.printed()).expect("JSON");
        assert_eq!(report["deleted"], true, "{report}");
    }
}
