//! Hosts without io_uring, and file systems that are buffered, copy on write, or are small.

use crate::harness::{
    Cluster, Node, after, demand_printed, eventually, has_io_uring, is_root, margay, name_spaces,
    node_on, skip, take_turn_alone, text,
};
use crate::refusals::{behind_mount, demand};
use crate::sandbox;
use margay::testing::Process;
use margay_client::operator::{Deadline, ask};
use margay_wire::admin::{IoReport, IoRequest, TuningRequest};
use std::fs;
use std::process::Command;
use std::time::Duration;

fn report(node: &Node) -> IoReport {
    let deadline = || Deadline::after(Duration::from_secs(2));
    eventually("its driver", || {
        ask(&node.address(), &IoRequest::default(), deadline())
    })
}

fn say(node: &Node, line: &str) -> String {
    let line = format!("-e {} --timeout 30s {line}", node.address());
    let output = margay(&line.split(' ').collect::<Vec<_>>())
        .output()
        .expect("it was built");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn form(node: &Node) {
    say(
        node,
        &format!("bootstrap --name a --nodes {}", node.address()),
    );
    say(node, "keyspace create kv --machine map");
    say(node, "kv put kv key first");
}

/// A node without the driver that the harness would choose, on an empty directory.
fn plain(cluster: &Cluster) -> Node {
    let node = node_on(&cluster.directory().join("n1"));
    fs::create_dir(node.data()).expect("it is ours");
    node
}

#[test]
fn whichever_call_of_io_uring_is_refused_a_node_serves_and_says_why() {
    for (call, errno) in [
        (libc::SYS_io_uring_setup, libc::EPERM),
        (libc::SYS_io_uring_register, libc::EINVAL),
        (libc::SYS_io_uring_enter, libc::ENOSYS),
    ] {
        let cluster = Cluster::blank(0);
        let mut node = plain(&cluster);
        node.format();
        node.set_cores("anywhere:2");
        sandbox::refusing(call, errno, || {
            let spawned = node.command().stderr(std::process::Stdio::null()).spawn();
            let mut child = spawned.unwrap();
            let reason = report(&node).epoll_because.unwrap();
            assert!(
                reason.contains(&format!("os error {errno}")) || reason.contains("io_uring_setup"),
                "{reason}"
            );
            form(&node);
            assert!(say(&node, "status").contains(&format!("driver epoll ({reason})")));
            for (setting, exit) in [("io.driver=auto", 0), ("io.driver=uring", 10)] {
                let checked = margay(&["check", "host", "--set", setting])
                    .output()
                    .unwrap();
                assert_eq!(checked.status.code(), Some(exit), "{checked:?}");
            }
            child.kill().unwrap();
            child.wait().unwrap();
        });
    }
}

#[test]
fn io_uring_is_taken_where_it_works_even_without_room_for_the_executor() {
    // Root may lock more than its limit. The rings of an ordinary user would share it with all other tests.
    if !is_root() {
        return skip("root", "only root has rings beyond its limit");
    }
    if !has_io_uring() {
        return;
    }
    let cluster = Cluster::blank(0);
    let mut node = plain(&cluster);
    node.format();
    node.start_through(vec!["prlimit".into(), "--memlock=65536".into()]);
    node.start();
    form(&node);
    assert_eq!(report(&node).driver(), "uring");
}

#[test]
fn a_directory_changes_its_driver_and_its_files_after_each_kill() {
    let cluster = Cluster::blank(0);
    let mut node = plain(&cluster);
    node.format();
    node.start();
    form(&node);
    let mut last = "first";
    for setting in [
        "io.driver=epoll",
        "io.direct=off",
        "io.driver=auto",
        "io.direct=auto",
    ] {
        node.kill();
        node.add_setting(setting);
        node.start();
        let told = report(&node).to_string();
        assert!(
            setting.ends_with("auto") || told.contains(&setting.replace('=', " is ")),
            "{told}"
        );
        assert_eq!(say(&node, "kv get kv key"), last);
        say(&node, &format!("kv put kv key {setting}"));
        last = setting;
    }
}

#[test]
fn a_disk_that_is_too_small_fails_each_check_and_auto_takes_what_fits() {
    let cluster = Cluster::blank(0);
    let mut node = plain(&cluster);
    let mount = r#"mount -t tmpfs -o size=40m none "$0" && "$1" format --data "$0""#;
    let small = "log.segment_bytes=4MiB";
    for verb in ["check config", "check host", "check disk", "run"] {
        let mut words: Vec<&str> = verb.split(' ').collect();
        words.extend([
            "--data",
            text(node.data()),
            "--cores",
            "anywhere:2",
            "--set",
            small,
            "--set",
            "listen=127.0.0.1:1",
        ]);
        let Some(output) = behind_mount(mount, node.data(), &words) else {
            return;
        };
        if verb == "run" {
            demand(&output, 22, &["M195", "--cores", "48 MiB are needed"]);
        } else {
            assert_eq!(output.status.code(), Some(10), "{output:?}");
            assert!(
                String::from_utf8_lossy(&output.stdout).contains("48 MiB are needed"),
                "{output:?}"
            );
        }
    }
    node.start_through(
        [
            name_spaces(&["--mount"]).unwrap(),
            after(mount, text(node.data())),
        ]
        .concat(),
    );
    node.set_cores("auto");
    node.add_setting(small);
    node.start();
    assert_eq!(eventually("a status", || node.status()).shards.len(), 1);
}

/// A file system on a loop device, at the directory of a node. A process holds it in a name space of its own.
struct Volume {
    enter: Vec<String>,
    _holder: Process,
}

impl Volume {
    fn new(node: &mut Node, kind: &str) -> Option<Self> {
        let script = format!(
            r#"truncate -s 310M "$0.img" && mkfs.{kind} -q "$0.img" >&2 && mount -o loop "$0.img" "$0" &&
            echo is-mounted >&2 && exec sleep 300"#
        );
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", &script, text(node.data())]);
        let holder = Process::start(command, node.data().with_extension("mount"));
        eventually("a mount", || {
            (holder.ended().is_some() || holder.log().contains("is-mounted")).ok_or(kind)
        });
        if holder.ended().is_some() {
            skip(&format!("loop-{kind}"), &holder.log());
            return None;
        }
        let enter = vec![
            "nsenter".to_owned(),
            format!("--mount=/proc/{}/ns/mnt", holder.id()),
        ];
        node.start_through(enter.clone());
        let volume = Self {
            enter,
            _holder: holder,
        };
        volume.shell(node, r#""$1" format --data ."#);
        Some(volume)
    }

    fn shell(&self, node: &Node, line: &str) {
        let script = format!(r#"cd "$0" && {line}"#);
        let mut command = Command::new(&self.enter[0]);
        command.args([
            &self.enter[1],
            "sh",
            "-c",
            &script,
            text(node.data()),
            env!("CARGO_BIN_EXE_margay"),
        ]);
        let output = command.output().expect("it is installed");
        assert!(output.status.success(), "{output:?}");
    }

    fn demand_service_when_full(&self, node: &Node) {
        assert_eq!(report(node).warnings, []);
        self.shell(
            node,
            "for size in 16M 1M 64K 4K; do
            while n=$((n + 1)) && fallocate -l $size fill-$n; do :; done; sync -f .; done",
        );
        for _ in 0..20 {
            // The write may be refused, but it must not end the node.
            let value = "v".repeat(100_000);
            let put = margay(&["-e", &node.address(), "kv", "put", "kv", "large", &value]).output();
            if !put.expect("it was built").status.success() {
                break;
            }
        }
        assert_eq!(say(node, "kv get kv key"), "first");
        say(node, "kv delete kv key");
    }
}

const COPY: &str = "cp -a --reflink=always log-0 copy";

#[test]
fn a_full_btrfs_does_not_end_a_node_and_a_copy_is_warned_of() {
    let cluster = Cluster::blank(0);
    let mut node = plain(&cluster);
    let Some(volume) = Volume::new(&mut node, "btrfs") else {
        return;
    };
    node.start();
    form(&node);
    volume.demand_service_when_full(&node);
    assert!(node.stop().success());
    volume.shell(
        &node,
        &format!("rm fill-* && sync -f . && {COPY} && sync -f ."),
    );
    node.start();
    demand_printed(&node, &["M193"]);
    assert!(say(&node, "status").contains("warning: M193 node 1"));
}

#[test]
fn a_full_xfs_does_not_end_a_node_that_was_copied() {
    let cluster = Cluster::blank(0);
    let mut node = plain(&cluster);
    let Some(volume) = Volume::new(&mut node, "xfs") else {
        return;
    };
    node.start();
    form(&node);
    assert!(node.stop().success());
    // The copy shares what was written, and has holes for the rest.
    volume.shell(&node, &format!("{COPY} && mv log-0 old && mv copy log-0"));
    node.start();
    volume.demand_service_when_full(&node);
}

#[test]
fn a_second_mount_of_fuse_gets_no_second_node() {
    let cluster = Cluster::blank(0);
    let mut first = plain(&cluster);
    first.format();
    // The name space of processes ends the server of the mount with the node.
    let apart = "--mount --pid --fork --kill-child --mount-proc".split(' ');
    let mounted = |words: &[&str]| {
        let mut command = Command::new("unshare");
        command.args(apart.clone()).args(after(
            r#"bindfs "$0" "$0""#,
            text(&cluster.directory().join("n1")),
        ));
        command.args(words);
        command
    };
    if !mounted(&["true"]).output().unwrap().status.success() {
        return skip("fuse", "it takes root and bindfs");
    }
    let run = |node: &Node, log: &str| {
        let mut command = mounted(&[
            "timeout",
            "120",
            env!("CARGO_BIN_EXE_margay"),
            "run",
            "--profile=laptop",
        ]);
        command.args(["--cores=anywhere:1", "--data", text(node.data())]);
        command.arg(format!("--set=listen={}", node.address()));
        Process::start(command, cluster.directory().join(log))
    };
    // A holder that is silent may only be paused.
    first.start();
    first.pause();
    let early = run(&node_on(first.data()), "early.log");
    assert_eq!(early.wait().code(), Some(20), "{}", early.log());
    first.resume();
    assert!(first.stop().success());

    let _running = run(&first, "first.log");
    assert!(report(&first).buffered_because.unwrap().contains("fuse"));
    form(&first);
    let second = run(&node_on(first.data()), "second.log");
    assert_eq!(second.wait().code(), Some(20), "{}", second.log());
    let mut beside = node_on(first.data());
    beside.spawn();
    assert_eq!(beside.wait().code(), Some(20), "without a mount");
    assert_eq!(say(&first, "kv get kv key"), "first");
}

#[test]
fn a_node_serves_within_its_measured_limits_and_polls_only_if_pinned() {
    // The measurement takes all of the disk.
    take_turn_alone();
    let cluster = Cluster::blank(0);
    let mut node = plain(&cluster);
    let mut measure = margay(&[
        "check",
        "disk",
        "--measure",
        "-o",
        "json",
        "--data",
        text(node.data()),
    ]);
    let found: serde_json::Value =
        serde_json::from_slice(&measure.output().unwrap().stdout).unwrap();
    assert_eq!(fs::read_dir(node.data()).unwrap().count(), 0);
    for key in ["iops_is_limit", "bandwidth_is_limit"] {
        assert!(found["measured"][key].is_boolean(), "{found}");
    }
    node.add_setting(&format!("disk.iops={}", found["measured"]["iops"]));
    node.add_setting(&format!(
        "disk.bandwidth={}",
        found["measured"]["bandwidth_bytes"]
    ));
    node.add_setting("log.write_interval_us=20000");
    node.add_setting("shards.poll_us=100");
    node.format();
    node.start();
    form(&node);
    assert!(node.log().contains("M198"), "{}", node.log());
    let deadline = Deadline::after(Duration::from_secs(30));
    let settings = ask(&node.address(), &TuningRequest::default(), deadline)
        .unwrap()
        .settings;
    for (key, value) in [("shards.poll_us", "0"), ("log.write_interval_us", "20000")] {
        assert!(
            settings.contains(&(key.to_owned(), value.to_owned())),
            "{settings:?}"
        );
    }
    let refused = format!("{:?}", measure.output().unwrap());
    assert!(refused.contains("M110"), "{refused}");
    node.kill();
    node.set_cores(&margay::runtime::allowed_cores()[0].to_string());
    for driver in ["auto", "epoll"] {
        node.add_setting(&format!("io.driver={driver}"));
        node.start();
        assert_eq!(say(&node, "kv get kv key"), "first");
        say(&node, "kv put kv other value");
        assert!(node.stop().success());
    }
}
