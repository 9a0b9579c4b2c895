//! A shard that loses its processor inside of its executor must go on afterwards.

use crate::harness::{has_io_uring, take_turn};
use margay::testing::Cluster;
use std::process::Command;

const SOURCE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/cluster/executor_pauses.c"
);

#[test]
fn a_node_serves_and_stops_with_a_pause_at_each_system_call_of_its_executors() {
    if !has_io_uring() {
        return;
    }
    take_turn();
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let library = format!("{}/pauses.so", folder.path().display());
    let mut compile = Command::new("cc");
    compile.args([
        "-std=gnu23",
        "-shared",
        "-fPIC",
        "-o",
        &library,
        SOURCE,
        "-ldl",
    ]);
    assert!(compile.status().unwrap().success());

    let mut cluster = Cluster::of(env!("CARGO_BIN_EXE_margay"), 1);
    let node = cluster.node_mut(1);
    node.wipe();
    node.set_cores("anywhere:2");
    node.start_through(vec!["env".into(), format!("LD_PRELOAD={library}")]);
    node.start();
    let address = node.address();
    cluster.margay(&["bootstrap", "--name", "paused", "--nodes", &address]);
    cluster.create_keyspace("kv", "map", 2);
    let entered = format!("PAUSED at system call {}\n", libc::SYS_io_uring_enter);
    let at_start = cluster.node(1).log().matches(&entered).count();
    assert!(at_start > 0, "the pauses do not reach the executor");

    // A backup is work for cold tasks, to which the loop yields.
    for round in ["1", "2", "3"] {
        cluster.margay(&["kv", "put", "kv", "key", round]);
        let to = format!("{}/backup-{round}", folder.path().display());
        cluster.margay(&["backup", "create", "--to", &to]);
        assert_eq!(cluster.margay(&["kv", "get", "kv", "key"]).trim(), round);
    }
    let log = cluster.node(1).log();
    assert_eq!(
        log.matches(&entered).count(),
        at_start,
        "an executor that enters its rings again may go to sleep in them"
    );
    assert!(cluster.node_mut(1).stop().success());
    assert!(!cluster.node(1).log().contains("M109"));
}
