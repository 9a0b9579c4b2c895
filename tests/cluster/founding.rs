//! The same settings on each node make one cluster, and disks that go missing later never make a second.

use crate::harness::{
    Cluster, Node, PATIENCE, copy_data, demand_logged, eventually, found_until, margay,
    name_spaces, node_on, pass, put_copy_back, take_turn_alone,
};
use margay_client::operator;
use margay_types::Rules;
use margay_wire::admin::{Formation, ServiceStateRequest};
use margay_wire::genesis::{Genesis, GenesisNode};
use std::fs;
use std::process::{Command, Output};
use std::time::Duration;

fn is_blank(node: &Node) -> bool {
    node.status().expect("it answers").formation == Formation::Blank
}

fn await_members(nodes: &[Node]) {
    eventually("members", || (!nodes.iter().any(is_blank)).ok_or(()));
}

fn lose_disk(node: &mut Node) {
    node.kill();
    fs::remove_dir_all(node.data()).expect("it is ours");
}

#[test]
fn empty_directories_make_one_cluster_and_wiped_ones_never_a_second() {
    let mut cluster = Cluster::founders(3);
    cluster.nodes.iter_mut().rev().for_each(Node::start);
    await_members(&cluster.nodes);
    cluster.succeeds(&["keyspace", "create", "users", "--machine", "map"]);
    cluster.succeeds(&["kv", "put", "users", "ada", "lovelace"]);

    lose_disk(&mut cluster.nodes[1]);
    cluster.nodes[1].start();
    let address = cluster.nodes[1].address();
    demand_logged(
        &cluster.nodes[1],
        &format!("margay node replace 2 {address}"),
    );
    assert!(is_blank(&cluster.nodes[1]));
    cluster.succeeds(&["node", "replace", "2", &address]);

    // The two are a majority, and within their time.
    for at in [0, 2] {
        lose_disk(&mut cluster.nodes[at]);
        cluster.nodes[at].start();
    }
    for at in [0, 2] {
        demand_logged(&cluster.nodes[at], "margay node replace");
        assert!(is_blank(&cluster.nodes[at]));
    }
}

/// A cluster whose file lists only its first node. The other nodes have the same file, and have joined.
fn grown_from_one(count: usize) -> Cluster {
    let mut cluster = Cluster::founders(count);
    let list = format!("cluster.nodes={}", cluster.nodes[0].address());
    for node in &mut cluster.nodes {
        node.add_setting(&list);
        node.start();
    }
    await_members(&cluster.nodes[..1]);
    for node in &cluster.nodes[1..] {
        cluster.succeeds(&["node", "join", &node.address()]);
    }
    cluster.succeeds(&["health", "--wait"]);
    cluster
}

/// Waits until a node has listened for long enough to found a cluster, and checks that it has not done so.
fn demand_stays_blank(node: &Node) {
    eventually("the end of its listening", || {
        let deadline = operator::Deadline::after(PATIENCE);
        let state = operator::ask(&node.address(), &ServiceStateRequest::default(), deadline);
        state.ok().filter(|it| it.has_listened).ok_or(())
    });
    // The node tries to found twice a second.
    pass(Duration::from_secs(2));
    assert!(is_blank(node), "{}", node.log());
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[test]
fn a_wiped_founder_never_founds_beside_the_nodes_that_joined_it() {
    let mut cluster = grown_from_one(3);
    lose_disk(&mut cluster.nodes[0]);
    cluster.nodes[0].start();
    demand_logged(&cluster.nodes[0], "has contacted it");

    // The node remembers the contact, although no member can repeat it.
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes[0].start();
    demand_stays_blank(&cluster.nodes[0]);

    cluster.nodes[1..].iter_mut().for_each(Node::start);
    cluster.succeeds(&["node", "replace", "1", &cluster.nodes[0].address()]);
    cluster.succeeds(&["health", "--wait"]);
}

#[test]
fn a_founder_that_has_left_founds_nothing_when_it_returns_empty() {
    let mut cluster = grown_from_one(3);
    // The files of the members need not mention the founding.
    for node in &mut cluster.nodes[1..] {
        node.kill();
        for setting in ["cluster.name=", "cluster.nodes=", "cluster.found_until="] {
            node.add_setting(setting);
        }
        node.start();
    }
    cluster.succeeds(&["health", "--wait"]);
    cluster.succeeds(&["node", "leave", "1"]);
    cluster.nodes[0].wait();
    let mut check = margay(&["check", "config", "--data"]);
    let check = check.arg(cluster.nodes[0].data()).output().unwrap();
    assert_eq!(check.status.code(), Some(10), "{check:?}");
    assert!(printed(&check).contains("kept as it is"), "{check:?}");
    fs::remove_dir_all(cluster.nodes[0].data()).unwrap();
    cluster.nodes[0].start();
    demand_logged(&cluster.nodes[0], "has contacted it");
    demand_stays_blank(&cluster.nodes[0]);
    cluster.succeeds(&["node", "join", &cluster.nodes[0].address()]);
}

#[test]
fn a_founder_that_has_moved_leaves_no_address_at_which_its_file_founds_again() {
    for count in [1, 3] {
        let mut cluster = grown_from_one(count);
        let (old, mut successor) = (cluster.nodes[0].address(), cluster.stranger("successor"));
        successor.set_address(&old);
        successor.add_setting("cluster.name=prod");
        successor.add_setting(&format!("cluster.nodes={old}"));
        successor.add_setting(&found_until("1 hour"));
        for node in &mut cluster.nodes {
            node.kill();
            node.change_port();
            node.start();
        }
        cluster.succeeds(&["node", "move", "--all", &cluster.endpoints().join(",")]);
        successor.start();
        demand_logged(&successor, "has contacted it");
        demand_stays_blank(&successor);
    }
}

/// The copy knows no member that could refuse it. Without joins, the only member has the copy's own identity.
#[test]
fn an_old_copy_at_the_former_address_of_a_founder_that_has_moved_exits() {
    for joins in [&[][..], &["n2", "n3"]] {
        let mut cluster = grown_from_one(1);
        cluster.nodes[0].stop();
        copy_data(&cluster.nodes[0]);
        let mut copy = node_on(&cluster.nodes[0].data().with_extension("copy"));
        copy.set_address(&cluster.nodes[0].address());
        cluster.nodes[0].change_port();
        cluster.nodes[0].start();
        cluster.succeeds(&["node", "move", "--all", &cluster.nodes[0].address()]);
        for name in joins {
            let mut new = cluster.stranger(name);
            new.start();
            cluster.succeeds(&["node", "join", &new.address()]);
            cluster.nodes.push(new);
        }
        copy.spawn();
        assert_eq!(copy.wait().code(), Some(20));
        let log = copy.log();
        assert!(log.contains("M415") && !log.contains("M244"), "{log}");
        cluster.succeeds(&["health", "--wait"]);
    }
}

#[test]
fn an_old_copy_of_a_founder_that_has_left_exits_unless_no_member_reaches_it() {
    let mut cluster = Cluster::founders(1);
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[0].stop();
    copy_data(&cluster.nodes[0]);
    cluster.nodes[0].start();
    let mut successor = cluster.stranger("n2");
    successor.start();
    cluster.succeeds(&["node", "join", &successor.address()]);
    cluster.nodes.push(successor);
    cluster.succeeds(&["node", "leave", "1"]);
    cluster.nodes[0].wait();
    put_copy_back(&cluster.nodes[0]);
    cluster.nodes[0].spawn();
    assert_eq!(cluster.nodes[0].wait().code(), Some(20));
    let log = cluster.nodes[0].log();
    let (_, of_copy) = log.rsplit_once("M230").expect("it has listened");
    assert!(of_copy.contains("M130"), "{log}");
    assert!(!of_copy.contains("M244"), "it has led: {log}");

    // No member polls this address, but `health` names the copy.
    put_copy_back(&cluster.nodes[0]);
    cluster.nodes[0].change_port();
    cluster.nodes[0].start();
    for _ in 0..2 {
        let said = printed(&cluster.operator(&["health", "--wait"]));
        assert!(
            said.contains("M266") && said.contains("old copy of a disk"),
            "{said}"
        );
        cluster.nodes.reverse();
    }
}

#[test]
fn a_new_node_is_told_to_join_although_a_listed_one_is_down_and_health_names_it() {
    let mut cluster = Cluster::founders(4);
    let list = format!("cluster.nodes={}", cluster.endpoints()[..3].join(","));
    cluster
        .nodes
        .iter_mut()
        .for_each(|it| it.add_setting(&list));
    cluster.nodes[..3].iter_mut().for_each(Node::start);
    // Without `--timeout`, the command outlasts the time for which the nodes listen.
    let founders = cluster.endpoints()[..3].join(",");
    let waited = margay(&["health", "--wait", "-e", &founders])
        .output()
        .unwrap();
    assert!(!printed(&waited).contains("M154"), "{waited:?}");
    await_members(&cluster.nodes[..3]);
    let new = cluster.nodes[3].address();
    let health = |cluster: &Cluster| {
        let output = cluster.operator(&["health", "--wait", "--cluster", "prod"]);
        assert!(output.status.success(), "{output:?}");
        printed(&output)
    };
    assert!(health(&cluster).contains(&format!("M266 endpoint {new}")));
    cluster.nodes[3].start();
    assert!(health(&cluster).contains(&format!("margay node join {new}")));
    assert!(cluster.succeeds(&["status"]).contains("it is a blank node"));

    cluster.nodes[3].kill();
    cluster.nodes[0].kill();
    let before = cluster.nodes[3].log().len();
    cluster.nodes[3].start();
    let advice = eventually("advice", || {
        let log = cluster.nodes[3].log().split_off(before);
        log.lines()
            .find(|it| it.contains("M199"))
            .map(str::to_owned)
            .ok_or(log.clone())
    });
    assert!(
        advice.contains("margay node join") && !advice.contains("start that node"),
        "{advice}"
    );
}

#[test]
fn a_member_warns_of_a_file_with_the_name_of_another_cluster() {
    let mut cluster = Cluster::founders(1);
    cluster.nodes[0].start();
    await_members(&cluster.nodes);
    assert!(!printed(&cluster.operator(&["health", "--wait"])).contains("M266"));
    let node = &mut cluster.nodes[0];
    node.kill();
    for setting in [
        "cluster.name=staging",
        "cluster.nodes=",
        "cluster.found_until=",
    ] {
        node.add_setting(setting);
    }
    node.start();
    let words = r#"is "staging", but this node belongs to the cluster "prod""#;
    demand_logged(node, words);
    let mut check = margay(&["check", "config", "--set", "cluster.name=staging"]);
    let checked = check.arg("--data").arg(node.data()).output().unwrap();
    let health = cluster.operator(&["health", "--wait"]);
    assert!(health.status.success(), "{health:?}");
    for output in [checked, health] {
        assert!(printed(&output).contains(words), "{output:?}");
    }
}

#[test]
fn seven_nodes_with_tls_found_their_cluster_300_ms_apart() {
    take_turn_alone();
    if name_spaces(&["--net", "--mount"]).is_none() {
        return;
    }
    let mut walk = Command::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/walk/foundings.py"
    ));
    walk.args(["--margay", env!("CARGO_BIN_EXE_margay")]);
    let output = walk
        .args(["--scene", "farthest", "--count", "1"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", printed(&output));
}

#[test]
fn nothing_is_founded_until_each_listed_node_consents() {
    let mut cluster = Cluster::founders(2);
    let mut unlisted = node_on(&cluster.directory().join("unlisted"));
    let [first, second] = [0, 1].map(|at| cluster.nodes[at].address());
    let list = format!("cluster.nodes={first},{second}");
    for setting in ["cluster.name=prod", &list, &found_until("1 hour")] {
        unlisted.add_setting(setting);
    }
    unlisted.start();
    cluster.nodes[0].start();
    cluster.nodes[1].format();
    for (settings, words) in [
        (
            vec![format!("cluster.nodes={second},{first}")],
            format!("\"{second},{first}\""),
        ),
        (
            vec![list, found_until("-1 minute")],
            "has passed".to_owned(),
        ),
        (
            vec![found_until("1 hour"), "cluster.name=test".to_owned()],
            "\"test\"".to_owned(),
        ),
    ] {
        cluster.nodes[1].kill();
        settings
            .iter()
            .for_each(|it| cluster.nodes[1].add_setting(it));
        cluster.nodes[1].start();
        demand_logged(&cluster.nodes[0], &words);
        assert!(cluster.nodes.iter().all(is_blank), "{settings:?}");
    }
    cluster.nodes[1].kill();
    cluster.nodes[1].add_setting("cluster.name=prod");
    cluster.nodes[1].start();
    await_members(&cluster.nodes);
    demand_logged(&unlisted, "margay node join");
    assert!(is_blank(&unlisted));
}

#[test]
fn a_founding_that_has_begun_is_finished_after_its_time() {
    let mut cluster = Cluster::founders(3);
    for node in &mut cluster.nodes {
        node.add_setting(&found_until("-1 minute"));
        node.format();
        node.start();
    }
    let founder = |node: &Node| GenesisNode {
        incarnation: node.status().unwrap().incarnation,
        address: node.address(),
        shards: 1,
    };
    let nodes = cluster.nodes.iter().map(founder).collect();
    let genesis = Genesis::listed("prod".to_owned(), nodes, Rules::NEWEST).unwrap();
    let request = margay_wire::admin::Bootstrap {
        genesis: genesis.encode(),
    };
    operator::ask(
        &cluster.nodes[1].address(),
        &request,
        operator::Deadline::after(PATIENCE),
    )
    .unwrap();
    await_members(&cluster.nodes);
    cluster.succeeds(&["health", "--wait"]);
}

#[test]
fn a_time_far_ahead_stops_a_blank_node_and_no_member() {
    let mut cluster = Cluster::founders(1);
    let node = &mut cluster.nodes[0];
    node.start();
    await_members(std::slice::from_ref(node));
    node.kill();
    node.add_setting(&found_until("2 days"));
    node.start();
    demand_logged(node, "more than a day ahead");
    node.wipe();
    assert_eq!(node.command().output().unwrap().status.code(), Some(3));
}

#[test]
fn a_missing_disk_is_not_formatted_after_the_time_or_under_systemd() {
    let mut cluster = Cluster::founders(1);
    let mut under_systemd = cluster.nodes[0].command();
    under_systemd.env("NOTIFY_SOCKET", cluster.directory().join("notify"));
    // A unit of `Type=simple` that logs to a file has only this variable. Here it names a start script.
    let mut under_simple_unit = cluster.nodes[0].command();
    under_simple_unit.env("SYSTEMD_EXEC_PID", std::process::id().to_string());
    cluster.nodes[0].add_setting(&found_until("-1 minute"));
    for (mut command, words) in [
        (under_systemd, "systemd runs"),
        (under_simple_unit, "systemd runs"),
        (cluster.nodes[0].command(), "has passed"),
    ] {
        let output = command.output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(said.contains(words) && said.contains("M111"), "{said}");
        assert_eq!(
            (output.status.code(), cluster.nodes[0].data().exists()),
            (Some(3), false)
        );
    }
}
