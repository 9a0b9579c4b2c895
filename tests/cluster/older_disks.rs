//! A node gets an older copy of its data directory back.

use crate::harness::{Cluster, Node, eventually, pass};
use std::time::Duration;

/// The third node is away while a keyspace is created and written. Then the first one forgets both, and leads with the
/// third while the second, which remembers, is away. When that returns, the cluster must say what happened, and an
/// operator can keep everything that was answered.
#[test]
fn a_majority_that_forgot_is_named_and_the_history_with_the_answers_can_be_kept() {
    let mut cluster = Cluster::with_groups(1);
    cluster.nodes[0].stop();
    cluster.nodes[0].copy_data();
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[2].stop();
    cluster.succeeds(&["keyspace", "create", "paid", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "paid", "invoice", "42"]);
    let remembers = cluster.nodes[1].number().to_string();
    // A node writes down what is committed at most a second late.
    pass(Duration::from_secs(2));
    cluster.nodes[0].stop();
    cluster.nodes[1].stop();
    cluster.nodes[0].put_copy_back();
    cluster.nodes[0].start();
    cluster.nodes[2].start();
    cluster.succeeds(&["keyspace", "create", "other", "--machine", "map"]);
    // If both histories have the same terms, only their results tell them apart, and the node ends. That may be
    // before it has answered anybody.
    cluster.nodes[1].begin();
    eventually("the two histories are named", || {
        let said = cluster.nodes[1].printed();
        (said.contains("M205") || said.contains("M202"))
            .then_some(())
            .ok_or(said)
    });
    assert_eq!(
        cluster.operator_within(&["health"], "10s").status.code(),
        Some(10)
    );
    // The other two have given the number of the keyspace's group to another one, so they cannot stay.
    let lost = [0, 2]
        .map(|place| cluster.nodes[place].number().to_string())
        .join(",");
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[1].start();
    eventually("what was answered is back", || {
        let recovered = cluster.operator(&[
            "recover", "apply", "--all", "--keep", &remembers, "--lost", &lost, "--yes",
        ]);
        let read = cluster.operator_within(&["kv", "get", "paid", "invoice"], "5s");
        read.stdout
            .starts_with(b"42")
            .then_some(())
            .ok_or((recovered, read))
    });
}
