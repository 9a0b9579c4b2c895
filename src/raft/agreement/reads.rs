//! Serves linearizable reads without writing to the log (ReadIndex, thesis 6.4).
//!
//! A leader may have been deposed without knowing it, so its commit index may be stale. The leader therefore notes its
//! commit index and starts a *round*: it sends heartbeats with a new sequence number, which the responses echo. Once a
//! quorum has responded, the noted index is the *read index*, at which the read may be served. A follower asks the
//! leader for the read index.
//!
//! Reads that arrive during a round wait until it ends, and then share the next round.
//!
//! Invariants:
//! * The round that confirms a read starts after the read arrived.
//! * No round for reads starts before the leader has committed an entry of its own term.
//! * Only responses from the current term confirm a round. A leader never reuses a round number within its term.
//! * A follower numbers the reads that it forwards to the leader, and reuses no number until it restarts.

use crate::interface::effects::{Effect, ReadId, ReadRefusal};
use crate::interface::message::{Message, ReadIndex, ReadIndexResponse, Round};
use crate::replica::{Replica, current_configuration};
use crate::state::held_messages::HeldMessage;
use crate::state::progress::Progress;
use crate::state::quorum;
use crate::state::role::RoleState;
use crate::state::waiting_reads::{LeaderReads, ReadRound, Requester, refused};
use alloc::vec::Vec;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, ReplicaNumber};

impl Replica {
    /// Requests the log index at which this replica may serve a linearizable read. The result is reported by
    /// `Effect::ReadReady` or `Effect::ReadRefused`, either in this call or in a later one.
    pub fn read(&mut self, read: ReadId, effects: &mut Vec<Effect>) {
        if !self.is_intact() {
            return effects.push(refused(read, ReadRefusal::NoLeader));
        }
        match &mut self.role {
            RoleState::Leader(leader) if leader.reads.is_full() => {
                effects.push(refused(read, ReadRefusal::LeadershipLost));
            }
            RoleState::Leader(leader) => leader.reads.push(Requester::Host(read)),
            RoleState::Follower(_) if mutant::is(Mutant::FollowerReadsOwnCommit) => {
                let index = self.commit_index;
                effects.push(Effect::ReadReady { read, index });
            }
            RoleState::Follower(follower) => match follower.leader {
                Some(_) if follower.forwarded_reads.is_full() => {
                    effects.push(refused(read, ReadRefusal::LeadershipLost));
                }
                Some(leader) => {
                    self.last_read_request += 1;
                    let request = self.last_read_request;
                    follower.forwarded_reads.push(request, read);
                    let message = ReadIndex {
                        term: self.hard_state.term,
                        request,
                    };
                    self.send(leader, Message::ReadIndex(message), effects);
                }
                None => effects.push(refused(read, ReadRefusal::NoLeader)),
            },
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                effects.push(refused(read, ReadRefusal::NoLeader));
            }
        }
    }

    /// Handles a follower's request for a read index. The leader queues it for the next round. The request is refused
    /// if this replica is not the leader of the request's term, or if the queue is full.
    pub(crate) fn on_read_index(
        &mut self,
        from: ReplicaNumber,
        message: ReadIndex,
        effects: &mut Vec<Effect>,
    ) {
        let request = message.request;
        let is_current = message.term == self.hard_state.term;
        match &mut self.role {
            RoleState::Leader(leader) if is_current && !leader.reads.is_full() => {
                leader.reads.push(Requester::Follower {
                    number: from,
                    request,
                });
            }
            RoleState::Leader(_)
            | RoleState::Follower(_)
            | RoleState::PreCandidate(_)
            | RoleState::Candidate(_) => self.answer_read(from, request, None, effects),
        }
    }

    /// Completes or refuses a read that this follower forwarded, according to the leader's response.
    pub(crate) fn on_read_index_response(
        &mut self,
        from: ReplicaNumber,
        response: ReadIndexResponse,
        effects: &mut Vec<Effect>,
    ) {
        let RoleState::Follower(follower) = &mut self.role else {
            return;
        };
        if response.term != self.hard_state.term || follower.leader != Some(from) {
            return;
        }
        let Some(read) = follower.forwarded_reads.take(response.request) else {
            return;
        };
        match response.index {
            Some(index) => {
                self.commit_up_to(index, effects);
                effects.push(Effect::ReadReady { read, index });
            }
            None => effects.push(refused(read, ReadRefusal::LeadershipLost)),
        }
    }

    /// Starts a round for the waiting reads. If a round for earlier reads is still in flight, or no entry of this term
    /// is committed yet, the reads keep waiting.
    pub(crate) fn start_read_round(&mut self, effects: &mut Vec<Effect>) {
        let has_committed = self.has_committed_in_term();
        let has_committed = has_committed || mutant::is(Mutant::ReadBeforeOwnTerm);
        if !has_committed {
            return;
        }
        let index = self.commit_index;
        let RoleState::Leader(leader) = &mut self.role else {
            return;
        };
        if !leader.reads.wants_round() {
            return;
        }
        let round = Round(leader.round.0 + 1);
        let round = if mutant::is(Mutant::ReadByEarlierRound) {
            leader.round
        } else {
            round
        };
        leader.reads.start_round(round, index);
        self.send_heartbeats(effects);
        self.confirm_reads(effects);
    }

    /// Reports the read index for the reads of the round in flight, if a quorum has responded to that round or a later
    /// one.
    pub(crate) fn confirm_reads(&mut self, effects: &mut Vec<Effect>) {
        let Self {
            role: RoleState::Leader(leader),
            configurations,
            number: own,
            ..
        } = self
        else {
            return;
        };
        let Some(ReadRound { round, index }) = leader.reads.current_round() else {
            return;
        };
        let commit_index = self.commit_index;
        assert!(
            index <= commit_index,
            "a read at {index}, and {commit_index} is committed"
        );
        assert!(
            round <= leader.round,
            "{round:?} is awaited, and never left"
        );
        let own_round = leader.round;
        let confirmed = quorum::reached(current_configuration(configurations), |number| {
            let fallback = if number == *own { own_round } else { Round(0) };
            leader
                .progress(number)
                .map_or(fallback, Progress::counted_round)
                .0
        });
        if confirmed < round.0 {
            return;
        }
        let mut requesters = leader.reads.end_round();
        for requester in requesters.drain(..) {
            match requester {
                Requester::Host(read) => effects.push(Effect::ReadReady { read, index }),
                Requester::Follower { number, request } => {
                    self.answer_read(number, request, Some(index), effects);
                }
            }
        }
        if let RoleState::Leader(leader) = &mut self.role {
            leader.reads.reuse(requesters);
        }
    }

    /// Refuses the reads that this follower forwarded to the leader and that got no response within the maximum
    /// election timeout. The request or the response may have been lost.
    pub(crate) fn expire_forwarded_reads(&mut self, effects: &mut Vec<Effect>) {
        let timeout_ticks = self.options.election_ticks_max.number();
        let RoleState::Follower(follower) = &mut self.role else {
            return;
        };
        let mut last_expired = 0;
        while let Some(forwarded) = follower.forwarded_reads.pop_expired(timeout_ticks) {
            last_expired = forwarded.request;
            effects.push(refused(forwarded.read, ReadRefusal::LeadershipLost));
        }
        if last_expired > 0 {
            // Drop the expired requests that have not been sent yet because they are waiting for a disk write.
            let is_expired = |it: &HeldMessage| {
                matches!(it.message, Message::ReadIndex(it)
                    if it.request <= last_expired)
            };
            self.held.retain(|it| !is_expired(it));
        }
        let oldest = follower.forwarded_reads.longest_wait_ticks();
        assert!(
            oldest < Some(timeout_ticks),
            "a question waits for {oldest:?} ticks"
        );
    }

    /// Refuses all reads that were waiting on this replica as leader. Called after it has stepped down.
    pub(crate) fn refuse_leader_reads(&mut self, reads: LeaderReads, effects: &mut Vec<Effect>) {
        assert!(!self.is_leader(), "a leader refuses what it could confirm");
        for requester in reads.into_requesters() {
            match requester {
                Requester::Host(read) => effects.push(refused(read, ReadRefusal::LeadershipLost)),
                Requester::Follower { number, request } => {
                    self.answer_read(number, request, None, effects);
                }
            }
        }
    }

    /// Responds to a follower's request for a read index. An `index` of `None` refuses the request.
    fn answer_read(
        &mut self,
        to: ReplicaNumber,
        request: u64,
        index: Option<Index>,
        effects: &mut Vec<Effect>,
    ) {
        assert!(
            index.is_none() || self.is_leader(),
            "a read at {index:?} is served by a replica that does not lead"
        );
        let response = ReadIndexResponse {
            term: self.hard_state.term,
            request,
            index,
        };
        self.send(to, Message::ReadIndexResponse(response), effects);
    }
}

#[cfg(test)]
#[path = "reads_tests.rs"]
mod tests;
