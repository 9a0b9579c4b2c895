//! Where a client may read, and which tokens it takes.

use crate::harness::{Cluster, Node, PATIENCE, eventually, now, replica};
use margay_client::operator;
use margay_client::resources::map::{Get, Map, Put, Reach, Watch};
use margay_client::sync::{Client, Session};
use margay_client::{ClientError, Options, QueryLevel, ReadAt, Token, TokenError};
use margay_types::{GroupId, Index};
use margay_wire::admin::ReplicaRole;
use std::time::Duration;

const GROUP: GroupId = GroupId::new(2);
const KEY: &[u8] = b"key";

fn connect(cluster: &Cluster) -> Client {
    let options = Options {
        session_timeout_ms: 300_000,
        ..Options::default()
    };
    Client::connect_with(&cluster.endpoints().join(","), options, PATIENCE).expect("it runs")
}

/// Returns the version.
fn put(session: &Session<Map>) -> u64 {
    let (key, value) = (KEY, b"value");
    let written = session.call(&Put { key, value }).expect("an output");
    written.expect("there is room").version
}

fn version(session: &Session<Map>, level: QueryLevel) -> Option<u64> {
    let answer = session.ask(&Get { key: KEY }, level).expect("an answer");
    answer.value().expect("it decodes").map(|it| it.version)
}

fn requests(node: &Node) -> u64 {
    node.status().expect("it runs").shards[0].requests
}

#[test]
fn a_passive_replica_serves_reads_and_events_and_a_node_without_one_is_refused() {
    const ROUNDS: u64 = 20;
    let cluster = Cluster::with_groups(1);
    let create = ["keyspace", "create", "kv", "--machine", "map"];
    cluster.succeeds(&[&create[..], &["--replicas", "1"]].concat());
    cluster.succeeds(&["keyspace", "alter", "kv", "--passive", "1"]);
    let node_with = |role| {
        eventually("a node in this role", || {
            let mut nodes = cluster.nodes.iter();
            let found = nodes.find(|it| replica(it, GROUP).ok().map(|it| it.role) == role);
            found.ok_or(role)
        })
    };
    let (passive, empty) = (node_with(Some(ReplicaRole::Passive)), node_with(None));
    let client = connect(&cluster);
    let at = |node| client.read_at(ReadAt::Node(node)).session::<Map>("kv");
    let open = || at(passive.number())?.open();
    let session = eventually("the map has the passive replica", open);
    let (key, reach) = (KEY, Reach::Key);
    let (_, mut events) = session.call_and_listen(&Watch { key, reach }).unwrap();
    let leader = node_with(Some(ReplicaRole::Leader));
    eventually("the leader gets the writes, and no reads", || {
        let before = requests(leader);
        for _ in 0..ROUNDS {
            let written = put(&session);
            assert_eq!(events.next_within(PATIENCE).unwrap().version(), written);
            for level in [QueryLevel::Sequential, QueryLevel::Linearizable].repeat(2) {
                assert_eq!(version(&session, level), Some(written));
            }
        }
        // An event may cost it a receipt.
        let asked = requests(leader) - before;
        (asked < 3 * ROUNDS).ok_or(asked)
    });
    // A listener outlives its replica.
    passive.pause();
    let written = put(&session);
    assert_eq!(events.next_within(PATIENCE).unwrap().version(), written);
    assert_eq!(version(&session, QueryLevel::Sequential), Some(written));
    passive.resume();
    let (nowhere, get) = (at(empty.number()).unwrap(), Get { key });
    for error in [
        nowhere.open().err(),
        nowhere.ask(&get, QueryLevel::Causal).err(),
        nowhere.read(&get, QueryLevel::Causal).err(),
    ] {
        let is_named = |it: &ClientError| it.to_string().contains("has no replica");
        assert!(error.as_ref().is_some_and(is_named), "{error:?}");
    }
}

#[test]
fn reads_for_followers_without_a_session_spare_a_new_leader() {
    const READS: u64 = 20;
    let cluster = Cluster::with_ready_machines();
    let client = connect(&cluster).read_at(ReadAt::Follower);
    let kv = client.session::<Map>("kv").unwrap();
    // A client gets a new map by itself after this time.
    let end = now() + Duration::from_secs(30);
    let read = || kv.read(&Get { key: KEY }, QueryLevel::Causal).map(drop);
    let next = &cluster.nodes[(cluster.leader(GROUP) + 1) % cluster.nodes.len()];
    eventually("the hand-over", || {
        let to = next.number().to_string();
        let output = cluster.operator(&["group", "transfer", "2", "--to", &to]);
        output.status.success().ok_or(output)
    });
    cluster.demand_agreement(GROUP);
    eventually("the leader is spared", || {
        assert!(now() < end);
        let before = requests(next);
        (0..READS).for_each(|_| read().unwrap());
        let asked = requests(next) - before;
        (asked < READS / 4).ok_or(asked)
    });
}

fn token_of(cluster: &Cluster, keyspace: &str) -> Token {
    let session = connect(cluster).session(keyspace).expect("it was created");
    put(&session);
    session.token().expect("a token")
}

#[test]
fn a_token_that_is_not_of_this_history_is_refused_by_name_and_blocks_no_read() {
    let mut cluster = Cluster::with_ready_machines();
    cluster.succeeds(&["keyspace", "create", "brief", "--machine", "map"]);
    let (token, client) = (token_of(&cluster, "kv"), connect(&cluster));
    let text = token.to_string();
    assert!(text[..text.len() - 1].parse::<Token>().is_err());
    let changed = |group, ahead| {
        let mut position = token.positions()[0];
        position.group = group;
        position.index = Index::new(position.index.number() + ahead);
        Token::new(token.cluster(), vec![position])
    };
    let other = Cluster::with_groups_on(1, &[1]);
    other.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    let of_deleted = token_of(&cluster, "brief");
    cluster.succeeds(&["keyspace", "delete", "brief", "--yes"]);
    let (unborn, locks) = (GroupId::new(99), GroupId::new(3));
    // The answer does not wait for the end of the caller's time.
    let end = now() + PATIENCE;
    for (bad, why) in [
        (token_of(&other, "kv"), TokenError::OtherCluster),
        (of_deleted.clone(), TokenError::Deleted(GroupId::new(4))),
        (changed(GROUP, 1_000_000), TokenError::Future(GROUP)),
        (changed(unborn, 0), TokenError::NoGroup(unborn)),
        (changed(locks, 0), TokenError::OtherHistory(locks)),
    ] {
        assert_eq!(client.at_least(&bad), Err(why));
    }
    assert!(now() < end);
    let deleted = Err(TokenError::NoGroup(GroupId::new(4)));
    assert_eq!(
        connect(&cluster).at_least(&of_deleted),
        deleted,
        "it has never seen that group"
    );
    let mixed = [token.positions(), of_deleted.positions()].concat();
    let mixed = Token::new(token.cluster(), mixed);
    for taker in [&client, &connect(&cluster)] {
        assert_eq!(taker.at_least(&mixed), Ok(()), "one of its groups is left");
        assert!(taker.token().is_ok());
    }
    cluster.succeeds(&["keyspace", "create", "new", "--machine", "map"]);
    assert_eq!(client.at_least(&token_of(&cluster, "new")), Ok(()));
    assert_eq!(client.at_least(&text.parse().unwrap()), Ok(()));
    let kv = client.session("kv").unwrap();
    assert!(version(&kv, QueryLevel::Causal).is_some());
    cluster.demand_agreement(GROUP);
    cluster.nodes[..2].iter_mut().for_each(|node| node.kill());
    cluster.succeeds(&["recover", "apply", "--all", "--lost", "1,2", "--yes"]);
    let recovered = Err(TokenError::OtherHistory(GROUP));
    assert_eq!(connect(&cluster).at_least(&token), recovered);
    // This one knows the earlier history, until it meets the new one.
    eventually("a new session", || {
        kv.ask(&Get { key: KEY }, QueryLevel::Causal)
    });
    assert_eq!(client.at_least(&token), recovered);
    assert_eq!(client.at_least(&token_of(&cluster, "kv")), Ok(()));
}

#[test]
fn after_a_forced_recovery_a_token_covers_reads_without_a_session() {
    let mut cluster = Cluster::with_ready_machines();
    cluster.demand_agreement(GROUP);
    cluster.nodes[..2].iter_mut().for_each(|node| node.kill());
    cluster.succeeds(&["recover", "apply", "--all", "--lost", "1,2", "--yes"]);
    // Until the map shows the recovery, a client cannot know that its read came after it.
    eventually("the recovery in the map", || {
        let map = operator::map(&[cluster.nodes[2].address()], PATIENCE).unwrap();
        let is_shown = map.group(GROUP).is_some_and(|it| it.incarnation == 1);
        is_shown.ok_or(map)
    });
    for has_session in [false, true] {
        let reader = connect(&cluster).session::<Map>("kv").unwrap();
        if has_session {
            put(&reader);
        }
        let written = token_of(&cluster, "kv").positions()[0];
        reader
            .read(&Get { key: KEY }, QueryLevel::Linearizable)
            .unwrap();
        let token = reader.token().unwrap();
        assert_eq!(connect(&cluster).at_least(&token), Ok(()));
        assert!(token.positions()[0].index >= written.index, "{token:?}");
    }
}
