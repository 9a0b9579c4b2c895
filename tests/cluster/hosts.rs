//! Hosts that differ from the usual one. What the kernel would say is mounted over its files, in a name space of the
//! node's own.

use crate::directories::{as_nobody, give_away};
use crate::harness::{
    Cluster, Http, Node, after, demand_printed, eventually, has_io_uring, is_root, margay,
    name_spaces, node_on, skip, text,
};
use crate::refusals::behind_mount;
use margay::runtime::{allowed_cores, parse_core_list};
use rustix::process::Signal;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

/// Lets the node start behind a line of shell with mounts. False if this host allows none.
fn behind(node: &mut Node, shell: &str) -> bool {
    let Some(mut words) = name_spaces(&["--mount"]) else {
        return false;
    };
    words.extend(after(shell, text(node.data())));
    node.start_through(words);
    true
}

/// The name of each thread, with the cores that it may run on.
fn threads(node: &Node) -> Vec<(String, String)> {
    let tasks = fs::read_dir(format!("/proc/{}/task", node.process().id())).expect("it runs");
    let thread = |task: fs::DirEntry| {
        let status = fs::read_to_string(task.path().join("status")).ok()?;
        let row = |title| {
            Some(
                status
                    .lines()
                    .find_map(|it| it.strip_prefix(title))?
                    .trim()
                    .to_owned(),
            )
        };
        row("Name:").zip(row("Cpus_allowed_list:"))
    };
    tasks.flatten().filter_map(thread).collect()
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[test]
fn cores_that_are_offline_get_no_shard() {
    let cluster = Cluster::blank(0);
    let mut node = cluster.stranger("n1");
    node.set_cores("auto");
    let mask = r#"printf 'Cpus_allowed_list:\t0-999\n' >"$0.status" && mount --bind "$0.status" /proc/$$/status"#;
    if behind(&mut node, mask) {
        node.start();
        assert!(node.status().expect("it runs").shards.len() <= allowed_cores().len());
        assert!(node.stop().success());
    }
}

#[test]
fn a_quota_limits_the_shards_of_a_new_directory_and_an_old_one_keeps_its_own() {
    let quota = r#"echo 0::/ >"$0.group" && mount --bind "$0.group" /proc/$$/cgroup &&
        mount -t tmpfs none /sys/fs/cgroup && : >/sys/fs/cgroup/cgroup.controllers &&
        echo '50000 100000' >/sys/fs/cgroup/cpu.max"#;
    let cluster = Cluster::blank(0);
    let (new, mut old) = (cluster.stranger("new"), cluster.stranger("old"));
    old.set_cores("anywhere:3");
    old.start();
    eventually("its logs", || old.status());
    assert!(old.stop().success());
    for (mut node, shards) in [(new, 1), (old, 3)] {
        node.set_cores("auto");
        if !behind(&mut node, quota) {
            return;
        }
        node.start();
        assert_eq!(
            eventually("a status", || node.status()).shards.len(),
            shards
        );
        assert!(node.stop().success());
        assert_eq!(node.log().contains("M191"), shards == 3, "{}", node.log());
    }
}

/// So it is with `isolcpus=`.
#[test]
fn a_shard_takes_a_core_outside_of_the_affinity_and_helpers_stay_inside() {
    let [housekeeping, isolated, ..] = allowed_cores()[..] else {
        return skip("cores", "it takes two cores");
    };
    let (housekeeping, isolated) = (housekeeping.to_string(), isolated.to_string());
    let cluster = Cluster::blank(0);
    let mut node = cluster.stranger("n1");
    node.set_cores(&isolated);
    node.start_through(["taskset", "-c", &housekeeping].map(str::to_owned).to_vec());
    node.start();
    let threads = threads(&node);
    let is_shard =
        |(name, cores): &(String, String)| name.starts_with("shard-0") && *cores == isolated;
    assert!(threads.iter().any(is_shard), "{threads:?}");
    // The second one is there because the binary has Margay's allocator.
    for helper in ["helper", "memory"] {
        assert!(
            threads.contains(&(helper.to_owned(), housekeeping.clone())),
            "{threads:?}"
        );
    }
    assert!(node.stop().success());
}

#[test]
fn all_helpers_and_the_workers_of_both_drivers_stay_off_the_core_of_the_shard() {
    let [_, .., shard_core] = allowed_cores()[..] else {
        return skip("cores", "it takes two cores");
    };
    let drivers = [("uring", "iou-wrk"), ("epoll", "log-writer")];
    for (driver, worker) in drivers
        .into_iter()
        .filter(|it| it.0 == "epoll" || has_io_uring())
    {
        let cluster = Cluster::blank(0);
        let mut node = cluster.stranger("n1");
        node.set_cores(&shard_core.to_string());
        node.add_setting(&format!("io.driver={driver}"));
        node.start();
        eventually("its logs", || node.status());
        let threads = threads(&node);
        // With buffered files, io_uring gets no file operations, and so starts no worker.
        let is_worker = |name: &str| name.starts_with(worker) || name == "log-writer";
        assert!(threads.iter().any(|it| is_worker(&it.0)), "{threads:?}");
        for (name, cores) in &threads {
            let has_core = parse_core_list(cores)
                .expect("a list")
                .contains(&shard_core);
            assert_eq!(has_core, name == "shard-0", "{name}: {threads:?}");
        }
        assert!(node.stop().success());
    }
}

/// Raises the limit one by one, so that each thread of a start is refused once, including the workers of io_uring.
#[test]
fn a_limit_of_threads_is_named_and_not_blamed_on_the_disk() {
    if !is_root() {
        return skip("root", "becoming another user takes root");
    }
    let cluster = Cluster::blank(0);
    fs::set_permissions(cluster.directory(), Permissions::from_mode(0o755)).expect("it is ours");
    // The limit counts all threads of a user, so take a user that runs nothing else.
    let user = 1_000_000 + std::process::id();
    let has_started = (1..=64).any(|limit| {
        let mut node = cluster.stranger(&format!("n{limit}"));
        node.set_cores("anywhere:2");
        let owner = Command::new("chown")
            .args(["-R", &user.to_string(), text(node.data())])
            .status();
        assert!(owner.expect("it is installed").success());
        let wrapper =
            format!("prlimit --nproc={limit} setpriv --reuid {user} --regid {user} --clear-groups");
        node.start_through(wrapper.split(' ').map(str::to_owned).collect());
        node.spawn();
        let has_started = eventually("a start or an exit", || match node.is_running() {
            true => node.status().map(|_| true),
            false => Ok(false),
        });
        let exit = if has_started {
            node.stop()
        } else {
            node.wait()
        };
        let log = node.log();
        assert!(
            !log.contains("M201") && !log.contains("panicked"),
            "{limit}: {log}"
        );
        assert!(
            exit.success() || (exit.code() == Some(3) && log.contains("M105")),
            "{limit}: {log}"
        );
        exit.success()
    });
    assert!(has_started);
}

#[test]
fn a_node_of_several_shards_has_one_port_locks_little_and_outlives_a_hangup() {
    let cluster = Cluster::blank(0);
    let mut node = cluster.stranger("n1");
    node.set_cores("anywhere:3");
    node.start_through(["env", "--default-signal"].map(str::to_owned).to_vec());
    node.start();
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2] {
        node.process().signal(signal.as_raw());
    }
    let status = eventually("a status", || node.status());
    assert!(!status.shards[0].io.registered_buffers);

    let process = format!("/proc/{}", node.process().id());
    let files = fs::read_dir(format!("{process}/fd"))
        .expect("it runs")
        .flatten();
    let files: Vec<_> = files
        .filter_map(|it| fs::read_link(it.path()).ok())
        .collect();
    let table = fs::read_to_string(format!("{process}/net/tcp")).expect("it runs");
    let listening = table.lines().filter(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        words[3] == "0A" && files.contains(&format!("socket:[{}]", words[9]).into())
    });
    assert_eq!(listening.count(), 1);
    // A ring lists each buffer that it has locked as `0: 0xADDRESS/BYTES`.
    let details = fs::read_dir(format!("{process}/fdinfo"))
        .expect("it runs")
        .flatten();
    let details: String = details
        .filter_map(|it| fs::read_to_string(it.path()).ok())
        .collect();
    let locked = details.lines().filter_map(|it| {
        it.split_once(": 0x")?
            .1
            .split_once('/')?
            .1
            .parse::<u64>()
            .ok()
    });
    assert!(locked.sum::<u64>() <= 3 * (192 << 10), "{details}");
    assert!(node.stop().success());
}

#[test]
fn data_in_memory_is_named_by_the_check_the_log_and_the_status() {
    let cluster = Cluster::blank(0);
    let mut node = node_on(&cluster.directory().join("n1"));
    fs::create_dir(node.data()).expect("it is ours");
    let mount = r#"mount -t tmpfs none "$0""#;
    let Some(checked) = behind_mount(
        mount,
        node.data(),
        &["check", "disk", "--data", text(node.data())],
    ) else {
        return;
    };
    assert_eq!(checked.status.code(), Some(10), "{checked:?}");
    assert!(
        printed(&checked).contains("critical: persistent"),
        "{checked:?}"
    );
    assert!(behind(
        &mut node,
        &format!(r#"{mount} && "$1" format --data "$0""#)
    ));
    node.start();
    demand_printed(&node, &["M137"]);
    demand_warning(&node, "M137");
}

#[test]
fn a_log_in_memory_is_named_although_the_data_directory_is_on_a_disk() {
    let cluster = Cluster::blank(0);
    let mut node = node_on(&cluster.directory().join("n1"));
    node.set_cores("anywhere:2");
    node.format();
    node.start();
    assert!(node.stop().success());
    let mount = r#"mkdir -p "$0.memory" && mount -t tmpfs none "$0.memory" &&
        cp -a "$0/log-1/." "$0.memory" && mount --bind "$0.memory" "$0/log-1""#;
    let check = ["check", "disk", "--data", text(node.data())];
    let Some(checked) = behind_mount(mount, node.data(), &check) else {
        return;
    };
    assert_eq!(checked.status.code(), Some(10), "{checked:?}");
    for words in ["critical: persistent", "log-1 is on another file system"] {
        assert!(printed(&checked).contains(words), "{checked:?}");
    }
    assert!(behind(&mut node, mount));
    node.start();
    demand_printed(&node, &["M137", "log-1"]);
    demand_warning(&node, "M137");
}

#[test]
fn a_log_can_be_created_on_a_drive_of_its_own() {
    let cluster = Cluster::blank(0);
    let mut node = node_on(&cluster.directory().join("n1"));
    node.format();
    // A new ext4 file system has this folder.
    let lost_and_found = node.data().join("log-0/lost+found");
    std::fs::create_dir_all(&lost_and_found).unwrap();
    for _ in 0..2 {
        node.start();
        assert!(node.stop().success());
    }
    assert!(lost_and_found.exists());
}

#[test]
fn reserved_huge_pages_do_not_count_in_the_memory_limit_of_a_node() {
    let cluster = Cluster::blank(0);
    let mut node = cluster.stranger("n1");
    let http = Http::of(&mut node);
    let meminfo = r#"printf 'MemTotal: 16777216 kB\nHugetlb: 16252928 kB\n' >"$0.meminfo" &&
        mount --bind "$0.meminfo" /proc/meminfo"#;
    node.kill();
    if behind(&mut node, meminfo) {
        node.start();
        let is_rest = |bytes| (1.0..=f64::from(512 << 20)).contains(&bytes);
        http.measures("margay_memory_limit_bytes", is_rest);
    }
}

#[test]
fn a_file_system_that_sends_no_flushes_is_named_by_the_log_and_the_status() {
    let cluster = Cluster::blank(0);
    let mut node = cluster.stranger("n1");
    let options = r#"sed 's/$/,nobarrier/' /proc/$$/mountinfo >"$0.mounts" &&
        mount --bind "$0.mounts" /proc/$$/mountinfo"#;
    if behind(&mut node, options) {
        node.start();
        demand_printed(&node, &["M138"]);
        demand_warning(&node, "M138");
    }
}

fn demand_warning(node: &Node, code: &str) {
    let address = node.address();
    for words in [
        &["bootstrap", "--name", "a", "--nodes", &address][..],
        &["status"],
        &["health", "--wait"],
    ] {
        let output = margay(words)
            .args(["-e", &address, "--timeout", "30s"])
            .output()
            .expect("it was built");
        assert!(output.status.success(), "{output:?}");
        let is_warned = printed(&output).contains(&format!("warning: {code} node 1"));
        assert!(is_warned || words[0] == "bootstrap", "{output:?}");
    }
}

#[test]
fn root_is_warned_in_the_directory_of_a_user_and_the_check_finds_what_it_leaves() {
    if !is_root() {
        return skip("root", "becoming another user takes root");
    }
    let cluster = Cluster::blank(0);
    fs::set_permissions(cluster.directory(), Permissions::from_mode(0o755)).expect("it is ours");
    let mut node = node_on(&cluster.directory().join("n1"));
    let data = text(node.data()).to_owned();
    fs::create_dir(&data).expect("it is ours");
    let check = || {
        let mut command = Command::new("env");
        command.args(as_nobody()).arg(env!("CARGO_BIN_EXE_margay"));
        command
            .args([
                "check",
                "config",
                "--data",
                &data,
                "--set",
                "listen=127.0.0.1:1",
            ])
            .output()
            .expect("it was built")
    };
    give_away(node.data());
    let formatted = margay(&["format", "--data", &data])
        .output()
        .expect("it was built");
    assert!(printed(&formatted).contains("M139"), "{formatted:?}");
    give_away(node.data());
    node.start();
    assert!(node.stop().success());
    demand_printed(&node, &["M139", "chown -RH 65534:65534"]);
    assert_eq!(check().status.code(), Some(10));
    give_away(node.data());
    assert_eq!(check().status.code(), Some(0));
    let segment = node.data().join("log-0/00000001.segment");
    std::os::unix::fs::chown(&segment, Some(0), Some(0)).expect("we are root");
    let found = printed(&check());
    assert!(
        found.contains("M116") && found.contains(text(&segment)),
        "{found}"
    );
}
