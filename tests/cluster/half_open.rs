//! A machine that vanishes without a word: whoever was connected to it notices in a bounded time, and goes on.
//!
//! Nobody sends an end of a connection here, and nobody a reset: the wire is cut, and both kernels hold on to what they
//! have until their own limits.

use crate::harness::{
    Cluster, Load, Node, PATIENCE, RawClient, Shape, Wire, after, demand_printed, eventually, now,
    replica,
};
use margay_types::{ClientId, NodeId, ShardId};
use std::fs;

/// Sockets that the process of a node has open.
fn sockets(node: &Node) -> usize {
    let names = fs::read_dir(format!("/proc/{}/fd", node.process().id())).expect("it runs");
    let targets = names.filter_map(|name| fs::read_link(name.ok()?.path()).ok());
    targets
        .filter(|target| target.to_string_lossy().starts_with("socket:"))
        .count()
}

/// Look at the node: its client says nothing and is asked nothing, so nothing but probes of the kernel tells.
#[test]
fn a_client_whose_machine_vanished_loses_its_place() {
    let Some(wire) = Wire::lay() else { return };
    let cluster = Cluster::blank(0);
    let mut node = cluster.stranger_at("n1", wire.there());
    node.start_through(wire.inside());
    // Nobody asks it anything before, who would be counted.
    node.spawn();
    demand_printed(&node, &["listening"]);
    let before = sockets(&node);
    let client = ClientId::new(*b"to be forgotten ");
    let (_client, _hello) = RawClient::connect(&node, client, ShardId::FIRST);
    assert_eq!(sockets(&node), before + 1);
    wire.cut();
    demand_printed(&node, &["M409", &wire.here().to_string()]);
    eventually("the end of a half-open connection", || {
        let open = sockets(&node);
        (open == before).ok_or(open)
    });
    wire.mend();
    assert!(node.stop().success());
}

/// A cluster whose last node is at the other end of the wire, and leads the group: others that lead are killed, and
/// come back.
fn cluster_over(wire: &Wire) -> Cluster {
    let mut cluster = Cluster::over(wire, &wire.inside());
    cluster.form(1, &cluster.endpoints());
    let group = cluster.groups()[0];
    let end = now() + PATIENCE;
    loop {
        let leader = cluster.leader(group);
        if leader == 2 {
            // Whoever was started last is connected to it, too: only then is there something to be half-open. Health
            // does not tell: a member that was gone for a second is not missed yet.
            eventually("a leader whom every node hears", || {
                let named = cluster.nodes.iter();
                let named = named.map(|node| Ok(replica(node, group)?.leader));
                let named: Vec<Option<NodeId>> = named.collect::<Result<_, String>>()?;
                let is_one = named[0].is_some() && named.iter().all(|leader| *leader == named[0]);
                is_one.ok_or(format!("{named:?}"))
            });
            return cluster;
        }
        assert!(now() < end, "the last node never leads");
        cluster.nodes[leader].kill();
        cluster.leader_among(group, |at| at != leader);
        cluster.nodes[leader].start();
    }
}

/// Look at the load, whose connections to a leader are half-open, and at the lines of both sides: each gives the other
/// one up, and they find each other again.
#[test]
fn a_node_whose_machine_vanished_is_given_up_by_peers_and_clients_and_found_again() {
    let Some(wire) = Wire::lay() else { return };
    let cluster = cluster_over(&wire);
    let group = cluster.groups()[0];
    let mut load = Load::start(&cluster, Shape::default());
    wire.cut();
    assert_ne!(cluster.leader_among(group, |at| at != 2), 2);
    load.advance(300);
    let last = cluster.nodes[2].address();
    for node in &cluster.nodes[..2] {
        demand_printed(node, &["M409", &last]);
    }
    // It loses both connections at about the same time, and prints one such line a second.
    demand_printed(&cluster.nodes[2], &["M409", "peer"]);
    wire.mend();
    load.advance(300);
    load.finish();
    cluster.finish();
}

/// The kernel of a stopped process acknowledges what arrives until its buffer is full, so the buffer is small here.
#[test]
fn a_peer_whose_process_stands_still_is_named_as_one_that_does_not_read() {
    let Some(wire) = Wire::lay() else { return };
    let small = "echo 4096 16384 65536 > /proc/sys/net/ipv4/tcp_rmem";
    let inside = [wire.inside(), after(small, "sh")].concat();
    let cluster = Cluster::over(&wire, &inside);
    cluster.form(6, &cluster.endpoints());
    let large = Shape {
        command_bytes: 32 << 10,
        ..Shape::default()
    };
    let mut load = Load::start(&cluster, large);
    load.advance(300);
    // A follower that is behind may have read all that leaders send without an acknowledgement. Then only heartbeats
    // would follow, which do not fill its buffer.
    load.hold(|| {
        for group in cluster.groups() {
            cluster.demand_agreement(group);
        }
        cluster.nodes[2].pause();
    });
    let deaf = format!("peer {}", cluster.nodes[2].address());
    eventually("a line about the node that does not read", || {
        let mut printed = cluster.nodes[..2].iter().map(Node::log);
        let is_named = |line: &str| line.contains("M413") && line.contains(&deaf);
        let is_named = printed.any(|printed| printed.lines().any(is_named));
        is_named.ok_or("nobody names it")
    });
    cluster.nodes[2].resume();
    load.advance(300);
    load.finish();
    cluster.finish();
}
