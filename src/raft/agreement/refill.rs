//! A refill: the state of the group at one index replaces what a replica lacks.
//!
//! ```text
//!   log here, and the state at 90     1 .. 40                   its entries go: the log goes on from 90
//!                                     1 .. 40, 41 of a lost leader .. 95        likewise
//!                                     1 .......................... 95           they stay; the machine needs the state
//! ```
//!
//! The host has checked that a leader committed the state, and writes it as one record with the write that
//! [`Replica::install`] returns. Until that record is durable, a restart finds the old log. So nothing behind the state
//! is acknowledged before.

use crate::interface::configuration::Configuration;
use crate::interface::effects::{Effect, WriteId};
use crate::interface::entry::{Position, Standing};
use crate::replica::Replica;
use crate::state::log::Log;
use crate::state::role::RoleState;
use alloc::vec;
use alloc::vec::Vec;
use margay_types::Index;

/// What a state at an index means for the log of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefillMode {
    /// The log has the entry at that index. What follows it stays, and is applied to the state.
    KeepsLog,
    /// The log ends before, or went another way. The state replaces all of it.
    ReplacesLog,
}

impl Replica {
    /// The log of this group begins behind a state from outside, which counts as committed. Until this replica has a
    /// state, it votes and does not campaign: as a leader it would begin another log.
    pub fn begin_with_state(&mut self) {
        self.begins_with_state = true;
    }

    /// Does it wait for such a state, or for a later one?
    #[must_use]
    pub fn lacks_first_state(&self) -> bool {
        self.begins_with_state && self.log.last_index() == Index::ZERO
    }

    /// That first state is about to come from outside. No leader has told its term.
    pub fn expect_first_state(&mut self, at: Position, effects: &mut Vec<Effect>) {
        self.learn_term(at.term, effects);
        self.finish_input(effects);
    }

    /// What the committed state at `at` would mean for the log here. `None` if it cannot be used: this replica leads,
    /// its log begins later, or it has another committed entry there. Nor does a state replace a log of a split group:
    /// an operator decides which side is kept.
    #[must_use]
    pub fn refill_mode_at(&self, at: Position) -> Option<RefillMode> {
        let is_known_term = at.term <= self.hard_state.term;
        let is_split = self.standing() == Standing::Split;
        if self.is_leader() || is_split || at.index < self.log.floor().index || !is_known_term {
            return None;
        }
        if self.log.term_at(at.index) == Some(at.term) {
            return Some(RefillMode::KeepsLog);
        }
        (at.index > self.commit_index).then_some(RefillMode::ReplacesLog)
    }

    /// The leader offers its state at `at`. If the log has that entry, it agrees with the leader's up to there, and
    /// answers to heartbeats say so. Otherwise a leader that missed an acknowledgement would offer the state for ever.
    pub fn on_state_offered(&mut self, at: Position) {
        let is_held =
            at.index < self.log.floor().index || self.log.term_at(at.index) == Some(at.term);
        if is_held
            && self.standing() != Standing::Split
            && let RoleState::Follower(follower) = &mut self.role
        {
            follower.proven = follower.proven.max(at.index);
        }
    }

    /// The host has the state at `at`, with the configuration that was in force there. Everything up to `at` is
    /// committed from now on.
    ///
    /// # Panics
    /// If [`Self::refill_mode_at`] says that the state cannot be used, or this replica does not follow.
    pub fn install(
        &mut self,
        at: Position,
        configuration: (Index, Configuration),
        effects: &mut Vec<Effect>,
    ) -> (RefillMode, WriteId) {
        let refill = self.refill_mode_at(at);
        let refill = refill.unwrap_or_else(|| panic!("the state at {at:?} cannot be used here"));
        // The term before the state of that term, in the same log.
        self.save_hard_state(effects);
        let write = match refill {
            RefillMode::KeepsLog => {
                if at.index > self.commit_index {
                    self.advance_commit(at.index, effects);
                }
                self.on_log_floor(at);
                self.durability.issue()
            }
            RefillMode::ReplacesLog => self.replace_log(at, configuration, effects),
        };
        let RoleState::Follower(follower) = &mut self.role else {
            panic!("a state is installed in the middle of an election")
        };
        follower.proven = follower.proven.max(at.index);
        self.finish_input(effects);
        let (commit, last) = (self.commit_index, self.log.last_index());
        assert!(
            at.index <= commit && commit <= last,
            "the state at {at:?} is here, {commit} is committed and {last} is last"
        );
        (refill, write)
    }

    fn replace_log(
        &mut self,
        at: Position,
        (index, configuration): (Index, Configuration),
        effects: &mut Vec<Effect>,
    ) -> WriteId {
        assert!(
            index <= at.index,
            "the configuration at {index} was in force at {at:?}"
        );
        self.prepare_replacement();
        let committed = self.commit_index;
        let tail_entries_max = self.options.tail_entries_max;
        self.log = Log::new(at, vec![], at.index, tail_entries_max);
        self.commit_index = at.index;
        self.configurations = vec![(index, configuration)];
        self.update_voter_flags();
        effects.push(Effect::ConfigurationChanged { index });
        self.durability.replace(committed, at.index)
    }
}

#[cfg(test)]
#[path = "refill_tests.rs"]
mod tests;
