//! Lets a group of two voters continue after one voter's disk was rolled back.
//!
//! The rolled-back voter is *fenced*: it counts towards no quorum until a leader readmits it (see `fence`). With two
//! voters, the other one is no quorum alone, so it could neither be elected nor readmit anybody.
//!
//! But every quorum of two voters includes both. The intact voter therefore has every committed entry, and no other
//! replica can be elected without its vote. So it may lead alone, for the sole purpose of readmitting the other voter.
//! It commits nothing and confirms no read until then.
//!
//! The candidate must be sure that the other voter is fenced, and not merely ahead. So a fenced replica that is
//! asked for a vote *abstains*: before its refusal, it sends a heartbeat response, which states that it is
//! fenced. An old copy may not know how many voters its group has now, so it abstains in any group. Only the candidate
//! of a group of two makes use of that.

use crate::interface::effects::Effect;
use crate::interface::entry::{Position, Standing};
use crate::interface::message::Round;
use crate::leadership::transitions::ElectionCause;
use crate::replica::Replica;
use crate::state::role::RoleState;
use alloc::vec::Vec;
use margay_types::{Index, ReplicaNumber, Term};

impl Replica {
    /// Returns whether this replica and `member` are the group's only voters, and every change of the voters is known
    /// to be committed. Until then, the readmission would also wait for former voters, which may be gone.
    pub(crate) fn is_only_other_voter(&self, member: ReplicaNumber) -> bool {
        let configuration = self.configuration();
        configuration.voters.len() == 2
            && self
                .configurations
                .iter()
                .all(|(_, it)| it.voters == configuration.voters && !it.is_joint())
            && configuration.is_voter(self.number)
            && configuration.is_voter(member)
            && member != self.number
    }

    /// Tells `candidate`, whose log ends at `last`, that this replica is fenced. A candidate that lacks a committed
    /// entry is not told, because its own disk was rolled back too. Uncommitted entries must not block the candidate.
    pub(crate) fn abstain_if_fenced(
        &mut self,
        candidate: ReplicaNumber,
        last: Position,
        effects: &mut Vec<Effect>,
    ) {
        let committed = self.log.position_at(self.commit_index);
        if self.standing() == Standing::Fenced && last >= committed.unwrap_or(self.log.floor()) {
            self.answer_heartbeat(candidate, Round(0), Index::ZERO, effects);
        }
    }

    /// Advances this replica's campaign if `from`, which has stated in `term` that it is fenced, is the only other
    /// voter.
    pub(crate) fn on_abstention(
        &mut self,
        from: ReplicaNumber,
        term: Term,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_only_other_voter(from) {
            return;
        }
        match self.role {
            RoleState::PreCandidate(_) => self.become_candidate(ElectionCause::Timeout, effects),
            RoleState::Candidate(_)
                if term == self.hard_state.term && self.is_hard_state_durable() =>
            {
                self.become_leader(effects);
            }
            RoleState::Candidate(_) | RoleState::Follower(_) | RoleState::Leader(_) => {}
        }
    }
}
