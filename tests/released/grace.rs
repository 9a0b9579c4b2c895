//! A cluster of one node, whose `kv` has leases with a grace and a default number of replicas.
//!
//! ```text
//!   a lease with a key ──> backup ──> another lease with a key ──> stopped
//! ```
//!
//! The backup makes checkpoints. So the first lease is in a checkpoint, and the second in the log.

use crate::directories::{GRACE, Written, formats};
use crate::harness::{Cluster, Version, demand_done, eventually, text};
use crate::programs::{KEYSPACES_OF_ATTENDANT, create_keyspaces};
use crate::recorded::Recorded;
use margay_client::QueryLevel::Linearizable;
use margay_client::sync::Client;
use margay_resources::kv::{self, As, Caller, Keys, Kv, Range};
use std::time::Duration;

/// The id of each lease, and its key.
const LEASES: [(i64, &str); 2] = [(1, "early"), (2, "late")];
/// Log time stands still while a cluster is down, so no lease of this length ends in a test.
const TTL_SECONDS: u64 = 3_600;

fn client_of(cluster: &Cluster) -> Client {
    let client = Client::connect(&cluster.endpoints().join(",")).unwrap();
    client.within(Duration::from_secs(60))
}

fn grant(cluster: &Cluster, (id, key): (i64, &str)) {
    let client = client_of(cluster);
    let store = client.session::<Kv>("store").unwrap();
    store.call(&kv::Attend(None)).unwrap();
    let (mut grant, mut put) = (
        kv::Grant::new(TTL_SECONDS),
        kv::Put::new(key.as_bytes(), b"alive"),
    );
    (grant.id, put.lease) = (id, Some(id));
    store
        .call(&As(Caller::Owner, kv::GrantWithGrace(grant)))
        .unwrap()
        .unwrap();
    let revisions = store.call(&kv::PutAs(vec![(Caller::Owner, put)]));
    assert!(revisions.unwrap().unwrap()[0].is_ok());
    client.close().unwrap();
}

/// Lets a server of this version write the directory.
pub(crate) fn make(version: Version) -> Written {
    let mut cluster = GRACE.cluster();
    cluster.nodes[0].format(version);
    cluster.nodes[0].start(version);
    let node = cluster.nodes[0].address();
    cluster.succeeds(version, &["bootstrap", "--name", "old", "--nodes", &node]);
    create_keyspaces(version, &cluster, &KEYSPACES_OF_ATTENDANT);
    grant(&cluster, LEASES[0]);
    let to = cluster.directory().join("backup");
    cluster.succeeds(version, &["backup", "create", "--to", text(&to)]);
    grant(&cluster, LEASES[1]);
    Written::left_by(cluster, &Recorded::default())
}

/// Checks that each key has its lease, and that the leases wait for a door.
pub(crate) fn demand_leases(cluster: &Cluster) {
    let client = client_of(cluster);
    let store = client.session::<Kv>("store").unwrap();
    for (id, key) in LEASES {
        let answer = store
            .ask(&Range::new(Keys::One(key.as_bytes())), Linearizable)
            .unwrap();
        assert_eq!(answer.value().unwrap().unwrap().pairs[0].lease, id);
    }
    let answer = store.ask(&kv::Attendance, Linearizable).unwrap();
    assert!(answer.value().unwrap().unwrap().due_ns.is_some());
}

/// The release did not record that the number of replicas was a default, so the operator must be told to raise it.
#[test]
fn a_store_of_one_released_node_survives_it_after_the_command_that_health_prints() {
    let today = Version::Today;
    let mut cluster = GRACE.open(today, &Written::read(&formats()[5], GRACE.name));
    demand_leases(&cluster);
    cluster.succeeds(today, &["upgrade", "finalize", "--yes"]);
    for _ in 0..2 {
        let node = cluster.add_node(today);
        cluster.succeeds(today, &["node", "join", &node]);
    }
    let warnings = |cluster: &Cluster| {
        let mut health = today.margay(&["health", "--wait", "--timeout", "30s"]);
        let output = health
            .args(["-e", &cluster.endpoints().join(",")])
            .output()
            .unwrap();
        demand_done("health", &output);
        String::from_utf8(output.stderr).unwrap()
    };
    for (name, ..) in KEYSPACES_OF_ATTENDANT {
        let (alter, warnings) = (
            ["keyspace", "alter", name, "--replicas", "3"],
            warnings(&cluster),
        );
        assert!(warnings.contains(&alter.join(" ")), "{warnings}");
        cluster.succeeds(today, &alter);
    }
    eventually("no warning of replicas", || match warnings(&cluster) {
        said if said.contains("M374") => Err(said),
        _ => Ok(()),
    });
    cluster.nodes[0].kill();
    demand_leases(&cluster);
}

/// From 0.1.3 on, the directory records that the number of replicas was a default.
#[test]
fn a_store_of_one_node_of_format_11_grows_by_itself_and_survives_that_node() {
    let today = Version::Today;
    let mut cluster = GRACE.open(today, &Written::read(&formats()[6], GRACE.name));
    demand_leases(&cluster);
    for _ in 0..2 {
        let node = cluster.add_node(today);
        cluster.succeeds(today, &["node", "join", &node]);
    }
    eventually("the first node can stop", || {
        let check = ["node", "stop-check", "1", "-e", &cluster.nodes[0].address()];
        let output = today.margay(&check).output().unwrap();
        output.status.success().ok_or(output)
    });
    cluster.nodes[0].kill();
    demand_leases(&cluster);
}
