//! The services for locks and elections.

use super::door::{Door, base64, cluster, number};
use super::grpc::{Grpc, Message};
use crate::harness::eventually;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::thread;

fn grant(door: &Door, ids: std::ops::RangeInclusive<u64>) {
    for id in ids {
        door.call("lease/grant", &json!({"ID": id, "TTL": 600}));
    }
}

fn await_key(door: &Door, key: &str, is_there: bool) {
    eventually(key, || {
        let found = door.get(key);
        (found["kvs"].is_array() == is_there).ok_or(found)
    });
}

#[test]
fn a_lock_goes_to_those_who_wait_in_their_order_unless_they_have_gone() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    grant(&door, 10..=14);
    let request = |lease: u64| json!({"name": base64("l"), "lease": lease});
    let held = door.call("lock/lock", &request(10));
    assert_eq!(held["key"], base64("l/a"));
    assert_eq!(door.call("lock/lock", &request(10))["key"], held["key"]);
    thread::scope(|scope| {
        let [expired, second, third] =
            [(11, "l/b"), (12, "l/c"), (13, "l/d")].map(|(lease, key)| {
                let (door, body) = (&door, request(lease).to_string());
                let waiting = scope.spawn(move || door.post("lock/lock", "", &body));
                await_key(door, key, true);
                waiting
            });
        let gone = door.send("lock/lock", "", &request(14).to_string());
        await_key(&door, "l/e", true);
        drop(gone);
        await_key(&door, "l/e", false);
        door.call("lease/revoke", &json!({"ID": 11}));
        expired
            .join()
            .unwrap()
            .demand_refusal(500, 2, "mutex: session is expired");

        let freed = door.call("lock/unlock", &held);
        let next = second.join().unwrap().message();
        assert_eq!(
            (&next["key"], &next["header"]),
            (&base64("l/c"), &freed["header"])
        );
        let freed = door.call("lease/revoke", &json!({"ID": 12}));
        let last = third.join().unwrap().message();
        assert_eq!(
            (&last["key"], &last["header"]),
            (&base64("l/d"), &freed["header"])
        );
    });
    let unknown = door.post("lock/lock", "", &request(99).to_string());
    unknown.demand_refusal(500, 2, "etcdserver: requested lease not found");

    let grpc = Grpc::connect(&door);
    let without_lease = grpc
        .call("/v3lockpb.Lock/Lock", &Message::of("m"))
        .unwrap()
        .field(2);
    assert!(without_lease.0.starts_with(b"m/"));
    grpc.call("/v3lockpb.Lock/Unlock", &Message::of(without_lease))
        .unwrap();
    grpc.call("/v3lockpb.Lock/Lock", &Message::of("m")).unwrap();
}

#[test]
fn an_observer_hears_of_each_leader_and_each_of_its_values() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    grant(&door, 1..=2);
    let name = json!({"name": base64("e")}).to_string();
    door.post("election/leader", "", &name)
        .demand_refusal(500, 2, "election: no leader");
    let campaign = |lease: u64, value: &str| {
        let request = json!({"name": base64("e"), "lease": lease, "value": base64(value)});
        door.call("election/campaign", &request)["leader"].take()
    };
    let proclaim = |leader: &Value, value: &str| {
        let request = json!({"leader": leader, "value": base64(value)});
        door.post("election/proclaim", "", &request.to_string())
    };
    let first = campaign(1, "one");
    assert_eq!((&first["key"], number(&first["rev"])), (&base64("e/1"), 2));
    let mut observer = door.post("election/observe", "", &name);
    assert_eq!(observer.result()["kv"]["value"], base64("one"));
    thread::scope(|scope| {
        let second = scope.spawn(|| campaign(2, "four"));
        await_key(&door, "e/2", true);
        for value in ["two", "three"] {
            assert_eq!(proclaim(&first, value).status, 200);
        }
        door.call("election/resign", &json!({"leader": first}));
        assert_eq!(proclaim(&second.join().unwrap(), "five").status, 200);
    });
    proclaim(&first, "late").demand_refusal(500, 2, "election: not leader");
    for value in ["two", "three", "four", "five"] {
        assert_eq!(observer.result()["kv"]["value"], base64(value));
    }
    let leader = Grpc::connect(&door).call("/v3electionpb.Election/Leader", &Message::of("e"));
    assert_eq!(leader.unwrap().field(2).field(5).0, b"five");
}

#[test]
fn a_call_that_is_given_up_late_does_not_take_the_lock_from_another_of_its_lease() {
    let cluster = cluster(1);
    let [door, slow] = [(); 2].map(|()| Door::start(&cluster));
    grant(&door, 1..=2);
    let request = |lease: u64| json!({"name": base64("l"), "lease": lease});
    let held = door.call("lock/lock", &request(1));
    let waits = |door: &Door| door.http.measures("margay_etcd_watchers", |it| it > 0.0);
    thread::scope(|scope| {
        let first = scope.spawn(|| door.call("lock/lock", &request(2)));
        waits(&door);
        let again = slow.send("lock/lock", "", &request(2).to_string());
        waits(&slow);
        slow.process.signal(Signal::STOP);
        drop(again);
        door.call("lock/unlock", &held);
        first.join().unwrap();
    });
    slow.process.signal(Signal::CONT);
    slow.http
        .measures("margay_etcd_watch_streams", |it| it < 1.0);
    assert!(door.get("l/2")["kvs"].is_array());
}
