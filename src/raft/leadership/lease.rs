//! Computes the leader's *lease*: the time until which no other replica can be elected (thesis 6.4.1).
//!
//! Without a lease, each linearizable read needs a round trip to a quorum. With a lease, the leader knows that its
//! commit index is the group's latest, and can serve the read alone.
//!
//! After hearing from the leader, a member neither votes nor campaigns for a *sticky period*, even if it restarts. Each
//! response states the length of that period. The lease lasts as long as a quorum is within its sticky periods. An
//! election that the leader itself initiates overrides these periods, and so ends the lease.
//!
//! The leader also needs to know when a period began. It puts a sequence number, the *round*, in its requests. If a
//! member echoes a round, the member's sticky period began no earlier than that round. The ticks since the member's
//! last response cannot be used instead, because an idle group resets that counter when it resumes its heartbeats.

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
    /// `sticky_period_end` receives the latest round that a member has echoed, and the length of the member's sticky
    /// period. It must return the time at which the period ends, counted from the start of that round.
    #[must_use]
    pub fn lease_end(&self, sticky_period_end: impl Fn(Round, Ticks) -> u64) -> u64 {
        let RoleState::Leader(leader) = &self.role else {
            return 0;
        };
        let is_lease_forfeited = leader.has_sent_timeout_now;
        let is_lease_forfeited = is_lease_forfeited && !mutant::is(Mutant::LeaseAfterTimeoutNow);
        // There is no lease during a membership change. The change may leave a single voter, which elects itself
        // without waiting for a timeout.
        let configuration = self.configuration();
        let is_changing = configuration.is_joint()
            || self.configuration_index() > self.commit_index
            || !configuration.is_voter(self.number);
        if is_lease_forfeited || is_changing || !self.has_committed_in_term() {
            return 0;
        }
        quorum::reached(configuration, |number| match leader.progress(number) {
            Some(member) => match (member.counted_round(), member.sticky_ticks) {
                (Round(0), _) | (_, None) => 0,
                (round, Some(sticky_ticks)) => sticky_period_end(round, sticky_ticks),
            },
            None if number == self.number => u64::MAX,
            None => 0,
        })
    }

    /// Returns whether a leader's lease may currently rely on this replica's sticky period. If an operator forces this
    /// replica to become the leader without an election, that must wait until this method returns `false`.
    #[must_use]
    pub fn may_support_lease(&self) -> bool {
        self.since_leader_ticks < self.options.election_ticks_min.number() && !self.is_sole_voter()
    }
}

#[cfg(test)]
#[path = "lease_tests.rs"]
mod tests;
