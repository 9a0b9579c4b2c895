//! Injects faults into the world, and repairs them.

use crate::disk::fault::{Fate, Fault, FaultPlan, Loss};
use crate::faults::schedule::{FaultKind, Schedule, calm_network};
use crate::network::Place;
use crate::node::node::Phase;
use crate::world::world::{Repair, World};
use margay_engine::limits::MemoryUse;
use std::time::Duration;

const MS: u64 = 1_000_000;
/// Long enough for a node to begin to repack.
const HOLES_NS: u64 = 6_000 * MS;
/// The memory of a node that is short of it.
const MEMORY_BYTES: u64 = 100_000_000;
/// What it uses then: low, full, with room for small states only, and exhausted.
const USED_BYTES: [u64; 5] = [85_000_000, 91_000_000, 93_990_000, 95_000_000, 99_000_000];

impl World {
    /// Carries out the repairs and faults whose time has come.
    pub(crate) fn inject(&mut self) {
        while let Some(entry) = self.repairs.first_entry() {
            let (at_ns, _) = *entry.key();
            if at_ns > self.now_ns {
                break;
            }
            let repair = entry.remove();
            self.repair(repair);
        }
        for kind in self.schedule.take_due(self.now_ns) {
            self.carry_out(kind);
        }
    }

    fn repair(&mut self, repair: Repair) {
        let now_ns = self.now_ns;
        match repair {
            Repair::Start(place) => {
                if matches!(self.nodes[place].phase, Phase::Down) {
                    self.nodes[place].start(now_ns);
                    self.trace.note(now_ns, &format!("node {place} starts"));
                }
            }
            Repair::Room(place) => self.give_room(place),
            Repair::Memory(place) => self.nodes[place]
                .disk
                .set_memory(Some(MemoryUse::new(0, 10 * MEMORY_BYTES))),
            Repair::PowerCut(place) => {
                let loss = self.draw_loss();
                let pause_ns = (10 + self.random.below(500)) * MS;
                self.lose(place, &loss, pause_ns);
            }
            Repair::Flip(flip) => self.flip(&flip),
            Repair::Mend(paths) => {
                for (from, to) in paths {
                    self.network.mend(from, to);
                }
            }
        }
    }

    /// Gives a disk room again. Errors in the rest of this life are excused, because they may still come from the full
    /// disk.
    pub(crate) fn give_room(&mut self, place: Place) {
        let node = &mut self.nodes[place];
        node.disk.set_capacity_bytes(1 << 30);
        node.is_disk_faulty |= std::mem::take(&mut node.is_disk_full);
    }

    /// Ends all faults, and repairs what is broken. Planned flips and power cuts come at once, so a node that was well
    /// before may be damaged afterwards.
    pub fn heal(&mut self) {
        self.schedule = Schedule::none();
        self.succession = None;
        self.network.set_options(calm_network());
        self.network.mend_all();
        for repair in std::mem::take(&mut self.repairs).into_values() {
            self.repair(repair);
        }
        let now_ns = self.now_ns;
        for place in 0..self.nodes.len() {
            let node = &mut self.nodes[place];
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

    fn carry_out(&mut self, kind: FaultKind) {
        let now_ns = self.now_ns;
        let place = self.draw_place();
        let long_ns = (10 + self.random.below(1_500)) * MS;
        self.trace.note(
            now_ns,
            &format!("{kind:?} at node {place} for {} ms", long_ns / MS),
        );
        match kind {
            FaultKind::Kill => self.lose(place, &Loss::All(Fate::Readable), long_ns),
            FaultKind::PowerCut => {
                let loss = self.draw_loss();
                self.lose(place, &loss, long_ns);
            }
            FaultKind::TotalPowerCut => {
                for place in 0..self.nodes.len() {
                    let loss = self.draw_loss();
                    let pause_ns = long_ns / 2 + self.random.below(long_ns);
                    self.lose(place, &loss, pause_ns);
                }
            }
            FaultKind::Pause => self.nodes[place].paused_until_ns = now_ns + long_ns,
            FaultKind::ClientPause => {
                let count = self.clients.len() as u64;
                let at = usize::try_from(self.random.below(count.max(1))).unwrap_or(0);
                if let Some(client) = self.clients.get_mut(at) {
                    client.paused_until_ns = now_ns + 3 * long_ns;
                }
            }
            FaultKind::ClockJump => self.nodes[place].clock_ahead_ns += long_ns,
            FaultKind::Cut => {
                let paths = self.paths_to_some(place);
                self.cut_for(paths, 2 * long_ns);
            }
            FaultKind::OneWayCut => {
                let paths = self.path_to_one(place);
                self.cut_for(paths, 2 * long_ns);
            }
            FaultKind::ClientCut => {
                let paths = self.paths_to_clients(place);
                self.cut_for(paths, 2 * long_ns);
            }
            FaultKind::Clog => {
                for (from, to) in self.path_to_one(place) {
                    self.network.clog(from, to, now_ns + long_ns);
                }
            }
            FaultKind::Break => self.break_some(place),
            FaultKind::SlowDisk => self.plan_soon(place, slow(long_ns / 20)),
            FaultKind::HungDisk => self.plan_soon(place, slow(long_ns)),
            FaultKind::CrashAtOperation => self.plan_soon(place, Fault::Crash),
            FaultKind::Brownout => self.slow_all_until_dark(long_ns),
            FaultKind::Succession => self.begin_succession(),
            FaultKind::Flip => self.plan_flip(place),
            FaultKind::FullDisk => {
                self.nodes[place].is_disk_full = true;
                self.nodes[place].disk.set_capacity_bytes(0);
                self.repair_after(2 * long_ns, Repair::Room(place));
            }
            FaultKind::Holes => self.make_holes(),
            FaultKind::ShortMemory => {
                let memory = MemoryUse::new(*self.random.pick(&USED_BYTES), MEMORY_BYTES);
                self.trace.note(now_ns, &format!("{memory:?}"));
                self.nodes[place].disk.set_memory(Some(memory));
                self.repair_after(3 * long_ns, Repair::Memory(place));
            }
        }
    }

    fn make_holes(&mut self) {
        // So little that the usual states do not count as tiny.
        let memory = MemoryUse::new(770_000, 1_000_000).with_holes(500_000);
        for place in 0..self.nodes.len() {
            self.nodes[place].disk.set_memory(Some(memory));
            self.repair_after(HOLES_NS, Repair::Memory(place));
        }
    }

    /// Breaks the connections between a node and another node, or between the node and the last client.
    fn break_some(&mut self, place: Place) {
        let other = self.draw_place();
        let last_client = self.nodes.len() + self.clients.len() - 1;
        let other = if self.random.chance(1, 2) {
            other
        } else {
            last_client
        };
        for connection in self.network.between(place, other) {
            self.network.break_off(self.now_ns, connection);
        }
    }

    /// Makes every disk hang in its next operation, and cuts the power while it hangs.
    fn slow_all_until_dark(&mut self, long_ns: u64) {
        for place in 0..self.nodes.len() {
            let next = self.nodes[place].disk.operation_count();
            let plan = FaultPlan::none().with(next, slow(2 * long_ns));
            self.nodes[place].disk.set_plan(plan);
            self.repair_after(long_ns, Repair::PowerCut(place));
        }
    }

    pub(crate) fn draw_place(&mut self) -> Place {
        usize::try_from(self.random.below(self.nodes.len() as u64)).unwrap_or(0)
    }

    fn draw_loss(&mut self) -> Loss {
        match self.random.below(4) {
            0 => Loss::All(Fate::Lost),
            1 => Loss::All(Fate::Kept),
            _ => Loss::Drawn(self.random.next_number()),
        }
    }

    /// The paths between a node and most of the others, in both directions.
    fn paths_to_some(&mut self, place: Place) -> Vec<(Place, Place)> {
        let mut paths = Vec::new();
        for other in (0..self.nodes.len()).filter(|other| *other != place) {
            if self.random.chance(3, 4) {
                paths.extend([(place, other), (other, place)]);
            }
        }
        paths
    }

    /// The paths between a node and all clients and the operator, in both directions.
    fn paths_to_clients(&self, place: Place) -> Vec<(Place, Place)> {
        let nodes = self.nodes.len();
        let others = nodes..=nodes + self.clients.len();
        others
            .flat_map(|other| [(place, other), (other, place)])
            .collect()
    }

    /// The path from a node to one other node. Empty if the node itself was drawn.
    fn path_to_one(&mut self, place: Place) -> Vec<(Place, Place)> {
        let other = self.draw_place();
        let path = (other != place).then_some((place, other));
        path.into_iter().collect()
    }

    fn cut_for(&mut self, paths: Vec<(Place, Place)>, pause_ns: u64) {
        for (from, to) in &paths {
            self.network.cut(*from, *to);
        }
        self.repair_after(pause_ns, Repair::Mend(paths));
    }

    /// Plans a fault for one of the next 20 operations of a disk.
    fn plan_soon(&mut self, place: Place, fault: Fault) {
        let disk = &self.nodes[place].disk;
        let at = disk.operation_count() + self.random.below(20);
        disk.set_plan(FaultPlan::none().with(at, fault));
    }
}

fn slow(longer_ns: u64) -> Fault {
    Fault::Slow(Duration::from_nanos(longer_ns))
}
