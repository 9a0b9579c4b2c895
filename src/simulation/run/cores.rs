//! Measures whether the work for one command grows with the number of shards (cores) per node. The simulated cluster
//! has three nodes and no faults.
//!
//! Every shard gets the same load: `GROUPS_PER_SHARD` groups, each with one session that submits a command every
//! `COMMAND_INTERVAL_NS`. A single client owns all sessions. Time advances in steps of `STEP_NS`, and each message on
//! the network takes one step. The disks have no latency.

use crate::disk::options::DiskOptions;
use crate::node::node::{Node, small_log_options};
use crate::node::work::WorkCounters;
use crate::run::scale::{keyspace_jobs, make_faultless_world};
use crate::run::setup::draw_workload;
use crate::run::terminal::{Terminal, run_script};
use crate::trace::Trace;
use crate::users::client::Client;
use crate::users::workload::WorkloadOptions;
use crate::world::world::World;
use margay_types::{GroupId, Random};
use margay_wire::admin::StatusRequest;
use std::cell::RefCell;
use std::fmt::Write;

const MS: u64 = 1_000_000;
const STEP_NS: u64 = MS;
const NODES: usize = 3;
const GROUPS_PER_SHARD: u32 = 6;
const COMMAND_INTERVAL_NS: u64 = 10 * MS;
/// The number of commands that each session submits during the measurement. It is chosen so that the measurement lasts
/// a whole number of heartbeat intervals.
const ROUNDS: usize = 120;
/// The time that new groups are given to elect their leaders.
const ELECTION_WAIT_NS: u64 = 1_000 * MS;
/// How long the cluster may take to form, or to answer the commands.
const TIMEOUT_NS: u64 = 20_000 * MS;

/// The names of the counters, which are the table's headings.
///
/// * A *turn* is one iteration of a shard's event loop.
/// * A *peer* is a shard of another node.
/// * A *sibling* is another shard of the same node.
/// * A *hop* is a request that is forwarded to a sibling.
pub const COLUMNS: [&str; 7] = [
    "turns",
    "peer frames",
    "peer bytes",
    "log writes",
    "log bytes",
    "sibling messages",
    "hops",
];

/// The work of all nodes per thousand commands, in the order of [`COLUMNS`].
pub type Row = [u64; COLUMNS.len()];

/// The work that was counted in one measurement.
#[derive(Clone, Copy, Debug)]
pub struct WorkCounts {
    /// The work of all shards, per thousand commands.
    pub all: Row,
    /// What `all` would be if every shard did as much work as shard 0. The two are equal if shard 0 does an average
    /// share.
    pub first: Row,
}

/// Measures the work with 1, 2, 4 and so on up to `shards_max` shards per node, and returns it as a Markdown table.
/// Three more rows show:
///
/// * what the work would be if every shard did as much as shard 0;
/// * a cluster in which one node has one shard fewer;
/// * a client that sends everything to shard 0.
///
/// # Errors
/// Fails if a call of [`measure`] fails.
pub fn table(seed: u64, shards_max: u16, trace: &Trace) -> Result<String, String> {
    let separator = " --- |".repeat(COLUMNS.len() + 1);
    let mut text = format!(
        "for 1,000 commands\n| shards | {} |\n|{separator}",
        COLUMNS.join(" | ")
    );
    let mut add = |name: &str, row: Row| {
        let _ = write!(
            text,
            "\n| {name} | {} |",
            row.map(|it| it.to_string()).join(" | ")
        );
    };
    for count in (1..shards_max).filter(|it| it.is_power_of_two()) {
        add(
            &count.to_string(),
            measure(seed, [count; NODES], true, trace)?.all,
        );
    }
    let counts = measure(seed, [shards_max; NODES], true, trace)?;
    add(&shards_max.to_string(), counts.all);
    add(&format!("{shards_max}, shard 0 alone"), counts.first);
    let unequal = measure(seed, [shards_max, shards_max, shards_max - 1], true, trace)?;
    add(
        &format!("{shards_max}, but {} on one node", shards_max - 1),
        unequal.all,
    );
    let forwarding = measure(seed, [shards_max; NODES], false, trace)?;
    add(
        &format!("{shards_max}, the client names no shard"),
        forwarding.all,
    );
    Ok(text)
}

/// Counts the work of three nodes with the given numbers of shards. The load is proportional to the number of shards of
/// the first node. `names_shards` says whether the client addresses individual shards. If not, it sends all its frames
/// to shard 0.
///
/// # Errors
/// Fails if a checker finds a violation, or if the cluster does not finish its work in time.
pub fn measure(
    seed: u64,
    shard_counts: [u16; NODES],
    names_shards: bool,
    trace: &Trace,
) -> Result<WorkCounts, String> {
    let mut random = Random::new(seed);
    let make_node = |(slot, shard_count)| {
        let mut node = Node::format(
            slot,
            random.next_number(),
            shard_count,
            DiskOptions::default(),
        );
        (node.log_options, node.is_checked) = (small_log_options(), false);
        node
    };
    let nodes: Vec<Node> = shard_counts
        .into_iter()
        .enumerate()
        .map(make_node)
        .collect();
    let workload = WorkloadOptions {
        in_flight_max: ROUNDS,
        filler_bytes_max: 0,
        connections_per_shard: 1,
        session_timeout_ms: 3_000,
        ..draw_workload(&mut random, false)
    };
    let endpoints = nodes.iter().map(|it| it.address.clone()).collect();
    let client = Client::new(NODES, seed, workload, endpoints, trace.clone());
    let mut world = make_faultless_world(nodes, NODES, 1, random, trace.clone());
    for job in keyspace_jobs(GROUPS_PER_SHARD * u32::from(shard_counts[0])) {
        world.operator.add(0, job);
    }
    let world = RefCell::new(world);
    let script = async {
        let terminal = Terminal::new(&world, 0);
        let forming =
            |world: &World| Some(format!("{:?}", world.operator.unfinished_jobs().first()?));
        terminal.wait_for(TIMEOUT_NS, forming).await?;
        terminal.pause(ELECTION_WAIT_NS).await;
        let client = client.with_scripted_sessions(&world.borrow().offered, names_shards);
        world.borrow_mut().clients.push(client);
        // Warm up, so that the client has found all leaders before the measurement.
        run_load(terminal, ROUNDS / 10).await?;
        count_work(terminal).await
    };
    run_script(&world, script, |world| {
        world.now_ns += STEP_NS;
        world.step(world.now_ns)
    })
}

/// Submits `rounds` commands in each session, and waits for their answers.
async fn run_load(terminal: Terminal<'_>, rounds: usize) -> Result<(), String> {
    for _ in 0..rounds {
        {
            let world = &mut *terminal.world.borrow_mut();
            world.clients[0].submit_in_newest(world.now_ns, usize::MAX, &world.history);
        }
        terminal.pause(COMMAND_INTERVAL_NS).await;
    }
    let system_commit =
        |world: &World| Some(world.replica(0, GroupId::SYSTEM)?.replica.commit_index());
    let system_commit = system_commit(&terminal.world.borrow());
    terminal.note(&format!(
        "{rounds} rounds end, group 0 is at {system_commit:?}"
    ));
    let unfinished = |world: &World| world.clients[0].unfinished(|_| false).pop();
    terminal.wait_for(TIMEOUT_NS, unfinished).await
}

/// Runs `ROUNDS` rounds of the load, and returns the work that they caused.
async fn count_work(terminal: Terminal<'_>) -> Result<WorkCounts, String> {
    let forwarded_before = fetch_forwarded(terminal).await?;
    for node in &mut terminal.world.borrow_mut().nodes {
        node.work.clear();
    }
    let done_before = terminal.world.borrow().history.done_count;
    run_load(terminal, ROUNDS).await?;
    let commands = terminal.world.borrow().history.done_count - done_before;
    // Copy the counters first, because the status requests of `fetch_forwarded` cause work too.
    let counters: Vec<_> = terminal
        .world
        .borrow()
        .nodes
        .iter()
        .flat_map(|it| it.work.clone())
        .collect();
    let forwarded_after = fetch_forwarded(terminal).await?;
    let (mut all, mut first) = (Row::default(), Row::default());
    for (at, (shard, work)) in counters.into_iter().enumerate() {
        let row = row_of(work, forwarded_after[at] - forwarded_before[at]);
        for (column, count) in row.into_iter().enumerate() {
            all[column] += count;
            first[column] += count * u64::from(shard.number() == 0);
        }
    }
    let shard_count = u64::from(terminal.world.borrow().nodes[0].shard_count);
    Ok(WorkCounts {
        all: all.map(|it| (1_000 * it).div_ceil(commands)),
        first: first.map(|it| (1_000 * it * shard_count).div_ceil(commands)),
    })
}

const fn row_of(it: WorkCounters, forwarded: u64) -> Row {
    [
        it.turns,
        it.peer_frames,
        it.peer_bytes,
        it.writes,
        it.written_bytes,
        it.sibling_messages,
        forwarded,
    ]
}

/// Returns, for each shard of each node, how many requests other shards have forwarded to it.
async fn fetch_forwarded(terminal: Terminal<'_>) -> Result<Vec<u64>, String> {
    let request = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    let mut forwarded = Vec::new();
    for slot in 0..NODES {
        let status = terminal.ask(&[slot], &request).await?;
        forwarded.extend(status.shards.iter().map(|it| it.hopped_requests));
    }
    Ok(forwarded)
}
