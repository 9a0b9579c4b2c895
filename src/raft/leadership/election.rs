//! Elections: when a replica campaigns, when it grants a vote, and how votes are counted.
//!
//! Two rules protect a working leader and its promises:
//! * **Stickiness.** A replica that heard from a leader within the shortest election timeout grants no vote and no
//!   pre-vote, and ignores the term of the request. The only exception is an election that the leader asked for (thesis
//!   4.2.3, 6.4.1).
//! * **Silent start.** After a start, a replica does not know when it last heard from a leader. So for the same time it
//!   grants no votes and does not campaign. A group with one voter needs no such wait.
//!
//! A third rule keeps voters from campaigning at the same time: timeouts are random, but no two voters draw the same
//! one. Voters that lose their leader at the same moment start their elections one after the other, however many groups
//! a node has:
//!
//! ```text
//!   n1 | · · · · |   · · · |         all in [min, max), a slot apart
//!   n2 |   | · · · · |   · ·
//!   n3 |     |   · · · · |
//! ```
//!
//! These rules must not exclude a replica with a greater term. It answers the leader's messages with its term, and the
//! leader steps down. A refused pre-vote also carries the term of the replica that refused it.
//!
//! A replica whose log does not name it yet has no vote. It was born to replace another one, and cannot know which
//! majorities have been formed without it.
//!
//! An election also waits for the disk. A replica does not campaign while its own term or vote is being written. If
//! writes took longer than an election, every campaign would otherwise end before its requests were sent, and the group
//! would never get a leader.

use crate::interface::effects::{Effect, WriteId};
use crate::interface::entry::{HardState, Position};
use crate::interface::message::{
    Message, PreVote, PreVoteResponse, RequestVote, RequestVoteResponse, TimeoutNow,
};
use crate::leadership::transitions::ElectionCause;
use crate::replica::{Replica, in_force};
use crate::state::durability::STALLED_WRITE_ELECTIONS;
use crate::state::quorum::Tally;
use crate::state::role::RoleState;
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};
use margay_types::{ReplicaNumber, Term};

impl Replica {
    /// Of this message's term, what is learnt before it is looked at? Questions that change nothing and questions
    /// that must not disturb teach nothing.
    pub(crate) fn term_to_learn(&self, message: &Message) -> Option<Term> {
        match message {
            Message::PreVote(_) => None,
            Message::PreVoteResponse(it) => (!it.granted).then_some(it.term),
            Message::RequestVote(it) => (!self.ignores_vote_request(it)).then_some(it.term),
            Message::RequestVoteResponse(it) => Some(it.term),
            Message::AppendResponse(it) => Some(it.term),
            Message::Heartbeat(it) => Some(it.term),
            Message::HeartbeatResponse(it) => Some(it.term),
            Message::TimeoutNow(it) => Some(it.term),
            Message::ReadIndex(it) => Some(it.term),
            Message::ReadIndexResponse(it) => Some(it.term),
            // What is remembered must be judged by the term that this replica had before.
            Message::Recall(_) | Message::Recollection(_) => None,
            Message::LeaderProgress(it) => Some(it.term),
            Message::Readmission(it) => Some(it.term),
            Message::Contradiction(it) => Some(it.term),
        }
    }

    pub(crate) fn on_pre_vote(
        &mut self,
        from: ReplicaNumber,
        request: PreVote,
        effects: &mut Vec<Effect>,
    ) {
        let granted = request.term > self.hard_state.term
            && self.is_up_to_date(request.last)
            && self.is_known_member()
            && !self.is_in_silent_start()
            && !self.is_sticky()
            && self.is_intact();
        assert!(
            !granted || !self.is_leader(),
            "a leader would vote for {from}"
        );
        let term = if granted {
            request.term
        } else {
            self.hard_state.term
        };
        let response = PreVoteResponse { term, granted };
        self.send(from, Message::PreVoteResponse(response), effects);
    }

    pub(crate) fn on_pre_vote_response(
        &mut self,
        from: ReplicaNumber,
        response: PreVoteResponse,
        effects: &mut Vec<Effect>,
    ) {
        let configuration = in_force(&self.configurations);
        let RoleState::PreCandidate(campaign) = &mut self.role else {
            return;
        };
        let is_current = !response.granted || response.term == self.hard_state.term.next();
        if !is_current || !configuration.is_voter(from) {
            return;
        }
        assert!(
            response.granted || response.term <= self.hard_state.term,
            "the term of {response:?} was not learnt"
        );
        campaign.record(from, response.granted);
        match campaign.tally(configuration) {
            Tally::Won => self.become_candidate(ElectionCause::Timeout, effects),
            Tally::Lost => self.become_follower(self.hard_state.term, effects),
            Tally::Open => {}
        }
    }

    /// The vote (thesis 3.4, 3.6.1). It leaves when it is durable.
    pub(crate) fn on_request_vote(
        &mut self,
        from: ReplicaNumber,
        request: RequestVote,
        effects: &mut Vec<Effect>,
    ) {
        if self.ignores_vote_request(&request) {
            return;
        }
        assert!(
            request.term <= self.hard_state.term,
            "the term of {request:?} was not learnt"
        );
        let is_free = match self.hard_state.voted_for {
            Some(chosen) => chosen == from,
            None => self.leader().is_none(),
        };
        let is_free = is_free || mutant::is(Mutant::TwoVotesInOneTerm);
        let granted = request.term == self.hard_state.term
            && self.is_up_to_date(request.last)
            && self.is_known_member()
            && self.is_intact()
            && is_free;
        assert!(!granted || !self.is_leader(), "a leader votes for {from}");
        if granted {
            self.hard_state.voted_for = Some(from);
            self.election_ticks = 0;
        }
        let response = RequestVoteResponse {
            term: self.hard_state.term,
            granted,
        };
        self.send(from, Message::RequestVoteResponse(response), effects);
    }

    pub(crate) fn on_request_vote_response(
        &mut self,
        from: ReplicaNumber,
        response: RequestVoteResponse,
        effects: &mut Vec<Effect>,
    ) {
        if response.term == self.hard_state.term {
            self.memory.note_term(from, response.term);
            self.count_vote(from, response.granted, effects);
        }
    }

    /// A write returned. Where that is the term and the vote, the time for an election begins: before, neither question
    /// nor vote has left. Other disks are as slow as this one, so a candidate gives them as long, and once more for
    /// what they may be at.
    pub(crate) fn note_written(&mut self, write: WriteId) {
        let was_durable = self.is_hard_state_durable();
        self.durability.on_written(write);
        if was_durable || !self.is_hard_state_durable() || self.leader().is_some() {
            return;
        }
        let waited_ticks = self.election_ticks.min(self.stall_ticks());
        self.election_ticks = 0;
        if let RoleState::Candidate(_) = self.role {
            let longer = self.election_timeout_ticks.saturating_add(2 * waited_ticks);
            self.election_timeout_ticks = longer;
        }
    }

    /// A candidate's own vote counts as soon as it is durable, like everybody's.
    pub(crate) fn count_own_vote(&mut self, effects: &mut Vec<Effect>) {
        let HardState {
            term, voted_for, ..
        } = self.hard_state;
        assert!(
            voted_for == Some(self.number),
            "a candidate of term {term} voted for {voted_for:?}"
        );
        if self.is_hard_state_durable() {
            self.count_vote(self.number, true, effects);
        }
    }

    pub(crate) fn on_timeout_now(
        &mut self,
        from: ReplicaNumber,
        message: TimeoutNow,
        effects: &mut Vec<Effect>,
    ) {
        assert!(from != self.number, "no replica steps a message of its own");
        let is_from_leader = message.term == self.hard_state.term && self.leader() == Some(from);
        if is_from_leader && self.can_campaign() {
            self.become_candidate(ElectionCause::Transfer, effects);
        }
    }

    /// A member whose vote elected this leader had forgotten earlier promises. Whether the others elect it as well is
    /// still to be seen, in a new term.
    pub(crate) fn campaign_again(&mut self, effects: &mut Vec<Effect>) {
        assert!(self.is_leader(), "only a leader was elected");
        self.become_follower(self.hard_state.term, effects);
        if self.can_campaign() {
            self.become_candidate(ElectionCause::Transfer, effects);
        }
    }

    fn count_vote(&mut self, from: ReplicaNumber, granted: bool, effects: &mut Vec<Effect>) {
        let configuration = in_force(&self.configurations);
        let RoleState::Candidate(campaign) = &mut self.role else {
            return;
        };
        if !configuration.is_voter(from) {
            return;
        }
        campaign.record(from, granted);
        match campaign.tally(configuration) {
            Tally::Won if self.is_hard_state_durable() => self.become_leader(effects),
            Tally::Lost => self.become_follower(self.hard_state.term, effects),
            Tally::Won | Tally::Open => {}
        }
    }

    /// Is a log that ends there at least as up to date as the one here (thesis 3.6.1)?
    fn is_up_to_date(&self, last: Position) -> bool {
        let own = self.log.last_position();
        assert!(
            own.term <= self.hard_state.term,
            "{own:?} is of a term to come"
        );
        if mutant::is(Mutant::VoteForShorterLog) {
            return true;
        }
        last >= own
    }

    /// Does a configuration that it knows have this replica? A new one stores and acknowledges entries, but has no vote
    /// until it has the entry that added it. Nor has a former member, which knows that the others go on without it.
    fn is_known_member(&self) -> bool {
        if mutant::is(Mutant::UnnamedVotes) {
            return true;
        }
        let mut configurations = self.configurations.iter();
        configurations.any(|(_, configuration)| configuration.is_member(self.number))
    }

    /// May this replica ask for votes now?
    pub(crate) fn can_campaign(&self) -> bool {
        self.may_be_voter()
            && self.is_intact()
            && !self.is_in_silent_start()
            && !self.lacks_first_state()
            && !self.is_disk_stalled()
            && self.hard_state.term < Term::new(u32::MAX)
    }

    /// Did it start so recently that it may have forgotten a promise?
    pub(crate) fn is_in_silent_start(&self) -> bool {
        self.age_ticks < self.silent_start_ticks && !self.is_alone()
    }

    /// Is this replica the only voter? Not while a configuration with other voters may come back, or one of them may
    /// still lead.
    pub(crate) fn is_alone(&self) -> bool {
        self.alone
    }

    /// Was a leader heard so recently that it may rely on this replica?
    fn is_sticky(&self) -> bool {
        let (heard, age) = (self.since_leader_ticks, self.age_ticks);
        debug_assert!(
            heard <= age,
            "a leader was heard {heard} ticks ago, in {age} ticks"
        );
        let heard = self.since_leader_ticks < self.options.election_ticks_min.number();
        self.is_leader() || heard
    }

    fn ignores_vote_request(&self, request: &RequestVote) -> bool {
        self.is_in_silent_start() || (self.is_sticky() && !request.transfer)
    }

    /// Did writes wait longer than a leader may wait for its own disk?
    pub(crate) fn is_disk_stalled(&self) -> bool {
        self.durability.stalled_ticks() >= self.stall_ticks()
    }

    /// How long a leader waits for its own disk, in ticks.
    pub(crate) fn stall_ticks(&self) -> u32 {
        let elections = self.options.election_ticks_max.number();
        elections.saturating_mul(STALLED_WRITE_ELECTIONS)
    }

    /// Draws another timeout and starts it.
    pub(crate) fn restart_election_timer(&mut self) {
        let (min, max) = self.election_timeout_range();
        assert!(min < max, "no timeout is in [{min}, {max})");
        let voters = &self.configuration().voters;
        let count = u32::try_from(voters.len()).expect("a configuration is small");
        let before = voters.iter().filter(|voter| voter.number < self.number);
        let before = u32::try_from(before.count()).expect("a configuration is small");
        // In one round every voter has its slot. With less than two nothing would be left to chance.
        let slot_ticks = self.options.election_slot_ticks.number();
        let round_ticks = slot_ticks * count;
        let rounds = (max - min).checked_div(round_ticks).unwrap_or(0);
        self.election_ticks = 0;
        self.election_timeout_ticks = if rounds > 1 {
            let round = self.random.between(0, rounds);
            min + round * round_ticks + before % count * slot_ticks
        } else {
            self.random.between(min, max)
        };
        let drawn = self.election_timeout_ticks;
        assert!(
            (min..max).contains(&drawn),
            "{drawn} is not in [{min}, {max})"
        );
    }

    /// Sets the replica that should lead first. If each group prefers another node, leaders are spread over the nodes.
    /// This only decides which replica campaigns first in the very first election of the group.
    pub fn set_preferred_leader(&mut self, preferred: ReplicaNumber) {
        let is_voter = self.configuration().is_voter(preferred);
        assert!(is_voter, "{preferred} cannot lead: it has no vote");
        self.preferred = Some(preferred);
        if self.hard_state.term == Term::ZERO {
            self.restart_election_timer();
        }
    }

    /// A reluctant replica campaigns only after the other voters have had their chance, or when its leader asks it to.
    pub fn set_reluctant(&mut self, is_reluctant: bool) {
        self.is_reluctant = is_reluctant;
    }

    /// Does it let the timeout that has just ended pass? It waits until those of all others have ended, but no longer:
    /// it may have the only log that can win.
    pub(crate) fn defers_campaign(&self) -> bool {
        let earlier_ticks = self
            .since_leader_ticks
            .saturating_sub(self.election_timeout_ticks);
        self.is_reluctant && earlier_ticks < self.options.election_ticks_max.number()
    }

    /// Timeouts are drawn from here. In a group that has had no term yet, the preferred member asks again and again,
    /// until the others are past their silent start, and the others leave it the time for that.
    fn election_timeout_range(&self) -> (u32, u32) {
        let min = self.options.election_ticks_min.number();
        let max = self.options.election_ticks_max.number();
        let retry = self.options.round_trip_ticks();
        match self.preferred {
            Some(preferred) if self.hard_state.term == Term::ZERO => {
                if preferred == self.number {
                    (retry, 2 * retry)
                } else {
                    (2 * max, 3 * max - min)
                }
            }
            Some(_) | None => (min, max),
        }
    }
}

#[cfg(test)]
#[path = "election_tests.rs"]
mod tests;
