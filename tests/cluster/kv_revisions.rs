//! `margay kv` in a keyspace with the machine `kv`.

use crate::harness::{Cluster, PATIENCE, Verb};
use margay_client::Options;
use margay_client::resources::kv::{Compact, Kv};
use margay_client::sync::Client;
use margay_types::GroupId;
use serde_json::{Value, json};

/// Has the `map` called `kv`, and the `kv` called `store`.
fn cluster() -> Cluster {
    let cluster = Cluster::with_ready_machines();
    cluster.succeeds(&["keyspace", "create", "store", "--machine", "kv"]);
    cluster.demand_agreement(GroupId::SYSTEM);
    cluster
}

/// Runs a line that must exit with this code. Returns its standard output, or its standard error if it is refused.
fn run(cluster: &Cluster, line: &str, code: i32) -> String {
    let output = cluster.operator(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    String::from_utf8(if code == 5 {
        output.stderr
    } else {
        output.stdout
    })
    .expect("it prints text")
}

#[test]
fn the_verbs_take_revisions_for_versions_and_read_old_ones() {
    let cluster = cluster();
    let long = "x".repeat(900_000);
    let file = cluster.directory().join("long");
    std::fs::write(&file, &long).unwrap();
    for (line, code, printed) in [
        ("kv put store a one", 0, "version 2 (new key)"),
        ("kv put store a two", 0, "version 3 (before: 2)"),
        (
            "kv put store a no --if-version 2",
            10,
            "not written: the key has version 3",
        ),
        (
            "kv put store b new --if-version 0",
            0,
            "version 4 (new key)",
        ),
        ("kv get store a", 0, "two"),
        ("kv get store a --revision 2", 0, "one"),
        ("kv get store b --revision 3", 10, ""),
        (
            "kv delete store a --if-version 2",
            10,
            "not deleted: the key has version 3",
        ),
        ("kv delete store a", 0, "deleted; it had version 3"),
        (
            "kv delete store a",
            0,
            "nothing to delete: the key has no value",
        ),
    ] {
        assert_eq!(run(&cluster, line, code).trim_end(), printed, "{line}");
    }
    for (options, key, has_more) in [("--limit 1", "a", true), ("--after a", "b", false)] {
        let listed = run(
            &cluster,
            &format!("kv list store --revision 4 -o json {options}"),
            0,
        );
        let listed: Value = serde_json::from_str(&listed).unwrap();
        assert_eq!(listed["keys"][0]["key"], json!(key));
        assert_eq!(
            (&listed["keys"][1], &listed["has_more"]),
            (&Value::Null, &json!(has_more))
        );
    }
    cluster.succeeds(&[
        "kv",
        "put",
        "store",
        "big",
        "--file",
        file.to_str().unwrap(),
    ]);
    assert!(run(&cluster, "kv get store big", 0).trim_end() == long);
    assert_eq!(
        run(&cluster, "kv delete store b --prefix", 0).trim_end(),
        "deleted 2 keys"
    );
    assert!(run(&cluster, "keyspace show store", 0).contains("bytes_max=2GiB"));
    for (options, oldest) in [(" --revision 3", 3), ("", 7), (" --revision 3", 7)] {
        let said = run(&cluster, &format!("kv compact store{options}"), 0);
        assert!(said.contains(&format!("revision {oldest};")), "{said}");
    }
}

#[test]
fn options_that_a_keyspace_cannot_follow_are_refused() {
    let cluster = cluster();
    for (line, reason) in [
        ("kv get store a --revision 99", "has not reached"),
        ("kv compact store --revision 99", "has not reached"),
        ("kv compact kv", "compact needs the machine `kv`"),
        (
            "kv get kv a --revision 1",
            "--revision needs the machine `kv`",
        ),
        (
            "kv watch kv a --revision 1",
            "--revision needs the machine `kv`",
        ),
        ("kv put kv a one --ttl 5s", "--ttl needs the machine `kv`"),
        (
            "keyspace create wide --machine kv --groups 2",
            "has one group",
        ),
    ] {
        assert!(run(&cluster, line, 5).contains(reason), "{line}");
    }
}

#[test]
fn a_watch_replays_the_history_sees_a_lease_end_and_tells_of_a_compaction() {
    let cluster = cluster();
    run(&cluster, "kv put store a one", 0);
    run(&cluster, "kv put store a two", 0);
    let present = run(&cluster, "kv watch store a --after 0 --count 1", 0);
    assert_eq!(present, "3\tput\ta\ttwo\n");

    let words = [
        "kv",
        "watch",
        "store",
        "a",
        "--revision",
        "2",
        "--count",
        "4",
    ];
    let mut watch = Verb::start(&cluster, &words);
    assert_eq!(watch.says("2\tput\ta\t"), "one");
    run(&cluster, "kv put store a brief --ttl 3s", 0);
    assert_eq!(watch.says("4\tput\ta\t"), "brief");
    assert_eq!(watch.says("5\tdelete\t"), "a");
    watch.demand_exit(0);
    cluster.succeeds(&["keyspace", "create", "other", "--machine", "kv"]);
    let raised = cluster.operator(&["kv", "put", "other", "a", "brief", "--ttl", "1s"]);
    let said = String::from_utf8_lossy(&raised.stderr);
    assert!(said.contains("--ttl is raised to 2s"), "{raised:?}");

    let client = Client::connect_with(&cluster.endpoints().join(","), Options::default(), PATIENCE);
    let store = client.and_then(|it| it.keyspace::<Kv>("store")).unwrap();
    store.of(b"").call(&Compact(4)).unwrap().unwrap();
    for line in [
        "kv watch store a --revision 3",
        "kv get store a --revision 3",
    ] {
        assert!(
            run(&cluster, line, 5).contains("before revision 4 was compacted"),
            "{line}"
        );
    }
    let oldest = run(&cluster, "kv watch store a --revision 4 --count 1", 0);
    assert_eq!(oldest, "4\tput\ta\tbrief\n");
}

#[test]
fn health_tells_that_a_store_is_full_until_it_has_room() {
    let cluster = Cluster::one_with_locks();
    run(
        &cluster,
        "keyspace create store --machine kv --options bytes_max=100000",
        0,
    );
    let put = |key: usize| {
        cluster.operator(&["kv", "put", "store", &key.to_string(), &"x".repeat(3_000)])
    };
    let count = (0..100)
        .take_while(|key| put(*key).status.success())
        .count();
    assert!((20..40).contains(&count), "{count}");
    let said = run(&cluster, "health", 10);
    assert!(
        said.contains("M253") && said.contains("keyspace store uses"),
        "{said}"
    );
    for key in 0..count {
        run(&cluster, &format!("kv delete store {key}"), 0);
    }
    crate::harness::eventually("health", || {
        let output = cluster.operator(&["health"]);
        output.status.success().ok_or(output)
    });
}
