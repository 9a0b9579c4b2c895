//! A burst slows its client down, and never ends its connection.

use super::door::{Door, cluster};
use super::grpc::{Grpc, Message};
use crate::harness::{eventually, pass};
use serde_json::json;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

const UNAVAILABLE: u8 = 14;

#[test]
fn bursts_of_renewals_and_of_watch_requests_are_answered_in_order() {
    const COUNT: u64 = 12_000;
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    door.call("lease/grant", &json!({"ID": 7, "TTL": 600}));
    let grpc = Grpc::connect(&door);
    let (mut renewals, mut watches) = (grpc.open("Lease/LeaseKeepAlive"), grpc.open("Watch/Watch"));
    for id in 1..=COUNT {
        renewals.send(&Message::default().with_number(1, id));
        watches.send(&Message::of(
            Message::of(format!("{id:20}")).with_number(7, id),
        ));
    }
    for id in 1..=COUNT {
        watches.send(&Message::default().with(2, Message::default().with_number(1, id)));
    }
    // Meanwhile nobody reads the answers of the other stream, so its requests pile up.
    for id in 1..=COUNT {
        let answer = renewals.receive().unwrap();
        assert_eq!((answer.number(2), answer.number(3) > 0), (id, id == 7));
    }
    grpc.put("other", "calls go on");
    for flag in [3, 4] {
        for id in 1..=COUNT {
            let answer = watches.receive().unwrap();
            assert_eq!((answer.number(2), answer.number(flag)), (id, 1));
        }
    }
    assert!(!door.process.printed().contains("a connection is ended"));
}

/// A client without answers sends its renewals again and again. If its connection were slowed for that, its windows for
/// the answers would come late, too.
#[test]
fn renewals_that_pile_up_end_their_stream_and_hold_up_no_other() {
    let cluster = cluster(1);
    let door = Door::start_with(
        &cluster,
        &cluster.endpoints(),
        &["--memory-budget", "64MiB"],
    );
    door.call("lease/grant", &json!({"ID": 7, "TTL": 600}));
    let (grpc, renewal) = (Grpc::connect(&door), Message::default().with_number(1, 7));
    let flooded = |bytes| {
        let mut stream = grpc.open("Lease/LeaseKeepAlive");
        stream.flood(&renewal, bytes);
        stream
    };
    assert_eq!(flooded(9 << 20).status().0, UNAVAILABLE);

    // Streams that nobody reads give their room back when another lacks it.
    let mut stalled = [7 << 20, 7 << 20].map(flooded);
    pass(Duration::from_secs(2));
    assert_eq!(flooded(7 << 20).status().0, UNAVAILABLE);
    assert_eq!(stalled[0].status().0, UNAVAILABLE);
    let mut fresh = flooded(7 << 20);
    for _ in 0..20_000 {
        assert!(fresh.receive().unwrap().number(3) > 0);
    }
    assert!(!door.process.printed().contains("a connection is ended"));
}

#[test]
fn a_stream_whose_request_lacks_room_ends_so_that_its_client_resumes() {
    let cluster = cluster(1);
    let door = Door::start_with(
        &cluster,
        &cluster.endpoints(),
        &["--memory-budget", "64MiB"],
    );
    let grpc = Grpc::connect(&door);
    // Unfinished puts take the room, each size what the larger ones have left.
    let mut puts = Vec::new();
    for bytes in [vec![1 << 20; 12], vec![64 << 10; 40]].concat() {
        let mut put = grpc.open("KV/Put");
        put.send(&Message::of(vec![1; bytes]));
        puts.push(put);
        grpc.put("small", "moves the connection");
    }
    let code = eventually("a full room", || {
        let mut watch = grpc.open("Watch/Watch");
        watch.send(&Message::of(Message::of(vec![1; 100_000])));
        watch.receive().err().map(|it| it.0).ok_or(())
    });
    assert_eq!(code, UNAVAILABLE);
}

#[test]
fn a_connection_that_the_door_ends_is_counted_and_one_that_its_client_ends_is_not() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    Grpc::connect(&door).watch(&Message::of("a"));
    drop(door.watch(&json!({"key": "YQ=="})));
    let mut socket = TcpStream::connect(&door.http.address).unwrap();
    // Settings, and then data without a stream.
    let frames = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    socket.write_all(frames).unwrap();
    door.http.says(
        "/metrics",
        200,
        "connections_ended_total{cause=\"protocol\"} 1\n",
    );
}
