//! Builds the simulated world for a seed: its nodes, clients and keyspaces (named sets of Raft groups), and the
//! schedule of its faults.
//!
//! All random values are drawn in a fixed order, so that the same seed and options always give the same world. The
//! options include the run's *trials*, which are optional faults and checks.

use crate::checkers::histories::HistoryChecker;
use crate::disk::options::DiskOptions;
use crate::faults::schedule::{FaultKind, FaultSchedule, draw_network};
use crate::faults::trials::Trial;
use crate::network::{Network, Transport, between};
use crate::node::node::{Node, small_log_options};
use crate::plan::keyspaces::{OptionalKeyspaces, plan_publisher, plan_standard};
use crate::plan::moves::plan_moves;
use crate::plan::nodes::{plan_nodes, spare_count};
use crate::plan::options::RunOptions;
use crate::plan::replacements::plan_replacements;
use crate::plan::rules_plan::RulesPlan;
use crate::plan::temporary_keyspaces::plan_temporary_keyspaces;
use crate::plan::timing::plan_timing;
use crate::trace::Trace;
use crate::users::client::Client;
use crate::users::operator::Operator;
use crate::users::workload::WorkloadOptions;
use crate::world::world::{ScheduledAction, World};
use margay_engine::limits::BACKGROUND_BYTES_PER_SECOND_MIN;
use margay_types::Random;
use margay_wire::genesis::{Genesis, GenesisNode};
use std::time::Duration;

const MS: u64 = 1_000_000;

/// The name of the cluster.
const CLUSTER_NAME: &str = "simulated";
/// The mean interval between two bit flips on disks.
const FLIP_INTERVAL_NS: u64 = 1_500 * MS;
/// The mean interval between two memory shortages, and also between two fragmentations of memory (`FaultKind::Holes`).
const MEMORY_FAULT_INTERVAL_NS: u64 = 1_200 * MS;
/// The maximum size of the filler bytes in a command, in runs whose log segments must fill up.
const LARGE_FILLER_BYTES_MAX: u64 = 16_000;
/// The cap on background I/O with which `Trial::BusyShards` simulates a node with 32 cores, all of which compete for
/// the lowest allowance.
const BUSY_SHARDS_CAP: u64 = BACKGROUND_BYTES_PER_SECOND_MIN / 32;

/// Applies the node settings that the trials require. For `Trial::Paced`, it draws each disk's limits on IOPS and
/// bandwidth, and the interval between log writes. It also draws the real speed of each device, which the node is not
/// told: fast, slow, or throttled after a burst.
fn apply_trials(nodes: &mut [Node], options: &RunOptions) {
    let mut random = Random::new(options.seed ^ 0x7061_6365);
    let mut speeds = Random::new(options.seed ^ 0x7370_6565);
    for node in nodes {
        node.log_options.reserves_checkpoints = options.trials.has(Trial::Reserve);
        if options.trials.has(Trial::Principals) {
            node.use_principals();
        }
        if options.trials.has(Trial::BusyShards) {
            node.disk.set_background_cap(BUSY_SHARDS_CAP);
        }
        if options.trials.has(Trial::Paced) {
            let mut draw = |least: u64| random.chance(2, 3).then(|| least << random.below(6));
            node.disk.set_limits(draw(200), draw(16 << 20));
            node.log_options.write_interval_ns = draw(250_000).unwrap_or(0);
            let bytes_per_second = speeds.chance(2, 3).then(|| 16 << 20 << speeds.below(4));
            let burst = Duration::from_millis(100 * speeds.below(2));
            node.disk.set_speed(bytes_per_second, burst);
        }
    }
}

/// Builds the world that the seed and the options describe.
#[must_use]
pub fn make_world(options: &RunOptions, trace: Trace) -> World {
    let mut random = Random::new(options.seed ^ 0x4D61_7267_6179);
    let node_count = options.node_count.unwrap_or_else(|| match random.below(8) {
        0 => 1,
        1 | 2 => 5,
        _ => 3,
    });
    let optional = OptionalKeyspaces::draw(options, node_count);
    let mut workload = draw_workload(&mut random, options.seed % 8 == 5);
    let network = draw_network(&mut random);
    let peer_transport = match random.chance(1, 4) {
        true => Transport::Datagram,
        false => Transport::Stream,
    };
    let count_with_spares = node_count + spare_count(options);
    let mut nodes = make_nodes(&mut random, count_with_spares, options.shard_count);
    if options.seed % 3 == 1 || optional.wants_checkpoints() || optional.has_keepers() {
        let nodes = nodes.iter_mut();
        nodes.for_each(|node| node.log_options = small_log_options());
    }
    apply_trials(&mut nodes, options);
    if optional.wants_checkpoints() {
        workload.filler_bytes_max = LARGE_FILLER_BYTES_MAX;
    }
    let endpoints: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let clients = make_clients(&mut random, workload, &endpoints, &trace);
    let slot = count_with_spares + clients.len();
    let rules_plan = RulesPlan::draw(options);
    let genesis = make_genesis(&nodes[..node_count], options, rules_plan);
    let mut operator = Operator::new(slot, node_count, genesis.encode());
    plan_standard(&mut operator, &mut random, options, node_count);
    optional.plan(&mut operator);
    plan_changes(&mut operator, options, rules_plan, node_count);
    plan_nodes(&mut operator, options, &genesis_nodes(&nodes));
    let slow_ppm = plan_timing(&mut operator, options, count_with_spares);
    for (node, slow_ppm) in nodes.iter_mut().zip(slow_ppm) {
        (node.is_bare_metal, node.clock_slow_ppm) = (true, slow_ppm);
    }
    let schedule = draw_schedule(&mut random, options, node_count);
    let (seed, kinds) = (options.seed, schedule.kinds());
    let nodes_and_faults =
        format!("seed {seed}: {node_count} nodes, {peer_transport:?}, {kinds:?}");
    trace.note(0, &nodes_and_faults);
    trace.note(0, &format!("trials {:?}", options.trials));
    trace.note(0, &format!("{rules_plan:?} {network:?} {workload:?}"));
    let network = Network::new(network, random.next_number());
    let mut world = World::new(nodes, network, operator, random, trace);
    (world.clients, world.peer_transport, world.schedule) = (clients, peer_transport, schedule);
    (world.trials, world.rules_plan) = (options.trials, rules_plan);
    world.recovery_checker = options
        .trials
        .has(Trial::Recovery)
        .then(HistoryChecker::default);
    start_nodes(&mut world);
    world
}

/// Schedules the operator's jobs that change the running cluster: the upgrade, replacements and moves of replicas, and
/// temporary keyspaces. Also schedules the keyspace that publishes events, if the initial rules (the cluster version)
/// support events.
fn plan_changes(
    operator: &mut Operator,
    options: &RunOptions,
    rules_plan: RulesPlan,
    node_count: usize,
) {
    plan_publisher(operator, options.trials.has(Trial::Pauses));
    rules_plan.plan(operator);
    plan_replacements(operator, options, node_count);
    plan_moves(operator, options, node_count);
    plan_temporary_keyspaces(operator, options, rules_plan);
}

fn draw_schedule(random: &mut Random, options: &RunOptions, node_count: usize) -> FaultSchedule {
    if !options.has_faults {
        return FaultSchedule::none();
    }
    let mut schedule = FaultSchedule::draw(random, node_count);
    if node_count > 2 && options.trials.has(Trial::Flips) {
        schedule.add(FaultKind::Flip, FLIP_INTERVAL_NS);
    }
    if options.trials.has(Trial::ShortMemory) {
        schedule.add(FaultKind::ShortMemory, MEMORY_FAULT_INTERVAL_NS);
    }
    if options.trials.has(Trial::Holes) {
        schedule.add(FaultKind::Holes, MEMORY_FAULT_INTERVAL_NS);
    }
    schedule
}

/// Starts each node after its own random delay.
pub(crate) fn start_nodes(world: &mut World) {
    for slot in 0..world.nodes.len() {
        let pause_ns = world.random.below(100 * MS);
        world.schedule_after(pause_ns, ScheduledAction::Start(slot));
    }
}

/// Describes `nodes` in the form that the genesis (the initial configuration of the cluster) uses.
pub(crate) fn genesis_nodes(nodes: &[Node]) -> Vec<GenesisNode> {
    let members = nodes.iter().map(|node| GenesisNode {
        incarnation: node.incarnation,
        address: node.address.clone(),
        shards: node.shard_count,
    });
    members.collect()
}

/// Builds the genesis of a cluster that consists of `nodes`.
pub(crate) fn genesis_of(nodes: &[Node]) -> Genesis {
    Genesis::new(CLUSTER_NAME.to_owned(), genesis_nodes(nodes)).expect("legal names")
}

/// Builds the genesis of the run, with the initial rules of `rules_plan`.
///
/// In a run that tests the forced recovery of a lost quorum, node ids follow the order of the network slots. The
/// scripts of that test name nodes by id.
fn make_genesis(nodes: &[Node], options: &RunOptions, rules_plan: RulesPlan) -> Genesis {
    let rules = rules_plan.initial();
    match options.trials.has(Trial::Recovery) {
        true => Genesis::listed(CLUSTER_NAME.to_owned(), genesis_nodes(nodes), rules)
            .expect("legal names"),
        false => genesis_of(nodes).with_rules(rules),
    }
}

fn make_nodes(random: &mut Random, count: usize, shard_count: Option<u16>) -> Vec<Node> {
    let latency_ns = between(random, MS / 20, 5 * MS);
    let make = |slot| {
        let disk = DiskOptions {
            seed: random.next_number(),
            latency_min: Duration::from_nanos(MS / 50),
            latency_max: Duration::from_nanos(latency_ns),
            ..DiskOptions::default()
        };
        let drawn = draw_shard_count(random);
        let shard_count = shard_count.unwrap_or(drawn);
        let mut node = Node::format(slot, random.next_number(), shard_count, disk);
        node.clock_fast_ppm = random.below(200);
        node
    };
    (0..count).map(make).collect()
}

/// Draws the number of shards for one node. The nodes of a cluster may have different numbers of shards.
fn draw_shard_count(random: &mut Random) -> u16 {
    match random.below(4) {
        0 => 2,
        1 => 3,
        _ => 1,
    }
}

/// Creates the clients. Their network slots follow those of the nodes.
pub(crate) fn make_clients(
    random: &mut Random,
    workload: WorkloadOptions,
    endpoints: &[String],
    trace: &Trace,
) -> Vec<Client> {
    let make = |at| {
        let (slot, seed) = (endpoints.len() + at, random.next_number());
        Client::new(slot, seed, workload, endpoints.to_vec(), trace.clone())
    };
    (0..workload.client_count).map(make).collect()
}

/// Draws the sizes and rates of the clients' workload. With `has_session_churn`, clients may have many more sessions,
/// and close them much sooner.
pub(crate) fn draw_workload(random: &mut Random, has_session_churn: bool) -> WorkloadOptions {
    let (sessions_max, close_permille_max) = if has_session_churn {
        (12, 400)
    } else {
        (4, 20)
    };
    let think_ns_min = between(random, MS, 20 * MS);
    WorkloadOptions {
        client_count: usize::try_from(between(random, 1, 4)).unwrap_or(1),
        sessions_per_client: usize::try_from(between(random, 1, sessions_max)).unwrap_or(1),
        in_flight_max: usize::try_from(between(random, 1, 16)).unwrap_or(1),
        think_ns_min,
        think_ns_max: think_ns_min + between(random, MS, 100 * MS),
        close_permille: random.below(close_permille_max),
        repeat_permille: random.below(50),
        query_permille: random.below(600),
        key_count: between(random, 1, 10),
        filler_bytes_max: if random.chance(1, 4) { 4_000 } else { 64 },
        connections_per_shard: if random.chance(1, 2) { 2 } else { 1 },
        session_timeout_ms: u32::try_from(between(random, 1_000, 5_000)).unwrap_or(1_000),
    }
}
