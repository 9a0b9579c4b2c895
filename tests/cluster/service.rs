//! A node as a service. The test plays systemd, with a socket of its own.

use crate::harness::{
    Cluster, Node, PATIENCE, after, demand_printed, is_root, margay, name_spaces, node_on, skip,
    text,
};
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use tempfile::TempDir;

/// The socket on which a node reports. Its path must be short, so it is not in the build folder.
struct Manager {
    socket: UnixDatagram,
    folder: TempDir,
}

impl Manager {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("it is writable");
        let socket = UnixDatagram::bind(folder.path().join("notify")).expect("it is ours");
        socket
            .set_read_timeout(Some(PATIENCE))
            .expect("it is a time");
        Self { socket, folder }
    }

    /// Starts the node behind these words, as a service: without `--parent`, which says that it is none.
    fn start(&self, node: &mut Node, mut words: Vec<String>) {
        let socket = format!("NOTIFY_SOCKET={}/notify", text(self.folder.path()));
        let script = r#"program=$1; shift 3; exec setpriv --pdeathsig KILL "$program" "$@""#;
        words.extend(
            [
                "env",
                &socket,
                "WATCHDOG_USEC=400000",
                "sh",
                "-c",
                script,
                "sh",
            ]
            .map(str::to_owned),
        );
        node.start_through(words);
        node.spawn();
    }

    /// Reads messages up to the first with these words, and returns them all.
    fn hears(&self, words: &str) -> String {
        let mut heard = String::new();
        while !heard.contains(words) {
            let mut message = [0; 1024];
            let count = self.socket.recv(&mut message);
            let count = count.unwrap_or_else(|error| panic!("no {words} after {heard}: {error}"));
            heard += &String::from_utf8_lossy(&message[..count]);
        }
        heard
    }
}

#[test]
fn a_service_waits_for_its_directory_gets_ready_feeds_the_watchdog_and_stops() {
    let cluster = Cluster::blank(0);
    let manager = Manager::new();
    let mut node = node_on(&cluster.directory().join("n1"));
    node.set_cores("anywhere:2");
    manager.start(&mut node, Vec::new());
    assert!(
        !manager
            .hears("STATUS=M136 waiting for a node in")
            .contains("READY")
    );
    node.format();
    assert!(!manager.hears("READY=1").contains("WATCHDOG"));
    assert_eq!(node.status().expect("it is ready").shards.len(), 2);
    for _ in 0..3 {
        manager.hears("WATCHDOG=1");
    }
    node.process()
        .signal(rustix::process::Signal::TERM.as_raw());
    manager.hears("STOPPING=1");
    assert!(node.wait().success());
}

#[test]
fn a_service_finds_the_certificates_on_a_disk_that_comes_late() {
    let cluster = Cluster::blank(0);
    let manager = Manager::new();
    let mut node = node_on(&cluster.directory().join("n1"));
    manager.start(&mut node, Vec::new());
    manager.hears("STATUS=M136 waiting for a node in");
    let script = "$0 certs init certs --cluster prod --nodes 127.0.0.1
        cat certs/127.* certs/ca.crt | $0 certs install --data n1";
    let mut shell = Command::new("sh");
    shell.args(["-ec", script, env!("CARGO_BIN_EXE_margay")]);
    let installed = shell.current_dir(cluster.directory()).output().unwrap();
    assert!(installed.status.success(), "{installed:?}");
    node.format();
    manager.hears("READY=1");
    let plain = margay(&["status", "-e", &node.address()]).output().unwrap();
    assert!(format!("{plain:?}").contains("M278"), "{plain:?}");
}

#[test]
fn a_service_waits_for_its_address_and_can_be_stopped_meanwhile() {
    let Some(mut words) = name_spaces(&["--net"]) else {
        return;
    };
    words.extend(after("ip link set lo up", "sh"));
    let cluster = Cluster::blank(0);
    let manager = Manager::new();
    let mut node = cluster.stranger("n1");
    node.set_address("10.0.0.1:7400");
    manager.start(&mut node, words.clone());
    manager.hears("waiting for the address 10.0.0.1");
    assert!(node.stop().success());

    manager.start(&mut node, words);
    manager.hears("waiting for the address 10.0.0.1");
    let mut enter = Command::new("nsenter");
    enter.args(["--target", &node.process().id().to_string(), "--net"]);
    if !is_root() {
        enter.args(["--user", "--preserve-credentials"]);
    }
    assert!(
        enter
            .args(["ip", "address", "add", "10.0.0.1/32", "dev", "lo"])
            .status()
            .expect("it is installed")
            .success()
    );
    manager.hears("READY=1");
    assert!(node.stop().success());
}

#[test]
fn the_log_is_json_only_if_it_goes_to_the_journal() {
    let cluster = Cluster::blank(0);
    let own = "export JOURNAL_STREAM=$(stat -L -c %d:%i /proc/$$/fd/2)";
    for (name, shell, is_json) in [
        ("n1", "export JOURNAL_STREAM=8:1", false),
        ("n2", own, true),
    ] {
        let mut node = cluster.stranger(name);
        node.start_through(after(shell, "sh"));
        node.start();
        demand_printed(&node, &["listening"]);
        assert_eq!(
            node.log().contains(r#""message":"listening""#),
            is_json,
            "{}",
            node.log()
        );
        assert_eq!(node.log().contains("<6>{"), is_json, "{}", node.log());
        assert!(node.stop().success());
    }
}

/// Without a word on standard error: systemd only warns of a line that it does not understand.
#[test]
fn systemd_accepts_the_unit_also_with_odd_paths() {
    if Command::new("systemd-analyze")
        .arg("--version")
        .output()
        .is_err()
    {
        return skip("systemd-analyze", "it is not installed");
    }
    let folder = tempfile::tempdir().expect("it is writable");
    let binary = folder.path().join("my 100% server");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_margay"), &binary).expect("it is ours");
    let odd = [
        "--binary",
        text(&binary),
        "--data",
        "/srv/a b/%z $x \"y\\",
        "--set",
        "listen=[::]:740",
    ];
    let door = [
        "--etcd",
        "--binary",
        text(&binary),
        "--listen",
        "[::1]:379",
        "--progress-interval",
        "90s",
    ];
    let door = cfg!(feature = "etcd").then_some(&door[..]);
    let tune = [&["--tune"], &odd[..]].concat();
    for options in [&[][..], &odd, &tune, &["--gateway"]]
        .into_iter()
        .chain(door)
    {
        let generated = margay(&["generate", "systemd"])
            .args(options)
            .output()
            .expect("it was built");
        assert!(generated.status.success(), "{generated:?}");
        // The unit of a door is ordered after `margay.service`, so it needs another name.
        let unit = folder.path().join("generated.service");
        fs::write(&unit, generated.stdout).expect("it is ours");
        let verified = Command::new("systemd-analyze")
            .arg("verify")
            .arg(&unit)
            .output()
            .expect("it is installed");
        let said = String::from_utf8_lossy(&verified.stderr);
        assert!(
            verified.status.success() && !said.contains("generated.service"),
            "{verified:?}"
        );
    }
}
