//! Nodes with several shards, and not all with as many: every group lives on the right one, before and after kills.

use crate::harness::{Cluster, Load, Node, RawClient, Shape, eventually, margay, pass, text};
use margay_types::{ClientId, SequenceNumber, ShardId};
use margay_wire::admin::{ClusterMap, MapFields};
use margay_wire::client::{self, Answer, Attached, KeepAlive, KeepAliveItem};
use std::collections::BTreeSet;
use std::time::Duration;

/// Two nodes alike, and one that is not: every pair of shards that shares a group has a connection.
const SHARDS: [usize; 3] = [2, 3, 2];
const GROUPS: u32 = 5;
const CLIENT: ClientId = ClientId::new([9; 16]);

/// Requests of a node, and how many of them came in through another shard.
fn hops(node: &Node) -> (u64, u64) {
    let status = node.status().expect("it answers");
    let shards = status.shards.iter();
    shards.fold((0, 0), |(requests, hopped), shard| {
        (requests + shard.requests, hopped + shard.hopped_requests)
    })
}

#[test]
fn nodes_with_different_numbers_of_shards_serve_through_kills_and_clients_do_not_hop() {
    let mut cluster = Cluster::with_groups_on(GROUPS, &SHARDS);
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(500);
    for node in &mut cluster.nodes {
        node.kill();
        load.advance(100);
        node.start();
        load.advance(100);
    }
    load.advance(3_000);
    load.finish();
    let (mut requests, mut hopped) = (0, 0);
    for (node, shards) in cluster.nodes.iter().zip(SHARDS) {
        let status = node.status().expect("it answers");
        assert_eq!(status.shards.len(), shards);
        for group in &status.groups {
            let count = u16::try_from(shards).expect("few");
            assert_eq!(group.shard, group.group.shard(count), "{}", node.address());
        }
        let (of_node, of_them_hopped) = hops(node);
        requests += of_node;
        hopped += of_them_hopped;
    }
    // Operators connect without a shard's name, and what they ask counts, too; the load knows the map, whoever leads.
    assert!(hopped * 10 < requests, "{hopped} of {requests} hopped");
    cluster.succeeds(&["health", "--wait"]);
    cluster.finish();
}

/// Each cluster has one node, so that no leader changes.
#[test]
fn a_connection_that_names_no_shard_reaches_all_groups_by_one_hop() {
    for count in [2, 3] {
        let cluster = Cluster::with_groups_on(GROUPS, &[count as usize]);
        let (node, groups) = (&cluster.nodes[0], cluster.groups());
        // Another shard accepts it if the host keeps the first one from running.
        let mut client = eventually("a connection to the first shard", || {
            let (client, hello) = RawClient::connect(node, CLIENT, ShardId::ANY);
            (hello.from_shard == ShardId::FIRST)
                .then_some(client)
                .ok_or(hello.from_shard)
        });
        let sessions: Vec<Attached> = groups.iter().map(|group| client.open(*group)).collect();
        for sequence in 1..=3 {
            for session in &sessions {
                client.append(session, sequence);
            }
        }
        let items = sessions.iter().map(|session| KeepAliveItem {
            attachment: session.attachment,
            acknowledged_below: SequenceNumber::new(4),
            events_received: 0,
        });
        let givers = sessions.iter().map(|it| it.attachment.0 % count);
        let givers: BTreeSet<u32> = givers.collect();
        let nobody_detached = |answer: Answer<'_>| match answer {
            Answer::Done(output) => assert_eq!(client::detached(output).count(), 0),
            Answer::Refused(refusal) => panic!("{refusal:?}"),
        };
        assert_eq!(givers.len(), count as usize, "each shard has a group");
        // Each shard answers for what it gave out.
        client.ask(
            |out, request| KeepAlive::write(out, request, items),
            nobody_detached,
        );
        for _ in 1..givers.len() {
            client.answer(&nobody_detached);
        }
        assert!(hops(node).1 > 0, "hops are counted");
        cluster.finish();
    }
}

#[test]
fn the_well_known_port_hands_a_connection_to_the_shard_that_it_names() {
    let cluster = Cluster::with_groups_on(GROUPS, &SHARDS);
    let node = &cluster.nodes[1];
    for shard in (0..3).map(ShardId::new) {
        let (_client, hello) = RawClient::connect(node, CLIENT, shard);
        assert_eq!((hello.from_shard, hello.refusal), (shard, None));
        assert_eq!(hello.shard_count, 3);
    }
    let (_client, hello) = RawClient::connect(node, CLIENT, ShardId::new(3));
    assert_eq!(hello.refusal, Some(margay_wire::Code::UnknownShard));
    cluster.finish();
}

#[test]
fn a_start_with_another_number_of_shards_is_refused_and_changes_nothing() {
    let mut cluster = Cluster::with_groups_on(GROUPS, &SHARDS);
    cluster.nodes[1].stop();
    for cores in ["anywhere:1", "anywhere:2", "anywhere:4"] {
        let data = text(cluster.nodes[1].data());
        let mut run = margay(&[
            "run",
            "--data",
            data,
            "--cores",
            cores,
            "--set",
            "listen=127.0.0.1:1",
        ]);
        let ended = run.output().expect("the binary was built");
        let printed = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(3), "{printed}");
        assert!(printed.contains("M127"), "{printed}");
        assert!(printed.contains("anywhere:3"), "{printed}");
    }
    cluster.nodes[1].start();
    cluster.finish();
}

#[test]
fn another_shard_gives_a_confirmed_map_while_the_first_answers() {
    let cluster = Cluster::with_groups_on(1, &[2]);
    // By now shard 1 has a copy, which it must not prefer.
    pass(Duration::from_secs(1));
    let (mut client, hello) = RawClient::connect(&cluster.nodes[0], CLIENT, ShardId::new(1));
    let fields = MapFields::of_protocol(hello.protocol_max);
    let read = |answer: Answer<'_>| match answer {
        Answer::Done(output) => ClusterMap::decode(output, fields).expect("it is a map"),
        Answer::Refused(refusal) => panic!("{refusal:?}"),
    };
    eventually("a confirmed map", || {
        let map = client.ask(|out, request| fields.write_request(out, request), read);
        (!map.is_unconfirmed).ok_or(Box::new(map))
    });
}

/// What a command that succeeds says beside its result.
fn notes(cluster: &Cluster, line: &str) -> String {
    let output = cluster.operator(&Vec::from_iter(line.split(' ')));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn bootstrap_warns_of_unequal_numbers_of_shards() {
    for (shards, warns) in [([1, 2, 1], true), ([2, 2, 2], false)] {
        let cluster = Cluster::blank_with_shards(&shards);
        let nodes = cluster.endpoints().join(",");
        let told = notes(&cluster, &format!("bootstrap --name prod --nodes {nodes}"));
        let has = ["nodes have 1 to 2 shards", "idle"].map(|it| told.contains(it));
        assert_eq!(has, [warns; 2], "{told}");
    }
}

#[test]
fn keyspace_create_tells_of_idle_shards_and_its_advice_leaves_none() {
    // As many nodes as shards: members that followed from a group's id would leave a shard of each node empty.
    let cluster = Cluster::with_groups_on(1, &[2, 2]);
    let create = |rest| {
        notes(
            &cluster,
            &format!("keyspace create --machine map --replicas 1 {rest}"),
        )
    };
    let told = create("few");
    assert!(told.contains("can use 1 of 4 shards"), "{told}");
    assert!(told.contains("--groups 16 --spread"), "{told}");
    let told = create("many --groups 16 --spread");
    assert!(!told.contains("shards"), "{told}");
}

#[test]
fn every_shard_leads_its_share_and_the_list_shows_it() {
    let cluster = Cluster::with_groups_on(17, &[2, 2, 2]);
    // A first election that the preferred member loses on a busy host is put right after half a minute.
    crate::harness::eventually("even leaders", || {
        let listed = cluster.succeeds(&["group", "list", "-o", "json"]);
        let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
        let mut led = std::collections::BTreeMap::new();
        for group in listed["groups"].as_array().unwrap() {
            *led.entry((group["leader"].as_u64(), group["shard"].as_u64()))
                .or_insert(0) += 1;
        }
        led.values().eq(&[3; 6]).ok_or(format!("{led:?}"))
    });
}
