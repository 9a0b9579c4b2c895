//! The voters that a replica waits for after it has passed on a state that no majority had confirmed.
//!
//! A group with one voter away and one far behind can go on only if the leader sends its state unconfirmed. The copy
//! then agrees with the leader, right or wrong, and the two would outvote the voter that comes back. So the sender
//! gives up its own vote until enough of the absent voters have the same results. Its hard state names the member
//! that has the copy, so a restart gives no vote back.

use margay_types::{Index, ReplicaNumber};

/// The voters that can still confirm a state.
#[derive(Debug)]
pub(super) struct Witnesses {
    /// The member that has the copy.
    copied_to: ReplicaNumber,
    /// The index of the newest state that was passed on.
    at: Index,
    awaited: Vec<ReplicaNumber>,
    /// How many of them make a majority with the voters that have confirmed it.
    missing_count: usize,
}

impl Witnesses {
    /// Waits for `missing_count` of the `silent` voters. The one that gets the copy is no witness.
    pub(super) fn new(
        copied_to: ReplicaNumber,
        at: Index,
        mut silent: Vec<ReplicaNumber>,
        missing_count: usize,
    ) -> Self {
        silent.retain(|voter| *voter != copied_to && missing_count > 0);
        Self {
            copied_to,
            at,
            awaited: silent,
            missing_count,
        }
    }

    /// The member that has the copy, while a witness is awaited.
    pub(super) fn copied_to(&self) -> Option<ReplicaNumber> {
        (!self.awaited.is_empty()).then_some(self.copied_to)
    }

    /// The voters whose chains are wanted.
    pub(super) fn awaited(&self) -> &[ReplicaNumber] {
        &self.awaited
    }

    /// A voter has the same chain at `index`.
    pub(super) fn confirm(&mut self, voter: ReplicaNumber, index: Index) {
        if index < self.at || !self.awaited.contains(&voter) {
            return;
        }
        self.missing_count -= 1;
        let is_short = self.missing_count > 0;
        self.retain(|other| is_short && other != voter);
    }

    /// Stops waiting for the voters that cannot confirm anything any more.
    pub(super) fn retain(&mut self, may_confirm: impl Fn(ReplicaNumber) -> bool) {
        self.awaited.retain(|voter| may_confirm(*voter));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_voter_confirms_once_and_only_from_the_state_on() {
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
