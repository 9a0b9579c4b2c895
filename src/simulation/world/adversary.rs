//! An *adversary* that makes a follower replace a log entry with an entry of a lower term. The sequence of leaders that
//! causes this is called a *succession*.
//!
//! Random faults rarely produce such a sequence. The adversary therefore watches the replicas of a group on five nodes,
//! and acts at the right moments:
//!
//! 1. It isolates the first leader while that leader has an entry A that no other replica has.
//! 2. When a second leader is elected, it lets that leader reach only one follower.
//! 3. When the follower has an entry B from the second leader, it isolates the second leader and reconnects the first.
//! 4. When the first leader has replaced B with A on the follower, it crashes the follower, either at once or after A
//!    is durable.
//!
//! `faults::succession` defines the stages, and has an example.

use crate::disk::fault::{CrashLoss, CrashOutcome};
use crate::faults::succession::{Participants, Succession, SuccessionStage};
use crate::network::NetworkSlot;
use crate::world::world::World;
use margay_engine::shard::ReplicaView;
use margay_types::{GroupId, Index, Term};

const MS: u64 = 1_000_000;
/// How long the adversary waits to reach its next stage before it gives up.
const TIMEOUT_NS: u64 = 4_000 * MS;
/// How many members the group must have.
const MEMBER_COUNT: usize = 5;

impl World {
    /// Starts the adversary, unless it is active already.
    pub fn begin_succession(&mut self) {
        let until_ns = self.now_ns + TIMEOUT_NS;
        self.succession.get_or_insert(Succession {
            stage: SuccessionStage::Waits,
            until_ns,
            cuts: Vec::new(),
        });
    }

    /// Moves the adversary to its next stage if the condition for that stage holds. Called after each step of the
    /// world.
    pub(crate) fn advance_succession(&mut self) {
        let Some(succession) = &self.succession else {
            return;
        };
        let next = match succession.stage {
            SuccessionStage::Waits => self
                .find_participants()
                .map(|participants| self.isolate_first_leader(participants)),
            SuccessionStage::Alone(participants) => self
                .leader_after(participants.group, participants.term)
                .map(|second| self.restrict_second_leader(participants, second)),
            SuccessionStage::SecondLeaderElected(participants, second) => {
                self.reconnect_first_leader(participants, second)
            }
            SuccessionStage::FirstLeaderReconnected(participants, index, term) => {
                let replica = self.replica(participants.follower, participants.group);
                let current_term = replica.and_then(|view| view.replica.term_at(index));
                let is_replaced = current_term.is_some_and(|current_term| current_term < term);
                match is_replaced {
                    true => self.on_entry_replaced(participants, index),
                    false => None,
                }
            }
            SuccessionStage::EntryReplaced(participants, index) => {
                let replica = self.replica(participants.follower, participants.group);
                let is_durable = replica.is_some_and(|it| it.replica.durable_index() >= index);
                match is_durable {
                    true => {
                        self.kill_follower(participants, &CrashLoss::All(CrashOutcome::Readable))
                    }
                    false => None,
                }
            }
        };
        let until_ns = self.now_ns + TIMEOUT_NS;
        match (&mut self.succession, next) {
            (Some(succession), Some(stage)) => {
                self.trace.note(self.now_ns, &format!("{stage:?}"));
                succession.stage = stage;
                succession.until_ns = until_ns;
            }
            (Some(succession), None) if succession.until_ns <= self.now_ns => self.end_succession(),
            (Some(_) | None, _) => {}
        }
    }

    /// Stops the adversary, and restores the network paths that it has cut.
    pub(crate) fn end_succession(&mut self) {
        self.heal_succession_cuts();
        self.succession = None;
        self.trace.note(self.now_ns, "the succession ends");
    }

    /// Finds a group on five running nodes whose leader has more entries than any other replica.
    fn find_participants(&self) -> Option<Participants> {
        let is_running = |slot: NetworkSlot| {
            let node = &self.nodes[slot];
            node.is_listening() && node.paused_until_ns <= self.now_ns
        };
        if self.nodes.len() != MEMBER_COUNT || !(0..MEMBER_COUNT).all(is_running) {
            return None;
        }
        let mut groups = self.nodes[0].replicas().map(|view| view.group);
        groups.find_map(|group| {
            let replicas: Vec<ReplicaView<'_>> = (0..MEMBER_COUNT)
                .filter_map(|slot| self.replica(slot, group))
                .collect();
            let first = replicas.iter().position(|it| it.replica.is_leader())?;
            let last = replicas[first].replica.last_index();
            let mut others = (0..replicas.len()).filter(|at| *at != first);
            let is_ahead = others.all(|at| replicas[at].replica.last_index() < last);
            (replicas.len() == MEMBER_COUNT && is_ahead).then_some(Participants {
                group,
                first,
                follower: (first + 1) % MEMBER_COUNT,
                term: replicas[first].replica.term(),
            })
        })
    }

    /// Isolates the first leader (step 1 of the module header).
    fn isolate_first_leader(&mut self, participants: Participants) -> SuccessionStage {
        self.cut_between(participants.first, |_| true);
        SuccessionStage::Alone(participants)
    }

    /// Returns the node that leads the group in a term after `term`, if there is one.
    fn leader_after(&self, group: GroupId, term: Term) -> Option<NetworkSlot> {
        (0..self.nodes.len()).find(|slot| {
            let view = self.replica(*slot, group);
            view.is_some_and(|it| it.replica.is_leader() && it.replica.term() > term)
        })
    }

    /// Leaves the second leader connected only to the follower. If the planned follower was itself elected, another
    /// node becomes the follower.
    fn restrict_second_leader(
        &mut self,
        mut participants: Participants,
        second: NetworkSlot,
    ) -> SuccessionStage {
        let mut others =
            (0..MEMBER_COUNT).filter(|other| ![participants.first, second].contains(other));
        if participants.follower == second {
            participants.follower = others.next().expect("there are five");
        }
        self.cut_between(second, |other| other != participants.follower);
        SuccessionStage::SecondLeaderElected(participants, second)
    }

    /// Performs step 3 of the module header: isolates the second leader, and reconnects the first. Returns `None` and
    /// does nothing while the follower has no entry of the second leader.
    fn reconnect_first_leader(
        &mut self,
        participants: Participants,
        second: NetworkSlot,
    ) -> Option<SuccessionStage> {
        let last = self
            .replica(participants.follower, participants.group)?
            .replica
            .last_position();
        if last.term <= participants.term {
            return None;
        }
        self.heal_succession_cuts();
        self.cut_between(second, |_| true);
        Some(SuccessionStage::FirstLeaderReconnected(
            participants,
            last.index,
            last.term,
        ))
    }

    /// Performs step 4 of the module header. It either crashes the follower at once, or returns the stage that waits
    /// for the entry to be durable.
    fn on_entry_replaced(
        &mut self,
        participants: Participants,
        index: Index,
    ) -> Option<SuccessionStage> {
        self.fall_count += 1;
        let (group, follower) = (participants.group, participants.follower);
        let text = format!("the term at {index} of group {group} falls on node {follower}");
        self.trace.note(self.now_ns, &text);
        if self.random.chance(1, 2) {
            self.heal_succession_cuts();
            return Some(SuccessionStage::EntryReplaced(participants, index));
        }
        let loss = CrashLoss::Drawn(self.random.next_number());
        self.kill_follower(participants, &loss)
    }

    /// Stops the adversary, and crashes the follower. Always returns `None`, because no stage follows.
    fn kill_follower(
        &mut self,
        participants: Participants,
        loss: &CrashLoss,
    ) -> Option<SuccessionStage> {
        self.end_succession();
        self.crash_and_restart(participants.follower, loss, 20 * MS);
        None
    }

    /// Cuts the network paths, in both directions, between the node in `slot` and each other node that `is_cut`
    /// selects.
    fn cut_between(&mut self, slot: NetworkSlot, is_cut: impl Fn(NetworkSlot) -> bool) {
        let Some(succession) = &mut self.succession else {
            return;
        };
        let others = (0..self.nodes.len()).filter(|other| *other != slot && is_cut(*other));
        for path in others.flat_map(|other| [(slot, other), (other, slot)]) {
            self.network.cut(path.0, path.1);
            succession.cuts.push(path);
        }
    }

    fn heal_succession_cuts(&mut self) {
        if let Some(succession) = &mut self.succession {
            for (from, to) in succession.cuts.drain(..) {
                self.network.heal(from, to);
            }
        }
    }
}
