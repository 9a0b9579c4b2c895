//! A cluster that belongs to a test.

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

/// What each cluster is called.
const NAME: &str = "test";
/// Succeeds once nothing is wrong.
const HEALTH_WAIT_ARGUMENTS: [&str; 2] = ["health", "--wait"];
/// How long a command of an operator may take: the machine may be busy with other tests.
const TIMEOUT: &str = "60s";

/// Nodes on this machine that form one cluster, until this is dropped. See [the module](super).
///
/// Nodes are called by their numbers, from 1. All functions panic when the cluster does not do what the test asks for:
/// then the test fails, and the logs of the nodes are printed.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    program: Program,
    // Removed after the nodes have ended: fields are dropped in this order.
    folder: TestFolder,
}

impl Cluster {
    /// Starts a cluster of this many nodes, one to seven. They run the server that
    /// [`server!`](crate::testing::server) names. Returns when all is well. [`add_node`](Self::add_node) gives more.
    #[must_use]
    #[track_caller]
    pub fn start(nodes: u16) -> Self {
        Self::form(Program::OfTests, nodes)
    }

    /// The same with nodes that run this binary, which has the command line of `margay`.
    #[must_use]
    #[track_caller]
    pub fn of(binary: impl Into<PathBuf>, nodes: u16) -> Self {
        Self::form(Program::Built(binary.into()), nodes)
    }

    /// The addresses of all nodes, as `Client::connect`, `--endpoints` and `MARGAY_ENDPOINTS` take them.
    #[must_use]
    pub fn endpoints(&self) -> String {
        self.addresses().join(",")
    }

    /// Creates a keyspace of this many groups with this machine, and waits until they can be used.
    #[track_caller]
    pub fn create_keyspace(&self, name: &str, machine: &str, groups: u32) {
        self.create_keyspace_with(name, machine, &["--groups", &groups.to_string()]);
    }

    /// The same with any arguments of `keyspace create`, such as `["--options", "length_max=100"]`.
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

    /// Waits until nothing is wrong: all nodes run, and each group has a leader and all of its members.
    #[track_caller]
    pub fn wait_until_healthy(&self) {
        self.margay(&HEALTH_WAIT_ARGUMENTS);
    }

    /// Runs a command of `margay` against the cluster, such as `["group", "list"]`, and gives what it prints.
    #[track_caller]
    pub fn margay(&self, arguments: &[&str]) -> String {
        let endpoints = self.endpoints();
        let options = ["--endpoints", &endpoints, "--timeout", TIMEOUT];
        self.program.run(&[&options[..], arguments].concat())
    }

    /// A node, to look at it or to pause it.
    #[must_use]
    #[track_caller]
    pub fn node(&self, number: usize) -> &Node {
        &self.nodes[self.index(number)]
    }

    /// A node, to wipe it or to give it another address or binary.
    #[must_use]
    #[track_caller]
    pub fn node_mut(&mut self, number: usize) -> &mut Node {
        let index = self.index(number);
        &mut self.nodes[index]
    }

    /// Starts one more node, and gives its number here. It is blank, and among the [`endpoints`](Self::endpoints). It
    /// becomes a member when a command says so, such as `node replace`; [`Node::number`] then tells as which.
    #[track_caller]
    pub fn add_node(&mut self) -> usize {
        let mut node = self.next_node();
        node.format();
        node.start();
        self.nodes.push(node);
        self.nodes.len()
    }

    /// Kills a node with SIGKILL. Its data stays, including what a power cut would lose.
    #[track_caller]
    pub fn kill_node(&mut self, number: usize) {
        self.node_mut(number).kill();
    }

    /// Stops a node in good order: first it hands over what it leads.
    #[track_caller]
    pub fn stop_node(&mut self, number: usize) {
        let node = self.node_mut(number);
        if node.has_process() {
            let status = node.stop();
            assert!(status.success(), "node n{number} ended with {status}");
        }
    }

    /// Starts a node that was killed or stopped, with the data that it had, and waits until it answers.
    #[track_caller]
    pub fn start_node(&mut self, number: usize) {
        self.node_mut(number).start();
    }

    /// The number of the node that leads a keyspace; of one with several groups, the first group.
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

    /// All that a node has printed so far.
    #[must_use]
    #[track_caller]
    pub fn log(&mut self, number: usize) -> String {
        self.node(number).log()
    }

    #[track_caller]
    fn form(program: Program, count: u16) -> Self {
        assert!(
            (1..=NODES_MAX).contains(&usize::from(count)),
            "a cluster has 1 to {NODES_MAX} nodes, not {count}"
        );
        let parent = test_folder::parent();
        let folder = match TestFolder::make(&parent) {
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

    /// Makes the directories of the nodes. Older binaries number nodes by their incarnations, whatever the list says.
    /// So the nodes get their names here in that order: node 1 is the same in the test and in what any Margay prints.
    #[track_caller]
    fn format(&mut self, count: u16) {
        let mut blank = Vec::new();
        for number in 1..=count {
            let data = self.folder.path().join(format!("blank-{number}"));
            let words = ["format", "-o", "json", "--data"].map(OsStr::new);
            let report = self
                .program
                .run(&[&words[..], &[data.as_os_str()]].concat());
            let report: Value = serde_json::from_str(&report).unwrap_or_default();
            blank.push((report["incarnation"].to_string(), data));
        }
        blank.sort();
        for (_, data) in blank {
            let node = self.next_node();
            fs::rename(data, node.data()).expect("the folder is ours");
            self.nodes.push(node);
        }
    }

    #[track_caller]
    fn next_node(&self) -> Node {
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

    /// The node that leads a group: of several that say so, the one of the greatest term.
    fn leader_of(&self, group: GroupId) -> Option<usize> {
        let request = StatusRequest {
            from_group: group,
            groups_max: 1,
        };
        let leads = |(number, node): (usize, &Node)| {
            let status = operator::status(&node.address(), &request, REQUEST_TIMEOUT).ok()?;
            let replica = status.groups.first().filter(|it| it.group == group)?;
            (replica.role == ReplicaRole::Leader).then_some((replica.term, number))
        };
        let leaders = (1..).zip(&self.nodes).filter_map(leads);
        leaders.max().map(|(_, number)| number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The unit tests of Margay itself name no server.
    #[test]
    #[should_panic(expected = "margay::testing::server!")]
    fn tests_that_name_no_server_are_told_how() {
        drop(Cluster::start(1));
    }

    #[test]
    #[should_panic(expected = "1 to 7 nodes, not 0")]
    fn a_cluster_of_no_node_is_refused() {
        drop(Cluster::start(0));
    }
}
