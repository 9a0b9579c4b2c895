//! A real Prometheus scrapes a cluster, and judges the generated alerts and the dashboard.

use super::has;
use crate::etcd::door::Door;
use crate::harness::{Cluster, Http, Load, Shape, Verb, eventually, margay};
use crate::security::Certs;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::process::Command;

/// It needs quoting in YAML and in PromQL.
const JOB: &str = "ours: \"a\" 'b'";

fn generated(words: &[&str]) -> String {
    let output = margay(&["generate"]).args(words).output();
    let output = output.expect("the binary was built");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("it prints text")
}

fn demand_accepted(promtool: &mut Command) {
    let output = promtool.output().expect("it is installed");
    assert!(output.status.success(), "{output:?}");
}

fn start(cluster: &Cluster, nodes: &[Http], door: &Door, own: &Http) -> Verb {
    let path = |name: &str| cluster.directory().join(name);
    let rules = generated(&["alerts", "--job", JOB, "--for", "1s"]);
    fs::write(path("alerts.yml"), rules).expect("it is ours");
    let usual = generated(&["alerts", "--etcd-job", "doors"]);
    fs::write(path("usual.yml"), usual).expect("it is ours");
    let files = ["alerts.yml", "usual.yml"].map(path);
    demand_accepted(
        Command::new("promtool")
            .args(["check", "rules"])
            .args(files),
    );
    let targets: Vec<&String> = nodes.iter().map(|node| &node.address).collect();
    let config = json!({
        "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
        "rule_files": ["alerts.yml"],
        "scrape_configs": [
            { "job_name": JOB, "static_configs": [{ "targets": targets }] },
            { "job_name": "doors", "static_configs": [{ "targets": [door.http.address] }] },
        ],
    });
    fs::write(path("prometheus.yml"), config.to_string()).expect("it is ours");
    let mut command = Command::new("prometheus");
    command.arg("--config.file").arg(path("prometheus.yml"));
    command.arg("--storage.tsdb.path").arg(path("series"));
    command.args(["--web.listen-address", &own.address]);
    Verb::of(cluster, command)
}

fn ask(prometheus: &Http, path: &str) -> Result<Value, String> {
    let (_, body) = prometheus.get(&format!("/api/v1/{path}"))?;
    let mut answer: Value = serde_json::from_str(&body).map_err(|_| body.clone())?;
    let is_done = answer["status"] == "success";
    is_done.then(|| answer["data"].take()).ok_or(body)
}

/// Waits until a query has a number as a result.
fn demand_data(prometheus: &Http, query: &str) {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
    eventually(query, || {
        let data = ask(prometheus, &format!("query?query={encoded}"))?;
        let mut results = data["result"].as_array().into_iter().flatten();
        let has_number = results.any(|it| it["value"][1] != "NaN");
        has_number.ok_or(data.to_string())
    });
}

fn demand_dashboard(prometheus: &Http) {
    let dashboard: Value = serde_json::from_str(&generated(&["dashboard"])).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("a list").iter();
    let panels = panels.flat_map(|it| it["panels"].as_array().into_iter().flatten().chain([it]));
    let targets = panels.filter_map(|panel| panel["targets"].as_array());
    let targets: Vec<&Value> = targets.flatten().collect();
    assert!(targets.len() >= 40);
    for target in targets {
        let query = target["expr"].as_str().expect("text");
        let query = query.replace("\"$job\"", &json!(JOB).to_string());
        let query = query.replace("$instance", ".*");
        let query = query.replace("$__rate_interval", "1m");
        demand_data(prometheus, &query);
        if query.contains("_timestamp_seconds") {
            // It is a distance from now, not the decades since 1970.
            demand_data(prometheus, &format!("abs({query}) < 1e9"));
        }
    }
}

/// A rule whose labels do not match, or that names no metric, would never fire and never fail.
fn demand_rules(prometheus: &Http) {
    let rules = generated(&["alerts", "--job", JOB, "-o", "json"]);
    let rules: Value = serde_json::from_str(&rules).expect("JSON");
    for rule in rules["groups"][0]["rules"].as_array().expect("a list") {
        let query = rule["expr"].as_str().expect("text");
        let mut signs = [" == ", " > ", " < "].into_iter();
        match signs.find_map(|sign| query.split_once(sign)) {
            Some((left, right)) => demand_data(prometheus, &format!("{left} + {right}")),
            None => assert!(query.starts_with("absent("), "{query}"),
        }
    }
}

#[test]
fn prometheus_scrapes_a_cluster_fills_the_dashboard_and_fires_when_a_node_is_killed() {
    if !has("prometheus") || !has("promtool") {
        return;
    }
    let mut cluster = Cluster::blank(3);
    // Only a node with certificates tells when they expire.
    let certs = Certs::new(&cluster, "certs");
    for node in &mut cluster.nodes {
        certs.start(node, "mixed", "node");
    }
    let nodes: Vec<Http> = cluster.nodes.iter_mut().map(Http::of).collect();
    cluster.form(2, &cluster.endpoints());
    let (door, prometheus) = (Door::start(&cluster), Http::draw());
    let _process = start(&cluster, &nodes, &door, &prometheus);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.succeeds(&["keyspace", "create", "queues", "--machine", "queue"]);
    demand_data(&prometheus, "count(margay_ready == 1) == 3");
    // A rate needs a call between two scrapes.
    demand_data(&prometheus, "margay_etcd_has_leader == 1");
    door.put("a", "1");
    demand_data(
        &prometheus,
        "margay_etcd_request_duration_seconds_count > 0",
    );
    door.put("a", "2");
    let mut load = Load::start(&cluster, Shape::default());
    load.advance(200);
    let answered = load.finish();
    demand_data(
        &prometheus,
        &format!("sum(margay_commands_total) >= {answered}"),
    );
    demand_data(&prometheus, "sum(margay_leaders) == 6");
    demand_data(&prometheus, "sum(margay_elections_won_total) >= 6");
    demand_rules(&prometheus);
    let backup = cluster.directory().join("backup");
    cluster.succeeds(&["backup", "create", "--to", crate::harness::text(&backup)]);
    demand_dashboard(&prometheus);

    let file = cluster.directory().join("metrics.txt");
    // promtool dislikes the type in this name, which is released.
    let metrics = nodes[0]
        .says("/metrics", 200, "margay_live")
        .replace("margay_machine_gauge", "margay_machine_value");
    fs::write(&file, metrics).expect("it is ours");
    let file = File::open(file).expect("it is there");
    demand_accepted(
        Command::new("promtool")
            .args(["check", "metrics"])
            .stdin(file),
    );

    cluster.nodes[2].kill();
    let firing = |name: &str, node: &Http| {
        let labels = format!("alertname=\"{name}\",instance=\"{}\"", node.address);
        demand_data(
            &prometheus,
            &format!("ALERTS{{{labels},alertstate=\"firing\"}}"),
        );
    };
    firing("MargayNodeDown", &nodes[2]);
    firing("MargayPeerSilent", &nodes[0]);
}
