//! No caller of a door takes more than its share, or leaves a write behind. `tests/pressure` has the real sizes.

use super::door::{Door, base64, cluster};
use super::grpc::{Grpc, Message};
use crate::harness::{eventually, take_turn_alone};
use crate::memory::cap;
use serde_json::json;
use std::io::{Read, Write};
use std::net::TcpStream;

const SMALLEST: [&str; 4] = ["--memory-budget", "64MiB", "--timeout", "30s"];

#[test]
fn large_bodies_that_never_end_leave_room_for_small_ones() {
    let cluster = cluster(1);
    let door = Door::start_with(&cluster, &cluster.endpoints(), &SMALLEST);
    let head = "POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4000000\r\n\r\n";
    let stall = || {
        let mut socket = TcpStream::connect(&door.http.address).unwrap();
        socket
            .write_all((head.to_owned() + &" ".repeat(3_999_999)).as_bytes())
            .unwrap();
        socket
    };
    let large = || {
        door.post(
            "kv/range",
            "",
            &(" ".repeat(3_999_000) + r#"{"key": "YQ=="}"#),
        )
    };
    let stalled: Vec<TcpStream> = (0..20).map(|_| stall()).collect();
    eventually("the room is full", || {
        (large().status == 429).ok_or("it is not")
    });
    door.put("a", "b");
    door.http.measures("margay_etcd_buffered_bytes", |it| {
        it > 0.0 && it <= f64::from(32 << 20)
    });
    drop(stalled);
    door.http
        .measures("margay_etcd_buffered_bytes", |it| it == 0.0);
    assert_eq!(large().status, 200);
}

#[test]
fn a_request_of_too_many_parts_is_refused_in_both_dialects() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let compares = format!(r#"{{"compare": [{}{{}}]}}"#, "{},".repeat(1_000_000));
    door.post("kv/txn", "", &compares)
        .demand_refusal(400, 3, "etcdserver: too many operations");
    let status = Grpc::connect(&door)
        .call(
            "KV/Txn",
            &(0..10_000).fold(Message::default(), |all, _| all.with(1, [])),
        )
        .unwrap_err();
    assert!(
        format!("{status:?}").contains("too many operations"),
        "{status:?}"
    );
}

#[test]
fn silent_connections_make_way_for_callers() {
    let cluster = cluster(1);
    let door = Door::start_with(&cluster, &cluster.endpoints(), &SMALLEST);
    door.http
        .measures("margay_etcd_connections_limit", |it| it == 512.0);
    let _silent: Vec<TcpStream> = (0..600)
        .map(|_| TcpStream::connect(&door.http.address).unwrap())
        .collect();
    door.put("a", "b");
    door.http
        .measures("margay_etcd_connections", |it| it <= 512.0);
}

#[test]
fn idle_connections_make_way_but_not_one_with_a_watch() {
    let cluster = cluster(1);
    let door = Door::start_with(&cluster, &cluster.endpoints(), &SMALLEST);
    let mut watch = door.watch(&json!({"key": base64("a")}));
    let probe = || {
        let mut socket = TcpStream::connect(&door.http.address)?;
        socket.write_all(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
        socket.read_exact(&mut [0]).map(|()| socket)
    };
    let idle: Vec<TcpStream> = (0..600).map_while(|_| probe().ok()).collect();
    let _new = eventually("a new connection is taken", probe);
    // If they were opened slowly, only the first ones were idle yet, and the put would find no place.
    drop(idle);
    eventually("there is room", || {
        (0..100).map(|_| probe()).collect::<Result<Vec<_>, _>>()
    });
    let revision = door.put("a", "b");
    assert_eq!(watch.events_through(revision).len(), 1);
}

/// The nodes are killed before the write, so that none has a copy.
#[test]
fn a_write_that_was_called_failed_does_not_land_later() {
    let mut cluster = cluster(1);
    let door = Door::start_with(&cluster, &cluster.endpoints(), &["--timeout", "2s"]);
    let put = |key: &str| {
        door.post(
            "kv/put",
            "",
            &json!({"key": base64(key), "value": base64("v")}).to_string(),
        )
        .status
    };
    cluster.nodes[0].kill();
    assert_ne!(put("failed"), 200);
    cluster.nodes[0].start();
    eventually("a later write is done", || {
        (put("later") == 200).ok_or("not yet")
    });
    assert!(door.get("failed")["kvs"].is_null());
}

/// The store is far from its own limit, so only the door knows that its history is in the way.
#[test]
fn writes_go_on_when_what_filled_the_memory_is_deleted() {
    take_turn_alone();
    let mut cluster = cluster(1);
    // The node is full before its first checkpoint, and has room for its program, its buffers and the last puts.
    cap(&mut cluster, 245);
    cluster.succeeds(&["health", "--wait"]);
    let door = Door::start_with(&cluster, &cluster.endpoints(), &["--timeout", "3s"]);
    let value = base64([7; 900_000]);
    let request = |key: u32| json!({"key": base64(key.to_be_bytes()), "value": value}).to_string();
    let put = |key: u32| door.post("kv/put", "", &request(key));
    // The node hovers at its limit, so the next put may be taken again: one answer must say it all.
    let refused = (0..500)
        .map(|key| std::io::read_to_string(door.send("kv/put", "", &request(key))).unwrap())
        .find(|it| &it[9..12] == "429")
        .expect("the cap holds no 450 MB");
    for words in [
        "\"code\":8",
        "etcdserver: mvcc: database space exceeded",
        "margay-full: node 1 (",
        "MiB of memory",
    ] {
        assert!(refused.contains(words), "{refused}");
    }
    door.process.says("MiB of memory");
    door.call(
        "kv/deleterange",
        &json!({"key": base64([0]), "range_end": base64([0])}),
    );
    eventually("there is room", || {
        (0..20).all(|key| put(key).status == 200).ok_or("not yet")
    });
}
