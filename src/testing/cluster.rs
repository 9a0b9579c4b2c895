//! Starts a cluster of local server processes for a test, and lets the test control its nodes.

use super::node::{Node, REQUEST_TIMEOUT};
use super::process::{POLL_INTERVAL, WAIT_TIMEOUT};
use super::program::Program;
use super::test_folder::{self, TestFolder};
use margay_client::operator::{self, Deadline};
use margay_types::GroupId;
use margay_wire::admin::{ReplicaRole, StatusRequest};
use margay_wire::genesis::NODES_MAX;
use serde_json::Value;
use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;

/// The name of every test cluster.
const NAME: &str = "test";
/// The arguments of the command that waits until the cluster is healthy.
const HEALTH_WAIT_ARGUMENTS: [&str; 2] = ["health", "--wait"];
/// The timeout of each `margay` command. It is generous, because the host may be busy with other tests.
const TIMEOUT: &str = "60s";

/// A cluster of server processes on this host, which run until this value is dropped. See [the module](super) for
/// examples.
///
/// Nodes are identified by their numbers, starting at 1. All methods panic if the cluster does not do what they
/// request. The test then fails, and the end of each node's log is printed.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    program: Program,
    // Declared last, so that the folder is removed after the nodes have been killed. Fields are dropped in order.
    folder: TestFolder,
}

impl Cluster {
    /// Starts a cluster with the given number of nodes, from one to seven, and waits until it is healthy. The nodes run
    /// the server that was passed to [`server!`](crate::testing::server). Use [`add_node`](Self::add_node) to start
    /// more nodes.
    #[must_use]
    #[track_caller]
    pub fn start(nodes: u16) -> Self {
        Self::form(Program::TestExecutable, nodes)
    }

    /// Starts a cluster whose nodes run `binary`, and waits until it is healthy. The binary must have the command line
    /// of `margay`. The number of nodes must be from one to seven.
    #[must_use]
    #[track_caller]
    pub fn of(binary: impl Into<PathBuf>, nodes: u16) -> Self {
        Self::form(Program::Binary(binary.into()), nodes)
    }

    /// Returns the comma-separated addresses of all nodes, in the form that `Client::connect`, `--endpoints` and
    /// `MARGAY_ENDPOINTS` accept.
    #[must_use]
    pub fn endpoints(&self) -> String {
        self.addresses().join(",")
    }

    /// Creates a keyspace, which is a named set of `groups` Raft groups that run the state machine `machine`. Waits
    /// until the groups can be used.
    #[track_caller]
    pub fn create_keyspace(&self, name: &str, machine: &str, groups: u32) {
        self.create_keyspace_with(name, machine, &["--groups", &groups.to_string()]);
    }

    /// Creates a keyspace that runs `machine`, and waits until it can be used. `arguments` are passed to
    /// `margay keyspace create`, for example `["--options", "length_max=100"]`.
    #[track_caller]
    pub fn create_keyspace_with(&self, name: &str, machine: &str, arguments: &[&str]) {
        self.margay(
            &[
                &["keyspace", "create", name, "--machine", machine],
                arguments,
            ]
            .concat(),
        );
        self.wait_until_healthy();
    }

    /// Waits until the cluster is healthy: all nodes are running, and each group has a leader and all of its members.
    #[track_caller]
    pub fn wait_until_healthy(&self) {
        self.margay(&HEALTH_WAIT_ARGUMENTS);
    }

    /// Runs a `margay` command against the cluster, such as `["group", "list"]`, and returns its standard output.
    #[track_caller]
    pub fn margay(&self, arguments: &[&str]) -> String {
        let endpoints = self.endpoints();
        let options = ["--endpoints", &endpoints, "--timeout", TIMEOUT];
        self.program.run(&[&options[..], arguments].concat())
    }

    /// Returns a node, for example to inspect or pause it.
    #[must_use]
    #[track_caller]
    pub fn node(&self, number: usize) -> &Node {
        &self.nodes[self.index(number)]
    }

    /// Returns a node mutably, for example to wipe it or to change its address or binary.
    #[must_use]
    #[track_caller]
    pub fn node_mut(&mut self, number: usize) -> &mut Node {
        let index = self.index(number);
        &mut self.nodes[index]
    }

    /// Starts an additional node, and returns the number by which this `Cluster` identifies it.
    ///
    /// The node is included in the [`endpoints`](Self::endpoints), but it is not a member until a command such as
    /// `node replace` makes it one. The servers may then know it by a different number, which [`Node::number`] returns.
    #[track_caller]
    pub fn add_node(&mut self) -> usize {
        let mut node = self.make_next_node();
        node.format();
        node.start();
        self.nodes.push(node);
        self.nodes.len()
    }

    /// Kills a node with SIGKILL. Its data is kept, including unsynced writes that a power cut would lose.
    #[track_caller]
    pub fn kill_node(&mut self, number: usize) {
        self.node_mut(number).kill();
    }

    /// Stops a node gracefully, so that it first hands over the leadership of its groups. Does nothing if the node was
    /// already stopped or killed.
    #[track_caller]
    pub fn stop_node(&mut self, number: usize) {
        let node = self.node_mut(number);
        if node.has_process() {
            let status = node.stop();
            assert!(status.success(), "node n{number} ended with {status}");
        }
    }

    /// Restarts a node that was killed or stopped, with its existing data, and waits until it answers.
    #[track_caller]
    pub fn start_node(&mut self, number: usize) {
        self.node_mut(number).start();
    }

    /// Returns the number of the node that leads the keyspace's first group. Waits until that group has a leader.
    #[must_use]
    #[track_caller]
    pub fn leader(&self, keyspace: &str) -> usize {
        let deadline = Deadline::after(WAIT_TIMEOUT);
        loop {
            let map = operator::map(&self.addresses(), REQUEST_TIMEOUT);
            let known = map.as_ref().ok().map(|map| map.keyspace(keyspace));
            assert!(known != Some(None), "there is no keyspace {keyspace}");
            let group = known.flatten().and_then(|known| known.groups.first());
            if let Some(leader) = group.and_then(|group| self.leader_of(*group)) {
                return leader;
            }
            assert!(
                deadline.pause(POLL_INTERVAL),
                "nobody leads the keyspace {keyspace}"
            );
        }
    }

    /// Returns everything that a node has logged so far.
    #[must_use]
    #[track_caller]
    pub fn log(&mut self, number: usize) -> String {
        self.node(number).log()
    }

    /// Starts `count` nodes, bootstraps a cluster from them, and waits until it is healthy.
    #[track_caller]
    fn form(program: Program, count: u16) -> Self {
        assert!(
            (1..=NODES_MAX).contains(&usize::from(count)),
            "a cluster has 1 to {NODES_MAX} nodes, not {count}"
        );
        let parent = test_folder::parent();
        let folder = match TestFolder::create(&parent) {
            Ok(folder) => folder,
            Err(error) => panic!("no folder in {}: {error}", parent.display()),
        };
        let mut cluster = Self {
            nodes: Vec::new(),
            program,
            folder,
        };
        cluster.format(count);
        cluster.nodes.iter_mut().for_each(Node::spawn);
        cluster.nodes.iter().for_each(Node::wait_until_it_answers);
        cluster.margay(&["bootstrap", "--name", NAME, "--nodes", &cluster.endpoints()]);
        cluster.wait_until_healthy();
        cluster
    }

    /// Formats the data directories, and creates a node for each.
    ///
    /// A node should have the same number in the test as in the output of `margay`. Older binaries ignore the order of
    /// `--nodes`, and number the nodes by their *incarnations*, the random ids of their data directories. Sorting the
    /// directories by incarnation makes both orders the same.
    #[track_caller]
    fn format(&mut self, count: u16) {
        let mut formatted = Vec::new();
        for number in 1..=count {
            let data = self.folder.path().join(format!("blank-{number}"));
            let arguments = ["format", "-o", "json", "--data"].map(OsStr::new);
            let report = self
                .program
                .run(&[&arguments[..], &[data.as_os_str()]].concat());
            let report: Value = serde_json::from_str(&report).unwrap_or_default();
            formatted.push((report["incarnation"].to_string(), data));
        }
        formatted.sort();
        for (_, data) in formatted {
            let node = self.make_next_node();
            fs::rename(data, node.data()).expect("the folder is ours");
            self.nodes.push(node);
        }
    }

    /// Creates the `Node` with the next number, without formatting, starting or adding it.
    #[track_caller]
    fn make_next_node(&self) -> Node {
        let name = format!("n{}", self.nodes.len() + 1);
        Node::of(self.program.clone(), self.folder.path().join(name))
    }

    #[track_caller]
    fn index(&self, number: usize) -> usize {
        let count = self.nodes.len();
        assert!(
            (1..=count).contains(&number),
            "the nodes are 1 to {count}, so there is no node {number}"
        );
        number - 1
    }

    fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(Node::address).collect()
    }

    /// Returns the number of the node that leads `group`. If several nodes claim to lead it, the one with the greatest
    /// term is chosen.
    fn leader_of(&self, group: GroupId) -> Option<usize> {
        let request = StatusRequest {
            from_group: group,
            groups_max: 1,
        };
        let claim_of = |(number, node): (usize, &Node)| {
            let status = operator::status(&node.address(), &request, REQUEST_TIMEOUT).ok()?;
            let replica = status.groups.first().filter(|it| it.group == group)?;
            (replica.role == ReplicaRole::Leader).then_some((replica.term, number))
        };
        let leaders = (1..).zip(&self.nodes).filter_map(claim_of);
        leaders.max().map(|(_, number)| number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This test executable does not invoke `server!`, so its nodes have no server to run.
    #[test]
    #[should_panic(expected = "margay::testing::server!")]
    fn start_without_a_server_panics_with_a_hint() {
        drop(Cluster::start(1));
    }

    #[test]
    #[should_panic(expected = "1 to 7 nodes, not 0")]
    fn an_empty_cluster_is_refused() {
        drop(Cluster::start(0));
    }
}
