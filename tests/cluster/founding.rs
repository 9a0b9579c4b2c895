//! The same settings on each node make one cluster, and disks that go missing later never make a second.

use crate::harness::{Cluster, Node, PATIENCE, demand_logged, eventually, found_until, node_on};
use margay_client::operator;
use margay_types::Rules;
use margay_wire::admin::Formation;
use margay_wire::genesis::{Genesis, GenesisNode};
use std::fs;

fn is_blank(node: &Node) -> bool {
    node.status().expect("it answers").formation == Formation::Blank
}

fn await_members(nodes: &[Node]) {
    eventually("members", || {
        (!nodes.iter().any(is_blank)).then_some(()).ok_or(())
    });
}

fn lose_disk(node: &mut Node) {
    node.kill();
    fs::remove_dir_all(node.data()).expect("it is ours");
}

#[test]
fn empty_directories_make_one_cluster_and_wiped_ones_never_a_second() {
    let mut cluster = Cluster::founders(3);
    cluster.nodes.iter_mut().rev().for_each(Node::start);
    await_members(&cluster.nodes);
    cluster.succeeds(&["keyspace", "create", "users", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "users", "ada", "lovelace"]);

    lose_disk(&mut cluster.nodes[1]);
    cluster.nodes[1].start();
    let address = cluster.nodes[1].address();
    demand_logged(
        &cluster.nodes[1],
        &format!("margay node replace 2 {address}"),
    );
    assert!(is_blank(&cluster.nodes[1]));
    cluster.succeeds(&["node", "replace", "2", &address]);

    // The two are a majority, and within their time.
    for at in [0, 2] {
        lose_disk(&mut cluster.nodes[at]);
        cluster.nodes[at].start();
    }
    for at in [0, 2] {
        demand_logged(&cluster.nodes[at], "margay node replace");
        assert!(is_blank(&cluster.nodes[at]));
    }
}

#[test]
fn nothing_is_founded_until_each_listed_node_consents() {
    let mut cluster = Cluster::founders(2);
    let mut unlisted = node_on(&cluster.directory().join("unlisted"));
    let [first, second] = [0, 1].map(|at| cluster.nodes[at].address());
    let list = format!("cluster.nodes={first},{second}");
    for setting in ["cluster.name=prod", &list, &found_until("1 hour")] {
        unlisted.add_setting(setting);
    }
    unlisted.start();
    cluster.nodes[0].start();
    cluster.nodes[1].format();
    for (settings, words) in [
        (
            vec![format!("cluster.nodes={second},{first}")],
            format!("\"{second},{first}\""),
        ),
        (
            vec![list, found_until("-1 minute")],
            "has passed".to_owned(),
        ),
        (
            vec![found_until("1 hour"), "cluster.name=test".to_owned()],
            "\"test\"".to_owned(),
        ),
    ] {
        cluster.nodes[1].kill();
        settings
            .iter()
            .for_each(|it| cluster.nodes[1].add_setting(it));
        cluster.nodes[1].start();
        demand_logged(&cluster.nodes[0], &words);
        assert!(cluster.nodes.iter().all(is_blank), "{settings:?}");
    }
    cluster.nodes[1].kill();
    cluster.nodes[1].add_setting("cluster.name=prod");
    cluster.nodes[1].start();
    await_members(&cluster.nodes);
    demand_logged(&unlisted, "margay node join");
    assert!(is_blank(&unlisted));
}

#[test]
fn a_founding_that_has_begun_is_finished_after_its_time() {
    let mut cluster = Cluster::founders(3);
    for node in &mut cluster.nodes {
        node.add_setting(&found_until("-1 minute"));
        node.format();
        node.start();
    }
    let founder = |node: &Node| GenesisNode {
        incarnation: node.status().unwrap().incarnation,
        address: node.address(),
        shards: 1,
    };
    let nodes = cluster.nodes.iter().map(founder).collect();
    let genesis = Genesis::listed("prod".to_owned(), nodes, Rules::NEWEST).unwrap();
    let request = margay_wire::admin::Bootstrap {
        genesis: genesis.encode(),
    };
    operator::ask(
        &cluster.nodes[1].address(),
        &request,
        operator::Deadline::after(PATIENCE),
    )
    .unwrap();
    await_members(&cluster.nodes);
    cluster.succeeds(&["health", "--wait"]);
}

#[test]
fn a_time_far_ahead_stops_a_blank_node_and_no_member() {
    let mut cluster = Cluster::founders(1);
    let node = &mut cluster.nodes[0];
    node.start();
    await_members(std::slice::from_ref(node));
    node.kill();
    node.add_setting(&found_until("2 days"));
    node.start();
    demand_logged(node, "more than a day ahead");
    node.wipe();
    assert_eq!(node.command().output().unwrap().status.code(), Some(3));
}

#[test]
fn a_missing_disk_is_not_formatted_after_the_time_or_under_systemd() {
    let mut cluster = Cluster::founders(1);
    let mut under_systemd = cluster.nodes[0].command();
    under_systemd.env("NOTIFY_SOCKET", cluster.directory().join("notify"));
    cluster.nodes[0].add_setting(&found_until("-1 minute"));
    for (mut command, words) in [
        (under_systemd, "systemd runs"),
        (cluster.nodes[0].command(), "has passed"),
    ] {
        let output = command.output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(said.contains(words) && said.contains("M111"), "{said}");
        assert_eq!(
            (output.status.code(), cluster.nodes[0].data().exists()),
            (Some(3), false)
        );
    }
}
