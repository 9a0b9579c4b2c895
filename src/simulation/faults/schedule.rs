//! What goes wrong in a world, and how often. Both are drawn per seed, so the seeds differ in the kinds of faults that
//! they have.
//!
//! Each kind of fault is on in some worlds and off in others, at its own rate. Faults that are always on would hide
//! problems that show only without them.

use crate::network::{NetworkOptions, between};
use margay_types::Random;

const MS: u64 = 1_000_000;

/// A kind of fault, at a random node unless it says otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The process dies. The machine keeps running, so written data stays readable.
    Kill,
    /// The machine loses power. Data that was not synced may be lost.
    PowerCut,
    /// All machines lose power at once.
    TotalPowerCut,
    /// The process is stopped for a while, then continues.
    Pause,
    /// The process of a client is stopped for a while, then continues.
    ClientPause,
    /// The clock of the node jumps forward.
    ClockJump,
    /// The node is cut off from some other nodes, in both directions.
    Cut,
    /// The path to one other node is cut, in this direction only.
    OneWayCut,
    /// Bytes on the path to one other node are held up for a while.
    Clog,
    /// The connections of the node with another node, or with the last client, break.
    Break,
    /// No client and no operator can reach the node.
    ClientCut,
    /// One of the next operations of the disk takes long.
    SlowDisk,
    /// A disk hangs for longer than an election takes.
    HungDisk,
    /// The disk is full for a while.
    FullDisk,
    /// The node is at one of the marks of its memory for a while.
    ShortMemory,
    /// The memory of all nodes is full of holes for a while.
    Holes,
    /// The power fails during one of the next operations of the disk.
    CrashAtOperation,
    /// All disks hang, then all machines lose power.
    Brownout,
    /// A bit flips on the disk, and the process is restarted. Only if all nodes are well.
    Flip,
    /// Leaders change in such an order that the term at an index falls. Needs five nodes.
    Succession,
}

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
/// Mean pause between two successions, in milliseconds.
const SUCCESSION_MS: u64 = 6_000;

/// The faults of a world, and when each of them comes next.
#[derive(Debug)]
pub struct FaultSchedule {
    random: Random,
    /// The kind, its mean pause in nanoseconds, and its next time.
    kinds: Vec<(FaultKind, u64, u64)>,
}

impl FaultSchedule {
    /// Draws which kinds of faults come, and how often.
    #[must_use]
    pub fn draw(random: &mut Random, node_count: usize) -> Self {
        let mut kinds = Vec::new();
        let is_calm = random.chance(1, 12);
        for (kind, mean_ms) in KINDS {
            let is_on = random.chance(2, 5);
            let scale = between(random, 50, 300);
            let mean_ns = mean_ms * MS * scale / 100;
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

    /// Adds a kind of fault.
    pub(crate) fn add(&mut self, kind: FaultKind, mean_ns: u64) {
        self.kinds.push((kind, mean_ns, mean_ns));
    }

    /// A schedule without faults.
    #[must_use]
    pub fn none() -> Self {
        Self {
            random: Random::new(0),
            kinds: Vec::new(),
        }
    }

    /// The kinds of faults that this world has.
    #[must_use]
    pub fn kinds(&self) -> Vec<FaultKind> {
        self.kinds.iter().map(|(kind, _, _)| *kind).collect()
    }

    /// When the next fault comes; `None` if none will.
    #[must_use]
    pub fn next_event_ns(&self) -> Option<u64> {
        self.kinds.iter().map(|(_, _, at_ns)| *at_ns).min()
    }

    /// Takes the faults whose time has come, and draws when they come again.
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
    let is_late = random.chance(1, 2);
    let is_lossy = random.chance(1, 2);
    NetworkOptions {
        delay_ns_min,
        delay_ns_max: delay_ns_min + between(random, MS / 50, 10 * MS),
        late_permille: if is_late { random.below(50) } else { 0 },
        late_ns: between(random, MS, 300 * MS),
        loss_permille: if is_lossy { random.below(200) } else { 0 },
        double_permille: if is_lossy { random.below(200) } else { 0 },
    }
}

/// A network with short delays, and without loss.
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
