//! The HTTP port of real nodes: what it says, and whom it withstands.

mod faulty;
mod prometheus;

use crate::harness::{Cluster, Http, Lease, PATIENCE, eventually, skip};
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

/// Whether a program is installed. If not, the test says that it is skipped.
fn has(program: &str) -> bool {
    let is_there = Command::new(program).arg("--version").output().is_ok();
    if !is_there {
        skip(program, &format!("{program} is not installed"));
    }
    is_there
}

#[test]
fn the_probes_follow_a_node_through_its_life_and_no_other_node() {
    let mut cluster = Cluster::blank(2);
    let http = Http::of(&mut cluster.nodes[0]);
    http.says("/readyz", 503, "M154");
    http.says("/livez", 200, "live");
    http.says("/page/cluster.json", 200, "no cluster");
    cluster.form(1, &cluster.endpoints());
    http.says("/readyz", 200, "ready");
    let node = cluster.nodes[0].address();
    cluster.succeeds(&["node", "drain", &node]);
    http.says(
        "/readyz",
        503,
        "M134 the node is not active: it is draining",
    );
    cluster.succeeds(&["node", "undrain", &node]);
    http.says("/readyz", 200, "ready");

    let peer = format!("margay_peer_up{{peer=\"{}\"}}", cluster.nodes[1].number());
    http.measures(&peer, |it| it == 1.0);
    cluster.nodes[1].pause();
    http.measures(&peer, |it| it == 0.0);
    http.measures("margay_replicas_without_leader", |it| it == 2.0);
    assert_eq!(http.get("/readyz"), Ok((200, "ready\n".to_owned())));
}

#[test]
fn all_routes_answer_while_a_shard_reads_its_log() {
    let mut cluster = Cluster::blank_with_shards(&[2]);
    let node = &mut cluster.nodes[0];
    let http = Http::of(node);
    assert!(node.stop().success());
    let Some(lease) = Lease::take(&node.data().join("log-1/manifest.a")) else {
        return;
    };
    node.spawn();
    http.measures("margay_shards_recovering", |it| it == 1.0);
    http.says("/readyz", 503, "M133 the node still reads its log: shard 1");
    http.says("/livez", 200, "shard 1 recovers");
    drop(lease);
    http.measures("margay_shards_recovering", |it| it == 0.0);
}

#[test]
fn series_follow_keyspaces_and_not_groups() {
    let mut cluster = Cluster::blank_with_shards(&[2]);
    let http = Http::of(&mut cluster.nodes[0]);
    cluster.form(1, &cluster.endpoints());
    let create = |words: &str| {
        let words = format!("keyspace create {words}");
        cluster.succeeds(&words.split(' ').collect::<Vec<_>>());
    };
    create("queues --machine queue --options queue_items_max=4");
    cluster.succeeds(&["queue", "push", "jobs", "hello"]);
    let ratio = |name: &str| format!("margay_keyspace_full_ratio{{keyspace=\"{name}\"}}");
    let without = http.measures(&ratio("queues"), |it| it == 0.25);
    assert!(
        without
            .contains("margay_machine_gauge{keyspace=\"queues\",name=\"queue_waiting_items\"} 1"),
        "{without}"
    );
    http.measures(
        "margay_machine_gauge{keyspace=\"queues\",name=\"queue_oldest_seconds\"}",
        |it| it > 0.5,
    );

    create("orders --machine map --groups 40 --options state_bytes_max=1000");
    cluster.succeeds(&["kv", "put", "orders", "key", &"v".repeat(337)]);
    let with = http.measures(&ratio("orders"), |it| it == 0.5);
    assert!(with.contains("margay_keyspace_state_bytes{keyspace=\"orders\"} 500"));
    // Each of the two shards names up to three groups, depending on what happened in the last second.
    let is_busiest = |line: &&str| line.starts_with("margay_shard_busiest_group_operations{");
    let others = |text: &str| text.lines().filter(|it| !is_busiest(it)).count();
    assert_eq!(others(&with), others(&without) + 5, "{with}");
    assert!(with.lines().filter(is_busiest).count() <= 6, "{with}");
    http.measures("margay_leaders", |it| it == 43.0);
    http.measures(r#"margay_shard_leaders{shard="0"}"#, |it| it > 0.0);

    cluster.succeeds(&["keyspace", "delete", "orders", "--yes"]);
    let after = http.measures("margay_replicas", |it| it == 3.0);
    assert!(
        after
            .lines()
            .all(|it| is_busiest(&it) || !it.contains("orders")),
        "{after}"
    );
    eventually("no shard names a deleted group", || {
        let (_, metrics) = http.get("/metrics")?;
        (!metrics.contains("orders")).ok_or(metrics)
    });
}

#[test]
fn idle_connections_and_a_reader_that_never_reads_lock_nobody_out() {
    let mut cluster = Cluster::blank(1);
    let http = Http::of(&mut cluster.nodes[0]);
    let folder = format!("/proc/{}/fd", cluster.nodes[0].process().id());
    let open = || std::fs::read_dir(&folder).expect("it runs").count();
    let before = open();
    // The test needs a thousand descriptors itself.
    let _ = margay::runtime::resource_limits::raise_limits();
    let connect = || TcpStream::connect(&http.address).expect("it listens");
    let mut idle: Vec<TcpStream> = (0..1_000).map(|_| connect()).collect();
    let mut deaf = connect();
    let requests = "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(1_500);
    deaf.write_all(requests.as_bytes()).expect("there is room");
    for path in ["/livez", "/metrics", "/"] {
        assert_eq!(http.get(path).map(|(status, _)| status), Ok(200));
    }
    assert!(open() < before + 100, "{before}, and now {}", open());
    assert!(cluster.nodes[0].status().is_ok());

    for at in [0, 999] {
        idle[at]
            .set_read_timeout(Some(PATIENCE))
            .expect("it is open");
        assert_eq!(idle[at].read(&mut [0]).ok(), Some(0), "it is closed");
    }
    eventually("the end of the reader", || match deaf.write(b"G") {
        Err(error) if error.kind() != ErrorKind::WouldBlock => Ok(()),
        other => Err(other),
    });
    let _waiting = connect();
    assert!(cluster.nodes[0].stop().success());
}

#[test]
fn wrong_requests_are_refused_and_a_port_in_use_is_named() {
    let mut cluster = Cluster::blank(1);
    let node = &mut cluster.nodes[0];
    let http = Http::of(node);
    let long = format!("GET / HTTP/1.0\r\nCookie: {}\r\n\r\n", "a".repeat(40_000));
    for (request, words) in [
        ("POST /metrics HTTP/1.0\r\n\r\n", " 405 "),
        ("GET /page/../../manifest.a HTTP/1.0\r\n\r\n", " 404 "),
        ("\u{1}\u{2} nonsense\r\n\r\n", " 400 "),
        (&long, " 431 "),
        ("HEAD / HTTP/1.0\r\n\r\n", "policy: default-src 'none'"),
    ] {
        let answer = http.send(request).expect("it answers");
        assert!(answer.contains(words), "{words}: {answer}");
    }
    assert!(node.stop().success());
    let _taken = eventually("the port", || TcpListener::bind(&http.address));
    node.spawn();
    assert_eq!(node.wait().code(), Some(3));
    let log = node.log();
    assert!(log.contains("M135") && log.contains("http.listen"), "{log}");
}
