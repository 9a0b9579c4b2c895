//! Transfers leadership to another voter (thesis 3.10).
//!
//! 1. The leader stops accepting proposals, and brings the target's log up to date.
//! 2. It sends `TimeoutNow`, which makes the target campaign immediately.
//! 3. The target marks its vote requests as a transfer. The other voters therefore grant their votes even though they
//!    have recently heard from a leader.
//! 4. The old leader steps down when it sees the target's greater term.
//!
//! If the transfer takes longer than the minimum election timeout, the leader abandons it and accepts proposals again.
//! A leader that has sent `TimeoutNow` has no read lease for the rest of its term, because the target could still win
//! an election at any time.

use crate::interface::effects::Effect;
use crate::interface::message::{Message, TimeoutNow};
use crate::replica::{Replica, write_not_leader};
use crate::state::progress::Progress;
use crate::state::role::{RoleState, Transfer};
use alloc::vec::Vec;
use core::fmt;
use margay_types::{ReplicaNumber, Ticks};

/// The reason why a leadership transfer did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferError {
    /// This replica is not the leader. Send the request to the leader.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<ReplicaNumber>,
    },
    /// The target is already the leader.
    AlreadyLeader,
    /// The target cannot lead, for one of these reasons:
    /// * It is not a voter.
    /// * The membership change in progress removes it from the voters.
    /// * It is *fenced*: it has lost data, and is excluded from quorums.
    NotVoter,
    /// Another transfer is in progress. It will end within one election timeout.
    InProgress,
}

impl fmt::Display for TransferError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader } => write_not_leader(formatter, *leader),
            Self::AlreadyLeader => write!(formatter, "the replica leads already"),
            Self::NotVoter => write!(formatter, "the replica does not vote"),
            Self::InProgress => write!(formatter, "leadership is being handed over already"),
        }
    }
}

impl core::error::Error for TransferError {}

impl Replica {
    /// Starts to transfer leadership to `to`. The transfer ends either with an `Effect::RoleChanged`, or with a timeout
    /// after which the leader accepts proposals again.
    ///
    /// # Errors
    /// Fails if this replica is not the leader, if `to` is not a suitable target, or if another transfer is in
    /// progress.
    pub fn transfer(
        &mut self,
        to: ReplicaNumber,
        effects: &mut Vec<Effect>,
    ) -> Result<(), TransferError> {
        let known_leader = self.leader();
        let is_voter = self
            .configuration()
            .voters
            .iter()
            .any(|voter| voter.number == to);
        let left_ticks = self.options.election_ticks_min.number();
        let RoleState::Leader(leader) = &mut self.role else {
            return Err(TransferError::NotLeader {
                leader: known_leader,
            });
        };
        if to == self.number {
            return Err(TransferError::AlreadyLeader);
        }
        let is_fenced = leader.progress(to).is_some_and(Progress::is_fenced);
        if !is_voter || is_fenced {
            return Err(TransferError::NotVoter);
        }
        if leader.transfer.is_some() {
            return Err(TransferError::InProgress);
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

    /// Returns whether this replica is the leader and is transferring leadership to another member.
    #[must_use]
    pub fn is_transferring(&self) -> bool {
        match &self.role {
            RoleState::Leader(leader) => leader.transfer.is_some(),
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => false,
        }
    }

    /// Sends `TimeoutNow` to the member `member`, provided that this member is the target of the current transfer and
    /// has the whole log. The message is sent only once per transfer.
    pub(crate) fn continue_transfer(&mut self, member: ReplicaNumber, effects: &mut Vec<Effect>) {
        let message = Message::TimeoutNow(TimeoutNow {
            term: self.hard_state.term,
        });
        let last_index = self.log.last_index();
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        let has_whole_log = leader
            .progress(member)
            .is_some_and(|progress| progress.match_index() == last_index);
        if let Some(transfer) = &mut leader.transfer
            && transfer.to == member
            && !transfer.is_timeout_now_sent
            && has_whole_log
        {
            assert!(
                transfer.left_ticks > 0,
                "a transfer to {member} goes on that was given up"
            );
            transfer.is_timeout_now_sent = true;
            leader.has_sent_timeout_now = true;
            self.send(member, message, effects);
        }
    }

    /// Reports that the disk has completed no write for `stalled` ticks. Other groups share this disk.
    ///
    /// Once the stall has lasted twice the maximum election timeout, a leader gives up leadership, unless it is the
    /// only voter. It does so even if its own group has no pending write, because the next command would have to wait
    /// for the disk.
    pub fn on_stalled_disk(&mut self, stalled: Ticks, effects: &mut Vec<Effect>) {
        if self.is_leader() && !self.is_sole_voter() && stalled.number() >= self.stall_limit_ticks()
        {
            self.hand_over(effects);
        }
        self.finish_input(effects);
    }

    /// Steps down immediately, after sending `TimeoutNow` to a suitable voter if there is one. A voter is suitable if
    /// it has responded recently, has the whole log, and is not fenced.
    pub(crate) fn hand_over(&mut self, effects: &mut Vec<Effect>) {
        let message = Message::TimeoutNow(TimeoutNow {
            term: self.hard_state.term,
        });
        let last_index = self.log.last_index();
        let timeout_ticks = self.options.election_ticks_min.number();
        let RoleState::Leader(leader) = &self.role else {
            return;
        };
        let successor = self
            .configuration()
            .voters
            .iter()
            .filter_map(|voter| Some((leader.progress(voter.number)?, voter.number)))
            .filter(|(progress, _)| progress.ticks_until_timeout(timeout_ticks) > 0)
            .find(|(progress, _)| progress.match_index() == last_index)
            .map(|(_, number)| number);
        assert!(
            successor != Some(self.number),
            "leadership goes from {successor:?} to itself"
        );
        if let Some(successor) = successor {
            self.send(successor, message, effects);
        }
        self.become_follower(self.hard_state.term, effects);
        assert!(!self.is_leader(), "leadership was handed over, and kept");
    }
}

#[cfg(test)]
#[path = "transfer_tests.rs"]
mod tests;
