//! `call`, `query`, `listen` and `machine`.

use crate::harness::{Program, SERVER, cluster, command, fails, until};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;

fn alone(arguments: &[&str]) -> String {
    Program::start(Command::new(SERVER).args(arguments)).succeeds()
}

#[test]
fn the_server_tells_its_version_and_its_machines_without_a_cluster() {
    let version = alone(&["--version"]);
    assert!(version.starts_with("jobd 1.0.0"), "{version}");
    assert!(version.contains("margay 0."), "{version}");
    let json = |words| serde_json::from_str::<Value>(&alone(words)).unwrap();
    let list = json(&["machine", "list", "-o", "json"]);
    let machines = list["machines"].as_array().unwrap();
    assert_eq!(machines.len(), 6);
    for machine in machines {
        assert_eq!(machine["described"], true);
        assert_eq!(machine["ready"], machine["name"] != "jobs");
        assert!(alone(&["machine", "show", machine["name"].as_str().unwrap()]).contains("command"));
    }
    let text = alone(&["machine", "show", "map"]);
    assert!(
        text.contains("Ends a watch.") && text.contains("expected: The expected version"),
        "{text}"
    );
    let shown = json(&["machine", "show", "jobs", "-o", "json"]);
    assert_eq!(shown["commands"][0]["name"], "Submit");
    assert_eq!(shown["$defs"]["Submit"]["required"], json!(["id"]));
    assert_eq!(shown["default_options"]["length_max"], 1_000);
}

#[test]
fn listen_prints_each_event_and_its_end_ends_its_session() {
    let cluster = cluster(1, &["jobs"]);
    let mut listener = Program::start(&mut command(&cluster, &["listen", "jobs", "Want"]));
    listener.wait_for("listening");
    cluster.margay(&["call", "jobs", "Submit", r#"{"id": 7, "task": "crop"}"#]);
    listener.wait_for("crop");
    let status = || cluster.margay(&["query", "jobs", "StatusOf", r#"{"id": 7}"#]);
    assert_eq!(status(), "\"Taken\"\n");
    listener.signal(Signal::INT);
    let event: Value = serde_json::from_str(&listener.succeeds()).unwrap();
    assert_eq!(event["Job"]["id"], 7);
    until("the job to return", || status() == "\"Waiting\"\n");
}

#[test]
fn a_spread_keyspace_needs_a_key_and_a_token_is_passed_on() {
    let cluster = cluster(1, &[]);
    cluster.create_keyspace_with("wide", "map", &["--groups", "4", "--spread"]);
    for key in ["a", "b", "c", "d"] {
        let put = json!({"key": key, "value": key}).to_string();
        fails(
            command(&cluster, &["query", "wide", "List", "--key", key]),
            5,
            &["each --group"],
        );
        let report = cluster.margay(&["call", "wide", "Put", &put, "--key", key, "-o", "json"]);
        assert_eq!(cluster.margay(&["kv", "get", "wide", key]).trim(), key);
        let report: Value = serde_json::from_str(&report).unwrap();
        let (get, token) = (
            json!({"key": key}).to_string(),
            report["token"].as_str().unwrap(),
        );
        let query = [
            "query",
            "wide",
            "Get",
            &get,
            "--key",
            key,
            "--level",
            "causal",
            "--at-least",
            token,
        ];
        assert!(
            cluster
                .margay(&query)
                .contains(&format!(r#""value":"{key}""#))
        );
    }
}

#[test]
fn a_mistake_in_a_call_is_told_with_field_and_cause() {
    let (cluster, file) = (
        cluster(1, &["jobs"]),
        tempfile::NamedTempFile::new().unwrap(),
    );
    std::fs::write(&file, "[".repeat(1_000_000)).unwrap();
    let deep = format!("@{}", file.path().display());
    for (name, input, told) in [
        ("submit", "{}", &["did you mean `Submit`?"][..]),
        ("Length", "{}", &["is a query, not a command"]),
        (
            "Submit",
            r#"{"id": 1, "tsak": ""}"#,
            &["tsak", "did you mean `task`?"],
        ),
        (
            "Submit",
            r#"{"id": 1.5}"#,
            &["id", "expected a whole number, found 1.5"],
        ),
        (
            "Submit",
            r#"{"id": 1, "priority": 300}"#,
            &["priority", "0 to 255"],
        ),
        ("Submit", "{id: 1}", &["not JSON", "single quotes"]),
        ("Submit", &deep, &["nested more than 127 deep"]),
    ] {
        fails(command(&cluster, &["call", "jobs", name, input]), 3, told);
    }
    assert_eq!(cluster.margay(&["query", "jobs", "Length"]), "0\n");
}

#[test]
fn a_call_that_would_not_do_what_it_seems_to_do_fails() {
    let cluster = cluster(1, &["lock", "kv"]);
    let acquire = ["call", "lock", "Acquire", r#"{"name": "a"}"#];
    fails(command(&cluster, &acquire), 5, &[" lock` for a lock"]);
    let put = |lease: &str| {
        let input = format!(r#"{{"steps": [{{"Put": {{"key": "a", "value": "b"{lease}}}}}]}}"#);
        command(&cluster, &["call", "kv", "Txn", &input])
    };
    fails(put(""), 3, &["lease", "missing"]);
    let declined = put(r#", "lease": null"#).output().unwrap();
    let is_printed = declined.stdout.starts_with(br#"{"Err""#);
    assert!(
        declined.status.code() == Some(10) && is_printed,
        "{declined:?}"
    );
    assert!(put(r#", "lease": 0"#).output().unwrap().status.success());
}
