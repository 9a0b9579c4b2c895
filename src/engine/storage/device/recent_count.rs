//! Counts, across threads, how many participants were active in about the last second.
//!
//! Time is cut into periods of one second. Each participant adds itself once in each period in which it is active, so
//! the shared word is rarely written. The result is the greater of the counts of this period and of the previous one.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const PERIOD_NS: u64 = 1_000_000_000;

/// The number of a period, and the counts of that period and of the one before it.
#[derive(Clone, Copy)]
struct Counts {
    period: u32,
    current: u16,
    previous: u16,
}

impl Counts {
    /// Decodes `word`, and advances the counts to `period`. Another thread may already have begun a later period.
    fn of(word: u64, period: u32) -> Self {
        let [stored, current, previous] = [word >> 32, (word >> 16) & 0xffff, word & 0xffff];
        let narrow = |count| u16::try_from(count).expect("it was masked");
        let (current, previous) = match u64::from(period).saturating_sub(stored) {
            0 => (narrow(current), narrow(previous)),
            1 => (0, narrow(current)),
            _ => (0, 0),
        };
        Self {
            period: period.max(u32::try_from(stored).expect("it was shifted")),
            current,
            previous,
        }
    }

    fn word(self) -> u64 {
        u64::from(self.period) << 32 | u64::from(self.current) << 16 | u64::from(self.previous)
    }
}

/// Remembers for one participant of a [`RecentCount`] the period in which it was last counted.
#[derive(Debug, Default)]
pub(crate) struct LastCounted(Option<u32>);

/// The number of participants that were recently active.
#[derive(Debug, Default)]
pub(crate) struct RecentCount(AtomicU64);

impl RecentCount {
    /// Counts a participant as active. Returns whether it is new, which means that it was active neither in this period
    /// nor in the previous one.
    pub(crate) fn add(&self, participant: &mut LastCounted, now_ns: u64) -> bool {
        let period = period_at(now_ns);
        let last = participant.0.replace(period);
        if last != Some(period) {
            let _ = self.0.try_update(Relaxed, Relaxed, |word| {
                let mut counts = Counts::of(word, period);
                counts.current = counts.current.saturating_add(1);
                Some(counts.word())
            });
        }
        last.is_none_or(|it| period.saturating_sub(it) > 1)
    }

    pub(crate) fn get(&self, now_ns: u64) -> u64 {
        let counts = Counts::of(self.0.load(Relaxed), period_at(now_ns));
        counts.current.max(counts.previous).into()
    }
}

fn period_at(now_ns: u64) -> u32 {
    u32::try_from(now_ns / PERIOD_NS).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_participant_counts_once_and_is_forgotten_after_a_whole_period() {
        let (count, [mut gone, mut staying]) = (RecentCount::default(), <[_; 2]>::default());
        count.add(&mut gone, 0);
        let seen = [0, 0, 1, 2, 5].map(|period| {
            let is_new = count.add(&mut staying, period * PERIOD_NS);
            (count.get(period * PERIOD_NS), is_new)
        });
        assert_eq!(
            seen,
            [(2, true), (2, false), (2, false), (1, false), (1, true)]
        );
    }
}
