//! A WebSocket is a session.

use crate::harness::{Gateway, Socket, cluster, until};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

fn holder(gateway: &Gateway) -> Socket {
    let mut socket = gateway.open("lock");
    let output = socket.call("Acquire", &json!({"name": "a"}));
    assert!(output["Granted"].is_object(), "{output}");
    assert_eq!(socket.next()["event"]["is_granted"], true);
    socket
}

#[test]
fn commands_sent_at_once_are_applied_once_and_in_order_while_leaders_die() {
    const COUNT: u64 = 1_200;
    let mut cluster = cluster(3, &["map"]);
    let gateway = Gateway::start(&cluster, &["--silence-max", "5m"]);
    let mut socket = gateway.open("map");
    socket.call("Watch", &json!({"key": "k", "reach": "Key"}));
    let (mut answers, mut events) = (0, 0);
    for id in 0..COUNT {
        let input = json!({"key": "k", "value": id.to_string()});
        socket.send(&json!({"id": id, "command": "Put", "input": input}));
        if id % 400 == 399 {
            let leader = cluster.leader("map");
            cluster.kill_node(leader);
            while events <= id {
                let message = socket.next();
                if message["type"] == "event" {
                    assert_eq!(message["event"]["Put"]["value"], events.to_string());
                    assert!(events < answers, "an event comes after its answer");
                    events += 1;
                } else {
                    assert_eq!(message["id"], answers, "{message}");
                    assert_eq!(message["status"], "applied", "{message}");
                    answers += 1;
                }
            }
            cluster.start_node(leader);
            cluster.wait_until_healthy();
        }
    }
    assert_eq!((answers, events), (COUNT, COUNT));
}

#[test]
fn a_bad_message_is_refused_and_the_session_goes_on() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &[]);
    let mut socket = gateway.open("jobs");
    for (text, told) in [
        (
            r#"{"id": 1, "command": "Sumbit"}"#,
            "did you mean `Submit`?",
        ),
        (
            r#"{"id": 1, "comand": "Submit"}"#,
            "did you mean `command`?",
        ),
        (
            r#"{"id": 1, "query": "StatusOf", "input": {"id": true}}"#,
            "id: expected a whole number",
        ),
        ("[]", "expected an object"),
        (&"[".repeat(1_000_000), "nested more than 127 deep"),
    ] {
        socket.0.send(Message::text(text)).unwrap();
        let answer = socket.next();
        assert_eq!(answer["status"], "refused");
        assert_eq!(answer["id"] == 1, text.starts_with('{'));
        assert!(
            answer["error"]["message"].as_str().unwrap().contains(told),
            "{answer}"
        );
    }
    socket.send(&json!({"command": "Submit", "input": {"id": 1}}));
    socket.send(&json!({"id": "asked", "query": "Length", "level": "sequential"}));
    let answers = [socket.next(), socket.next()];
    let asked = answers.iter().find(|it| it["id"] == "asked").unwrap();
    assert_eq!(asked["output"], 1);
}

#[test]
fn each_end_of_a_socket_releases_what_it_held() {
    let cluster = cluster(1, &["lock"]);
    let released = |end: &str| {
        let holder = || cluster.margay(&["query", "lock", "Holder", r#"{"name": "a"}"#]);
        until(end, || holder() == "null\n");
    };
    let told = |socket: &mut Socket, reason: &str| {
        let last = socket.next();
        assert_eq!(last["type"], "ended");
        assert!(last["reason"].as_str().unwrap().contains(reason), "{last}");
    };
    let gateway = Gateway::start(&cluster, &["--silence-max", "5m"]);
    let mut socket = holder(&gateway);
    socket.0.close(None).unwrap();
    released("a close");
    drop(holder(&gateway));
    released("a broken connection");

    let mut socket = holder(&gateway);
    socket.send(&Value::from("x".repeat(2 << 20)));
    told(&mut socket, "at most 2097152 bytes");
    released("a large message");

    let mut socket = holder(&gateway);
    gateway.program.signal(Signal::STOP);
    released("a pause of the gateway");
    gateway.program.signal(Signal::CONT);
    told(&mut socket, "expired");

    let mut socket = holder(&gateway);
    gateway.program.signal(Signal::TERM);
    told(&mut socket, "the gateway stops");
    gateway.program.succeeds();
    released("a stop of the gateway");

    let gateway = Gateway::start(&cluster, &["--silence-max", "3s"]);
    let _silent = holder(&gateway);
    released("a silent client");
}

#[test]
fn a_confirmed_lock_outlasts_a_broken_socket_and_a_stop_of_the_gateway() {
    let cluster = cluster(1, &["lock"]);
    let held = || cluster.margay(&["query", "lock", "Holder", r#"{"name": "a"}"#]);
    // The timeout of requests is shorter than the promise.
    for signal in [None, Some(Signal::TERM), Some(Signal::STOP)] {
        let gateway = Gateway::start(&cluster, &["--timeout", "2s"]);
        let mut socket = holder(&gateway);
        let fence: Value = held().parse().unwrap();
        let sent_ns = margay_client::clock::now_ns();
        assert_eq!(socket.call("Confirm", &json!({"fence": fence})), true);
        match signal {
            Some(signal) => gateway.program.signal(signal),
            None => drop(socket),
        }
        until("the lock is free", || held() == "null\n");
        // A client whose clock is slow by a twelfth needs this long to count the promised five seconds.
        assert!(
            margay_client::clock::now_ns() - sent_ns >= 5_000_000_000 / 11 * 12,
            "{signal:?}"
        );
    }
}

#[test]
fn a_socket_ends_with_its_keyspace() {
    let cluster = cluster(1, &["lock"]);
    let gateway = Gateway::start(&cluster, &["--silence-max", "5m"]);
    let mut socket = holder(&gateway);
    cluster.margay(&["keyspace", "delete", "lock", "--yes"]);
    assert_eq!(socket.next()["type"], "ended");
}

#[test]
fn no_answer_overtakes_an_event_that_it_reflects_and_no_event_an_older_answer() {
    const COUNT: usize = 300;
    let cluster = cluster(1, &["map"]);
    let gateway = Gateway::start(&cluster, &["--silence-max", "5m"]);
    let mut socket = gateway.open("map");
    socket.call("Watch", &json!({"key": "k", "reach": "Key"}));
    for _ in 0..COUNT {
        socket.send(&json!({"id": "put", "command": "Put", "input": {"key": "k", "value": "v"}}));
        socket.send(
            &json!({"id": "get", "query": "Get", "level": "sequential", "input": {"key": "k"}}),
        );
    }
    let place = |message: Value| match message["id"].as_str() {
        Some("put") => (message["output"]["Ok"]["version"].as_u64().unwrap(), 0),
        None => (message["event"]["Put"]["version"].as_u64().unwrap(), 1),
        Some(_) => (message["output"]["version"].as_u64().unwrap(), 2),
    };
    let places = Vec::from_iter((0..3 * COUNT).map(|_| place(socket.next())));
    assert!(places.is_sorted(), "{places:?}");
}

#[test]
fn a_client_that_works_off_a_backlog_meets_pings_on_its_way() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &["--silence-max", "5m"]);
    let mut socket = gateway.open("jobs");
    (0..100).for_each(|_| socket.send(&json!({"query": "Length"})));
    let is_ping = Vec::from_iter((0..100).map(|_| socket.0.read().unwrap().is_ping()));
    assert!(is_ping.windows(9).all(|it| it.contains(&true)));
}
