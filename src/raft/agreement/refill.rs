//! Installs a snapshot on a replica (Raft's InstallSnapshot), which the code calls a *refill*.
//!
//! A replica needs a snapshot when it cannot catch up from the log, for example because the leader has compacted the
//! entries that it lacks. A snapshot holds the group's state at one log position. The effect of installing it depends
//! on whether the local log has the entry at that position. For a snapshot at index 90:
//!
//! * If the log ends before 90, or has a conflicting entry there, the whole log is discarded. It continues at 91.
//! * If the log has the matching entry at 90, the entries from 91 on stay. Only the state machine needs the snapshot.
//!
//! The caller must check that the snapshot holds committed state. It then calls [`Replica::install`], and writes the
//! snapshot to disk as one record, under the returned write id. A restart finds the old log until that record is
//! durable. If the log was discarded, the replica therefore acknowledges no new entries before then.

use crate::interface::configuration::Configuration;
use crate::interface::effects::{Effect, WriteId};
use crate::interface::entry::{Position, Standing};
use crate::replica::Replica;
use crate::state::log::Log;
use crate::state::role::RoleState;
use alloc::vec;
use alloc::vec::Vec;
use margay_types::Index;

/// The effect that installing a snapshot has on a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefillMode {
    /// The log has the entry at the snapshot's position. The later entries stay, and are applied on top of the
    /// snapshot.
    KeepsLog,
    /// The log ends before the snapshot's position, or has a conflicting entry there. The snapshot replaces the whole
    /// log.
    ReplacesLog,
}

impl Replica {
    /// Declares that the group's log begins after a *first snapshot* from outside the group, such as a restored backup.
    /// That snapshot counts as committed.
    ///
    /// Until this replica has installed a snapshot, it may vote but does not campaign. As leader, it would start a log
    /// that lacks the snapshot's state.
    pub fn begin_with_snapshot(&mut self) {
        self.begins_with_snapshot = true;
    }

    /// Returns whether the group begins with a snapshot (see `begin_with_snapshot`), and this replica has installed
    /// neither that snapshot nor a later one.
    #[must_use]
    pub fn lacks_first_snapshot(&self) -> bool {
        self.begins_with_snapshot && self.log.last_index() == Index::ZERO
    }

    /// Adopts the term of the group's first snapshot, whose position is `at`, so that the snapshot can be installed.
    /// The snapshot comes from outside the group, so no leader has announced its term.
    pub fn adopt_snapshot_term(&mut self, at: Position, effects: &mut Vec<Effect>) {
        self.learn_term(at.term, effects);
        self.is_in_first_snapshot_term = self.hard_state.term == at.term;
        self.finish_input(effects);
    }

    /// Returns the effect that installing a committed snapshot at position `at` would have on the log.
    ///
    /// Returns `None` if the snapshot cannot be installed:
    /// * This replica is the leader.
    /// * This replica is split (its log has diverged from another member's), so an operator must decide which log to
    ///   keep.
    /// * The log is already compacted beyond `at`, or has a different committed entry there.
    /// * The snapshot's term is greater than this replica's current term.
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

    /// Handles the leader's offer of a snapshot at position `at`.
    ///
    /// If this follower already has the entry at `at`, or has compacted beyond it, it needs no snapshot. It records
    /// that its log matches the leader's up to `at`, and reports that in its heartbeat responses. Otherwise a leader
    /// that missed an acknowledgement would offer the snapshot forever.
    ///
    /// A split replica (one whose log has diverged from another member's) ignores the offer.
    pub fn on_snapshot_offered(&mut self, at: Position) {
        let has_entry =
            at.index < self.log.floor().index || self.log.term_at(at.index) == Some(at.term);
        if has_entry
            && self.standing() != Standing::Split
            && let RoleState::Follower(follower) = &mut self.role
        {
            follower.proven = follower.proven.max(at.index);
        }
    }

    /// Installs the snapshot at position `at`. `configuration` is the configuration that was in force there, with its
    /// log index. All entries up to `at` count as committed afterwards.
    ///
    /// Returns the effect on the log, and the id of the write with which the caller must store the snapshot.
    ///
    /// # Panics
    /// Panics if [`Self::refill_mode_at`] returns `None` for `at`, or if this replica is not a follower.
    pub fn install(
        &mut self,
        at: Position,
        configuration: (Index, Configuration),
        effects: &mut Vec<Effect>,
    ) -> (RefillMode, WriteId) {
        let refill = self.refill_mode_at(at);
        let refill = refill.unwrap_or_else(|| panic!("the state at {at:?} cannot be used here"));
        // Write the hard state first, so that the disk never has a snapshot of a term without that term.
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
        if self.is_in_first_snapshot_term {
            // Switch to the short timeouts of `election_timeout_range`.
            self.restart_election_timer();
        }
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
        self.prepare_log_replacement();
        let committed = self.commit_index;
        let tail_entries_max = self.options.tail_entries_max;
        self.log = Log::new(at, vec![], at.index, tail_entries_max);
        self.commit_index = at.index;
        self.configurations = vec![(index, configuration)];
        self.update_voter_flags();
        effects.push(Effect::ConfigurationChanged { index });
        self.durability.replace_log(committed, at.index)
    }
}

#[cfg(test)]
#[path = "refill_tests.rs"]
mod tests;
