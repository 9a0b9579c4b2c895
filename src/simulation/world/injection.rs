//! Injects the faults of a run's random schedule into the simulated world. Most faults also schedule the action that
//! repairs them later.

use crate::disk::fault::{CrashLoss, CrashOutcome, Fault, FaultPlan};
use crate::faults::schedule::{FaultKind, FaultSchedule, calm_network};
use crate::network::NetworkSlot;
use crate::node::node::Phase;
use crate::world::world::{ScheduledAction, World};
use margay_engine::limits::MemoryUse;
use std::time::Duration;

const MS: u64 = 1_000_000;
/// How long memory stays fragmented. This is long enough for a node to begin defragmenting its state machines.
const FRAGMENTED_NS: u64 = 6_000 * MS;
/// The memory limit of a node during a memory shortage.
const MEMORY_LIMIT_BYTES: u64 = 100_000_000;
/// The amounts of memory that a node may be using during a shortage. There is one amount above each of the engine's
/// five thresholds from `MEMORY_LOW_PERCENT` (80% of the limit) to `MEMORY_CRITICAL_PERCENT` (97%).
const USED_BYTES: [u64; 5] = [85_000_000, 91_000_000, 93_990_000, 95_000_000, 99_000_000];

impl World {
    /// Runs the due entries of `scheduled` (mostly repairs), and then injects the due faults of `schedule`.
    pub(crate) fn inject(&mut self) {
        while let Some(entry) = self.scheduled.first_entry() {
            let (at_ns, _) = *entry.key();
            if at_ns > self.now_ns {
                break;
            }
            let action = entry.remove();
            self.run_action(action);
        }
        for kind in self.schedule.take_due(self.now_ns) {
            self.inject_fault(kind);
        }
    }

    fn run_action(&mut self, run_action: ScheduledAction) {
        let now_ns = self.now_ns;
        match run_action {
            ScheduledAction::Start(slot) => {
                if matches!(self.nodes[slot].phase, Phase::Down) {
                    self.nodes[slot].start(now_ns);
                    self.trace.note(now_ns, &format!("node {slot} starts"));
                }
            }
            ScheduledAction::RestoreSpace(slot) => self.restore_disk_space(slot),
            ScheduledAction::RestoreMemory(slot) => self.nodes[slot]
                .disk
                .set_memory(Some(MemoryUse::new(0, 10 * MEMORY_LIMIT_BYTES))),
            ScheduledAction::PowerCut(slot) => {
                let loss = self.draw_loss();
                let pause_ns = (10 + self.random.below(500)) * MS;
                self.crash_and_restart(slot, &loss, pause_ns);
            }
            ScheduledAction::Flip(flip) => self.flip(&flip),
            ScheduledAction::HealPaths(paths) => {
                for (from, to) in paths {
                    self.network.heal(from, to);
                }
            }
        }
    }

    /// Gives a node's disk free space again. The process may still exit later because the disk was full, so such a disk
    /// is marked as faulty. That keeps the exit from failing the run.
    pub(crate) fn restore_disk_space(&mut self, slot: NetworkSlot) {
        let node = &mut self.nodes[slot];
        node.disk.set_capacity_bytes(1 << 30);
        node.is_disk_faulty |= std::mem::take(&mut node.is_disk_full);
    }

    /// Stops injecting faults, repairs the network, resumes paused processes, and starts nodes that are down.
    ///
    /// All scheduled actions run at once. That includes planned bit flips and power cuts, so a node that was healthy
    /// before may be damaged afterwards.
    pub fn heal(&mut self) {
        self.schedule = FaultSchedule::none();
        self.succession = None;
        self.network.set_options(calm_network());
        self.network.heal_all();
        for action in std::mem::take(&mut self.scheduled).into_values() {
            self.run_action(action);
        }
        let now_ns = self.now_ns;
        for slot in 0..self.nodes.len() {
            let node = &mut self.nodes[slot];
            node.paused_until_ns = 0;
            node.disk.set_plan(FaultPlan::none());
            if matches!(node.phase, Phase::Down) && !node.disk.is_crashed() {
                node.start(now_ns);
            }
        }
        for client in &mut self.clients {
            client.paused_until_ns = 0;
        }
        self.trace.note(now_ns, "the world is healed");
    }

    fn inject_fault(&mut self, kind: FaultKind) {
        let now_ns = self.now_ns;
        let slot = self.draw_node();
        let duration_ns = (10 + self.random.below(1_500)) * MS;
        self.trace.note(
            now_ns,
            &format!("{kind:?} at node {slot} for {} ms", duration_ns / MS),
        );
        match kind {
            FaultKind::Kill => {
                self.crash_and_restart(slot, &CrashLoss::All(CrashOutcome::Readable), duration_ns)
            }
            FaultKind::PowerCut => {
                let loss = self.draw_loss();
                self.crash_and_restart(slot, &loss, duration_ns);
            }
            FaultKind::TotalPowerCut => {
                for slot in 0..self.nodes.len() {
                    let loss = self.draw_loss();
                    let pause_ns = duration_ns / 2 + self.random.below(duration_ns);
                    self.crash_and_restart(slot, &loss, pause_ns);
                }
            }
            FaultKind::Pause => self.nodes[slot].paused_until_ns = now_ns + duration_ns,
            FaultKind::ClientPause => {
                let count = self.clients.len() as u64;
                let at = usize::try_from(self.random.below(count.max(1))).unwrap_or(0);
                if let Some(client) = self.clients.get_mut(at) {
                    client.paused_until_ns = now_ns + 3 * duration_ns;
                }
            }
            FaultKind::ClockJump => self.nodes[slot].clock_ahead_ns += duration_ns,
            FaultKind::Cut => {
                let paths = self.paths_to_random_nodes(slot);
                self.cut_for(paths, 2 * duration_ns);
            }
            FaultKind::OneWayCut => {
                let paths = self.path_to_random_node(slot);
                self.cut_for(paths, 2 * duration_ns);
            }
            FaultKind::ClientCut => {
                let paths = self.paths_to_clients(slot);
                self.cut_for(paths, 2 * duration_ns);
            }
            FaultKind::Clog => {
                for (from, to) in self.path_to_random_node(slot) {
                    self.network.clog(from, to, now_ns + duration_ns);
                }
            }
            FaultKind::Break => self.break_connections(slot),
            FaultKind::SlowDisk => self.plan_disk_fault(slot, slow_by(duration_ns / 20)),
            FaultKind::HungDisk => self.plan_disk_fault(slot, slow_by(duration_ns)),
            FaultKind::CrashAtOperation => self.plan_disk_fault(slot, Fault::Crash),
            FaultKind::Brownout => self.hang_disks_then_cut_power(duration_ns),
            FaultKind::Succession => self.begin_succession(),
            FaultKind::Flip => self.plan_flip(slot),
            FaultKind::FullDisk => {
                self.nodes[slot].is_disk_full = true;
                self.nodes[slot].disk.set_capacity_bytes(0);
                self.schedule_after(2 * duration_ns, ScheduledAction::RestoreSpace(slot));
            }
            FaultKind::Holes => self.fragment_memory(),
            FaultKind::ShortMemory => {
                let memory = MemoryUse::new(*self.random.pick(&USED_BYTES), MEMORY_LIMIT_BYTES);
                self.trace.note(now_ns, &format!("{memory:?}"));
                self.nodes[slot].disk.set_memory(Some(memory));
                self.schedule_after(3 * duration_ns, ScheduledAction::RestoreMemory(slot));
            }
        }
    }

    /// Makes the memory of all nodes appear fragmented for `FRAGMENTED_NS`.
    fn fragment_memory(&mut self) {
        // A node defragments only state machines that are large relative to its memory limit. A tiny limit makes the
        // small machines of the simulation qualify.
        let memory = MemoryUse::new(770_000, 1_000_000).with_holes(500_000);
        for slot in 0..self.nodes.len() {
            self.nodes[slot].disk.set_memory(Some(memory));
            self.schedule_after(FRAGMENTED_NS, ScheduledAction::RestoreMemory(slot));
        }
    }

    /// Breaks the connections between a node and one other endpoint, which is either a random node or the last client.
    fn break_connections(&mut self, slot: NetworkSlot) {
        let other = self.draw_node();
        let last_client = self.nodes.len() + self.clients.len() - 1;
        let other = if self.random.chance(1, 2) {
            other
        } else {
            last_client
        };
        for connection in self.network.between(slot, other) {
            self.network.break_off(self.now_ns, connection);
        }
    }

    /// Makes the next operation of every disk hang, and schedules a power cut for each node while its disk hangs.
    fn hang_disks_then_cut_power(&mut self, duration_ns: u64) {
        for slot in 0..self.nodes.len() {
            let next_operation = self.nodes[slot].disk.operation_count();
            let plan = FaultPlan::none().with(next_operation, slow_by(2 * duration_ns));
            self.nodes[slot].disk.set_plan(plan);
            self.schedule_after(duration_ns, ScheduledAction::PowerCut(slot));
        }
    }

    pub(crate) fn draw_node(&mut self) -> NetworkSlot {
        usize::try_from(self.random.below(self.nodes.len() as u64)).unwrap_or(0)
    }

    /// Draws what a power cut does to the writes that were not synced.
    fn draw_loss(&mut self) -> CrashLoss {
        match self.random.below(4) {
            0 => CrashLoss::All(CrashOutcome::Lost),
            1 => CrashLoss::All(CrashOutcome::Kept),
            _ => CrashLoss::Drawn(self.random.next_number()),
        }
    }

    /// Returns the network paths, in both directions, between a node and some other nodes. Each other node is chosen
    /// with a chance of three in four.
    fn paths_to_random_nodes(&mut self, slot: NetworkSlot) -> Vec<(NetworkSlot, NetworkSlot)> {
        let mut paths = Vec::new();
        for other in (0..self.nodes.len()).filter(|other| *other != slot) {
            if self.random.chance(3, 4) {
                paths.extend([(slot, other), (other, slot)]);
            }
        }
        paths
    }

    /// Returns the network paths, in both directions, from a node to each client and to the operator.
    fn paths_to_clients(&self, slot: NetworkSlot) -> Vec<(NetworkSlot, NetworkSlot)> {
        let nodes = self.nodes.len();
        let others = nodes..=nodes + self.clients.len();
        others
            .flat_map(|other| [(slot, other), (other, slot)])
            .collect()
    }

    /// Returns the network path from a node to a random node. The result is empty if the node itself was drawn.
    fn path_to_random_node(&mut self, slot: NetworkSlot) -> Vec<(NetworkSlot, NetworkSlot)> {
        let other = self.draw_node();
        let path = (other != slot).then_some((slot, other));
        path.into_iter().collect()
    }

    /// Cuts `paths`, and schedules their repair after `pause_ns`.
    fn cut_for(&mut self, paths: Vec<(NetworkSlot, NetworkSlot)>, pause_ns: u64) {
        for (from, to) in &paths {
            self.network.cut(*from, *to);
        }
        self.schedule_after(pause_ns, ScheduledAction::HealPaths(paths));
    }

    /// Plans a fault for one of the next 20 operations of a disk.
    fn plan_disk_fault(&mut self, slot: NetworkSlot, fault: Fault) {
        let disk = &self.nodes[slot].disk;
        let at = disk.operation_count() + self.random.below(20);
        disk.set_plan(FaultPlan::none().with(at, fault));
    }
}

fn slow_by(delay_ns: u64) -> Fault {
    Fault::Slow(Duration::from_nanos(delay_ns))
}
