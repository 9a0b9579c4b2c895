//! The load generator for large servers: automatic sizes, one load from several generators, and `scale`.

use crate::harness::Cluster;
use crate::studies::{Desk, INVALID, LIMIT_MISSED as CHECK_FAILED, USAGE};
use serde_json::{Value, json};
use std::fs;
use std::process::{Command, Output};

const MEASURED: [i32; 2] = [0, INVALID];

/// Returns a cluster of one node, and its address.
fn node_with(shards: usize) -> (Cluster, String) {
    let cluster = Cluster::blank_with_shards(&[shards]);
    let address = cluster.endpoints().join(",");
    cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &address]);
    (cluster, address)
}

fn unix_seconds() -> u64 {
    let date = Command::new("date")
        .arg("+%s")
        .output()
        .expect("it is installed");
    String::from_utf8_lossy(&date.stdout)
        .trim()
        .parse()
        .expect("it is a number")
}

/// Runs both parts of `load`, with different numbers of threads, and saves them below `folder`.
fn run_parts(desk: &Desk, load: &str, folder: &str) -> [Value; 2] {
    let is_late = |output: &Output| {
        let said = String::from_utf8_lossy(&output.stderr);
        said.contains("not ready at --start-at") || said.contains("--start-at has passed")
    };
    // A start is tried again with a longer lead if a generator was not ready in time, as on a busy host.
    for lead_s in [3, 15, 60] {
        let start_at = unix_seconds() + lead_s;
        let outputs = std::thread::scope(|scope| {
            let generators = [1, 2].map(|number| {
                let part = format!("--part {number}/2 --threads {number} --out {folder}/{number}");
                let line = format!("run {load} --check --warmup 0s --duration 2s -o json --start-at {start_at} {part}");
                scope.spawn(move || desk.output(&line))
            });
            generators.map(|it| it.join().expect("it ends"))
        });
        if !outputs.iter().any(is_late) {
            return outputs.map(|it| Desk::parse(&it, &MEASURED));
        }
    }
    panic!("the generators are never ready");
}

/// Changes the saved report of a part.
fn edit(desk: &Desk, part: &str, change: impl FnOnce(&mut Value)) {
    let path = desk.path(part).join("run.json");
    let mut report =
        serde_json::from_slice(&fs::read(&path).expect("it was saved")).expect("it is JSON");
    change(&mut report);
    fs::write(path, report.to_string()).expect("it is ours");
}

#[test]
fn a_run_names_idle_groups_and_shards_and_auto_loads_them_all() {
    let (_cluster, address) = node_with(3);
    let desk = Desk::new();
    let load = format!("run -e {address} --rate 100 --warmup 0s --duration 3s --check -o json");
    let idle = desk.said(&format!("{load} --groups 5 --clients 2"), &MEASURED);
    for words in [
        "3 of 5 groups get no load",
        "1 of the cluster's 3 shards get no load",
    ] {
        assert!(idle.contains(words), "{words} in {idle}");
    }
    let output = desk.output(&format!(
        "{load} --groups auto --clients auto --threads auto --pin auto"
    ));
    let (report, said) = (
        Desk::parse(&output, &MEASURED),
        String::from_utf8_lossy(&output.stderr),
    );
    assert!(
        said.contains("`bench-3` of 3 groups") && !said.contains("no load"),
        "{said}"
    );
    assert_eq!(report["workload"]["clients"], 192, "{report}");
    assert_eq!(report["coverage"]["loaded_shards"], 3, "{report}");
    assert!(
        report["shard_usage"]["busiest"].as_f64() > Some(0.0),
        "{report}"
    );
    let pinned = report["client_cores"].as_array().expect("they are pinned");
    assert_eq!(report["workload"]["threads"], pinned.len(), "{report}");
    desk.run(&format!("{load} --pin 1023"), &[USAGE]);
}

#[test]
fn the_parts_of_a_load_add_up_and_only_their_sum_shows_a_lost_command() {
    let (_cluster, address) = node_with(2);
    let desk = Desk::new();
    let parts = run_parts(
        &desk,
        &format!("-e {address} --groups 3 --clients 7 --rate 201"),
        "p",
    );
    let merged = desk.run("merge p/2 p/1 --out p/all -o json", &MEASURED);
    assert_eq!(
        parts
            .each_ref()
            .map(|it| &it["operations"]["write"]["count"]),
        [202, 200]
    );
    assert_eq!(merged["operations"]["write"]["count"], 402, "{merged}");
    assert_eq!(merged["check"]["commands"], 402, "{merged}");
    let load = ["clients", "rate_per_s", "threads"].map(|it| &merged["workload"][it]);
    assert_eq!(load, [7, 201, 3]);
    assert_eq!(merged["merged"]["warnings"], json!([]));
    desk.run("report p/all", &[0]);

    for (line, words) in [
        ("merge p/1", "2/2"),
        ("merge p/1 p/2 p/1", "part 1/2 is repeated"),
        ("merge p/all", "not a part"),
        ("merge p --out p/1", "would be overwritten"),
    ] {
        let said = desk.said(line, &[USAGE]);
        assert!(said.contains(words), "{words} in {said}");
    }
    edit(&desk, "p/2", |it| {
        for clock in it["part"]["clock"]
            .as_object_mut()
            .expect("it was read")
            .values_mut()
        {
            clock["started_s"] = json!(clock["started_s"].as_f64().expect("it is a time") - 30.0);
        }
        it["verdict"]["limited_by_generator"] = json!(true);
    });
    let skewed = desk.run("merge p -o json", &[INVALID]);
    assert!(
        skewed["merged"]["warnings"][0]
            .to_string()
            .contains("s behind"),
        "{skewed}"
    );
    assert!(
        skewed["verdict"]["text"].to_string().contains("clocks"),
        "{skewed}"
    );
    assert_eq!(skewed["verdict"]["limited_by_generator"], true, "{skewed}");
    edit(&desk, "p/2", |it| {
        let counted = &mut it["part"]["totals"]["1"]["counted"];
        *counted = json!(counted.as_u64().expect("it is a count") + 1);
    });
    assert!(desk.run("merge p -o json", &[CHECK_FAILED])["check"].is_null());
    edit(&desk, "p/2", |it| {
        it["part"]["run"]["start_at_s"] = json!(5.0)
    });
    assert!(desk.said("merge p", &[USAGE]).contains("different runs"));
}

#[test]
fn the_parts_of_a_load_have_their_own_keys() {
    let (_cluster, address) = node_with(1);
    let desk = Desk::new();
    run_parts(
        &desk,
        &format!("-e {address} --machine kv --keys 21 --clients 4 --rate 200"),
        "p",
    );
    let merged = desk.run("merge p -o json", &MEASURED);
    assert_eq!(merged["check"]["commands"], 21 + 400, "{merged}");
}

#[test]
fn scale_draws_its_steps_and_draws_no_conclusion_from_one() {
    let desk = Desk::new();
    let scaling = desk.run(
        "scale --shards 1 --warmup 0s --duration 1s --out s -o json",
        &[0],
    );
    assert_eq!(scaling["steps"][0]["efficiency"], 1.0, "{scaling}");
    assert_eq!(scaling["conclusive"], false, "{scaling}");
    let page = fs::read_to_string(desk.path("s/report.md")).expect("it was written");
    assert!(
        page.contains("NO CONCLUSION") && page.contains("report-1-shards-p99.svg"),
        "{page}"
    );
    let picture = fs::read_to_string(desk.path("s/report-1-shards.svg")).expect("it was written");
    assert!(picture.contains("ideal"), "{picture}");
    for line in [
        "scale --shards 1024",
        "scale --rate 5",
        "scale -e n1",
        "scale --machine kv",
    ] {
        desk.run(line, &[USAGE]);
    }
}
