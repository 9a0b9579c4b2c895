//! Leases while no door serves.

use super::door::{Door, base64, cluster, number};
use crate::harness::{Cluster, PATIENCE, eventually, take_turn_alone};
use margay_client::QueryLevel;
use margay_client::sync::Client;
use margay_resources::kv::{Attendance, Kv};
use rustix::process::Signal;
use serde_json::json;

/// Waits until a lease that no door has granted has ended. It is younger and longer than the others.
fn outlast_leases(cluster: &Cluster) {
    cluster.succeeds(&["kv", "put", "etcd", "clock", "x", "--ttl", "3s"]);
    demand_end(cluster, "clock");
}

fn demand_end(cluster: &Cluster, key: &str) {
    eventually("the lease ends", || {
        let output = cluster.operator(&["kv", "get", "etcd", key]);
        (output.status.code() == Some(10)).ok_or(output)
    });
}

#[test]
fn a_lease_of_two_seconds_outlasts_a_killed_and_a_paused_door_once_for_each_renewal() {
    // Its holder has only those two seconds.
    take_turn_alone();
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    for (id, key) in [(1, "alive"), (2, "dead")] {
        door.call("lease/grant", &json!({"ID": id, "TTL": 2}));
        door.call("kv/put", &json!({"key": base64(key), "lease": id}));
    }
    let renew =
        |door: &Door| door.post("lease/keepalive", "", r#"{"ID": 1}"#).result()["TTL"].take();
    drop(door);
    outlast_leases(&cluster);
    cluster.succeeds(&["kv", "get", "etcd", "dead"]);

    let door = Door::start(&cluster);
    eventually("the grace of the dead holder runs", || {
        assert_eq!(renew(&door), "2");
        let left = door.call("lease/timetolive", &json!({"ID": 2}));
        (left["TTL"] != "2").ok_or(left)
    });
    door.process.signal(Signal::STOP);
    outlast_leases(&cluster);
    demand_end(&cluster, "dead");
    door.process.signal(Signal::CONT);
    assert_eq!(renew(&door), "2");
    demand_end(&cluster, "alive");
}

/// Patroni takes an answer without a time to live for the end of its lease. It also parses the whole body as one JSON
/// value, so no error may follow the renewal's result.
#[test]
fn a_door_that_stops_tells_of_a_renewal_that_was_under_way() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    door.call("lease/grant", &json!({"ID": 1, "TTL": 600}));
    let mut watch = door.watch(&json!({"key": base64("a")}));
    cluster.nodes[0].pause();
    let renewal = door.send("lease/keepalive", "", r#"{"ID": 1}"#);
    door.http.says("/metrics", 200, "lease_streams 1");
    door.process.signal(Signal::TERM);
    assert_eq!(watch.message()["error"]["code"], 14);
    cluster.nodes[0].resume();
    let said = std::io::read_to_string(renewal).unwrap();
    // On a slow host the door ends first, and the client knows that it has no answer.
    assert!(
        !said.contains(" 200 ") || (said.contains(r#""TTL":"600""#) && !said.contains("error")),
        "{said}"
    );
}

#[test]
fn the_lease_that_a_door_grants_for_a_lock_has_a_grace() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    door.call("lock/lock", &json!({"name": base64("job")}));
    let client = Client::connect(&cluster.endpoints().join(",")).unwrap();
    let store = client.within(PATIENCE).session::<Kv>("etcd").unwrap();
    let answer = store.read(&Attendance, QueryLevel::Linearizable).unwrap();
    assert!(answer.value().unwrap().unwrap().due_ns.is_some());
}

/// The disk budget allows about one of these puts or transactions in a second.
#[test]
fn renewals_and_releases_overtake_the_puts_and_deletions_of_an_import() {
    let mut cluster = cluster(1);
    cluster.nodes[0].kill();
    cluster.nodes[0].add_setting("disk.bandwidth=1MiB");
    cluster.nodes[0].start();
    let door = Door::start(&cluster);
    door.call("lease/grant", &json!({"ID": 1, "TTL": 600}));
    let lock = door.call("lock/lock", &json!({"name": base64("job"), "lease": 1}));
    let delete = |key| json!({"request_delete_range": {"key": key}});
    // Each request changes one short key, and so takes one revision.
    let bulk_deletions = std::array::from_fn::<_, 10, _>(|number| {
        let key = base64(number.to_string());
        door.call("kv/put", &json!({"key": key}));
        let mut steps = vec![delete(base64(vec![7; 7_000])); 127];
        steps.push(delete(key));
        json!({"success": steps}).to_string()
    });
    let revision = || number(&door.call("kv/range", &json!({"key": "AA=="}))["header"]["revision"]);
    let before = revision();
    let put = json!({"key": base64("large"), "value": base64(vec![7; 900_000])}).to_string();
    let _import =
        bulk_deletions.map(|it| [door.send("kv/txn", "", &it), door.send("kv/put", "", &put)]);
    eventually("the import runs", || (revision() > before + 1).ok_or(()));
    let renewed = door.post("lease/keepalive", "", r#"{"ID": 1}"#).result();
    assert_eq!(renewed["TTL"], "600");
    door.call("lock/unlock", &json!({"key": lock["key"]}));
    door.call("lease/revoke", &json!({"ID": 1}));
    assert!(revision() < before + 10, "they waited for the import");
}
