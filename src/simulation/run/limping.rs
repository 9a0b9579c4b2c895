//! The phase between the faults and the healed world. Everything works except for one node that stays broken, or for
//! disks that are all full. Clients must be served all the same.

use crate::disk::fault::{Fate, Loss};
use crate::network::Place;
use crate::world::world::{Repair, World};
use margay_types::{Random, Rules};

/// Longer than any run takes: these repairs are made only when the world is healed.
const NEVER_NS: u64 = u64::MAX / 4;

/// What stays broken.
#[derive(Clone, Copy, Debug)]
enum Ailment {
    /// Its machine is off.
    Off,
    /// The process of the node is stopped, but its kernel still accepts connections.
    Stopped,
    /// Its disk is full.
    Full,
    /// No other node can reach it, but clients can.
    CutOff,
    /// It receives nothing from one other node, but that node receives from it.
    HalfDeaf,
    /// The disks of all nodes are full.
    AllFull,
    /// The disks of all nodes are full, and all nodes restart.
    AllFullAndDark,
}

const AILMENTS: [Ailment; 7] = [
    Ailment::Off,
    Ailment::Stopped,
    Ailment::Full,
    Ailment::CutOff,
    Ailment::HalfDeaf,
    Ailment::AllFull,
    Ailment::AllFullAndDark,
];

impl World {
    /// Runs this phase in half of the worlds that have a node to spare. Heals the world except for one fault, lets all
    /// work under way end, and requires every group to take a command.
    ///
    /// # Errors
    /// A promise that is broken, or work that waits for the broken node.
    pub fn limp(&mut self, seed: u64) -> Result<(), String> {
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
        let ailment = *random.pick(&AILMENTS);
        let is_full = match ailment {
            Ailment::AllFull | Ailment::AllFullAndDark => true,
            // Under the first rules, a leader does not give up its role to a member that has room.
            Ailment::Full => self.rulebook.at_last() == Rules::FIRST,
            Ailment::Off | Ailment::Stopped | Ailment::CutOff | Ailment::HalfDeaf => false,
        };
        if is_full && self.agreement.may_stay_full() {
            return Ok(());
        }
        let place = usize::try_from(random.below(self.nodes.len() as u64)).unwrap_or(0);
        self.trace.note(
            self.now_ns,
            &format!("node {place} stays broken: {ailment:?}"),
        );
        self.afflict(place, ailment);
        self.limping = vec![place];
        if let Ailment::HalfDeaf = ailment {
            // The two nodes have no working connection. If one of them leads, the other never catches up, so the run
            // waits for neither.
            self.limping.push(usize::from(place == 0));
        }
        let served = self.serve_all();
        self.limping.clear();
        served
    }

    fn fill(&mut self, place: Place) {
        self.nodes[place].is_disk_full = true;
        self.nodes[place].disk.set_capacity_bytes(0);
        self.repair_after(NEVER_NS, Repair::Room(place));
    }

    fn afflict(&mut self, place: Place, ailment: Ailment) {
        let others: Vec<Place> = (0..self.nodes.len()).filter(|it| *it != place).collect();
        match ailment {
            Ailment::Off => {
                self.crash(place, &Loss::All(Fate::Kept));
                self.repair_after(NEVER_NS, Repair::Start(place));
            }
            Ailment::Stopped => self.nodes[place].paused_until_ns = NEVER_NS,
            Ailment::Full => self.fill(place),
            Ailment::AllFull => (0..self.nodes.len()).for_each(|place| self.fill(place)),
            Ailment::AllFullAndDark => {
                for place in 0..self.nodes.len() {
                    self.fill(place);
                    self.crash(place, &Loss::All(Fate::Kept));
                    self.repair_after(0, Repair::Start(place));
                }
            }
            Ailment::CutOff => {
                for other in others {
                    self.network.cut(place, other);
                    self.network.cut(other, place);
                }
            }
            Ailment::HalfDeaf => {
                for other in others.into_iter().take(1) {
                    self.network.cut(other, place);
                }
            }
        }
    }
}
