//! Leases while no door serves.

use super::door::{Door, base64, cluster};
use crate::harness::{Cluster, eventually, take_turn_alone};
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
        (output.status.code() == Some(10))
            .then_some(())
            .ok_or(output)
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
        (left["TTL"] != "2").then_some(()).ok_or(left)
    });
    door.process.signal(Signal::STOP);
    outlast_leases(&cluster);
    demand_end(&cluster, "dead");
    door.process.signal(Signal::CONT);
    assert_eq!(renew(&door), "2");
    demand_end(&cluster, "alive");
}

/// Patroni takes an answer without a time to live for the end of its lease.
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
        said.contains(r#""TTL":"600""#) || !said.contains(" 200 "),
        "{said}"
    );
}
