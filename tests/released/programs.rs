//! Clients that were written for the releases.

use crate::harness::{Cluster, Version, demand_done};

/// Those of the first release; each has another driver.
const CLIENTS: [&str; 2] = ["released-blocking", "released-driven"];

/// Runs the clients of the first release, as one version built them, and demands that all is well.
pub(crate) fn demand_clients(of: Version, cluster: &Cluster) {
    for client in CLIENTS {
        of.demand_client(client, &cluster.endpoints());
    }
}

/// A keyspace that a program needs: its name, its machine, and more words for `keyspace create`.
type Needed = (&'static str, &'static str, &'static [&'static str]);

/// A group on each of two shards.
const SPREAD: &[&str] = &["--groups", "2", "--spread"];

pub(crate) const KEYSPACES_OF_WORKERS: [Needed; 5] = [
    ("store", "kv", &[]),
    ("work", "work", &[]),
    ("notes", "notes", &[]),
    ("locks", "lock", SPREAD),
    ("spread", "map", SPREAD),
];

pub(crate) const KEYSPACES_OF_TALLY: [Needed; 3] = [
    ("store", "kv", &[]),
    ("work", "work", &[]),
    ("tally", "tally", &["--options", "sum_max=10"]),
];

pub(crate) const KEYSPACES_OF_ATTENDANT: [Needed; 2] =
    [("store", "kv", &[]), ("mutexes", "lock", &[])];

/// Makes those of these keyspaces that are not there.
pub(crate) fn create_keyspaces(by: Version, cluster: &Cluster, needed: &[Needed]) {
    let listed = cluster.succeeds(by, &["keyspace", "list"]);
    let is_there = |name| {
        listed
            .lines()
            .any(|it| it.split_whitespace().next() == Some(name))
    };
    for (name, machine, more) in needed.iter().filter(|it| !is_there(it.0)) {
        let create = ["keyspace", "create", name, "--machine", machine];
        cluster.succeeds(by, &[&create, *more].concat());
    }
    cluster.demand_health(by);
}

/// Makes the keyspaces of the program with events, unless they are there.
pub(crate) fn create_keyspaces_with_events(by: Version, cluster: &Cluster) {
    let needed = [
        ("alarms", "alarms", SPREAD),
        ("locks", "lock", SPREAD),
        ("spread", "map", SPREAD),
    ];
    create_keyspaces(by, cluster, &needed);
}

/// Runs the client that needs queues, `kv` and kept entries, and demands that all is well.
pub(crate) fn demand_workers(of: Version, cluster: &Cluster) {
    create_keyspaces(of, cluster, &KEYSPACES_OF_WORKERS);
    of.demand_client("released-workers", &cluster.endpoints());
}

/// Runs the client that needs events and timers, and demands that all is well.
pub(crate) fn demand_short_client(of: Version, cluster: &Cluster) {
    create_keyspaces_with_events(of, cluster);
    of.demand_client("released-short", &cluster.endpoints());
}

/// Runs the client that needs users of `kv` and idempotency keys, and demands that all is well. Once for each cluster.
pub(crate) fn demand_tally_client(of: Version, cluster: &Cluster) {
    create_keyspaces(of, cluster, &KEYSPACES_OF_TALLY);
    let mut client = of.margay(&["client", &cluster.endpoints().join(",")]);
    demand_done("the client", &client.output().expect("it was built"));
}

/// Runs the client that needs version 4 of `kv` and version 2 of `lock`, and demands that all is well.
pub(crate) fn demand_attendant(of: Version, cluster: &Cluster) {
    create_keyspaces(of, cluster, &KEYSPACES_OF_ATTENDANT);
    let mut client = of.margay(&["attendant", &cluster.endpoints().join(",")]);
    demand_done("the attendant", &client.output().expect("it was built"));
}

#[test]
fn the_programs_of_all_releases_are_built_and_work_today() {
    let cluster = Cluster::form(&[Version::Today; 3]);
    demand_clients(Version::Today, &cluster);
    demand_short_client(Version::Today, &cluster);
    demand_workers(Version::Today, &cluster);
    demand_tally_client(Version::Today, &cluster);
    demand_attendant(Version::Today, &cluster);
    cluster.demand_agreement();
}
