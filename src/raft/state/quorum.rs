//! Computes what a quorum has agreed on: the outcome of an election, or the highest value (such as a log index) that a
//! majority has reached.
//!
//! In a joint configuration, the old and the new voters are counted separately, and a quorum needs a majority of each
//! set (thesis 4.3).

use crate::interface::configuration::{Configuration, Member, VOTERS_MAX};
use margay_types::ReplicaNumber;
use margay_types::mutant::{self, Mutant};

/// The state of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tally {
    /// A quorum has granted its votes.
    Won,
    /// Too many voters have refused for a quorum to be possible.
    Lost,
    /// The election is not decided yet.
    Open,
}

/// Returns the greatest value that a quorum has reached or exceeded, where `value_of` gives each voter's value.
/// Returns 0 if there are no voters.
pub(crate) fn reached(
    configuration: &Configuration,
    value_of: impl Fn(ReplicaNumber) -> u64,
) -> u64 {
    let incoming = reached_by(&configuration.voters, &value_of);
    if configuration.is_joint() {
        incoming.min(reached_by(&configuration.outgoing_voters, &value_of))
    } else {
        incoming
    }
}

/// Returns whether the voters for which `is_true_of` returns `true` form a quorum.
pub(crate) fn is_quorum(
    configuration: &Configuration,
    is_true_of: impl Fn(ReplicaNumber) -> bool,
) -> bool {
    reached(configuration, |number| u64::from(is_true_of(number))) == 1
}

/// Counts the votes of an election. `vote_of` returns `None` for a voter that has not responded.
pub(crate) fn tally(
    configuration: &Configuration,
    vote_of: impl Fn(ReplicaNumber) -> Option<bool>,
) -> Tally {
    if is_quorum(configuration, |number| vote_of(number) == Some(true)) {
        Tally::Won
    } else if is_quorum(configuration, |number| vote_of(number) != Some(false)) {
        Tally::Open
    } else {
        Tally::Lost
    }
}

fn reached_by(voters: &[Member], value_of: &impl Fn(ReplicaNumber) -> u64) -> u64 {
    assert!(
        voters.is_sorted_by(|a, b| a.number < b.number),
        "a voter counts twice in {voters:?}"
    );
    reached_by_majority(voters.iter().map(|voter| value_of(voter.number)))
}

/// Returns the greatest value that more than half of the voters have reached or exceeded, given one value per voter.
/// Returns 0 if there are no values.
pub(crate) fn reached_by_majority(values: impl Iterator<Item = u64>) -> u64 {
    let (mut numbers, mut count) = ([0; VOTERS_MAX], 0);
    for number in values {
        let slot = numbers.get_mut(count);
        *slot.unwrap_or_else(|| panic!("more than {VOTERS_MAX} voters in one half")) = number;
        count += 1;
    }
    let numbers = &mut numbers[..count];
    numbers.sort_unstable();
    // Of n values in ascending order, those from position (n - 1) / 2 on are the smallest majority. (`mutant::is` below
    // switches on a deliberate bug, to check that the tests detect it.)
    let at = count.saturating_sub(1) / 2;
    let at = if mutant::is(Mutant::QuorumOfHalf) {
        count.saturating_sub((count / 2).max(1))
    } else {
        at
    };
    numbers.get(at).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use margay_types::NodeId;

    fn voter_set(numbers: &[u16]) -> Vec<Member> {
        let member = |&n| Member {
            number: ReplicaNumber::new(n),
            node: NodeId::new(n),
        };
        numbers.iter().map(member).collect()
    }

    fn configuration(voters: &[u16], outgoing: &[u16]) -> Configuration {
        Configuration {
            voters: voter_set(voters),
            outgoing_voters: voter_set(outgoing),
            learners: Vec::new(),
            ..Configuration::default()
        }
    }

    #[test]
    fn a_majority_is_more_than_half() {
        let own = |number: ReplicaNumber| u64::from(number.number());
        for (voters, expected) in [
            (&[1][..], 1),
            (&[1, 2], 1),
            (&[1, 2, 3], 2),
            (&[1, 2, 3, 4], 2),
            (&[1, 2, 3, 4, 5], 3),
        ] {
            assert_eq!(
                reached(&configuration(voters, &[]), own),
                expected,
                "{voters:?}"
            );
        }
        assert_eq!(reached(&configuration(&[], &[]), own), 0);
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let joint = configuration(&[4, 5, 6], &[1, 2, 3]);
        assert!(!is_quorum(&joint, |number| number.number() >= 4));
        assert!(!is_quorum(&joint, |number| number.number() <= 3));
        assert!(is_quorum(&joint, |number| number.number() != 1
            && number.number() != 6));
    }

    #[test]
    fn an_election_is_lost_as_soon_as_no_quorum_is_left() {
        let three = configuration(&[1, 2, 3], &[]);
        assert_eq!(tally(&three, |_| None), Tally::Open);
        assert_eq!(
            tally(&three, |n| (n.number() == 1).then_some(false)),
            Tally::Open
        );
        assert_eq!(
            tally(&three, |n| (n.number() != 1).then_some(false)),
            Tally::Lost
        );
        assert_eq!(
            tally(&three, |n| (n.number() != 1).then_some(true)),
            Tally::Won
        );
    }
}
