//! Switches a replica between the roles of follower, pre-candidate, candidate and leader.
//!
//! ```text
//!   from            to              when
//!   follower        pre-candidate   the election timeout expires
//!   follower        candidate       the leader sends TimeoutNow
//!   pre-candidate   candidate       a quorum grants pre-votes
//!   candidate       leader          a quorum grants votes
//!   (pre-)candidate pre-candidate   the election timeout expires again
//!   (pre-)candidate follower        it loses the election, or hears from a leader
//!   leader          follower        it loses its quorum, its disk stalls, or it is no longer a voter
//!   any role        follower        it learns of a greater term
//! ```
//!
//! The table shows the main transitions. The data of each role is stored in its variant of `RoleState`, and is dropped
//! when the role ends. Reads that are still waiting for a read index are refused at that point.

use crate::interface::effects::Effect;
use crate::interface::entry::EntryKind;
use crate::interface::message::{Message, PreVote, RequestVote, Round};
use crate::replica::Replica;
use crate::state::quorum::Tally;
use crate::state::role::{Campaign, Follower, Leader, RoleState};
use crate::state::waiting_reads::LeaderReads;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;
use margay_types::{ReplicaNumber, Term};

impl Replica {
    /// Adopts `term` if it is greater than the current term. The replica then becomes a follower, whatever its role
    /// was.
    pub(crate) fn learn_term(&mut self, term: Term, effects: &mut Vec<Effect>) {
        if term > self.hard_state.term {
            self.become_follower(term, effects);
        }
        let current_term = self.hard_state.term;
        assert!(
            term <= current_term,
            "term {term} was seen, and {current_term} is known"
        );
    }

    /// Becomes a follower in `term`, with no known leader. If the term does not change, the vote is kept (thesis 3.4).
    pub(crate) fn become_follower(&mut self, term: Term, effects: &mut Vec<Effect>) {
        assert!(
            term >= self.hard_state.term,
            "term {} -> {term}",
            self.hard_state.term
        );
        // A leader that steps down first notes what the members have acknowledged, to detect disk rollbacks later.
        self.record_all_promises();
        if term > self.hard_state.term {
            self.enter_term(term, None);
        }
        let was_follower = matches!(self.role, RoleState::Follower(_));
        let next = RoleState::Follower(Follower::new(self.commit_index));
        let previous = mem::replace(&mut self.role, next);
        // If the replica was already a follower, its election timer keeps running, because a greater term alone is no
        // reason to wait longer for a leader. Only a special timeout is redrawn (see `enter_term`).
        if !was_follower {
            self.restart_election_timer();
        }
        self.report_role(effects);
        self.refuse_reads_of(previous, effects);
        let leader = self.leader();
        assert!(
            leader.is_none(),
            "{leader:?} is known before it was heard in term {term}"
        );
    }

    /// Requests pre-votes. They show whether this replica could win an election, and do not disturb a working leader
    /// (thesis 9.6).
    pub(crate) fn become_pre_candidate(&mut self, effects: &mut Vec<Effect>) {
        assert!(!self.is_leader(), "a leader does not campaign");
        assert!(
            self.may_be_voter(),
            "{} campaigns, and never votes",
            self.number
        );
        let mut campaign = Campaign::default();
        campaign.record(self.number, true);
        let won = campaign.tally(self.configuration()) == Tally::Won;
        let previous = mem::replace(&mut self.role, RoleState::PreCandidate(campaign));
        self.restart_election_timer();
        self.report_role(effects);
        self.refuse_reads_of(previous, effects);
        if won {
            self.become_candidate(ElectionCause::Timeout, effects);
        } else {
            let term = self.hard_state.term.next();
            let last = self.log.last_position();
            self.send_to_voters(Message::PreVote(PreVote { term, last }), effects);
        }
    }

    /// Enters the next term and requests votes. The requests are sent, and the candidate's own vote is counted, only
    /// after the new term and vote are durable.
    pub(crate) fn become_candidate(&mut self, cause: ElectionCause, effects: &mut Vec<Effect>) {
        assert!(!self.is_leader(), "a leader does not campaign");
        self.enter_term(self.hard_state.term.next(), Some(self.number));
        let previous = mem::replace(&mut self.role, RoleState::Candidate(Campaign::default()));
        self.restart_election_timer();
        self.report_role(effects);
        self.refuse_reads_of(previous, effects);
        let request = RequestVote {
            term: self.hard_state.term,
            last: self.log.last_position(),
            transfer: cause == ElectionCause::Transfer,
        };
        self.send_to_voters(Message::RequestVote(request), effects);
        self.save_hard_state(effects);
    }

    /// Becomes the leader and appends a no-op. Committing the no-op also commits the entries of earlier terms (thesis
    /// 3.6.2).
    pub(crate) fn become_leader(&mut self, effects: &mut Vec<Effect>) {
        let RoleState::Candidate(campaign) = &self.role else {
            unreachable!("only a candidate is elected")
        };
        let elected_by = campaign.granted();
        assert!(
            self.is_hard_state_durable(),
            "elected by a vote that is not durable"
        );
        let (last, term) = (self.log.last_position(), self.hard_state.term);
        assert!(
            last.term < term,
            "{last:?} is there before the leader of term {term}"
        );
        let last_index = last.index;
        let mut leader = Leader {
            members: Vec::new(),
            term_start: last_index.next(),
            round: Round(0),
            ticks_since_round: 0,
            append_rounds_left_ticks: 0,
            is_append_round: false,
            reads: LeaderReads::default(),
            transfer: None,
            has_sent_timeout_now: false,
            elected_by,
        };
        leader.sync_members(self.configuration(), self.number, last_index);
        let term_start = leader.term_start;
        self.role = RoleState::Leader(Box::new(leader));
        self.report_role(effects);
        let first = self.append_internal(EntryKind::NoOp, Vec::new(), effects);
        self.memory.own_term_start = Some(first.position);
        let first = first.position.index;
        assert!(
            first == term_start,
            "the term starts at {first}, not at {term_start}"
        );
        // The mark is a random number that tells this term from one with the same number in a diverged log.
        self.choose_term_mark(effects);
        // If an operator has forced this replica to take over as the only voter (see `forced_recovery`), append the new
        // configuration now. Skip that if the replica is no longer the only voter: another leader has then changed the
        // members, so the group had a quorum after all.
        let takeover = self.memory.takeover_configuration.take();
        if let Some(members) = takeover.filter(|_| self.is_sole_voter) {
            self.append_configuration(*members, effects);
        }
        if self.memory.standing_to_save.take().is_some() {
            // A forced recovery has let this replica count towards quorums again, but the hard state on disk still has
            // the old standing (`standing_to_save`). Now that the replica leads, save the new standing. No message
            // waits for this write, because the term and the vote are unchanged.
            let (write, hard_state) = (self.durability.issue(), self.hard_state);
            effects.push(Effect::SaveHardState { write, hard_state });
        }
    }

    /// Enters a greater term, and drops the messages of earlier terms that are still waiting for a disk write.
    fn enter_term(&mut self, term: Term, voted_for: Option<ReplicaNumber>) {
        assert!(
            term > self.hard_state.term,
            "term {} -> {term}",
            self.hard_state.term
        );
        let had_special_timeout = mem::take(&mut self.is_in_first_snapshot_term)
            || (self.hard_state.term == Term::ZERO && self.preferred.is_some());
        self.hard_state.term = term;
        self.hard_state.voted_for = voted_for;
        self.held.clear();
        // Before a group's first election, its voters may have special timeouts (see `election_timeout_range`). Draw a
        // normal timeout now. A long one would delay the first failover, and a short one would expire under a leader.
        if had_special_timeout {
            self.restart_election_timer();
        }
    }

    fn send_to_voters(&mut self, message: Message, effects: &mut Vec<Effect>) {
        assert!(!self.is_leader(), "a leader asks for votes: {message:?}");
        let configuration = self.configuration();
        let voters: Vec<ReplicaNumber> = configuration
            .members()
            .map(|member| member.number)
            .filter(|number| *number != self.number && configuration.is_voter(*number))
            .collect();
        for voter in voters {
            self.send(voter, message, effects);
        }
    }

    /// Refuses the reads that were still waiting in the role that has just ended.
    fn refuse_reads_of(&mut self, previous: RoleState, effects: &mut Vec<Effect>) {
        match previous {
            RoleState::Follower(follower) => follower.forwarded_reads.refuse_all(effects),
            RoleState::Leader(leader) => self.refuse_leader_reads(leader.reads, effects),
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => {}
        }
    }
}

/// The reason why an election starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ElectionCause {
    /// The election timeout expired without a message from a leader, or this replica is the only voter and need not
    /// wait.
    Timeout,
    /// The leader initiated the election, usually to transfer leadership (thesis 3.10).
    Transfer,
}
