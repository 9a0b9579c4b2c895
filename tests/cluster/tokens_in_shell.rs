//! Tokens, levels and the choice of a replica, as a shell uses them.

use crate::harness::{Cluster, Verb};
use margay_types::{ClusterId, GroupId, Index};
use margay_wire::client::{Position, Token};

const KV: GroupId = GroupId::new(2);

fn demand_refusal(cluster: &Cluster, words: &[&str], exit: i32, told: &[&str]) {
    let run = cluster.operator(words);
    let said = String::from_utf8_lossy(&run.stderr);
    assert_eq!(run.status.code(), Some(exit), "{words:?}: {run:?}");
    assert!(told.iter().all(|it| said.contains(it)), "{words:?}: {said}");
    assert!(run.stdout.is_empty(), "{words:?}: {run:?}");
}

#[test]
fn a_write_is_seen_at_any_replica_and_level_with_its_token() {
    let cluster = Cluster::with_ready_machines();
    let follower = &cluster.nodes[(cluster.leader(KV) + 1) % 3];
    let (number, address) = (follower.number().to_string(), follower.address());
    let watch = Verb::start(
        &cluster,
        &[
            "kv", "watch", "kv", "k", "--from", &number, "--level", "causal",
        ],
    );
    watch.says("watching");
    for (from, level) in [
        ("leader", "bounded"),
        ("follower", "causal"),
        ("nearest", "sequential"),
        (&number, "sequential"),
        (&address, "linearizable"),
    ] {
        let token = cluster.succeeds(&["kv", "put", "kv", "k", from, "--print-token"]);
        let options = ["--from", from, "--level", level, "--at-least", &token];
        assert_eq!(
            cluster.succeeds(&[&["kv", "get", "kv", "k"], &options[..]].concat()),
            from
        );
        assert!(
            cluster
                .succeeds(&[&["kv", "list", "kv"], &options[..]].concat())
                .contains(from)
        );
    }
    watch.says(&format!("put\tk\t{address}"));
    let token = cluster.succeeds(&["kv", "delete", "kv", "k", "--print-token"]);
    let get = [
        "kv",
        "get",
        "kv",
        "k",
        "--from",
        &number,
        "--max-staleness",
        "1m",
        "--at-least",
        &token,
    ];
    demand_refusal(&cluster, &get, 10, &["no value"]);

    // Without a quorum only the options can make a read succeed.
    cluster.succeeds(&["kv", "put", "kv", "k", "last"]);
    cluster.demand_agreement(KV);
    let others = || {
        cluster
            .nodes
            .iter()
            .filter(|node| node.address() != address)
    };
    others().for_each(|node| node.pause());
    let read = |options: &[&str], timeout| {
        let mut get =
            crate::harness::margay(&["-e", &address, "--timeout", timeout, "kv", "get", "kv", "k"]);
        get.args(["--from", &number])
            .args(options)
            .output()
            .expect("it was built")
    };
    let (weak, fresh) = (
        read(&["--level", "causal"], "30s"),
        read(&["--max-staleness", "1ms"], "1s"),
    );
    others().for_each(|node| node.resume());
    assert_eq!(weak.stdout, b"last", "{weak:?}");
    assert_eq!(fresh.status.code(), Some(4), "{fresh:?}");
}

#[test]
fn a_bad_token_and_a_node_without_a_replica_are_refused_by_name() {
    let cluster = Cluster::with_ready_machines();
    let text = cluster.succeeds(&["kv", "put", "kv", "k", "v", "--print-token"]);
    let token: Token = text.parse().expect("nothing else is printed");
    let changed = |cluster: ClusterId, change: fn(&mut Position)| {
        let mut positions = token.positions().to_vec();
        positions.iter_mut().for_each(change);
        Token::new(cluster, positions).to_string()
    };
    for (token, told) in [
        (text[..text.len() - 12].to_owned(), "cut off"),
        (changed(ClusterId::new([7; 16]), |_| {}), "another cluster"),
        (
            changed(token.cluster(), |it| it.recovery += 1),
            "another history",
        ),
        (
            changed(token.cluster(), |it| it.index = Index::new(1 << 40)),
            "future",
        ),
    ] {
        let get = ["kv", "get", "kv", "k", "--at-least", &token];
        demand_refusal(&cluster, &get, 5, &["M156", told]);
    }

    cluster.succeeds(&[
        "keyspace",
        "create",
        "one",
        "--machine",
        "map",
        "--replicas",
        "1",
    ]);
    cluster.demand_agreement(GroupId::SYSTEM);
    let has_none = |node| crate::harness::replica(node, GroupId::new(4)).is_err();
    cluster.succeeds(&["kv", "put", "one", "k", "v"]);
    let other = cluster.nodes.iter().find(|node| has_none(node));
    let other = other.expect("one of three has it").address();
    for verb in [
        &["kv", "get", "one", "k"][..],
        &["kv", "list", "one"],
        &["kv", "watch", "one", "k"],
    ] {
        let with = |options: &[&'static str]| [verb, options].concat();
        demand_refusal(
            &cluster,
            &[verb, &["--from", &other]].concat(),
            5,
            &["M157", &other],
        );
        demand_refusal(
            &cluster,
            &with(&["--from", "99"]),
            3,
            &["M123", "no such node"],
        );
        demand_refusal(
            &cluster,
            &with(&["--from", "follower", "--level", "bounded"]),
            2,
            &["lease"],
        );
    }
}
