//! Checks that the commands of one Raft group were each counted once, in the order of the log.
//!
//! The state machine `bench` answers each command with the *total*: the number of commands of all sessions so far. No
//! two commands may have the same total, and totals must rise with the log index.
//!
//! The answers of different sessions arrive in any order, so recent totals are kept in a ring buffer with their log
//! indexes. A new total `t` is compared with its neighbours `t - 1` and `t + 1`, if they have arrived. If every pair of
//! neighbours is in order, all totals are. However, each load thread has its own buffer, so totals that different
//! threads receive are not compared.
//!
//! For example, suppose that total 8 came with index 30, and total 10 with index 34. Total 9 must then have an index
//! from 31 to 33.

/// A total that contradicts an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TotalsViolation {
    /// Two commands were answered with the same total.
    Duplicate {
        total: u64,
        index: u64,
        other_index: u64,
    },
    /// Of two consecutive totals, the higher one does not have the higher log index.
    OutOfOrder {
        total: u64,
        index: u64,
        other_total: u64,
        other_index: u64,
    },
}

/// A total, and the log index of the command that was answered with it.
#[derive(Clone, Copy, Debug, Default)]
struct AppliedTotal {
    total: u64,
    index: u64,
}

/// A ring buffer of the most recent totals of one group.
#[derive(Debug)]
pub(crate) struct Totals {
    ring: Vec<AppliedTotal>,
    mask: u64,
}

impl Totals {
    /// Creates a ring buffer for `outstanding` commands in flight. It has at least four slots for each, as a margin for
    /// late answers.
    pub(crate) fn new(outstanding: usize) -> Self {
        let size = (outstanding * 4).next_power_of_two().max(4_096);
        Self {
            ring: vec![AppliedTotal::default(); size],
            mask: size as u64 - 1,
        }
    }

    /// Checks the total in a command's answer against its neighbours, and stores it.
    pub(crate) fn on_total(&mut self, total: u64, index: u64) -> Result<(), TotalsViolation> {
        if let Some(duplicate) = self.find(total) {
            return Err(TotalsViolation::Duplicate {
                total,
                index,
                other_index: duplicate.index,
            });
        }
        let below = total.checked_sub(1).and_then(|below| self.find(below));
        let above = self.find(total + 1);
        let wrong_below = below.filter(|below| below.index >= index);
        let wrong_above = above.filter(|above| above.index <= index);
        if let Some(other) = wrong_below.or(wrong_above) {
            return Err(TotalsViolation::OutOfOrder {
                total,
                index,
                other_total: other.total,
                other_index: other.index,
            });
        }
        let at = self.slot(total);
        self.ring[at] = AppliedTotal { total, index };
        Ok(())
    }

    /// Returns the stored entry for `total`, unless it has not arrived or was overwritten. Index 0 marks an unused
    /// slot.
    fn find(&self, total: u64) -> Option<AppliedTotal> {
        let applied = self.ring[self.slot(total)];
        (applied.total == total && applied.index > 0).then_some(applied)
    }

    fn slot(&self, total: u64) -> usize {
        usize::try_from(total & self.mask).expect("the ring is in memory, so its places fit")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;

    #[test]
    fn totals_that_grow_with_the_index_pass_in_any_order_of_arrival() {
        let mut totals = Totals::new(4);
        for (total, index) in [(1, 10), (4, 17), (3, 16), (2, 11), (5, 18)] {
            assert_eq!(totals.on_total(total, index), Ok(()));
        }
    }

    #[test]
    fn a_total_that_comes_twice_is_a_duplicate() {
        let mut totals = Totals::new(4);
        totals.on_total(9, 31).expect("the first one");
        let fault = totals.on_total(9, 32);
        let doubled = TotalsViolation::Duplicate {
            total: 9,
            index: 32,
            other_index: 31,
        };
        assert_eq!(fault, Err(doubled));
    }

    #[test]
    fn a_greater_total_at_a_smaller_index_is_out_of_order() {
        for (first, second) in [((9, 31), (10, 30)), ((10, 30), (9, 31))] {
            let mut totals = Totals::new(4);
            totals.on_total(first.0, first.1).expect("the first one");
            let fault = totals.on_total(second.0, second.1);
            assert_matches!(fault, Err(TotalsViolation::OutOfOrder { .. }));
        }
    }
}
