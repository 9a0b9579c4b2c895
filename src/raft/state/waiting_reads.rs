//! Queues linearizable reads that are waiting for their *read index*, the log index at which they may be served.
//!
//! A leader must first confirm that it is still the leader. It does so with a *round*: heartbeats with a new sequence
//! number, to which a quorum must respond. A follower forwards each read to its leader, and waits for the response. The
//! protocol is in `agreement/reads.rs`.

use crate::interface::effects::{Effect, ReadId, ReadRefusal};
use crate::interface::message::Round;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;
use margay_types::{Index, ReplicaNumber};

/// The maximum number of reads that may wait in one replica. Further reads are refused.
/// Tests: `more_reads_than_a_leader_keeps_are_refused_whoever_asks`, `more_reads_than_a_follower_keeps_are_refused`.
pub(crate) const READS_WAITING_MAX: usize = 16_384;

/// The origin of a read. `Host` is the local code that drives this replica. `Follower` is a follower that forwarded the
/// read, with the request number that it chose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    Host(ReadId),
    Follower { number: ReplicaNumber, request: u64 },
}

/// A round that has been started to confirm reads, and is waiting for a quorum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRound {
    pub(crate) round: Round,
    /// The reads may be served at this index once the round is confirmed.
    pub(crate) index: Index,
}

/// The reads that are waiting on a leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderReads {
    /// The reads that wait for the next round.
    arrived: Vec<Requester>,
    /// The reads that the round in flight is confirming.
    confirming: Vec<Requester>,
    current_round: Option<ReadRound>,
}

/// A read that a follower has forwarded to its leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForwardedRead {
    /// The number of the request that was sent to the leader.
    pub(crate) request: u64,
    pub(crate) read: ReadId,
    waited_ticks: u32,
}

/// The reads that a follower has forwarded to its leader, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForwardedReads {
    waiting: VecDeque<ForwardedRead>,
}

impl LeaderReads {
    pub(crate) fn is_full(&self) -> bool {
        self.arrived.len() + self.confirming.len() >= READS_WAITING_MAX
    }

    /// Returns whether no reads are waiting.
    pub(crate) fn is_empty(&self) -> bool {
        self.arrived.is_empty() && self.confirming.is_empty()
    }

    /// Adds a read, which waits for the next round.
    pub(crate) fn push(&mut self, requester: Requester) {
        self.arrived.push(requester);
    }

    /// Returns whether reads are waiting for a new round, and no round is in flight.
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

    /// Returns the round in flight, if there is one.
    pub(crate) fn current_round(&self) -> Option<ReadRound> {
        self.current_round
    }

    /// Ends a confirmed round, and returns its reads, which can now be served.
    pub(crate) fn end_round(&mut self) -> Vec<Requester> {
        self.current_round = None;
        mem::take(&mut self.confirming)
    }

    /// Stores `served` so that later rounds can reuse its allocation. It must be the vector from `end_round`, emptied.
    pub(crate) fn reuse(&mut self, served: Vec<Requester>) {
        self.confirming = served;
    }

    /// Returns the requesters of all waiting reads, oldest first.
    pub(crate) fn into_requesters(self) -> impl Iterator<Item = Requester> {
        self.confirming.into_iter().chain(self.arrived)
    }

    /// Drops the reads that `member` forwarded. Called when the member has restarted or reconnected. A restarted member
    /// may reuse its request numbers, and would mistake an old response for a new one.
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

    /// Adds a read that is being forwarded to the leader.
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

    /// Removes and returns the read with this request number, if it is still waiting.
    pub(crate) fn take(&mut self, request: u64) -> Option<ReadId> {
        let at = self
            .waiting
            .binary_search_by_key(&request, |forwarded| forwarded.request);
        self.waiting
            .remove(at.ok()?)
            .map(|forwarded| forwarded.read)
    }

    /// Removes and returns the oldest read if it has waited for at least `timeout_ticks`.
    pub(crate) fn pop_expired(&mut self, timeout_ticks: u32) -> Option<ForwardedRead> {
        self.waiting
            .pop_front_if(|forwarded| forwarded.waited_ticks >= timeout_ticks)
    }

    /// Adds `ticks` to the waiting time of each read.
    pub(crate) fn count_ticks(&mut self, ticks: u32) {
        for forwarded in &mut self.waiting {
            forwarded.waited_ticks = forwarded.waited_ticks.saturating_add(ticks);
        }
    }

    /// Returns for how many ticks the oldest read has waited, or `None` if no read is waiting.
    pub(crate) fn longest_wait_ticks(&self) -> Option<u32> {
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
