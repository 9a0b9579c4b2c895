//! What goes wrong on a virtual disk, and when. Faults are planned per operation, drawn from a seed or chosen by a
//! test.
//!
//! The operations of one life are counted from 0. A [`FaultPlan`] says which of them fail, and how. A [`CrashLoss`]
//! says what a power cut leaves of the writes that were not durable.

use margay_types::Random;
use std::collections::BTreeMap;
use std::time::Duration;

/// A fault of one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The power fails during the operation. Every later operation of this life fails.
    Crash,
    /// The operation fails with an I/O error. If a sync fails, the bytes that it should have made durable stay
    /// readable and never become durable, because the kernel marks such pages clean.
    Error,
    /// The write is refused because the disk is full.
    Full,
    /// The write stops after this many bytes, and reports that.
    Short(usize),
    /// The write reports success, but nothing is written.
    Lost,
    /// The write reports success, but its bytes are written this many bytes after the right place.
    Misdirected(u64),
    /// The operation takes this much longer.
    Slow(Duration),
}

/// The faults of one life, by operation.
#[derive(Clone, Debug, Default)]
pub struct FaultPlan {
    faults: BTreeMap<u64, Fault>,
}

impl FaultPlan {
    /// A plan without faults.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// A plan in which the power fails at operation `at`.
    #[must_use]
    pub fn crash_at(at: u64) -> Self {
        Self::none().with(at, Fault::Crash)
    }

    /// Adds a fault at operation `at`, counted from 0.
    #[must_use]
    pub fn with(mut self, at: u64, fault: Fault) -> Self {
        self.faults.insert(at, fault);
        self
    }

    /// The fault of operation `at`, if it has one.
    #[must_use]
    pub fn fault(&self, at: u64) -> Option<Fault> {
        self.faults.get(&at).copied()
    }
}

/// What a power cut does to one sector, name or length that was not durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashOutcome {
    /// The new bytes were already on the disk.
    Kept,
    /// The old bytes are still there.
    Lost,
    /// The next life reads the new bytes, but they are not durable. Without a sync, the next power cut may lose them.
    Readable,
}

/// The fates of everything that was not durable at a power cut: sectors, names and lengths, in the order of their
/// writes.
#[derive(Clone, Debug)]
pub enum CrashLoss {
    /// The same fate for all.
    All(CrashOutcome),
    /// Item k is kept if bit k is set, and lost otherwise. Items after the first 64 follow bit 63.
    Mask(u64),
    /// Each fate is drawn from this seed.
    Drawn(u64),
}

impl CrashLoss {
    pub(crate) fn outcomes(&self) -> CrashOutcomes {
        CrashOutcomes {
            loss: self.clone(),
            at: 0,
            random: Random::new(self.seed()),
        }
    }

    fn seed(&self) -> u64 {
        match self {
            Self::All(_) | Self::Mask(_) => 0,
            Self::Drawn(seed) => *seed,
        }
    }
}

/// Gives the fates of a loss, one after the other.
#[derive(Debug)]
pub(crate) struct CrashOutcomes {
    loss: CrashLoss,
    at: u32,
    random: Random,
}

impl CrashOutcomes {
    pub(crate) fn next_outcome(&mut self) -> CrashOutcome {
        let at = self.at.min(63);
        self.at = self.at.saturating_add(1);
        match self.loss {
            CrashLoss::All(outcome) => outcome,
            CrashLoss::Mask(mask) if mask >> at & 1 == 1 => CrashOutcome::Kept,
            CrashLoss::Mask(_) => CrashOutcome::Lost,
            CrashLoss::Drawn(_) => match self.random.below(3) {
                0 => CrashOutcome::Kept,
                1 => CrashOutcome::Lost,
                _ => CrashOutcome::Readable,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_names_the_sectors_that_are_kept() {
        let mut outcomes = CrashLoss::Mask(0b101).outcomes();
        let fates: Vec<CrashOutcome> = (0..4).map(|_| outcomes.next_outcome()).collect();
        assert_eq!(
            fates,
            vec![
                CrashOutcome::Kept,
                CrashOutcome::Lost,
                CrashOutcome::Kept,
                CrashOutcome::Lost
            ]
        );
    }

    #[test]
    fn drawn_fates_are_repeated_by_their_seed() {
        let draw = |seed| {
            let mut outcomes = CrashLoss::Drawn(seed).outcomes();
            (0..32).map(|_| outcomes.next_outcome()).collect::<Vec<_>>()
        };
        assert_eq!(draw(9), draw(9));
        for outcome in [
            CrashOutcome::Kept,
            CrashOutcome::Lost,
            CrashOutcome::Readable,
        ] {
            assert!(draw(9).contains(&outcome), "{outcome:?} never drawn");
        }
    }
}
