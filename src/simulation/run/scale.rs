//! Simulates a large cluster without faults or clients, to count how traffic and metadata grow with the number of nodes
//! and groups.
//!
//! ```text
//!   five nodes found the cluster ──> the others join ──> keyspaces are created ──> idle ──> one node leaves
//! ```
//!
//! Time advances in steps of `STEP_NS`, so that each node handles many messages at once. Every message then takes a
//! whole step, so the times in the report say little about a real cluster. Each node has one shard.

use crate::disk::options::DiskOptions;
use crate::faults::schedule::calm_network;
use crate::network::{Network, NetworkSlot};
use crate::node::node::Node;
use crate::run::setup::{genesis_nodes, genesis_of, start_nodes};
use crate::run::terminal::{Terminal, run_script};
use crate::trace::Trace;
use crate::users::job::Job;
use crate::users::operator::Operator;
use crate::world::world::World;
use margay_engine::limits::GROUPS_PER_KEYSPACE_MAX;
use margay_types::{GroupId, Random, Rules};
use margay_wire::admin::{
    KeyspaceCreate, KnownNodesRequest, MapRequest, NodeChange, NodeChangeRequest, NodeChanged,
    NodeReplace, NodeState,
};
use std::cell::RefCell;
use std::fmt::Write;

const MS: u64 = 1_000_000;
const STEP_NS: u64 = 5 * MS;
/// The invariant checks after an iteration of a node's event loop visit all its replicas, which is slow. They therefore
/// run only during the first 10 ms of each period of this length.
const CHECK_PERIOD_NS: u64 = 500 * MS;
/// The number of nodes that found the cluster.
const FOUNDER_COUNT: usize = 5;
/// The timeout of each wait for the cluster, such as the wait for all groups to elect leaders.
const WAIT_TIMEOUT_NS: u64 = 120_000 * MS;
/// The time that idle groups are given to quiesce, which means that they stop sending their own heartbeats.
const QUIESCE_WAIT_NS: u64 = 3_000 * MS;
/// How long the idle cluster is measured. This is a whole number of heartbeat intervals.
const IDLE_NS: u64 = 3_000 * MS;

/// Grows a cluster to `size`, which is `(number of nodes, number of groups)`. Returns a text report with the duration
/// and traffic of each phase.
///
/// # Errors
/// Fails if `size` has fewer than five nodes, if a request fails, if a checker finds a violation, or if a phase does
/// not end in time.
pub fn measure(seed: u64, size: (usize, u32), trace: &Trace) -> Result<String, String> {
    let (node_count, group_count) = size;
    if node_count < FOUNDER_COUNT {
        return Err(format!(
            "a large cluster has at least {FOUNDER_COUNT} nodes"
        ));
    }
    let world = RefCell::new(make_large_world(seed, node_count, trace));
    let mut scale_run = ScaleRun {
        terminal: Terminal::new(&world, 0),
        report: format!("{node_count} nodes, {group_count} groups\n"),
        before: [0; 4],
    };
    run_script(&world, scale_run.run(group_count), |world| {
        world.now_ns += STEP_NS;
        let is_checked = world.now_ns % CHECK_PERIOD_NS < 2 * STEP_NS;
        world
            .nodes
            .iter_mut()
            .for_each(|it| it.is_checked = is_checked);
        world.step(world.now_ns)
    })?;
    Ok(scale_run.report)
}

/// Builds a world of `node_count` nodes with empty disks, without faults or clients.
fn make_large_world(seed: u64, node_count: usize, trace: &Trace) -> World {
    let mut random = Random::new(seed);
    let make = |slot| {
        let mut node = Node::format(slot, random.next_number(), 1, DiskOptions::default());
        // Double the size of log segments, because that size limits how many groups a shard can have.
        node.log_options.segment_bytes *= 2;
        node
    };
    let nodes: Vec<Node> = (0..node_count).map(make).collect();
    make_faultless_world(nodes, FOUNDER_COUNT, 0, random, trace.clone())
}

/// Builds a world without faults, in which the first `founder_count` nodes form a cluster. Network slots are reserved
/// for `client_count` clients, which the caller adds.
pub(super) fn make_faultless_world(
    nodes: Vec<Node>,
    founder_count: usize,
    client_count: usize,
    mut random: Random,
    trace: Trace,
) -> World {
    let genesis = genesis_of(&nodes[..founder_count]).with_rules(Rules::NEWEST);
    let operator = Operator::new(nodes.len() + client_count, founder_count, genesis.encode());
    let network = Network::new(calm_network(), random.next_number());
    let mut world = World::new(nodes, network, operator, random, trace);
    start_nodes(&mut world);
    world
}

/// The state of the script that drives the run, with the report so far.
struct ScaleRun<'a> {
    terminal: Terminal<'a>,
    report: String,
    /// Four totals at the end of the previous phase, in this order:
    ///
    /// * the virtual time in milliseconds;
    /// * the number of sends between nodes;
    /// * the bytes of these sends;
    /// * the number of committed entries of group 0 (the metadata group).
    before: [u64; 4],
}

impl ScaleRun<'_> {
    async fn run(&mut self, group_count: u32) -> Result<(), String> {
        self.run_jobs([]).await?;
        self.end_phase("founding");
        self.join_all().await?;
        self.end_phase("joining");
        self.run_jobs(keyspace_jobs(group_count)).await?;
        self.await_leaders(group_count).await?;
        self.terminal.pause(QUIESCE_WAIT_NS).await;
        self.end_phase("creating");
        self.terminal.pause(IDLE_NS).await;
        self.end_phase("resting");
        self.report_sizes().await?;
        self.leave().await?;
        self.await_leaders(group_count).await?;
        self.end_phase("leaving");
        Ok(())
    }

    /// Gives `jobs` to the simulated operator, and waits until it has finished all its jobs.
    async fn run_jobs(&self, jobs: impl IntoIterator<Item = Job>) -> Result<(), String> {
        for job in jobs {
            self.terminal.world.borrow_mut().operator.add(0, job);
        }
        let pending_job = |world: &World| {
            Some(format!(
                "{:.200}",
                format!("{:?}", world.operator.unfinished_jobs().first()?)
            ))
        };
        self.terminal.wait_for(WAIT_TIMEOUT_NS, pending_job).await
    }

    async fn await_leaders(&self, group_count: u32) -> Result<(), String> {
        let still_missing = |world: &World| {
            let replicas = world.nodes.iter().flat_map(Node::replicas);
            let leaders =
                replicas.filter(|it| it.replica.is_leader() && it.group != GroupId::SYSTEM);
            let leaders = leaders.count();
            (leaders != group_count as usize).then(|| format!("{leaders} groups have a leader"))
        };
        self.terminal.wait_for(WAIT_TIMEOUT_NS, still_missing).await
    }

    /// Requests a change of the cluster's node table. The request goes to the founding nodes. If one of them leads
    /// group 0, it is asked first.
    async fn change(&self, change: NodeChange) -> Result<NodeChanged, String> {
        let mut founders: Vec<NetworkSlot> = (0..FOUNDER_COUNT).collect();
        founders.sort_by_key(|slot| {
            let world = self.terminal.world.borrow();
            let system = world.replica(*slot, GroupId::SYSTEM);
            !system.is_some_and(|it| it.replica.is_leader())
        });
        let request = NodeChangeRequest::Make(change);
        let answer = self.terminal.ask(&founders, &request).await?;
        answer.map_err(|refusal| format!("{request:?} is refused: {refusal:?}"))
    }

    /// Adds the remaining nodes to the cluster one after another, and waits until all are active.
    async fn join_all(&self) -> Result<(), String> {
        let nodes = genesis_nodes(&self.terminal.world.borrow().nodes);
        for (slot, node) in nodes.into_iter().enumerate().skip(FOUNDER_COUNT) {
            let join = NodeChange::Join {
                incarnation: node.incarnation,
                address: node.address,
                shards: node.shards,
                zone: String::new(),
            };
            let welcome = self.change(join).await?.welcome.ok_or("no welcome")?;
            self.terminal
                .ask(&[slot], &NodeReplace::Join(welcome))
                .await?;
        }
        let end_ns = self.terminal.now_ns() + WAIT_TIMEOUT_NS;
        while self.terminal.now_ns() < end_ns {
            let table = self.terminal.ask(&[0], &KnownNodesRequest).await?.table;
            if table.rows.iter().all(|row| row.state == NodeState::Active) {
                return Ok(());
            }
        }
        Err("some nodes are still joining".to_owned())
    }

    /// Makes the last node leave the cluster, and waits until it has handed over its replicas and its process has
    /// exited.
    async fn leave(&self) -> Result<(), String> {
        let (slot, leaving) = {
            let world = &mut *self.terminal.world.borrow_mut();
            let node = world.nodes.last().expect("there are founders");
            world.dismissed.insert(node.incarnation);
            (node.slot, node.incarnation)
        };
        self.change(NodeChange::Leave(leaving)).await?;
        let still_missing = |world: &World| {
            let (node, count) = (&world.nodes[slot], world.nodes[slot].replicas().count());
            node.is_listening()
                .then(|| format!("the leaving node has {count} replicas"))
        };
        self.terminal.wait_for(WAIT_TIMEOUT_NS, still_missing).await
    }

    /// Adds a line to the report with the numbers of connections and replicas, and the sizes of the cluster's metadata.
    async fn report_sizes(&mut self) -> Result<(), String> {
        let map = self.terminal.ask_for_bytes(&[0], &MapRequest).await?;
        let table = self
            .terminal
            .ask_for_bytes(&[0], &KnownNodesRequest)
            .await?;
        let world = self.terminal.world.borrow();
        let system = world.replica(0, GroupId::SYSTEM).ok_or("no group 0")?;
        let mut state = Vec::new();
        let frozen = system.host.freeze().map_err(|it| format!("{it:?}"))?;
        frozen.encode(&mut state);
        let socket_count: usize = world.nodes.iter().map(|it| it.sockets.peers().len()).sum();
        let counts = || world.nodes.iter().map(|it| it.replicas().count());
        let (least, most) = (counts().min().unwrap_or(0), counts().max().unwrap_or(0));
        let line = format!(
            "{} connections; {least} to {most} replicas on a node; bytes of the map {}, of the table of nodes {}, \
             of the state of group 0 {}",
            socket_count / 2,
            map.len(),
            table.len(),
            state.len()
        );
        self.terminal.note(&line);
        let _ = writeln!(self.report, "{line}");
        Ok(())
    }

    /// Adds a line to the report with the time, traffic and entries of group 0 since the previous phase ended.
    fn end_phase(&mut self, name: &str) {
        let world = self.terminal.world.borrow();
        let system = world.replica(0, GroupId::SYSTEM);
        let entries = system.map_or(0, |it| it.replica.commit_index().number());
        let totals = [
            world.now_ns / MS,
            world.peer_sends,
            world.peer_bytes,
            entries,
        ];
        let [ms, sends, bytes, entries] = [0, 1, 2, 3].map(|at| totals[at] - self.before[at]);
        self.before = totals;
        let line = format!(
            "{name}: {ms} ms, {sends} sends between nodes with {bytes} bytes, {entries} entries of group 0"
        );
        self.terminal.note(&line);
        let _ = writeln!(self.report, "{line}");
    }
}

/// Returns the jobs that create `group_count` groups in as few keyspaces as possible. A keyspace is a named set of
/// groups that run the same state machine.
pub(super) fn keyspace_jobs(group_count: u32) -> impl Iterator<Item = Job> {
    let first_groups = (0..group_count).step_by(GROUPS_PER_KEYSPACE_MAX as usize);
    first_groups.map(move |first| {
        Job::Keyspace(KeyspaceCreate {
            name: format!("from-{first}"),
            machine: "bench".to_owned(),
            machine_version: 1,
            options: Vec::new(),
            groups: (group_count - first).min(GROUPS_PER_KEYSPACE_MAX),
            replicas: 0,
        })
    })
}
