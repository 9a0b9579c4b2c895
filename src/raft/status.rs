//! What a host, a script or a status page may look at; nothing here changes anything.

use crate::interface::configuration::Configuration;
use crate::interface::effects::Role;
use crate::interface::entry::{HardState, Position};
use crate::replica::{Replica, in_force};
use crate::state::progress::MemberProgress;
use crate::state::quorum;
use crate::state::role::RoleState;
use margay_types::{Index, ReplicaNumber, Term};

impl Replica {
    /// Its number in the group.
    #[must_use]
    pub fn number(&self) -> ReplicaNumber {
        self.number
    }

    /// The current role.
    #[must_use]
    pub fn role(&self) -> Role {
        self.role.name()
    }

    /// Does it lead?
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    /// Is it true of a quorum of its voters?
    #[must_use]
    pub fn is_true_of_quorum(&self, is_true_of: impl Fn(ReplicaNumber) -> bool) -> bool {
        quorum::holds(self.configuration(), is_true_of)
    }

    /// The latest term that it knows.
    #[must_use]
    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    /// Term and vote.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The configuration in force.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        in_force(&self.configurations)
    }

    /// Index of the entry with the configuration in force; `ZERO` if no entry contains it.
    #[must_use]
    pub fn configuration_index(&self) -> Index {
        self.configurations
            .last()
            .map_or(Index::ZERO, |(index, _)| *index)
    }

    /// The newest configuration that is known to be committed.
    ///
    /// # Panics
    /// Never: one is always kept.
    #[must_use]
    pub fn committed_configuration(&self) -> &Configuration {
        &self
            .configurations
            .first()
            .expect("one configuration is always kept")
            .1
    }

    /// Index of the entry with [`Self::committed_configuration`].
    #[must_use]
    pub fn committed_configuration_index(&self) -> Index {
        self.configurations.first().map_or(Index::ZERO, |it| it.0)
    }

    /// The leader, if it is known.
    #[must_use]
    pub fn leader(&self) -> Option<ReplicaNumber> {
        match &self.role {
            RoleState::Leader(_) => Some(self.number),
            RoleState::Follower(follower) => follower.leader,
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => None,
        }
    }

    /// Highest index known to be committed.
    #[must_use]
    pub fn commit_index(&self) -> Index {
        self.commit_index
    }

    /// Highest index up to which every entry is on this disk.
    #[must_use]
    pub fn durable_index(&self) -> Index {
        self.durability.durable_index()
    }

    /// The last entry, durable or not.
    #[must_use]
    pub fn last_index(&self) -> Index {
        self.log.last_index()
    }

    /// The last entry with its term.
    #[must_use]
    pub fn last_position(&self) -> Position {
        self.log.last_position()
    }

    /// The position before the first entry that may be sent.
    #[must_use]
    pub fn log_floor(&self) -> Position {
        self.log.floor()
    }

    /// The last entry that is durable on every member that is not passive, as far as the leaders have said so.
    #[must_use]
    pub fn stable_index(&self) -> Index {
        self.stable_index
    }

    /// Term of an entry; `None` below the floor and after the last entry.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// The progress of each other member; empty unless this replica leads.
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
