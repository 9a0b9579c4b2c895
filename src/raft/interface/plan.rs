//! Defines the *plan*: the state of membership changes that is stored in a configuration, next to the members.
//!
//! A change can take several steps, for example adding a learner and promoting it later. The leader may fail between
//! the steps, so the plan is replicated in the log, and any new leader can continue the change. It is encoded as
//! follows:
//!
//! ```text
//!   greatest number · count of intents · for each intent: number, intent · wanted_at: history, index
//!   u16               u8                                  u16     u8                  varies   u64
//! ```

use alloc::vec::Vec;
use margay_types::{History, Index, ReplicaNumber, Revision};

/// The purpose of a learner.
///
/// A learner without an intent becomes a voter as soon as it has caught up. If there is a voter on the same node, the
/// learner replaces that voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnerIntent {
    /// The learner is meant to become a voter. The caller decides when to promote it.
    Vote = 1,
    /// The learner is passive: it receives all entries, but the group never waits for it.
    Passive = 2,
    /// The learner is passive, and was a voter before. A replica with its number must therefore never be created again,
    /// because that replica would have forgotten its votes.
    Demoted = 3,
}

impl LearnerIntent {
    const ALL: [Self; 3] = [Self::Vote, Self::Passive, Self::Demoted];
}

/// The state of membership changes that is stored in a configuration, so that any new leader can continue a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The greatest replica number that the group has ever used. To leave the plan empty where possible, this field is
    /// 0 if a voter or learner still has that number. `Configuration::greatest_number` covers both cases.
    pub greatest_number: ReplicaNumber,
    /// The learners that have an intent, sorted by replica number.
    pub intents: Vec<(ReplicaNumber, LearnerIntent)>,
    /// The cluster's metadata group decides which members each group should have. This is the revision of the latest
    /// such decision that this group has accepted.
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

    /// Decodes a plan from the start of `bytes`, and returns it with the remaining bytes. Returns `None` if the bytes
    /// are truncated or malformed, for example if they contain an unknown intent.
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
