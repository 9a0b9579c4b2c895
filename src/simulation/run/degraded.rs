//! Checks that the cluster serves clients while one fault persists.
//!
//! A simulated run ends by repairing all faults. That alone would not reveal a cluster that makes no progress until a
//! broken node returns. So some runs have this phase first. It repairs all faults, and then either breaks one node or
//! fills all disks. Clients must still be served.

use crate::disk::fault::{CrashLoss, CrashOutcome};
use crate::network::NetworkSlot;
use crate::world::world::{ScheduledAction, World};
use margay_types::Random;

/// A delay that is longer than any run. A repair with this delay happens only when `World::heal` ends all faults.
const NEVER_NS: u64 = u64::MAX / 4;

/// The fault that persists during this phase.
#[derive(Clone, Copy, Debug)]
enum LastingFault {
    /// The node is powered off.
    Off,
    /// The process of the node is stopped, but its kernel still accepts connections.
    Stopped,
    /// The node's disk is full.
    Full,
    /// The node is cut off from all other nodes, but clients can reach it.
    CutOff,
    /// The node receives nothing from one other node, while messages in the opposite direction still arrive.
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
    /// Repairs all faults, and injects one lasting fault. Then checks that the pending work completes, and that every
    /// group accepts a command.
    ///
    /// The phase is skipped for half of the seeds. It is also skipped if the cluster might not tolerate the fault, for
    /// example because it has fewer than three nodes or a damaged node.
    ///
    /// # Errors
    /// Fails if a checker finds a violation, or if some work waits for the broken node.
    pub fn run_degraded(&mut self, seed: u64) -> Result<(), String> {
        let mut random = Random::new(seed ^ 0x6C69_6D70);
        let can_lose_node =
            self.nodes.len() > 2 && self.operator.is_idle() && !self.offered.is_empty();
        // If a node has left or was removed (`dismissed`), the cluster may not tolerate the loss of another.
        if !can_lose_node || !self.dismissed.is_empty() || random.chance(1, 2) {
            return Ok(());
        }
        self.heal();
        // If one node has lost data and a second node breaks, the cluster may need an operator. Test for damage after
        // `heal`, because `heal` also carries out any disk corruption that was still scheduled.
        if self.has_damaged_node() {
            return Ok(());
        }
        let fault = *random.pick(&LASTING_FAULTS);
        let is_blocked_by_space = match fault {
            LastingFault::AllFull | LastingFault::AllFullAndRestarted => true,
            LastingFault::Full
            | LastingFault::Off
            | LastingFault::Stopped
            | LastingFault::CutOff
            | LastingFault::OneWayCut => false,
        };
        if is_blocked_by_space && self.agreement.may_stay_full() {
            return Ok(());
        }
        let slot = usize::try_from(random.below(self.nodes.len() as u64)).unwrap_or(0);
        self.trace
            .note(self.now_ns, &format!("node {slot} stays broken: {fault:?}"));
        self.inject_lasting(slot, fault);
        self.degraded = vec![slot];
        if let LastingFault::OneWayCut = fault {
            // `inject_lasting` has cut the link from the first other node, which is node 1 if `slot` is 0, and else
            // node 0. If one of the two nodes leads, the other never catches up. So wait for neither.
            self.degraded.push(usize::from(slot == 0));
        }
        let served = self.require_progress();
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
