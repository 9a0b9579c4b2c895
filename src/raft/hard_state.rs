//! Gives the hard state to the log, and knows when it is durable.

use crate::interface::effects::Effect;
use crate::interface::entry::HardState;
use crate::replica::Replica;
use alloc::vec::Vec;
use margay_types::ReplicaNumber;

impl Replica {
    /// Gives the hard state to the log if it changed since the last time.
    #[inline]
    pub(crate) fn save_hard_state(&mut self, effects: &mut Vec<Effect>) {
        if self.hard_state != self.saved {
            self.write_hard_state(effects);
        }
    }

    #[cold]
    #[inline(never)]
    fn write_hard_state(&mut self, effects: &mut Vec<Effect>) {
        let (now, before) = (self.hard_state, self.saved);
        let keeps_vote = before.voted_for.is_none() || now.voted_for == before.voted_for;
        let may_vote = now.term > before.term || keeps_vote;
        assert!(
            now.term >= before.term && may_vote,
            "{before:?} is followed by {now:?}"
        );
        let write = self.durability.issue();
        self.saved = self.hard_state;
        self.saved_by = write;
        let standing = self.memory.stored_standing.unwrap_or(now.standing);
        let hard_state = HardState { standing, ..now };
        effects.push(Effect::SaveHardState { write, hard_state });
    }

    /// Stores [`HardState::copied_to`]. No message waits for this write: term and vote stay as they are.
    pub fn save_copied_to(&mut self, copied_to: Option<ReplicaNumber>, effects: &mut Vec<Effect>) {
        (self.hard_state.copied_to, self.saved.copied_to) = (copied_to, copied_to);
        let standing = self.memory.stored_standing.unwrap_or(self.saved.standing);
        let (write, hard_state) = (
            self.durability.issue(),
            HardState {
                standing,
                ..self.saved
            },
        );
        self.copied_to_saved_by = write;
        effects.push(Effect::SaveHardState { write, hard_state });
    }

    /// [`HardState::copied_to`], once it is on disk.
    #[must_use]
    pub fn durable_copied_to(&self) -> Option<ReplicaNumber> {
        self.saved
            .copied_to
            .filter(|_| self.durability.is_durable(self.copied_to_saved_by))
    }

    /// Are term and vote, as they are now, on disk?
    pub(crate) fn is_hard_state_durable(&self) -> bool {
        self.hard_state == self.saved && self.durability.is_durable(self.saved_by)
    }
}
