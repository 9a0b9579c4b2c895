//! The load generator with clusters of its own: faults, threads, sweeps, pairs and pages.
//!
//! Every limit here is one that no machine can keep, so no result depends on how fast this one is.

use crate::harness::take_turn;
use crate::open_loop::generator;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};
use tempfile::TempDir;

pub(crate) const USAGE: i32 = 2;
pub(crate) const LIMIT_MISSED: i32 = 10;
/// What an open loop ends with instead, if the machine made the generator late.
pub(crate) const INVALID: i32 = 11;

/// A directory in which the generator is run.
pub(crate) struct Desk {
    generator: PathBuf,
    directory: TempDir,
}

impl Desk {
    pub(crate) fn new() -> Self {
        take_turn();
        Self {
            generator: generator(),
            directory: tempfile::tempdir().expect("a directory can be made"),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Requires one of these exit codes. Returns the object that was printed, or null.
    pub(crate) fn run(&self, line: &str, exits: &[i32]) -> Value {
        Self::parse(&self.output(line), exits)
    }

    /// Requires one of these exit codes, and returns the standard error.
    pub(crate) fn said(&self, line: &str, exits: &[i32]) -> String {
        let output = self.output(line);
        Self::parse(&output, exits);
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    pub(crate) fn output(&self, line: &str) -> Output {
        let mut command = Command::new(&self.generator);
        command.args(line.split(' ')).current_dir(&self.directory);
        // Its nodes inherit this. A busy disk may not fill spares of the default size while the generator waits.
        command.env("MARGAY_LOG_SEGMENT_BYTES", "8388608");
        command.output().expect("it was built")
    }

    /// Requires that `output` has one of these exit codes. Returns the object that was printed, or null.
    pub(crate) fn parse(output: &Output, exits: &[i32]) -> Value {
        assert!(
            output.status.code().is_some_and(|it| exits.contains(&it)),
            "{output:?}"
        );
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }
}

/// Look at the count: the schedules of both threads add up to the rate, and nothing is lost with the leader.
#[test]
fn two_threads_lose_nothing_when_the_leader_is_killed() {
    let desk = Desk::new();
    let workload = "groups = 1\nclients = 5\nrate = 101\nfault = ['at=0s kill-leader for=1s']";
    fs::write(desk.path("load.toml"), workload).expect("it can be written");
    let line =
        "run --workload load.toml --threads 2 --warmup 0s --duration 5s --fail-if p50>1us -o json";
    let report = desk.run(line, &[LIMIT_MISSED, INVALID]);
    assert_eq!(report["operations"]["write"]["count"], 505, "{report}");
    assert_eq!(report["check"]["commands"], 505, "{report}");
    assert_eq!(report["check"]["replicas"], 3, "{report}");
    assert_eq!(report["faults"][0]["led_count"], 1, "{report}");
    assert!(report["client_threads_busy"][1].is_f64(), "{report}");
    let verdict = report["verdict"]["text"].as_str().unwrap();
    let is_marked = verdict.contains("margay and loadgen are not optimised");
    assert_eq!(is_marked, cfg!(debug_assertions), "{report}");
}

#[test]
fn each_item_of_a_queue_is_acknowledged_once_when_the_leader_is_killed() {
    let desk = Desk::new();
    let workload = "machine = 'queue'\ngroups = 2\nsize = '4KiB'\nbatch = 20\nclients = 4\nrate = 100\n\
        incompressible = true\nfault = ['at=1s kill-leader for=1s']";
    fs::write(desk.path("load.toml"), workload).expect("it can be written");
    let line = "run --workload load.toml --threads 2 --warmup 0s --duration 4s -o json";
    let report = desk.run(line, &[0, INVALID]);
    assert_eq!(report["workload"]["incompressible"], true, "{report}");
    assert_eq!(report["operations"]["write"]["count"], 400, "{report}");
    assert_eq!(report["check"]["replicas"], 3, "{report}");
    assert!(report["check"]["items"].as_u64() >= Some(1_024), "{report}");
    let line = "run --workload queue --check --spawn 1 --warmup 0s --duration 300ms -o json";
    let report = desk.run(line, &[0]);
    assert_eq!(report["cluster"]["machine"], "queue", "{report}");
    assert!(report["check"]["items"].as_u64() >= Some(512), "{report}");
}

#[test]
fn each_put_counts_once_and_no_read_is_stale_when_the_leader_is_killed() {
    for machine in ["map", "kv"] {
        let desk = Desk::new();
        let workload = "keys = 3000\nkey-size = 40\nskew = 'zipf:0.99'\nreads = 0.5\nclients = 6\nrate = 200\n\
            fault = ['at=1s kill-leader for=1s']";
        fs::write(desk.path("load.toml"), workload).expect("it can be written");
        let line = format!(
            "run --workload load.toml --machine {machine} --threads 2 --warmup 0s --duration 3s -o json"
        );
        let report = desk.run(&line, &[0, INVALID]);
        let count = |kind: &str| {
            report["operations"][kind]["count"]
                .as_u64()
                .expect("it has both")
        };
        assert_eq!(count("write") + count("read"), 600, "{report}");
        assert_eq!(
            report["check"]["commands"],
            3_000 + count("write"),
            "{report}"
        );
        assert_eq!(report["check"]["replicas"], 3, "{report}");
    }
}

/// With this many keys, the machines look ahead.
#[test]
fn a_large_state_is_filled_loaded_and_read_back() {
    for machine in ["map", "kv"] {
        let load = "--workload ycsb-a --keys 40k --size 32 --groups 1 --spawn 1 --warmup 0s --duration 300ms";
        let line = format!("run {load} --machine {machine} --incompressible --check -o json");
        let report = Desk::new().run(&line, &[0]);
        assert_eq!(report["workload"]["incompressible"], true, "{report}");
        assert_eq!(report["workload"]["skew"], "zipf:0.99", "{report}");
        assert!(
            report["check"]["commands"].as_u64() > Some(40_000),
            "{report}"
        );
    }
}

/// The last node comes back with the end of the measured time, and is compared with the others.
#[test]
fn nothing_is_lost_when_nodes_are_paused_or_a_follower_is_killed() {
    let desk = Desk::new();
    let workload = "groups = 1\nclients = 2\nrate = 50\nfault = [\n\
        'at=0s pause-leader for=1s', 'at=2s kill-follower for=500ms', 'at=3s pause-follower']";
    fs::write(desk.path("load.toml"), workload).expect("it can be written");
    let line =
        "run --workload load.toml --incompressible --check --warmup 0s --duration 7s -o json";
    let report = desk.run(line, &[0, INVALID]);
    let expected = [
        ("pause-leader", 1),
        ("kill-follower", 0),
        ("pause-follower", 0),
    ];
    for (at, (action, led_count)) in expected.into_iter().enumerate() {
        assert_eq!(report["faults"][at]["action"], action, "{report}");
        assert_eq!(report["faults"][at]["led_count"], led_count, "{report}");
    }
    assert_eq!(report["check"]["commands"], 350, "{report}");
    assert_eq!(report["check"]["replicas"], 3, "{report}");
}

#[test]
fn a_sweep_tries_a_failed_rate_twice_and_its_page_has_pictures() {
    let desk = Desk::new();
    let line = "sweep --spawn 1 --find-knee --slo p99=1us --rate 100 --warmup 0s --duration 300ms --out k -o json";
    let sweep = desk.run(line, &[LIMIT_MISSED, INVALID]);
    assert_eq!(sweep["steps"].as_array().map(Vec::len), Some(2), "{sweep}");
    assert!(sweep["knee_per_s"].is_null(), "{sweep}");
    desk.run("report k --out page.md", &[0]);
    let page = fs::read_to_string(desk.path("page.md")).expect("it was written");
    let picture = "page-1-percentiles.svg";
    assert!(
        page.contains(picture) && desk.path(picture).exists(),
        "{page}"
    );
    let picture = fs::read_to_string(desk.path(picture)).expect("it is there");
    assert!(picture.contains("--slo p99=1us"), "{picture}");
    assert!(desk.path("page-1-throughput.svg").exists(), "{page}");
    desk.run("report k --out page.md", &[0]);
    fs::write(desk.path("notes.md"), "mine").expect("it is ours");
    assert!(
        desk.said("report k --out notes.md", &[2])
            .contains("would be overwritten")
    );
    assert!(!desk.path("notes-1-throughput.svg").exists());
}

#[test]
fn a_pair_runs_in_turns_and_its_page_has_the_comparison() {
    let desk = Desk::new();
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_margay"), desk.path("margay"))
        .expect("it is ours");
    let load = "--spawn 1 --groups 1 --clients 2 --warmup 0s --duration 3s --out p -o json";
    let compared = desk.run(
        &format!("run --pair ./margay,./margay --b-set log.spares=3 --rounds 2 {load}"),
        &[0],
    );
    assert_eq!(compared["paired"], true, "{compared}");
    assert_eq!(compared["new_count"], 2, "{compared}");
    desk.run("compare p p/b", &[USAGE]);
    desk.run("report p --out page.md", &[0]);
    let page = fs::read_to_string(desk.path("page.md")).expect("it was written");
    assert!(page.contains("2 interleaved rounds"), "{page}");
    // The size of segments comes from the environment, so only the nodes can have told it.
    for words in ["log.spares: 2 -> 3", "`log.segment_bytes=", "| quorum |"] {
        assert!(page.contains(words), "{words} in {page}");
    }
    fs::create_dir(desk.path("p/b/003")).expect("it is ours");
    desk.run("compare p/a p/b", &[INVALID]);
}

/// On a slow host the time is too short, which is a result as well.
#[test]
fn tuning_names_a_goal_that_it_misses_and_leaves_no_data() {
    let desk = Desk::new();
    fs::create_dir(desk.path("d")).expect("it is ours");
    let tune = "tune --data d --goal latency --groups 1 --clients 1 --rate 200 --warmup 0s \
        --duration 100ms --time 15s --slo p99=1us --out t -o json";
    desk.run(&format!("{tune} --try log.spares=0"), &[USAGE]);
    let found = desk.run(
        &format!("{tune} --try shards.poll_us=0"),
        &[LIMIT_MISSED, INVALID, USAGE],
    );
    assert_eq!(
        found["missed"][0].is_string(),
        desk.path("t/report.md").exists(),
        "{found}"
    );
    assert_eq!(
        found["changed"] == true,
        desk.path("t/profile.toml").exists(),
        "{found}"
    );
    fs::remove_dir(desk.path("d")).expect("it is empty");
}
