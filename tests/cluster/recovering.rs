//! More than half of the nodes are lost, and an operator lets the groups continue.

use crate::harness::{Cluster, Load, Shape, Verb, eventually};
use margay_types::GroupId;

/// Look at the refusals: nothing may be given up by mistake.
#[test]
fn one_of_three_nodes_carries_on_alone_and_the_others_come_back_blank() {
    let mut cluster = Cluster::with_groups(2);
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(200);
    load.finish();
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    let mut watch = Verb::start(&cluster, &["kv", "watch", "kv", "key"]);
    watch.says("watching");
    cluster.demand_agreement(GroupId::new(3));
    let numbers: Vec<String> = cluster
        .nodes
        .iter()
        .map(|node| node.number().to_string())
        .collect();
    let well = cluster.succeeds(&["recover", "plan"]);
    assert!(well.contains("no group needs to be recovered"), "{well}");
    let [kept, lost] = [&numbers[0], &numbers[1..].join(",")];
    let apply = ["recover", "apply", "--all", "--keep", kept];
    let blank: Vec<_> = (1..3)
        .map(|at| cluster.stranger(&format!("new-{at}")))
        .collect();
    for node in &mut cluster.nodes[1..] {
        node.kill();
    }
    eventually("the groups are stuck", || {
        let plan = cluster.operator(&["recover", "plan", "1"]);
        let said = String::from_utf8_lossy(&plan.stdout).into_owned();
        said.contains("--keep").then_some(()).ok_or(said)
    });
    let unnamed = cluster.operator(&apply);
    let said = String::from_utf8_lossy(&unnamed.stderr).into_owned();
    assert!(
        said.contains("--lost") && unnamed.status.code() == Some(5),
        "{unnamed:?}"
    );
    let apply = [&apply[..], &["--lost", lost]].concat();
    assert_eq!(
        cluster.operator(&apply).status.code(),
        Some(2),
        "not confirmed"
    );
    let done = cluster.succeeds(&[&apply[..], &["--yes"]].concat());
    assert!(done.contains("group 0 continues"), "{done}");
    // The versions that it has printed may be given to other changes.
    watch.demand_exit(5);
    watch.says("was recovered");
    let mut addresses = Vec::new();
    let old: Vec<_> = blank
        .into_iter()
        .enumerate()
        .map(|(at, new)| std::mem::replace(&mut cluster.nodes[at + 1], new))
        .collect();
    for (node, number) in cluster.nodes.iter_mut().zip(&numbers).skip(1) {
        node.start();
        addresses.push((number, node.address()));
    }
    for (number, address) in &addresses {
        cluster.succeeds(&["node", "replace", number, address]);
    }
    cluster.succeeds(&["health", "--wait"]);
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(200);
    cluster.nodes[0].kill();
    load.advance(200);
    cluster.nodes[0].start();
    load.finish();
    drop(old);
    cluster.finish();
}

#[test]
fn a_group_that_does_not_exist_is_named_as_the_cause() {
    let cluster = Cluster::with_groups(1);
    for verb in [["recover", "plan", "99"], ["group", "skip", "99"]] {
        let said = cluster.operator(&verb).stderr;
        assert!(
            String::from_utf8_lossy(&said).contains("no such group"),
            "{verb:?}"
        );
    }
}
