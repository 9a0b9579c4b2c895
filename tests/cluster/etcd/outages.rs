//! Doors and their watchers while nodes, doors and the keyspace go and come back.

use super::door::{Door, base64, changed_at, cluster, number, revision};
use super::grpc::{Grpc, Message};
use crate::harness::{Cluster, PATIENCE, eventually, text};
use margay_client::operator;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use std::thread;

/// Gives the key `a` each of these values, which must be the revision that it gets.
fn write(door: &Door, revisions: RangeInclusive<u64>) {
    for revision in revisions {
        assert_eq!(door.put("a", &revision.to_string()), revision);
    }
}

/// Demands the events of [`write`], each once and in order.
#[track_caller]
fn demand_written(events: &[Value], revisions: RangeInclusive<u64>) {
    let found = events.iter();
    let found = found.map(|it| (changed_at(it), it["kv"]["value"].clone()));
    let written = revisions.map(|it| (it, base64(it.to_string())));
    assert_eq!(found.collect::<Vec<_>>(), written.collect::<Vec<_>>());
}

#[test]
fn a_watch_gets_each_revision_once_through_a_killed_leader_and_a_killed_door() {
    let mut cluster = cluster(3);
    let [first, second] = [(); 2].map(|()| Door::start(&cluster));
    let group = eventually("the group of the keyspace", || {
        let map = operator::map(&cluster.endpoints(), PATIENCE);
        let group = map.ok().and_then(|it| Some(it.keyspace("etcd")?.groups[0]));
        group.ok_or("no keyspace")
    });
    let mut watch = first.watch(&json!({"key": base64("a")}));
    let mut events = Vec::new();
    thread::scope(|scope| {
        let leader = cluster.leader(group);
        scope.spawn(|| write(&second, 2..=200));
        events.extend(watch.events_through(20));
        cluster.nodes[leader].kill();
    });
    write(&second, 201..=201);
    events.extend(watch.events_through(201));

    thread::scope(|scope| {
        scope.spawn(|| write(&second, 202..=400));
        events.extend(watch.events_through(220));
        drop(first);
    });
    write(&second, 401..=401);
    let next = changed_at(events.last().unwrap()) + 1;
    let mut watch = second.watch(&json!({"key": base64("a"), "start_revision": next}));
    write(&second, 402..=410);
    events.extend(watch.events_through(410));
    demand_written(&events, 2..=410);
}

#[test]
fn a_door_says_when_there_is_no_quorum_and_serves_again_with_one() {
    const NEEDS_LEADER: &str = "Grpc-Metadata-Hasleader: true\r\n";
    let mut cluster = cluster(3);
    let door = Door::start(&cluster);
    let key = json!({"key": base64("a")});
    let mut patient = door.watch(&key);
    let create = json!({"create_request": key}).to_string();
    let mut impatient = door.post("watch", NEEDS_LEADER, &create);
    assert_eq!(impatient.result()["created"], true);

    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    door.http.says("/health", 503, r#""health":"false""#);
    door.http
        .says("/readyz/linearizable_read", 503, "no leader");
    for probe in [
        "/livez",
        "/readyz?exclude=linearizable_read",
        "/readyz/serializable_read",
    ] {
        door.http.says(probe, 200, "ok");
    }
    door.http.says("/readyz/other", 404, "Not Found");
    door.http.says("/health?serializable=true", 200, "true");
    let probed = Grpc::connect(&door).call("/grpc.health.v1.Health/Check", &Message::default());
    assert_eq!(probed.unwrap().number(1), 1);
    let no_leader = json!({"code": 14, "message": "etcdserver: no leader"});
    assert_eq!(impatient.message()["error"], no_leader);
    assert_eq!(impatient.line(), None);
    let put = door.post("kv/put", NEEDS_LEADER, &key.to_string());
    put.demand_refusal(503, 14, "etcdserver: no leader");
    let status = door.call("maintenance/status", &json!({}));
    assert_eq!(status["errors"], json!([no_leader["message"]]));
    assert_ne!(number(&status["dbSize"]), 0, "etcdctl divides by it");

    cluster.nodes[1].start();
    door.http.says("/health", 200, r#""health":"true""#);
    write(&door, 2..=3);
    demand_written(&patient.events_through(3), 2..=3);
}

/// Clients have seen revisions that the backup lacks. They must learn that their caches are wrong.
#[test]
fn a_restore_under_a_running_door_ends_watches_and_repeats_no_revision() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let backup = cluster.directory().join("backup");
    write(&door, 2..=3);
    cluster.succeeds(&["backup", "create", "--to", text(&backup)]);
    write(&door, 4..=9);
    let mut watch = door.watch(&json!({"key": base64("a")}));
    cluster.succeeds(&["keyspace", "delete", "etcd", "--yes"]);
    door.http.says("/health", 503, r#""health":"false""#);
    cluster.succeeds(&["restore", "--from", text(&backup)]);

    assert_eq!(watch.message()["error"]["code"], 14);
    assert_eq!(watch.line(), None);
    door.http.says("/health", 200, r#""health":"true""#);
    let restored = door.get("a");
    assert_eq!(restored["kvs"][0]["value"], base64("3"));
    let bumped = revision(&restored);
    assert!(bumped > 10, "{restored}");
    let from = |start: u64| json!({"key": base64("a"), "start_revision": start});
    let resumed = door.watch(&from(10)).result();
    assert_eq!(number(&resumed["compact_revision"]), bumped);

    let (mut watch, next) = (door.watch(&from(bumped + 1)), bumped + 1);
    write(&door, next..=next);
    demand_written(&watch.events_through(next), next..=next);
}

#[test]
fn a_door_finds_a_new_store_without_its_first_node_but_none_whose_revision_is_lower() {
    let mut cluster = cluster(3);
    let door = Door::start_at(&cluster, &cluster.endpoints()[..1]);
    assert_ne!(
        number(&door.call("maintenance/status", &json!({}))["dbSize"]),
        0
    );
    let replace = |cluster: &Cluster, option: &str| {
        cluster.succeeds(&["keyspace", "delete", "etcd", "--yes"]);
        door.http.says("/health", 503, "false");
        cluster.succeeds(&[
            "keyspace",
            "create",
            "etcd",
            "--machine",
            "kv",
            "--options",
            option,
        ]);
    };
    cluster.nodes[0].kill();
    replace(&cluster, "first_revision=1000000000000000");
    door.http.says("/health", 200, "true");
    assert!(door.put("a", "") > 1_000_000_000_000_000);
    replace(&cluster, "first_revision=1");
    door.process.says("its revision is below");
    door.http.says("/health", 503, "false");
}

#[test]
fn a_door_does_not_go_over_to_another_cluster_at_the_same_address() {
    let mut cluster = cluster(1);
    let door = Door::start(&cluster);
    cluster.nodes[0].kill();
    cluster.nodes[0].wipe();
    cluster.nodes[0].start();
    cluster.succeeds(&[
        "bootstrap",
        "--name",
        "staging",
        "--nodes",
        &cluster.endpoints()[0],
    ]);
    cluster.succeeds(&["keyspace", "create", "etcd", "--machine", "kv"]);
    door.process.says("another cluster has taken the addresses");
    door.http.says("/health", 503, "false");
}

#[test]
fn without_a_quorum_serializable_reads_go_on_at_whichever_node_is_left_and_renewals_fail() {
    let mut cluster = cluster(3);
    let door = Door::start_with(&cluster, &cluster.endpoints(), &["--timeout", "8s"]);
    door.put("a", "kept");
    let group = margay_types::GroupId::new(1);
    for is_leader_left in [true, false] {
        cluster.demand_agreement(group);
        let left = (cluster.leader(group) + usize::from(!is_leader_left)) % 3;
        let others = [1, 2].map(|it| (left + it) % 3);
        others.iter().for_each(|it| cluster.nodes[*it].kill());
        let renewal = is_leader_left.then(|| door.send("lease/keepalive", "", r#"{"ID": 7}"#));
        door.http.says("/metrics", 200, "etcd_server_has_leader 0");
        let read = door.call(
            "kv/range",
            &json!({"key": base64("a"), "serializable": true}),
        );
        assert_eq!(read["kvs"][0]["value"], base64("kept"));
        let range = json!({"request_range": {"key": base64("a"), "serializable": true}});
        let read = door.call("kv/txn", &json!({"success": [range]}));
        assert_eq!(
            read["responses"][0]["response_range"]["kvs"][0]["value"],
            base64("kept")
        );
        door.call("cluster/member/list", &json!({}));
        let members = is_leader_left
            .then(|| door.send("cluster/member/list", "", r#"{"linearizable": true}"#));
        let guard =
            is_leader_left.then(|| door.send("kv/txn", "", r#"{"compare": [{"key": "YQ=="}]}"#));
        for socket in [renewal, members, guard].into_iter().flatten() {
            let said = std::io::read_to_string(socket).unwrap();
            assert!(said.contains(" 503 "), "{said}");
        }
        others.iter().for_each(|it| cluster.nodes[*it].start());
        door.http.says("/health", 200, r#""health":"true""#);
    }
}

#[test]
fn a_call_ends_at_its_deadline_and_a_door_that_stops_tells_its_streams() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let grpc = Grpc::connect(&door);
    grpc.call("/v3lockpb.Lock/Lock", &Message::of("held"))
        .unwrap();
    let mut second = grpc.open_with("/v3lockpb.Lock/Lock", &[("grpc-timeout", "500m")]);
    second.send_only(&Message::of("held"));
    assert_eq!(second.receive().unwrap_err().0, 4);
    assert_eq!(
        grpc.call("/grpc.health.v1.Health/Check", &Message::of("other"))
            .unwrap_err()
            .0,
        5
    );
    let mut watch = grpc.watch(&Message::of("a"));
    door.process.signal(rustix::process::Signal::TERM);
    assert_eq!(
        watch.receive(),
        Err((14, "etcdserver: server stopped".to_owned()))
    );
}

#[test]
fn a_standalone_door_and_a_gateway_wait_for_nodes_that_start_with_them() {
    let mut cluster = crate::harness::Cluster::founders(1);
    let door = Door::spawn(&cluster, &cluster.endpoints(), &[]);
    let (http, parent) = (crate::harness::Http::draw(), std::process::id().to_string());
    let mut command =
        crate::harness::margay(&["--parent", &parent, "gateway", "--listen", &http.address]);
    command.args(["-e", &cluster.endpoints()[0]]);
    let gateway = crate::harness::Verb::of(&cluster, command);
    let stopped = Door::spawn(&cluster, &cluster.endpoints(), &[]);
    for process in [&door.process, &gateway, &stopped.process] {
        process.says("waiting for the cluster");
    }
    stopped.stop();
    Door::spawn(&cluster, &cluster.endpoints(), &["--timeout", "1s"])
        .process
        .demand_exit(4);
    cluster.nodes[0].start();
    door.http.says("/health", 200, r#""health":"true""#);
    http.says("/health", 200, "");
}

#[test]
fn a_call_whose_client_gives_up_is_counted_with_its_time() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    cluster.nodes[0].pause();
    let socket = door.send("kv/put", "", r#"{"key": "YQ=="}"#);
    let labels = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#;
    door.http.says(
        "/metrics",
        200,
        &format!("grpc_server_started_total{{{labels}"),
    );
    drop(socket);
    door.http.says(
        "/metrics",
        200,
        &format!(r#"grpc_server_handled_total{{grpc_code="Canceled",{labels}"#),
    );
    door.http.says(
        "/metrics",
        200,
        &format!("grpc_server_handling_seconds_count{{{labels}"),
    );
}
