//! What a container or an older host does to a process: it is process 1, calls are refused, and addresses differ.

use crate::harness::{Cluster, Verb, after, eventually, margay, name_spaces, text};
use crate::sandbox::refusing_if;
use rustix::process::{Pid, Signal, kill_process};
use seccompiler::{SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompRule};
use std::process::{Command, Output};

const MARGAY: &str = env!("CARGO_BIN_EXE_margay");

/// Runs a program that lacks this call, as far as the rules say.
fn without(call: i64, rules: Vec<SeccompRule>, mut command: Command) -> Output {
    refusing_if(call, rules, libc::ENOSYS, || command.output()).expect("the program is there")
}

/// A script with a network of its own, in a folder for data. All that it starts ends with it.
fn isolated(cluster: &Cluster, script: &str) -> Option<Command> {
    let mut words = name_spaces(&["--net", "--pid", "--kill-child", "--mount-proc"])?;
    words.extend(after(
        "ip link set lo up && cd \"$0\"",
        text(cluster.directory()),
    ));
    let mut command = Command::new(&words[0]);
    let start = "reach() { : <>/dev/tcp/$1/$2; }
        soon() { until \"$@\" 2>/dev/null; do [ $SECONDS -lt 90 ]; kill -0 $!; sleep 0.05; done; }";
    command.args(&words[1..]).env("margay", MARGAY);
    command.args(["bash", "-ec", &format!("{start}\n{script}")]);
    Some(command)
}

#[test]
fn a_client_needs_no_call_of_a_new_kernel_and_names_a_failure_of_its_own() {
    let cluster = Cluster::one_with_locks();
    let lock = || {
        margay(&[
            "-e",
            &cluster.endpoints()[0],
            "--timeout",
            "30s",
            "lock",
            "a",
            "--",
            "true",
        ])
    };
    let output = without(libc::SYS_epoll_pwait2, vec![], lock());
    assert!(output.status.success(), "{output:?}");
    for call in [libc::SYS_epoll_create1, libc::SYS_timerfd_settime] {
        let said = without(call, vec![], lock()).stderr;
        let said = String::from_utf8_lossy(&said);
        for words in ["driver failed", "os error 38", "seccomp"] {
            assert!(said.contains(words), "{said}");
        }
    }
}

#[test]
fn process_1_obeys_sigterm_and_a_verb_that_tidies_up_still_does() {
    let Some(before) = name_spaces(&["--pid", "--kill-child", "--mount-proc"]) else {
        return;
    };
    let cluster = Cluster::one_with_locks();
    cluster.succeeds(&["keyspace", "create", "keys", "--machine", "kv"]);
    cluster.succeeds(&["kv", "put", "keys", "a", "begun"]);
    let script = "trap 'exit 7' TERM; echo begun; while :; do sleep 0.1; done";
    for (words, code) in [
        (["kv", "watch", "keys", "a", "--after", "0"], 143),
        (["lock", "a", "--", "sh", "-c", script], 7),
    ] {
        let mut command = Command::new(&before[0]);
        command.args(&before[1..]).arg(MARGAY);
        command
            .args(["-e", &cluster.endpoints()[0], "--timeout", "30s"])
            .args(words);
        let mut verb = Verb::of(&cluster, command);
        verb.says("begun");
        let children = format!("/proc/{0}/task/{0}/children", verb.id().as_raw_nonzero());
        let child = eventually("its child", || std::fs::read_to_string(&children));
        let child = child.trim().parse().ok().and_then(Pid::from_raw);
        kill_process(child.expect("there is one"), Signal::TERM).expect("it runs");
        verb.demand_exit(code);
    }
}

#[test]
fn a_default_node_takes_both_families_or_the_one_that_there_is() {
    let cluster = Cluster::blank(0);
    let run = "$margay format --data $name
        $margay run --data $name --profile laptop --cores anywhere:1 --set http.listen=0.0.0.0:7480 \
            --set security.mode=off &
        soon reach 127.0.0.1 7400; soon reach 127.0.0.1 7480";
    let both = format!(
        "grep -q lo /proc/net/if_inet6 || exit 0
        echo 1 >/proc/sys/net/ipv6/bindv6only; name=both; {run}; reach ::1 7400; ! reach ::1 7480"
    );
    let Some(both) = isolated(&cluster, &both) else {
        return;
    };
    Verb::of(&cluster, both).demand_exit(0);

    let family = libc::AF_INET6.cast_unsigned().into();
    let is_ipv6 = SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, family);
    let rule = is_ipv6.and_then(|it| SeccompRule::new(vec![it]));
    let one = isolated(&cluster, &format!("name=one; {run}")).expect("it worked before");
    let output = without(libc::SYS_socket, vec![rule.expect("it is valid")], one);
    assert!(output.status.success(), "{output:?}");
}

/// 127.0.0.2 stands for the address of a container.
#[cfg(feature = "etcd")]
#[test]
fn dev_opens_all_its_ports_when_asked_but_no_way_around_tls() {
    let cluster = Cluster::blank(0);
    let script =
        "timeout 60 $margay dev --data tls --listen :: --etcd --tls 2>&1 | grep 'without --tls'
        $margay dev -n 1 --data dev --listen 0.0.0.0 --etcd >said &
        soon grep http://127.0.0.1:2379 said
        for port in 7400 7480 2379; do reach 127.0.0.2 $port; done";
    if let Some(command) = isolated(&cluster, script) {
        Verb::of(&cluster, command).demand_exit(0);
    }
}
