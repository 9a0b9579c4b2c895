//! An operator replaces replicas while clients write.

use crate::harness::{Cluster, Load, Node, Shape, eventually, margay, replica};
use margay_types::ReplicaNumber;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

fn json(printed: &[u8]) -> Value {
    serde_json::from_slice(printed).expect("JSON")
}

/// The number of a node in its cluster.
fn number(node: &Node) -> String {
    node.number().to_string()
}

/// Runs a verb of replacing that must succeed, and gives what it printed.
fn replaces(cluster: &Cluster, words: &[&str]) -> String {
    let output = cluster.operator(words);
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).expect("it prints text")
}

/// Waits until health names nothing but slow machines (M216). A host that takes the processor away makes them look
/// slow for as long as the load runs.
fn demand_health_under_load(cluster: &Cluster) {
    eventually("health under load", || {
        let told = cluster.operator(&["health", "-o", "json"]);
        let report: Value = serde_json::from_slice(&told.stdout).unwrap_or_default();
        let reasons = report["reasons"].as_array();
        let is_well = reasons.is_some_and(|all| all.iter().all(|it| it["code"] == 216));
        is_well.ok_or(told)
    });
}

/// The command is repeated with the number of the old replica: then it waits for the end, and begins nothing new.
#[test]
fn a_replica_is_replaced_under_load_and_a_repeated_command_waits_for_it() {
    let mut cluster = Cluster::with_groups(1);
    let group = cluster.groups()[0];
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(200);
    let node = number(&cluster.nodes[1]);
    let replace = ["group", "replace", "1", "--node", &node, "-o", "json"];
    let planned = replaces(&cluster, &[&replace[..], &["--dry-run"]].concat());
    let planned = json(planned.as_bytes());
    assert_eq!(
        (&planned["state"], &planned["new"]),
        (&"possible".into(), &4.into())
    );
    let old = planned["old"].to_string();
    for _ in 0..2 {
        let repeated = [&replace[..], &["--replica", &old]].concat();
        let done = json(replaces(&cluster, &repeated).as_bytes());
        assert_eq!((&done["state"], &done["new"]), (&"done".into(), &4.into()));
    }
    load.advance(200);
    let found = eventually("its replica", || replica(&cluster.nodes[1], group));
    assert_eq!(found.replica, ReplicaNumber::new(4));
    cluster.nodes[1].kill();
    load.advance(200);
    cluster.nodes[1].start();
    demand_health_under_load(&cluster);
    load.finish();
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}

/// Look at the lost node when it comes back: nobody lets it in, and nothing of it counts.
#[test]
fn a_blank_node_takes_the_place_of_one_that_is_lost() {
    let mut cluster = Cluster::with_groups(2);
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(100);
    let lost = number(&cluster.nodes[1]);
    let new = cluster.stranger("new");
    let address = new.address();
    let replace = ["node", "replace", &lost, &address];
    let alive = cluster.operator(&replace);
    assert_ne!(alive.status.code(), Some(0), "{alive:?}");
    let mut old = std::mem::replace(&mut cluster.nodes[1], new);
    cluster.nodes[1].start();
    let refused = cluster.operator(&replace);
    assert_eq!(refused.status.code(), Some(5), "it runs: {refused:?}");
    old.kill();
    load.advance(100);
    let planned = replaces(&cluster, &[&replace[..], &["--dry-run"]].concat());
    assert!(planned.contains("3 of 3 groups"), "{planned}");
    for _ in 0..2 {
        let done = replaces(&cluster, &replace);
        assert!(
            done.contains(&format!("node {lost} is {address} now")),
            "{done}"
        );
    }
    old.spawn();
    load.advance(200);
    demand_health_under_load(&cluster);
    cluster.nodes[0].kill();
    load.advance(200);
    cluster.nodes[0].start();
    demand_health_under_load(&cluster);
    load.finish();
    cluster.succeeds(&["health", "--wait"]);
    old.kill();
    cluster.finish();
}

/// The node of the new replica is away. Look at what the operator is told, and that the group does the rest by itself.
#[test]
fn a_replacement_that_nobody_waits_for_ends_when_the_node_is_back() {
    let mut cluster = Cluster::with_groups(1);
    let group = cluster.groups()[0];
    let (other, node) = (number(&cluster.nodes[0]), number(&cluster.nodes[2]));
    cluster.nodes[2].kill();
    let endpoints = cluster.endpoints().join(",");
    let replace = ["group", "replace", "1", "--node", &node, "-e", &endpoints];
    let left = eventually("a replacement that waits", || {
        let mut replace = margay(&replace);
        let output = replace.args(["--timeout", "1s"]).output();
        let output = output.expect("the binary was built");
        let is_it = output.status.code() == Some(6);
        is_it.then_some(output.clone()).ok_or(output)
    });
    let said = String::from_utf8_lossy(&left.stderr).into_owned();
    assert!(said.contains("waiting until its node runs"), "{said}");
    let second = ["group", "replace", "1", "--node", &other];
    let refused = cluster.operator_within(&second, "2s");
    assert_eq!(refused.status.code(), Some(5), "{refused:?}");
    let mut patient = margay(&second);
    patient.args(["-q", "-e", &endpoints, "--timeout", "60s"]);
    let patient = patient
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    // Only a leader reports it, and with one node away each short pause causes an election.
    eventually("health names the replacement", || {
        let told = cluster.operator(&["health"]);
        let told = String::from_utf8_lossy(&told.stdout).into_owned();
        told.contains("M219").ok_or(told)
    });
    cluster.nodes[2].start();
    let waited = patient.and_then(Child::wait_with_output).expect("it ran");
    assert!(waited.status.success(), "its turn has come: {waited:?}");
    cluster.succeeds(&["health", "--wait"]);
    let found = eventually("its replica", || replica(&cluster.nodes[2], group));
    assert_eq!(found.replica, ReplicaNumber::new(4));
    cluster.finish();
}

/// Its host was repaired, and starts it again. It never learns of later keyspaces.
#[test]
fn a_replaced_node_that_runs_again_holds_up_no_verb_that_asks_it_first() {
    let mut cluster = Cluster::with_groups(1);
    let lost = number(&cluster.nodes[0]);
    let mut new = cluster.stranger("new");
    cluster.nodes[0].kill();
    new.start();
    replaces(&cluster, &["node", "replace", &lost, &new.address()]);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.nodes[0].start();
    cluster.succeeds(&["kv", "put", "kv", "key", "value"]);
}

/// One group of the keyspace had its only replica on the lost node, so the command cannot end before the deletion.
#[test]
fn a_keyspace_that_is_deleted_meanwhile_is_passed_over() {
    let mut cluster = Cluster::with_groups(1);
    let create = ["keyspace", "create", "single", "--machine", "map"];
    cluster.succeeds(&[&create[..], &["--groups", "3", "--replicas", "1"]].concat());
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[2].wipe();
    cluster.nodes[2].start();
    let (one, three) = (cluster.nodes[0].address(), cluster.nodes[2].address());
    let mut replace = margay(&["node", "replace", "3", &three, "--lose-writes", "-e", &one]);
    let replace = replace.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut replace = replace.expect("the binary was built");
    let told = BufReader::new(replace.stderr.take().expect("it is piped"));
    let mut told = told.lines().map_while(Result::ok);
    let first = told.next();
    cluster.succeeds(&["keyspace", "delete", "single", "--yes", "--without-quorum"]);
    let rest: Vec<String> = told.collect();
    let ended = replace.wait().expect("it is our child");
    assert!(ended.success(), "{first:?} {rest:?}");
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}
