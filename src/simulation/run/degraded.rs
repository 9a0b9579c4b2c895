//! The phase between the faults and the healed world. Everything works except for one node that stays broken, or for
//! disks that are all full. Clients must be served all the same.

use crate::disk::fault::{CrashLoss, CrashOutcome};
use crate::network::NetworkSlot;
use crate::world::world::{ScheduledAction, World};
use margay_types::{Random, Rules};

/// Longer than any run takes: these repairs are made only when the world is healed.
const NEVER_NS: u64 = u64::MAX / 4;

/// What stays broken.
#[derive(Clone, Copy, Debug)]
enum LastingFault {
    /// Its machine is off.
    Off,
    /// The process of the node is stopped, but its kernel still accepts connections.
    Stopped,
    /// Its disk is full.
    Full,
    /// No other node can reach it, but clients can.
    CutOff,
    /// It receives nothing from one other node, but that node receives from it.
    OneWayCut,
    /// The disks of all nodes are full.
    AllFull,
    /// The disks of all nodes are full, and all nodes restart.
    AllFullAndRestarted,
}

const LASTING_FAULTS: [LastingFault; 7] = [
    LastingFault::Off,
    LastingFault::Stopped,
    LastingFault::Full,
    LastingFault::CutOff,
    LastingFault::OneWayCut,
    LastingFault::AllFull,
    LastingFault::AllFullAndRestarted,
];

impl World {
    /// Runs this phase in half of the worlds that have a node to spare. Heals the world except for one fault, lets all
    /// work under way end, and requires every group to take a command.
    ///
    /// # Errors
    /// A promise that is broken, or work that waits for the broken node.
    pub fn run_degraded(&mut self, seed: u64) -> Result<(), String> {
        let mut random = Random::new(seed ^ 0x6C69_6D70);
        let has_spare = self.nodes.len() > 2 && self.operator.is_idle() && !self.offered.is_empty();
        // A node that is gone may have been the one to spare.
        if !has_spare || !self.dismissed.is_empty() || random.chance(1, 2) {
            return Ok(());
        }
        self.heal();
        // With a broken and a damaged node, an operator may have to decide. Healing itself may have flipped a bit.
        if self.has_damaged_node() {
            return Ok(());
        }
        let fault = *random.pick(&LASTING_FAULTS);
        let is_full = match fault {
            LastingFault::AllFull | LastingFault::AllFullAndRestarted => true,
            // Under the first rules, a leader does not give up its role to a member that has room.
            LastingFault::Full => self.rules_plan.eventual() == Rules::FIRST,
            LastingFault::Off
            | LastingFault::Stopped
            | LastingFault::CutOff
            | LastingFault::OneWayCut => false,
        };
        if is_full && self.agreement.may_stay_full() {
            return Ok(());
        }
        let slot = usize::try_from(random.below(self.nodes.len() as u64)).unwrap_or(0);
        self.trace
            .note(self.now_ns, &format!("node {slot} stays broken: {fault:?}"));
        self.inject_lasting(slot, fault);
        self.degraded = vec![slot];
        if let LastingFault::OneWayCut = fault {
            // The two nodes have no working connection. If one of them leads, the other never catches up, so the run
            // waits for neither.
            self.degraded.push(usize::from(slot == 0));
        }
        let served = self.serve_all();
        self.degraded.clear();
        served
    }

    fn fill_disk(&mut self, slot: NetworkSlot) {
        self.nodes[slot].is_disk_full = true;
        self.nodes[slot].disk.set_capacity_bytes(0);
        self.schedule_after(NEVER_NS, ScheduledAction::RestoreSpace(slot));
    }

    fn inject_lasting(&mut self, slot: NetworkSlot, fault: LastingFault) {
        let others: Vec<NetworkSlot> = (0..self.nodes.len()).filter(|it| *it != slot).collect();
        match fault {
            LastingFault::Off => {
                self.crash(slot, &CrashLoss::All(CrashOutcome::Kept));
                self.schedule_after(NEVER_NS, ScheduledAction::Start(slot));
            }
            LastingFault::Stopped => self.nodes[slot].paused_until_ns = NEVER_NS,
            LastingFault::Full => self.fill_disk(slot),
            LastingFault::AllFull => (0..self.nodes.len()).for_each(|slot| self.fill_disk(slot)),
            LastingFault::AllFullAndRestarted => {
                for slot in 0..self.nodes.len() {
                    self.fill_disk(slot);
                    self.crash(slot, &CrashLoss::All(CrashOutcome::Kept));
                    self.schedule_after(0, ScheduledAction::Start(slot));
                }
            }
            LastingFault::CutOff => {
                for other in others {
                    self.network.cut(slot, other);
                    self.network.cut(other, slot);
                }
            }
            LastingFault::OneWayCut => {
                for other in others.into_iter().take(1) {
                    self.network.cut(other, slot);
                }
            }
        }
    }
}
