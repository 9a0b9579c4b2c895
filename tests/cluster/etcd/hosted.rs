//! Doors that their nodes run.

use super::door::{base64, number};
use crate::harness::{Cluster, Http, Node, demand_logged, eventually, text};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpListener;
use std::path::Path;

const HEALTHY: &str = r#""health":"true""#;

/// Nodes that do not run yet, each with the port of its door.
fn founders(count: usize) -> (Cluster, Vec<Http>) {
    let mut cluster = Cluster::founders(count);
    let doors = cluster.nodes.iter_mut().map(|node| {
        let door = Http::draw();
        node.add_setting(&format!("etcd.listen={}", door.address));
        door
    });
    let doors = doors.collect();
    (cluster, doors)
}

/// Starts three nodes, and waits until the door of each reports that it is healthy.
fn three_healthy_nodes() -> (Cluster, Vec<Http>) {
    let (mut cluster, doors) = founders(3);
    cluster.nodes.iter_mut().for_each(Node::start);
    for door in &doors {
        door.says("/health", 200, HEALTHY);
    }
    (cluster, doors)
}

fn post(door: &Http, path: &str, request: &Value) -> Result<Value, String> {
    post_as(door, "", path, request)
}

/// The same with the header of a login, which has its line end.
fn post_as(door: &Http, login: &str, path: &str, request: &Value) -> Result<Value, String> {
    let body = request.to_string();
    let head = format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {}", body.len());
    let answer = door
        .send(&format!("{head}\r\n{login}\r\n{body}"))
        .map_err(|it| it.to_string())?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.contains(" 200 ") => {
            Ok(serde_json::from_str(body).expect("it is JSON"))
        }
        _ => Err(answer),
    }
}

fn call(door: &Http, path: &str, request: &Value) -> Value {
    eventually(path, || post(door, path, request))
}

fn members(door: &Http) -> Vec<Value> {
    let list = call(door, "cluster/member/list", &json!({}));
    list["members"].as_array().expect("it has members").clone()
}

/// The process of the node's door.
fn child_of(node: &Node) -> String {
    let parent = format!("--parent\0{}\0etcd\0", node.process().id());
    eventually("a child", || {
        let mut all = fs::read_dir("/proc").expect("it is mounted").flatten();
        let found = all.find(|it| {
            fs::read_to_string(it.path().join("cmdline")).is_ok_and(|it| it.contains(&parent))
        });
        found
            .and_then(|it| it.file_name().into_string().ok())
            .ok_or(())
    })
}

fn remove_port_file(node: &Node, door: &Http) {
    let (_, port) = door.address.rsplit_once(':').expect("it has a port");
    fs::remove_file(node.data().join(format!("port-taken-{port}")))
        .expect("the node has written it");
}

/// Waits until `margay health` fails, and gives this as the reason why a door or a gateway is down.
fn await_outage(cluster: &Cluster, reason: &str) {
    eventually(reason, || {
        let output = cluster.operator(&["health"]);
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let is_told = output.status.code() == Some(10) && said.contains("M264");
        (is_told && said.contains(reason)).ok_or(said)
    });
}

fn has_store(cluster: &Cluster) -> bool {
    cluster.keyspaces().iter().any(|it| it["machine"] == "kv")
}

#[test]
fn health_knows_of_a_gateway_that_keeps_dying_and_of_a_door_that_hangs() {
    let (mut cluster, doors) = founders(1);
    let gateway = Http::draw();
    let taken = TcpListener::bind(&gateway.address).unwrap();
    cluster.nodes[0].add_setting(&format!("gateway.listen={}", gateway.address));
    cluster.nodes[0].start();
    await_outage(&cluster, "`margay gateway` has ended");
    drop(taken);
    cluster.succeeds(&["health", "--wait"]);
    assert!(doors[0].get("/livez").is_ok() && gateway.get("/health").is_ok());

    let door = Pid::from_raw(child_of(&cluster.nodes[0]).parse().unwrap()).unwrap();
    kill_process(door, Signal::STOP).unwrap();
    await_outage(&cluster, "`margay etcd` hangs");
    kill_process(door, Signal::CONT).unwrap();
    cluster.succeeds(&["health", "--wait"]);
}

/// `etcdctl move-leader` fails unless some member names itself as the leader.
#[test]
fn the_door_of_a_new_leader_says_so_at_once() {
    let (_cluster, doors) = three_healthy_nodes();
    let all = members(&doors[0]);
    for at in (0..3).cycle().take(9) {
        let target = json!({"targetID": all[at]["ID"]});
        call(&doors[at], "maintenance/transfer-leadership", &target);
        let status = call(&doors[at], "maintenance/status", &json!({}));
        assert_eq!(status["leader"], all[at]["ID"]);
    }
}

#[test]
fn the_members_are_the_nodes_and_each_is_as_healthy_as_its_replica() {
    let (mut cluster, doors) = three_healthy_nodes();
    let (all, status) = (members(&doors[0]), |at: usize| {
        call(&doors[at], "maintenance/status", &json!({}))
    });
    for (at, door) in doors.iter().enumerate() {
        assert_eq!(
            all[at]["clientURLs"],
            json!([format!("http://{}", door.address)])
        );
        assert_eq!(
            (&all[at]["ID"], &all[at]["isLearner"]),
            (&status(at)["header"]["member_id"], &Value::Null)
        );
    }
    let follower = (0..3)
        .find(|at| all[*at]["ID"] != status(0)["leader"])
        .unwrap();
    call(
        &doors[0],
        "maintenance/transfer-leadership",
        &json!({"targetID": all[follower]["ID"]}),
    );
    doors[follower].measures("etcd_server_is_leader", |it| it > 0.0);
    let refused = post(
        &doors[0],
        "maintenance/transfer-leadership",
        &json!({"targetID": 7}),
    );
    assert!(refused.unwrap_err().contains("bad leader transferee"));

    // The door of a node that hangs still serves, but the cluster cannot spare another node.
    cluster.nodes[2].pause();
    doors[2].says("/readyz", 503, "its node does not answer");
    call(&doors[2], "kv/put", &json!({"key": base64("a")}));
    let read = post(&doors[2], "kv/range", &json!({"key": base64("health")}));
    assert!(read.unwrap_err().contains("not healthy"));
    doors[2].says("/health?serializable=true", 200, HEALTHY);
    cluster.nodes[2].resume();
    doors[2].says("/health", 200, HEALTHY);

    // A dead node stays a member, also for a door that has never seen it.
    cluster.nodes[2].kill();
    eventually("the end of its door", || {
        doors[2].get("/livez").err().ok_or(())
    });
    assert!(cluster.nodes[0].stop().success());
    cluster.nodes[0].start();
    doors[0].says("/health", 200, HEALTHY);
    assert_eq!([0, 1].map(|at| members(&doors[at]).len()), [3, 3]);
}

#[test]
fn the_check_of_etcdctl_fails_for_a_dead_voter_without_a_door() {
    let (mut cluster, doors) = founders(3);
    cluster.nodes[2].add_setting("etcd.listen=off");
    cluster.nodes.iter_mut().for_each(Node::start);
    let health = json!({"key": base64("health")});
    call(&doors[0], "kv/range", &health);
    assert_eq!(members(&doors[0]).len(), 2);
    cluster.nodes[2].kill();
    eventually("a failed check", || {
        let read = post(&doors[0], "kv/range", &health);
        read.err().filter(|it| it.contains("node 3")).ok_or(())
    });
    doors[0].says("/readyz", 200, "ok");
    cluster.nodes[2].start();
    call(&doors[0], "kv/range", &health);
}

#[test]
fn a_door_waits_for_its_port_and_its_import_and_comes_back_while_its_node_goes_on() {
    let (mut cluster, doors) = founders(1);
    let (door, second, metrics) = (&doors[0], Http::draw(), Http::draw());
    let taken = TcpListener::bind(&second.address).unwrap();
    let node = &mut cluster.nodes[0];
    node.add_setting(&format!("etcd.listen={},{}", door.address, second.address));
    node.add_setting(&format!(
        "etcd.options=--listen-metrics {} --auto-compaction-retention 1s",
        metrics.address
    ));
    // The port may be that of an etcd, so no empty store is made for its clients.
    node.start();
    demand_logged(node, "margay restore --from");
    assert!(door.get("/livez").is_err());
    await_outage(&cluster, "margay restore --from");
    let snapshot = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/etcd/snapshots/3.7.db");
    drop(taken);
    cluster.succeeds(&["restore", "--from", text(&snapshot), "--above", "0"]);
    [door, &second, &metrics]
        .iter()
        .for_each(|it| drop(it.says("/health", 200, HEALTHY)));
    assert!(post(&metrics, "maintenance/status", &json!({})).is_err());
    metrics.measures("etcd_network_client_grpc_sent_bytes_total", |it| it > 0.0);

    let child = child_of(&cluster.nodes[0]);
    let files = fs::read_dir(format!("/proc/{child}/fd")).unwrap().flatten();
    let mut files = files.filter_map(|it| fs::read_link(it.path()).ok());
    assert!(!files.any(|it| it.starts_with(cluster.nodes[0].data())));
    kill_process(Pid::from_raw(child.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
    demand_logged(&cluster.nodes[0], "has ended (signal: 9");
    door.says("/health", 200, HEALTHY);

    // The door ends before its node is asked to.
    assert!(cluster.nodes[0].stop().success());
    let log = cluster.nodes[0].log();
    assert!(
        log.find("INFO stopped").unwrap() < log.find("asked to stop").unwrap(),
        "{log}"
    );
}

#[test]
fn a_port_that_was_taken_on_one_node_keeps_all_from_creating_an_empty_store() {
    let (mut cluster, doors) = founders(2);
    let etcd = TcpListener::bind(&doors[0].address).unwrap();
    cluster.nodes.iter_mut().for_each(Node::start);
    demand_logged(&cluster.nodes[1], "margay restore --from");
    drop(etcd);
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    eventually("two doors that wait", || {
        let report = cluster.operator(&["health", "-o", "json"]).stdout;
        let report = String::from_utf8_lossy(&report).into_owned();
        (report.matches("port of its door taken").count() == 2).ok_or(report)
    });
    assert!(!has_store(&cluster));
    cluster.succeeds(&["keyspace", "create", "etcd", "--machine", "kv"]);
    cluster.succeeds(&["health", "--wait"]);
}

#[test]
fn a_port_that_is_taken_after_the_start_is_remembered_beyond_the_disk_of_its_node() {
    let (mut cluster, doors) = founders(3);
    cluster.nodes[0].start();
    let etcd = TcpListener::bind(&doors[0].address).unwrap();
    demand_logged(&cluster.nodes[0], "perhaps an etcd");
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    for node in &cluster.nodes[1..] {
        demand_logged(node, "port of its door taken");
    }
    drop(etcd);
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[1..].iter_mut().for_each(Node::start);
    await_outage(&cluster, "port of its door taken");
    assert!(!has_store(&cluster));
}

#[test]
fn a_new_door_does_not_take_over_a_port_with_a_store_that_was_there_before() {
    let (mut cluster, doors) = founders(2);
    let etcd = TcpListener::bind(&doors[1].address).unwrap();
    let trial = Http::draw();
    cluster.nodes[1].add_setting(&format!("etcd.listen={}", trial.address));
    cluster.nodes.iter_mut().for_each(Node::start);
    trial.says("/health", 200, HEALTHY);
    doors[0].says("/health", 200, HEALTHY);
    cluster.nodes[1].kill();
    cluster.nodes[1].add_setting(&format!("etcd.listen={}", doors[1].address));
    cluster.nodes[1].start();
    drop(etcd);
    await_outage(&cluster, "may not have its data");
    assert!(doors[1].get("/livez").is_err());
    let last = cluster.operator(&["node", "stop-check", "1"]);
    assert!(
        String::from_utf8_lossy(&last.stderr).contains("no other node has a door"),
        "{last:?}"
    );

    // The taken port of one host does not shut the other door, because the store has served before.
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    doors[0].says("/health", 200, HEALTHY);

    remove_port_file(&cluster.nodes[1], &doors[1]);
    cluster.succeeds(&["health", "--wait"]);
    assert!(
        cluster
            .operator(&["node", "stop-check", "1"])
            .stderr
            .is_empty()
    );
}

#[test]
fn a_door_does_not_take_its_port_back_from_an_etcd_that_came_after_its_store() {
    let (mut cluster, doors) = founders(3);
    cluster.nodes.iter_mut().for_each(Node::start);
    doors[2].says("/health", 200, HEALTHY);
    cluster.nodes[2].kill();
    let etcd = eventually("a free port", || TcpListener::bind(&doors[2].address));
    // As after an import. The setting is no consent, and neither is a restart.
    cluster.nodes[2].add_setting("etcd.create=false");
    cluster.nodes[2].start();
    drop(etcd);
    await_outage(&cluster, "may not have its data");
    cluster.nodes[2].kill();
    cluster.nodes[2].start();
    await_outage(&cluster, "may not have its data");
    assert!(doors[2].get("/livez").is_err());

    // The node need not see the store being replaced.
    cluster.nodes[2].kill();
    cluster.succeeds(&["keyspace", "delete", "etcd", "--yes"]);
    cluster.succeeds(&["keyspace", "create", "etcd", "--machine", "kv"]);
    cluster.nodes[2].start();
    doors[2].says("/health", 200, HEALTHY);
}

#[test]
fn health_knows_of_a_door_that_refuses_an_older_store() {
    let (mut cluster, doors) = founders(1);
    cluster.nodes[0].add_setting("etcd.create=false");
    cluster.nodes[0].start();
    await_outage(&cluster, "margay restore --from");
    let create = ["keyspace", "create", "etcd", "--machine", "kv"];
    cluster.succeeds(
        &[
            &create[..],
            &["--options", "first_revision=1000000000000000"],
        ]
        .concat(),
    );
    call(&doors[0], "kv/put", &json!({"key": base64("a")}));
    cluster.succeeds(&["keyspace", "delete", "etcd", "--yes"]);
    cluster.succeeds(&create);
    await_outage(&cluster, "its revision is below");
}

#[test]
fn a_store_is_compacted_by_age_and_never_created_a_second_time() {
    let (mut cluster, doors) = founders(1);
    cluster.nodes[0].add_setting("etcd.options=--auto-compaction-retention=1s");
    cluster.nodes[0].start();
    let put = call(&doors[0], "kv/put", &json!({"key": base64("a")}));
    assert_eq!(number(&put["header"]["revision"]), 2);
    doors[0].measures("margay_etcd_compacted_revision", |it| it > 1.0);
    cluster.succeeds(&["keyspace", "delete", "etcd", "--yes"]);
    await_outage(&cluster, "has no store");
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    demand_logged(&cluster.nodes[0], "margay restore --from");
    assert!(!has_store(&cluster));
}

/// A replica saves its commit index at most once a second, and reports nothing when it does. A node that is killed
/// sooner and restarts without a quorum does not know the newest keyspace. Its door then stays shut for that reason,
/// and not for the one that a test is about.
fn let_replicas_save_their_commit_indexes() {
    crate::harness::pass(std::time::Duration::from_secs(4));
}

#[test]
fn an_imported_store_stays_shut_on_all_hosts_while_an_etcd_has_the_port_on_one() {
    let (mut cluster, doors) = founders(2);
    let etcd = TcpListener::bind(&doors[1].address).unwrap();
    cluster.nodes.iter_mut().for_each(Node::start);
    await_outage(&cluster, "margay restore --from");
    let snapshot = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/etcd/snapshots/3.7.db");
    let restored = cluster.operator(&["restore", "--from", text(&snapshot), "--above", "0"]);
    let warning = String::from_utf8_lossy(&restored.stderr);
    assert!(
        restored.status.success() && warning.contains(&doors[1].address),
        "{restored:?}"
    );
    await_outage(&cluster, "perhaps an etcd that still takes writes");
    await_outage(&cluster, "may not have its data");

    // The objection outlasts a stop of the node that made it, and a restart of the node that heard it.
    let_replicas_save_their_commit_indexes();
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[0].start();
    await_outage(&cluster, "which does not answer now");
    cluster.nodes[1].start();

    // That etcd may have taken writes after the import, so its end is not enough.
    drop(etcd);
    await_outage(&cluster, "was taken on node 2");
    assert!(doors[0].get("/livez").is_err());

    cluster.succeeds(&["keyspace", "delete", "etcd", "--yes"]);
    cluster.succeeds(&["restore", "--from", text(&snapshot), "--above", "0"]);
    cluster.succeeds(&["health", "--wait"]);
}

/// Three founders that wait for an import, because a listener has the port of the third door.
fn founders_beside_an_etcd() -> (Cluster, Vec<Http>, TcpListener) {
    let (mut cluster, doors) = founders(3);
    let etcd = TcpListener::bind(&doors[2].address).expect("the port is free");
    cluster.nodes.iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        demand_logged(node, "found the port of its door taken");
    }
    (cluster, doors, etcd)
}

/// Imports a snapshot, and returns the warnings.
fn import(cluster: &Cluster) -> String {
    let snapshot = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/etcd/snapshots/3.7.db");
    let restored = cluster.operator(&[
        "restore",
        "--from",
        text(&snapshot),
        "--above",
        "0",
        "--replicas",
        "1",
    ]);
    assert!(restored.status.success(), "{restored:?}");
    String::from_utf8_lossy(&restored.stderr).into_owned()
}

#[test]
fn an_objection_reaches_a_node_that_missed_it_and_outlasts_the_door_and_the_node_that_made_it() {
    let (mut cluster, doors, _etcd) = founders_beside_an_etcd();
    cluster.nodes[1].kill();
    import(&cluster);
    demand_logged(&cluster.nodes[0], "perhaps an etcd that still takes writes");

    cluster.nodes[2].kill();
    cluster.nodes[1].start();
    demand_logged(&cluster.nodes[1], "node 3, which does not answer now");

    cluster.nodes[2].add_setting("etcd.listen=off");
    cluster.nodes[2].start();
    await_outage(&cluster, "which has no door for this keyspace now");
    cluster.succeeds(&["node", "leave", "3"]);
    await_outage(&cluster, "which is no member now");
    assert!(doors.iter().take(2).all(|it| it.get("/livez").is_err()));

    fs::write(cluster.nodes[0].data().join("store-permitted"), "").unwrap();
    // The imported store has users.
    let root = json!({"name": "root", "password": "root-secret"});
    for door in &doors[..2] {
        let answer = call(door, "auth/authenticate", &root);
        let login = format!("Authorization: {}\r\n", answer["token"].as_str().unwrap());
        let list = eventually("the members", || {
            post_as(door, &login, "cluster/member/list", &json!({}))
        });
        assert_eq!(list["members"].as_array().unwrap().len(), 2);
    }
}

/// Restarts a node with a door on another port, as if the node were on a host without the etcd.
fn start_on_another_host(node: &mut Node) {
    node.add_setting(&format!("etcd.listen={}", Http::draw().address));
    node.start();
}

#[test]
fn a_new_directory_cannot_withdraw_the_objection_of_the_node_that_it_replaces() {
    let (mut cluster, doors, _etcd) = founders_beside_an_etcd();
    import(&cluster);
    for node in &cluster.nodes[..2] {
        demand_logged(node, "perhaps an etcd that still takes writes");
    }
    cluster.nodes[2].kill();
    cluster.nodes[2].wipe();
    start_on_another_host(&mut cluster.nodes[2]);
    let reason = "node 3, which has another data directory now";
    demand_logged(&cluster.nodes[0], reason);
    cluster.succeeds(&["node", "replace", "3", &cluster.nodes[2].address(), "--yes"]);
    demand_logged(&cluster.nodes[2], reason);
    assert!(doors.iter().take(2).all(|it| it.get("/livez").is_err()));

    // The replacement has a record of its own, so it does not open when the others are away.
    let_replicas_save_their_commit_indexes();
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    cluster.nodes[2].kill();
    assert!(cluster.nodes[2].data().join("store-refused-by").exists());
    // Without that record, it waits for a majority.
    fs::remove_file(cluster.nodes[2].data().join("store-refused-by")).unwrap();
    cluster.nodes[2].start();
    demand_logged(&cluster.nodes[2], "a majority of the nodes must answer");

    cluster.nodes[..2].iter_mut().for_each(Node::start);
    await_outage(&cluster, "which has another data directory now");
    fs::write(cluster.nodes[1].data().join("store-permitted"), "").unwrap();
    cluster.succeeds(&["health", "--wait"]);
    assert!(!cluster.nodes[1].data().join("store-permitted").exists());
}

#[test]
fn a_node_that_was_moved_to_another_host_cannot_withdraw_its_objection() {
    let (mut cluster, doors, _etcd) = founders_beside_an_etcd();
    import(&cluster);
    demand_logged(&cluster.nodes[0], "perhaps an etcd that still takes writes");
    cluster.nodes[2].kill();
    cluster.nodes[2].change_port();
    start_on_another_host(&mut cluster.nodes[2]);
    // Until the move, this node takes its old address for its own. Only the others know that it does not answer there.
    demand_logged(
        &cluster.nodes[2],
        "node 3, which node 1 still lists as objecting",
    );
    cluster.succeeds(&["node", "move", "3", &cluster.nodes[2].address()]);
    demand_logged(&cluster.nodes[0], "node 3, which has another address now");
    assert!(doors.iter().take(2).all(|it| it.get("/livez").is_err()));
}

#[test]
fn an_imported_store_waits_for_a_node_that_hangs() {
    let (cluster, doors, _etcd) = founders_beside_an_etcd();
    cluster.nodes[2].pause();
    let warning = import(&cluster);
    assert!(warning.contains("node 3 does not answer"), "{warning}");
    demand_logged(&cluster.nodes[0], "node 3, which does not answer now");
    cluster.nodes[2].resume();
    await_outage(&cluster, "perhaps an etcd that still takes writes");
    assert!(doors.iter().take(2).all(|it| it.get("/livez").is_err()));
}

#[test]
fn a_new_file_creates_no_second_store_and_health_fails_while_doors_differ() {
    let (mut cluster, doors) = founders(2);
    for node in &mut cluster.nodes {
        node.add_setting("etcd.options=--keyspace k8s");
        node.start();
    }
    cluster.succeeds(&["health", "--wait"]);
    assert_eq!(members(&doors[0]).len(), 2);

    // Not even new files on all hosts, within their time, make this a founding.
    for node in &mut cluster.nodes {
        node.kill();
        node.add_setting("etcd.options=");
    }
    cluster.nodes.iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        demand_logged(node, "the cluster is not being founded");
    }
    assert!(!cluster.has_keyspace("etcd"));

    cluster.nodes[0].kill();
    cluster.nodes[0].add_setting("etcd.options=--keyspace k8s");
    cluster.nodes[0].start();
    cluster.succeeds(&["keyspace", "create", "etcd", "--machine", "kv"]);
    for door in &doors {
        assert_eq!(members(door).len(), 1);
    }
    let health = cluster.operator(&["health"]);
    let said = String::from_utf8_lossy(&health.stdout);
    assert_eq!(health.status.code(), Some(10));
    assert!(
        ["M265", "`etcd` at node 2", "`k8s` at node 1"]
            .iter()
            .all(|it| said.contains(it)),
        "{said}"
    );
}

#[test]
fn founders_whose_doors_name_different_keyspaces_create_none_until_they_agree() {
    let (mut cluster, _doors) = founders(2);
    cluster.nodes[0].add_setting("etcd.options=--keyspace k8s");
    cluster.nodes.iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        demand_logged(node, "do not agree on its name");
    }
    assert!(!has_store(&cluster));
    cluster.nodes[1].kill();
    cluster.nodes[1].add_setting("etcd.options=--keyspace k8s");
    cluster.nodes[1].start();
    cluster.succeeds(&["health", "--wait"]);
}

#[test]
fn a_door_follows_its_node_to_a_new_address() {
    let (mut cluster, doors) = founders(3);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[2].kill();
    cluster.nodes[2].change_port();
    cluster.nodes[2].start();
    doors[2].says("/livez", 200, "");
    cluster.succeeds(&["node", "move", "3", &cluster.nodes[2].address()]);
    demand_logged(&cluster.nodes[2], "this node has a new address");
    cluster.succeeds(&["health", "--wait"]);
    doors[2].says("/health", 200, HEALTHY);
}

#[test]
fn a_leave_warns_if_its_node_has_the_last_door() {
    let (mut cluster, _doors) = founders(1);
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);
    let mut successor = cluster.stranger("n2");
    successor.start();
    cluster.succeeds(&["node", "join", &successor.address()]);
    for (node, is_last) in [("1", true), ("2", false)] {
        let leave = cluster.operator(&["node", "leave", node, "--dry-run"]);
        let warns = String::from_utf8_lossy(&leave.stderr).contains("no other node has a door");
        assert!(leave.status.success() && warns == is_last, "{leave:?}");
    }
}
