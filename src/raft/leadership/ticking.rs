//! Time, measured in ticks.
//!
//! Almost all ticks only increment counters. A host with thousands of groups should not visit each of them a hundred
//! times a second for that. So a replica says in how many ticks it has something to do, and can count several ticks at
//! once:
//!
//! ```text
//!   ticks      1  2  3  4  5  6  7  8
//!              c  c  c  c  c  !              ticks_until_due() = 6
//!              └── advance(5) ──┘            the same as five times `tick`: nothing but counters moved
//!                             └─ advance(1)  the sixth acts
//! ```
//!
//! Invariants:
//! * `advance(n)` is `tick` n times, whatever n is.
//! * Between two inputs `ticks_until_due` only falls, by one per tick. An input may move it either way, but only
//!   forward while `inputs_only_postpone_due` says so.

use crate::interface::effects::Effect;
use crate::interface::options::Options;
use crate::replica::Replica;
use crate::state::quorum;
use crate::state::role::{Leader, RoleState};
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::{ReplicaNumber, Ticks};

impl Replica {
    /// One tick of the shard's clock passed.
    pub fn tick(&mut self, effects: &mut Vec<Effect>) {
        self.count_ticks(1);
        match self.role {
            RoleState::Leader(_) => self.on_leader_tick(effects),
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                self.on_non_leader_tick(effects);
            }
        }
        self.finish_input(effects);
    }

    /// Counts the ticks since the last input. This is equal to as many calls of `tick`, but cheaper.
    pub fn advance(&mut self, ticks: u32, effects: &mut Vec<Effect>) {
        let mut left = ticks;
        while left > 0 {
            let quiet = left.min(self.ticks_until_due() - 1);
            if quiet > 0 {
                self.count_ticks(quiet);
                left -= quiet;
            }
            if left > 0 {
                self.tick(effects);
                left -= 1;
            }
        }
    }

    /// The number of ticks until one may do more than count, if there is no input before: 1 means the next tick.
    #[must_use]
    pub fn ticks_until_due(&self) -> u32 {
        let due = match &self.role {
            RoleState::Leader(leader) => self.leader_due(leader),
            RoleState::Follower(follower) => {
                let timeout_ticks = self.options.election_ticks_max.number();
                let oldest = follower.forwarded_reads.oldest_ticks();
                let reads = oldest.map(|waited| timeout_ticks.saturating_sub(waited));
                self.election_due().min(reads.unwrap_or(u32::MAX))
            }
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => self.election_due(),
        };
        due.max(1)
    }

    /// Does every input, but for one that changes the role or the members or asks for something, leave what is due
    /// where it is, or put it off? So it is while somebody leads: word of a leader puts off an election, and answers
    /// put off the loss of the quorum.
    #[must_use]
    pub fn inputs_only_postpone_due(&self) -> bool {
        match &self.role {
            // A member that says that it is fenced stops counting for the quorum at once.
            RoleState::Leader(leader) => leader.members.iter().all(|(_, it)| !it.is_fenced()),
            RoleState::Follower(follower) => follower.leader.is_some() && !self.alone,
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => false,
        }
    }

    /// Goes on with other timeouts. Ticks that have passed must be counted first, and it may be due earlier afterwards.
    pub fn set_options(&mut self, options: Arc<Options>) {
        let restarts_timer = options.election_ticks_min != self.options.election_ticks_min;
        self.options = options;
        if restarts_timer {
            self.restart_election_timer();
        }
    }

    /// The shortest election timeout.
    #[must_use]
    pub fn election_timeout(&self) -> Ticks {
        self.options.election_ticks_min
    }

    /// Everything that counts ticks, and nothing else.
    fn count_ticks(&mut self, ticks: u32) {
        debug_assert!(
            ticks <= self.ticks_until_due(),
            "{ticks} ticks are counted at once, and {} is due",
            self.ticks_until_due()
        );
        self.age_ticks = self.age_ticks.saturating_add(ticks);
        self.since_leader_ticks = self.since_leader_ticks.saturating_add(ticks);
        self.memory.since_write_ticks = self.memory.since_write_ticks.saturating_add(ticks);
        self.durability.count_ticks(ticks);
        match &mut self.role {
            RoleState::Leader(leader) => {
                let repeat_ticks = self.options.round_trip_ticks();
                for (_, progress) in &mut leader.members {
                    progress.count_ticks(ticks, repeat_ticks);
                }
                leader.heartbeat_ticks = leader.heartbeat_ticks.saturating_add(ticks);
                leader.append_rounds_ticks = leader.append_rounds_ticks.saturating_sub(ticks);
                leader.transfer = leader.transfer.and_then(|transfer| transfer.after(ticks));
            }
            RoleState::Follower(follower) => {
                follower.forwarded_reads.count_ticks(ticks);
                self.election_ticks = self.election_ticks.saturating_add(ticks);
            }
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                self.election_ticks = self.election_ticks.saturating_add(ticks);
            }
        }
    }

    /// A tick of a leader was counted.
    fn on_leader_tick(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &self.role else {
            return;
        };
        debug_assert!(
            self.is_hard_state_durable(),
            "a leader's term is not durable"
        );
        let is_heartbeat_due = leader.heartbeat_ticks >= self.options.heartbeat_ticks.number();
        if self.quorum_ticks(leader) == 0 {
            return self.become_follower(self.hard_state.term, effects);
        }
        if self.is_disk_stalled() {
            return self.hand_over(effects);
        }
        if is_heartbeat_due {
            self.send_heartbeats(effects);
        }
    }

    /// A tick of a replica that does not lead was counted.
    fn on_non_leader_tick(&mut self, effects: &mut Vec<Effect>) {
        assert!(!self.is_leader(), "a leader waits for a leader");
        self.expire_forwarded_reads(effects);
        let alone = self.is_alone();
        let waits_for_own_vote = matches!(self.role, RoleState::Candidate(_));
        if alone && !waits_for_own_vote && self.can_campaign() {
            self.become_pre_candidate(effects);
            return;
        }
        if self.election_ticks < self.election_timeout_ticks || self.waits_for_disk() {
            return;
        }
        if self.can_campaign() && self.is_hard_state_durable() && !self.defers_campaign() {
            self.become_pre_candidate(effects);
        } else if self.leader().is_some() {
            self.become_follower(self.hard_state.term, effects);
            self.restart_election_timer();
        } else {
            self.restart_election_timer();
        }
    }

    /// A heartbeat, the loss of the quorum, the patience with the own disk, the end of a transfer.
    fn leader_due(&self, leader: &Leader) -> u32 {
        let repeat_ticks = self.options.heartbeat_ticks.number();
        let heartbeat = repeat_ticks.saturating_sub(leader.heartbeat_ticks);
        let disk = if self.durability.is_waiting() {
            let stalled_ticks = self.durability.stalled_ticks();
            self.stall_ticks().saturating_sub(stalled_ticks)
        } else {
            u32::MAX
        };
        let transfer = leader.transfer.as_ref();
        let transfer = transfer.map_or(u32::MAX, |transfer| transfer.left_ticks);
        heartbeat
            .min(self.quorum_ticks(leader))
            .min(disk)
            .min(transfer)
    }

    /// An election, or the end of the patience with a leader.
    fn election_due(&self) -> u32 {
        let waits_for_own_vote = matches!(self.role, RoleState::Candidate(_));
        if self.is_alone() && !waits_for_own_vote && self.can_campaign() {
            return 1;
        }
        self.election_timeout_ticks
            .saturating_sub(self.election_ticks)
    }

    /// Is the term or the vote still being written, while no leader is known? The election continues when it is
    /// durable.
    fn waits_for_disk(&self) -> bool {
        self.leader().is_none() && !self.is_hard_state_durable()
    }

    /// In how many ticks a leader gives up for want of a quorum, if nobody answers until then; 0 when it must now, and
    /// a lower bound when that is further away than a heartbeat. It waits for an election timeout, and only answers
    /// count: a leader that hears questions but no answers is not heard itself.
    fn quorum_ticks(&self, leader: &Leader) -> u32 {
        let timeout_ticks = self.options.election_ticks_min.number();
        let all = leader.members.iter();
        let all = all.map(|(_, member)| member.ticks_until_timeout(timeout_ticks));
        let first = all.min().unwrap_or(u32::MAX);
        if first >= self.options.heartbeat_ticks.number() {
            // Nobody is missed: no need to count.
            return first;
        }
        let left_ticks = |number: ReplicaNumber| match leader.progress(number) {
            Some(member) => u64::from(member.ticks_until_timeout(timeout_ticks)),
            None => u64::from(u32::MAX),
        };
        let left_ticks = quorum::reached(self.configuration(), left_ticks);
        let left_ticks = u32::try_from(left_ticks).unwrap_or(u32::MAX);
        assert!(
            left_ticks >= first,
            "a quorum is lost in {left_ticks}, and nobody in {first}"
        );
        left_ticks
    }
}

#[cfg(test)]
#[path = "ticking_tests.rs"]
mod tests;
