//! Nodes join, drain, move, leave and are removed, by the commands of the manual as they are written.

use crate::harness::{
    Cluster, Load, Node, PATIENCE, Shape, Verb, demand_logged, eventually, margay, node_on,
};
use margay_client::operator::{Deadline, ask_cluster};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{ChangeRequest, Intent, Order};
use std::process::Command;

const CHAPTER: &str = include_str!("../../src/manual/servers.md");

/// The commands below a heading of the chapter. `n2` and `m2` stand for the present address of the second node.
fn commands(cluster: &Cluster, heading: &str) -> Vec<Vec<String>> {
    let (_, section) = CHAPTER
        .split_once(&format!("## {heading}\n"))
        .expect("it is there");
    let lines = section.lines().take_while(|line| !line.starts_with("## "));
    let address = |name: &str| {
        let number = name
            .strip_prefix(['n', 'm'])
            .and_then(|it| it.parse::<usize>().ok());
        number.map_or(name.to_owned(), |number| {
            cluster.nodes[number - 1].address()
        })
    };
    let word = |word: &str| word.split(',').map(address).collect::<Vec<_>>().join(",");
    let lines = lines.filter_map(|line| line.strip_prefix("margay "));
    lines
        .map(|line| line.split(' ').map(word).collect())
        .collect()
}

fn run(cluster: &Cluster, command: &[String]) -> String {
    cluster.succeeds(&command.iter().map(String::as_str).collect::<Vec<_>>())
}

fn refuses(cluster: &Cluster, command: &[&str], (exit, cause): (i32, &str)) {
    let output = cluster.operator(command);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(exit) && said.contains(cause),
        "{command:?}: {output:?}"
    );
}

/// Starts a blank node behind the others, and returns its address.
fn add(cluster: &mut Cluster) -> String {
    let mut new = cluster.stranger(&format!("new{}", cluster.nodes.len()));
    new.start();
    cluster.nodes.push(new);
    cluster.endpoints().pop().expect("it was added")
}

#[test]
fn three_nodes_become_seven_and_three_others_under_load() {
    let mut cluster = Cluster::with_groups(2);
    let mut load = Load::start(&cluster, Shape::default());
    let founder = cluster.nodes[0].address();
    refuses(
        &cluster,
        &["node", "leave", "1"],
        (5, "would lack a replica"),
    );
    refuses(
        &cluster,
        &["node", "join", &founder],
        (5, "of this cluster already"),
    );
    refuses(&cluster, &["node", "remove", "1", "--yes"], (5, "it runs"));
    add(&mut cluster);
    for command in commands(&cluster, "A fourth node") {
        run(&cluster, &command);
    }
    let fifth = add(&mut cluster);
    for _ in 0..2 {
        let joined = cluster.succeeds(&["node", "join", &fifth]);
        assert!(
            joined.starts_with(&format!("node 5 ({fifth}) is active")),
            "{joined}"
        );
    }
    for _ in 0..2 {
        let more = add(&mut cluster);
        cluster.succeeds(&["node", "join", &more]);
    }
    cluster.succeeds(&["group", "rebalance", "--apply"]);
    cluster.succeeds(&["node", "leave", "1", "--no-wait"]);
    cluster.nodes[3].kill();
    load.advance(50);
    cluster.nodes[3].start();
    for command in commands(&cluster, "A node leaves") {
        run(&cluster, &command);
    }
    assert_eq!(cluster.nodes[0].wait().code(), Some(0));
    cluster.nodes[1].kill();
    refuses(&cluster, &["node", "remove", "2"], (2, "--yes"));
    for command in commands(&cluster, "A dead node") {
        run(&cluster, &command);
    }
    // Through the node that leaves.
    let third = cluster.nodes[2].address();
    let left = margay(&["node", "leave", "3", "-e", &third, "--timeout", "60s"]).output();
    assert!(
        left.as_ref().is_ok_and(|it| it.status.success()),
        "{left:?}"
    );
    assert_eq!(cluster.nodes[2].wait().code(), Some(0));
    cluster.succeeds(&["node", "leave", "4"]);
    assert_eq!(cluster.nodes[3].wait().code(), Some(0));
    for mut gone in cluster.nodes.drain(..4) {
        gone.spawn();
        assert_eq!(gone.wait().code(), Some(20), "{}", gone.log());
        assert!(gone.log().contains("M130"), "{}", gone.log());
    }
    load.advance(50);
    load.finish();
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}

#[test]
fn a_node_is_rebooted_and_all_get_new_addresses() {
    let mut cluster = Cluster::with_groups(2);
    let mut load = Load::start(&cluster, Shape::default());
    let reboot = commands(&cluster, "A reboot");
    let (undrain, before) = reboot.split_last().expect("it has commands");
    let drained = run(&cluster, &before[0]);
    assert!(
        drained.contains("is draining, and leads no group"),
        "{drained}"
    );
    for command in &before[1..] {
        run(&cluster, command);
    }
    let both = cluster.operator(&["node", "stop-check", "2,3"]);
    assert_eq!(both.status.code(), Some(10), "{both:?}");
    cluster.nodes[1].kill();
    cluster.nodes[1].start();
    assert!(cluster.succeeds(&["node", "list"]).contains("draining"));
    run(&cluster, undrain);
    cluster.nodes[2].kill();
    cluster.nodes[2].change_port();
    cluster.nodes[2].start();
    let third = cluster.nodes[2].address();
    refuses(&cluster, &["node", "move", "2", &third], (5, "runs node 3"));
    refuses(
        &cluster,
        &["node", "replace", "3", &third, "--dry-run"],
        (5, "node move 3"),
    );
    run(&cluster, &commands(&cluster, "A new network")[0]);
    load.advance(50);
    load.finish();
    for node in &mut cluster.nodes {
        node.kill();
        node.change_port();
        node.start();
    }
    let twice = [cluster.nodes[0].address(), cluster.nodes[0].address()].join(",");
    refuses(
        &cluster,
        &["node", "move", "--all", &twice],
        (5, "and so is"),
    );
    for _ in 0..2 {
        run(&cluster, &commands(&cluster, "A new network")[1]);
    }
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}

/// Another node on a copy of the data directory of one that does not run.
fn copy_of(cluster: &Cluster, node: &Node, name: &str) -> Node {
    let copy = node_on(&cluster.directory().join(name));
    let mut command = Command::new("cp");
    let copied = command.arg("-a").args([node.data(), copy.data()]).status();
    assert!(copied.is_ok_and(|it| it.success()));
    copy
}

#[test]
fn a_copy_of_a_data_directory_is_not_taken_for_the_node() {
    let mut cluster = Cluster::with_groups_on(1, &[1]);
    let mut second = cluster.stranger("second");
    let mut blank = copy_of(&cluster, &second, "blank");
    second.start();
    cluster.succeeds(&["node", "join", &second.address()]);
    second.stop();
    let mut old = copy_of(&cluster, &second, "old");
    second.start();
    blank.start();
    old.spawn();
    assert_eq!(old.wait().code(), Some(20));
    refuses(
        &cluster,
        &["node", "move", "2", &blank.address()],
        (5, "a blank copy"),
    );
    let first = cluster.nodes[0].address();
    let mut elsewhere = margay(&["node", "move", "--all", &first]);
    let refused = elsewhere.env("MARGAY_CLUSTER", "staging").output();
    let said = String::from_utf8(refused.expect("it starts").stderr).expect("it is text");
    assert!(said.contains("M147"), "{said}");
    cluster.nodes.push(second);
    cluster.succeeds(&["node", "move", "--all", &first, "--cluster", "prod"]);
}

#[test]
fn a_clone_of_a_blank_directory_joins_and_replaces_as_a_node_of_its_own() {
    let mut cluster = Cluster::with_groups_on(1, &[1, 1]);
    let image = cluster.stranger("image");
    let [mut joined, mut replacement] =
        ["joined", "replacement"].map(|it| copy_of(&cluster, &image, it));
    cluster.nodes.push(image);
    cluster.nodes[2].start();
    cluster.succeeds(&["node", "join", &cluster.nodes[2].address()]);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "kv", "key", "kept"]);
    cluster.nodes[2].kill();
    replacement.start();
    cluster.nodes[2] = replacement;
    eventually("the loss is noticed", || {
        let output = cluster.operator(&["node", "replace", "3", &cluster.nodes[2].address()]);
        output.status.success().ok_or(output)
    });
    joined.start();
    cluster.succeeds(&["node", "join", &joined.address()]);
    cluster.nodes.push(joined);
    for node in &mut cluster.nodes[2..] {
        node.kill();
        node.start();
    }
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[0].kill();
    assert_eq!(cluster.succeeds(&["kv", "get", "kv", "key"]).trim(), "kept");
}

#[test]
fn a_node_that_restarts_while_it_joins_reports_no_lost_replica() {
    let mut cluster = Cluster::with_groups_on(1, &[1]);
    for _ in 0..3 {
        let address = add(&mut cluster);
        let mut join = Verb::start(&cluster, &["node", "join", &address]);
        let new = cluster.nodes.last_mut().expect("it was added");
        demand_logged(new, "become node");
        new.kill();
        new.start();
        if !join.wait().success() {
            join = Verb::start(&cluster, &["node", "join", &address]);
        }
        join.demand_exit(0);
        let log = cluster.nodes.last().expect("it was added").log();
        assert!(!log.contains("M213"), "{log}");
    }
}

#[test]
fn a_command_that_waits_says_so_every_few_seconds() {
    let cluster = Cluster::with_ready_machines();
    cluster.nodes.iter().for_each(Node::pause);
    let verbs = [
        &["kv", "put", "kv", "a", "b"][..],
        &["keyspace", "delete", "kv", "--yes"],
        &["node", "leave", "3"],
        &["lock", "--list"],
        &["kv", "watch", "kv", "a"],
    ];
    for verb in verbs.map(|words| Verb::start(&cluster, words)) {
        verb.says("still waiting after 4s");
    }
}

#[test]
fn a_command_that_waits_for_a_lock_or_an_item_speaks_only_in_an_outage() {
    let cluster = Cluster::with_ready_machines();
    cluster.succeeds(&["keyspace", "create", "queues", "--machine", "queue"]);
    let start = |line: &str| Verb::start(&cluster, &line.split(' ').collect::<Vec<_>>());
    let holder = cluster.directory().join("holder");
    std::fs::write(&holder, "echo holds; exec sleep 100").unwrap();
    let holder = start(&format!("lock x -- sh {}", holder.display()));
    holder.says("holds");
    let verbs = [
        "lock x -- true",
        "queue take q --wait 10m",
        "queue work q -- true",
    ]
    .map(start);
    verbs[0].says("waiting for the lock");
    std::thread::sleep(std::time::Duration::from_secs(6));
    for verb in &verbs {
        let printed = verb.printed();
        assert!(!printed.contains("does not answer"), "{printed}");
    }
    cluster.nodes.iter().for_each(Node::pause);
    for verb in &verbs {
        verb.says("the cluster does not answer");
    }
}

#[test]
fn a_survivor_may_move_to_the_address_of_a_dead_node() {
    let mut cluster = Cluster::with_groups(1);
    cluster.nodes.iter_mut().for_each(Node::kill);
    let dead = cluster.nodes.pop().expect("there are three");
    cluster.nodes[0].set_address(&dead.address());
    cluster.nodes[1].change_port();
    cluster.nodes.iter_mut().for_each(Node::start);
    let all = cluster.endpoints().join(",");
    // The dead node would still take an old directory for a member.
    for _ in 0..2 {
        refuses(
            &cluster,
            &["node", "move", "--all", &all],
            (10, "not told  node 3"),
        );
    }
    cluster.succeeds(&["node", "remove", "3", "--yes", "--no-wait"]);
    cluster.succeeds(&["node", "move", "--all", &all]);
}

/// The change waits for a node that is paused, so the endpoint fails before its end.
#[test]
fn a_verb_that_waits_goes_on_at_another_node() {
    let mut cluster = Cluster::with_groups(1);
    let fourth = add(&mut cluster);
    cluster.succeeds(&["node", "join", &fourth]);
    let (group, from, to) = (GroupId::new(1), NodeId::new(2), NodeId::new(4));
    let begin = ChangeRequest::new(Order::Move { group, from, to }, Intent::Begin);
    let others = cluster.nodes.split_off(1);
    // The order is taken only until the pause is noticed.
    eventually("the move has begun", || {
        others[2].pause();
        let begun = ask_cluster(&cluster.endpoints(), &begin, Deadline::after(PATIENCE));
        if !matches!(begun, Ok(Ok(_))) {
            others[2].resume();
            return Err(format!("{begun:?}"));
        }
        Ok(())
    });
    let mut verb = Verb::start(
        &cluster,
        &["group", "move", "1", "--from", "2", "--to", "4"],
    );
    verb.says("waits for");
    cluster.nodes[0].kill();
    others[2].resume();
    verb.demand_exit(0);
}

#[test]
fn a_lost_majority_is_given_up_and_replaced() {
    let mut cluster = Cluster::with_ready_machines();
    cluster.succeeds(&["kv", "put", "kv", "key", "kept"]);
    cluster.demand_agreement(GroupId::new(2));
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    add(&mut cluster);
    add(&mut cluster);
    for command in commands(&cluster, "A lost majority") {
        run(&cluster, &command);
    }
    cluster.nodes.drain(1..3);
    assert!(
        cluster
            .succeeds(&["kv", "get", "kv", "key"])
            .contains("kept")
    );
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}

#[test]
fn a_node_of_another_cluster_does_not_join() {
    let [one, other] = [(); 2].map(|()| Cluster::with_groups_on(1, &[1]));
    let stranger = other.nodes[0].address();
    refuses(
        &one,
        &["node", "join", &stranger],
        (5, "node 1 of cluster prod"),
    );
    refuses(
        &one,
        &["node", "leave", "1"],
        (5, "no other node would remain"),
    );
    for verb in ["move", "replace"] {
        refuses(
            &one,
            &["node", verb, &stranger, "1"],
            (2, "a number is no address"),
        );
    }
    refuses(&one, &["node", "set", "1", "--zone", "a b"], (3, "zone"));
    one.succeeds(&["node", "set", "1", "--zone", "rack1"]);
    eventually("the zone", || {
        let listed = one.succeeds(&["node", "list"]);
        let is_it = listed.contains("rack1") && listed.lines().count() == 2;
        is_it.ok_or(listed)
    });
}
