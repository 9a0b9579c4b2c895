//! Requests and answers at etcd's limits, and a full store.

use super::door::{Door, base64, cluster, revision};
use super::grpc::{Grpc, Message};
use crate::harness::Cluster;
use serde_json::json;

fn door_with(cluster: &Cluster, options: &[&str]) -> Door {
    Door::start_with(
        cluster,
        &cluster.endpoints(),
        &[&["--timeout", "30s"], options].concat(),
    )
}

#[test]
fn the_flags_of_etcd_raise_the_limits_and_any_number_of_keys_goes_in_one_revision() {
    const KEYS: u64 = 50_000;
    let cluster = cluster(3);
    let door = door_with(
        &cluster,
        &["--max-txn-ops", "50000", "--max-request-bytes", "10485760"],
    );
    let grpc = Grpc::connect(&door);
    let put = |it| Message::default().with(2, Message::of(format!("k/{it}")).with(2, "v"));
    let txn = (0..KEYS).fold(Message::default(), |txn, it| txn.with(2, put(it)));
    let answer = grpc.call("KV/Txn", &txn).unwrap();
    assert_eq!((answer.revision(), answer.all(3).len() as u64), (2, KEYS));
    assert_eq!(
        grpc.call("KV/Txn", &txn.with(2, put(KEYS))).unwrap_err().1,
        "etcdserver: too many operations in txn request"
    );
    let (key, value) = ("k".repeat(100_000), vec![7; 9 << 20]);
    assert_eq!(grpc.put(&key, &value), 3);
    assert!(
        grpc.call("KV/Range", &Message::of(&key))
            .unwrap()
            .field(2)
            .field(5)
            .0
            == value
    );

    let all = Message::of("k/").with(2, "k0");
    let same =
        json!({"target": "VERSION", "key": base64("k/"), "range_end": base64("k0"), "version": 1});
    let same = json!({"compare": [same]});
    assert_eq!(door.call("kv/txn", &same)["succeeded"], true);
    let mut watch = grpc.watch(&all);
    let deleted = grpc.call("KV/DeleteRange", &all).unwrap();
    assert_eq!((deleted.revision(), deleted.number(2)), (4, KEYS));
    assert_eq!(watch.events(1).len() as u64, KEYS);
}

#[test]
fn a_page_that_no_answer_can_hold_ends_early_and_a_late_watcher_gets_small_responses() {
    let cluster = cluster(1);
    let door = door_with(&cluster, &["--memory-budget", "64MiB"]);
    let (grpc, all) = (Grpc::connect(&door), Message::of("k/").with(2, "k0"));
    for number in 10..40 {
        grpc.put(&format!("k/{number}"), vec![7; 1_400_000]);
    }
    assert_eq!(
        grpc.call("KV/Range", &all).unwrap_err().1,
        "etcdserver: request is too large"
    );
    let page = grpc
        .call("KV/Range", &all.clone().with_number(3, 10_000))
        .unwrap();
    let keys = Vec::from_iter(page.all(2).iter().map(|it| it.field(1).0));
    assert_eq!(
        keys,
        Vec::from_iter((10..33).map(|it| format!("k/{it}").into_bytes()))
    );
    assert_eq!([3, 4].map(|tag| page.number(tag)), [1, 30]);
    let mut watch = grpc.watch(&all.clone().with_number(3, 2));
    assert_eq!(
        watch.events(1).len(),
        2,
        "three would be above the 4 MiB of most clients"
    );
    let told = grpc
        .call("KV/DeleteRange", &all.clone().with_number(3, 1))
        .unwrap_err()
        .1;
    assert!(told.contains("the write was applied"), "{told}");
    assert_eq!(grpc.call("KV/Range", &all).unwrap().number(4), 0);
}

#[test]
fn a_full_store_has_an_alarm_until_its_quota_is_raised() {
    let cluster = cluster(1);
    let door = door_with(&cluster, &["--quota-backend-bytes", "100000"]);
    door.http.measures("etcd_server_quota_backend_bytes", |it| {
        it.total_cmp(&100_000.0).is_eq()
    });
    let put = |key| json!({"key": base64(key), "value": base64([7; 60_000])});
    door.call("kv/put", &put("a"));
    door.post("kv/put", "", &put("b").to_string())
        .demand_refusal(429, 8, "etcdserver: mvcc: database space exceeded");
    assert_eq!(
        door.call("maintenance/alarm", &json!({}))["alarms"][0]["alarm"],
        "NOSPACE"
    );
    door.http.says("/health", 503, "ALARM NOSPACE");
    door.http.says("/health?exclude=NOSPACE", 200, "true");
    door.http.says(
        "/metrics",
        200,
        r#"grpc_server_handled_total{grpc_code="ResourceExhausted",grpc_method="Put""#,
    );
    door_with(&cluster, &["--quota-backend-bytes", "1MiB"]).stop();
    door.http.says("/health", 200, "true");
    assert_eq!(revision(&door.call("kv/put", &put("b"))), 3);

    let lowering = door_with(&cluster, &["--quota-backend-bytes", "100000"]);
    assert_eq!(revision(&lowering.call("kv/put", &put("c"))), 4);

    // The flag does not undo an operator's choice, not even one that equals the default.
    cluster.succeeds(&["keyspace", "alter", "etcd", "--options", "bytes_max=2GiB"]);
    door_with(&cluster, &["--quota-backend-bytes", "1GiB"]).stop();
    assert!(
        cluster
            .succeeds(&["keyspace", "show", "etcd"])
            .contains(" bytes_max=2GiB")
    );
}

/// Without a reserve, the expiry took the node past its limit at each replay, and the keyspace never served again.
#[test]
fn a_lease_that_has_filled_the_memory_can_expire() {
    crate::harness::take_turn_alone();
    let mut cluster = cluster(1);
    crate::memory::cap(&mut cluster, 400);
    cluster.succeeds(&["health", "--wait"]);
    let door = Door::start_with(
        &cluster,
        &cluster.endpoints(),
        &["--timeout", "5s", "--max-txn-ops", "4000"],
    );
    let grpc = Grpc::connect(&door);
    door.call("lease/grant", &json!({"ID": 7, "TTL": 10}));
    let refusal = (0..).find_map(|batch| {
        door.post("lease/keepalive", "", r#"{"ID": 7}"#).message();
        let put = |it| {
            Message::default().with(2, Message::of(format!("{batch:4}{it:4}")).with_number(3, 7))
        };
        grpc.call(
            "KV/Txn",
            &(0..4_000).fold(Message::default(), |txn, it| txn.with(2, put(it))),
        )
        .err()
    });
    assert!(refusal.unwrap().1.contains("database space exceeded"));
    let all = json!({"key": base64([0]), "range_end": base64([0]), "count_only": true}).to_string();
    crate::harness::eventually("the lease has expired", || {
        let answer = door.post("kv/range", "", &all).message();
        (answer["header"].is_object() && answer["count"].is_null()).ok_or(answer.to_string())
    });
    assert!(
        !cluster.nodes[0].log().contains("M256"),
        "it has dropped its state"
    );
}

#[test]
fn a_preface_of_http2_may_come_in_pieces() {
    use std::io::{Read, Write};
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    for cut in [3, 16, 23] {
        let mut socket = std::net::TcpStream::connect(&door.http.address).unwrap();
        let (first, rest) = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".split_at(cut);
        socket.write_all(first).unwrap();
        std::thread::sleep(std::time::Duration::from_millis(100));
        socket.write_all(rest).unwrap();
        let mut head = [0; 9];
        socket.read_exact(&mut head).unwrap();
        assert_eq!(head[3], 4, "{cut}: its first frame has its settings");
    }
}

/// Puts these keys in one revision, and returns it.
fn put_all(grpc: &Grpc, keys: impl Iterator<Item = String>, value: &str) -> u64 {
    let put = |key| Message::default().with(2, Message::of(key).with(2, value));
    let txn = keys.fold(Message::default(), |txn, it| txn.with(2, put(it)));
    grpc.call("KV/Txn", &txn).expect("it fits").revision()
}

#[test]
fn pages_count_their_own_revision_and_late_watchers_get_their_own_events() {
    let cluster = cluster(1);
    let door = door_with(&cluster, &["--max-txn-ops", "9000"]);
    let grpc = Grpc::connect(&door);
    let key = |it: u64| format!("k/{it:04}");
    let pinned = put_all(&grpc, (0..9_000).map(key), "old");
    let (mut from, mut deletions) = (b"k/".to_vec(), Vec::new());
    // From the third page on, the store has too many changes to undo.
    for page in 0..5 {
        let range = Message::of(&from)
            .with(2, "k0")
            .with_number(3, 1_800)
            .with_number(4, pinned);
        let answer = grpc.call("KV/Range", &range).unwrap();
        assert_eq!(
            (answer.number(4), answer.number(3) == 1),
            (9_000 - 1_800 * page, page < 4)
        );
        let keys = Vec::from_iter(answer.all(2).iter().map(|it| it.field(1).0));
        assert!(
            keys.iter()
                .cloned()
                .eq((1_800 * page..).take(1_800).map(|it| key(it).into_bytes()))
        );
        from = [&keys[1_799][..], &[0]].concat();
        deletions.push(
            grpc.call("KV/DeleteRange", &Message::of(key(8_999 - page)))
                .unwrap()
                .revision(),
        );
        put_all(&grpc, (0..9_000).map(|it| format!("other/{it}")), "");
    }
    for (first, previous) in [(2, ""), (0, ""), (3, ""), (1, "old"), (4, "old")] {
        let request = Message::of("k/")
            .with(2, "k0")
            .with_number(3, deletions[first]);
        let events = grpc
            .watch(&request.with_number(6, u64::from(!previous.is_empty())))
            .events(5 - first);
        assert!(
            events
                .iter()
                .map(|it| it.field(2).number(3))
                .eq(deletions[first..].iter().copied())
        );
        assert!(
            events
                .iter()
                .all(|it| it.field(3).field(5).0 == previous.as_bytes())
        );
    }
}

#[test]
fn a_stream_sends_values_of_which_only_one_fits_into_the_budget() {
    let cluster = cluster(1);
    let door = door_with(
        &cluster,
        &["--memory-budget", "64MiB", "--max-request-bytes", "6MiB"],
    );
    let (grpc, value) = (Grpc::connect(&door), vec![7; 5_000_000]);
    for key in ["a", "b"] {
        grpc.put(key, &value);
    }
    let mut stream = grpc.open("KV/RangeStream");
    stream.send_only(&Message::of("a").with(2, "c"));
    for _ in 0..2 {
        assert!(stream.receive().unwrap().field(1).field(2).field(5).0 == value);
    }
}

#[test]
fn the_message_that_fills_the_limit_of_a_stream_has_the_header_and_the_count() {
    let cluster = cluster(1);
    let door = door_with(&cluster, &["--max-txn-ops", "17000"]);
    let grpc = Grpc::connect(&door);
    let listed = put_all(&grpc, (0..3_000).map(|it| format!("k/{it:04}")), "");
    put_all(&grpc, (0..17_000).map(|it| format!("other/{it}")), "");
    let mut stream = grpc.open("KV/RangeStream");
    stream.send_only(
        &Message::of("k/")
            .with(2, "k0")
            .with_number(3, 500)
            .with_number(4, listed),
    );
    let page = stream.receive().unwrap().field(1);
    assert_eq!(
        (page.all(2).len(), page.revision(), page.number(4)),
        (500, listed + 1, 3_000)
    );
}

#[test]
fn a_revision_that_is_too_large_for_a_watcher_is_reported_as_compacted() {
    let cluster = cluster(1);
    let door = door_with(&cluster, &["--memory-budget", "64MiB"]);
    let (grpc, all) = (Grpc::connect(&door), Message::of("k/").with(2, "k0"));
    for number in 0..12 {
        grpc.put(&format!("k/{number}"), vec![7; 1_400_000]);
    }
    let deleted = grpc.call("KV/DeleteRange", &all).unwrap().revision();
    let mut watch = grpc.watch(&all.with_number(3, deleted).with_number(6, 1));
    let ended = watch.receive().unwrap();
    assert_eq!([4, 5].map(|tag| ended.number(tag)), [1, deleted + 1]);
}

#[test]
fn only_a_write_has_the_limit_of_writes_and_a_far_larger_json_still_gets_its_refusal() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let grpc = Grpc::connect(&door);
    let compare = Message::default()
        .with_number(2, 3)
        .with(3, "a")
        .with(7, vec![7; 1_700_000]);
    let with = |tag| {
        Message::default()
            .with(1, &compare)
            .with(3, Message::default().with(tag, Message::of("a")))
    };
    assert_eq!(grpc.call("KV/Txn", &with(1)).unwrap().all(3).len(), 1);
    assert_eq!(
        grpc.call("KV/Txn", &with(2)).unwrap_err().1,
        "etcdserver: request is too large"
    );
    let body = json!({"key": base64("a"), "value": "A".repeat(30_000_000)}).to_string();
    door.post("kv/put", "", &body)
        .demand_refusal(429, 8, "grpc: received message larger than max");
}
