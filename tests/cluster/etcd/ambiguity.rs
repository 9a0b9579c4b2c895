//! Requests that could be read in two ways. The door does the whole of one reading, as etcd does, or refuses.

use super::door::{Door, base64, cluster, revision};
use super::grpc::{Grpc, Message};
use serde_json::json;

#[test]
fn json_with_a_field_twice_or_two_alternatives_is_refused_and_changes_nothing() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let before = door.put("a", "1");
    let (key, put) = (
        r#"{"key":"YQ=="}"#,
        r#""success":[{"request_put":{"key":"Yg=="}}]"#,
    );
    for (path, body) in [
        (
            "kv/txn",
            format!(r#"{{"success":[{{"request_put":{key},"request_delete_range":{key}}}]}}"#),
        ),
        (
            "kv/txn",
            format!(r#"{{"success":[{{"request_put":{key},"request_put":{key}}}]}}"#),
        ),
        (
            "kv/txn",
            format!(r#"{{"success":[{{"request_put":{key},"requestPut":{key}}}]}}"#),
        ),
        (
            "kv/txn",
            format!(r#"{{"compare":[{key}],"compare":[],{put}}}"#),
        ),
        (
            "kv/txn",
            format!(r#"{{"compare":[{{"key":"Yg==","version":0,"lease":0}}],{put}}}"#),
        ),
        ("kv/put", r#"{"key":"YQ==YQ=="}"#.to_owned()),
        ("kv/put", r#"{"key":"YQ==","lease":"+0"}"#.to_owned()),
    ] {
        door.post(path, "", &body)
            .demand_refusal(400, 3, "cannot read the request");
    }
    let both = format!(r#"{{"create_request":{key},"progress_request":{{}}}}"#);
    assert_eq!(door.post("watch", "", &both).message()["error"]["code"], 3);
    assert_eq!(
        revision(&door.call("kv/range", &json!({"key": "YR"}))),
        before
    );

    door.put("b", "2");
    let misspelt = json!({"key": base64("a"), "rangeend": base64("z")});
    assert_eq!(door.call("kv/deleterange", &misspelt)["deleted"], "1");
}

#[test]
fn of_two_alternatives_in_protobuf_the_last_one_counts() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let grpc = Grpc::connect(&door);
    grpc.put("a", "1");
    // The operand 1 is replaced by the lease 0, so the comparison is "version is not 0".
    let compare = Message::default()
        .with_number(1, 3)
        .with(3, "a")
        .with_number(4, 1)
        .with_number(8, 0);
    let operation = Message::default()
        .with(2, Message::of("b"))
        .with(3, Message::of("a"));
    let answer = grpc
        .call(
            "KV/Txn",
            &Message::default().with(1, compare).with(2, operation),
        )
        .unwrap();
    assert_eq!(answer.number(2), 1);
    assert_eq!(
        grpc.call("KV/Range", &Message::of("a").with(2, "z"))
            .unwrap()
            .number(4),
        0
    );
}
