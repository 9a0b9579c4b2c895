//! Runs the commands of README.md and of the manual's index, and compares their output with the samples there.
//!
//! The commands are taken from the pages. Only hosts, ports, directories, sizes and timeouts are replaced, so that the
//! commands fit on one busy host.

use crate::harness::{Dev, name_spaces, skip, take_turn, text};
use crate::open_loop::generator;
use std::path::Path;
use std::process::{Command, Stdio};

const README: &str = include_str!("../../README.md");
const INDEX: &str = include_str!("../../src/manual/README.md");
const MARGAY: &str = env!("CARGO_BIN_EXE_margay");
/// The data directory that README uses.
const DATA: &str = "/var/lib/margay";
/// A shell function that gives `margay` enough time on a busy host.
const PATIENT: &str = "margay() { command margay --timeout 60s \"$@\"; }";

/// Returns the code blocks of a page that have this language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fenced = page.split("```").skip(1).step_by(2);
    let of_language = fenced.filter_map(|it| it.strip_prefix(language)?.strip_prefix('\n'));
    of_language.collect()
}

/// Returns the commands of a `console` block that follow this prompt.
fn commands<'a>(block: &'a str, prompt: &str) -> Vec<&'a str> {
    let lines = block.lines();
    lines.filter_map(|it| it.strip_prefix(prompt)).collect()
}

/// Returns a shell for `script`, in which `margay` and `loadgen` are the programs under test.
fn shell(script: &str, directory: &Path) -> Command {
    let programs = Path::new(MARGAY).parent().expect("it is in a folder");
    let mut command = Command::new("/bin/sh");
    command
        .args(["-e", "-c", &format!("{PATIENT}\n{script}")])
        .env_clear()
        .env("PATH", format!("{}:/usr/bin:/bin", text(programs)))
        .env("TMPDIR", directory)
        .env("MARGAY_LOG_SEGMENT_BYTES", "8388608")
        .current_dir(directory)
        .stdin(Stdio::null());
    command
}

/// Runs `script`, checks that it ends with one of `exits`, and returns its output.
#[track_caller]
fn run(script: &str, directory: &Path, exits: &[i32]) -> String {
    let output = shell(script, directory).output().expect("there is a shell");
    let is_expected = output.status.code().is_some_and(|it| exits.contains(&it));
    assert!(is_expected, "{script}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Checks that for each line of the sample in `block`, a line of `printed` begins with the same word. The rest of a
/// line depends on the host.
#[track_caller]
fn assert_resembles(printed: &str, block: &str) {
    let sample: Vec<&str> = block.lines().filter(|it| !it.contains("$ ")).collect();
    assert!(!sample.is_empty(), "{block}");
    for word in sample.iter().map(|it| it.split_whitespace().next()) {
        let mut lines = printed.lines();
        let is_printed = lines.any(|it| it.split_whitespace().next() == word);
        assert!(is_printed, "{word:?} in {printed}");
    }
}

#[test]
fn the_first_commands_work_against_dev() {
    let [first, trial] = blocks(README, "sh")[..] else {
        panic!("README has two blocks for the shell");
    };
    // This test starts `dev` without Cargo, and is itself run by the second command.
    let uncommented = first.lines().filter_map(|it| it.split('#').next());
    let first: Vec<&str> = uncommented.map(str::trim).collect();
    assert_eq!(first, ["cargo run -- dev", "tests/run"]);
    let mut dev = Dev::place(3);
    let port: u16 = dev.port().parse().unwrap();
    dev.start(&["--port", &port.to_string()]);
    dev.ready();
    let endpoints = |first: u16| [0, 1, 2].map(|it| format!("127.0.0.1:{}", first + it));
    let run_block = |block: &str| {
        let usual = endpoints(7400).join(",");
        assert!(block.contains(&usual), "{block}");
        let script = block.replace(&usual, &endpoints(port).join(","));
        run(&script, dev.directory(), &[0])
    };
    let printed = run_block(trial);
    // `kv get` adds no line break unless it prints to a terminal.
    let (_, fence) = printed.trim().split_once("hello").expect(&printed);
    assert!(fence.parse::<u64>().is_ok(), "{printed}");
    let printed = run_block(blocks(INDEX, "sh")[0]);
    assert!(printed.contains("\none"), "{printed}");
}

/// Makes the hosts `n1` to `n3` and `stranger`. Each has its own network and `/var/lib`, and the script's own network
/// is the bridge between them. `ssh` runs a command on a host.
const HOSTS: &str = r#"
soon() {
    local end=$((SECONDS + 90))
    until "$@" >/dev/null 2>&1; do [ $SECONDS -lt $end ] || { tail -n 20 ./*.log; exit 1; }; sleep 0.1; done
}
ssh() { nsenter --target "$(cat "$1.pid")" --net --mount --wd="$PWD" "${@:2}"; }
ip link set lo up; ip link add bridge0 up type bridge; ip address add 10.0.0.100/24 dev bridge0
printf '10.0.0.%s %s\n' 1 n1 2 n2 3 n3 4 stranger >hosts
mount --bind hosts /etc/hosts
while read -r address host; do
    mkdir $host
    unshare --net --mount sh -ec "mount --bind $host /var/lib; echo \$\$ >$host.pid; exec sleep 600" &
    soon test -s $host.pid
    ip link add $host up master bridge0 type veth peer name eth0 netns "$(cat $host.pid)"
    ssh $host sh -ec "ip link set lo up; ip address add $address/24 dev eth0; ip link set eth0 up"
done <hosts
"#;

/// Opens all other ports of `n3`, and lets the stranger try each. It tries plain text, and a certificate with the
/// administrator's name from an authority of its own. The same requests succeed for the real administrator.
const STRANGER: &str = r#"
ports() { ssh $1 ss -Hltn | awk '{ sub(/.*:/, "", $4); print $4 }' | sort | xargs; }
for host in n1 n2 n3; do [ "$(ports $host)" = 7400 ]; done
margay -e n1 kv put users ada s3cret
margay -e n1 keyspace create etcd --machine kv
kill "$(cat n3.node)"; soon test ! -e "/proc/$(cat n3.node)"
ssh n3 margay run --data /var/lib/margay --set 'http.listen=[::]:7480' --set http.tls=open-probes \
    --set 'etcd.listen=[::]:2379' --set 'gateway.listen=[::]:7580' >n3.log 2>&1 &
curl() { ssh stranger curl --silent --fail --noproxy '*' --max-time 20 --cacert certs/ca.crt "$@"; }
for probe in 7480/readyz 2379/readyz 7580/health; do soon curl http://n3:$probe; done
[ "$(ports n3)" = '2379 7400 7480 7580' ]

unset MARGAY_TLS_CA MARGAY_TLS_CERT MARGAY_TLS_KEY
margay certs init own --cluster prod --nodes stranger
refused() { if "$@" >said 2>&1; then echo "a stranger may: $*"; exit 1; fi; }
for tls in '' '--tls-ca certs/ca.crt --tls-cert own/root.crt --tls-key own/root.key'; do
    for line in '-e n1 status' '-e n2 kv get users ada' '-e n3 kv put users ada 1' '-e n1 backup create --to stolen' \
        '-e n2 access grant mallory admin users' '-e n3 node join stranger' '-e n1 keyspace delete users --yes'; do
        refused ssh stranger margay --timeout 20s $tls $line
        grep -q M278 said || { cat said; exit 1; }
    done
done
for request in 7480/ 7480/metrics 2379/metrics '2379/v3/kv/range -d {"key":"YQ=="}' 7580/openapi.json \
    '7580/v1/users/queries/Get?key=ada -d {"key":"ada"}'; do
    soon curl --cert certs/root.crt --key certs/root.key https://n3:$request
    refused curl http://n3:$request
    refused curl https://n3:$request
    refused curl --cert own/root.crt --key own/root.key https://n3:$request
done
"#;

/// Turns README's deployment into a script for [`HOSTS`]. A line with the prompt of `n1` runs on all three nodes.
fn deployment_script(block: &str) -> String {
    let mut script = String::new();
    for line in block.lines() {
        if let Some(command) = line.strip_prefix("$ ") {
            script += command;
        } else if let Some(command) = line.strip_prefix("n1$ ") {
            let on_host = format!("ssh $n sh -c \"echo \\$\\$ >$n.node; exec {command}\"");
            script += &match command.contains("until Ctrl-C") {
                true => format!(
                    "for n in n1 n2 n3; do {on_host} >$n.log 2>&1 & soon grep listening $n.log; done"
                ),
                false => format!("for n in n1 n2 n3; do {on_host}; done"),
            };
        }
        script += "\n";
    }
    script
}

#[test]
fn three_hosts_are_deployed_as_readme_says_and_a_fourth_gets_only_probes() {
    let Some(words) = name_spaces(&["--net", "--mount", "--pid", "--kill-child", "--mount-proc"])
    else {
        return;
    };
    if Command::new("curl").arg("--version").output().is_err() {
        return skip("curl", "it is not installed");
    }
    take_turn();
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let deploy = blocks(README, "console")[0];
    let stranger = if cfg!(feature = "etcd") { STRANGER } else { "" };
    let script = format!(
        "{PATIENT}\n{HOSTS}\n{}\n{stranger}",
        deployment_script(deploy)
    );
    std::fs::write(directory.path().join("deploy"), script).unwrap();
    let start = format!(
        "PATH=$PATH:/usr/sbin:/sbin MARGAY_SHARDS_CORES=anywhere:1 {} bash -ex deploy",
        words.join(" ")
    );
    let printed = run(&start, directory.path(), &[0]);
    assert!(
        printed.lines().any(|it| Some(it) == deploy.lines().last()),
        "{printed}"
    );
}

#[test]
fn the_host_is_checked_as_readme_says() {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let [deploy, _, _, tune] = blocks(README, "console")[..] else {
        panic!("README shows four uses");
    };
    let script = [
        commands(deploy, "n1$ ")[0],
        &commands(tune, "$ ").join("\n"),
    ]
    .join("\n");
    // The exit code is 10 unless this host has an NVMe disk.
    assert_resembles(
        &run(&script.replace(DATA, "n1"), directory.path(), &[0, 10]),
        tune,
    );
}

#[test]
fn the_benchmark_runs_as_readme_says() {
    take_turn();
    assert_eq!(generator().parent(), Path::new(MARGAY).parent());
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let benchmark = blocks(README, "console")[1];
    let script = commands(benchmark, "$ ").join("\n").replace("10s", "1s");
    // The exit code is 11 if other tests have disturbed the measurement.
    let printed = run(&script, directory.path(), &[0, 11]);
    assert_resembles(&printed, benchmark);
    assert!(printed.contains("each applied exactly once"), "{printed}");
}

#[test]
fn scaling_is_measured_as_readme_says() {
    take_turn();
    assert_eq!(generator().parent(), Path::new(MARGAY).parent());
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let scale = blocks(README, "console")[2];
    let script = commands(scale, "$ ").join("\n").replace(DATA, ".");
    let script = format!("{script} --shards 1 --warmup 0s --duration 1s");
    assert_resembles(&run(&script, directory.path(), &[0]), scale);
}
