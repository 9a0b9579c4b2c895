//! Leases: until when a leader knows that nobody else can be elected (thesis 6.4.1).
//!
//! A member that confirms a round has heard its leader after the round started. For the election timeout that its
//! answer names, it neither votes nor campaigns, also if it restarts: see `election`. While that holds for a quorum,
//! the leader's commit index is the group's.
//!
//! Only confirmed rounds count. That a member is not silent proves nothing: a group that wakes takes all for heard.

use crate::interface::message::Round;
use crate::replica::Replica;
use crate::state::quorum;
use crate::state::role::RoleState;
use margay_types::Ticks;
use margay_types::mutant::{self, Mutant};

impl Replica {
    /// The first round that has not started, if this replica leads.
    #[must_use]
    pub fn next_round(&self) -> Option<Round> {
        let RoleState::Leader(leader) = &self.role else {
            return None;
        };
        Some(Round(leader.round.0 + 1))
    }

    /// The time on the host's clock before which a linearizable read may be served at the commit index; 0 without a
    /// lease. `stickiness_end` says when the promise of a member ends that confirmed a round with an election timeout.
    #[must_use]
    pub fn lease_end(&self, stickiness_end: impl Fn(Round, Ticks) -> u64) -> u64 {
        let RoleState::Leader(leader) = &self.role else {
            return 0;
        };
        let is_given_up = leader.has_sent_timeout_now;
        let is_given_up = is_given_up && !mutant::is(Mutant::LeaseAfterTimeoutNow);
        // A change may leave one voter, which waits for nobody.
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

    /// May a leader's lease rest on this replica now? Whoever overrides its votes must wait until it does not.
    #[must_use]
    pub fn may_back_lease(&self) -> bool {
        self.since_leader_ticks < self.options.election_ticks_min.number() && !self.is_alone()
    }
}

#[cfg(test)]
#[path = "lease_tests.rs"]
mod tests;
