//! Verbs say beforehand what they would stop or lose.

use crate::harness::{Cluster, Node, PATIENCE, eventually, margay};
use margay_client::operator::{Deadline, ask_cluster, node_info};
use margay_wire::admin::{NodeChange, NodeChangeRequest};
use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::process::Output;

fn demand_refusal(output: &Output, code: i32, parts: &[&str]) {
    let said = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(
        output.status.code() == Some(code) && parts.iter().all(|it| said.contains(it)),
        "{output:?}"
    );
}

fn number(node: &Node) -> String {
    node.number().to_string()
}

#[test]
fn of_two_operators_who_drain_a_node_each_the_second_is_told_no() {
    let cluster = Cluster::with_groups(1);
    let [first, second] = [0, 1].map(|it| number(&cluster.nodes[it]));
    cluster.succeeds(&["node", "drain", &first]);
    eventually("the first may stop", || {
        let checked = cluster.operator(&["node", "stop-check", &first]);
        checked.status.success().ok_or(checked)
    });
    cluster.succeeds(&["node", "drain", &second]);
    let checked = cluster.operator(&["node", "stop-check", &second]);
    demand_refusal(
        &checked,
        10,
        &[&format!("counted as stopped: node {first} (")],
    );
    demand_refusal(
        &cluster.operator(&["health", "--wait"]),
        0,
        &["M371", &format!("node undrain {second}")],
    );
}

/// Each node has the only replica of one group of `alone`.
#[test]
fn no_verb_shuts_out_the_only_copy_of_a_group_without_naming_it() {
    let mut cluster = Cluster::with_groups(1);
    cluster.succeeds(&[
        "keyspace",
        "create",
        "alone",
        "--machine",
        "map",
        "--groups",
        "3",
        "--replicas",
        "1",
    ]);
    let [lost, other] = [2, 1].map(|it| number(&cluster.nodes[it]));
    let mut blank = cluster.stranger("blank");
    blank.start();
    cluster.nodes[2].kill();
    let named = ["M372", "of keyspace alone", "--lose-writes"];
    for words in [
        &["node", "remove", &lost, "--yes"][..],
        &["node", "replace", &lost, &blank.address(), "--yes"],
    ] {
        demand_refusal(&cluster.operator(words), 5, &named);
    }
    cluster.nodes[1].kill();
    let both = format!("{lost},{other}");
    for groups in ["--all", "0"] {
        eventually("the survivor has no leader", || {
            let refused = cluster.operator(&["recover", "apply", groups, "--lost", &both, "--yes"]);
            let said = String::from_utf8_lossy(&refused.stderr).into_owned();
            named.iter().all(|it| said.contains(it)).ok_or(refused)
        });
    }
    // Nothing was changed, so the nodes return.
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.succeeds(&["health", "--wait"]);
}

/// The successor of a successor has the number of a first member of `later`, and another data directory.
#[test]
fn a_node_is_replaced_after_a_recovery_for_a_keyspace_that_was_made_since() {
    let mut cluster = Cluster::with_groups(1);
    let lost = [1, 2].map(|it| number(&cluster.nodes[it]));
    // A move that all nodes know of must not keep the successors from dialing.
    let survivor = number(&cluster.nodes[0]);
    cluster.nodes[0].stop();
    cluster.nodes[0].change_port();
    cluster.nodes[0].start();
    cluster.succeeds(&["node", "move", &survivor, &cluster.nodes[0].address()]);
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    eventually("the recovery", || {
        let recovered = cluster.operator(&[
            "recover",
            "apply",
            "--all",
            "--lost",
            &lost.join(","),
            "--yes",
        ]);
        let said = String::from_utf8_lossy(&recovered.stdout).into_owned();
        (said.contains("group 0 continues") && recovered.status.success()).ok_or(recovered)
    });
    let mut given_up: Vec<Node> = cluster.nodes.drain(1..).collect();
    for (name, old) in [("a", 0), ("b", 1), ("c", 1)] {
        if name == "c" {
            cluster.succeeds(&["keyspace", "create", "later", "--machine", "map"]);
            cluster.succeeds(&["health", "--wait"]);
            cluster.nodes.pop().unwrap().kill();
        }
        let mut new = cluster.stranger(name);
        new.start();
        cluster.succeeds(&["node", "replace", &lost[old], &new.address()]);
        cluster.nodes.push(new);
    }
    // The given-up nodes are a quorum of the old history, and know no node that runs. The successors find them.
    cluster.nodes[0].kill();
    given_up.iter_mut().for_each(Node::spawn);
    for node in &mut given_up {
        assert_eq!(node.wait().code(), Some(20), "{}", node.log());
    }
}

/// Another cluster has taken the node between its admission and its welcome.
#[test]
fn a_join_that_cannot_finish_is_removed_while_its_node_runs() {
    let cluster = Cluster::with_groups(1);
    let mut taken = cluster.stranger("taken");
    taken.start();
    let (address, deadline) = (taken.address(), Deadline::after(PATIENCE));
    let join = NodeChange::Join {
        incarnation: node_info(&address, PATIENCE).unwrap().incarnation,
        address: address.clone(),
        shards: 1,
        zone: String::new(),
    };
    ask_cluster(
        &cluster.endpoints(),
        &NodeChangeRequest::Make(join),
        deadline,
    )
    .unwrap()
    .unwrap();
    let formed = margay(&[
        "-e",
        &address,
        "bootstrap",
        "--name",
        "other",
        "--nodes",
        &address,
    ])
    .output()
    .unwrap();
    assert!(formed.status.success(), "{formed:?}");
    cluster.succeeds(&["node", "remove", "4", "--yes"]);
    cluster.succeeds(&["health", "--wait"]);
}

/// The connections of this host to a node, also those that have ended within the last minute.
fn connections_to(node: &Node) -> BTreeSet<String> {
    let address: SocketAddrV4 = node.address().parse().expect("it is of IPv4");
    let remote = format!(
        "{:08X}:{:04X}",
        u32::from_ne_bytes(address.ip().octets()),
        address.port()
    );
    let table = std::fs::read_to_string("/proc/net/tcp").expect("Linux has it");
    let other_end = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, one, other, ..] | [_, other, one, ..] if one == remote => Some(other.to_owned()),
        _ => None,
    };
    table.lines().filter_map(other_end).collect()
}

#[test]
fn a_recovery_names_its_losses_first_and_opens_no_connection_for_each_group() {
    let mut cluster = Cluster::with_groups(100);
    let lost = [1, 2].map(|it| number(&cluster.nodes[it])).join(",");
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    eventually("the survivor leads nothing", || {
        let plan = cluster.operator(&["recover", "plan"]);
        let rows = String::from_utf8_lossy(&plan.stdout)
            .matches("  2  ")
            .count();
        (rows > 100).ok_or(plan)
    });
    let before = connections_to(&cluster.nodes[0]);
    cluster.operator(&["recover", "plan"]);
    let opened = connections_to(&cluster.nodes[0])
        .difference(&before)
        .count();
    assert!((1..70).contains(&opened), "{opened} connections");
    let recovered = cluster.operator(&["recover", "apply", "--all", "--lost", &lost, "--yes"]);
    demand_refusal(
        &recovered,
        0,
        &["M372 writes may be lost with", "groups 1 2 3"],
    );
}
