//! Tracks the *witnesses*: the voters that must still confirm that this replica's state is correct, after this replica
//! has sent a copy of that state to another member.
//!
//! Replicas detect a faulty state machine by comparing their *effect chains*. A chain is a hash of all results so far,
//! and the chain of the majority wins. So a leader normally sends its state only after a majority has confirmed its
//! chain.
//!
//! But suppose that one of three voters is down, and another is far behind. The group can continue only if the leader
//! sends its state unconfirmed. The receiver then agrees with the leader, whether the leader is right or wrong. The two
//! would outvote the third voter when it returns.
//!
//! So the sender does not report its own chain until enough witnesses have reported the same chain, and it stops its
//! machine if a witness reports a different one. This rule survives a restart, because the sender saves the receiver's
//! number in its persistent Raft state.

use margay_types::{Index, ReplicaNumber};

/// The voters whose confirmation of a sent state is awaited.
#[derive(Debug)]
pub(super) struct Witnesses {
    /// The member that received the state.
    copied_to: ReplicaNumber,
    /// The index of the newest state that was sent.
    state_index: Index,
    awaited: Vec<ReplicaNumber>,
    /// The number of further confirmations that are needed for a majority.
    missing_count: usize,
}

impl Witnesses {
    /// Starts to wait for `missing_count` confirmations from the voters in `unconfirmed`. The receiver, `copied_to`,
    /// cannot be a witness and is left out. If `missing_count` is 0, no voter is awaited.
    pub(super) fn new(
        copied_to: ReplicaNumber,
        state_index: Index,
        mut unconfirmed: Vec<ReplicaNumber>,
        missing_count: usize,
    ) -> Self {
        unconfirmed.retain(|voter| *voter != copied_to && missing_count > 0);
        Self {
            copied_to,
            state_index,
            awaited: unconfirmed,
            missing_count,
        }
    }

    /// Returns the member that received the state, or `None` if no witness is awaited any more.
    pub(super) fn copied_to(&self) -> Option<ReplicaNumber> {
        (!self.awaited.is_empty()).then_some(self.copied_to)
    }

    /// Returns the voters whose chains are awaited.
    pub(super) fn awaited(&self) -> &[ReplicaNumber] {
        &self.awaited
    }

    /// Records that `voter` has the same chain as this replica at `index`. The confirmation is ignored if the voter is
    /// not awaited, or if `index` is older than the state that was sent. Once enough voters have confirmed, the others
    /// are no longer awaited.
    pub(super) fn confirm(&mut self, voter: ReplicaNumber, index: Index) {
        if index < self.state_index || !self.awaited.contains(&voter) {
            return;
        }
        self.missing_count -= 1;
        let needs_more = self.missing_count > 0;
        self.retain(|other| needs_more && other != voter);
    }

    /// Stops waiting for the voters for which `may_confirm` returns `false`.
    pub(super) fn retain(&mut self, may_confirm: impl Fn(ReplicaNumber) -> bool) {
        self.awaited.retain(|voter| may_confirm(*voter));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_and_outdated_confirmations_are_ignored() {
        let voters = [3, 4, 5].map(ReplicaNumber::new);
        let mut witnesses =
            Witnesses::new(ReplicaNumber::new(2), Index::new(10), voters.to_vec(), 2);
        witnesses.confirm(voters[0], Index::new(9));
        witnesses.confirm(ReplicaNumber::new(2), Index::new(10));
        assert_eq!(witnesses.awaited(), voters);
        witnesses.confirm(voters[0], Index::new(10));
        witnesses.confirm(voters[0], Index::new(11));
        assert_eq!(witnesses.awaited(), &voters[1..]);
        witnesses.confirm(voters[2], Index::new(11));
        assert_eq!(witnesses.awaited(), []);
    }
}
