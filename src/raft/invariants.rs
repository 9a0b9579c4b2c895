//! Checks the invariants of a replica's state. They must hold whenever the replica has finished handling an input, such
//! as a message or a tick.
//!
//! Tests and the simulator run the check to catch a bug close to its cause. `Replica::new` also runs it on the
//! recovered state.

use crate::replica::Replica;
use crate::state::role::{Leader, RoleState};

impl Replica {
    /// Checks that this replica's state is internally consistent.
    ///
    /// # Panics
    /// Panics if an invariant is violated, which is a bug.
    pub fn check(&self) {
        self.log.check();
        self.durability.check(self.log.last_index());
        self.check_indexes();
        self.check_configurations();
        self.check_held_messages();
        match &self.role {
            RoleState::Leader(leader) => self.check_leader(leader),
            RoleState::Follower(follower) => assert!(
                follower.proven <= self.log.last_index(),
                "agreement at {} is proven without an entry",
                follower.proven
            ),
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                assert!(
                    self.may_be_voter(),
                    "a replica campaigns that never had a vote"
                );
            }
        }
    }

    /// Checks the order of the log's indexes. The *floor* is the last entry that was compacted away, and the *stable*
    /// index is the one up to which the members have the log on disk.
    fn check_indexes(&self) {
        let last_index = self.log.last_index();
        assert!(
            self.log.floor().index <= self.commit_index,
            "the floor is above the commit index"
        );
        assert!(
            self.commit_index <= last_index,
            "commit {} > last {last_index}",
            self.commit_index
        );
        assert!(
            self.stable_index <= self.commit_index,
            "stable {} > commit {}",
            self.stable_index,
            self.commit_index
        );
        assert!(
            self.log.last_position().term <= self.hard_state.term,
            "an entry is of a greater term than {}",
            self.hard_state.term
        );
    }

    /// Checks the list of configurations, which must hold one committed configuration followed by the uncommitted ones.
    /// Also checks that the flags cached from this list are up to date.
    fn check_configurations(&self) {
        assert_eq!(
            (self.is_sole_voter, self.has_only_voters),
            self.voter_flags(),
            "who votes was not noted"
        );
        let indexes = || self.configurations.iter().map(|(index, _)| *index);
        assert!(
            indexes().is_sorted_by(|a, b| a < b),
            "configurations do not ascend"
        );
        assert!(
            indexes()
                .next()
                .is_some_and(|first| first <= self.commit_index),
            "no committed configuration is kept"
        );
        assert!(
            indexes()
                .skip(1)
                .all(|index| index > self.commit_index && index <= self.last_index()),
            "configurations are kept that are committed or gone"
        );
    }

    /// Checks the outgoing messages that are held back until a write is durable.
    fn check_held_messages(&self) {
        assert!(
            self.held.iter().is_sorted_by_key(|held| held.write),
            "messages wait out of the order of their writes"
        );
        assert!(
            self.held
                .iter()
                .all(|held| !self.durability.is_durable(held.write)),
            "a message waits for a write that is durable"
        );
    }

    /// Checks the leader's term, its first entry of that term, and its view of the other members' progress.
    fn check_leader(&self, leader: &Leader) {
        let last_index = self.log.last_index();
        assert!(
            self.is_hard_state_durable(),
            "a leader's term is not durable"
        );
        let first = self.log.term_at(leader.term_start);
        assert!(
            first == Some(self.hard_state.term) || leader.term_start < self.log.floor().index,
            "a leader's first entry {} is of term {first:?}",
            leader.term_start
        );
        for (number, progress) in &leader.members {
            progress.check();
            assert!(
                progress.match_index() <= last_index,
                "member {number} proved more than the leader has"
            );
            assert!(
                self.configuration().is_member(*number),
                "{number} is no member"
            );
        }
    }
}
