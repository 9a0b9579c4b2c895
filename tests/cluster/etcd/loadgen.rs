//! `loadgen etcd` at doors.

use super::door::{Door, base64, cluster};
use super::users::enable_users;
use crate::harness::Verb;
use crate::open_loop::generator;
use core::assert_matches;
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
        assert_matches!(output.status.code(), Some(0 | 11), "{output:?}");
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
    overload_is_cut_off_and_gets_a_page(&door);
}

/// No door keeps this rate with five calls at a time.
fn overload_is_cut_off_and_gets_a_page(door: &Door) {
    let out = tempfile::tempdir().expect("there is room");
    let words = "--rate 1M --connections 1 --duration 100ms --patience 20ms -o json --out";
    let output = loadgen(door, words)
        .arg(out.path())
        .output()
        .expect("it was built");
    assert_eq!(output.status.code(), Some(11), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).expect("loadgen wrote it");
    let round = &report["sides"][0]["rounds"][0];
    assert!(
        round["generator"]["unsent_count"].as_u64() > Some(0),
        "{report}"
    );
    let page = Command::new(generator())
        .arg("report")
        .arg(out.path())
        .output()
        .expect("it was built");
    assert!(
        out.path().join("report-1-percentiles.svg").exists(),
        "{page:?}"
    );
}

#[test]
fn a_lost_key_fails_the_check_and_no_store_is_filled() {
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
        loadgen(&door, "--op get --rate 200 --duration 60s -o json"),
    );
    let all = json!({"key": base64("loadgen/"), "range_end": base64("loadgen0")});
    crate::harness::eventually("the keys", || {
        (door.call("kv/range", &all)["count"] == "40").ok_or("fewer")
    });
    door.call("kv/deleterange", &all);
    reader.demand_exit(10);

    let output = loadgen(&door, "--size 60KiB --remove-keys -o json")
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(5) && said.contains("before the store is full"),
        "{said}"
    );
    assert!(door.call("kv/range", &all)["kvs"].is_null(), "{said}");
    assert!(door.call("maintenance/status", &json!({}))["errors"].is_null());
}

#[test]
fn a_user_logs_in_where_the_users_are_on() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let run = |user: &str| {
        let words = format!("--rate 200 --duration 100ms --connections 1 --user {user} -o json");
        let output = loadgen(&door, &words)
            .env("ETCDCTL_PASSWORD", "root")
            .output()
            .unwrap();
        assert!(!String::from_utf8_lossy(&output.stdout).contains("root:root"));
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    assert_matches!(run("root:root"), (Some(0 | 11), _));
    enable_users(&door);
    assert_matches!(run("root"), (Some(0 | 11), _));
    let (code, told) = run("root:wrong");
    assert!(
        code == Some(4)
            && told.contains("invalid user ID or password")
            && !told.contains("identity"),
        "{told}"
    );
}
