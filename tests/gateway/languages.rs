//! Programs with the stock libraries of other languages.

use crate::harness::{Gateway, Program, cluster, command, until};
use crate::tools;
use serde_json::{Value, json};
use std::process::Command;

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../gateway");
const KILLS: usize = 4;
const ITEMS_FOR_A_KILL: usize = 100;

/// Under the lock, a program takes an item and raises a counter by reading and writing it. So two holders at once, or a
/// command that is applied twice, would show as a repeated value in the events of that counter.
#[test]
fn python_and_node_share_a_lock_a_queue_and_events_while_leaders_are_killed() {
    let (Some(python), Some(mut node)) = (tools::python_with_websockets(), tools::node()) else {
        return;
    };
    let mut cluster = cluster(3, &["lock", "queue", "map"]);
    let gateway = Gateway::start(&cluster, &[]);
    let total = KILLS * ITEMS_FOR_A_KILL;
    let mut python = Command::new(python.join("python"));
    python.arg("compete.py");
    node.arg("compete.mjs");
    let mut programs = [python, node].map(|mut command| {
        command.arg(format!("ws://{}", gateway.address));
        let mut program = Program::start(command.arg(total.to_string()).current_dir(HERE));
        program.wait_for("ready");
        program
    });
    let push = |items: Vec<String>| {
        let push = json!({"queue": "work", "delay": {"secs": 0, "nanos": 0}, "items": items});
        assert!(gateway.output("queue/commands/Push", &push)["Ok"].is_number());
    };
    let count = || {
        let found = gateway.output("map/queries/Get", &json!({"key": "count"}));
        found["value"].as_str().map_or(0, |it| it.parse().unwrap())
    };
    for (round, keyspace) in (0..KILLS).zip(["lock", "queue", "map"].iter().cycle()) {
        let (first, leader) = (round * ITEMS_FOR_A_KILL, cluster.leader(keyspace));
        push(
            (first..first + ITEMS_FOR_A_KILL)
                .map(|it| it.to_string())
                .collect(),
        );
        until("work to begin", || count() > first);
        cluster.kill_node(leader);
        until("work to end", || {
            programs.iter_mut().for_each(Program::demand_running);
            count() >= first + ITEMS_FOR_A_KILL
        });
        cluster.start_node(leader);
        cluster.wait_until_healthy();
    }
    push(vec!["stop".to_owned(); 2]);

    let mut turns = Vec::new();
    for program in programs {
        let report: Value = serde_json::from_str(&program.succeeds()).unwrap();
        assert_eq!(report["heard"], json!(Vec::from_iter(1..=total)));
        let own: Vec<(usize, u64, usize)> =
            serde_json::from_value(report["turns"].clone()).unwrap();
        assert!(!own.is_empty());
        turns.extend(own);
    }
    turns.sort_unstable();
    assert!(turns.iter().map(|(count, _, _)| *count).eq(1..=total));
    assert!(turns.is_sorted_by(|(_, fence, _), (_, next, _)| fence < next));
    assert!(turns.iter().map(|(_, _, item)| *item).eq(0..total));
}

#[test]
fn the_worker_of_the_manual_gets_each_item_whole_through_a_killed_gateway() {
    let Some(python) = tools::python_with_websockets() else {
        return;
    };
    let manual = include_str!("../../src/manual/gateway.md");
    let code = manual
        .split("```")
        .find_map(|it| it.strip_prefix("python"))
        .unwrap();
    let cluster = cluster(1, &[]);
    let create = "keyspace create queues --machine queue --groups 3 --spread --options tries_max=3";
    cluster.margay(&Vec::from_iter(create.split(' ')));
    let (first, other) = (Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[]));
    let (address, mut python) = (first.address.clone(), Command::new(python.join("python")));
    let mut worker = Program::start(python.env("no_proxy", "*").args(["-c", code, &address]));
    let mut work_off = |items: Value| {
        other.output(
            "queues/commands/Push",
            &json!({"queue": "jobs", "items": items}),
        );
        until("only the bad item is left", || {
            worker.demand_running();
            let listed = cluster.margay(&["queue", "list", "jobs", "-o", "json"]);
            let queue = &listed.parse::<Value>().unwrap()["queues"][0];
            ["waiting", "leased", "dead"].map(|it| &queue[it]) == [0, 0, 1]
        });
    };
    let large = "x".repeat(200_000);
    work_off(json!(["test", {"base64": "/w=="}, large]));
    work_off(json!(["woken"]));
    drop(first.program);
    let _again = Program::start(&mut command(&cluster, &["gateway", "--listen", &address]));
    work_off(json!(["later"]));
    assert!(worker.printed() == format!("test\n{large}\nwoken\nlater\n"));
}

#[test]
fn schemathesis_finds_no_server_error_and_no_answer_against_the_description() {
    let Some(programs) = tools::python_with("schemathesis==4.32.5") else {
        return;
    };
    let cluster = cluster(1, &["jobs", "map", "lock", "queue", "kv", "bench"]);
    let (gateway, folder) = (Gateway::start(&cluster, &[]), tempfile::tempdir().unwrap());
    let checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";
    let examples = std::env::var("MARGAY_EXAMPLES").unwrap_or_else(|_| "10".to_owned());
    let mut run = Command::new(programs.join("schemathesis"));
    run.arg("run")
        .arg(format!("http://{}/openapi.json", gateway.address));
    run.args([
        "--checks",
        checks,
        "--max-examples",
        &examples,
        "--seed",
        "1",
    ]);
    run.args([
        "--phases",
        "coverage,fuzzing",
        "--suppress-health-check",
        "all",
        "--request-timeout",
        "90",
    ]);
    let output = run
        .env("NO_PROXY", "*")
        .current_dir(&folder)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{said}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(said.contains("generated"), "{said}");
    assert_ne!(cluster.margay(&["query", "jobs", "Length"]), "0\n");
}
