//! Clients that were written for the releases.

use crate::harness::{Cluster, Version};

/// Those of the first release; each has another driver.
const CLIENTS: [&str; 2] = ["released-blocking", "released-driven"];

/// Runs the clients of the first release, as one version built them, and demands that all is well.
pub(crate) fn demand_clients(of: Version, cluster: &Cluster) {
    for client in CLIENTS {
        of.demand_client(client, &cluster.endpoints());
    }
}

/// Makes the keyspaces of the program with events, unless they are there. Each has a group on each of two shards.
pub(crate) fn create_keyspaces_with_events(by: Version, cluster: &Cluster) {
    if cluster
        .succeeds(by, &["keyspace", "list"])
        .contains("alarms")
    {
        return;
    }
    for (name, machine) in [("alarms", "alarms"), ("locks", "lock"), ("spread", "map")] {
        let create = ["keyspace", "create", name, "--machine", machine];
        cluster.succeeds(by, &[&create[..], &["--groups", "2", "--spread"]].concat());
    }
    cluster.demand_health(by);
}

/// Runs the client that needs events and timers, and demands that all is well.
pub(crate) fn demand_short_client(of: Version, cluster: &Cluster) {
    create_keyspaces_with_events(of, cluster);
    of.demand_client("released-short", &cluster.endpoints());
}

#[test]
fn the_programs_of_all_releases_are_built_and_work_today() {
    let cluster = Cluster::form(&[Version::Today; 3]);
    demand_clients(Version::Today, &cluster);
    demand_short_client(Version::Today, &cluster);
    cluster.demand_agreement();
}
