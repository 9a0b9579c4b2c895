//! A running cluster gets TLS, and then other certificates.

use super::{ADMIN, Certs, printed, secured};
use crate::harness::{Cluster, PATIENCE, Verb, demand_printed, eventually, margay, text};
use crate::open_loop::generator;
use core::assert_matches;
use margay_client::resources::map::{Map, Put};
use margay_client::{Options, sync::Client};
use margay_tls::issue::Authority;
use margay_tls::unix_seconds;
use rustix::process::Signal;
use serde_json::Value;
use std::process::Command;

fn demand_reloads(cluster: &Cluster, count: usize) {
    for node in &cluster.nodes {
        eventually("certificates are read again", || {
            let log = node.log();
            (log.matches("M274").count() >= count).ok_or(log)
        });
    }
}

fn turn_tls_on(cluster: &mut Cluster, certs: &Certs) {
    certs.start(&mut cluster.nodes[0], "mixed", "node");
    let status = certs.demand_said(cluster, "status --tls prefer", ": peer 127.0.0.1:");
    assert!(
        status.contains("TLS mixed at node") && status.contains("TLS off at node"),
        "{status}"
    );
    for (mode, first) in [("mixed", 1), ("required", 0)] {
        for at in first..3 {
            certs.start(&mut cluster.nodes[at], mode, "node");
            certs.demand_said(cluster, "health --tls prefer", "HEALTHY");
        }
        if mode == "mixed" {
            cluster.succeeds(&["kv", "get", "kv", "a"]);
            let status = certs.demand_said(cluster, "status", ": client 127.0.0.1, until");
            assert!(!status.contains(": peer"), "{status}");
        }
    }
    assert!(
        certs
            .administer(cluster, "status")
            .contains("TLS required\n")
    );
    assert_eq!(cluster.operator(&["status"]).status.code(), Some(5));
}

fn replace_authority(cluster: &Cluster, certs: &Certs) {
    let next = Certs::new(cluster, "next");
    certs.write("former.crt", &certs.read("app.crt"));
    certs.write("former.key", &certs.read("app.key"));
    certs.write("ca.crt", &(certs.read("ca.crt") + &next.read("ca.crt")));
    demand_reloads(cluster, 1);
    for name in ["node", "app", ADMIN]
        .iter()
        .flat_map(|it| [format!("{it}.crt"), format!("{it}.key")])
    {
        certs.write(&name, &next.read(&name));
    }
    demand_reloads(cluster, 2);
    let mut command = margay(&[
        "-e",
        &cluster.endpoints().join(","),
        "kv",
        "watch",
        "kv",
        "a",
    ]);
    certs.add_to(command.args(["--after", "0"]), "former");
    let former = Verb::of(cluster, command);
    former.says("before");
    certs.write("ca.crt", &next.read("ca.crt"));
    demand_reloads(cluster, 3);
    eventually("its connection is closed, and it comes again", || {
        let logs: String = cluster.nodes.iter().map(|it| it.log()).collect();
        logs.contains("not signed by an authority").ok_or(logs)
    });
}

#[test]
fn a_cluster_under_load_goes_from_off_to_required_and_to_another_authority() {
    let generator = generator();
    let mut cluster = Cluster::with_groups(2);
    let certs = Certs::new(&cluster, "certs");
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "kv", "a", "before"]);
    cluster.succeeds(&["access", "grant", "app", "write", "*"]);
    let out = cluster.directory().join("out");
    let mut command = Command::new(generator);
    command.args([
        "run",
        "-e",
        &cluster.endpoints().join(","),
        "--tls",
        "prefer",
        "--check",
    ]);
    command.args([
        "--rate",
        "200",
        "--clients",
        "8",
        "--warmup",
        "0s",
        "--duration",
        "30s",
    ]);
    certs.add_to(command.args(["--out", text(&out)]), "app");
    let load = Verb::of(&cluster, command);
    let sessions = || {
        let list = certs.run(&cluster, ADMIN, "session list -o json --tls prefer");
        let list: Value = serde_json::from_slice(&list.stdout).unwrap_or_default();
        list["sessions"].as_array().map_or(0, Vec::len)
    };
    eventually("the sessions of the load", || {
        (sessions() >= 8).ok_or(load.printed())
    });

    // The load may end early on a slow host. This session is there to the end.
    let (endpoints, tls) = (cluster.endpoints().join(","), certs.tls("app").or_plain());
    let client = Client::connect_tls(&endpoints, &tls, Options::default(), PATIENCE).unwrap();
    let kv = client.within(PATIENCE).keyspace::<Map>("kv").unwrap();
    let session = kv.of(b"b").open().unwrap();
    let put = || {
        session
            .call(&Put {
                key: b"b",
                value: b"",
            })
            .unwrap()
            .unwrap()
    };
    put();
    turn_tls_on(&mut cluster, &certs);
    replace_authority(&cluster, &certs);
    certs.demand_said(&cluster, "health", "HEALTHY");
    put();
    assert_matches!(load.wait().code(), Some(0 | 11), "{}", load.printed());
    let report: Value =
        serde_json::from_slice(&std::fs::read(out.join("run.json")).unwrap()).unwrap();
    assert_eq!(report["check"]["applied_exactly_once"], true, "{report}");
    assert_eq!(report["operations"]["write"]["errors"], 0, "{report}");
}

#[test]
fn health_and_check_config_tell_what_is_wrong_with_certificates() {
    let (cluster, certs) = secured(&[1]);
    let node = &cluster.nodes[0];
    let check = |code: i32, words: &str| {
        let mut command = margay(&[
            "check",
            "config",
            "--data",
            text(node.data()),
            "--cores",
            "anywhere:1",
        ]);
        command.args([
            "--set",
            "security.mode=required",
            "--set",
            "security.admin=boss",
        ]);
        for (key, file) in ["ca", "cert", "key"].iter().zip(certs.files("node")) {
            command.args(["--set", &format!("security.{key}={file}")]);
        }
        let output = command.output().unwrap();
        assert!(
            output.status.code() == Some(code) && printed(&output).contains(words),
            "{output:?}"
        );
    };
    check(0, "good");
    node.process().signal(Signal::HUP.as_raw());
    demand_printed(node, &["M274", "authorities=1"]);

    certs.write("node.key", &certs.read("app.key"));
    assert!(
        certs
            .demand_said(&cluster, "health", "M273")
            .contains("does not match")
    );
    demand_printed(node, &["M273", "node.key"]);
    check(10, "does not match");

    let authority =
        Authority::read(certs.file("ca.crt").as_ref(), certs.file("ca.key").as_ref()).unwrap();
    let issue = |host: &str, left_seconds: u64| {
        let valid = 1..=unix_seconds() + left_seconds;
        let issued = authority
            .node(("prod", "node"), &[host.to_owned()], valid)
            .unwrap();
        certs.write("node.crt", &issued.certificate_pem);
        certs.write("node.key", &issued.key_pem);
    };
    issue("127.0.0.1", 86_400);
    assert!(
        !certs
            .demand_said(&cluster, "health", "M271")
            .contains("M273")
    );
    check(10, "expires on");
    issue("localhost", 99 * 86_400);
    check(10, "M272");
    // The node keeps the certificate with which it can be reached.
    certs.demand_said(&cluster, "health", "does not name the host of 127.0.0.1:");
    certs.make("node node --hosts 127.0.0.1 --renew");
    certs.demand_said(&cluster, "health", "HEALTHY");
}

#[test]
fn a_recovery_does_not_take_a_node_for_lost_whose_tls_is_wrong() {
    let (mut cluster, certs) = secured(&[1, 1]);
    let other = Certs::new(&cluster, "other");
    other.start(&mut cluster.nodes[1], "required", "node");
    let said = certs.exits(&cluster, (ADMIN, "recover plan"), 5);
    assert!(said.contains("it is not lost"), "{said}");
}

#[test]
fn certificates_in_the_settings_require_tls_without_a_mode() {
    let mut cluster = Cluster::blank(0);
    let certs = Certs::new(&cluster, "certs");
    certs.make("client root");
    let mut node = cluster.stranger("n1");
    for (key, file) in ["ca", "cert", "key"].iter().zip(certs.files("node")) {
        node.add_setting(&format!("security.{key}={file}"));
    }
    node.spawn();
    demand_printed(&node, &["listening"]);
    let address = node.address();
    let plain = margay(&[
        "bootstrap",
        "--name",
        "mine",
        "--nodes",
        &address,
        "--timeout",
        "2s",
    ])
    .output()
    .unwrap();
    assert!(!plain.status.success(), "{plain:?}");
    demand_printed(&node, &["M278", "the node requires TLS"]);
    cluster.nodes.push(node);
    let bootstrap = format!("bootstrap --name prod --nodes {address}");
    certs.exits(&cluster, ("root", &bootstrap), 0);
}

#[test]
fn slips_with_certificates_are_refused_or_told() {
    let cluster = Cluster::blank(0);
    let certs = Certs::new(&cluster, "certs");
    certs.make("client door --hosts 127.0.0.1");
    let [ca, cert, key] = certs.files(ADMIN);
    let folder = text(&certs.0);
    for (line, words) in [
        (
            format!("certs client {folder} node --renew"),
            "that of a node",
        ),
        (
            format!("certs node {folder} app --hosts x --renew"),
            "that of a client",
        ),
        (
            format!("certs client {folder} door --renew"),
            "--hosts 127.0.0.1",
        ),
        (
            format!(
                "check config --data {folder} --set security.cert={cert} --set security.mode=off"
            ),
            "has no effect",
        ),
        (
            "generate systemd --etcd".to_owned(),
            "the door's own certificate",
        ),
    ] {
        let mut command = margay(&line.split(' ').collect::<Vec<_>>());
        command.envs([
            ("MARGAY_TLS_CA", &ca),
            ("MARGAY_TLS_CERT", &cert),
            ("MARGAY_TLS_KEY", &key),
        ]);
        let said = printed(&command.output().unwrap());
        assert!(said.contains(words), "{line}: {said}");
    }
}
