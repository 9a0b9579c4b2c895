//! Defines the *plan*: the state of a group's membership changes. It is stored in the group's configuration.
//!
//! A change can take several steps, for example adding a learner and promoting it later. The leader may fail between
//! the steps. The plan is therefore replicated in the log, so that a new leader can continue the change.
//!
//! The encoding has these parts, in order:
//! * `greatest_number` (`u16`).
//! * The length of `intents` (`u8`).
//! * For each intent, the replica number (`u16`) and the intent (`u8`).
//! * `wanted_at`, as its history (variable length) and its index (`u64`).
//!
//! The version of the enclosing configuration encodes `is_sealed`.

use alloc::vec::Vec;
use margay_types::{History, Index, ReplicaNumber, Revision};

/// The purpose of a learner.
///
/// A learner need not have an intent. Without one, it becomes a voter as soon as it has caught up, and replaces the
/// voter on its node if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnerIntent {
    /// The learner is meant to become a voter, but not automatically: the code that drives Raft decides when.
    Vote = 1,
    /// The learner is passive: it receives all entries, but the group never waits for it.
    Passive = 2,
    /// The learner is passive, and used to be a voter. If it is lost, it must not be created again under the same
    /// replica number, because the new replica would not know the old one's votes.
    Demoted = 3,
}

impl LearnerIntent {
    const ALL: [Self; 3] = [Self::Vote, Self::Passive, Self::Demoted];
}

/// The state of membership changes that is stored in a configuration, so that any new leader can continue a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The greatest replica number that the group has ever used, or 0 if a member of `voters` or `learners` has that
    /// number. Storing 0 keeps the plan empty where possible. `Configuration::greatest_number` returns the real number
    /// in both cases.
    pub greatest_number: ReplicaNumber,
    /// The learners that have an intent, sorted by replica number.
    pub intents: Vec<(ReplicaNumber, LearnerIntent)>,
    /// The revision of the latest membership request that this group has accepted. Such requests come from the Raft
    /// group that holds the cluster's metadata.
    pub wanted_at: Revision,
    /// Whether the group is about to be deleted, and must serve no more clients. Later configurations inherit this.
    pub is_sealed: bool,
}

/// The empty plan, which stands in when a configuration stores no plan.
pub(crate) static NO_PLAN: Plan = Plan {
    greatest_number: ReplicaNumber::new(0),
    intents: Vec::new(),
    wanted_at: Revision::new(History::FIRST, Index::ZERO),
    is_sealed: false,
};

impl Plan {
    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.greatest_number.number().to_le_bytes());
        bytes.push(u8::try_from(self.intents.len()).expect("checked against the learners"));
        for (number, intent) in &self.intents {
            bytes.extend_from_slice(&number.number().to_le_bytes());
            bytes.push(*intent as u8);
        }
        self.wanted_at.history.encode(bytes);
        bytes.extend_from_slice(&self.wanted_at.index.number().to_le_bytes());
    }

    /// Decodes a plan from the start of `bytes`, and returns it with the remaining bytes. Returns `None` if the bytes
    /// are truncated or malformed, for example if they contain an unknown intent.
    pub(crate) fn decode(bytes: &[u8], is_sealed: bool) -> Option<(Self, &[u8])> {
        let (&[low, high, count], mut rest) = bytes.split_first_chunk()?;
        let number = |low, high| ReplicaNumber::new(u16::from_le_bytes([low, high]));
        let mut intents = Vec::new();
        for _ in 0..count {
            let (&[low, high, intent], after) = rest.split_first_chunk()?;
            let intent = LearnerIntent::ALL
                .into_iter()
                .find(|it| *it as u8 == intent)?;
            intents.push((number(low, high), intent));
            rest = after;
        }
        let (history, rest) = History::decode(rest)?;
        let (index, rest) = rest.split_first_chunk()?;
        let plan = Self {
            greatest_number: number(low, high),
            intents,
            wanted_at: Revision::new(history, Index::new(u64::from_le_bytes(*index))),
            is_sealed,
        };
        Some((plan, rest))
    }
}
