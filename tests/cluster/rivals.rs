//! Two bootstraps at once that want the same node: one forms its cluster, and the other changes nothing.

use crate::harness::{Cluster, margay, take_turn_alone};
use margay_client::operator;
use margay_wire::admin::Formation;
use std::process::{Child, Stdio};
use std::time::Duration;

/// Pairs of attempts. Without claims two of ten left a node in a cluster that never was.
const ROUNDS: usize = 6;

fn begin(cluster: &Cluster, name: &str, nodes: [usize; 2]) -> Child {
    let nodes = nodes.map(|node| cluster.nodes[node].address()).join(",");
    let mut bootstrap = margay(&["bootstrap", "--name", name, "--nodes", &nodes]);
    bootstrap.args(["--timeout", "30s"]);
    bootstrap.stdout(Stdio::null()).stderr(Stdio::null());
    bootstrap.spawn().expect("the binary was built")
}

/// The name of the cluster that a node belongs to.
fn cluster_of(cluster: &Cluster, node: usize) -> Option<String> {
    let info = operator::node_info(&cluster.nodes[node].address(), Duration::from_secs(30));
    match info.expect("it runs").formation {
        Formation::Blank => None,
        Formation::Member { name, .. } => Some(name),
    }
}

#[test]
fn of_two_bootstraps_that_share_a_node_one_leaves_no_trace() {
    take_turn_alone();
    for round in 0..ROUNDS {
        let cluster = Cluster::blank(3);
        let mut attempts = [
            begin(&cluster, "left", [0, 1]),
            begin(&cluster, "right", [2, 1]),
        ];
        if round % 2 == 1 {
            attempts.reverse();
        }
        for attempt in &mut attempts {
            attempt.wait().expect("it is our child");
        }
        let formed = [0, 1, 2].map(|node| cluster_of(&cluster, node));
        let name = |name: &str| Some(name.to_owned());
        let left = [name("left"), name("left"), None];
        let right = [None, name("right"), name("right")];
        assert!(
            formed == left || formed == right,
            "round {round}: {formed:?}"
        );
    }
}
