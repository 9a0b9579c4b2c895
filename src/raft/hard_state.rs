//! Saves a replica's hard state (mainly its term and vote), and tracks whether that state is durable.
//!
//! A replica must not send a message that depends on its term or vote until they are on disk. The replica emits an
//! `Effect::SaveHardState` for a changed state, and remembers the id of that write. Such messages wait until the write
//! is durable.
//!
//! The hard state also has a *standing*, which says whether the replica counts towards quorums. An operator can force
//! an excluded replica to count again, under a new configuration. Until that configuration is appended, the old
//! standing (`standing_to_save`) is saved instead of the current one, so that the replica is still excluded after a
//! crash.

use crate::interface::effects::Effect;
use crate::interface::entry::HardState;
use crate::replica::Replica;
use alloc::vec::Vec;
use margay_types::ReplicaNumber;

impl Replica {
    /// Emits a write of the hard state if the state has changed since it was last saved.
    #[inline]
    pub(crate) fn save_hard_state(&mut self, effects: &mut Vec<Effect>) {
        if self.hard_state != self.saved_hard_state {
            self.write_hard_state(effects);
        }
    }

    /// Emits the write for `save_hard_state`. Panics if the term has decreased, or a vote has changed within a term.
    #[cold]
    #[inline(never)]
    fn write_hard_state(&mut self, effects: &mut Vec<Effect>) {
        let (current, previous) = (self.hard_state, self.saved_hard_state);
        let keeps_vote = previous.voted_for.is_none() || current.voted_for == previous.voted_for;
        let is_vote_valid = current.term > previous.term || keeps_vote;
        assert!(
            current.term >= previous.term && is_vote_valid,
            "{previous:?} is followed by {current:?}"
        );
        let write = self.durability.issue();
        self.saved_hard_state = self.hard_state;
        self.hard_state_write = write;
        let standing = self.memory.standing_to_save.unwrap_or(current.standing);
        let hard_state = HardState {
            standing,
            ..current
        };
        effects.push(Effect::SaveHardState { write, hard_state });
    }

    /// Sets [`HardState::copied_to`], and emits a write that saves it.
    ///
    /// The value names the member that was sent a snapshot whose state a majority had not confirmed. Raft only stores
    /// it for the caller. Messages that depend only on the term and the vote do not wait for this write.
    pub fn save_copied_to(&mut self, copied_to: Option<ReplicaNumber>, effects: &mut Vec<Effect>) {
        (self.hard_state.copied_to, self.saved_hard_state.copied_to) = (copied_to, copied_to);
        let standing = self
            .memory
            .standing_to_save
            .unwrap_or(self.saved_hard_state.standing);
        let (write, hard_state) = (
            self.durability.issue(),
            HardState {
                standing,
                ..self.saved_hard_state
            },
        );
        self.copied_to_write = write;
        effects.push(Effect::SaveHardState { write, hard_state });
    }

    /// Returns [`HardState::copied_to`] if its latest value is on disk, and `None` while that value is being written.
    #[must_use]
    pub fn durable_copied_to(&self) -> Option<ReplicaNumber> {
        self.saved_hard_state
            .copied_to
            .filter(|_| self.durability.is_durable(self.copied_to_write))
    }

    /// Returns whether the current term and vote are on disk. Also returns `false` if any change of the hard state has
    /// yet to be emitted for writing. A write in flight that only saves `copied_to` does not affect the result.
    pub(crate) fn is_hard_state_durable(&self) -> bool {
        self.hard_state == self.saved_hard_state
            && self.durability.is_durable(self.hard_state_write)
    }
}
