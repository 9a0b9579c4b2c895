//! The nodes of a scene, and what the kernel says of them.

use margay::testing::Node;
use margay_client::clock::now_ns;
use margay_client::operator::{self, Deadline};
use margay_types::GroupId;
use margay_wire::admin::{KeptRequest, ReplicaRole};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// How long anything may take without a sign of progress.
pub(crate) const PATIENCE: Duration = Duration::from_secs(180);

/// What the command line says for all scenes.
pub(crate) struct Setup {
    pub(crate) scale: f64,
    pub(crate) segment_bytes: u64,
    pub(crate) parent: PathBuf,
}

impl Setup {
    #[expect(clippy::cast_possible_truncation, reason = "the scale is at most 1")]
    pub(crate) fn scaled(&self, full: u64) -> u64 {
        (full as f64 * self.scale) as u64
    }
}

/// A cluster of nodes with one shard each.
pub(crate) struct Nodes {
    pub(crate) all: Vec<Node>,
    // Removed after the nodes have ended: fields are dropped in this order.
    _directory: TempDir,
}

impl Nodes {
    pub(crate) fn start(setup: &Setup, count: usize) -> Self {
        let directory = tempfile::Builder::new()
            .prefix("kept-")
            .tempdir_in(&setup.parent);
        let directory = directory.expect("the directory for the data is writable");
        let start = |number| {
            let mut node = Node::new(program(), directory.path().join(format!("n{number}")));
            node.add_setting(&format!("log.segment_bytes={}", setup.segment_bytes));
            node.format();
            node.start();
            node
        };
        let nodes = Self {
            all: (1..=count).map(start).collect(),
            _directory: directory,
        };
        let all = nodes.endpoints().join(",");
        nodes.margay(&format!("bootstrap --name kept --nodes {all}"));
        nodes
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.all.iter().map(Node::address).collect()
    }

    /// Runs a command of an operator, which must succeed.
    pub(crate) fn margay(&self, line: &str) {
        let timeout = format!("{}s", PATIENCE.as_secs());
        let mut command = Command::new(program());
        command.args(["-e", &self.endpoints().join(","), "--timeout", &timeout]);
        command
            .args(line.split_whitespace())
            .env_remove("MARGAY_CLUSTER");
        let output = command.output().expect("this program can run");
        assert!(output.status.success(), "{line}: {output:?}");
    }

    /// Creates a keyspace that is named after its machine, and returns its group.
    pub(crate) fn create(&self, machine: &str, flags: &str) -> GroupId {
        self.margay(&format!(
            "keyspace create {machine} --machine {machine} {flags}"
        ));
        wait_for("the keyspace", || {
            let map = operator::map(&self.endpoints(), PATIENCE).ok()?;
            map.keyspace(machine)?.groups.first().copied()
        })
    }

    /// The place of the node that leads a group.
    pub(crate) fn leader(&self, group: GroupId) -> usize {
        let leads = |node: &Node| {
            let mut groups = node.status().into_iter().flat_map(|it| it.groups);
            groups.any(|it| it.group == group && it.role == ReplicaRole::Leader)
        };
        wait_for("a leader", || self.all.iter().position(leads))
    }
}

fn program() -> PathBuf {
    std::env::current_exe().expect("the kernel knows what runs here")
}

/// Asks until there is an answer.
pub(crate) fn wait_for<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = Deadline::after(PATIENCE);
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(
            deadline.pause(Duration::from_millis(20)),
            "never came: {what}"
        );
    }
}

/// The space that the files of a node take, with its spare segments.
pub(crate) fn disk_bytes(node: &Node) -> u64 {
    bytes_below(node.data())
}

fn bytes_below(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path()),
        Ok(found) => found.blocks() * 512,
        Err(_) => 0,
    });
    sizes.sum()
}

pub(crate) fn resident_bytes(node: &Node) -> u64 {
    of_process(node, "status", "VmRSS:") << 10
}

/// Prints what a node has written since it started, beside the bytes that its clients gave it.
pub(crate) fn print_writes(node: &Node, group: GroupId, given_bytes: u64) {
    let request = KeptRequest::new(group, Vec::new());
    let log = operator::ask(&node.address(), &request, Deadline::after(PATIENCE));
    let log = log.expect("the node answers");
    let process_bytes = of_process(node, "io", "write_bytes:");
    for (what, bytes) in [
        ("written to the log", log.written_bytes),
        ("of that, copies", log.copied_bytes),
        ("written by the process", process_bytes),
    ] {
        let (each, given) = (bytes as f64 / given_bytes as f64, given_bytes >> 20);
        println!(
            "  {what}: {} MiB, {each:.3} for each byte of {given} MiB",
            bytes >> 20
        );
    }
}

fn of_process(node: &Node, file: &str, key: &str) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/{file}", node.process().id()));
    let text = text.expect("the node runs");
    let line = text.lines().find_map(|line| line.strip_prefix(key));
    let number = line.and_then(|it| it.split_whitespace().next()?.parse().ok());
    number.expect("the kernel counts it")
}

pub(crate) fn seconds_since(then_ns: u64) -> f64 {
    Duration::from_nanos(now_ns() - then_ns).as_secs_f64()
}
