//! Reads that wait for the index at which they may be served: at a leader, and at a follower that asked its leader.

use crate::interface::effects::{Effect, ReadId, ReadRefusal};
use crate::interface::message::Round;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;
use margay_types::{Index, ReplicaNumber};

/// Most reads that wait in one replica for their index; more are refused.
/// Tests: `more_reads_than_a_leader_keeps_are_refused_whoever_asks`, `more_reads_than_a_follower_keeps_are_refused`.
pub(crate) const READS_WAITING_MAX: usize = 16_384;

/// Where a read came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    Host(ReadId),
    Follower { number: ReplicaNumber, request: u64 },
}

/// Reads whose round is on its way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRound {
    pub(crate) round: Round,
    /// The reads may be served at this index once the round is confirmed.
    pub(crate) index: Index,
}

/// Reads for which a leader has to find an index.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderReads {
    arrived: Vec<Requester>,
    confirming: Vec<Requester>,
    current_round: Option<ReadRound>,
}

/// A read that was passed on to the leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForwardedRead {
    pub(crate) request: u64,
    pub(crate) read: ReadId,
    waited_ticks: u32,
}

/// Reads for which a follower has asked its leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForwardedReads {
    waiting: VecDeque<ForwardedRead>,
}

impl LeaderReads {
    pub(crate) fn is_full(&self) -> bool {
        self.arrived.len() + self.confirming.len() >= READS_WAITING_MAX
    }

    /// Are there no waiting reads?
    pub(crate) fn is_empty(&self) -> bool {
        self.arrived.is_empty() && self.confirming.is_empty()
    }

    /// Adds a read, which waits for the next round.
    pub(crate) fn push(&mut self, requester: Requester) {
        self.arrived.push(requester);
    }

    /// Does a round wait to be started?
    pub(crate) fn wants_round(&self) -> bool {
        self.current_round.is_none() && !self.arrived.is_empty()
    }

    /// Starts a round for all reads that have arrived so far.
    pub(crate) fn start_round(&mut self, round: Round, index: Index) {
        assert!(
            self.confirming.is_empty(),
            "reads are confirmed without a round"
        );
        mem::swap(&mut self.arrived, &mut self.confirming);
        self.current_round = Some(ReadRound { round, index });
    }

    /// The round in progress.
    pub(crate) fn current_round(&self) -> Option<ReadRound> {
        self.current_round
    }

    /// Ends a confirmed round, and returns its reads, which can now be served.
    pub(crate) fn end_round(&mut self) -> Vec<Requester> {
        self.current_round = None;
        mem::take(&mut self.confirming)
    }

    /// Takes back the empty list of a round that ended, so that the next one allocates nothing.
    pub(crate) fn reuse(&mut self, served: Vec<Requester>) {
        self.confirming = served;
    }

    /// All waiting reads, the oldest first.
    pub(crate) fn into_requesters(self) -> impl Iterator<Item = Requester> {
        self.confirming.into_iter().chain(self.arrived)
    }

    /// Questions of an earlier life of that member: its new life may use their numbers again.
    pub(crate) fn forget(&mut self, member: ReplicaNumber) {
        let is_other = |requester: &Requester| match requester {
            Requester::Host(_) => true,
            Requester::Follower { number, .. } => *number != member,
        };
        self.arrived.retain(is_other);
        self.confirming.retain(is_other);
    }
}

impl ForwardedReads {
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= READS_WAITING_MAX
    }

    /// Adds a read that is passed on to the leader.
    pub(crate) fn push(&mut self, request: u64, read: ReadId) {
        let newest = self.waiting.back().map(|forwarded| forwarded.request);
        assert!(
            newest < Some(request),
            "request {request} follows {newest:?}"
        );
        self.waiting.push_back(ForwardedRead {
            request,
            read,
            waited_ticks: 0,
        });
    }

    /// Takes the read of this request, unless it was answered before.
    pub(crate) fn take(&mut self, request: u64) -> Option<ReadId> {
        let at = self
            .waiting
            .binary_search_by_key(&request, |forwarded| forwarded.request);
        self.waiting
            .remove(at.ok()?)
            .map(|forwarded| forwarded.read)
    }

    /// Takes the oldest read, if it has waited that long.
    pub(crate) fn pop_expired(&mut self, timeout_ticks: u32) -> Option<ForwardedRead> {
        self.waiting
            .pop_front_if(|forwarded| forwarded.waited_ticks >= timeout_ticks)
    }

    /// Counts ticks that passed.
    pub(crate) fn count_ticks(&mut self, ticks: u32) {
        for forwarded in &mut self.waiting {
            forwarded.waited_ticks = forwarded.waited_ticks.saturating_add(ticks);
        }
    }

    /// For how long the oldest question has waited.
    pub(crate) fn oldest_ticks(&self) -> Option<u32> {
        let oldest = self.waiting.front().map(|forwarded| forwarded.waited_ticks);
        let newest = self.waiting.back().map(|forwarded| forwarded.waited_ticks);
        assert!(
            oldest >= newest,
            "questions of {oldest:?} and {newest:?} ticks lost their order"
        );
        oldest
    }

    pub(crate) fn refuse_all(self, effects: &mut Vec<Effect>) {
        for forwarded in self.waiting {
            effects.push(refused(forwarded.read, ReadRefusal::LeadershipLost));
        }
    }
}

pub(crate) fn refused(read: ReadId, reason: ReadRefusal) -> Effect {
    Effect::ReadRefused { read, reason }
}
