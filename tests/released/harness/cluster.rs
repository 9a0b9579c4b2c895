//! Some nodes of either version, formed into a cluster that has all keyspaces.

use super::keyspaces::KEYSPACES;
use super::node::{Node, text};
use super::turns::take_turn;
use super::version::{Version, demand_done};
use super::waiting::eventually;
use margay_client::operator;
use margay_types::{GroupId, Index};
use margay_wire::admin::{Chain, MapNode, ReplicaRole};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Output;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tempfile::TempDir;

/// How long one question to a node may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The keyspace that loads write to.
pub(crate) const KEYSPACE: &str = "bench";

/// Kept directories name their addresses, so only one cluster at a time can have the same ones.
static KEPT_ADDRESSES: Mutex<BTreeMap<Vec<String>, &Mutex<()>>> = Mutex::new(BTreeMap::new());

/// Nodes, and the directory that all of theirs lie in.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    directory: TempDir,
    _addresses: Option<MutexGuard<'static, ()>>,
}

impl Cluster {
    /// Nodes of one shard, each started by its version, with ports that are free. The first version forms the cluster.
    pub(crate) fn form(versions: &[Version]) -> Self {
        let mut cluster = Self::at(versions.iter().map(|_| None), 1);
        for (node, version) in cluster.nodes.iter_mut().zip(versions) {
            node.format(*version);
            node.start(*version);
        }
        cluster.found(versions[0]);
        cluster
    }

    /// Nodes at these addresses, with so many shards each, that do not run, and whose directories are to be filled.
    pub(crate) fn existing(addresses: &[String], shards: usize) -> Self {
        let mut cluster = Self::at(addresses.iter().map(|it| Some(it.as_str())), shards);
        let mut locks = KEPT_ADDRESSES.lock().expect("no holder panics");
        let entry = locks.entry(addresses.to_vec());
        let lock = *entry.or_insert_with(|| Box::leak(Box::default()));
        drop(locks);
        let held = lock.lock();
        cluster._addresses = Some(held.unwrap_or_else(PoisonError::into_inner));
        cluster
    }

    fn at<'a>(addresses: impl Iterator<Item = Option<&'a str>>, shards: usize) -> Self {
        take_turn();
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"));
        let directory = directory.expect("the build folder is writable");
        let node = |(number, address): (usize, _)| {
            let data = directory.path().join(format!("n{number}"));
            Node::new(&data, address, shards)
        };
        Self {
            nodes: (1..).zip(addresses).map(node).collect(),
            directory,
            _addresses: None,
        }
    }

    /// Formats and starts all nodes, and makes one cluster of them.
    pub(crate) fn start_new(&mut self, version: Version) {
        for node in &mut self.nodes {
            node.format(version);
            node.start(version);
        }
        self.found(version);
    }

    /// Makes one cluster of the nodes, which are blank and run, and all keyspaces.
    pub(crate) fn found(&self, version: Version) {
        let nodes = self.endpoints().join(",");
        self.succeeds(version, &["bootstrap", "--name", "old", "--nodes", &nodes]);
        let options = self.directory().join("options");
        for keyspace in &KEYSPACES {
            fs::write(&options, keyspace.options).expect("the directory is ours");
            let count = keyspace.groups.to_string();
            let mut words = vec!["keyspace", "create", keyspace.name];
            words.extend(["--machine", keyspace.machine, "--groups", &count]);
            if !keyspace.options.is_empty() {
                words.extend(["--options", text(&options)]);
            }
            self.succeeds(version, &words);
        }
        self.demand_health(version);
    }

    /// Starts one more node, which is blank, and gives its address.
    pub(crate) fn add_node(&mut self, version: Version) -> String {
        let data = self.directory().join(format!("n{}", self.nodes.len() + 1));
        let mut node = Node::new(&data, None, 1);
        node.format(version);
        node.start(version);
        let address = node.address();
        self.nodes.push(node);
        address
    }

    /// A directory for whatever else a test needs.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// All addresses.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(Node::address).collect()
    }

    fn operator(&self, version: Version, arguments: &[&str]) -> Output {
        let endpoints = self.endpoints().join(",");
        let mut command = version.margay(arguments);
        command.args(["-e", &endpoints, "--timeout", "30s"]);
        command.output().expect("the server was built")
    }

    /// Runs an operator's command that the cluster must refuse, and gives what it said.
    pub(crate) fn demand_refusal(&self, version: Version, arguments: &[&str]) -> String {
        let output = self.operator(version, arguments);
        assert_eq!(output.status.code(), Some(5), "{arguments:?}: {output:?}");
        String::from_utf8(output.stderr).expect("it prints text")
    }

    /// Runs an operator's command that must succeed, and gives what it printed.
    pub(crate) fn succeeds(&self, version: Version, arguments: &[&str]) -> String {
        let output = self.operator(version, arguments);
        demand_done(&format!("{arguments:?}"), &output);
        String::from_utf8(output.stdout).expect("it prints text")
    }

    /// Waits until nothing is wrong.
    pub(crate) fn demand_health(&self, version: Version) {
        self.succeeds(version, &["health", "--wait"]);
    }

    /// The groups that loads write to.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.groups_of(KEYSPACE)
    }

    /// The groups of a keyspace.
    pub(crate) fn groups_of(&self, name: &str) -> Vec<GroupId> {
        eventually("the groups of a keyspace", || {
            let map = operator::map(&self.endpoints(), ANSWER_TIMEOUT);
            let map = map.map_err(|error| error.to_string())?;
            let keyspace = map.keyspace(name).ok_or("no such keyspace")?;
            Ok::<_, String>(keyspace.groups.clone())
        })
    }

    /// The node that leads a group.
    pub(crate) fn leader(&self, group: GroupId) -> &Node {
        eventually("a leader", || {
            let leads = |node: &&Node| {
                let mut replicas = node.replicas().into_iter().flatten();
                replicas.any(|it| it.group == group && it.role == ReplicaRole::Leader)
            };
            self.nodes.iter().find(leads).ok_or("nobody leads")
        })
    }

    /// Waits until all replicas of every group have applied the same entries, and demands that they computed the same.
    pub(crate) fn demand_agreement(&self) {
        // After this, the map of any node has all keyspaces.
        eventually("replicas at one index", || self.chains(GroupId::SYSTEM));
        let map = eventually("a map", || operator::map(&self.endpoints(), ANSWER_TIMEOUT));
        let groups = map.keyspaces.into_iter().flat_map(|it| it.groups);
        for group in groups.chain([GroupId::SYSTEM]) {
            let chains = eventually("replicas at one index", || self.chains(group));
            for pair in chains.windows(2) {
                assert_eq!(
                    pair[0].applied, pair[1].applied,
                    "replicas of {group} differ"
                );
            }
        }
    }

    /// What all replicas of a group computed, if they are at one index.
    fn chains(&self, group: GroupId) -> Result<Vec<Chain>, String> {
        let map = operator::map(&self.endpoints(), ANSWER_TIMEOUT);
        let map = map.map_err(|error| error.to_string())?;
        let members = map.group(group).ok_or("no such group")?.members.iter();
        let members = members.filter_map(|node| map.node(*node));
        let ask = |node: &MapNode| operator::chain(&node.address, group, ANSWER_TIMEOUT);
        let chains: Result<Vec<Chain>, _> = members.map(ask).collect();
        let chains = chains.map_err(|error| error.to_string())?;
        let indexes: Vec<Index> = chains.iter().map(|chain| chain.applied.index).collect();
        let is_one = indexes.windows(2).all(|pair| pair[0] == pair[1]);
        is_one.then_some(chains).ok_or(format!("{indexes:?}"))
    }
}
