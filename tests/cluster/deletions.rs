//! A keyspace is deleted while a node is away.

use crate::harness::{Cluster, Verb, eventually, margay};
use margay_client::operator::{Deadline, ask};
use margay_types::GroupId;
use margay_wire::admin::GroupSeal;
use std::net::TcpListener;
use std::time::Duration;

/// Look at the numbers of replicas: each group lives on another shard of each node, and all shards must follow.
#[test]
fn a_deleted_keyspace_is_gone_on_every_shard_whoever_was_away() {
    let mut cluster = Cluster::with_groups_on(5, &[2, 3, 2]);
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[1].kill();
    let deleted = cluster.succeeds(&["keyspace", "delete", "bench", "--yes"]);
    let pending = format!("({}) has not removed", cluster.nodes[1].address());
    assert!(deleted.contains(&pending), "{deleted}");
    cluster.nodes[1].start();
    let alone = "HEALTHY  3 nodes, 1 group";
    let healthy = cluster.succeeds(&["health", "--wait"]);
    assert_eq!(healthy.trim_end(), alone);
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    let healthy = cluster.succeeds(&["health", "--wait"]);
    assert_eq!(healthy.trim_end(), alone);
    let nodes = cluster.succeeds(&["node", "list", "-o", "json"]);
    let nodes: serde_json::Value = serde_json::from_str(&nodes).expect("JSON");
    for node in nodes["nodes"].as_array().expect("a list") {
        assert_eq!(node["replicas"], 1, "{node}");
    }
    let create = ["keyspace", "create", "bench", "--machine", "bench"];
    cluster.succeeds(&create);
    cluster.succeeds(&["health", "--wait"]);
    assert_eq!(cluster.groups()[0].number(), 6);
    cluster.finish();
}

/// Both commands find the keyspace, and then wait for the paused node. One of them is then told that the keyspace is
/// gone, like a command that repeats its request after a lost answer. It must not report that nothing was deleted.
#[test]
fn a_keyspace_that_goes_during_the_command_is_reported_as_deleted() {
    let cluster = Cluster::with_groups(1);
    cluster.succeeds(&["health", "--wait"]);
    let follower = (cluster.leader(GroupId::SYSTEM) + 1) % 3;
    cluster.nodes[follower].pause();
    let delete = ["keyspace", "delete", "bench", "--yes", "-qo", "json"];
    for mut verb in [(); 2].map(|()| Verb::start(&cluster, &delete)) {
        verb.demand_exit(0);
        let report: serde_json::Value = serde_json::from_str(&verb.printed()).expect("JSON");
        assert_eq!(report["deleted"], true, "{report}");
    }
}

/// The node that is away has the only replica of one group. For all that the command knows, it still serves clients.
#[test]
fn a_deletion_needs_the_quorum_of_each_group_and_can_be_repeated_after_an_interruption() {
    let mut cluster = Cluster::with_ready_machines();
    let printed = |cluster: &Cluster, words: &[&str]| {
        let output = cluster.operator(words);
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.code(), text)
    };

    // The command was interrupted after it had sealed the group of `kv`.
    cluster.succeeds(&["kv", "put", "kv", "key", "old"]);
    let seal = GroupSeal {
        group: GroupId::new(2),
    };
    eventually("the group is sealed", || {
        let leader = cluster.nodes[cluster.leader(seal.group)].address();
        let answer = ask(&leader, &seal, Deadline::after(Duration::from_secs(5)));
        matches!(answer, Ok(true)).ok_or(answer)
    });
    let (code, text) = printed(&cluster, &["kv", "get", "kv", "key"]);
    assert!(code == Some(5) && text.contains("deleted"), "{text}");
    let (_, text) = printed(&cluster, &["health"]);
    assert!(text.contains("M234"), "{text}");
    cluster.succeeds(&["keyspace", "delete", "kv", "--yes"]);

    let create = ["keyspace", "create", "single", "--machine", "map"];
    cluster.succeeds(&[&create[..], &["--groups", "3", "--replicas", "1"]].concat());
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[2].kill();
    let delete = ["keyspace", "delete", "single", "--yes"];
    let (code, text) = printed(&cluster, &delete);
    assert!(
        code == Some(5) && text.contains("--without-quorum"),
        "{text}"
    );
    cluster.nodes[2].start();
    cluster.succeeds(&["health", "--wait"]);
    cluster.nodes[2].kill();
    cluster.succeeds(&[&delete[..], &["--without-quorum"]].concat());
    assert!(!cluster.has_keyspace("single"));
}

/// The last step of the command's survey is to ask an endpoint that is no member. The test plays that endpoint, and
/// then pauses the node with the keyspace's only replica, which can neither seal its group nor remove it.
#[test]
fn a_deletion_fails_if_an_unsealed_group_goes_out_of_reach_during_the_command() {
    let cluster = Cluster::with_groups(1);
    let create = ["keyspace", "create", "single", "--machine", "map"];
    cluster.succeeds(&[&create[..], &["--replicas", "1"]].concat());
    cluster.succeeds(&["health", "--wait"]);
    let holder = cluster.leader(GroupId::new(2));
    let stranger = TcpListener::bind("127.0.0.1:0").unwrap();
    stranger.set_nonblocking(true).unwrap();
    let member = cluster.nodes[(holder + 1) % 3].address();
    let endpoints = format!("{member},{}", stranger.local_addr().unwrap());
    let run = |options: &[&str], pause_at: usize| {
        let mut delete = margay(&["-e", &endpoints, "--timeout", "10s", "keyspace", "delete"]);
        delete.arg("single").args(options);
        let (delete, mut count) = (Verb::of(&cluster, delete), 0);
        let status = eventually("the command ends", || {
            if let Ok(_connection) = stranger.accept() {
                count += 1;
                if count == pause_at {
                    cluster.nodes[holder].pause();
                }
            }
            delete.ended().ok_or(count)
        });
        (status.code(), delete.printed(), count)
    };
    // Without --yes, the command ends after its survey.
    let (_, _, count) = run(&[], 0);
    let (code, said, _) = run(&["--yes"], count);
    assert!(code == Some(4) && said.contains("M234"), "{count}: {said}");
    cluster.nodes[holder].resume();
    cluster.succeeds(&["health", "--wait"]);
    assert!(!cluster.has_keyspace("single"));
}
