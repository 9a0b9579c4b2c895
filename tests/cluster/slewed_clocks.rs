//! Locks, leases and queue items stay exclusive while clocks are slewed by a twelfth, which is chrony's default limit.
//!
//! A holder that gets no answers must give up before the group hands its lock to somebody else. That is hardest when
//! the node's clock is fast and the holder's clock is slow. A preloaded library slews the clock of one process.

use crate::harness::{Cluster, PATIENCE, Verb, eventually, margay, skip, text};
use margay_client::clock::now_ns;
use margay_client::resources::kv::{Kv, Put, Step, Txn};
use margay_client::sync::Client;
use rustix::process::Signal;
use std::process::Command;
use std::time::Duration;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/slewed_clocks.c");
const TWELFTH_PPM: i32 = 83_333;

/// Returns the value of `LD_PRELOAD` that slews the clock of a process by `ppm` parts per million.
fn slewing_library(cluster: &Cluster, ppm: i32) -> String {
    let library = cluster.directory().join(format!("slew{ppm}.so"));
    let mut compile = Command::new("cc");
    compile.args([
        "-std=gnu23",
        "-O1",
        "-shared",
        "-fPIC",
        &format!("-DSLEW_PPM={ppm}"),
    ]);
    compile.args(["-o", text(&library), SOURCE, "-ldl"]);
    assert!(compile.status().expect("cc is installed").success());
    text(&library).to_owned()
}

/// Starts one node whose clock is slewed by `ppm`, with the keyspaces `locks`, `queues` and `kv`.
fn cluster_slewed_by(ppm: i32) -> Option<Cluster> {
    if !cfg!(target_arch = "x86_64") {
        skip("x86_64", "the library that slews a clock has machine code");
        return None;
    }
    let mut cluster = Cluster::one_with_locks();
    cluster.succeeds(&["keyspace", "create", "queues", "--machine", "queue"]);
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "kv"]);
    let preload = format!("LD_PRELOAD={}", slewing_library(&cluster, ppm));
    cluster.nodes[0].kill();
    cluster.nodes[0].start_through(vec!["env".to_owned(), preload]);
    cluster.nodes[0].start();
    cluster.succeeds(&["health", "--wait"]);
    Some(cluster)
}

/// Runs a command under the verb `words`, stops that verb, and starts the verb again. Both commands take the same file
/// lock, so the second one notices if the first one is still running.
fn expect_no_overlap(cluster: &Cluster, words: &[&str]) {
    let file = cluster.directory().join(words[0]);
    let start = |ppm, script: &str| {
        let mut command = margay(&["-e", &cluster.endpoints().join(","), "--timeout", "30s"]);
        command.env("LD_PRELOAD", slewing_library(cluster, ppm));
        command.args(words);
        command.args(["--", "sh", "-c", script, text(&file)]);
        Verb::of(cluster, command)
    };
    let first = start(
        -TWELFTH_PPM,
        r#"flock "$0" sh -c 'echo started; sleep 120'"#,
    );
    first.says("started");
    first.signal(Signal::STOP);
    let second = start(
        0,
        r#"flock --nonblock "$0" true; echo "flock exits with $?""#,
    );
    assert_eq!(second.says("flock exits with "), "0", "both commands ran");
}

#[test]
fn no_two_commands_share_a_lock_or_an_item_while_the_node_is_fast_and_the_holder_slow() {
    let Some(cluster) = cluster_slewed_by(TWELFTH_PPM) else {
        return;
    };
    expect_no_overlap(&cluster, &["lock", "job", "--ttl", "30s"]);
    // The item returns with the worker's session if the lease is longer than ten seconds.
    for lease in ["9s", "1m"] {
        cluster.succeeds(&["queue", "push", lease, "item"]);
        let work = ["queue", "work", lease, "--lease", lease, "--count", "1"];
        expect_no_overlap(&cluster, &work);
    }
}

#[test]
fn a_lease_counts_as_lost_before_a_node_with_a_fast_clock_deletes_its_keys() {
    let Some(cluster) = cluster_slewed_by(TWELFTH_PPM) else {
        return;
    };
    let client = Client::connect(&cluster.endpoints().join(",")).unwrap();
    let store = client.within(PATIENCE).keyspace::<Kv>("kv").unwrap();
    let lease = store.grant_lease(Duration::from_secs(20)).unwrap();
    let mut put = Put::new(b"leader", b"a");
    put.lease = Some(lease.id());
    let put = Txn::from(Step::Put(put));
    store.of("").call(&put).unwrap().unwrap();
    // A closed client renews nothing, like one that is cut off.
    client.close().unwrap();
    eventually("the end of the lease", || {
        let found = cluster.operator(&["kv", "get", "kv", "leader"]);
        (found.status.code() == Some(10)).ok_or(found)
    });
    assert!(lease.check().is_err() && lease.expiry_ns() <= now_ns());
}
