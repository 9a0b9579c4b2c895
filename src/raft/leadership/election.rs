//! Runs elections: decides when a replica campaigns and when it grants a vote, and counts the votes.
//!
//! Two rules keep an election from disturbing a working leader, or from breaking its lease:
//! * **Stickiness.** A replica that has heard from a leader within the minimum election timeout grants neither a vote
//!   nor a pre-vote, and ignores the term of the request. The only exception is an election that the leader itself
//!   initiated (thesis 4.2.3, 6.4.1).
//! * **Silent start.** After startup, a replica does not know when it last heard from a leader. So for at least one
//!   minimum election timeout, it grants no votes and does not campaign. The sole voter of a group has no silent start,
//!   but waits after a restart for another reason (see `sole_voter`).
//!
//! A replica whose term is greater than the leader's can still rejoin the group. It responds to the leader's messages
//! with its own term, which makes the leader step down. Its refusal of a pre-vote carries its term too.
//!
//! Voters that lose their leader at the same moment should not campaign at the same time. Election timeouts are
//! therefore random. If their range is wide enough, no two voters of a group can draw the same value. With the default
//! options, three voters draw from these values, in ticks:
//!
//! ```text
//!   voter 1   30    36    42    48    54
//!   voter 2     32    38    44    50    56
//!   voter 3       34    40    46    52    58
//! ```
//!
//! A new replica does not vote until its log has a configuration that includes it. It may be the replacement for
//! another replica, and cannot know which majorities were formed before it existed.
//!
//! An election timeout starts no campaign while the replica's term or vote is being written. Vote requests are sent
//! only after that write. Without this rule, a slow disk could let each campaign time out before its requests were
//! sent, and the group would never elect a leader.

use crate::interface::effects::{Effect, WriteId};
use crate::interface::entry::{HardState, Position};
use crate::interface::message::{
    Message, PreVote, PreVoteResponse, RequestVote, RequestVoteResponse, TimeoutNow,
};
use crate::leadership::transitions::ElectionCause;
use crate::replica::{Replica, current_configuration};
use crate::state::durability::STALLED_WRITE_ELECTIONS;
use crate::state::quorum::Tally;
use crate::state::role::RoleState;
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};
use margay_types::{ReplicaNumber, Term};

impl Replica {
    /// Returns the term of a message. If that term is greater than its own, the replica adopts it before handling the
    /// message. Returns `None` if the term must be ignored, for example for a pre-vote, or for a vote request that
    /// would disturb a working leader.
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
            // These two messages check whether a replica's disk was rolled back. The check needs this replica's term to
            // be unchanged by the message.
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
        self.fence_if_unknown_voter(from, request.term, effects);
        if request.term > self.hard_state.term && !self.is_in_silent_start() && !self.is_sticky() {
            self.abstain_if_fenced(from, request.last, effects);
        }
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
        let configuration = current_configuration(&self.configurations);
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

    /// Handles a vote request (thesis 3.4, 3.6.1). A granted vote is sent only after it is durable.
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
        if request.term == self.hard_state.term && self.leader().is_none() {
            self.abstain_if_fenced(from, request.last, effects);
        }
        let is_vote_available = match self.hard_state.voted_for {
            Some(chosen) => chosen == from,
            None => self.leader().is_none(),
        };
        let is_vote_available = is_vote_available || mutant::is(Mutant::TwoVotesInOneTerm);
        let granted = request.term == self.hard_state.term
            && self.is_up_to_date(request.last)
            && self.is_known_member()
            && self.is_intact()
            && is_vote_available;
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

    /// Records a completed write. If the write makes the term and the vote durable while no leader is known, the
    /// election timer restarts. The replica could not send its vote or its vote requests until now.
    ///
    /// A candidate also extends its timeout by twice the time that it waited for its disk. The voters' disks are
    /// probably just as slow, and a voter may need two writes: one that is already in progress, and then its vote. The
    /// waiting time is capped at `stall_limit_ticks`.
    pub(crate) fn note_written(&mut self, write: WriteId) {
        let was_durable = self.is_hard_state_durable();
        self.durability.on_written(write);
        if was_durable || !self.is_hard_state_durable() || self.leader().is_some() {
            return;
        }
        let waited_ticks = self.election_ticks.min(self.stall_limit_ticks());
        self.election_ticks = 0;
        if let RoleState::Candidate(_) = self.role {
            let longer = self.election_timeout_ticks.saturating_add(2 * waited_ticks);
            self.election_timeout_ticks = longer;
        }
    }

    /// Counts the candidate's vote for itself, provided that the vote is durable.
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

    /// Steps down, and starts an election in a new term if this replica may campaign. Called when the leader learns
    /// that one of the members that elected it has lost data. That member's vote cannot be trusted.
    pub(crate) fn campaign_again(&mut self, effects: &mut Vec<Effect>) {
        assert!(self.is_leader(), "only a leader was elected");
        self.become_follower(self.hard_state.term, effects);
        if self.can_campaign() {
            self.become_candidate(ElectionCause::Transfer, effects);
        }
    }

    fn count_vote(&mut self, from: ReplicaNumber, granted: bool, effects: &mut Vec<Effect>) {
        let configuration = current_configuration(&self.configurations);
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

    /// Returns whether a log that ends at `last` is at least as up to date as the local log (thesis 3.6.1).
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

    /// Returns whether this replica is a member of its latest committed configuration or of a later one. Otherwise it
    /// must not vote.
    ///
    /// A new replica stores and acknowledges entries, but does not vote until it has the entry that added it. A removed
    /// member does not vote once it knows that its removal is committed.
    fn is_known_member(&self) -> bool {
        if mutant::is(Mutant::UnnamedVotes) {
            return true;
        }
        let mut configurations = self.configurations.iter();
        configurations.any(|(_, configuration)| configuration.is_member(self.number))
    }

    /// Returns whether this replica may start an election now.
    pub(crate) fn can_campaign(&self) -> bool {
        self.may_be_voter()
            && self.is_intact()
            && !self.is_in_silent_start()
            && !self.is_listening()
            && !self.lacks_first_snapshot()
            && !self.is_disk_stalled()
            && self.hard_state.term < Term::new(u32::MAX)
    }

    /// Returns whether this replica is in its silent start, during which a leader's lease may still rely on the
    /// replica's stickiness from before the restart. Always returns `false` for the sole voter of a group.
    pub(crate) fn is_in_silent_start(&self) -> bool {
        self.age_ticks < self.silent_start_ticks && !self.is_sole_voter()
    }

    /// Returns whether this replica is the sole voter. Returns `false` while the latest configuration is uncommitted,
    /// because a truncation could restore the previous configuration, in which another voter may still be the leader.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.is_sole_voter
    }

    /// Returns whether this replica is the leader, or has heard from a leader within the minimum election timeout.
    /// Startup, and the end of an idle group's pause in heartbeats, count as hearing from a leader.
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

    /// Returns whether writes are pending, and none has completed for `stall_limit_ticks`.
    pub(crate) fn is_disk_stalled(&self) -> bool {
        self.durability.stalled_ticks() >= self.stall_limit_ticks()
    }

    /// Returns how many ticks may pass without a completed write before the disk counts as stalled. A leader then gives
    /// up leadership.
    pub(crate) fn stall_limit_ticks(&self) -> u32 {
        let timeout_max = self.options.election_ticks_max.number();
        timeout_max.saturating_mul(STALLED_WRITE_ELECTIONS)
    }

    /// Draws a new random election timeout, and restarts the timer.
    pub(crate) fn restart_election_timer(&mut self) {
        let (min, max) = self.election_timeout_range();
        assert!(min < max, "no timeout is in [{min}, {max})");
        let voters = &self.configuration().voters;
        let count = u32::try_from(voters.len()).expect("a configuration is small");
        let voter_rank = voters.iter().filter(|voter| voter.number < self.number);
        let voter_rank = u32::try_from(voter_rank.count()).expect("a configuration is small");
        // Divide the range of timeouts into cycles, each with one slot per voter. The voter picks a random cycle and
        // uses its own slot in that cycle. If fewer than two cycles fit, there is nothing to pick, so the voter draws
        // from the whole range instead.
        let slot_ticks = self.options.election_slot_ticks.number();
        let cycle_ticks = slot_ticks * count;
        let cycles = (max - min).checked_div(cycle_ticks).unwrap_or(0);
        self.election_ticks = 0;
        self.election_timeout_ticks = if cycles > 1 {
            let cycle = self.random.between(0, cycles);
            min + cycle * cycle_ticks + voter_rank % count * slot_ticks
        } else {
            self.random.between(min, max)
        };
        let drawn = self.election_timeout_ticks;
        assert!(
            (min..max).contains(&drawn),
            "{drawn} is not in [{min}, {max})"
        );
    }

    /// Sets the voter that should become the group's first leader. The preference only decides which replica campaigns
    /// first in the group's very first election. It lets the caller spread the leaders of many groups over the nodes.
    ///
    /// # Panics
    /// Panics if `preferred` is not a voter.
    pub fn set_preferred_leader(&mut self, preferred: ReplicaNumber) {
        let is_voter = self.configuration().is_voter(preferred);
        assert!(is_voter, "{preferred} cannot lead: it has no vote");
        self.preferred = Some(preferred);
        if self.hard_state.term == Term::ZERO {
            self.restart_election_timer();
        }
    }

    /// Sets whether this replica is reluctant to lead. When its election timeout expires, a reluctant replica first
    /// gives the other voters time to campaign. This does not delay a leadership transfer to it, or the election of a
    /// sole voter.
    pub fn set_reluctant(&mut self, is_reluctant: bool) {
        self.is_reluctant = is_reluctant;
    }

    /// Returns whether this replica is reluctant to lead, and should ignore the election timeout that has just expired.
    /// A reluctant replica waits until the timeouts of all other voters must have expired. Then it campaigns, because
    /// its log may be the only one that can win.
    pub(crate) fn defers_campaign(&self) -> bool {
        let deferred_ticks = self
            .since_leader_ticks
            .saturating_sub(self.election_timeout_ticks);
        self.is_reluctant && deferred_ticks < self.options.election_ticks_max.number()
    }

    /// Returns the range from which the election timeout is drawn.
    ///
    /// Special ranges apply before the first term of a group that has a preferred leader. That replica uses short
    /// timeouts, to retry often until the other voters have finished their silent start. The other voters use long
    /// timeouts, so that they do not campaign first.
    ///
    /// A replica that has installed the group's initial snapshot from outside uses the short timeouts too. The voters
    /// that lack the snapshot cannot campaign, so there is no reason to wait for them.
    fn election_timeout_range(&self) -> (u32, u32) {
        let min = self.options.election_ticks_min.number();
        let max = self.options.election_ticks_max.number();
        let retry = self.options.round_trip_ticks();
        match self.preferred {
            _ if self.is_in_first_snapshot_term && !self.lacks_first_snapshot() => {
                (retry, 2 * retry)
            }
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
