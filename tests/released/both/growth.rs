//! A cluster that a release has formed gets more nodes, and the programs of that release go on working with it.

use crate::directories::{COMMANDS, manifest_formats};
use crate::harness::{Cluster, Load, Shape, Version};
use crate::programs::demand_clients;
use margay::storage::node_manifest::FORMAT;
use margay_client::operator::{self};
use margay_types::NodeId;
use std::time::Duration;

/// The format of each node's own manifest.
fn node_formats(cluster: &Cluster) -> Vec<u16> {
    manifest_formats(cluster).into_iter().step_by(4).collect()
}

#[test]
fn a_released_cluster_is_upgraded_under_load_finalized_and_grown() {
    let Some([released, today]) = Version::both() else {
        return;
    };
    let mut cluster = Cluster::form(&[released; 3]);
    let old_formats = node_formats(&cluster);
    let mut load = Load::start(&cluster, Shape::default());
    for at in 0..3 {
        cluster.nodes[at].stop();
        cluster.nodes[at].start(today);
        load.advance(COMMANDS);
        load.hold(|| cluster.demand_health(released));
    }
    let fourth = cluster.add_node(today);
    assert_eq!(node_formats(&cluster)[..3], old_formats);

    cluster.succeeds(today, &["upgrade", "finalize", "--yes"]);
    cluster.succeeds(today, &["node", "join", &fourth]);
    cluster.succeeds(today, &["group", "rebalance", "--apply"]);
    load.advance(COMMANDS);
    load.finish();
    assert_eq!(node_formats(&cluster), [FORMAT; 4]);
    let map = operator::map(std::slice::from_ref(&fourth), Duration::from_secs(30))
        .expect("it is a member");
    let mut groups = map.groups.iter().skip(1);
    assert!(
        groups.any(|it| it.members.contains(&NodeId::new(4))),
        "{map:?}"
    );

    cluster.demand_health(released);
    assert!(cluster.succeeds(released, &["status"]).contains(&fourth));
    let create = [
        "keyspace",
        "create",
        "later",
        "--machine",
        "map",
        "--groups",
        "4",
    ];
    cluster.succeeds(released, &create);
    cluster.demand_health(released);
    demand_clients(released, &cluster);
    cluster.demand_agreement();
}
