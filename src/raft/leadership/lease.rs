//! Computes the leader's *lease*: the time until which no other replica can be elected (thesis 6.4.1).
//!
//! Without a lease, each linearizable read needs a round trip to a quorum. With a lease, the leader knows that its
//! commit index is the group's latest, and can serve the read alone.
//!
//! A *round* is a sequence number that the leader puts in its requests. A member that echoes a round has heard from the
//! leader after that round started. Its response also states a period during which it will neither vote nor campaign,
//! even if it restarts (leader stickiness, see `election`). The exception is an election that the leader itself
//! initiates, which ends the lease. Otherwise the lease lasts as long as the period has not ended for a quorum.
//!
//! Only echoed rounds count. The leader's count of ticks since it last heard from a member proves nothing, because that
//! count is reset when an idle group resumes its heartbeats.

use crate::interface::message::Round;
use crate::replica::Replica;
use crate::state::quorum;
use crate::state::role::RoleState;
use margay_types::Ticks;
use margay_types::mutant::{self, Mutant};

impl Replica {
    /// Returns the number of the leader's next round of heartbeats or appends, or `None` if this replica is not the
    /// leader.
    #[must_use]
    pub fn next_round(&self) -> Option<Round> {
        let RoleState::Leader(leader) = &self.role else {
            return None;
        };
        Some(Round(leader.round.0 + 1))
    }

    /// Returns the end of the leader's lease on the caller's clock, or 0 if this replica has no lease. Before that
    /// time, a linearizable read may be served at the commit index.
    ///
    /// `stickiness_end` is given the latest round that a member has confirmed, and the period for which the member
    /// refuses to vote for other candidates. It must return the time at which that period ends.
    #[must_use]
    pub fn lease_end(&self, stickiness_end: impl Fn(Round, Ticks) -> u64) -> u64 {
        let RoleState::Leader(leader) = &self.role else {
            return 0;
        };
        let is_given_up = leader.has_sent_timeout_now;
        let is_given_up = is_given_up && !mutant::is(Mutant::LeaseAfterTimeoutNow);
        // There is no lease during a membership change. The change may leave a single voter, which elects itself
        // without waiting for a timeout.
        let configuration = self.configuration();
        let is_changing = configuration.is_joint()
            || self.configuration_index() > self.commit_index
            || !configuration.is_voter(self.number);
        if is_given_up || is_changing || !self.has_committed_in_term() {
            return 0;
        }
        quorum::reached(configuration, |number| match leader.progress(number) {
            Some(member) => match (member.counted_round(), member.sticky_ticks) {
                (Round(0), _) | (_, None) => 0,
                (round, Some(sticky_ticks)) => stickiness_end(round, sticky_ticks),
            },
            None if number == self.number => u64::MAX,
            None => 0,
        })
    }

    /// Returns whether a leader's lease may currently rely on this replica not voting for another candidate. An
    /// operator can force a replica to take over without an election. Such a forced recovery must wait until this
    /// returns `false`.
    #[must_use]
    pub fn may_support_lease(&self) -> bool {
        self.since_leader_ticks < self.options.election_ticks_min.number() && !self.is_alone()
    }
}

#[cfg(test)]
#[path = "lease_tests.rs"]
mod tests;
