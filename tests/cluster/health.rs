//! What `health --wait` says when its time is over: what is wrong, and nothing about nodes that are well.

use crate::harness::{Cluster, eventually, margay};
use serde_json::Value;

/// The nodes that are named in a report which finds something wrong.
fn named(cluster: &Cluster, timeout: &str) -> Result<Vec<String>, String> {
    let endpoints = cluster.endpoints().join(",");
    let mut health = margay(&["health", "--wait", "--timeout", timeout, "-o", "json"]);
    let output = health.args(["-e", &endpoints]).output();
    let output = output.expect("the binary was built");
    let told = String::from_utf8_lossy(&output.stdout).into_owned();
    let report: Value = serde_json::from_str(&told).map_err(|_| format!("{output:?}"))?;
    if !report["error"].is_null() {
        return Err(told);
    }
    assert_eq!(output.status.code(), Some(10), "{report}");
    let reasons = report["reasons"].as_array().expect("a list").iter();
    let mut nodes: Vec<String> = reasons
        .filter_map(|reason| reason["node"].as_str().map(str::to_owned))
        .collect();
    nodes.sort_unstable();
    nodes.dedup();
    Ok(nodes)
}

#[test]
fn a_wait_that_runs_out_names_the_node_that_is_away_and_no_other() {
    let mut cluster = Cluster::with_groups(2);
    cluster.nodes[0].kill();
    let away = vec![cluster.nodes[0].address()];
    // Until others lead what it led, groups have reasons of their own.
    eventually("the others to lead", || match named(&cluster, "1s") {
        Ok(nodes) if nodes == away => Ok(()),
        other => Err(other),
    });
    for timeout in ["300ms", "500ms", "1s", "1500ms", "2s"] {
        // With one node away, any pause of the machine causes an election, which is a reason of its own.
        let is_alone = || named(&cluster, timeout) == Ok(away.clone());
        assert!((0..3).any(|_| is_alone()), "{timeout}");
    }
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}

#[test]
fn a_node_that_hangs_is_named_and_hides_nobody() {
    let cluster = Cluster::with_groups(1);
    cluster.nodes[0].pause();
    let hanging = vec![cluster.nodes[0].address()];
    eventually("the others to lead", || match named(&cluster, "2s") {
        Ok(nodes) if nodes == hanging => Ok(()),
        other => Err(other),
    });
    cluster.succeeds(&["keyspace", "list"]);
    cluster.nodes[0].resume();
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}
