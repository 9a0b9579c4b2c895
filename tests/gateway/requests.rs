//! Commands and queries by POST.

use crate::harness::{Answer, Gateway, Program, cluster, command, until};
use crate::turns::take_turn_alone;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::Write;

#[test]
fn a_command_is_applied_and_its_token_lets_another_gateway_see_it() {
    let cluster = cluster(3, &["jobs"]);
    let [one, other] = [(); 2].map(|()| Gateway::start(&cluster, &[]));
    for (id, level) in (1..).zip(["causal", "sequential", "bounded", "linearizable"]) {
        let done = one.post("jobs/commands/Submit", &json!({"id": id}).to_string());
        assert_eq!(
            (done.status, &done.json["status"]),
            (200, &json!("applied"))
        );
        let token = done.json["token"].as_str().unwrap();
        let path = format!("jobs/queries/Length?level={level}&token={token}");
        assert_eq!(other.output(&path, &Value::Null), id);
    }
    let done = one.post("jobs/commands/Submit?level=linearizable", r#"{"id": 1}"#);
    assert_eq!(done.json["output"], "Known");
    assert_eq!(done.json["received"], true);
}

#[test]
fn bad_input_is_told_with_field_and_cause_and_changes_nothing() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &[]);
    let deep = "[".repeat(1_000_000) + &"]".repeat(1_000_000);
    let large = json!({"id": 1, "task": "x".repeat(3 << 20)}).to_string();
    let over_a_command = json!({"id": 1, "task": "x".repeat(3 << 19)}).to_string();
    for (body, status, told) in [
        (
            r#"{"id": 1, "priorty": 2}"#,
            400,
            "priorty: no such field; did you mean `priority`?",
        ),
        (
            r#"{"id": 1, "task": 2}"#,
            400,
            "task: expected a string, found 2",
        ),
        (
            r#"{"id": 1, "priority": 256}"#,
            400,
            "priority: 256 is out of the range 0 to 255",
        ),
        (r#"{"id": -1}"#, 400, "id: -1 is out of the range 0 to"),
        (
            r#"{"id": 9007199254740993}"#,
            400,
            "id: JavaScript may have rounded",
        ),
        ("", 400, "id: this field is missing"),
        (
            "{id: 1}",
            400,
            "not JSON: key must be a string at line 1 column 2",
        ),
        (&deep, 400, "nested more than 127 deep"),
        (&large, 413, "a body has at most 2097152 bytes"),
        (&over_a_command, 413, "bytes"),
    ] {
        let answer = gateway.post("jobs/commands/Submit", body);
        answer.is_refusal(status, told);
        let field = told.split_once(": ").filter(|it| it.0 != "not JSON");
        assert_eq!(answer.json["error"]["field"].as_str(), field.map(|it| it.0));
    }
    for (path, status, told) in [
        ("jobs/commands/Sumbit", 404, "did you mean `Submit`?"),
        ("jobs/queries/Submit", 404, "is a command, not a query"),
        ("job/commands/Submit", 404, "job"),
        ("jobs/Submit", 404, "no such path"),
        ("jobs/session", 405, "use GET"),
        ("jobs/commands/Submit?level=causal", 400, "no such level"),
        ("jobs/queries/StatusOf?token=cut", 400, "token: "),
    ] {
        gateway.post(path, r#"{"id": 1}"#).is_refusal(status, told);
    }
    assert_eq!(gateway.output("jobs/queries/Length", &Value::Null), 0);
}

#[test]
fn large_integers_and_any_bytes_come_back_as_they_were() {
    let cluster = cluster(1, &["jobs", "map"]);
    let gateway = Gateway::start(&cluster, &[]);
    let id = u64::MAX.to_string();
    gateway.output("jobs/commands/Submit", &json!({"id": id}));
    let mut worker = gateway.open("jobs");
    worker.call("Want", &Value::Null);
    assert_eq!(worker.next()["event"]["Job"]["id"], id);

    let (key, value) = (json!({"base64": "/wA="}), json!({"base64": "gIE="}));
    gateway.output("map/commands/Put", &json!({"key": key, "value": value}));
    let found = gateway.output("map/queries/Get", &json!({"key": key}));
    assert_eq!(found["value"], value);
}

#[test]
fn a_key_chooses_the_group_as_it_does_for_other_clients() {
    let cluster = cluster(1, &[]);
    cluster.create_keyspace_with("wide", "map", &["--groups", "4", "--spread"]);
    let gateway = Gateway::start(&cluster, &[]);
    for key in ["a", "b", "c", "d", "e", "f"] {
        let put = json!({"key": key, "value": key});
        for list in ["wide/queries/List", "wide/queries/List?key=a"] {
            gateway
                .post(list, "{}")
                .is_refusal(400, "each ?group= of 1, 2, 3, 4");
        }
        let watch = json!({"key": key, "reach": "Prefix"}).to_string();
        let listen =
            crate::harness::command(&cluster, &["listen", "wide", "Watch", &watch, "--key", key]);
        crate::harness::fails(listen, 5, &["each --group"]);
        cluster.margay(&[
            "listen",
            "wide",
            "Watch",
            &json!({"key": key}).to_string(),
            "--count",
            "0",
        ]);
        gateway.output(&format!("wide/commands/Put?key={key}"), &put);
        assert_eq!(cluster.margay(&["kv", "get", "wide", key]).trim(), key);
    }
    let has_a = |group| {
        let (path, get) = (format!("wide/queries/Get?group={group}"), r#"{"key": "a"}"#);
        let in_shell = cluster.margay(&["query", "wide", "Get", get, "--group", group]) != "null\n";
        assert_eq!(
            gateway.post(&path, get).json["output"].is_object(),
            in_shell
        );
        in_shell
    };
    assert_eq!(
        ["1", "2", "3", "4"]
            .into_iter()
            .filter(|it| has_a(*it))
            .count(),
        1
    );
    gateway
        .post("wide/queries/Get?group=5", r#"{"key": "a"}"#)
        .is_refusal(400, "are 1, 2, 3, 4");
}

#[test]
fn the_input_chooses_its_group_and_a_key_that_disagrees_is_refused() {
    let cluster = cluster(1, &[]);
    for machine in ["map", "lock", "queue"] {
        cluster.create_keyspace_with(machine, machine, &["--groups", "3", "--spread"]);
    }
    let gateway = Gateway::start(&cluster, &[]);
    let mut socket = gateway.open_at("lock/session?key=a");
    let mut strays = 0;
    for key in ["a", "b", "c+d", "e", "f", "g"] {
        let put = json!({"key": key, "value": key});
        gateway.output("map/commands/Put", &put);
        assert_eq!(cluster.margay(&["kv", "get", "map", key]).trim(), key);
        cluster.margay(&[
            "call",
            "queue",
            "Push",
            &json!({"queue": key, "items": [key]}).to_string(),
        ]);
        assert_eq!(
            cluster
                .margay(&["queue", "take", key, "--keyspace", "queue"])
                .trim(),
            key
        );

        let put = put.to_string();
        let posted = gateway.post("map/commands/Put?key=a", &put);
        let is_stray = posted.status == 400;
        socket.send(&json!({"query": "Holder", "input": {"name": key}}));
        assert_eq!(socket.next()["status"] == "refused", is_stray, "{key}");
        if is_stray {
            posted.is_refusal(400, "other clients have this key in group");
            let call =
                crate::harness::command(&cluster, &["call", "map", "Put", &put, "--key", "a"]);
            crate::harness::fails(call, 5, &["leave out --key"]);
            strays += 1;
        }
    }
    assert!(strays > 0);
}

#[test]
fn a_misplaced_key_can_be_read_and_deleted_by_the_number_of_its_group_but_not_written() {
    let cluster = cluster(1, &[]);
    cluster.create_keyspace_with("wide", "map", &["--groups", "2", "--spread"]);
    let gateway = Gateway::start(&cluster, &[]);
    let (key, put) = (r#"{"key": "a"}"#, r#"{"key": "a", "value": "b"}"#);
    let post = |operation: &str, group: &str, body| {
        gateway.post(&format!("wide/{operation}?group={group}"), body)
    };
    let refusing = ["1", "2"]
        .into_iter()
        .filter(|it| post("commands/Put", it, put).status == 400);
    let [other] = Vec::from_iter(refusing)[..] else {
        panic!("exactly one group has the key")
    };
    for operation in ["queries/Get", "commands/Delete"] {
        let answer = post(operation, other, key);
        assert!(
            answer.status == 200 && answer.json["warning"].is_string(),
            "{answer:?}"
        );
    }
    cluster.margay(&["query", "wide", "Get", key, "--group", other]);
    cluster.margay(&["call", "wide", "Delete", key, "--group", other]);
    let call = crate::harness::command(&cluster, &["call", "wide", "Put", put, "--group", other]);
    crate::harness::fails(call, 5, &["its key belongs to group"]);
    assert_eq!(cluster.margay(&["kv", "get", "wide", "a"]).trim(), "b");
}

#[test]
fn large_items_and_long_values_arrive_whole() {
    let cluster = cluster(1, &["queue", "kv"]);
    let gateway = Gateway::start(&cluster, &[]);
    let long = |count: u32| (0..count).map(|it| format!("{it:7},")).collect::<String>();
    let (item, value) = (long(30_000), long(100_000));
    gateway.output(
        "queue/commands/Push",
        &json!({"queue": "q", "items": [item, item, item]}),
    );
    let take = json!({"queue": "q", "count": 1, "lease": {"secs": 600, "nanos": 0}});
    let mut socket = gateway.open("queue");
    assert!(socket.call("Take", &take)["Ok"]["items"][0]["bytes"] == item);
    let listen = ["listen", "queue", "Take", &take.to_string(), "--count", "0"];
    let said = crate::harness::command(&cluster, &listen)
        .output()
        .unwrap()
        .stderr;
    assert!(String::from_utf8_lossy(&said).contains(&item));

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, &value).unwrap();
    cluster.margay(&[
        "kv",
        "put",
        "kv",
        "k",
        "--file",
        file.path().to_str().unwrap(),
    ]);
    let range =
        json!({"keys": {"One": "k"}, "at": "Now", "from": "", "pairs_max": 9, "has_values": true});
    for page in [
        gateway.output("kv/queries/Range", &range),
        gateway.output("kv/queries/RangeAs", &json!(["Anonymous", range])),
        cluster
            .margay(&["query", "kv", "Range", &range.to_string()])
            .parse()
            .unwrap(),
    ] {
        assert!(page["Ok"]["pairs"][0]["value"] == value);
    }
    for wanted in [10, value.len()] {
        let from = json!({"revision": 2, "change": 0});
        let asked = json!({
            "keys": {"One": "k"}, "from": from, "through": 9,
            "has_previous": true, "value_bytes_max": wanted,
        });
        assert!(
            gateway.output("kv/queries/Changes", &asked)["Ok"]["changes"][0]["pair"]["value"]
                == value[..wanted]
        );
    }
}

#[test]
fn a_command_without_an_answer_is_unknown_and_one_that_was_never_sent_is_refused() {
    let mut cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &["--timeout", "2s"]);
    let submit = |id: u64| gateway.post("jobs/commands/Submit", &json!({"id": id}).to_string());
    until("a first command", || submit(1).status == 200);
    cluster.node(1).pause();
    let lost = submit(2);
    assert_eq!(
        (lost.status, &lost.json["status"]),
        (504, &json!("unknown"))
    );
    cluster.node(1).resume();
    until("its repetition", || submit(2).status == 200);

    cluster.kill_node(1);
    let health = || Answer::of(gateway.send("GET /health", "", "")).status;
    until("the gateway to notice", || health() == 503);
    submit(3).is_refusal(503, "no node can be reached");
    cluster.start_node(1);
    until("the node", || submit(1).status == 200);
    assert_eq!(health(), 200);
    assert_eq!(cluster.margay(&["query", "jobs", "Length"]), "2\n");
}

#[test]
fn a_keyspace_that_is_made_anew_is_called_as_its_new_machine() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.output("jobs/commands/Submit", &json!({"id": 1}));
    for machine in ["jobs", "map"] {
        cluster.margay(&["keyspace", "delete", "jobs", "--yes"]);
        cluster.create_keyspace("jobs", machine, 1);
        let answer = gateway.post("jobs/commands/Submit", r#"{"id": 1}"#);
        match machine {
            "jobs" => assert_eq!(answer.json["output"], "Added", "{answer:?}"),
            _ => answer.is_refusal(404, "no such command"),
        }
    }
    gateway.output("jobs/commands/Put", &json!({"key": "a", "value": "b"}));
}

#[test]
fn a_weak_query_never_goes_back_behind_an_answer_of_its_gateway() {
    let mut cluster = cluster(3, &["jobs"]);
    let gateway = Gateway::start(&cluster, &[]);
    for (id, level) in (1..).zip(["sequential", "causal"]) {
        let leader = cluster.leader("jobs");
        gateway.output("jobs/commands/Submit", &json!({"id": id}));
        cluster.kill_node(leader);
        assert_eq!(
            gateway.output(&format!("jobs/queries/Length?level={level}"), &Value::Null),
            id
        );
        cluster.start_node(leader);
        cluster.wait_until_healthy();
    }
}

#[test]
fn a_command_that_waits_for_a_receiver_holds_up_no_other() {
    take_turn_alone();
    let cluster = cluster(1, &["map"]);
    let gateway = Gateway::start(&cluster, &[]);
    let watch = ["listen", "map", "Watch", r#"{"key": "a", "reach": "Key"}"#];
    let mut listener = Program::start(&mut command(&cluster, &watch));
    listener.wait_for("listening");
    listener.signal(Signal::STOP);
    let put = r#"{"key": "a", "value": "b"}"#;
    let waiting = gateway.send("POST /v1/map/commands/Put?level=linearizable", "", put);
    until("it to be applied", || {
        !gateway
            .output("map/queries/Get", &json!({"key": "a"}))
            .is_null()
    });
    let other = gateway.output("map/commands/Put", &json!({"key": "c", "value": "d"}));
    assert!(other["Ok"].is_object());
    waiting.set_nonblocking(true).unwrap();
    assert!(waiting.peek(&mut [0]).is_err(), "it was answered first");
    waiting.set_nonblocking(false).unwrap();
    assert_eq!(Answer::of(waiting).json["status"], "applied");
}

#[test]
fn fields_that_are_left_out_have_the_defaults_of_the_manual() {
    let cluster = cluster(1, &["map", "kv"]);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.output("map/commands/Put", &json!({"key": "a", "value": "b"}));
    assert_eq!(
        gateway.output("map/queries/List", &json!({}))["entries"][0]["value"],
        "b"
    );
    cluster.margay(&["kv", "put", "kv", "a", "b"]);
    let page = gateway.output("kv/queries/Range", &json!({"keys": {"One": "a"}}));
    assert_eq!(page["Ok"]["pairs"][0]["value"], "b");
    assert_eq!(
        gateway.output("kv/commands/Grant", &json!({"ttl_seconds": 9}))["Ok"]["ttl_seconds"],
        9
    );
}

#[test]
fn the_rules_of_http_hold_and_a_name_twice_is_refused() {
    let cluster = cluster(1, &["jobs"]);
    let gateway = Gateway::start(&cluster, &[]);
    for page in ["health", "metrics", "openapi.json"] {
        assert_eq!(
            Answer::of(gateway.send(&format!("HEAD /{page}"), "", "")).status,
            200
        );
    }
    let mut without_host = gateway.connect();
    without_host
        .write_all(b"GET /health HTTP/1.1\r\nConnection: close\r\n\r\n")
        .unwrap();
    Answer::of(without_host).is_refusal(400, "Host");
    gateway
        .post("jobs/commands/Submit", r#"{"a": {"b": 1, "b": 2}}"#)
        .is_refusal(400, "\"b\" twice");
    drop(cluster);
    until("the gateway has no node", || {
        let answer = Answer::of(gateway.send("GET /health", "", ""));
        answer.status == 503 && answer.head.contains("retry-after: 1")
    });
}
