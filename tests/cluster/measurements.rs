//! What the load generator tells of runs that do not go well.

use crate::harness::{Cluster, KEYSPACE, eventually, pass, replica, text};
use crate::open_loop::generator;
use core::assert_matches;
use margay_types::{GroupId, Index};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

const GROUP: GroupId = GroupId::new(1);
/// What a run ends with that did not reach its end.
const NOT_REACHED: i32 = 4;

/// A run under way, in a closed loop.
struct Run {
    generator: Child,
    out: PathBuf,
}

impl Run {
    /// Begins, and waits until commands are applied.
    fn start(cluster: &Cluster, duration: &str) -> Self {
        let out = cluster.directory().join("out");
        let mut command = Command::new(generator());
        command
            .args(["run", "-e", &cluster.endpoints().join(",")])
            .args(["--keyspace", KEYSPACE, "--out", text(&out)])
            .args(["--clients", "2", "--in-flight", "1", "--warmup", "0s"])
            .args(["--duration", duration, "-o", "json"])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let generator = command.spawn().expect("it was built");
        let applied = || replica(&cluster.nodes[0], GROUP).map(|found| found.applied);
        let before = eventually("a replica", applied);
        eventually("a load", || match applied()? {
            enough if enough > Index::new(before.number() + 50) => Ok(()),
            little => Err(format!("only {little} is applied")),
        });
        Self { generator, out }
    }

    /// Waits for the end, and reads the report.
    fn finish(mut self) -> (ExitStatus, Value) {
        let ended = self.generator.wait().expect("it is our child");
        let report = std::fs::read(self.out.join("run.json")).expect("it is always written");
        (ended, serde_json::from_slice(&report).expect("one object"))
    }
}

/// Look at the longest latency: nothing is answered in the last seconds, and a loop that waits for answers would have
/// nothing to show of that.
#[test]
fn an_outage_at_the_end_of_a_run_is_in_its_report() {
    let cluster = Cluster::with_groups(1);
    // The outage must begin within the run, also if the disk stalls first. It lasts a second longer than the run.
    let run = Run::start(&cluster, "6s");
    let leads = |node| {
        replica(node, GROUP).is_ok_and(|it| it.role == margay_wire::admin::ReplicaRole::Leader)
    };
    let followers: Vec<_> = cluster.nodes.iter().filter(|node| !leads(*node)).collect();
    followers.iter().for_each(|node| node.pause());
    pass(Duration::from_secs(7));
    followers.iter().for_each(|node| node.resume());
    let (ended, report) = run.finish();
    let longest_us = report["operations"]["write"]["latency_us"]["max"].as_f64();
    assert!(longest_us >= Some(6_500_000.0), "{ended}: {report}");
    cluster.finish();
}

#[test]
fn a_run_that_is_interrupted_says_what_it_measured_and_that_it_is_not_whole() {
    let cluster = Cluster::with_groups(1);
    let run = Run::start(&cluster, "10min");
    let process = Pid::from_child(&run.generator);
    kill_process(process, Signal::INT).expect("it runs");
    let (ended, report) = run.finish();
    assert_eq!(ended.code(), Some(NOT_REACHED), "{report}");
    assert!(
        report["operations"]["write"]["count"].as_u64() > Some(0),
        "{report}"
    );
    let why = report["incomplete"].as_str().unwrap_or_default();
    assert!(why.contains("signal"), "{report}");
    cluster.finish();
}

#[test]
fn the_keys_of_a_load_can_be_read_by_name_in_a_spread_keyspace() {
    let cluster = Cluster::with_groups_on(1, &[1]);
    let create = ["keyspace", "create", "wide", "--machine", "map"];
    cluster.succeeds(&[&create[..], &["--groups", "2", "--spread"]].concat());
    let mut command = Command::new(generator());
    command.args(["run", "-e", &cluster.endpoints()[0], "--duration", "1s"]);
    command.args(["--keyspace", "wide", "--machine", "map", "--keys", "12"]);
    command.args(["--clients", "3", "--warmup", "0s", "--check"]);
    let output = command.current_dir(cluster.directory()).output().unwrap();
    assert_matches!(output.status.code(), Some(0 | 11), "{output:?}");
    let listed = cluster.succeeds(&["kv", "list", "wide"]);
    let rows = listed.lines().skip(1);
    let keys: Vec<&str> = rows.filter_map(|it| it.split(' ').next()).collect();
    assert_eq!(keys.len(), 12, "{listed}");
    for key in keys {
        let found = cluster.operator(&["kv", "get", "wide", key]);
        assert!(found.status.success(), "{key}: {found:?}");
    }
}
