//! Commands under `margay lock`.

use crate::harness::{Cluster, Node, Verb, eventually, now, pass, text};
use rustix::process::Signal;
use std::time::Duration;

/// It tells its fence, and the process of a child that would run for long.
const JOB: &str =
    "trap 'kill $!; exit 42' USR1; sleep 300 & echo child $!; echo fence $MARGAY_FENCE; wait";

fn lock(cluster: &Cluster, options: &[&str], script: &str) -> Verb {
    Verb::start(
        cluster,
        &[&["lock", "nightly"], options, &["--", "sh", "-c", script]].concat(),
    )
}

fn fence(holder: &Verb) -> u64 {
    holder.says("fence ").parse().expect("a number")
}

fn demand_job_ended(holder: &Verb) {
    let path = format!("/proc/{}/stat", holder.says("child "));
    eventually("the end of the job", || {
        match std::fs::read_to_string(&path) {
            Ok(state) if !state.contains(") Z") => Err(state),
            Ok(_) | Err(_) => Ok(()),
        }
    });
}

#[test]
fn a_holder_that_is_stopped_for_twenty_seconds_loses_its_lock_and_its_command() {
    let cluster = Cluster::with_ready_machines();
    let mut stopped = lock(&cluster, &[], JOB);
    let first = fence(&stopped);
    // The session of a watch expires in such a pause, too. It must catch up.
    let watch = Verb::start(&cluster, &["kv", "watch", "kv", "idle"]);
    watch.says("watching");
    watch.signal(Signal::STOP);
    stopped.signal(Signal::STOP);
    let since = now();
    let next = lock(&cluster, &[], JOB);
    assert!(fence(&next) > first);
    demand_job_ended(&stopped);
    pass(Duration::from_secs(20).saturating_sub(since.elapsed()));
    cluster.succeeds(&["kv", "put", "kv", "idle", "missed"]);
    watch.signal(Signal::CONT);
    watch.says("missed");
    stopped.signal(Signal::CONT);
    stopped.demand_exit(6);
    stopped.says("M170");
    lock(&cluster, &["--no-wait"], "true").demand_exit(10);
    next.signal(Signal::KILL);
    demand_job_ended(&next);
}

#[test]
fn a_lock_waits_passes_signals_on_and_ends_as_its_command_did() {
    let mut cluster = Cluster::with_ready_machines();
    let mut holder = lock(&cluster, &[], JOB);
    fence(&holder);
    lock(&cluster, &["--wait", "200ms"], "true").demand_exit(10);
    let mut waiter = lock(&cluster, &[], "exit 7");
    waiter.says("waiting for the lock");
    holder.signal(Signal::USR1);
    holder.demand_exit(42);
    waiter.demand_exit(7);
    // The outer shell dies at once. The lock is held until the inner one is done.
    let slow = r#"sh -c 'trap "sleep 1; echo tidy; exit" TERM; echo fence 1; while :; do sleep 1; done'; :"#;
    let mut ended = lock(&cluster, &[], slow);
    fence(&ended);
    ended.signal(Signal::TERM);
    ended.demand_exit(143);
    assert!(ended.printed().contains("tidy"));
    for (command, code) in [("no-such-command", 127), ("/dev/null", 126)] {
        let mut failed = Verb::start(&cluster, &["lock", "nightly", "--", command]);
        failed.demand_exit(code);
        failed.says("M171");
    }
    let script = cluster.directory().join("script");
    let script = text(&script);
    lock(
        &cluster,
        &[],
        &format!("echo 'exit 9' > '{script}'; chmod +x '{script}'"),
    )
    .demand_exit(0);
    Verb::start(&cluster, &["lock", "nightly", "--", script]).demand_exit(9);
    // A job of cron ends at once. Its lock stays taken for the hosts that come later.
    let mut first = lock(&cluster, &["--no-wait", "--hold", "5m"], "echo fence 1");
    fence(&first);
    pass(Duration::from_millis(500));
    lock(&cluster, &["--no-wait"], "true").demand_exit(10);
    first.signal(Signal::TERM);
    first.demand_exit(0);
    // Nobody can tell these that their sessions expire. The inner shell has time to clean up.
    let mut alone = lock(&cluster, &["--ttl", "10s"], JOB);
    let slow = r#"sh -c 'trap "sleep 0.2; echo tidy; exit" TERM; echo fence 1; while :; do sleep 1; done'; :"#;
    // SIGKILL comes a twelfth of this time after SIGTERM. That must outlast a pause of the machine.
    let mut tidy = Verb::start(
        &cluster,
        &["lock", "other", "--ttl", "38s", "--", "sh", "-c", slow],
    );
    fence(&alone);
    fence(&tidy);
    cluster.nodes.iter_mut().for_each(Node::kill);
    alone.demand_exit(6);
    demand_job_ended(&alone);
    tidy.demand_exit(6);
    assert!(tidy.printed().contains("tidy"), "{}", tidy.printed());
}
