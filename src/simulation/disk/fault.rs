//! Describes the faults of a virtual disk: which operations fail, and which data a power cut loses. Faults are drawn
//! from a seed, or chosen by a test.
//!
//! The disk numbers its operations from 0, and starts again after each restart of the process that uses it. A
//! [`FaultPlan`] says which of these operations fail, and how. A [`CrashLoss`] says what a power cut leaves of the
//! writes that were not durable.

use margay_types::Random;
use std::collections::BTreeMap;
use std::time::Duration;

/// A way in which one operation of a virtual disk goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The power fails during the operation. All later operations fail too, until the disk is restarted.
    Crash,
    /// The operation fails with an I/O error. If a sync fails, the bytes that it should have made durable stay readable
    /// but never become durable, because a real kernel marks such pages clean.
    Error,
    /// The operation is refused because the disk is full.
    Full,
    /// The operation is refused because the kernel lacks memory.
    NoMemory,
    /// The write stops after this many bytes, and reports the shorter length.
    Short(usize),
    /// A write, or a sync of a file, reports success but has no effect.
    Lost,
    /// The write reports success, but its bytes land this many bytes after the requested offset.
    Misdirected(u64),
    /// The operation succeeds, but takes this much longer than usual.
    Slow(Duration),
}

/// The faults that a disk will have until its next restart. Each fault belongs to one operation number.
#[derive(Clone, Debug, Default)]
pub struct FaultPlan {
    faults: BTreeMap<u64, Fault>,
}

impl FaultPlan {
    /// Returns a plan without faults.
    #[must_use]
    pub fn none() -> Self {
        Self::default()
    }

    /// Returns a plan in which the power fails during operation number `at`.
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

    /// Returns the fault of operation number `at`, if it has one.
    #[must_use]
    pub fn fault(&self, at: u64) -> Option<Fault> {
        self.faults.get(&at).copied()
    }
}

/// The effect of a power cut on one item that was not durable: a sector, a file name, or a file's length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashOutcome {
    /// The change had already reached the disk, and is durable.
    Kept,
    /// The change is lost, and the disk has the old contents.
    Lost,
    /// The change is visible after the restart, but is not durable. Without a sync, the next power cut may lose it.
    Readable,
}

/// Decides the outcome of each item that was not durable at a power cut.
///
/// The items are numbered from 0 in a fixed order. The file names come first, and then the files, one by one. Within a
/// file, its length comes first, and then its sectors in the order of the writes.
#[derive(Clone, Debug)]
pub enum CrashLoss {
    /// All items have this outcome.
    All(CrashOutcome),
    /// Item `k` is kept if bit `k` is set, and lost otherwise. Bit 63 also decides all later items.
    Mask(u64),
    /// Each outcome is drawn at random from this seed.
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

/// Yields the outcomes that a `CrashLoss` prescribes, one item after the other.
#[derive(Debug)]
pub(crate) struct CrashOutcomes {
    loss: CrashLoss,
    /// The number of the next item.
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
    fn a_mask_selects_the_items_that_are_kept() {
        let mut outcomes = CrashLoss::Mask(0b101).outcomes();
        let actual: Vec<CrashOutcome> = (0..4).map(|_| outcomes.next_outcome()).collect();
        assert_eq!(
            actual,
            vec![
                CrashOutcome::Kept,
                CrashOutcome::Lost,
                CrashOutcome::Kept,
                CrashOutcome::Lost
            ]
        );
    }

    #[test]
    fn the_same_seed_draws_the_same_outcomes() {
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
