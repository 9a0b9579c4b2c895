//! Runs one seed from start to end. It builds the simulated world, injects faults, repairs them, and checks that all
//! work then completes correctly. The run's *trials* (optional faults and checks) add further phases.

use crate::checkers::histories::HistoryChecker;
use crate::faults::trials::Trial;
use crate::node::node::Node;
use crate::plan::options::RunOptions;
use crate::run::setup::make_world;
use crate::run::{backups, disaster};
use crate::trace::Trace;
use crate::users::history::ReadCounters;
use crate::world::world::World;
use margay_engine::limits::BACKUP_PIN_TIMEOUT_NS;
use margay_engine::shard::Shard;
use margay_raft::EntryKind;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

const MS: u64 = 1_000_000;

/// The statistics of a run that passed.
///
/// In a run with `Trial::Recovery`, some are incomplete. The counts of the clients' activity restart after the
/// recovery, and the counts of entries stop when the majority is lost.
#[derive(Clone, Copy, Debug)]
pub struct Report {
    /// How many commands were applied and answered.
    pub commands: u64,
    /// How many queries were answered.
    pub queries: u64,
    /// How many events were delivered to the clients' applications.
    pub events: u64,
    /// How many sessions expired or failed to open. Sessions that their client closed do not count.
    pub lost_sessions: u64,
    /// Counters of three client features: reads at followers, read tokens, and the suspension of sessions.
    pub read_counters: ReadCounters,
    /// How many entries were committed.
    pub entries: u64,
    /// How many of the committed entries are checkpoint entries.
    pub checkpoints: u64,
    /// How many times a replica received the state of another replica. Only the replicas that exist at the end count.
    pub state_transfers: u64,
    /// How many of the committed entries are commands that a state machine may retain as part of its state.
    pub keeping_entries: u64,
    /// How many bytes of retained entries were copied in order to free log segments. Copies by processes that have
    /// since ended are not counted.
    pub copied_bytes: u64,
    /// How many replicas were *fenced*: excluded from quorums because they had forgotten votes or entries. Only two
    /// scenarios are counted. `Trial::OlderDisk` rolls a node's disk back, and `Trial::Twins` runs a second process on
    /// a copy of a node's disk.
    pub fences: u64,
    /// How many bits flipped in the network.
    pub flipped_bits: u64,
    /// How many backups of several groups were verified to show all their groups at a single point in time.
    pub consistent_backups: u64,
    /// How many replicas dropped their state for lack of memory.
    pub unloads: u64,
    /// How many times a replica rebuilt its state in order to defragment its memory.
    pub repacks: u64,
    /// How many times the operator changed a state machine's options, and saw the change take effect.
    pub alterations: u64,
    /// How many times the simulator made a follower replace an entry with an entry of a lower term.
    pub term_decreases: u64,
    /// How many times a group was recovered by force.
    pub recoveries: u64,
    /// How many forks there are. A fork is a pair of diverging logs of one group, caused by separate forced recoveries.
    pub forks: u64,
    /// How many replicas an operator dropped after the loss of a majority.
    pub drops: u64,
    /// The hash of the trace. Equal runs have equal fingerprints.
    pub fingerprint: u64,
    /// Virtual time that the run took, in milliseconds.
    pub virtual_ms: u64,
}

/// Runs the simulation for the seed in `options`, and returns its statistics.
///
/// # Errors
/// Returns a description of the first violation that a checker finds.
pub fn run(options: &RunOptions, trace: &Trace) -> Result<Report, String> {
    if options.trials.has(Trial::Recovery) {
        let options = disaster::adapt_options(options);
        let mut world = make_world(&options, trace.clone());
        world.run_for(options.faulty_ns)?;
        return Ok(report_of(&disaster::run_disaster(world, &options)?, 0, 0));
    }
    let mut world = make_world(options, trace.clone());
    if options.trials.has(Trial::DamagedFrames) {
        world.network.flip_bits_below(world.operator.slot());
    }
    let mut consistent_backups = 0;
    match options.trials.has(Trial::Holds) {
        true => {
            (world, consistent_backups) =
                backups::run_with_backups(world, options.seed, options.faulty_ns)?
        }
        false => world.run_for(options.faulty_ns)?,
    }
    world.network.flip_bits_below(0);
    let mut fences = match options.trials.has(Trial::OlderDisk) {
        true => world.run_disk_rollback(options.faulty_ns)?,
        false => 0,
    };
    if options.trials.has(Trial::Twins) {
        fences += world.run_twin(options.faulty_ns)?;
    }
    world.run_degraded(options.seed)?;
    world.settle()?;
    if options.trials.has(Trial::Quiescence) {
        if options.trials.has(Trial::Holds) {
            // A backup keeps checkpoints, and with them log segments, from being freed. If the operator died during a
            // backup, they are freed only after this timeout.
            world.advance_time(BACKUP_PIN_TIMEOUT_NS)?;
        }
        world.check_quiescence()?;
    }
    Ok(report_of(&world, fences, consistent_backups))
}

fn report_of(world: &World, fences: u64, consistent_backups: u64) -> Report {
    let count = |of: fn(&HistoryChecker) -> u64| world.recovery_checker.as_ref().map_or(0, of);
    let groups = || world.agreement.groups.values();
    let committed = |kind| groups().map(|group| group.count_committed(kind)).sum();
    let shards = world.nodes.iter().flat_map(Node::shards);
    Report {
        commands: world.history.done_count,
        queries: world.history.answered_count,
        events: world.history.event_count,
        lost_sessions: world.history.lost_count,
        read_counters: world.history.read_counters,
        entries: world
            .agreement
            .groups
            .values()
            .map(|group| group.commit_index().number())
            .sum(),
        checkpoints: committed(EntryKind::Checkpoint),
        keeping_entries: committed(EntryKind::CommandKeeping),
        copied_bytes: shards.map(Shard::relocated_bytes).sum(),
        state_transfers: world
            .nodes
            .iter()
            .flat_map(Node::replicas)
            .map(|view| view.received_checkpoints)
            .sum(),
        fences,
        flipped_bits: world.network.flip_count(),
        repacks: world.agreement.repacks,
        unloads: world.agreement.unloaded.len() as u64,
        alterations: world.operator.alter_count,
        consistent_backups,
        term_decreases: world.fall_count,
        recoveries: count(HistoryChecker::recovery_count),
        forks: count(HistoryChecker::fork_count),
        drops: count(HistoryChecker::drop_count),
        fingerprint: world.trace.fingerprint(),
        virtual_ms: world.now_ns / MS,
    }
}

/// Runs the simulation like `run`, but turns a panic into an error.
///
/// # Errors
/// Returns a description of the first violation that a checker finds, or the message of the panic.
pub fn run_caught(options: &RunOptions, trace: &Trace) -> Result<Report, String> {
    catch_unwind(AssertUnwindSafe(|| run(options, trace)))
        .unwrap_or_else(|panic| Err(format!("a panic: {}", panic_message(panic.as_ref()))))
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("without words")
}
