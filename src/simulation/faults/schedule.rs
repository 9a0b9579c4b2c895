//! Draws from the seed which kinds of faults a simulated run has, and when they occur.
//!
//! Some bugs show only while a certain fault is absent. Each kind of fault is therefore enabled in some runs and
//! disabled in others. The rates of most kinds also vary from run to run.

use crate::network::{NetworkOptions, between};
use margay_types::Random;

/// One millisecond, in nanoseconds.
const MS: u64 = 1_000_000;

/// A kind of fault. It affects one random node, unless its description says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The node's process is killed, and restarted later. The host keeps running, so written data stays readable.
    Kill,
    /// The node's host loses power, and restarts later. Data that was not synced may be lost.
    PowerCut,
    /// The hosts of all nodes lose power at the same time.
    TotalPowerCut,
    /// The node's process is suspended for a while, and then continues.
    Pause,
    /// A random client is suspended for a while, and then continues.
    ClientPause,
    /// The clock of the node jumps forward.
    ClockJump,
    /// The node is partitioned from some other nodes for a while, in both directions.
    Cut,
    /// For a while, the node's packets do not reach one other node. The opposite direction still works.
    OneWayCut,
    /// The node's packets to one other node are delayed for a while.
    Clog,
    /// The node's connections to one other participant break. That participant is a random node, or the client with the
    /// highest number.
    Break,
    /// The node is partitioned from all clients and from the operator for a while.
    ClientCut,
    /// One of the next operations of the node's disk is slow.
    SlowDisk,
    /// One of the next operations of the node's disk hangs, possibly for longer than an election takes.
    HungDisk,
    /// The node's disk is full for a while.
    FullDisk,
    /// For a while, the node is told that it uses between 85% and 99% of its memory limit.
    ShortMemory,
    /// For a while, all nodes are told that their memory is heavily fragmented (full of holes).
    Holes,
    /// The power fails during one of the next operations of the node's disk.
    CrashAtOperation,
    /// The disks of all nodes hang, and all hosts lose power while they hang.
    Brownout,
    /// A bit flips in a log file of the node, and its process is restarted. This happens only if all nodes are healthy.
    Flip,
    /// A scripted succession of leaders makes a follower replace an entry with one of an earlier term. This needs five
    /// nodes.
    Succession,
}

/// The kinds of faults that any run may draw, each with its mean interval in milliseconds. Each run scales that
/// interval to between 50% and 300%.
const KINDS: [(FaultKind, u64); 16] = [
    (FaultKind::Kill, 1_500),
    (FaultKind::PowerCut, 1_500),
    (FaultKind::TotalPowerCut, 4_000),
    (FaultKind::Pause, 1_200),
    (FaultKind::ClientPause, 3_000),
    (FaultKind::ClockJump, 2_000),
    (FaultKind::Cut, 1_500),
    (FaultKind::OneWayCut, 1_200),
    (FaultKind::Clog, 800),
    (FaultKind::Break, 500),
    (FaultKind::ClientCut, 2_000),
    (FaultKind::SlowDisk, 300),
    (FaultKind::HungDisk, 3_000),
    (FaultKind::FullDisk, 3_000),
    (FaultKind::CrashAtOperation, 1_500),
    (FaultKind::Brownout, 5_000),
];
/// The mean interval between two `Succession` faults, in milliseconds.
const SUCCESSION_MS: u64 = 6_000;

/// The kinds of faults that a run has, and the time at which each occurs next.
#[derive(Debug)]
pub struct FaultSchedule {
    random: Random,
    /// Each kind, with its mean interval and the time of its next occurrence, both in nanoseconds.
    kinds: Vec<(FaultKind, u64, u64)>,
}

impl FaultSchedule {
    /// Draws which kinds of faults the run has, and how often each occurs. One draw in twelve is *calm*, and selects no
    /// faults. Any other selects each of `KINDS` with a chance of two in five, and adds `Succession` if there are five
    /// nodes.
    #[must_use]
    pub fn draw(random: &mut Random, node_count: usize) -> Self {
        let mut kinds = Vec::new();
        let is_calm = random.chance(1, 12);
        for (kind, mean_ms) in KINDS {
            let is_on = random.chance(2, 5);
            let scale_percent = between(random, 50, 300);
            let mean_ns = mean_ms * MS * scale_percent / 100;
            let first_ns = random.below(2 * mean_ns);
            if is_on && !is_calm {
                kinds.push((kind, mean_ns, first_ns));
            }
        }
        if node_count == 5 && !is_calm {
            kinds.push((FaultKind::Succession, SUCCESSION_MS * MS, 0));
        }
        Self {
            random: Random::new(random.next_number()),
            kinds,
        }
    }

    /// Adds a kind of fault with the mean interval `mean_ns`. It first occurs at the virtual time `mean_ns`.
    pub(crate) fn add(&mut self, kind: FaultKind, mean_ns: u64) {
        self.kinds.push((kind, mean_ns, mean_ns));
    }

    /// Returns a schedule without faults.
    #[must_use]
    pub fn none() -> Self {
        Self {
            random: Random::new(0),
            kinds: Vec::new(),
        }
    }

    /// Returns the kinds of faults in this schedule.
    #[must_use]
    pub fn kinds(&self) -> Vec<FaultKind> {
        self.kinds.iter().map(|(kind, _, _)| *kind).collect()
    }

    /// Returns the virtual time of the next fault, or `None` if the schedule has no faults.
    #[must_use]
    pub fn next_event_ns(&self) -> Option<u64> {
        self.kinds.iter().map(|(_, _, at_ns)| *at_ns).min()
    }

    /// Returns the faults that are due at `now_ns`, and draws the time of the next occurrence of each.
    #[must_use]
    pub fn take_due(&mut self, now_ns: u64) -> Vec<FaultKind> {
        let mut due = Vec::new();
        for (kind, mean_ns, at_ns) in &mut self.kinds {
            if *at_ns <= now_ns {
                due.push(*kind);
                *at_ns = now_ns + 1 + self.random.below(2 * *mean_ns);
            }
        }
        due
    }
}

/// Draws the delays and the loss rates of the network.
#[must_use]
pub fn draw_network(random: &mut Random) -> NetworkOptions {
    let delay_ns_min = between(random, MS / 50, MS);
    let has_late_packets = random.chance(1, 2);
    let is_lossy = random.chance(1, 2);
    NetworkOptions {
        delay_ns_min,
        delay_ns_max: delay_ns_min + between(random, MS / 50, 10 * MS),
        late_permille: if has_late_packets {
            random.below(50)
        } else {
            0
        },
        late_ns: between(random, MS, 300 * MS),
        loss_permille: if is_lossy { random.below(200) } else { 0 },
        double_permille: if is_lossy { random.below(200) } else { 0 },
    }
}

/// Returns the options of a network with short delays and without loss.
#[must_use]
pub const fn calm_network() -> NetworkOptions {
    NetworkOptions {
        delay_ns_min: MS / 20,
        delay_ns_max: MS,
        late_permille: 0,
        late_ns: 0,
        loss_permille: 0,
        double_permille: 0,
    }
}
