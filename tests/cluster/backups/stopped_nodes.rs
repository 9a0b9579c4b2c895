//! Backups from the data directories of nodes that do not run.

use super::*;

#[test]
fn the_backups_of_stopped_nodes_add_up_and_have_the_end_of_their_logs() {
    let mut old = formed(2);
    old.succeeds(&[
        "keyspace",
        "create",
        "kv",
        "--machine",
        "map",
        "--groups",
        "2",
        "--spread",
        "--replicas",
        "1",
    ]);
    old.succeeds(&["keyspace", "create", "queues", "--machine", "queue"]);
    old.succeeds(&["queue", "push", "jobs", "below"]);
    // This takes a checkpoint.
    old.succeeds(&[
        "backup",
        "create",
        "--to",
        text(&old.directory().join("live")),
    ]);
    old.succeeds(&["queue", "push", "jobs", "above"]);
    let keys = ["a", "b", "c", "d", "e", "f"];
    for key in keys {
        old.succeeds(&["kv", "put", "kv", key, key]);
    }
    let backups = ["one", "two"].map(|name| old.directory().join(name));
    for (node, to) in old.nodes.iter_mut().zip(&backups) {
        let data = node.data().to_owned();
        let create = ["backup", "create", "--data", text(&data), "--to", text(to)];
        demand(&run(&create), 20, &["M110"]);
        node.kill();
        let before = bytes_below(&data);
        demand(
            &run(&create),
            0,
            &["1 of 2", "stopped node", "may never have been committed"],
        );
        assert_eq!(bytes_below(&data), before);
    }
    let ([one, two], node) = (backups.each_ref().map(|it| text(it)), &mut old.nodes[0]);
    node.wipe();
    node.start();
    old.nodes.truncate(1);
    old.succeeds(&["bootstrap", "--name", "new", "--nodes", &old.endpoints()[0]]);
    demand(
        &old.operator(&["restore", "--from", one]),
        5,
        &["M182", "lacks some of its groups"],
    );
    let both = ["restore", "--from", one, "--from", two, "--above", "0"];
    demand(&old.operator(&both), 5, &["M182", "several backups"]);
    old.succeeds(&[&both[..], &["--any-moment"]].concat());
    for key in keys {
        assert_eq!(old.succeeds(&["kv", "get", "kv", key]), key);
    }
    assert_eq!(
        old.succeeds(&["queue", "take", "jobs", "--count", "2"]),
        "below\nabove\n"
    );
    let half = ["restore", "--from", one, "--keyspace", "kv", "--as", "half"];
    let half = old.operator(&[&half[..], &["--empty-if-missing", "--above", "0"]].concat());
    demand(&half, 0, &["warning: keyspace half", "began empty"]);
    let is_there = |key: &&&str| old.operator(&["kv", "get", "half", key]).status.success();
    assert!((1..keys.len()).contains(&keys.iter().filter(is_there).count()));
}

/// The first log has group 0, and so all that the node knew about its keyspaces.
#[test]
fn a_damaged_node_is_saved_as_far_as_it_can_be_read() {
    let mut cluster = Cluster::blank_with_shards(&[2]);
    let form =
        |it: &Cluster| it.succeeds(&["bootstrap", "--name", "prod", "--nodes", &it.endpoints()[0]]);
    form(&cluster);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    for value in ["intact", "to be damaged", "behind it", "last"] {
        cluster.succeeds(&["kv", "put", "kv", "key", value]);
    }
    assert!(cluster.nodes[0].stop().success());
    let (data, to) = (
        cluster.nodes[0].data().to_owned(),
        cluster.directory().join("backup"),
    );
    for copy in ["manifest.a", "manifest.b"] {
        change(&data.join("log-0").join(copy), |bytes| bytes.fill(7));
    }
    for file in fs::read_dir(data.join("log-1")).expect("it is ours") {
        change(&file.expect("it is ours").path(), |bytes| {
            let head = &bytes[..bytes.len().min(1 << 20)];
            if let Some(at) = head.windows(13).position(|it| it == b"to be damaged") {
                bytes[at] ^= 1;
            }
        });
    }
    let saved = run(&["backup", "create", "--data", text(&data), "--to", text(&to)]);
    demand(
        &saved,
        10,
        &["log 0", "does not know it", "is damaged", "are not saved"],
    );
    cluster.nodes[0].wipe();
    cluster.nodes[0].start();
    form(&cluster);
    demand(
        &cluster.operator(&["restore", "--from", text(&to)]),
        5,
        &["M182", "--keys"],
    );
    let options = ["--keys", "first-group", "--above", "0"];
    let restore = [&["restore", "--from", text(&to)], &options[..]].concat();
    demand(&cluster.operator(&restore), 5, &["M182", "may lack writes"]);
    cluster.succeeds(&[&restore[..], &["--accept-loss"]].concat());
    assert_eq!(cluster.succeeds(&["kv", "get", "kv", "key"]), "intact");
}

#[test]
fn a_node_that_missed_a_deletion_does_not_bring_the_keyspace_back() {
    let mut old = formed(3);
    let create = |it: &Cluster, name, value| {
        it.succeeds(&["keyspace", "create", name, "--machine", "map"]);
        it.succeeds(&["kv", "put", name, "key", value]);
    };
    create(&old, "gone", "old");
    create(&old, "again", "old");
    old.succeeds(&[
        "backup",
        "create",
        "--to",
        text(&old.directory().join("live")),
    ]);
    for group in 0..3 {
        old.demand_agreement(margay_types::GroupId::new(group));
    }
    old.nodes[0].kill();
    for name in ["gone", "again"] {
        old.succeeds(&["keyspace", "delete", name, "--yes"]);
    }
    create(&old, "again", "new");
    let backups = ["stale", "fresh"].map(|name| old.directory().join(name));
    old.nodes[1].kill();
    for (node, to) in old.nodes.iter().zip(&backups) {
        let create = ["backup", "create", "--data", text(node.data())];
        demand(&run(&[&create[..], &["--to", text(to)]].concat()), 0, &[]);
    }
    let new = formed(1);
    let [stale, fresh] = backups.each_ref().map(|it| text(it));
    let restore = ["restore", "--from", stale, "--from", fresh, "--above", "0"];
    demand(&new.operator(&restore), 0, &["keyspace gone", "is skipped"]);
    assert!(!new.has_keyspace("gone"));
    assert_eq!(new.succeeds(&["kv", "get", "again", "key"]), "new");
    new.succeeds(&[&restore[..], &["--keyspace", "gone"]].concat());
    assert!(new.has_keyspace("gone"));
    assert_eq!(new.succeeds(&["kv", "get", "gone", "key"]), "old");
}
