//! A node gets an older copy of its data directory back.

use crate::harness::{
    Cluster, Node, copy_data, demand_logged, eventually, margay, put_copy_back, replica,
    wait_for_written_commit,
};
use margay_types::GroupId;

/// The third node is away while a keyspace is created and written. Then the first one forgets both, and leads with the
/// third while the second, which remembers, is away. When that returns, the cluster must say what happened, and an
/// operator can keep everything that was answered.
#[test]
fn a_majority_that_forgot_is_named_and_the_history_with_the_answers_can_be_kept() {
    let mut cluster = Cluster::with_groups(1);
    let remembers = cluster.nodes[1].number().to_string();
    // As leader, the third node would remember what the first promises after the copy, and notice that it forgot.
    eventually("the second node leads", || {
        let moved = cluster.operator(&["group", "transfer", "0", "--to", &remembers]);
        moved.status.success().ok_or(moved)
    });
    cluster.nodes[0].stop();
    copy_data(&cluster.nodes[0]);
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[2].stop();
    cluster.succeeds(&["keyspace", "create", "paid", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "paid", "invoice", "42"]);
    // A node writes down what is committed up to a second late.
    for group in [GroupId::SYSTEM, GroupId::new(2)] {
        let leader = &cluster.nodes[cluster.leader(group)];
        let last = eventually("its replica", || replica(leader, group)).last;
        wait_for_written_commit(&cluster.nodes[1], group, last);
    }
    cluster.nodes[0].stop();
    cluster.nodes[1].stop();
    put_copy_back(&cluster.nodes[0]);
    cluster.nodes[0].start();
    cluster.nodes[2].start();
    cluster.succeeds(&["keyspace", "create", "other", "--machine", "map"]);
    cluster.nodes[1].spawn();
    eventually("the two histories are named", || {
        let said = cluster.nodes[1].log();
        said.contains("M205").ok_or(said)
    });
    assert_eq!(
        cluster.operator_within(&["health"], "10s").status.code(),
        Some(10)
    );
    // The other two have given the number of the keyspace's group to another one, so they cannot stay.
    let lost = [0, 2]
        .map(|place| cluster.nodes[place].number().to_string())
        .join(",");
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[1].start();
    eventually("what was answered is back", || {
        let recovered = cluster.operator(&[
            "recover", "apply", "--all", "--keep", &remembers, "--lost", &lost, "--yes",
        ]);
        let read = cluster.operator_within(&["kv", "get", "paid", "invoice"], "5s");
        read.stdout.starts_with(b"42").ok_or((recovered, read))
    });
}

/// Nobody could readmit the only voter of a group of `alone`.
#[test]
fn a_group_that_cannot_do_without_an_older_disk_is_named_until_it_is_acknowledged() {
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
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[0].stop();
    copy_data(&cluster.nodes[0]);
    cluster.nodes[0].start();
    cluster.succeeds(&["keyspace", "create", "later", "--machine", "map"]);
    cluster.succeeds(&["health", "--wait"]);
    let last = eventually("its replica", || {
        replica(&cluster.nodes[0], GroupId::SYSTEM)
    })
    .last;
    wait_for_written_commit(&cluster.nodes[0], GroupId::SYSTEM, last);
    cluster.nodes[0].stop();
    put_copy_back(&cluster.nodes[0]);
    cluster.nodes[0].start();
    let group = eventually("the group is named", || {
        let health = cluster.nodes[0].status()?.health;
        let named = health
            .iter()
            .find(|it| it.code == 226)
            .and_then(|it| it.group);
        named.ok_or(format!("{health:?}"))
    });
    cluster.succeeds(&["group", "acknowledge", &group.to_string()]);
    cluster.succeeds(&["health", "--wait"]);
}

/// The copy is from before the other two nodes joined, so it knows no peer.
#[test]
fn an_old_copy_of_a_sole_voter_neither_serves_old_data_nor_stops_the_others() {
    let mut cluster = Cluster::blank_with_shards(&[2]);
    let first = cluster.nodes[0].address();
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &first]);
    cluster.succeeds(&["keyspace", "create", "users", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "users", "ada", "old"]);
    assert!(!cluster.nodes[0].log().contains("M230"), "it has listened");
    cluster.nodes[0].stop();
    copy_data(&cluster.nodes[0]);
    cluster.nodes[0].start();
    demand_logged(&cluster.nodes[0], "M230");
    cluster.succeeds(&["health", "--wait"]);
    for name in ["n2", "n3"] {
        let mut new = cluster.stranger(name);
        new.start();
        cluster.succeeds(&["node", "join", &new.address()]);
        cluster.nodes.push(new);
    }
    cluster.succeeds(&["health", "--wait"]);
    cluster.succeeds(&["kv", "put", "users", "ada", "new"]);
    let at_copy = |words: &[&str]| {
        let mut command = margay(&["-e", &first, "--timeout", "20s"]);
        let output = command.args(words).output().unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };

    cluster.nodes[0].stop();
    put_copy_back(&cluster.nodes[0]);
    cluster.nodes[0].start();
    assert_eq!(at_copy(&["kv", "get", "users", "ada"]), "new");
    at_copy(&["kv", "put", "users", "bob", "paid"]);
    cluster.succeeds(&["health", "--wait"]);

    // This time no member reaches the copy, and it leads.
    cluster.nodes.iter_mut().for_each(Node::kill);
    put_copy_back(&cluster.nodes[0]);
    cluster.nodes[0].start();
    at_copy(&["kv", "put", "users", "bob", "lost"]);
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    eventually("both replicas of the copy have stopped", || {
        let health = cluster.nodes[0].status()?.health;
        let stopped = health.iter().filter(|it| it.code == 205).count();
        (stopped == 2).ok_or(format!("{health:?}"))
    });
    let read = cluster.succeeds(&["kv", "get", "users", "bob"]);
    assert_eq!(read.trim(), "paid");
    // The copy is the first endpoint, and its map has only itself.
    eventually("only the copy is blamed", || {
        let said = String::from_utf8_lossy(&cluster.operator(&["health"]).stdout).into_owned();
        let has = |code| said.contains(code);
        (has("M205") && !has("M305") && !has("M266")).ok_or(said)
    });
    for group in ["0", "1"] {
        cluster.succeeds(&["group", "replace", group, "--node", "1"]);
    }
    cluster.succeeds(&["health", "--wait"]);
}

#[test]
fn an_old_copy_of_one_of_two_voters_catches_up() {
    let mut cluster = Cluster::blank_with_shards(&[2, 2]);
    let both = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &both]);
    cluster.succeeds(&["keyspace", "create", "users", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "users", "ada", "old"]);
    cluster.nodes[0].stop();
    copy_data(&cluster.nodes[0]);
    cluster.nodes[0].start();
    cluster.succeeds(&["kv", "put", "users", "ada", "new"]);
    cluster.succeeds(&["keyspace", "create", "later", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "later", "bob", "paid"]);
    cluster.nodes[0].stop();
    put_copy_back(&cluster.nodes[0]);
    cluster.nodes[0].start();
    demand_logged(&cluster.nodes[0], "M204");
    for (keyspace, key, value) in [("users", "ada", "new"), ("later", "bob", "paid")] {
        let read = cluster.succeeds(&["kv", "get", keyspace, key]);
        assert_eq!(read.trim(), value);
        cluster.succeeds(&["kv", "put", keyspace, key, "again"]);
    }
    cluster.succeeds(&["health", "--wait"]);
}
