//! Nodes that are not where they are looked for, and endpoints that do not belong together: operators are told which.

use crate::harness::{Cluster, demand_printed, eventually, margay};
use std::process::Output;

/// What an operator's command prints, whatever it ends with.
fn said(output: &Output) -> String {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    text(&output.stdout) + &text(&output.stderr)
}

/// Somebody started a node with another `listen`.
#[test]
fn a_node_that_listens_on_another_port_names_both_addresses() {
    let mut cluster = Cluster::with_groups(1);
    let known = cluster.nodes[2].address();
    cluster.nodes[2].kill();
    cluster.nodes[2].change_port();
    cluster.nodes[2].start();
    let actual = cluster.nodes[2].address();
    demand_printed(&cluster.nodes[2], &["M146", &known, &actual]);
    for verb in ["health", "status"] {
        let told = said(&cluster.operator(&[verb]));
        let mut lines = told.lines();
        let is_named = lines.any(|line| {
            let words = ["M146", &known, &actual];
            words.iter().all(|word| line.contains(word))
        });
        assert!(is_named, "{verb}: {told}");
    }
    cluster.nodes[2].kill();
    cluster.nodes[2].set_address(&known);
    cluster.nodes[2].start();
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}

#[test]
fn endpoints_of_two_clusters_are_told_apart_by_name() {
    let cluster = Cluster::with_groups(1);
    let mut other = cluster.stranger("other");
    other.start();
    let (one, two) = (cluster.nodes[0].address(), other.address());
    let form = ["bootstrap", "--name", "staging", "--nodes", &two];
    let formed = margay(&form).output().expect("the binary was built");
    assert!(formed.status.success(), "{formed:?}");
    eventually("a leader of the other cluster", || {
        let health = margay(&["health", "-e", &two]).output();
        let health = health.expect("the binary was built");
        health.status.success().ok_or(health)
    });
    for endpoints in [format!("{one},{two}"), format!("{two},{one}")] {
        for verb in [&["health"][..], &["health", "--wait"], &["status"]] {
            let asked = [verb, &["-e", &endpoints, "--timeout", "30s"]].concat();
            let refused = margay(&asked).output().expect("the binary was built");
            assert_eq!(refused.status.code(), Some(5), "{refused:?}");
            let told = said(&refused);
            for word in ["different clusters", "prod", "staging", &one, &two] {
                assert!(told.contains(word), "{word} is missing: {told}");
            }
        }
    }
    assert!(other.stop().success());
    cluster.finish();
}
