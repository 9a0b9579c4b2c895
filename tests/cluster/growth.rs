//! A cluster that begins with one node grows. Its keyspaces then survive the loss of a disk, or the verbs warn.

use crate::harness::{Cluster, eventually, text};
use serde_json::Value;

fn formed(node_count: usize) -> Cluster {
    let cluster = Cluster::blank(node_count);
    let nodes = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &nodes]);
    cluster
}

/// Runs a command that must succeed, and returns its output and its warnings.
fn printed(cluster: &Cluster, words: &[&str]) -> String {
    let output = cluster.operator(words);
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Starts a blank node and joins it. Returns what `node join` has printed.
fn join(cluster: &mut Cluster) -> String {
    let mut new = cluster.stranger(&format!("new{}", cluster.nodes.len()));
    new.start();
    let said = printed(cluster, &["node", "join", &new.address()]);
    cluster.nodes.push(new);
    said
}

fn replica_count(cluster: &Cluster, keyspace: &str) -> usize {
    let shown = cluster.succeeds(&["keyspace", "show", keyspace, "-o", "json"]);
    let shown: Value = serde_json::from_str(&shown).expect("it is JSON");
    shown["groups"][0]["replicas"]
        .as_array()
        .map_or(0, Vec::len)
}

fn await_health_without_shortage(cluster: &Cluster) {
    eventually("health has no warning of replicas", || {
        let said = printed(cluster, &["health", "--wait"]);
        if said.contains("M374") {
            Err(said)
        } else {
            Ok(())
        }
    });
}

#[test]
fn a_keyspace_of_one_node_survives_that_node_after_two_joins() {
    let mut cluster = formed(1);
    let created = printed(&cluster, &["keyspace", "create", "kv", "--machine", "map"]);
    assert!(created.contains("grows to 3"), "{created}");
    cluster.succeeds(&["kv", "put", "kv", "a", "hello"]);
    assert!(!printed(&cluster, &["health", "--wait"]).contains("M374"));
    let joined = join(&mut cluster);
    assert!(joined.contains("grows with a third node"), "{joined}");
    join(&mut cluster);
    assert_eq!(replica_count(&cluster, "kv"), 3, "the join waits for them");
    await_health_without_shortage(&cluster);
    cluster.nodes[0].kill();
    assert_eq!(cluster.succeeds(&["kv", "get", "kv", "a"]).trim(), "hello");
}

#[test]
fn a_named_number_stays_and_each_verb_prints_the_command_that_adds_replicas() {
    let mut cluster = formed(1);
    cluster.succeeds(&[
        "keyspace",
        "create",
        "kv",
        "--machine",
        "map",
        "--replicas",
        "1",
    ]);
    join(&mut cluster);
    let mut all = vec![join(&mut cluster)];
    for words in [
        &["health", "--wait"][..],
        &["status"],
        &["group", "rebalance"],
        &["group", "rebalance", "--apply"],
    ] {
        all.push(printed(&cluster, words));
    }
    let alter = "keyspace alter kv --replicas 3";
    for said in all {
        assert!(said.contains("M374") && said.contains(alter), "{said}");
    }
    assert_eq!(replica_count(&cluster, "kv"), 1);
    cluster.succeeds(&alter.split(' ').collect::<Vec<_>>());
    await_health_without_shortage(&cluster);
}

#[test]
fn the_printed_command_lowers_passive_replicas_as_far_as_needed() {
    for (passive, left) in [(1, 0), (2, 1)] {
        let mut cluster = formed(1);
        cluster.succeeds(&["keyspace", "create", "p", "--machine", "map"]);
        if passive == 2 {
            cluster.succeeds(&["keyspace", "alter", "p", "--replicas", "1"]);
            join(&mut cluster);
        }
        join(&mut cluster);
        cluster.succeeds(&["keyspace", "alter", "p", "--passive", &passive.to_string()]);
        join(&mut cluster);
        let alter = format!("keyspace alter p --replicas 3 --passive {left}");
        let said = printed(&cluster, &["health", "--wait"]);
        assert!(said.contains(&alter), "{said}");
        cluster.succeeds(&alter.split(' ').collect::<Vec<_>>());
        await_health_without_shortage(&cluster);
    }
}

#[test]
fn a_repeated_creation_says_that_it_leaves_the_replicas() {
    let cluster = formed(1);
    let create = ["keyspace", "create", "q", "--machine", "map"];
    cluster.succeeds(&create);
    assert!(!printed(&cluster, &create).contains("alter"));
    let said = printed(&cluster, &[&create[..], &["--replicas", "1"]].concat());
    assert!(said.contains("keyspace alter q --replicas 1"), "{said}");
}

#[test]
fn a_restore_on_one_node_grows_to_the_replicas_of_its_backup() {
    let source = formed(5);
    for (name, replicas) in [("one", "1"), ("five", "5"), ("named", "5")] {
        source.succeeds(&[
            "keyspace",
            "create",
            name,
            "--machine",
            "map",
            "--replicas",
            replicas,
        ]);
    }
    source.succeeds(&["kv", "put", "five", "a", "hello"]);
    let backup = source.directory().join("backup");
    source.succeeds(&["backup", "create", "--to", text(&backup)]);
    let mut cluster = source;
    cluster.nodes = vec![cluster.stranger("first")];
    cluster.nodes[0].start();
    let first = cluster.nodes[0].address();
    cluster.succeeds(&["bootstrap", "--name", "new", "--nodes", &first]);
    let restore = [
        "restore",
        "--from",
        text(&backup),
        "--above",
        "0",
        "--keyspace",
    ];
    for words in [&["one"][..], &["five"], &["named", "--replicas", "1"]] {
        cluster.succeeds(&[&restore[..], words].concat());
    }
    for expected in [[1, 1, 1], [3, 3, 1], [3, 3, 1], [3, 5, 1]] {
        join(&mut cluster);
        assert_eq!(
            ["one", "five", "named"].map(|it| replica_count(&cluster, it)),
            expected
        );
    }
    cluster.nodes[..2].iter_mut().for_each(|it| it.kill());
    assert_eq!(
        cluster.succeeds(&["kv", "get", "five", "a"]).trim(),
        "hello"
    );
}

#[test]
fn a_restore_gives_back_the_passive_replicas() {
    let cluster = formed(4);
    cluster.succeeds(&[
        "keyspace",
        "create",
        "p",
        "--machine",
        "map",
        "--replicas",
        "3",
    ]);
    cluster.succeeds(&["keyspace", "alter", "p", "--passive", "1"]);
    let backup = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", text(&backup)]);
    cluster.succeeds(&[
        "restore",
        "--from",
        text(&backup),
        "--keyspace",
        "p",
        "--as",
        "copy",
    ]);
    eventually("three voters and a passive replica", || {
        let shown = cluster.succeeds(&["group", "show", "2", "-o", "json"]);
        let count = |kind| shown.matches(&format!(r#""member_type":"{kind}""#)).count();
        let counts = ["voter", "passive"].map(count);
        (counts == [3, 1]).ok_or(shown)
    });
}

/// Starts a blank node whose memory is limited to 200 MiB, and returns its address.
fn add_small_node(cluster: &mut Cluster, name: &str) -> String {
    let mut new = cluster.stranger(name);
    new.start_through(
        ["env", "MARGAY_MEMORY_LIMIT=200MiB"]
            .map(str::to_owned)
            .into(),
    );
    new.start();
    cluster.nodes.push(new);
    cluster.nodes[cluster.nodes.len() - 1].address()
}

/// Creates the keyspace `large` with 170 MB.
fn create_large(cluster: &Cluster, groups: &str) {
    let file = cluster.directory().join("value");
    std::fs::write(&file, vec![7; 1_000_000]).expect("it is ours");
    cluster.succeeds(&[
        "keyspace",
        "create",
        "large",
        "--machine",
        "map",
        "--groups",
        groups,
        "--spread",
    ]);
    for key in 0..170 {
        cluster.succeeds(&[
            "kv",
            "put",
            "large",
            &key.to_string(),
            "--file",
            text(&file),
        ]);
    }
}

fn await_in_health(cluster: &Cluster, words: &str) {
    eventually(words, || {
        let said = String::from_utf8_lossy(&cluster.operator(&["health"]).stdout).into_owned();
        said.contains(words).ok_or(said)
    });
}

#[test]
fn many_groups_grow_only_as_far_as_the_new_nodes_never_fill_up() {
    let mut cluster = formed(1);
    create_large(&cluster, "16");
    for name in ["second", "third"] {
        let address = add_small_node(&mut cluster, name);
        cluster.operator(&["node", "join", &address]);
    }
    await_in_health(&cluster, "has no room for a replica");
    eventually("the first groups have grown", || {
        let count = replica_count(&cluster, "large");
        (count == 3).ok_or(count)
    });
    for node in &cluster.nodes {
        assert!(
            !node.log().contains("M255") && !node.log().contains("M256"),
            "{}",
            node.log()
        );
    }
}

#[test]
fn a_replacement_that_lacks_memory_is_told_so() {
    let mut cluster = formed(3);
    create_large(&cluster, "1");
    // The new replica then gets a checkpoint instead of the log.
    cluster.succeeds(&[
        "backup",
        "create",
        "--to",
        text(&cluster.directory().join("backup")),
    ]);
    cluster.nodes.pop().expect("there are three").kill();
    let address = add_small_node(&mut cluster, "small");
    eventually("the loss is noticed", || {
        let output = cluster.operator(&["node", "replace", "3", &address, "--no-wait"]);
        output.status.success().ok_or(output)
    });
    await_in_health(&cluster, "lacks the memory for its new replica");
    cluster.succeeds(&["kv", "put", "large", "a", "b"]);
}
