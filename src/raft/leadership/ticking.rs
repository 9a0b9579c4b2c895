//! Counts time in ticks, and fires a replica's timeouts.
//!
//! Almost all ticks only increment counters. A caller with thousands of groups should not have to visit each group on
//! every tick. So `ticks_until_due` reports when the replica next has something to do, and `advance` counts several
//! ticks at once. For example, if `ticks_until_due` returns 6, the caller can skip the replica for five ticks, and call
//! `advance(6)` on the sixth.
//!
//! An *input* is any other event that the caller passes in, such as a message or a completed write.
//!
//! Invariants:
//! * For any `n`, `advance(n)` has the same result as `n` calls of `tick`.
//! * The deadline that `ticks_until_due` reports does not move earlier just because time passes. An input may move it
//!   in either direction.

use crate::interface::effects::Effect;
use crate::interface::options::Options;
use crate::replica::Replica;
use crate::state::quorum;
use crate::state::role::{Leader, RoleState};
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::{ReplicaNumber, Ticks};

impl Replica {
    /// Advances the replica's time by one tick, and fires any timeouts that expire.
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

    /// Advances the replica's time by several ticks. This is equivalent to calling `tick` that many times, but cheaper.
    pub fn advance(&mut self, ticks: u32, effects: &mut Vec<Effect>) {
        let mut left = ticks;
        while left > 0 {
            let idle_ticks = left.min(self.ticks_until_due() - 1);
            if idle_ticks > 0 {
                self.count_ticks(idle_ticks);
                left -= idle_ticks;
            }
            if left > 0 {
                self.tick(effects);
                left -= 1;
            }
        }
    }

    /// Returns the number of ticks until a timeout may fire, assuming that no input arrives before then. 1 means the
    /// next tick. All earlier ticks only increment counters.
    #[must_use]
    pub fn ticks_until_due(&self) -> u32 {
        let due = match &self.role {
            RoleState::Leader(leader) => self.leader_due_ticks(leader),
            RoleState::Follower(follower) => {
                let timeout_ticks = self.options.election_ticks_max.number();
                let oldest = follower.forwarded_reads.longest_wait_ticks();
                let reads = oldest.map(|waited| timeout_ticks.saturating_sub(waited));
                self.election_due_ticks().min(reads.unwrap_or(u32::MAX))
            }
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => self.election_due_ticks(),
        };
        due.max(1)
    }

    /// Returns whether ordinary inputs cannot bring forward the deadline that `ticks_until_due` reports. An input is
    /// not ordinary if it changes the role or the members, or starts an operation such as a read or a transfer.
    ///
    /// The result is normally `true` while the group has a leader. The leader's messages only postpone a follower's
    /// election timeout, and responses only postpone the leader's loss of its quorum.
    #[must_use]
    pub fn inputs_only_postpone_due(&self) -> bool {
        match &self.role {
            // A fenced member (one that has lost data) does not count towards the quorum. So the response that reported
            // the loss may have brought the deadline forward.
            RoleState::Leader(leader) => leader.members.iter().all(|(_, it)| !it.is_fenced()),
            RoleState::Follower(follower) => follower.leader.is_some() && !self.is_sole_voter,
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => false,
        }
    }

    /// Replaces the replica's options, for example to change its timeouts. Pass in all elapsed ticks first. Afterwards,
    /// `ticks_until_due` may report an earlier deadline.
    pub fn set_options(&mut self, options: Arc<Options>) {
        let restarts_timer = options.election_ticks_min != self.options.election_ticks_min;
        self.options = options;
        if restarts_timer {
            self.restart_election_timer();
        }
    }

    /// Returns the minimum election timeout.
    #[must_use]
    pub fn election_timeout(&self) -> Ticks {
        self.options.election_ticks_min
    }

    /// Adds `ticks` to all of the replica's timers, without emitting any effects.
    fn count_ticks(&mut self, ticks: u32) {
        debug_assert!(
            ticks <= self.ticks_until_due(),
            "{ticks} ticks are counted at once, and {} is due",
            self.ticks_until_due()
        );
        self.age_ticks = self.age_ticks.saturating_add(ticks);
        if let Some(left) = &mut self.listen_left_ticks {
            *left = left.saturating_sub(ticks);
        }
        self.since_leader_ticks = self.since_leader_ticks.saturating_add(ticks);
        self.memory.since_write_ticks = self.memory.since_write_ticks.saturating_add(ticks);
        self.durability.count_ticks(ticks);
        match &mut self.role {
            RoleState::Leader(leader) => {
                let repeat_ticks = self.options.round_trip_ticks();
                for (_, progress) in &mut leader.members {
                    progress.count_ticks(ticks, repeat_ticks);
                }
                leader.ticks_since_round = leader.ticks_since_round.saturating_add(ticks);
                leader.append_rounds_left_ticks =
                    leader.append_rounds_left_ticks.saturating_sub(ticks);
                leader.transfer = leader
                    .transfer
                    .and_then(|transfer| transfer.count_down(ticks));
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

    /// Fires the leader's timeouts after a tick has been counted.
    fn on_leader_tick(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Leader(leader) = &self.role else {
            return;
        };
        debug_assert!(
            self.is_hard_state_durable(),
            "a leader's term is not durable"
        );
        let is_heartbeat_due = leader.ticks_since_round >= self.options.heartbeat_ticks.number();
        if self.ticks_to_quorum_loss(leader) == 0 {
            return self.become_follower(self.hard_state.term, effects);
        }
        if self.is_disk_stalled() {
            return self.hand_over(effects);
        }
        if is_heartbeat_due {
            self.send_heartbeats(effects);
        }
    }

    /// Fires the timeouts of a follower, pre-candidate or candidate after a tick has been counted.
    fn on_non_leader_tick(&mut self, effects: &mut Vec<Effect>) {
        assert!(!self.is_leader(), "a leader waits for a leader");
        self.expire_forwarded_reads(effects);
        let alone = self.is_sole_voter();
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

    /// Returns the ticks until the leader's next deadline: a heartbeat, the loss of its quorum, the timeout for its own
    /// disk, or the end of a leadership transfer.
    fn leader_due_ticks(&self, leader: &Leader) -> u32 {
        let repeat_ticks = self.options.heartbeat_ticks.number();
        let heartbeat = repeat_ticks.saturating_sub(leader.ticks_since_round);
        let disk = if self.durability.has_pending_writes() {
            let stalled_ticks = self.durability.stalled_ticks();
            self.stall_limit_ticks().saturating_sub(stalled_ticks)
        } else {
            u32::MAX
        };
        let transfer = leader.transfer.as_ref();
        let transfer = transfer.map_or(u32::MAX, |transfer| transfer.left_ticks);
        heartbeat
            .min(self.ticks_to_quorum_loss(leader))
            .min(disk)
            .min(transfer)
    }

    /// Returns the ticks until the election timeout expires. Returns 1 if this replica is the only voter and can start
    /// a campaign, because it need not wait for the timeout. A listening sole voter is also due when that period ends.
    fn election_due_ticks(&self) -> u32 {
        let waits_for_own_vote = matches!(self.role, RoleState::Candidate(_));
        if self.is_sole_voter() && !waits_for_own_vote && self.can_campaign() {
            return 1;
        }
        let listen_ticks = self.listen_left_ticks.filter(|left| *left > 0);
        self.election_timeout_ticks
            .saturating_sub(self.election_ticks)
            .min(listen_ticks.unwrap_or(u32::MAX))
    }

    /// Returns whether the term or the vote is still being written while no leader is known. The election continues
    /// once the write is durable.
    fn waits_for_disk(&self) -> bool {
        self.leader().is_none() && !self.is_hard_state_durable()
    }

    /// Returns the ticks until the leader must step down for lack of a quorum, assuming that no more responses arrive.
    /// 0 means now. The result is exact if it is less than one heartbeat interval, and otherwise only a lower bound.
    ///
    /// A member that is not fenced counts towards the quorum for one minimum election timeout after it last responded
    /// to a new round of heartbeats or appends. Requests from the member do not extend that time, because they do not
    /// show that the leader's own messages are arriving.
    fn ticks_to_quorum_loss(&self, leader: &Leader) -> u32 {
        let timeout_ticks = self.options.election_ticks_min.number();
        let member_timeouts = leader.members.iter();
        let member_timeouts =
            member_timeouts.map(|(_, member)| member.ticks_until_timeout(timeout_ticks));
        let earliest = member_timeouts.min().unwrap_or(u32::MAX);
        if earliest >= self.options.heartbeat_ticks.number() {
            // No member times out before the next heartbeat, so there is no need to compute the quorum.
            return earliest;
        }
        let left_ticks = |number: ReplicaNumber| match leader.progress(number) {
            // The leader of two voters must stay until it has readmitted the other (see `two_voters`).
            Some(member) if self.is_only_other_voter(number) => {
                u64::from(timeout_ticks.saturating_sub(member.silent_ticks()))
            }
            Some(member) => u64::from(member.ticks_until_timeout(timeout_ticks)),
            None => u64::from(u32::MAX),
        };
        let left_ticks = quorum::reached(self.configuration(), left_ticks);
        let left_ticks = u32::try_from(left_ticks).unwrap_or(u32::MAX);
        assert!(
            left_ticks >= earliest,
            "a quorum is lost in {left_ticks}, and nobody in {earliest}"
        );
        left_ticks
    }
}

#[cfg(test)]
#[path = "ticking_tests.rs"]
mod tests;
