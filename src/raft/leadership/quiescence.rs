//! Groups at rest. They have nothing to send, so one message between two hosts replaces the heartbeats of all of them.
//!
//! ```text
//!   leader     everybody has everything and knows it ──> rests, and tells the others
//!   follower   the same here, and the leader is ours ──> rests
//!   host       one beat for a pair of hosts stands for the heartbeats and answers of all their groups at rest
//!   anything happens, or beats stay away ──> the replica goes on as if the last beat had been word of its group
//! ```
//!
//! Safety does not depend on this. A replica that rests by mistake notices it late, as if a message had been delayed.

use crate::interface::message::Round;
use crate::replica::Replica;
use crate::state::progress::{Progress, ReplicationMode};
use crate::state::role::RoleState;
use margay_types::{Index, ReplicaNumber, Term};

impl Replica {
    /// Does it lead a group in which nothing is left to say?
    #[must_use]
    pub fn can_quiesce(&self) -> bool {
        let RoleState::Leader(leader) = &self.role else {
            return false;
        };
        let last = self.log.last_index();
        let has_all = |member: &Progress| {
            member.mode() == ReplicationMode::Replicate
                && member.is_idle()
                && member.match_index() == last
                && member.confirmed() == leader.round
                && !member.is_fenced()
        };
        let mut members = leader.members.iter();
        self.is_fully_replicated_at(last)
            && leader.round > Round(0)
            && leader.reads.is_empty()
            && leader.transfer.is_none()
            && members.all(|(number, it)| has_all(it) || self.is_absent_passive(*number))
            && !self.has_unsaved_memory()
    }

    /// Is it a passive member that does not answer this leader? The group rests without it.
    #[must_use]
    pub fn is_absent_passive(&self, member: ReplicaNumber) -> bool {
        let RoleState::Leader(leader) = &self.role else {
            return false;
        };
        let timeout_ticks = self.options.election_ticks_min.number();
        let progress = leader.progress(member);
        progress.is_some_and(|it| is_absent(it, timeout_ticks))
    }

    /// A leader says that its group rests with everything up to `last`. Is that so here?
    #[must_use]
    pub fn can_quiesce_under(&self, leader: ReplicaNumber, term: Term, last: Index) -> bool {
        let RoleState::Follower(follower) = &self.role else {
            return false;
        };
        follower.leader == Some(leader)
            && term == self.hard_state.term
            && follower.forwarded_reads.oldest_ticks().is_none()
            && !self.wants_checkpoint
            && self.is_intact()
            && self.is_fully_replicated_at(last)
            && !self.has_unsaved_memory()
    }

    /// Is `last` the last entry, committed and on the disks of all members?
    fn is_fully_replicated_at(&self, last: Index) -> bool {
        let ends = [self.log.last_index(), self.commit_index, self.stable_index];
        ends == [last; 3] && !self.durability.is_waiting() && self.is_hard_state_durable()
    }

    /// Ticks have passed at rest. They count towards the end of the silent start, and for nothing else.
    pub fn count_quiescent_ticks(&mut self, ticks: u32) {
        self.age_ticks = self.age_ticks.saturating_add(ticks);
    }

    /// It rested, and there is word of everybody now. Ticks that passed since are counted next.
    pub fn on_quiescence_ended(&mut self) {
        self.since_leader_ticks = 0;
        match &mut self.role {
            RoleState::Leader(leader) => {
                leader.heartbeat_ticks = 0;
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

fn is_absent(member: &Progress, timeout_ticks: u32) -> bool {
    member.is_passive && member.silent_ticks() >= timeout_ticks
}
