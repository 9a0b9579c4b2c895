//! Handing leadership over (thesis 3.10).
//!
//! ```text
//!   leader                                transferee                      others
//!     │ transfer: no proposals any more       │                              │
//!     │ ── appends, until it has everything ─>│                              │
//!     │ ── TimeoutNow ───────────────────────>│ ── RequestVote (transfer) ──>│  stickiness does not bind
//!     │ <───────────── greater term ──────────│ <────────── votes ───────────│
//! ```
//!
//! If the transfer takes longer than an election timeout, the leader continues, but without a lease.

use crate::interface::effects::Effect;
use crate::interface::message::{Message, TimeoutNow};
use crate::replica::{Replica, write_not_leader};
use crate::state::progress::Progress;
use crate::state::role::{RoleState, Transfer};
use alloc::vec::Vec;
use core::fmt;
use margay_types::{ReplicaNumber, Ticks};

/// Why leadership cannot be transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferError {
    /// Ask the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<ReplicaNumber>,
    },
    /// It leads already.
    Leads,
    /// It does not vote, or will not after the change under way.
    NotVoter,
    /// Another transfer is under way; it ends within an election timeout.
    UnderWay,
}

impl fmt::Display for TransferError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader } => write_not_leader(formatter, *leader),
            Self::Leads => write!(formatter, "the replica leads already"),
            Self::NotVoter => write!(formatter, "the replica does not vote"),
            Self::UnderWay => write!(formatter, "leadership is being handed over already"),
        }
    }
}

impl core::error::Error for TransferError {}

impl Replica {
    /// Starts to transfer leadership to `to`. The transfer ends with a `RoleChanged`, or when proposals are accepted
    /// again.
    ///
    /// # Errors
    /// If the transfer cannot start.
    pub fn transfer(
        &mut self,
        to: ReplicaNumber,
        effects: &mut Vec<Effect>,
    ) -> Result<(), TransferError> {
        let known = self.leader();
        let is_voter = self
            .configuration()
            .voters
            .iter()
            .any(|voter| voter.number == to);
        let left_ticks = self.options.election_ticks_min.number();
        let RoleState::Leader(leader) = &mut self.role else {
            return Err(TransferError::NotLeader { leader: known });
        };
        if to == self.number {
            return Err(TransferError::Leads);
        }
        let is_fenced = leader.progress(to).is_some_and(Progress::is_fenced);
        if !is_voter || is_fenced {
            return Err(TransferError::NotVoter);
        }
        if leader.transfer.is_some() {
            return Err(TransferError::UnderWay);
        }
        leader.transfer = Some(Transfer {
            to,
            left_ticks,
            is_timeout_now_sent: false,
        });
        self.continue_transfer(to, effects);
        self.finish_input(effects);
        assert!(
            self.is_transferring(),
            "a transfer to {to} ended as it began"
        );
        Ok(())
    }

    /// Is leadership on its way to another member?
    #[must_use]
    pub fn is_transferring(&self) -> bool {
        match &self.role {
            RoleState::Leader(leader) => leader.transfer.is_some(),
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => false,
        }
    }

    /// Asks the transferee to campaign as soon as it has the whole log.
    pub(crate) fn continue_transfer(&mut self, from: ReplicaNumber, effects: &mut Vec<Effect>) {
        let message = Message::TimeoutNow(TimeoutNow {
            term: self.hard_state.term,
        });
        let last_index = self.log.last_index();
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let has_all = leader
            .progress(from)
            .is_some_and(|progress| progress.match_index() == last_index);
        if let Some(transfer) = &mut leader.transfer
            && transfer.to == from
            && !transfer.is_timeout_now_sent
            && has_all
        {
            assert!(
                transfer.left_ticks > 0,
                "a transfer to {from} goes on that was given up"
            );
            transfer.is_timeout_now_sent = true;
            leader.has_sent_timeout_now = true;
            self.send(from, message, effects);
        }
    }

    /// The disk of the host has completed no write for `stalled`. Leadership is transferred to a member whose disk
    /// works, even if this group has written nothing: otherwise its next command would have to wait.
    pub fn on_stalled_disk(&mut self, stalled: Ticks, effects: &mut Vec<Effect>) {
        if self.is_leader() && !self.is_alone() && stalled.number() >= self.stall_ticks() {
            self.hand_over(effects);
        }
        self.finish_input(effects);
    }

    /// Gives leadership up at once, and asks a voter that is there and has the whole log, if one does, to campaign.
    pub(crate) fn hand_over(&mut self, effects: &mut Vec<Effect>) {
        let message = Message::TimeoutNow(TimeoutNow {
            term: self.hard_state.term,
        });
        let last_index = self.log.last_index();
        let heard_ticks = self.options.election_ticks_min.number();
        let RoleState::Leader(leader) = &self.role else {
            return;
        };
        let best = self
            .configuration()
            .voters
            .iter()
            .filter_map(|voter| Some((leader.progress(voter.number)?, voter.number)))
            .filter(|(progress, _)| progress.ticks_until_timeout(heard_ticks) > 0)
            .find(|(progress, _)| progress.match_index() == last_index)
            .map(|(_, number)| number);
        assert!(
            best != Some(self.number),
            "leadership goes from {best:?} to itself"
        );
        if let Some(best) = best {
            self.send(best, message, effects);
        }
        self.become_follower(self.hard_state.term, effects);
        assert!(!self.is_leader(), "leadership was handed over, and kept");
    }
}

#[cfg(test)]
#[path = "transfer_tests.rs"]
mod tests;
