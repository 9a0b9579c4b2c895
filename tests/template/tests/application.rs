//! The programs, against a cluster of real nodes.

use margay::testing::Cluster;
use std::process::Command;

/// Runs a program to its end, and gives what it printed.
fn run(program: &str, cluster: &Cluster) -> String {
    let mut command = Command::new(program);
    let output = command
        .env("MARGAY_ENDPOINTS", cluster.endpoints())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn no_visit_is_lost_with_the_leader() {
    let mut cluster = Cluster::of(env!("CARGO_BIN_EXE_visits"), 3);
    cluster.create_keyspace("visits", "visits", 1);
    assert_eq!(run(env!("CARGO_BIN_EXE_visit"), &cluster), "1\n");
    cluster.kill_node(cluster.leader("visits"));
    assert_eq!(run(env!("CARGO_BIN_EXE_visit-async"), &cluster), "2 3\n");
}

#[test]
fn the_shell_calls_the_machine_by_its_description() {
    let cluster = Cluster::of(env!("CARGO_BIN_EXE_visits"), 1);
    cluster.create_keyspace("visits", "visits", 1);
    assert_eq!(cluster.margay(&["call", "visits", "Visit"]), "1\n");
    assert_eq!(cluster.margay(&["query", "visits", "Count"]), "1\n");
}
