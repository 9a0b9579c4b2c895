//! What an operator is told when a node is wiped or away, and that the advice works through one endpoint.

use super::{Run, margay};
use margay::testing::Cluster;

/// Runs a command through one node.
fn through(cluster: &Cluster, node: usize, words: &[&str]) -> Run {
    let address = cluster.node(node).address();
    margay(&[words, &["-e", &address, "--timeout", "30s"]].concat())
}

fn start(nodes: u16) -> Cluster {
    Cluster::of(env!("CARGO_BIN_EXE_margay"), nodes)
}

/// Node 1 has no replica of some groups of node 4.
#[test]
fn a_wiped_node_is_replaced_as_advised_through_any_one_endpoint() {
    let mut cluster = start(5);
    cluster.create_keyspace("kv", "map", 5);
    cluster.kill_node(4);
    cluster.node_mut(4).wipe();
    cluster.start_node(4);
    let (address, all) = (cluster.node(4).address(), cluster.endpoints());
    let advice = format!("node replace 4 {address}");
    let repeated = through(
        &cluster,
        1,
        &["bootstrap", "--name", "test", "--nodes", &all],
    );
    repeated.fails_with(5, &["is blank, and was node 4 of test", &advice]);
    assert!(!repeated.stderr.contains("format"), "{repeated:?}");
    let health = through(&cluster, 1, &["health"]);
    assert!(health.stdout.contains(&advice), "{health:?}");
    through(&cluster, 1, &["node", "replace", "4", &address]).succeeds();
    cluster.wait_until_healthy();

    let other_spelling = address.replace("127.0.0.1", "localhost");
    let replace = ["group", "replace", "0", "--dry-run", "--node"];
    let planned = through(&cluster, 1, &[&replace[..], &[&other_spelling]].concat());
    let name = format!("node 4 ({address})");
    assert!(planned.succeeds().contains(&name), "{planned:?}");
    through(&cluster, 1, &[&replace[..], &["9"]].concat()).fails_with(5, &["no such node", &name]);
    for group in ["1", "2", "3", "4", "5"] {
        through(&cluster, 1, &["group", "skip", group]).succeeds();
    }
}

#[test]
fn a_group_without_any_replica_holds_up_no_other_and_is_named() {
    let mut cluster = start(3);
    let create = ["keyspace", "create", "single", "--machine", "map"];
    cluster.margay(&[&create[..], &["--groups", "3", "--replicas", "1"]].concat());
    cluster.create_keyspace("kv", "map", 2);
    cluster.kill_node(3);
    cluster.node_mut(3).wipe();
    cluster.start_node(3);
    let (one, three) = (cluster.node(1).address(), cluster.node(3).address());
    let run = margay(&["node", "replace", "3", &three, "-e", &one]);
    run.fails_with(5, &["M372", "of keyspace single", "add --lose-writes"]);
    let run = margay(&["node", "replace", "3", &three, "-e", &one, "--lose-writes"]);
    run.fails_with(5, &["lacks its replicas of 1 of 4 groups", "no leader"]);
    assert!(!run.stderr.contains("delete"), "{run:?}");
    cluster.margay(&["keyspace", "delete", "single", "--yes"]);
    cluster.wait_until_healthy();
}

#[test]
fn a_keyspace_gets_the_newest_version_while_a_node_is_away_and_mistakes_are_named() {
    let mut cluster = start(3);
    let create = |cluster: &Cluster, words: &[&str]| {
        through(cluster, 1, &[&["keyspace", "create"], words].concat())
    };
    let mistyped = create(&cluster, &["a", "--machine", "Map"]);
    mistyped.fails_with(5, &["lock, map"]);
    assert!(!mistyped.stderr.contains("finalize"), "{mistyped:?}");
    let pair = create(&cluster, &["a", "--machine", "lock", "--replicas", "2"]);
    pair.succeeds();
    assert!(pair.stderr.contains("stops when either fails"), "{pair:?}");
    cluster.stop_node(3);
    let first = create(&cluster, &["b", "--machine", "map"]);
    assert!(!first.succeeds().contains("version 1,"), "{first:?}");
    assert!(first.stderr.contains("no answer from node 3"), "{first:?}");
}
