//! POSTs with an `Idempotency-Key`. They push to a queue, which shows each further application as another item.

use crate::harness::{Answer, Gateway, PATIENCE, cluster, command, fails, until};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

const PUSH: &str = "queue/commands/Push";

fn push(item: &str) -> String {
    json!({"queue": "q", "delay": {"secs": 0, "nanos": 0}, "items": [item]}).to_string()
}

fn send(gateway: &Gateway, path: &str, key: &str, body: &str) -> TcpStream {
    let header = format!("Idempotency-Key: {key}\r\n");
    gateway.send(&format!("POST /v1/{path}"), &header, body)
}

fn post(gateway: &Gateway, path: &str, key: &str, body: &str) -> Answer {
    Answer::of(send(gateway, path, key, body))
}

#[track_caller]
fn output(answer: Answer) -> Value {
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json["output"].clone()
}

fn list() -> Value {
    json!({"from": "", "count": 1})
}

fn item_count(gateway: &Gateway) -> Value {
    gateway.output("queue/queries/List", &list())[0]["waiting"].clone()
}

/// The output of a POST, or `None` if a caller would have to repeat it.
fn try_push(address: &str, number: usize) -> Option<Value> {
    let (body, mut text) = (push(&number.to_string()), String::new());
    let head = format!("Host: localhost\r\nConnection: close\r\nIdempotency-Key: {number}");
    let length = body.len();
    let request =
        format!("POST /v1/{PUSH} HTTP/1.1\r\n{head}\r\nContent-Length: {length}\r\n\r\n{body}");
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(request.as_bytes()).ok()?;
    stream.read_to_string(&mut text).ok()?;
    let answer: Value = serde_json::from_str(text.split_once("\r\n\r\n")?.1).ok()?;
    match &text[9..12] {
        "200" => Some(answer["output"].clone()),
        "503" | "504" => None,
        _ => panic!("{text}"),
    }
}

#[test]
fn a_thousand_posts_are_each_applied_once_through_killed_gateways_and_leaders() {
    const POSTS: usize = 1_000;
    let mut cluster = cluster(3, &["queue"]);
    let mut gateways = [(); 2].map(|()| Gateway::start(&cluster, &[]));
    let addresses = Mutex::new(gateways.each_ref().map(|it| it.address.clone()));
    let (next, allowed, repeated) = [0; 3].map(AtomicUsize::new).into();
    let insist = |number: usize, mut at: usize| {
        let mut output = None;
        until("an answer", || {
            at += 1;
            let address = addresses.lock().unwrap()[at % 2].clone();
            output = try_push(&address, number);
            repeated.fetch_add(usize::from(output.is_none()), Relaxed);
            output.is_some()
        });
        output.unwrap()
    };
    let outputs = Mutex::new(vec![Value::Null; POSTS]);
    let caller = || {
        while let number @ ..POSTS = next.fetch_add(1, Relaxed) {
            until("the next fault", || number < allowed.load(Relaxed));
            let output = insist(number, number);
            outputs.lock().unwrap()[number] = output;
        }
    };
    scope(|scope| {
        (0..16).for_each(|_| drop(scope.spawn(caller)));
        // Each fault comes in the midst of a quarter of the POSTs.
        for round in 0..4 {
            let leader = (round % 2 == 0).then(|| cluster.leader("queue"));
            let spare = Gateway::start(&cluster, &[]);
            allowed.store((round + 1) * POSTS / 4, Relaxed);
            until("progress", || next.load(Relaxed) > round * POSTS / 4 + 50);
            leader.inspect(|it| cluster.kill_node(*it));
            let address = spare.address.clone();
            gateways[round % 2] = spare;
            addresses.lock().unwrap()[round % 2] = address;
            leader.inspect(|it| cluster.start_node(*it));
        }
    });
    assert!(repeated.load(Relaxed) > 0, "no fault has hit a POST");
    let outputs = outputs.into_inner().unwrap();
    next.store(0, Relaxed);
    let repeater = || {
        while let number @ ..POSTS = next.fetch_add(1, Relaxed) {
            assert_eq!(insist(number, number + 1), outputs[number], "key {number}");
        }
    };
    scope(|scope| (0..16).for_each(|_| drop(scope.spawn(repeater))));
    let distinct = BTreeSet::from_iter(outputs.iter().map(|it| it["Ok"].as_u64().unwrap()));
    assert_eq!(distinct.len(), POSTS);
    assert_eq!(item_count(&gateways[0]), POSTS);
}

#[test]
fn of_posts_that_come_at_once_with_one_key_one_body_is_applied_and_the_other_refused() {
    let cluster = cluster(1, &["queue"]);
    let gateways = [(); 2].map(|()| Gateway::start(&cluster, &[]));
    for key in 0..20 {
        let sent = [(0, "a"), (1, "b"), (1, "a"), (0, "b"), (0, "a"), (0, "b")]
            .map(|(at, item)| send(&gateways[at], PUSH, &key.to_string(), &push(item)));
        let [a, b, a2, b2, a3, b3] = sent.map(Answer::of);
        let (applied, refused) = match a.status == 200 {
            true => ([a, a2, a3], [b, b2, b3]),
            false => ([b, b2, b3], [a, a2, a3]),
        };
        let outputs = applied.map(output);
        assert!(outputs.iter().all(|it| *it == outputs[0]), "{outputs:?}");
        for answer in refused {
            answer.is_refusal(422, "another command or body");
        }
    }
    assert_eq!(item_count(&gateways[1]), 20);
}

#[test]
fn a_key_is_remembered_for_its_time_after_each_use_and_is_free_afterwards() {
    let cluster = cluster(1, &["queue"]);
    let gateway = Gateway::start(&cluster, &["--idempotency-time", "2s"]);
    let first = output(post(&gateway, PUSH, "k", &push("a")));
    let mut used = Instant::now();
    for _ in 0..5 {
        sleep(Duration::from_millis(500));
        used = Instant::now();
        assert_eq!(output(post(&gateway, PUSH, "k", &push("a"))), first);
    }
    until("the end of the key", || {
        sleep(Duration::from_millis(100));
        post(&gateway, PUSH, "k", &push("b")).status == 200
    });
    assert!(used.elapsed() >= Duration::from_secs(2));
    assert_eq!(item_count(&gateway), 2);
    let too_long = command(&cluster, &["gateway", "--idempotency-time", "11m"]);
    fails(too_long, 2, &["from 1s to 10m"]);
}

#[test]
fn a_post_with_a_mistake_is_refused_and_leaves_its_key_free() {
    let cluster = cluster(1, &["queue", "lock"]);
    let (gateway, body) = (Gateway::start(&cluster, &[]), push("a"));
    for (key, told) in [
        ("", "1 to 255"),
        (&"k".repeat(256), "1 to 255"),
        ("\"k", "quote"),
        ("k\r\nIdempotency-Key: k", "twice"),
    ] {
        post(&gateway, PUSH, key, &body).is_refusal(400, told);
    }
    post(&gateway, PUSH, "k", r#"{"qeue": "q"}"#).is_refusal(400, "qeue");
    post(&gateway, &format!("{PUSH}?level=linearizable"), "k", &body).is_refusal(400, "level");
    post(&gateway, "lock/commands/Acquire", "k", r#"{"name": "a"}"#).is_refusal(409, "WebSocket");
    let large = push(&"x".repeat(3 << 19));
    for _ in 0..2 {
        post(&gateway, PUSH, "k", &large).is_refusal(413, "");
    }
    let first = output(post(&gateway, PUSH, "k", &body));
    assert_eq!(output(post(&gateway, PUSH, "\"k\"", &body)), first);
    let listed = post(&gateway, "queue/queries/List", "k", &list().to_string());
    assert_eq!(output(listed)[0]["waiting"], 1);

    let document = Answer::of(gateway.send("GET /openapi.json", "", "")).json;
    let takes_key = |path: &str| {
        let call = &document["paths"][format!("/v1/{path}")]["post"];
        let takes_key = call["parameters"].to_string().contains("Idempotency-Key");
        assert_eq!(takes_key, call["responses"]["422"].is_object());
        takes_key
    };
    let paths = [PUSH, "queue/queries/List", "lock/commands/Acquire"];
    assert_eq!(paths.map(takes_key), [true, false, false]);
}

#[test]
fn a_key_belongs_to_one_group_and_its_answer_has_a_token() {
    let cluster = cluster(1, &[]);
    cluster.create_keyspace_with("wide", "map", &["--groups", "2", "--spread"]);
    let [one, other] = [(); 2].map(|()| Gateway::start(&cluster, &[]));
    let document = Answer::of(one.send("GET /openapi.json", "", "")).json;
    let parameters = &document["paths"]["/v1/wide/commands/Put"]["post"]["parameters"];
    for group in parameters[1]["schema"]["enum"].as_array().unwrap() {
        let group = group.as_str().unwrap();
        let path = |operation: &str| format!("wide/{operation}?group={group}");
        let is_in_group = |key: &char| {
            let found = one.post(&path("queries/Get"), &json!({"key": key}).to_string());
            found.json["warning"].is_null()
        };
        let key = ('a'..='z').find(is_in_group).unwrap();
        let (body, get_body) = (
            json!({"key": key, "value": group}).to_string(),
            json!({"key": key}),
        );
        let first = output(post(&one, &path("commands/Put"), "k", &body));
        let again = post(&other, &path("commands/Put"), "k", &body);
        let token = again.json["token"].as_str().unwrap().to_owned();
        assert_eq!(output(again), first);
        let get = format!("{}&level=causal&token={token}", path("queries/Get"));
        let found = one.output(&get, &get_body).to_string();
        assert!(found.contains(&format!("\"{group}\"")), "{found}");
        post(&other, &path("commands/Delete"), "k", &get_body.to_string())
            .is_refusal(422, "another");
    }
}

#[test]
fn a_repeated_answer_says_so() {
    let cluster = cluster(1, &["queue"]);
    let [one, other] = [(); 2].map(|()| Gateway::start(&cluster, &[]));
    let repeated = [(&one, "a"), (&other, "a"), (&one, "a"), (&one, "b")]
        .map(|(at, key)| post(at, PUSH, key, &push("x")).json["repeated"].as_bool());
    assert_eq!(repeated, [None, Some(true), Some(true), None]);
}
