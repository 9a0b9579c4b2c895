//! Computes when a leader's lease ends. During its lease, a leader can answer `BoundedLinearizable` queries without
//! contacting a quorum.
//!
//! The leader numbers its heartbeats and appends in *rounds*. By confirming a round, a follower *promises* not to help
//! elect another leader for one election timeout, unless the leader itself transfers leadership. The lease requires
//! that a quorum is bound by such promises.
//!
//! The Raft core knows which rounds each member has confirmed, but has no clock. So this file records when each round
//! started. The leader counts a promise from that time, which is before the follower received the round. It also
//! subtracts a margin for clock drift.
//!
//! Two rules keep the lease safe:
//!
//! * A start time is taken before the round is sent, so it can be too early but never too late.
//! * A lease is checked against a fresh reading of the clock after the query has arrived. So a process that was
//!   suspended for too long finds its lease expired.
//!
//! Recording begins with the first query of a term that could use a lease, so groups without such queries record
//! nothing.

use crate::limits::{LEASE_PERCENT, TICK_NS};
use crate::shard::parts::{Clock, Environment};
use crate::shard::replica::{Group, ShardContext};
use margay_raft::Round;
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, Ticks};
use std::collections::VecDeque;

/// The number of timer ticks by which a follower's promise may end early. Right after hearing from its leader, a
/// follower may count three ticks at once: the current tick and two overdue ticks.
const LEASE_EARLY_TICKS: u32 = 3;
/// The maximum number of start times that a leader stores. The stored times are far enough apart that the oldest is
/// dropped only after about one election timeout.
/// Test: `many_rounds_share_few_starts_and_none_is_too_late`.
const LEASE_STARTS_MAX: usize = 32;

/// The start times of the recent rounds of one term.
#[derive(Debug, Default)]
pub(super) struct RoundStarts {
    /// Pairs of a round and a time, both ascending. The time is a lower bound for the start of that round and of all
    /// later rounds.
    starts: VecDeque<(Round, u64)>,
}

impl RoundStarts {
    /// Records `now_ns` as the earliest possible start of the round `next_round`, replacing an earlier time for the
    /// same round. To save space, a new round is not added within `spacing_ns` of the last recorded time. That earlier
    /// time then serves for `next_round` too.
    fn record(&mut self, next_round: Round, now_ns: u64, spacing_ns: u64) {
        match self.starts.back_mut() {
            Some((round, at_ns)) if *round == next_round => *at_ns = now_ns,
            Some((_, at_ns)) if now_ns < *at_ns + spacing_ns => {}
            Some(_) | None => {
                if self.starts.len() == LEASE_STARTS_MAX {
                    self.starts.pop_front();
                }
                self.starts.push_back((next_round, now_ns));
            }
        }
    }

    /// Returns the time until which the leader can rely on the promise of a member that has confirmed `round`.
    /// `promised_ticks` is the length of the promise, as reported by that member. Returns 0 if the start of the round
    /// is unknown.
    fn promise_end_ns(&self, round: Round, promised_ticks: Ticks) -> u64 {
        let start = self
            .starts
            .iter()
            .rfind(|(first_round, _)| *first_round <= round);
        let ticks = u64::from(promised_ticks.number().saturating_sub(LEASE_EARLY_TICKS));
        start.map_or(0, |(_, at_ns)| {
            at_ns + ticks * TICK_NS / 100 * LEASE_PERCENT
        })
    }
}

impl Group {
    /// Returns the commit index if this replica is a leader with a valid lease. A linearizable query can be answered
    /// once that index is applied. Also records a start time for the next round. Must be called after the query has
    /// arrived.
    pub(super) fn lease_read_index<S: Environment>(
        &mut self,
        context: &ShardContext<S>,
    ) -> Option<Index> {
        if !context.timing.has_leases() {
            return None;
        }
        self.note_round_start(context);
        let starts = &self.leader.as_ref()?.round_starts;
        let sticky_until_ns = |round, promised_ticks| starts.promise_end_ns(round, promised_ticks);
        let end_ns = self.replica.lease_end(sticky_until_ns);
        let now_ns = context.clock.now_ns();
        let now_ns = match mutant::is(Mutant::LeaseByOldClock) {
            true => context.now_ns,
            false => now_ns,
        };
        (now_ns < end_ns).then(|| self.replica.commit_index())
    }

    /// Records a start time for the next round, if a query has tried to use a lease in this term. Called before the
    /// Raft core may start a round.
    pub(super) fn note_round_for_lease<S: Environment>(&mut self, context: &ShardContext<S>) {
        let leader = self.leader.as_ref().filter(|_| context.timing.has_leases());
        if leader.is_some_and(|it| !it.round_starts.starts.is_empty()) {
            self.note_round_start(context);
        }
    }

    /// Records the current time as the earliest start of the next round. Does nothing on a follower.
    fn note_round_start<S: Environment>(&mut self, context: &ShardContext<S>) {
        if let (Some(leader), Some(next_round)) = (&mut self.leader, self.replica.next_round()) {
            let spacing_ns = context.timing.election_ticks() * TICK_NS / LEASE_STARTS_MAX as u64;
            leader
                .round_starts
                .record(next_round, context.now_ns, spacing_ns);
        }
    }

    /// Injects a bug for mutation tests: when a heartbeat response arrives, sets the start time of its round to
    /// `now_ns`. Does nothing unless that mutant is enabled.
    pub(super) fn inject_late_round_start(&mut self, message: &margay_raft::Message, now_ns: u64) {
        if let margay_raft::Message::HeartbeatResponse(answer) = message
            && let Some(leader) = &mut self.leader
            && mutant::is(Mutant::LeaseFromEndOfRound)
        {
            let starts = leader.round_starts.starts.iter_mut();
            let answered = starts.filter(|(round, _)| *round <= answer.round);
            answered.for_each(|(_, at_ns)| *at_ns = now_ns);
        }
    }

    /// Asserts that the recorded start times are bounded in number, ascending, and not in the future. With a start time
    /// that is too late, the lease would outlast the followers' election timeouts.
    pub(super) fn check_lease<S: Environment>(&self, context: &ShardContext<S>) {
        let Some(leader) = &self.leader else { return };
        let (group, starts) = (self.id(), &leader.round_starts.starts);
        assert!(
            starts.len() <= LEASE_STARTS_MAX,
            "group {group} keeps too many starts of rounds: {starts:?}"
        );
        assert!(
            starts.iter().is_sorted_by(|a, b| a.0 < b.0),
            "the rounds of group {group} do not ascend: {starts:?}"
        );
        assert!(
            starts.iter().is_sorted_by(|a, b| a.1 <= b.1),
            "a round of group {group} started after a later one: {starts:?}"
        );
        let Some((round, at_ns)) = starts.back() else {
            return;
        };
        assert!(
            Some(*round) <= self.replica.next_round(),
            "group {group} has a start for {round:?}, which is beyond its next round"
        );
        assert!(
            *at_ns <= context.now_ns,
            "{round:?} of group {group} starts in the future, at {at_ns} ns"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn a_promise_is_shortened_by_early_ticks_and_by_drift() {
        let mut starts = RoundStarts::default();
        starts.record(Round(4), 1_000 * MS, MS);
        for (round, ticks, end_us) in [
            (3, 30, 0),
            (4, 30, 1_224_100),
            (9, 5, 1_016_600),
            (4, 2, 1_000_000),
        ] {
            let end_ns = starts.promise_end_ns(Round(round), Ticks::new(ticks));
            assert_eq!(end_ns, end_us * 1_000);
        }
    }

    #[test]
    fn many_rounds_share_few_starts_and_none_is_too_late() {
        let mut starts = RoundStarts::default();
        for round in 1..=1_000 {
            starts.record(Round(round), round * MS, 10 * MS);
        }
        assert_eq!(starts.starts.len(), LEASE_STARTS_MAX);
        for round in 1..=1_000 {
            let start_ms = starts.promise_end_ns(Round(round), Ticks::new(0)) / MS;
            assert!(start_ms <= round && (round < 700 || round < start_ms + 10));
        }
    }
}
