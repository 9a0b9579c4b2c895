//! Provides read-only access to a replica's state. It is used by the code that drives the replica, by tests and by
//! status reports.

use crate::interface::configuration::Configuration;
use crate::interface::effects::Role;
use crate::interface::entry::{HardState, Position};
use crate::replica::{Replica, current_configuration};
use crate::state::progress::MemberProgress;
use crate::state::quorum;
use crate::state::role::RoleState;
use margay_types::{Index, ReplicaNumber, Term};

impl Replica {
    /// Returns this replica's number within its group.
    #[must_use]
    pub fn number(&self) -> ReplicaNumber {
        self.number
    }

    /// Returns the current role.
    #[must_use]
    pub fn role(&self) -> Role {
        self.role.kind()
    }

    /// Returns whether this replica is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    /// Returns whether the voters for which `is_true_of` returns `true` form a quorum of the configuration in force.
    #[must_use]
    pub fn is_true_of_quorum(&self, is_true_of: impl Fn(ReplicaNumber) -> bool) -> bool {
        quorum::is_quorum(self.configuration(), is_true_of)
    }

    /// Returns the current term.
    #[must_use]
    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    /// Returns the current hard state, which includes the term and the vote. It may not be durable yet.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Returns the configuration in force, which is the newest one, whether or not it is committed.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        current_configuration(&self.configurations)
    }

    /// Returns the log index of the configuration in force. Returns zero for an initial configuration, which no entry
    /// contains.
    ///
    /// If the entry was compacted away, its index may be unknown. The result is then zero, or the index up to which the
    /// log was compacted.
    #[must_use]
    pub fn configuration_index(&self) -> Index {
        self.configurations
            .last()
            .map_or(Index::ZERO, |(index, _)| *index)
    }

    /// Returns the newest configuration that is known to be committed.
    ///
    /// # Panics
    /// Never panics in practice, because a replica always keeps a committed configuration.
    #[must_use]
    pub fn committed_configuration(&self) -> &Configuration {
        &self
            .configurations
            .first()
            .expect("one configuration is always kept")
            .1
    }

    /// Returns the log index of [`Self::committed_configuration`].
    #[must_use]
    pub fn committed_configuration_index(&self) -> Index {
        self.configurations.first().map_or(Index::ZERO, |it| it.0)
    }

    /// Returns the current leader, if it is known.
    #[must_use]
    pub fn leader(&self) -> Option<ReplicaNumber> {
        match &self.role {
            RoleState::Leader(_) => Some(self.number),
            RoleState::Follower(follower) => follower.leader,
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => None,
        }
    }

    /// Returns the highest index that is known to be committed.
    #[must_use]
    pub fn commit_index(&self) -> Index {
        self.commit_index
    }

    /// Returns the highest index up to which all entries are on the local disk.
    #[must_use]
    pub fn durable_index(&self) -> Index {
        self.durability.durable_index()
    }

    /// Returns the index of the last entry, whether or not that entry is durable.
    #[must_use]
    pub fn last_index(&self) -> Index {
        self.log.last_index()
    }

    /// Returns the index and term of the last entry.
    #[must_use]
    pub fn last_position(&self) -> Position {
        self.log.last_position()
    }

    /// Returns the log's floor: the position just before the first entry that this replica can still send. The entries
    /// up to the floor may have been compacted away.
    #[must_use]
    pub fn log_floor(&self) -> Position {
        self.log.floor()
    }

    /// Returns the highest index that is known to be committed, and durable on all members. A follower learns this
    /// index from the leader.
    ///
    /// Two kinds of members may still lack these entries: passive members (non-voters that the group never waits for),
    /// and members that were added after the index was reached.
    #[must_use]
    pub fn stable_index(&self) -> Index {
        self.stable_index
    }

    /// Returns the term of the entry at `index`. Returns `None` if `index` is below `log_floor` or after the last
    /// entry.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// Returns the replication progress of each other member. The iterator is empty unless this replica is the leader.
    pub fn progress(&self) -> impl Iterator<Item = MemberProgress> + '_ {
        let members = match &self.role {
            RoleState::Leader(leader) => leader.members.as_slice(),
            RoleState::Follower(_) | RoleState::PreCandidate(_) | RoleState::Candidate(_) => &[],
        };
        members
            .iter()
            .map(|(number, progress)| progress.status(*number))
    }
}
