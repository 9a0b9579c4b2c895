//! Older copies of disks that are put back: whoever forgot something learns that from the others, and then faults go
//! on.

use super::world::World;
use margay_raft::{Configuration, Standing};
use margay_types::ReplicaNumber;

/// So likely is a copy of some disk to be made in a tick, in thousandths.
const COPIES: u64 = 20;
/// Ticks in which everything that was promised is written down, and in which questions are answered.
const PATIENCE_TICKS: u64 = 200;

impl World {
    /// Sometimes copies a disk.
    pub(super) fn copy_a_disk(&mut self) {
        let numbers = self.numbers();
        if self.cluster.heals
            && self.random.chance(COPIES)
            && let Some(number) = self.random.pick(&numbers)
            && can_do_without(number, self.cluster.members[&number].configuration())
        {
            let copy = self.cluster.members[&number].copy();
            self.copies.insert(number, copy);
        }
    }

    /// Puts a copy back while all others work. They tell the replica what it forgot; then everything may fail again.
    pub(super) fn forget_something(&mut self) {
        let copied: Vec<ReplicaNumber> = self.copies.keys().copied().collect();
        let Some(number) = self.random.pick(&copied) else {
            return;
        };
        if !self.lasting.is_empty() || !self.does_majority_remember_without(number) {
            return;
        }
        for _ in 0..PATIENCE_TICKS {
            self.step();
        }
        let copy = self.copies.remove(&number).expect("it was picked of these");
        self.cluster.crash(number, 0);
        let member = self.cluster.members.get_mut(&number);
        member.expect("copies are of members").put_back(copy);
        self.cluster.start(number);
        self.note(format!("the disk of n{number} went back in time"));
        for _ in 0..PATIENCE_TICKS {
            self.step();
            let core = self.cluster.core(number);
            if core.standing() != Standing::Intact || core.is_recall_complete() {
                break;
            }
        }
        if self.cluster.core(number).standing() == Standing::Fenced {
            self.tally.fences += 1;
        } else if let Some(member) = self.cluster.members.get_mut(&number) {
            member.went_back = false;
        }
        self.break_again();
    }

    fn does_majority_remember_without(&self, number: ReplicaNumber) -> bool {
        self.agreed_leader()
            .is_some_and(|leader| can_do_without(number, self.cluster.core(leader).configuration()))
    }

    /// Another time of faults, after which everything works again.
    fn break_again(&mut self) {
        self.swarm = self.swarm_of_faults.clone();
        // A group must not be left to voters that forgot, and a leader may not know yet who did.
        self.swarm.changes = 0;
        for _ in 0..self.random.between(20, 400) {
            self.step();
        }
        self.heal_all();
        let healed_at = self.now;
        while self.agreed_leader().is_none() {
            self.step_healed(healed_at);
        }
        let standings = self.cluster.members.values();
        let standings = standings.map(|member| member.core().standing());
        assert!(
            standings.into_iter().all(|it| it != Standing::Split),
            "a majority remembers, and still a group stops"
        );
    }
}

/// Do the other voters have every committed entry, and can they readmit this one?
fn can_do_without(number: ReplicaNumber, configuration: &Configuration) -> bool {
    let voters = &configuration.voters;
    let others = voters.iter().filter(|voter| voter.number != number);
    let is_one_of_two = voters.len() == 2 && configuration.is_voter(number);
    (is_one_of_two || others.count() * 2 > voters.len()) && !configuration.is_joint()
}
