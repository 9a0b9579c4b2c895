//! An operator prepares to stop a node: asks whether that is safe, and hands over a leadership.

use crate::harness::{Cluster, eventually};
use serde_json::{Value, json};

fn run(cluster: &Cluster, words: &[&str], exit: i32) -> String {
    let output = cluster.operator(words);
    assert_eq!(output.status.code(), Some(exit), "{words:?}: {output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).expect("it prints text")
}

#[test]
fn a_node_may_stop_while_the_others_are_up_to_date_and_any_of_them_can_lead() {
    let mut cluster = Cluster::with_groups(1);
    let numbers: Vec<String> = cluster
        .nodes
        .iter()
        .map(|it| it.number().to_string())
        .collect();
    let [first, second, third] = [0, 1, 2].map(|place: usize| numbers[place].as_str());
    for node in [first, second, second] {
        eventually("the transfer", || {
            let output = cluster.operator(&["group", "transfer", "1", "--to", node]);
            let told = String::from_utf8_lossy(&output.stdout);
            let leads = told.starts_with(&format!("node {node} (")) && told.contains("leads");
            leads.ok_or(output.clone())
        });
    }
    eventually("it is safe", || {
        let output = cluster.operator(&["node", "stop-check", first]);
        output.status.success().ok_or(output)
    });
    let both = run(&cluster, &["node", "stop-check", first, second], 10);
    assert!(both.starts_with("safe to stop: no   2 groups"), "{both}");
    cluster.nodes[2].kill();
    let told = run(&cluster, &["node", "stop-check", first, "-o", "json"], 10);
    let told: Value = serde_json::from_str(&told).expect("JSON");
    let down: u16 = third.parse().expect("a number");
    let mut groups = told["groups"].as_array().expect("a list").iter();
    assert!(groups.all(|it| {
        it["lacking"]
            .as_array()
            .is_some_and(|it| it.contains(&json!(down)))
    }));
    let refused = run(&cluster, &["group", "transfer", "1", "--to", third], 5);
    assert!(refused.contains("does not answer"), "{refused}");
    let unknown = run(&cluster, &["group", "transfer", "7", "--to", first], 5);
    assert!(unknown.contains("no such group"), "{unknown}");
}
