//! What `etcd` and `dev --etcd` refuse before they serve, and the unit of a door.

use super::{margay, margay_with};
use core::assert_matches;
use margay::testing::Cluster;
use margay_client::operator::keyspace_create;
use margay_wire::admin::{KeyspaceCreate, KeyspaceCreated};
use std::net::TcpListener;
use std::time::Duration;

#[test]
fn a_value_that_makes_no_sense_is_answered_with_one_that_does() {
    for (arguments, words) in [
        (["etcd", "--listen", "2379"], "127.0.0.1:2379"),
        (["etcd", "--keyspace", "a b"], "1 to 64"),
        (["etcd", "--advertise", "n1:2379"], "http://"),
        (["etcd", "--advertise", "http://n1,http://"], "http://10"),
        (["etcd", "--advertise", "http://0.0.0.0:2379"], "can reach"),
        (["etcd", "--progress-interval", "0s"], "longer than zero"),
        (["etcd", "--config", "a.toml"], "no effect"),
        (["dev", "--etcd", "2379"], "127.0.0.1:2379"),
        (["generate", "systemd", "--insecure"], "add --etcd"),
    ] {
        margay(&arguments).fails_with(2, &[words]);
    }
    margay(&["generate", "systemd", "--etcd", "--data", "/a"]).fails_with(2, &["--data"]);
}

/// Only units are asked for, so nothing listens even if the check fails.
#[test]
fn an_address_beyond_loopback_takes_the_word_of_the_user() {
    for address in ["0.0.0.0:2379", "[::]:2379", "10.0.0.1:2379"] {
        let unit = ["generate", "systemd", "--etcd", "--listen", address];
        margay(&unit).fails_with(3, &["M260", address, "--insecure"]);
        let agreed = margay(&[&unit[..], &["--insecure"]].concat());
        assert!(agreed.succeeds().contains(" --insecure "), "{agreed:?}");
    }
}

#[test]
fn an_address_in_use_is_refused_before_anything_else() {
    let held = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = held.local_addr().expect("it listens").to_string();
    let run = margay(&["etcd", "--listen", &address, "-e", &address]);
    run.fails_with(3, &["M261", &address, "in use", "--listen"]);
    margay(&["dev", &format!("--etcd={address}")]).fails_with(3, &["M261", "--etcd="]);
}

#[test]
fn a_keyspace_of_another_kind_or_a_missing_one_is_refused() {
    let cluster = Cluster::of(env!("CARGO_BIN_EXE_margay"), 1);
    let endpoints = cluster.endpoints();
    cluster.create_keyspace("a", "map", 1);
    let wide = KeyspaceCreate {
        name: "b".to_owned(),
        machine: "kv".to_owned(),
        machine_version: 1,
        options: Vec::new(),
        groups: 2,
        replicas: 0,
    };
    // The command line refuses it, but a program can ask for it.
    let created = keyspace_create(
        std::slice::from_ref(&endpoints),
        &wide,
        Duration::from_secs(60),
    );
    assert_matches!(created, Ok(KeyspaceCreated::Created(_)));
    for (name, words) in [("a", "`map`"), ("b", "2 groups")] {
        let run = margay(&[
            "etcd",
            "--listen",
            "127.0.0.1:0",
            "--keyspace",
            name,
            "-e",
            &endpoints,
        ]);
        run.fails_with(5, &["M262", words, "--keyspace"]);
    }
    let door = ["etcd", "--listen", "127.0.0.1:0", "-e", &endpoints];
    for more in [&[][..], &["--no-create"]] {
        let run = margay(&[&door[..], more].concat());
        run.fails_with(5, &["M262", "it is missing", "--create", "margay restore"]);
    }
}

#[test]
fn the_unit_of_a_door_runs_what_was_typed() {
    let words = [
        "generate",
        "systemd",
        "--etcd",
        "--binary",
        "/opt/m",
        "--keyspace",
        "k8s",
    ];
    let run = margay_with(&words, &[("MARGAY_ENDPOINTS", "n1,n2")]);
    for line in [
        "ExecStart=/opt/m etcd --keyspace=k8s --endpoints=n1:7400,n2:7400",
        "Type=notify",
        "Restart=always",
        "ProtectSystem=strict",
        "CapabilityBoundingSet=",
    ] {
        assert!(
            run.succeeds().lines().any(|it| it == line),
            "{line}: {run:?}"
        );
    }
    assert!(!run.stdout.contains("ReadWritePaths"), "{run:?}");
}
