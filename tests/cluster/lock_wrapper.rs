//! `margay lock` between a command and its terminal, its shell and other wrappers, and what other verbs send to a
//! terminal.

use crate::harness::{Cluster, Verb, eventually, is_root, margay, now, skip};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::io::Write;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};
use std::time::Duration;

/// A program of the host. In its environment, `$M` is `margay` for this cluster.
fn program(cluster: &Cluster, words: &[&str]) -> Command {
    // Tests that run in the background of a shell would pass on that SIGINT is ignored.
    let mut command = Command::new("env");
    command
        .arg("--default-signal")
        .args(words)
        .stdin(Stdio::null());
    command.env("M", margay(&[]).get_program());
    command.env("MARGAY_ENDPOINTS", cluster.endpoints().join(","));
    command.env_remove("MARGAY_CLUSTER").process_group(0);
    command
}

/// Runs a line of the shell, in a process group of its own. `$JOB` is a script for its command.
fn shell(cluster: &Cluster, line: &str, job: &str) -> Verb {
    let mut command = program(cluster, &["sh", "-c", line]);
    command.env("JOB", job);
    Verb::of(cluster, command)
}

fn lock(cluster: &Cluster, options: &str, job: &str) -> Verb {
    let line = format!(r#"exec "$M" lock --timeout 30s {options} -- sh -c "$JOB""#);
    shell(cluster, &line, job)
}

/// The process whose id follows these words.
fn named(verb: &Verb, words: &str) -> Pid {
    let id = verb.says(words).trim().parse().expect("a number");
    Pid::from_raw(id).expect("it is positive")
}

/// Its letter in `ps`; `Z` if it is gone.
fn state(process: Pid) -> char {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let rest = stat.rsplit_once(") ").map(|(_, rest)| rest);
    rest.and_then(|it| it.chars().next()).unwrap_or('Z')
}

fn demand_state(process: Pid, wanted: char) {
    eventually("the state of a process", || match state(process) {
        state if state == wanted => Ok(()),
        other => Err(other),
    });
}

#[test]
fn a_command_shares_its_terminal_with_its_shell_and_its_pipeline() {
    let cluster = Cluster::one_with_locks();
    let (input, mut keys) = std::io::pipe().expect("there are descriptors");
    let bash = "exec bash --norc --noediting +o history -i";
    let mut command = program(&cluster, &["script", "-qec", bash, "/dev/null"]);
    command
        .stdin(input)
        .env("SHELL", "/bin/sh")
        .env("HISTFILE", "");
    let mut terminal = Verb::of(&cluster, command);
    let mut press = |text: &str| keys.write_all(text.as_bytes()).expect("it reads");
    press(
        "stty -echo; L() { \"$M\" lock a --timeout 30s --ttl 5m -- sh -c \"$1\"; }; echo ready $$\n",
    );
    terminal.says("ready ");

    // The command and the next program of its pipeline both read the terminal. The command ignores SIGTTIN.
    press("L 'trap \"\" TTIN; echo ask$((1)) >&2; read a; echo $a; exec sleep 1' | { read a; ");
    press("read b </dev/tty; echo both$((2)) $a $b; }; echo piped$((3))\n");
    terminal.says("ask1");
    press("x\ny\n");
    assert_eq!(terminal.says("both2").trim(), "x y");
    terminal.says("piped3");

    press("\"$M\" lock a --ttl 5m -- sh -c 'echo job$((4)) $$; read a; exit $a'\n");
    let job = named(&terminal, "job4");
    press("\x1a");
    terminal.says("Stopped");
    demand_state(job, 'T');
    press("fg; echo resumed$((5)) $?\n");
    demand_state(job, 'S');
    press("7\n");
    assert_eq!(terminal.says("resumed5").trim(), "7");

    // Ctrl-C ends the script around it, too.
    press(r#"bash -c '"$M" lock a -- sh -c "echo job\$((6)) \$\$; read a"; echo went$((7))'"#);
    press("\n");
    let job = named(&terminal, "job6");
    press("\x03");
    demand_state(job, 'Z');
    press("exit $?\n");
    terminal.demand_exit(130);
    assert!(!terminal.printed().contains("went7"));
}

#[test]
fn stored_control_characters_reach_a_pipe_but_no_terminal() {
    let cluster = Cluster::one_with_locks();
    cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
    cluster.succeeds(&["keyspace", "create", "queues", "--machine", "queue"]);
    let stored = "<\x1b]0;title\x07\u{9b}2J\r>";
    cluster.succeeds(&["kv", "put", "kv", "key", stored]);
    cluster.succeeds(&["queue", "push", "jobs", stored, stored]);
    assert_eq!(cluster.succeeds(&["kv", "get", "kv", "key"]), stored);
    let (text, json) = (
        r"<\x1b]0;title\x07\xc2\x9b2J\r>",
        r"<\u001b]0;title\u0007\u009b2J\r>",
    );
    for (words, escaped) in [
        ("kv get kv key", text),
        ("kv get kv key -o json", json),
        ("kv list kv -o json", json),
        ("queue take jobs", text),
        ("queue take jobs -o json", json),
        (r#"queue take "$STORED""#, text),
    ] {
        let line = format!(r#""$M" --timeout 30s {words}"#);
        let mut terminal = program(&cluster, &["script", "-qc", &line, "/dev/null"]);
        let output = terminal
            .env("SHELL", "/bin/sh")
            .env("STORED", stored)
            .output();
        let shown = String::from_utf8(output.expect("it is installed").stdout).unwrap();
        assert!(shown.contains(escaped), "{words}: {shown:?}");
        assert!(
            !shown.contains(['\x1b', '\x07', '\u{9b}']),
            "{words}: {shown:?}"
        );
    }
}

#[test]
fn a_wrapped_command_has_its_input_its_exit_and_each_signal_once() {
    let cluster = Cluster::one_with_locks();
    let lines = [
        (r#"echo 3 | "$M" lock a -- sh -c 'read a; exit $a'"#, 3),
        (r#""$M" lock a -- sh -c 'exit 4' <&- >&- 2>&-"#, 4),
        (
            r#""$M" lock a -- sh -c 'echo >&9 && exit 5' 9>/dev/null"#,
            5,
        ),
        (r#""$M" lock a -- setsid sh -c 'sleep 0.1; exit 7'"#, 7),
        (
            r#""$M" lock a -- "$M" lock b -- timeout 60 sh -c 'exit 8'"#,
            8,
        ),
        (r#""$M" lock a -- yes | head -1"#, 0),
        (r#"exec "$M" lock a -- sh -c 'exit 130'"#, 130),
        (r#"exec "$M" lock a -- sh -c 'kill -KILL $$'"#, 137),
    ];
    for (line, code) in lines {
        shell(&cluster, line, "").demand_exit(code);
    }
    let interrupted = lock(&cluster, "a", "kill -INT $$").wait();
    assert_eq!(interrupted.signal(), Some(Signal::INT.as_raw()));

    let job = "trap 'n=$((n+1)); echo count$n' USR1; trap 'echo marked' USR2; trap 'exit $n' TERM; \
               echo begun; while :; do sleep 60 & wait $!; done";
    let mut nested = lock(&cluster, r#"a -- "$M" lock b"#, job);
    nested.says("begun");
    nested.signal(Signal::USR1);
    nested.says("count1");
    kill_process_group(nested.id(), Signal::USR1).expect("it leads its group");
    nested.says("count2");
    nested.signal(Signal::USR2);
    nested.says("marked");
    nested.signal(Signal::TERM);
    nested.demand_exit(2);
}

#[test]
fn no_process_of_a_command_outlives_its_protection() {
    let cluster = Cluster::one_with_locks();
    let job = "(setsid sleep 300 & echo daemon $!); echo guard $PPID; timeout 300 sh -c 'echo job $$; exec sleep 300'";
    let demand_ended = |verb: &Verb| {
        demand_state(named(verb, "daemon "), 'Z');
        demand_state(named(verb, "job "), 'Z');
    };
    // The guard must not stumble over a variable that an option has overridden.
    let line =
        r#"E=$MARGAY_ENDPOINTS; MARGAY_ENDPOINTS=::1 exec "$M" lock a -e $E -- sh -c "$JOB""#;
    let killed = shell(&cluster, line, job);
    killed.says("job ");
    kill_process_group(killed.id(), Signal::KILL).expect("it leads its group");
    demand_ended(&killed);

    // The shell leaves it a child that is none of the command's.
    let line = r#"sleep 60 & echo other $!; exec "$M" lock b -- sh -c "$JOB""#;
    let mut unguarded = shell(&cluster, line, job);
    unguarded.says("job ");
    kill_process(named(&unguarded, "guard "), Signal::KILL).expect("it runs");
    unguarded.demand_exit(6);
    unguarded.says("its guard has ended");
    demand_ended(&unguarded);
    let other = named(&unguarded, "other ");
    assert_ne!(state(other), 'Z');
    kill_process(other, Signal::KILL).expect("it runs");

    // The next renewal is a minute away.
    let mut deleted = lock(&cluster, "c --ttl 10m", job);
    deleted.says("job ");
    let since = now();
    cluster.succeeds(&["keyspace", "delete", "locks", "--yes", "--no-wait"]);
    deleted.demand_exit(6);
    assert!(since.elapsed() < Duration::from_secs(40));
    deleted.says("was ended");
    demand_ended(&deleted);
}

#[test]
fn a_deletion_outlasts_a_holder_that_cannot_learn_of_it() {
    let cluster = Cluster::one_with_locks();
    let holder = lock(&cluster, "a --ttl 4s", "echo held; exec sleep 300");
    holder.says("held");
    holder.signal(Signal::STOP);
    let since = now();
    cluster.succeeds(&["keyspace", "delete", "locks", "--yes"]);
    let waited = since.elapsed();
    holder.signal(Signal::CONT);
    assert!(waited >= Duration::from_secs(4), "{waited:?}");
    assert_eq!(holder.wait().code(), Some(6));
}

#[test]
fn the_lock_is_held_until_the_children_of_its_command_have_ended() {
    let cluster = Cluster::one_with_locks();
    let job = |how| format!("{how} sh -c 'echo child $$; exec sleep 300' & exit 0");
    let mut holder = lock(&cluster, "a", &job(""));
    let mut interrupted = lock(&cluster, "b", &job("setsid"));
    for (verb, name) in [(&holder, "a"), (&interrupted, "b")] {
        verb.says(&format!("waiting for process {}", named(verb, "child ")));
        lock(&cluster, &format!("{name} --no-wait"), "true").demand_exit(10);
    }
    kill_process(named(&holder, "child "), Signal::TERM).expect("it runs");
    holder.demand_exit(0);
    interrupted.signal(Signal::TERM);
    interrupted.demand_exit(143);
    assert_eq!(state(named(&interrupted, "child ")), 'Z');

    let mut starter = lock(&cluster, "a --no-wait --allow-daemons", &job("setsid"));
    starter.demand_exit(0);
    let daemon = named(&starter, "child ");
    lock(&cluster, "a --no-wait", "true").demand_exit(0);
    assert_ne!(state(daemon), 'Z');
    kill_process(daemon, Signal::KILL).expect("it runs");
}

#[test]
fn a_command_that_has_ended_in_time_is_not_said_to_have_lost_its_lock() {
    let cluster = Cluster::one_with_locks();
    let job = "trap 'exit 3' USR1; echo job $$; while :; do sleep 0.1; done";
    let mut paused = lock(&cluster, "a --ttl 4s", job);
    let job = named(&paused, "job ");
    paused.signal(Signal::STOP);
    kill_process(job, Signal::USR1).expect("it runs");
    lock(&cluster, "a", "true").demand_exit(0);
    paused.signal(Signal::CONT);
    paused.demand_exit(3);
}

#[test]
fn a_wait_ends_in_time_while_the_cluster_stands_still() {
    let cluster = Cluster::one_with_locks();
    let holder = lock(&cluster, "a --ttl 5m", "echo held; exec sleep 300");
    holder.says("held");
    let mut endless = lock(&cluster, "a", "true");
    endless.says("waiting");
    let mut limited = lock(&cluster, "a --wait 3s", "true");
    limited.says("waiting");
    cluster.nodes[0].pause();
    limited.demand_exit(10);
    endless.signal(Signal::TERM);
    endless.demand_exit(143);
}

#[test]
fn a_command_of_another_user_that_cannot_be_ended_is_named() {
    if !is_root() {
        return skip("root", "only root can change its user");
    }
    let cluster = Cluster::one_with_locks();
    let line = r#"exec setpriv --bounding-set -kill --inh-caps -kill "$M" lock a --ttl 3s -- \
                  setpriv --reuid 65534 sh -c "$JOB""#;
    let mut holder = shell(&cluster, line, "echo job $$; exec sleep 60");
    let job = named(&holder, "job ");
    cluster.nodes[0].pause();
    holder.demand_exit(6);
    let said = holder.says("could not be ended");
    kill_process(job, Signal::KILL).expect("it runs");
    assert!(said.contains(&format!("process {job}")), "{said}");
}

#[test]
fn the_list_names_the_session_whose_expiry_frees_a_lock() {
    let cluster = Cluster::one_with_locks();
    let holder = lock(&cluster, "nightly --ttl 5s", "echo held; sleep 99");
    holder.says("held");
    let mut waiter = lock(&cluster, "nightly", "true");
    let row = eventually("the waiter is listed", || {
        let text = cluster.succeeds(&["lock", "--list", "night", "-o", "json"]);
        let row = serde_json::from_str::<serde_json::Value>(&text).unwrap()["locks"][0].take();
        (row["waiters"] == 1 && row["age_ms"].as_u64() > Some(0))
            .then_some(row)
            .ok_or(text)
    });
    assert_eq!(
        cluster.succeeds(&["lock", "--list", "other"]),
        "no lock is held\n"
    );
    cluster.succeeds(&[
        "session",
        "expire",
        row["session"].as_str().unwrap(),
        "--yes",
    ]);
    waiter.demand_exit(0);
}
