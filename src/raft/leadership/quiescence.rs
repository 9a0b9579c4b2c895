//! Decides when an idle group may become *quiescent*, which means that it stops sending heartbeats.
//!
//! Heartbeats for thousands of idle groups would waste CPU time and network capacity. Instead, the threads that run the
//! replicas (the *shards*) exchange *shard heartbeats*. One such message covers all quiescent groups that two shards
//! have in common. The shard sends these messages, and this file supplies the conditions:
//!
//! * The leader may become quiescent only when all members have the whole log and have responded to its latest
//!   heartbeat or append. The followers are then notified.
//! * A follower may become quiescent only if the notification is from its current leader. Its log must also end at the
//!   same entry as the leader's, and be fully committed.
//! * The shard ends quiescence, for example when the group has work or shard heartbeats stop arriving. The replica then
//!   continues as if the last shard heartbeat had been a message from the other members.
//!
//! A *passive* member is a learner that is meant to stay a non-voter. If it is unresponsive, the group may become
//! quiescent without it.
//!
//! Safety does not depend on these conditions. A replica that is quiescent by mistake only notices changes late, as if
//! a message had been delayed.

use crate::interface::message::Round;
use crate::replica::Replica;
use crate::state::progress::{Progress, ReplicationMode};
use crate::state::role::RoleState;
use margay_types::{Index, ReplicaNumber, Term};

impl Replica {
    /// Returns whether this replica is the leader of an idle group that may stop its heartbeats. The log must be fully
    /// replicated and committed. No read, leadership transfer or disk write may be pending.
    ///
    /// The leader must also have saved its record of what each member has acknowledged, which serves to detect disk
    /// rollbacks. `has_unsaved_memory` refers to this record, not to RAM.
    #[must_use]
    pub fn can_quiesce(&self) -> bool {
        let RoleState::Leader(leader) = &self.role else {
            return false;
        };
        let last = self.log.last_index();
        let is_caught_up = |member: &Progress| {
            member.mode() == ReplicationMode::Replicate
                && member.is_idle()
                && member.match_index() == last
                && member.echoed_round() == leader.round
                && !member.is_fenced()
        };
        let mut members = leader.members.iter();
        self.is_fully_replicated_at(last)
            && leader.round > Round(0)
            && leader.reads.is_empty()
            && leader.transfer.is_none()
            && members.all(|(number, it)| is_caught_up(it) || self.is_absent_passive(*number))
            && !self.has_unsaved_memory()
    }

    /// Returns whether `member` is a passive member that has not responded to this leader for the minimum election
    /// timeout. The group may stop its heartbeats without regard to such a member.
    #[must_use]
    pub fn is_absent_passive(&self, member: ReplicaNumber) -> bool {
        let RoleState::Leader(leader) = &self.role else {
            return false;
        };
        let timeout_ticks = self.options.election_ticks_min.number();
        let progress = leader.progress(member);
        progress.is_some_and(|it| is_absent(it, timeout_ticks))
    }

    /// Returns whether this follower can do without heartbeats, after `leader` has announced that the group is idle in
    /// `term` and that the log ends at `last`. The follower must agree with the announcement, must not have lost data,
    /// and must have no pending work such as a forwarded read or a request for a snapshot.
    #[must_use]
    pub fn can_quiesce_as_follower(&self, leader: ReplicaNumber, term: Term, last: Index) -> bool {
        let RoleState::Follower(follower) = &self.role else {
            return false;
        };
        follower.leader == Some(leader)
            && term == self.hard_state.term
            && follower.forwarded_reads.longest_wait_ticks().is_none()
            && !self.wants_checkpoint
            && self.is_intact()
            && self.is_fully_replicated_at(last)
            && !self.has_unsaved_memory()
    }

    /// Returns whether all of these hold:
    /// * The log ends at `last`, and is fully committed.
    /// * `stable_index` has reached `last`. This is the index up to which all members except the passive ones have
    ///   reported the log as durable.
    /// * No local write is pending.
    fn is_fully_replicated_at(&self, last: Index) -> bool {
        let ends = [self.log.last_index(), self.commit_index, self.stable_index];
        ends == [last; 3] && !self.durability.has_pending_writes() && self.is_hard_state_durable()
    }

    /// Counts ticks that passed while the group was quiescent. They advance no timeout, but are added to the time since
    /// startup. A replica needs that time, because it does not vote shortly after startup.
    pub fn count_quiescent_ticks(&mut self, ticks: u32) {
        self.age_ticks = self.age_ticks.saturating_add(ticks);
    }

    /// Resumes normal timing after the group was quiescent. The replica resets its timers as if it had just heard from
    /// the other members. The caller must then advance the replica by the ticks since the last shard heartbeat.
    pub fn on_quiescence_ended(&mut self) {
        self.since_leader_ticks = 0;
        match &mut self.role {
            RoleState::Leader(leader) => {
                leader.ticks_since_round = 0;
                let timeout_ticks = self.options.election_ticks_min.number();
                let members = leader.members.iter_mut().map(|(_, member)| member);
                members
                    .filter(|member| !is_absent(member, timeout_ticks))
                    .for_each(Progress::on_quiescence_ended);
            }
            RoleState::Follower(_) => self.election_ticks = 0,
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => {}
        }
    }
}

/// Returns whether `member` is passive, and has been silent for at least `timeout_ticks`.
fn is_absent(member: &Progress, timeout_ticks: u32) -> bool {
    member.is_passive && member.silent_ticks() >= timeout_ticks
}
