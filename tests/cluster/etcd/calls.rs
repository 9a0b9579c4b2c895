//! Keys, leases and refusals at a door of one node, and the door of `dev`.

use super::door::{Door, base64, cluster, number, revision};
use super::grpc::{Grpc, Message};
use crate::harness::{Dev, Http, eventually, skip};
use margay_types::Random;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;

/// A key that has no lease.
fn pair(key: &str, value: &str, [created, changed, version]: [u64; 3]) -> Value {
    json!({
        "key": base64(key),
        "value": base64(value),
        "create_revision": created.to_string(),
        "mod_revision": changed.to_string(),
        "version": version.to_string(),
    })
}

#[test]
fn each_change_is_one_revision_that_can_be_read_until_it_is_compacted() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let (a, b, z) = (base64("a"), base64("b"), base64("z"));
    assert_eq!(revision(&door.get("a")), 1);
    assert_eq!([door.put("a", "one"), door.put("a", "two")], [2, 3]);
    let (one, two) = (pair("a", "one", [2, 2, 1]), pair("a", "two", [2, 3, 2]));

    let txn = json!({
        "compare": [{"key": a, "target": "MOD", "result": "EQUAL", "mod_revision": "3"}],
        "success": [
            {"request_put": {"key": a, "value": base64("three"), "prev_kv": true}},
            {"request_range": {"key": a, "range_end": z}},
            {"request_put": {"key": b, "value": base64("new")}},
        ],
        "failure": [{"request_range": {"key": a}}],
    });
    let (won, lost) = (door.call("kv/txn", &txn), door.call("kv/txn", &txn));
    let (three, new) = (pair("a", "three", [2, 4, 3]), pair("b", "new", [4, 4, 1]));
    assert_eq!((revision(&won), &won["succeeded"]), (4, &json!(true)));
    let responses = &won["responses"];
    assert_eq!(responses[0]["response_put"]["prev_kv"], two);
    assert_eq!(responses[1]["response_range"]["kvs"], json!([three]));
    assert_eq!((revision(&lost), &lost["succeeded"]), (4, &Value::Null));
    let read = &lost["responses"][0]["response_range"];
    assert_eq!(read["kvs"], json!([three]));

    let last = json!({"key": a, "range_end": z, "limit": 1, "sort_order": "DESCEND"});
    let last = door.call("kv/range", &last);
    assert_eq!(last["kvs"], json!([new]));
    assert_eq!((number(&last["count"]), &last["more"]), (2, &json!(true)));
    let all = json!({"key": a, "range_end": z, "prev_kv": true});
    let deleted = door.call("kv/deleterange", &all);
    assert_eq!(deleted["prev_kvs"], json!([three, new]));
    assert_eq!(revision(&door.call("kv/deleterange", &all)), 5);
    assert_eq!(door.get("a")["kvs"], Value::Null);

    let at = |revision: u64| json!({"key": a, "revision": revision});
    assert_eq!(door.call("kv/range", &at(2))["kvs"], json!([one]));
    let compact = |revision: i64| json!({"revision": revision});
    let refuses = |revision| {
        let words = "etcdserver: mvcc: required revision has been compacted";
        door.post("kv/compaction", "", &compact(revision).to_string())
            .demand_refusal(400, 11, words);
    };
    refuses(-1);
    assert_eq!(revision(&door.call("kv/compaction", &compact(0))), 5);
    door.call("kv/compaction", &compact(3));
    refuses(0);
    assert_eq!(door.call("kv/range", &at(3))["kvs"], json!([two]));
    for (revision, words) in [(2, "has been compacted"), (6, "is a future revision")] {
        let words = format!("etcdserver: mvcc: required revision {words}");
        let response = door.post("kv/range", "", &at(revision).to_string());
        response.demand_refusal(400, 11, &words);
    }
    door.stop();
}

#[test]
fn a_value_that_needs_two_commands_comes_back_whole_and_a_larger_one_is_refused() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let (grpc, mut random) = (Grpc::connect(&door), Random::new(1));
    let [first, second] = [(); 2].map(|()| -> Vec<u8> {
        let words = (0..150_000).map(|_| random.next_number());
        words.flat_map(u64::to_le_bytes).collect()
    });
    assert_eq!(grpc.put("large", &first), 2);
    let mut watch = grpc.watch(&Message::of("large").with_number(6, 1));
    let put = json!({"key": base64("large"), "value": base64(&second), "prev_kv": true});
    let put = door.call("kv/put", &put);
    assert!(put["prev_kv"]["value"] == base64(&first));
    let event = watch.events(1).remove(0);
    assert!(event.field(2).field(5).0 == second);
    assert!(event.field(3).field(5).0 == first);

    let too_large = Message::of("large").with(2, vec![7; 3 << 19]);
    let refusal = (3, "etcdserver: request is too large".to_owned());
    assert_eq!(grpc.call("KV/Put", &too_large), Err(refusal));
    let range = grpc.call("KV/Range", &Message::of("large")).unwrap();
    assert_eq!((range.revision(), range.number(4)), (3, 1));
    let pair = range.field(2);
    assert_eq!([2, 3, 4].map(|tag| pair.number(tag)), [2, 3, 2]);
    assert!(pair.field(1).0 == b"large" && pair.field(5).0 == second);
}

#[test]
fn a_lease_that_is_kept_alive_outlives_a_younger_one_that_is_not() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let [kept, lapsing] = ["kept", "lapsing"].map(|key| {
        let id = door.call("lease/grant", &json!({"TTL": 5}))["ID"].take();
        door.call("kv/put", &json!({"key": base64(key), "lease": id}));
        json!({"ID": id, "keys": true})
    });
    let mut watch = door.watch(&json!({"key": base64("a"), "range_end": base64("z")}));
    let renew = |lease| door.call("lease/keepalive", lease)["result"]["TTL"].take();
    eventually("the end of a lease", || {
        assert_eq!(renew(&kept), "5");
        let found = door.get("lapsing");
        found["kvs"].is_null().ok_or(found)
    });
    assert_eq!(renew(&lapsing), Value::Null);
    assert_eq!(door.call("lease/timetolive", &lapsing)["TTL"], "-1");
    let keys = door.call("lease/timetolive", &kept)["keys"].take();
    assert_eq!(keys, json!([base64("kept")]));
    let leases = door.call("lease/leases", &json!({}))["leases"].take();
    assert_eq!(leases, json!([{"ID": kept["ID"]}]));

    assert_eq!(revision(&door.call("lease/revoke", &kept)), 5);
    let deletions = [("lapsing", "4"), ("kept", "5")]
        .map(|(key, at)| json!({"type": "DELETE", "kv": {"key": base64(key), "mod_revision": at}}));
    assert_eq!(watch.events_through(5), deletions);
    let again = door.post("lease/revoke", "", &kept.to_string());
    again.demand_refusal(404, 5, "etcdserver: requested lease not found");
}

#[test]
fn what_is_wrong_or_not_offered_is_refused_and_changes_nothing() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let put = r#"{"key": "YQ=="}"#;
    for body in [r#"{"key": "YQ==""#, r#"{"key": "?"}"#, "{key}", "[]"] {
        let response = door.post("kv/put", "", body);
        response.demand_refusal(400, 3, "cannot read the request");
    }
    let twice = format!(r#"{{"success": [{{"request_put": {put}}}, {{"request_put": {put}}}]}}"#);
    for (path, body, status, code, words) in [
        ("kv/put", "{}", 400, 3, "etcdserver: key is not provided"),
        ("kv/txn", &twice, 400, 3, "etcdserver: duplicate key given"),
        ("auth/authenticate", "", 400, 9, "etcdserver: authentica"),
        ("auth/enable", "", 400, 9, "etcdserver: root user does not"),
        ("cluster/member/add", "", 501, 12, "Margay does not offer"),
    ] {
        let response = door.post(path, "", body);
        response.demand_refusal(status, code, words);
    }
    let of_browser = door.post("kv/put", "Origin: http://localhost\r\n", put);
    assert_eq!(of_browser.status, 403);

    let grpc = Grpc::connect(&door);
    let (code, words) = grpc.open("Maintenance/HashKV").receive().unwrap_err();
    assert_eq!(code, 12);
    assert!(words.contains("margay group show"), "{words}");
    let cut = Message(vec![10, 200]);
    assert_eq!(grpc.call("KV/Put", &cut).unwrap_err().0, 3);
    assert_eq!(grpc.put("a", "first"), 2);
}

#[test]
fn the_lines_for_curl_that_dev_prints_work_when_pasted() {
    if Command::new("curl").arg("--version").output().is_err() {
        return skip("curl", "it is not installed");
    }
    let (mut dev, http) = (Dev::place(1), Http::draw());
    let (port, other) = (dev.port(), Http::draw());
    let gateway = other.address.clone();
    dev.start_for_people(&[
        "-n",
        "1",
        "--port",
        &port,
        "--etcd",
        &http.address,
        "--gateway",
        &gateway,
    ]);
    let mut shell = Command::new("sh");
    let pasted = shell
        .args(["-c", &dev.line(&format!("curl 'http://{gateway}/"))])
        .env("no_proxy", "*")
        .output()
        .unwrap();
    assert!(
        pasted.stdout.starts_with(br#"{"status":"applied""#),
        "{pasted:?}"
    );
    let line = dev.line("curl ");
    let put = json!({"key": base64("greeting"), "value": base64("hello")}).to_string();
    let head = format!("POST /v3/kv/put HTTP/1.0\r\nContent-Length: {}", put.len());
    let stored = http.send(&format!("{head}\r\n\r\n{put}")).unwrap();
    assert!(stored.contains(" 200 "), "{stored}");

    let mut shell = Command::new("sh");
    let pasted = shell.args(["-c", &line]).env("no_proxy", "*").output();
    let pasted = pasted.unwrap();
    assert!(pasted.status.success(), "{line}: {pasted:?}");
    let answer: Value = serde_json::from_slice(&pasted.stdout).unwrap();
    assert_eq!(answer["kvs"], json!([pair("greeting", "hello", [2, 2, 1])]));
    dev.tell(Signal::TERM);
    assert_eq!(dev.wait().code(), Some(0), "{}", dev.printed());
}

#[test]
fn connections_are_spread_over_the_threads_and_see_each_others_writes() {
    let cluster = cluster(1);
    let door = Door::start(&cluster);
    let clients = [(); 6].map(|()| Grpc::connect(&door));
    for client in &clients {
        client.put("a", "small");
    }
    // Each takes two commands, through the one place for a first piece that its session has.
    let large = "v".repeat(1_400_000);
    let mut revisions = std::thread::scope(|scope| {
        let puts = clients
            .each_ref()
            .map(|it| scope.spawn(|| it.put("a", &large)));
        puts.map(|it| it.join().unwrap())
    });
    revisions.sort_unstable();
    assert_eq!(revisions[5], 13);
    assert!(door.get("a")["kvs"][0]["value"] == base64(&large));
    for thread in 0..3 {
        let metrics = door.http.send("GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let name = format!("margay_etcd_thread_calls_total{{thread=\"{thread}\"}} ");
        let calls = metrics
            .lines()
            .find_map(|it| it.strip_prefix(&name))
            .unwrap();
        assert!(calls.parse::<u64>().unwrap() >= 2, "{metrics}");
    }
    door.stop();
}
