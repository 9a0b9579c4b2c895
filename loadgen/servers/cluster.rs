//! Starts a cluster for the run, or connects to an existing cluster, and waits until it is ready for load.
//!
//! The load runs on a *keyspace*, which is a named set of Raft groups. The cluster is ready when, for each of these
//! groups, some node reports that it is the leader.
//!
//! Nodes that were started for the run must also have filled their *spare segments*. These are preallocated log files
//! that a node fills with zeros in the background. Those writes would disturb the measurement, so the generator waits
//! until the nodes have stopped writing.

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::Run;
use crate::plan::sizing::ClusterSize;
use crate::servers::build;
use crate::servers::keyspace::{self, WantedKeyspace};
use crate::servers::processes::Processes;
use crate::servers::shard_usage::ShardTimes;
use crate::stop::StopFlag;
use margay_client::operator::{self, ChoiceError, Deadline, OperatorError, Question};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{
    CommandTimes, Durability, IoRequest, IoSettings, LoadRequest, Map, ReplicaRole, Slots, Status,
    StatusRequest, TuningRequest,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// The name of a cluster that is started for one run.
const CLUSTER_NAME: &str = "loadgen";

/// The maximum number of groups in one page of a node's status response.
const GROUPS_PER_PAGE: u32 = 1_024;

/// The usual timeout for one request to the cluster. Some steps, such as the bootstrap, get a multiple of it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A shorter timeout, so that a node that is down causes little delay. The samples that are taken while the load runs
/// use it. `restart` uses it to poll for the cluster map.
const QUICK_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between two polls for readiness.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The most polls while waiting for leaders. The pauses between them add up to half a minute.
const LEADER_POLLS_MAX: usize = 600;
/// The most polls while waiting for the spare segments to be filled, for each shard of a node. With some server
/// settings, three nodes fill gigabytes, which takes minutes on a shared disk.
const FILLING_POLLS_MAX: usize = 8 * LEADER_POLLS_MAX;

/// A poll counts as *quiet* if the nodes together wrote fewer bytes than this since the previous poll.
const QUIET_BYTES: u64 = 64 << 10;

/// After this many consecutive quiet polls (half a second), the spare segments are assumed to be filled.
const QUIET_POLLS: usize = 10;

/// The cluster that the run drives.
#[derive(Debug)]
pub(crate) struct Cluster {
    endpoints: Vec<String>,
    processes: Option<Processes>,
    map: Map,
    /// The address at which the generator can reach each node of `map`.
    addresses: BTreeMap<NodeId, String>,
    keyspace: String,
    machine: &'static str,
    groups: Vec<GroupId>,
    slots: Option<Slots>,
}

/// What the nodes report about themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeFacts {
    /// The version of the server binary, with the commit if it is known.
    pub(crate) version: String,
    /// The highest number of shards (server threads) on one node.
    pub(crate) shards: usize,
    /// The weakest durability that any shard reports. From strongest to weakest, the values are `proven`, `told` (the
    /// device claims a write-through cache), `unproven` and `no`. `None` if no node answered.
    pub(crate) durable: Option<&'static str>,
    /// The distinct I/O drivers of the nodes. For a driver other than io_uring, the text also says why it is used.
    /// `None` if no node reports its driver.
    pub(crate) driver: Option<String>,
    /// The nodes' settings that affect performance. If the nodes differ in a setting, its distinct values are joined
    /// with "and".
    pub(crate) settings: BTreeMap<String, String>,
}

impl Cluster {
    /// Starts nodes, forms a cluster of them, and creates the keyspace.
    pub(crate) fn spawn(
        mut processes: Processes,
        options: &Run,
        stop: &StopFlag,
    ) -> Result<Self, Failure> {
        if options.tls.is_required_by_started_nodes() {
            processes.enable_tls(CLUSTER_NAME)?;
        }
        processes.start()?;
        stop.check()?;
        processes.bootstrap(CLUSTER_NAME, REQUEST_TIMEOUT * 4)?;
        stop.check()?;
        let endpoints = processes.addresses();
        Self::prepare_for_load(endpoints, Some(processes), options, stop)
    }

    /// Restarts the nodes with the settings of `options`, and waits until they are ready again. Only nodes that were
    /// started for the run are restarted.
    pub(crate) fn restart(&mut self, options: &Run, stop: &StopFlag) -> Result<(), Failure> {
        self.processes
            .iter_mut()
            .try_for_each(|it| it.restart(&options.nodes))?;
        // Recovery can take long, and `stop` may ask to end the run meanwhile. So poll for the cluster map with a short
        // timeout, and check `stop` between the polls.
        let all_have_leaders =
            |leaders: BTreeMap<_, _>| self.groups.iter().all(|it| leaders.contains_key(it));
        while operator::map(&self.endpoints, QUICK_REQUEST_TIMEOUT).is_err()
            || !all_have_leaders(self.leaders())
        {
            self.check_alive()?;
            stop.pause(POLL_INTERVAL)?;
        }
        self.wait_for_quiet(stop)
    }

    /// Connects to a running cluster at `--endpoints`, and creates the keyspace if it does not exist.
    pub(crate) fn connect(options: &Run, stop: &StopFlag) -> Result<Self, Failure> {
        options.tls.set_as_default()?;
        let expected = options.cluster_name();
        let chosen =
            operator::choose_cluster(&options.endpoints, expected.as_deref(), REQUEST_TIMEOUT);
        let chosen = chosen.map_err(|error| {
            if let ChoiceError::Unanswered(error) = &error {
                return Failure::of_operator("reach the cluster", error);
            }
            Failure::new(Exit::Refused, "cannot use these endpoints")
                .with("reason", error)
                .remedy("correct --endpoints, or name the cluster with --cluster")
        })?;
        // Also keep the endpoints whose cluster is unknown, unless the user named a cluster.
        let unidentified = chosen.unknown.into_iter().filter(|_| expected.is_none());
        let endpoints = chosen.members.into_iter().chain(unidentified).collect();
        Self::prepare_for_load(endpoints, None, options, stop)
    }

    /// Updates the cluster map and the endpoints, because nodes and replicas may have moved during the load. `newest`
    /// is the latest map that the load's clients have seen.
    pub(crate) fn refresh_map(&mut self, newest: &Map) {
        if newest.version > self.map.version {
            self.adopt_map(newest.clone());
        }
        let members = self.addresses.values();
        let other_endpoints = self.endpoints.iter();
        let other_endpoints =
            other_endpoints.filter(|it| !members.clone().any(|member| member == *it));
        self.endpoints = members.clone().chain(other_endpoints).cloned().collect();
        let fetched = fetch_map(&self.endpoints).ok();
        let is_newer = |it: &Map| it.cluster == self.map.cluster && it.version > self.map.version;
        if let Some(map) = fetched.filter(is_newer) {
            self.adopt_map(map);
        }
    }

    /// Adopts `map`, and finds the address at which the generator can reach each of its nodes.
    fn adopt_map(&mut self, map: Map) {
        self.addresses = operator::locate(
            &self.endpoints,
            &map.nodes,
            Deadline::after(REQUEST_TIMEOUT),
        );
        self.map = map;
    }

    /// Finds or creates the keyspace in the cluster at `endpoints`, and waits until the cluster is ready for load.
    fn prepare_for_load(
        endpoints: Vec<String>,
        processes: Option<Processes>,
        options: &Run,
        stop: &StopFlag,
    ) -> Result<Self, Failure> {
        let map = fetch_map(&endpoints)?;
        let (name, groups) = options.keyspace_in(ClusterSize::of(&map));
        let wanted = WantedKeyspace {
            name,
            machine: options.target.machine(),
            groups,
        };
        let groups = keyspace::find_or_create(&endpoints, &wanted)?;
        let mut cluster = Self {
            slots: keyspace::slots(&endpoints, &wanted.name)?,
            map,
            addresses: BTreeMap::new(),
            endpoints,
            processes,
            keyspace: wanted.name,
            machine: wanted.machine,
            groups,
        };
        cluster.wait_for_leaders(stop)?;
        cluster.wait_for_quiet(stop)?;
        Ok(cluster)
    }

    /// Returns the addresses that clients connect to first.
    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Returns the name of the keyspace.
    pub(crate) fn keyspace(&self) -> &str {
        &self.keyspace
    }

    /// Returns the addresses at which the generator reaches the nodes.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.addresses.values().map(String::as_str)
    }

    /// Returns the name of the keyspace's state machine.
    pub(crate) const fn machine(&self) -> &'static str {
        self.machine
    }

    /// Returns which group has which keys, or `None` if the keyspace is not spread.
    pub(crate) const fn slots(&self) -> Option<&Slots> {
        self.slots.as_ref()
    }

    /// Returns the groups of the keyspace that the run uses.
    pub(crate) fn groups(&self) -> &[GroupId] {
        &self.groups
    }

    /// Returns the cluster map, which lists the nodes and the members of each group.
    pub(crate) const fn map(&self) -> &Map {
        &self.map
    }

    /// Returns the processes of the nodes, if they were started for this run.
    pub(crate) const fn processes(&self) -> Option<&Processes> {
        self.processes.as_ref()
    }

    /// Returns the processes of the nodes mutably, for injecting faults.
    pub(crate) const fn processes_mut(&mut self) -> Option<&mut Processes> {
        self.processes.as_mut()
    }

    /// Returns how many groups of the keyspace the node at `address` leads, or `None` if the node does not answer.
    pub(crate) fn led_count(&self, address: &str) -> Option<usize> {
        let groups = fetch_status(address)?.groups.into_iter();
        let led = groups.filter(|it| it.role == ReplicaRole::Leader);
        Some(led.filter(|it| self.groups.contains(&it.group)).count())
    }

    /// Returns the nodes that are members of `group`, with their addresses.
    pub(crate) fn members(&self, group: GroupId) -> Vec<(NodeId, String)> {
        let members = self.map.group(group).map(|group| group.members.as_slice());
        let with_address = |node: &NodeId| Some((*node, self.addresses.get(node)?.clone()));
        members
            .unwrap_or_default()
            .iter()
            .filter_map(with_address)
            .collect()
    }

    /// Asks all nodes for their version, settings and durability. Nodes that do not answer are left out.
    pub(crate) fn node_facts(&self) -> NodeFacts {
        let statuses: Vec<Status> = self
            .addresses
            .values()
            .filter_map(|it| fetch_status(it))
            .collect();
        let binary_version = self.processes.as_ref().and_then(Processes::version);
        let versions = statuses.iter().map(|status| &status.version);
        // If the versions differ, prefer one that is marked as unoptimised. One such node is enough to spoil a
        // measurement.
        let reported = versions
            .min_by_key(|it| !build::is_unoptimised(it))
            .cloned();
        let drivers = self.ask_all(IoRequest::default(), REQUEST_TIMEOUT);
        let drivers: BTreeSet<String> = drivers.map(|(_, it)| it.to_string()).collect();
        let reported_settings = self
            .ask_all(TuningRequest::default(), REQUEST_TIMEOUT)
            .flat_map(|(_, it)| it.settings);
        let mut settings = BTreeMap::<_, String>::new();
        for (key, value) in BTreeSet::from_iter(reported_settings) {
            settings
                .entry(key)
                .and_modify(|joined| *joined += &format!(" and {value}"))
                .or_insert(value);
        }
        NodeFacts {
            settings,
            driver: drivers
                .into_iter()
                .reduce(|joined, next| format!("{joined} and {next}")),
            version: binary_version.or(reported).unwrap_or_default(),
            shards: statuses
                .iter()
                .map(|status| status.shards.len())
                .max()
                .unwrap_or_default(),
            durable: durable(&statuses),
        }
    }

    /// Returns, for each node that reports it, the cumulative time that sampled commands have spent in each stage of a
    /// write.
    pub(crate) fn command_times(&self) -> BTreeMap<NodeId, CommandTimes> {
        self.ask_all(TuningRequest::default(), QUICK_REQUEST_TIMEOUT)
            .map(|(node, it)| (node, it.times))
            .collect()
    }

    /// Returns the cumulative times in which the shards have had work.
    pub(crate) fn shard_times(&self) -> ShardTimes {
        ShardTimes::new(self.ask_all(LoadRequest::default(), QUICK_REQUEST_TIMEOUT))
    }

    /// Sends `question` to each node in turn. Skips nodes that do not answer.
    fn ask_all<Q: Question>(
        &self,
        question: Q,
        timeout: Duration,
    ) -> impl Iterator<Item = (NodeId, Q::Answer)> {
        self.addresses.iter().filter_map(move |(node, address)| {
            let answer = operator::ask(address, &question, Deadline::after(timeout));
            Some((*node, answer.ok()?))
        })
    }

    /// Waits until every group of the keyspace has a leader and is listed in the cluster map.
    fn wait_for_leaders(&mut self, stop: &StopFlag) -> Result<(), Failure> {
        let mut leaderless: BTreeSet<GroupId> = BTreeSet::new();
        for _ in 0..LEADER_POLLS_MAX {
            self.check_alive()?;
            self.adopt_map(fetch_map(&self.endpoints)?);
            leaderless.extend(&self.groups);
            for (group, _) in self.leaders() {
                leaderless.remove(&group);
            }
            if leaderless.is_empty() && self.map_lists_all_groups() {
                return Ok(());
            }
            stop.pause(POLL_INTERVAL)?;
        }
        if leaderless.is_empty() {
            // Every group has a leader, but the cluster map does not list all groups yet. Name all of them in the
            // error.
            leaderless.extend(&self.groups);
        }
        let numbers: Vec<String> = leaderless.iter().map(GroupId::to_string).collect();
        Err(Failure::new(Exit::NotReached, "groups have no leader")
            .with("groups", numbers.join(" "))
            .remedy("margay status   shows what is wrong"))
    }

    /// Returns, for each group, a node that reports a running replica in the role of leader. Groups without one are
    /// left out.
    pub(crate) fn leaders(&self) -> BTreeMap<GroupId, NodeId> {
        let mut leaders = BTreeMap::new();
        for (node, address) in &self.addresses {
            for group in fetch_status(address)
                .into_iter()
                .flat_map(|status| status.groups)
            {
                if group.role == ReplicaRole::Leader && group.stopped.is_none() {
                    leaders.insert(group.group, *node);
                }
            }
        }
        leaders
    }

    fn map_lists_all_groups(&self) -> bool {
        self.groups
            .iter()
            .all(|group| self.map.group(*group).is_some())
    }

    /// Waits until the nodes that were started for the run have stopped filling their spare segments.
    fn wait_for_quiet(&self, stop: &StopFlag) -> Result<(), Failure> {
        let Some(processes) = &self.processes else {
            return Ok(());
        };
        let mut written = processes.written_bytes().unwrap_or_default();
        let mut quiet_polls = 0;
        let shards = self.map.nodes.iter().map(|it| it.shards).fold(1, u16::max);
        for _ in 0..FILLING_POLLS_MAX * usize::from(shards) {
            stop.pause(POLL_INTERVAL)?;
            processes.check_alive()?;
            let now_written = processes.written_bytes().unwrap_or_default();
            let is_quiet = now_written.saturating_sub(written) < QUIET_BYTES;
            quiet_polls = if is_quiet { quiet_polls + 1 } else { 0 };
            written = now_written;
            if quiet_polls == QUIET_POLLS {
                return Ok(());
            }
        }
        Err(Failure::new(
            Exit::NotReached,
            "the nodes never stopped filling spare segments",
        )
        .with("written", format!("{written} bytes")))
    }

    /// Fails if a node that was started for the run has exited unexpectedly.
    pub(crate) fn check_alive(&self) -> Result<(), Failure> {
        self.processes
            .as_ref()
            .map_or(Ok(()), Processes::check_alive)
    }

    /// Returns the directory with the data of the nodes, if they were started for this run.
    pub(crate) fn directory(&self) -> Option<&Path> {
        self.processes.as_ref().map(Processes::directory)
    }
}

fn fetch_map(endpoints: &[String]) -> Result<Map, Failure> {
    operator::map(endpoints, REQUEST_TIMEOUT * 4)
        .map_err(|error| Failure::of_operator("reach the cluster", &error))
}

/// Fetches all pages of a node's status. Returns `None` if the node does not answer.
fn fetch_status(address: &str) -> Option<Status> {
    // `SYSTEM` is the lowest group id, so this is the first page.
    let mut status = fetch_status_page(address, GroupId::SYSTEM).ok()?;
    while let Some(from_group) = status.more_from {
        let next = fetch_status_page(address, from_group).ok()?;
        status.groups.extend(next.groups);
        // Without this check, a node that always sends the same page would cause an endless loop.
        status.more_from = next.more_from.filter(|more| *more > from_group);
    }
    Some(status)
}

fn fetch_status_page(address: &str, from_group: GroupId) -> Result<Status, OperatorError> {
    let request = StatusRequest {
        from_group,
        groups_max: GROUPS_PER_PAGE,
    };
    operator::status(address, &request, REQUEST_TIMEOUT)
}

/// Returns the weakest durability that any shard of any node reports, or `None` if no node answered.
fn durable(statuses: &[Status]) -> Option<&'static str> {
    let shards = statuses.iter().flat_map(|status| &status.shards);
    let rank = shards.map(|shard| match shard.durability {
        Durability::Memory => 0,
        Durability::Unproven if shard.io.sync == IoSettings::WRITES_THROUGH => 2,
        Durability::Unproven => 1,
        Durability::Proven => 3,
    });
    rank.min()
        .map(|least| ["no", "unproven", "told", "proven"][least])
}

/// Prints a summary of the cluster, and how long it took to become ready.
pub(crate) fn print_ready(console: Console, cluster: &Cluster, facts: &NodeFacts, took: Duration) {
    let nodes = cluster.map.nodes.len();
    let verb = if cluster.processes.is_some() {
        "started"
    } else {
        "joined"
    };
    let (shards, groups) = (facts.shards, cluster.groups.len());
    let plural_s = |count: usize| if count == 1 { "" } else { "s" };
    let durable = match facts.durable {
        Some("proven" | "told" | "unproven") => "durable",
        Some(_) => "in memory",
        None => "durability unknown",
    };
    let line = format!(
        "{verb} {nodes} node{} x {shards} shard{}, 1 keyspace `{}` of {groups} group{}, machine {}, {durable}",
        plural_s(nodes),
        plural_s(shards),
        cluster.keyspace,
        plural_s(groups),
        cluster.machine,
    );
    console.print_status(&format!("{line:<92} [{:.1} s]", took.as_secs_f64()));
    if let Some(driver) = &facts.driver {
        console.print_status(&format!("driver  {driver}"));
    }
}
