//! Three nodes on this machine, formed into a cluster by the command line.

use super::node::{Node, formatted, found_until, margay, node_on};
use super::turns::take_turn;
use super::waiting::eventually;
use super::wire::Wire;
use margay_client::operator;
use margay_types::{GroupId, Index};
use margay_wire::admin::{Chain, GroupStatus, ReplicaRole};
use serde_json::Value;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Output;
use std::time::Duration;
use tempfile::TempDir;

/// How long one question to a node may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// What `bench` keyspaces are called here.
pub(crate) const KEYSPACE: &str = "bench";

/// Nodes, and the directory that all of theirs lie in.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    directory: TempDir,
}

impl Cluster {
    /// Nodes that run and belong to nothing.
    pub(crate) fn blank(count: usize) -> Self {
        Self::blank_with_shards(&vec![1; count])
    }

    /// Nodes that run with so many shards each, and belong to nothing.
    pub(crate) fn blank_with_shards(shards: &[usize]) -> Self {
        take_turn();
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"));
        let directory = directory.expect("the build folder is writable");
        let nodes = (1..).zip(shards).map(|(number, shards)| {
            let mut node = formatted(directory.path(), &format!("n{number}"));
            node.set_cores(&format!("anywhere:{shards}"));
            node.start();
            node
        });
        Self {
            nodes: nodes.collect(),
            directory,
        }
    }

    /// Nodes without a directory, which do not run yet. Their settings let them found `prod` within an hour.
    pub(crate) fn founders(count: usize) -> Self {
        let mut cluster = Self::blank(0);
        for number in 1..=count {
            cluster
                .nodes
                .push(node_on(&cluster.directory().join(format!("n{number}"))));
        }
        let nodes = format!("cluster.nodes={}", cluster.endpoints().join(","));
        for node in &mut cluster.nodes {
            for setting in ["cluster.name=prod", &nodes, &found_until("1 hour")] {
                node.add_setting(setting);
            }
        }
        cluster
    }

    /// Three blank nodes, of which the last one is at the other end of the wire, started through `inside`.
    pub(crate) fn over(wire: &Wire, inside: &[String]) -> Self {
        let mut cluster = Self::blank(0);
        let (here, there) = (wire.here(), wire.there());
        for (name, host) in [("n1", here), ("n2", here), ("n3", there)] {
            let mut node = cluster.stranger_at(name, host);
            if host == there {
                node.start_through(inside.to_vec());
            }
            node.start();
            cluster.nodes.push(node);
        }
        cluster
    }

    /// Three nodes, formed, with a keyspace of so many `bench` groups that have leaders.
    pub(crate) fn with_groups(groups: u32) -> Self {
        Self::with_groups_on(groups, &[1, 1, 1])
    }

    /// Three nodes, formed, with the keyspaces `kv` and `locks`. Their groups are 2 and 3.
    pub(crate) fn with_ready_machines() -> Self {
        let cluster = Self::with_groups(1);
        cluster.succeeds(&["keyspace", "create", "kv", "--machine", "map"]);
        cluster.succeeds(&["keyspace", "create", "locks", "--machine", "lock"]);
        // A node that is behind may give a client a map without them.
        cluster.demand_agreement(GroupId::SYSTEM);
        cluster
    }

    /// One node, formed, with the keyspace `locks`.
    pub(crate) fn one_with_locks() -> Self {
        let cluster = Self::blank(1);
        let node = cluster.nodes[0].address();
        cluster.succeeds(&["bootstrap", "--name", "prod", "--nodes", &node]);
        cluster.succeeds(&["keyspace", "create", "locks", "--machine", "lock"]);
        cluster
    }

    /// The same as [`Self::with_groups`], on nodes with so many shards each.
    pub(crate) fn with_groups_on(groups: u32, shards: &[usize]) -> Self {
        let cluster = Self::blank_with_shards(shards);
        cluster.form(groups, &cluster.endpoints());
        cluster
    }

    /// Forms a cluster of the nodes, which call each other by these addresses, with a keyspace of so many `bench`
    /// groups that have leaders.
    pub(crate) fn form(&self, groups: u32, addresses: &[String]) {
        let nodes = addresses.join(",");
        self.succeeds(&["bootstrap", "--name", "prod", "--nodes", &nodes]);
        let count = groups.to_string();
        self.succeeds(&[
            "keyspace",
            "create",
            KEYSPACE,
            "--machine",
            "bench",
            "--groups",
            &count,
        ]);
        for group in self.groups() {
            self.leader(group);
        }
    }

    /// Lets leaders answer by lease, which by default they do not on a virtual machine.
    pub(crate) fn turn_leases_on(&self) {
        self.succeeds(&["config", "set", "leases", "on"]);
        eventually("leases on all nodes", || {
            let status = self.succeeds(&["status"]);
            let is_on = status.lines().any(|line| line.ends_with(", leases on"));
            is_on.ok_or(status)
        });
    }

    /// A directory for whatever else a test needs.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// All addresses.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(Node::address).collect()
    }

    /// Runs an operator's command against the nodes.
    pub(crate) fn operator(&self, arguments: &[&str]) -> Output {
        self.operator_within(arguments, "30s")
    }

    /// The same, with this timeout.
    pub(crate) fn operator_within(&self, arguments: &[&str], timeout: &str) -> Output {
        let endpoints = self.endpoints().join(",");
        let mut command = margay(arguments);
        command.args(["-e", &endpoints, "--timeout", timeout]);
        command.output().expect("the binary was built")
    }

    /// Runs an operator's command that must succeed, and gives what it printed.
    pub(crate) fn succeeds(&self, arguments: &[&str]) -> String {
        let output = self.operator(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).expect("it prints text")
    }

    /// Returns the entries of `keyspace list`.
    pub(crate) fn keyspaces(&self) -> Vec<Value> {
        let printed = self.succeeds(&["keyspace", "list", "-o", "json"]);
        let list: Value = serde_json::from_str(&printed).expect("it prints JSON");
        list["keyspaces"].as_array().expect("a list").clone()
    }

    pub(crate) fn has_keyspace(&self, name: &str) -> bool {
        self.keyspaces().iter().any(|it| it["name"] == name)
    }

    /// The groups of the keyspace.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        eventually("the groups of the keyspace", || {
            let map = operator::map(&self.endpoints(), ANSWER_TIMEOUT);
            let map = map.map_err(|error| error.to_string())?;
            let keyspace = map.keyspace(KEYSPACE).ok_or("no keyspace")?;
            Ok::<_, String>(keyspace.groups.clone())
        })
    }

    /// Which node leads a group: of several that say so, the one of the greatest term. Waits until one does.
    pub(crate) fn leader(&self, group: GroupId) -> usize {
        self.leader_among(group, |_| true)
    }

    /// Which of some nodes leads a group.
    pub(crate) fn leader_among(&self, group: GroupId, asked: impl Fn(usize) -> bool) -> usize {
        eventually("a leader", || {
            let leaders = self.nodes.iter().enumerate().filter_map(|(at, node)| {
                let is_asked = node.is_running() && asked(at);
                let replica = is_asked.then(|| replica(node, group))?.ok()?;
                (replica.role == ReplicaRole::Leader).then_some((replica.term, at))
            });
            leaders.max().map(|(_, at)| at).ok_or("nobody leads")
        })
    }

    /// Waits until all replicas of a group have applied the same entries, and demands that they computed the same.
    pub(crate) fn demand_agreement(&self, group: GroupId) {
        let chains: Vec<Chain> = eventually("replicas at one index", || {
            let chains: Result<Vec<Chain>, _> = self
                .nodes
                .iter()
                .map(|node| operator::chain(&node.address(), group, ANSWER_TIMEOUT))
                .collect();
            let chains = chains.map_err(|error| error.to_string())?;
            let indexes: Vec<Index> = chains.iter().map(|chain| chain.applied.index).collect();
            let is_one = indexes.windows(2).all(|pair| pair[0] == pair[1]);
            let is_begun = indexes.iter().all(|index| *index > Index::ZERO);
            (is_one && is_begun)
                .then_some(chains)
                .ok_or(format!("{indexes:?}"))
        });
        for pair in chains.windows(2) {
            assert_eq!(
                pair[0], pair[1],
                "replicas of {group} computed different things"
            );
        }
    }

    /// Demands that the replicas of all groups agree, and that every node ends well.
    pub(crate) fn finish(mut self) {
        for group in self.groups() {
            self.demand_agreement(group);
        }
        for node in &mut self.nodes {
            let ended = node.stop();
            assert!(ended.success(), "{} ended {ended}", node.address());
        }
    }

    /// A blank node beside the cluster, which does not run yet.
    pub(crate) fn stranger(&self, name: &str) -> Node {
        formatted(self.directory(), name)
    }

    /// The same, which is to listen on an address of a wire.
    pub(crate) fn stranger_at(&self, name: &str, host: Ipv4Addr) -> Node {
        let mut node = self.stranger(name);
        node.set_address(&node.address().replace("127.0.0.1", &host.to_string()));
        node
    }
}

/// A node's replica of a group.
pub(crate) fn replica(node: &Node, group: GroupId) -> Result<GroupStatus, String> {
    let status = node.status()?;
    let mut groups = status.groups.into_iter();
    groups
        .find(|found| found.group == group)
        .ok_or_else(|| format!("{} has no replica of {group}", node.address()))
}
