//! More than half of the nodes are lost, and an operator lets the groups continue.

use crate::harness::{Cluster, Load, Shape, Verb, demand_logged, eventually};
use core::assert_matches;
use margay_types::{GroupId, NodeId};
use std::time::Duration;

/// Look at the refusals: nothing may be given up by mistake.
#[test]
fn one_of_three_nodes_carries_on_alone_and_the_others_come_back_blank() {
    let mut cluster = Cluster::with_groups(2);
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(200);
    load.finish();
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    let mut watch = Verb::start(&cluster, &["kv", "watch", "kv", "key"]);
    watch.says("watching");
    cluster.demand_agreement(GroupId::new(3));
    let numbers: Vec<String> = cluster
        .nodes
        .iter()
        .map(|node| node.number().to_string())
        .collect();
    let well = cluster.succeeds(&["recover", "plan"]);
    assert!(well.contains("no group needs to be recovered"), "{well}");
    let [kept, lost] = [&numbers[0], &numbers[1..].join(",")];
    let apply = ["recover", "apply", "--all", "--keep", kept];
    let blank: Vec<_> = (1..3)
        .map(|at| cluster.stranger(&format!("new-{at}")))
        .collect();
    for node in &mut cluster.nodes[1..] {
        node.kill();
    }
    eventually("the groups are stuck", || {
        let plan = cluster.operator(&["recover", "plan", "1"]);
        let said = String::from_utf8_lossy(&plan.stdout).into_owned();
        said.contains("--keep").ok_or(said)
    });
    let unnamed = cluster.operator(&apply);
    let said = String::from_utf8_lossy(&unnamed.stderr).into_owned();
    assert!(
        said.contains("--lost") && unnamed.status.code() == Some(5),
        "{unnamed:?}"
    );
    let apply = [&apply[..], &["--lost", lost]].concat();
    assert_eq!(
        cluster.operator(&apply).status.code(),
        Some(2),
        "not confirmed"
    );
    let done = cluster.succeeds(&[&apply[..], &["--yes"]].concat());
    assert!(done.contains("group 0 continues"), "{done}");
    // The versions that it has printed may be given to other changes.
    watch.demand_exit(5);
    watch.says("was recovered");
    let mut addresses = Vec::new();
    let old: Vec<_> = blank
        .into_iter()
        .enumerate()
        .map(|(at, new)| std::mem::replace(&mut cluster.nodes[at + 1], new))
        .collect();
    for (node, number) in cluster.nodes.iter_mut().zip(&numbers).skip(1) {
        node.start();
        addresses.push((number, node.address()));
    }
    for (number, address) in &addresses {
        cluster.succeeds(&["node", "replace", number, address]);
    }
    cluster.succeeds(&["health", "--wait"]);
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(200);
    cluster.nodes[0].kill();
    load.advance(200);
    cluster.nodes[0].start();
    load.finish();
    drop(old);
    cluster.finish();
}

/// The survivor has the entry that creates the group, but has not written down that it is committed.
#[test]
fn a_group_that_only_the_recovered_group_0_knows_is_recovered_in_the_same_run() {
    let mut cluster = Cluster::with_ready_machines();
    cluster.succeeds(&["keyspace", "create", "late", "--machine", "map"]);
    cluster.demand_agreement(GroupId::new(4));
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.nodes[2].start();
    cluster.succeeds(&["recover", "apply", "--all", "--lost", "1,2", "--yes"]);
    cluster.succeeds(&["kv", "put", "late", "key", "value"]);
}

#[test]
fn health_names_endpoints_that_were_recovered_apart_or_have_missed_a_recovery() {
    let mut cluster = Cluster::with_groups(1);
    cluster.demand_agreement(GroupId::SYSTEM);
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    for (place, lost) in [(0, "2,3"), (1, "1,3")] {
        cluster.nodes[place].start();
        cluster.succeeds(&["recover", "apply", "--all", "--lost", lost, "--yes"]);
        cluster.nodes[place].kill();
        cluster.nodes[place].change_port();
    }
    let demand = |cluster: &Cluster, words: &str| {
        let health = cluster.operator(&["health"]);
        let said = String::from_utf8_lossy(&health.stdout);
        assert!(said.contains(words), "{health:?}");
    };
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    demand(&cluster, "recovered twice");
    cluster.nodes[1].kill();
    cluster.nodes[2].start();
    demand(&cluster, "has missed a recovery");
}

#[test]
fn a_group_that_does_not_exist_is_named_as_the_cause() {
    let cluster = Cluster::with_groups(1);
    for verb in [["recover", "plan", "99"], ["group", "skip", "99"]] {
        let said = cluster.operator(&verb).stderr;
        assert!(
            String::from_utf8_lossy(&said).contains("no such group"),
            "{verb:?}"
        );
    }
}

fn through(endpoint: &str, arguments: &[&str]) -> std::process::Output {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_margay"));
    let command = command.args(["-e", endpoint, "--timeout", "20s"]);
    command.args(arguments).output().expect("it starts")
}

/// Five nodes, of which three are lost: all replicas of some groups, and a majority of group 0.
#[test]
fn one_command_through_one_endpoint_recovers_five_nodes_and_the_lost_ones_end() {
    let mut cluster = Cluster::blank(5);
    let all = cluster.endpoints();
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &all.join(",")]);
    let create = "keyspace create kv --machine map --groups 5 --spread";
    cluster.succeeds(&create.split(' ').collect::<Vec<_>>());
    cluster.succeeds(&["health", "--wait"]);
    let keys: Vec<String> = (0..20).map(|key| format!("key-{key}")).collect();
    for key in &keys {
        cluster.succeeds(&["kv", "put", "kv", key, "here"]);
    }
    let timeout = Duration::from_secs(20);
    let map = margay_client::operator::map(&all, timeout).unwrap();
    let lost = &map.group(GroupId::new(1)).unwrap().members;
    let is_lost = |place: &usize| lost.iter().any(|it| it.number() as usize == place + 1);
    let (lost, survivors): (Vec<usize>, Vec<usize>) = (0..5).partition(is_lost);
    lost.iter().for_each(|place| cluster.nodes[*place].kill());
    let named: Vec<&str> = lost.iter().map(|place| all[*place].as_str()).collect();
    let (named, endpoint) = (named.join(","), &all[survivors[0]]);
    let through_one = |arguments: &[&str]| through(endpoint, arguments);
    eventually("the nodes have given up their leaders", || {
        let plan = through_one(&["recover", "plan", "-o", "json"]);
        let plan: serde_json::Value = serde_json::from_slice(&plan.stdout).unwrap_or_default();
        let members = map.groups.iter().map(|it| &it.members);
        let left = |it: &&Vec<_>| {
            it.iter()
                .filter(|node: &&NodeId| survivors.contains(&(node.number() as usize - 1)))
                .count()
        };
        let stuck = members.filter(|it| left(it) * 2 <= it.len()).count();
        (plan["groups"].as_array().map(Vec::len) == Some(stuck)).ok_or(plan)
    });
    let apply = ["recover", "apply", "--all", "--empty", "--lost", &named];
    let preview = through_one(&apply);
    let said = String::from_utf8_lossy(&preview.stderr);
    assert!(
        said.contains(&all[lost[0]]) && said.contains("empty"),
        "{preview:?}"
    );
    let unknown = through_one(&[&apply[..], &["--lost", "9", "--yes"]].concat());
    assert!(
        String::from_utf8_lossy(&unknown.stderr).contains("no such node"),
        "{unknown:?}"
    );
    let partly = through_one(&["recover", "apply", "--all", "--lost", &named, "--yes"]);
    let said = String::from_utf8_lossy(&partly.stderr);
    assert!(
        partly.status.code() == Some(5) && said.contains("--empty"),
        "{partly:?}"
    );
    for _ in 0..2 {
        let done = through_one(&[&apply[..], &["--yes"]].concat());
        assert!(done.status.success(), "{done:?}");
    }
    let read = |key: &String| {
        let read = through_one(&["kv", "get", "kv", key]);
        assert_matches!(read.status.code(), Some(0 | 10), "{read:?}");
        read.status.code()
    };
    let codes: Vec<_> = keys.iter().map(read).collect();
    assert!(
        codes.contains(&Some(0)) && codes.contains(&Some(10)),
        "{codes:?}"
    );
    for place in lost {
        cluster.nodes[place].spawn();
        assert_eq!(cluster.nodes[place].wait().code(), Some(20));
    }
}

/// The first run recovers only group 0. Its sole voter then restarts, and gives no map while it listens. Only that map
/// names the group of which no replica is left.
#[test]
fn a_recovery_misses_no_group_while_its_survivor_listens() {
    let mut cluster = Cluster::with_groups(1);
    let create = "keyspace create single --machine map --replicas 1";
    cluster.succeeds(&Vec::from_iter(create.split(' ')));
    cluster.succeeds(&["health", "--wait"]);
    let holder = cluster.leader(GroupId::new(2));
    let (lost, survivor) = ([holder, (holder + 1) % 3], (holder + 2) % 3);
    let named = lost
        .map(|it| cluster.nodes[it].number().to_string())
        .join(",");
    lost.iter().for_each(|it| cluster.nodes[*it].kill());
    let apply = ["recover", "apply", "--lost", &named, "--yes"];
    eventually("group 0 is recovered", || {
        let done = cluster.operator(&[&apply[..], &["0", "--lose-writes"]].concat());
        let is_done = done.stdout.starts_with(b"group 0 continues");
        is_done.ok_or(done)
    });
    cluster.nodes[survivor].kill();
    cluster.nodes[survivor].start();
    demand_logged(&cluster.nodes[survivor], "M230");
    eventually("the command succeeds", || {
        let done = cluster.operator_within(&[&apply[..], &["--all", "--empty"]].concat(), "3s");
        done.status.success().ok_or(done)
    });
    cluster.succeeds(&["kv", "put", "single", "key", "value"]);
}
