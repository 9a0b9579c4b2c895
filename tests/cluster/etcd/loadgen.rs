//! `loadgen etcd` at doors.

use super::door::{Door, base64, cluster};
use super::users::enable_users;
use crate::harness::Verb;
use crate::open_loop::generator;
use serde_json::{Value, json};
use std::process::Command;

fn loadgen(door: &Door, words: &str) -> Command {
    let mut command = Command::new(generator());
    command.args([
        "etcd",
        &door.http.address,
        "--check",
        "--keys",
        "40",
        "--warmup",
        "0s",
        "--in-flight",
        "5",
    ]);
    command.args(words.split(' '));
    command
}

#[test]
fn every_kind_of_load_passes_its_check_at_two_stores_in_turns() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let other = Door::start_with(
        &cluster,
        &cluster.endpoints(),
        &["--keyspace", "other", "--timeout", "30s"],
    );
    for words in [
        "put --size 60KiB",
        "get --kubernetes",
        "txn --skew zipf:2",
        "watch --watchers 7",
        "lease",
    ] {
        let words = format!(
            "--rate 200 --duration 100ms --rounds 2 -o json --against {} --op {words}",
            other.http.address
        );
        let output = loadgen(&door, &words).output().unwrap();
        // 11 says only that this host had no core for the generator.
        assert!(matches!(output.status.code(), Some(0 | 11)), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        for (side, round) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let round = &report["sides"][side]["rounds"][round];
            let counts = [
                &round["operations"]["count"],
                &round["operations"]["errors"],
            ];
            assert_eq!(counts, [20, 0], "{report}");
            assert_eq!(
                round["events"]["count"] == 140,
                words.contains("watch"),
                "{report}"
            );
        }
        assert!(
            report["sides"][1]["checked"].as_u64().unwrap() >= 40,
            "{report}"
        );
        assert!(
            report["ratios"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["metric"] == "p50"),
            "{report}"
        );
    }
}

#[test]
fn a_lost_key_fails_the_check_and_a_full_store_is_named() {
    let cluster = cluster(1);
    let small = [
        "keyspace",
        "create",
        "etcd",
        "--machine",
        "kv",
        "--options",
        "bytes_max=1MiB",
    ];
    cluster.succeeds(&small);
    let door = Door::start(&cluster);
    let mut reader = Verb::of(
        &cluster,
        loadgen(&door, "--op get --rate 200 --duration 60s"),
    );
    let all = json!({"key": base64("loadgen/"), "range_end": base64("loadgen0")});
    crate::harness::eventually("the keys", || {
        (door.call("kv/range", &all)["count"] == "40")
            .then_some(())
            .ok_or("fewer")
    });
    door.call("kv/deleterange", &all);
    reader.demand_exit(10);

    let output = loadgen(&door, "--size 60KiB").output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(5) && said.contains("database space exceeded"),
        "{said}"
    );
}

#[test]
fn a_user_logs_in_where_the_users_are_on() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let run = |user: &str| {
        let words = format!("--rate 200 --duration 100ms --connections 1 --user {user}");
        let output = loadgen(&door, &words)
            .env("ETCDCTL_PASSWORD", "root")
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    assert!(matches!(run("root:root"), (Some(0 | 11), _)));
    enable_users(&door);
    assert!(matches!(run("root"), (Some(0 | 11), _)));
    let (code, told) = run("root:wrong");
    assert!(
        code == Some(4)
            && told.contains("invalid user ID or password")
            && !told.contains("identity"),
        "{told}"
    );
}
