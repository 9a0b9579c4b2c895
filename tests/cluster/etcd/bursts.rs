//! A burst slows its client down, and never ends its connection.

use super::door::{Door, cluster};
use super::grpc::{Grpc, Message};
use serde_json::json;
use std::io::Write;
use std::net::TcpStream;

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
