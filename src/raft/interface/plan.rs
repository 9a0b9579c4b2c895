//! What a configuration remembers beside its members, so that any leader can go on with a change.
//!
//! ```text
//!   greatest number · count of intents · each: number, intent · history and index of the last wishes
//!   u16               u8                       u16     u8                   u64
//! ```

use alloc::vec::Vec;
use margay_types::{History, Index, ReplicaNumber, Revision};

/// What a learner is there for. One without an intent votes as soon as it is filled, in the place of the voter on its
/// node if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnerIntent {
    /// It votes when the host says so.
    Vote = 1,
    /// It gets all entries, but nobody waits for it.
    Passive = 2,
    /// It is passive, and has voted before. So its number must never be created again.
    Demoted = 3,
}

impl LearnerIntent {
    const ALL: [Self; 3] = [Self::Vote, Self::Passive, Self::Demoted];
}

/// See the header of this file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The greatest number that a member ever had. It may be 0 as long as that member stays.
    pub greatest_number: ReplicaNumber,
    /// The learners that have an intent, sorted by number.
    pub intents: Vec<(ReplicaNumber, LearnerIntent)>,
    /// The version of the last wishes that the group has taken.
    pub wanted_at: Revision,
}

/// The plan of a configuration that has none.
pub(crate) static NO_PLAN: Plan = Plan {
    greatest_number: ReplicaNumber::new(0),
    intents: Vec::new(),
    wanted_at: Revision::new(History::FIRST, Index::ZERO),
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

    /// Returns the bytes behind it, too. `None` if they end early, or name an unknown intent.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, &[u8])> {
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
        };
        Some((plan, rest))
    }
}
