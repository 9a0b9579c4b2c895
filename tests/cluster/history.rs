//! What an operator sees and does while a cluster runs: its log, `status --watch`, and its sessions.

use crate::harness::{Cluster, Verb, eventually, margay};
use rustix::process::Signal;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;

fn sessions(cluster: &Cluster, options: &[&str]) -> Value {
    let words = [&["session", "list", "-o", "json"], options].concat();
    serde_json::from_str(&cluster.succeeds(&words)).expect("JSON")
}

/// The holder ignores SIGTERM. Both commands hold a lock of the kernel, too, which the second would not get beside it.
#[test]
fn the_holder_of_a_lock_is_expired_and_never_runs_beside_the_next() {
    let cluster = Cluster::blank_with_shards(&[2]);
    cluster.succeeds(&[
        "bootstrap",
        "--name",
        "prod",
        "--nodes",
        &cluster.nodes[0].address(),
    ]);
    cluster.succeeds(&["keyspace", "create", "locks", "--machine", "lock"]);
    let file = cluster.directory().join("witness");
    let lock = |job| {
        let file = file.to_str().expect("text");
        Verb::start(
            &cluster,
            &[
                "lock", "a", "--ttl", "5s", "--", "flock", "-nF", file, "sh", "-c", job,
            ],
        )
    };
    let mut holder = lock("trap '' TERM; echo held; exec sleep 300");
    holder.says("held");
    let session = sessions(&cluster, &["locks"])["sessions"][0].clone();
    assert_eq!(session["timeout_ms"], 5_000);
    assert!(
        session["address"]
            .as_str()
            .is_some_and(|it| it.starts_with("127.")),
        "{session}"
    );
    let id = session["id"].as_str().expect("text");
    let mut next = lock("true");
    next.says("waiting");
    let page = sessions(&cluster, &["--limit", "1"]);
    let rest = sessions(
        &cluster,
        &["--from", page["next"].as_str().expect("there are two")],
    );
    assert_eq!(
        (&rest["sessions"][0]["id"], &rest["next"]),
        (&page["next"], &Value::Null)
    );

    assert_eq!(
        cluster.operator(&["session", "expire", id]).status.code(),
        Some(2)
    );
    assert_eq!(
        sessions(&cluster, &[])["sessions"][0]["ends_in_ms"],
        Value::Null
    );
    cluster.succeeds(&["session", "expire", id, "--yes"]);
    holder.demand_exit(6);
    next.demand_exit(0);
    let again = cluster.operator(&["session", "expire", id, "--yes"]);
    assert!(String::from_utf8_lossy(&again.stderr).contains("no such session"));

    // The group is on the second shard, so the request has hopped.
    let log = cluster.nodes[0].log();
    let line = log
        .lines()
        .find(|it| it.contains(&format!("expire session {id}")));
    assert!(
        line.is_some_and(|it| it.contains("operator at 127.") && it.contains(": done")),
        "{log}"
    );
}

#[test]
fn a_watch_of_the_status_lives_through_an_outage_and_ends_with_its_reader() {
    let mut cluster = Cluster::one_with_locks();
    let address = cluster.nodes[0].address();
    let words = [
        "status",
        "--watch",
        "--interval",
        "100ms",
        "--timeout",
        "1s",
        "-e",
        &address,
    ];
    let mut command = margay(&words);
    let mut watch = command
        .args(["-o", "json"])
        .stdout(Stdio::piped())
        .spawn()
        .expect("it was built");
    let mut rounds = BufReader::new(watch.stdout.take().expect("a pipe")).lines();
    let mut wait_for = |key: &str| {
        eventually(key, || {
            let line = rounds.next().expect("it goes on").expect("text");
            let round: Value = serde_json::from_str(&line).expect("JSON");
            assert!(round["time"].is_string(), "{round}");
            round.get(key).map(drop).ok_or(line)
        });
    };
    wait_for("nodes");
    cluster.nodes[0].kill();
    wait_for("error");
    cluster.nodes[0].start();
    wait_for("nodes");
    drop(rounds);
    assert!(watch.wait().expect("it is ours").success());

    let piped = Verb::of(&cluster, margay(&words));
    eventually("two rounds", || {
        (piped.printed().matches("ADDRESS").count() >= 2).ok_or(piped.printed())
    });
    assert!(!piped.printed().contains('\x1b'));
    piped.signal(Signal::TERM);
    assert_eq!(piped.wait().signal(), Some(Signal::TERM.as_raw()));
}

#[test]
fn a_keyspace_that_exists_otherwise_says_how() {
    let cluster = Cluster::one_with_locks();
    for (options, difference) in [
        (&["--machine", "map"][..], "machine lock, not map"),
        (&["--machine", "lock", "--groups", "2"], "1 group, not 2"),
    ] {
        let refused = cluster.operator(&[&["keyspace", "create", "locks"], options].concat());
        assert!(
            String::from_utf8_lossy(&refused.stderr).contains(difference),
            "{refused:?}"
        );
    }
    let shown = cluster.succeeds(&["keyspace", "show", "locks", "-o", "json"]);
    assert!(shown.contains(r#""replicas":[1]"#), "{shown}");
}

#[test]
fn the_first_change_of_a_node_is_in_the_log_with_who_asked_for_it() {
    let cluster = Cluster::with_groups(1);
    cluster.succeeds(&["node", "drain", "2"]);
    eventually("both lines", || {
        let logs: Vec<String> = cluster.nodes.iter().map(|node| node.log()).collect();
        let is_told = logs
            .iter()
            .all(|log| log.matches("M250").count() == 1 && log.contains(") is draining"));
        (is_told && logs.concat().contains("drain node 2 (")).ok_or(logs)
    });
}
